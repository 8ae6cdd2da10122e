package apiserver

import (
	"crypto/sha256"
	"encoding/json"
	"net/http"
	"reflect"
	"time"

	"rollcall/view/publish"
)

// serveWatch streams the current view, and the latest view after each change. Every line is complete, so a slow client
// can skip intermediate views.
func serveWatch(w http.ResponseWriter, r *Request) {
	switch v := r.Query.Get("changes"); v {
	case "1":
		serveChanges(w, r)
		return
	case "", "0":
	default:
		WriteError(w, http.StatusBadRequest, "watch: invalid changes=%.80q: give 0 or 1", v)
		return
	}
	out := NewStream(w, r)
	var last [sha256.Size]byte
	for out.WaitUntilDrained(r.Context()) && refreshSource(r.Context(), r.source) {
		changed := r.source.Changed()
		d := r.source.View()
		key, err := fingerprint(d)
		if err != nil {
			return
		}
		if key != last {
			last, d.Told = key, time.Now()
			if !out.writeDocument(d) {
				return
			}
		}
		meterOf(r.Context()).stop()
		select {
		case <-changed:
		case <-r.Context().Done():
			return
		}
	}
}

// followEvents streams the stored events and then each new event.
func followEvents(w http.ResponseWriter, r *Request, since uint64) {
	out := NewStream(w, r)
	for meterOf(r.Context()).start(r.Context()) {
		changed := r.source.Changed()
		for _, e := range r.source.Events(since) {
			b, err := json.Marshal(e)
			if err != nil || !out.WriteLine(b) {
				return
			}
			since = e.Number
		}
		meterOf(r.Context()).stop()
		select {
		case <-changed:
		case <-r.Context().Done():
			return
		}
	}
}

// keepAliveInterval is the longest gap between two lines in a stream of changes. It lets the client distinguish an idle
// daemon from a dead one.
const keepAliveInterval = 5 * time.Second

// serveChanges streams the complete view, followed by the difference from the previous line after each change and at
// least every keepAliveInterval. For a slow client, several changes are merged into one line.
func serveChanges(w http.ResponseWriter, r *Request) {
	out := NewStream(w, r)
	var reported []publish.Member
	var last string
	keepAlive := time.NewTimer(keepAliveInterval)
	defer keepAlive.Stop()
	for due := true; out.WaitUntilDrained(r.Context()) && refreshSource(r.Context(), r.source); {
		changed := r.source.Changed()
		d := r.source.View()
		header := d
		// The remaining lease differs on every call, so it does not count as a change.
		header.LeaseMS, header.Members = 0, nil
		key, err := json.Marshal(header)
		if err != nil {
			return
		}
		members := d.Members
		d.Members, d.Changes = changedMembers(reported, members)
		reported = members
		if due || len(d.Members) > 0 || string(key) != last {
			d.Told = time.Now()
			if !out.writeDocument(d) {
				return
			}
			last = string(key)
			keepAlive.Reset(keepAliveInterval)
		}
		meterOf(r.Context()).stop()
		select {
		case <-changed:
			due = false
		case <-keepAlive.C:
			due = true
		case <-r.Context().Done():
			return
		}
	}
}

// changedMembers returns the members that are new or differ from before, and true. If before is empty or contains a
// node that is no longer listed, a partial list cannot express the change, so it returns all members and false.
func changedMembers(before, members []publish.Member) ([]publish.Member, bool) {
	changed, kept := []publish.Member{}, 0
	var named map[string]publish.Member // an index of before, built only if the order has changed
	for i, m := range members {
		var previous publish.Member
		if i < len(before) && before[i].Name == m.Name {
			previous = before[i]
		} else {
			if named == nil {
				named = make(map[string]publish.Member, len(before))
				for _, b := range before {
					named[b.Name] = b
				}
			}
			previous = named[m.Name]
		}
		if previous.Name != "" {
			kept++
		}
		if previous != m && !reflect.DeepEqual(previous, m) {
			changed = append(changed, m)
		}
	}
	if len(before) == 0 || kept < len(before) {
		return members, false
	}
	return changed, true
}
