package maintenance

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"rollcall/cmd/internal/rpc"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// Announcements maps each node to its newest announcement of one kind. An announcement that has ended is kept beyond
// its Forget time, because a daemon that missed it could otherwise bring back the one that it replaced. The map is
// never modified once it is in use.
type Announcements map[string]*rpc.Announcement

// clockErrorMax is how far a host's clock may be ahead without any loss of announcements, even if an operator announces
// something on that host. It exceeds the error of a hardware clock that keeps local time.
const clockErrorMax = 24 * time.Hour

// horizonOf returns the time up to which announcements can be forgotten. The local clock alone proves nothing, because
// it may be corrected later. Daemons compare only the time of their last announcement, so a daemon would never fetch a
// forgotten announcement again.
func horizonOf(now, lastAnnounced time.Time) time.Time {
	if lastAnnounced.Before(now) {
		now = lastAnnounced
	}
	return now.Add(-clockErrorMax)
}

// merge returns the announcements of a and list, without those that can be forgotten at the horizon.
func (a Announcements) merge(list []rpc.Announcement, horizon time.Time) (Announcements, error) {
	next := make(Announcements, len(a))
	for name, entry := range a {
		if horizon.Before(entry.Forget) {
			next[name] = entry
		}
	}
	for i := range list {
		entry := &list[i]
		names, err := hostlist.Expand(entry.Nodes)
		if err != nil {
			return nil, fmt.Errorf("read the nodes of an announcement: %w", err)
		}
		for _, name := range names {
			if before := next[name]; horizon.Before(entry.Forget) && (before == nil || before.At.Before(entry.At)) {
				next[name] = entry
			}
		}
	}
	return next, nil
}

// Node returns the announcement that applies to a node now, or nil.
func (a Announcements) Node(name string, now time.Time) *publish.Expected {
	if entry := a[name]; entry != nil && now.Before(entry.Until) {
		return &entry.Expected
	}
	return nil
}

// Ended returns when a node's announcement ended. It returns the zero time if none is known or it still applies.
func (a Announcements) Ended(name string, now time.Time) time.Time {
	if entry := a[name]; entry != nil && !now.Before(entry.Until) {
		return entry.Until
	}
	return time.Time{}
}

// active returns the nodes to which an announcement applies now, in no particular order.
func (a Announcements) active(now time.Time) []string {
	names := []string{}
	for name, entry := range a {
		if now.Before(entry.Until) {
			names = append(names, name)
		}
	}
	return names
}

// nextEnd returns when the first announcement that applies now ends, or limit if that is earlier. The zero time means
// never.
func (a Announcements) nextEnd(now, limit time.Time) time.Time {
	for _, entry := range a {
		if now.Before(entry.Until) && (limit.IsZero() || entry.Until.Before(limit)) {
			limit = entry.Until
		}
	}
	return limit
}

// Nodes returns, for each announcement, the nodes for which it is the newest.
func (a Announcements) Nodes() map[*rpc.Announcement][]string {
	nodes := map[*rpc.Announcement][]string{}
	ends := map[int64]*rpc.Announcement{} // The nodes of one announcement return one by one, but need only one record.
	for name, entry := range a {
		if isEnd(entry) {
			entry = cmp.Or(ends[entry.At.UnixNano()], entry)
			ends[entry.At.UnixNano()] = entry
		}
		nodes[entry] = append(nodes[entry], name)
	}
	return nodes
}

// list returns the announcements in the form that daemons exchange and store, oldest first.
func (a Announcements) list() []rpc.Announcement {
	list := []rpc.Announcement{}
	for entry, names := range a.Nodes() {
		one := *entry
		one.Nodes, one.Boots = hostlist.Fold(names), selectBoots(entry.Boots, names)
		list = append(list, one)
	}
	slices.SortFunc(list, func(a, b rpc.Announcement) int { return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.Nodes, b.Nodes)) })
	return list
}
