package api

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"time"

	"rollcall/cmd/internal/daemon/maintenance"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/rpc"
	"rollcall/view"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// markAnnounced adds the operators' announcements to a document.
func (s *Source) markAnnounced(d *publish.Document) {
	words, now := s.Down.Snapshot(), time.Now()
	if len(words.Down) > 0 {
		d.Expect(func(name string) *publish.Expected { return words.Down.Node(name, now) })
	}
	if len(words.Outages) == 0 {
		return
	}
	d.ExpectOutage(func(name string) *publish.Expected { return words.Outages.Node(name, now) })
	for i := range d.Members { // The grace period of a node that is still out starts when its announced outage ends.
		if m := &d.Members[i]; m.State.Removed() {
			if ended := words.Outages.Ended(m.Name, now); ended.After(m.Since) {
				m.Since = ended
			}
		}
	}
}

// Expected implements publish.Expecter.
func (s *Source) Expected() (list []publish.ExpectedNodes) {
	words, now := s.Down.Snapshot(), time.Now()
	for _, announced := range []maintenance.Announcements{words.Down, words.Outages} {
		for said, names := range announced.Nodes() {
			if now.Before(said.Until) {
				list = append(list, publish.ExpectedNodes{Nodes: hostlist.Sorted(names), Expected: said.Expected})
			}
		}
	}
	slices.SortFunc(list, func(a, b publish.ExpectedNodes) int { return a.At.Compare(b.At) })
	return list
}

// Expect implements publish.Expecter.
func (s *Source) Expect(ctx context.Context, o publish.Expectation) (warnings []string, err error) {
	words, now := s.Down.Snapshot(), time.Now()
	if err := s.expectable(&o, words, now); err != nil {
		return nil, err
	}
	if o.For > 0 && !o.Outage { // An outage costs no quorum permanently, because its nodes keep their registers.
		if warnings, err = s.without(ctx, &o); err != nil {
			return nil, err
		}
	}
	if err := s.Down.Merge(s.announcement(&o, words, now)); err != nil {
		return nil, err
	}
	all := s.Down.All()
	told, err := s.Broadcast(ctx, func(ctx context.Context, daemon string, of rpc.Scope) (*publish.VerifyDocument, error) {
		return s.Down.Push(ctx, daemon, of, all)
	})
	switch {
	case err != nil:
		warnings = append(warnings, fmt.Sprintf("this node alone knows so far, and others will once daemons call each other: %v", err))
	case len(told.Silent) > 0:
		warnings = append(warnings, fmt.Sprintf("%s could not be told, and will know once daemons there and here call each other", hostlist.Fold(told.Silent)))
	}
	return warnings, nil
}

// announcement converts a request into the record that daemons exchange.
func (s *Source) announcement(o *publish.Expectation, words *maintenance.Snapshot, now time.Time) *rpc.Announcements {
	at := now.Truncate(time.Millisecond)
	if !at.After(words.LastAnnounced) { // The last announcement came from a node whose clock is ahead.
		at = words.LastAnnounced.Add(time.Millisecond)
	}
	until := now.Add(o.For).Truncate(time.Millisecond)
	said := rpc.Announcement{
		Nodes:    hostlist.Fold(o.Nodes),
		Expected: publish.Expected{Until: until, Why: o.Why, By: userName(o.By.UID) + "@" + s.Config.Node, At: at, Outage: o.Outage},
		Forget:   until,
	}
	if o.Outage { // Grace periods are counted from its end.
		said.Forget = until.Add(view.MaxGracePeriod)
	}
	replaced := ofKind(words, o)
	for _, name := range o.Nodes {
		if before := replaced[name]; before != nil && before.Forget.After(said.Forget) {
			said.Forget = before.Forget
		}
	}
	if o.Outage {
		return &rpc.Announcements{LastAnnounced: at, Outages: []rpc.Announcement{said}}
	}
	return &rpc.Announcements{LastAnnounced: at, Down: []rpc.Announcement{said}}
}

// ofKind returns the announcements of the kind that a request changes.
func ofKind(words *maintenance.Snapshot, o *publish.Expectation) maintenance.Announcements {
	if o.Outage {
		return words.Outages
	}
	return words.Down
}

// expectable returns an error if a request names unknown nodes, or ends an announcement that does not exist. If the
// request ends an outage, expectable removes the nodes that have none from it.
func (s *Source) expectable(o *publish.Expectation, words *maintenance.Snapshot, now time.Time) error {
	known := map[string]bool{}
	for _, m := range s.View().Members {
		known[m.Name] = true
	}
	if unknown := only(o.Nodes, func(name string) bool { return !known[name] }); len(unknown) > 0 {
		return fmt.Errorf("no node %.200s: rollcall view has the names", hostlist.Fold(unknown))
	}
	if o.For > 0 {
		return nil
	}
	announced := only(o.Nodes, func(name string) bool { return ofKind(words, o).Node(name, now) != nil })
	switch {
	case len(announced) > 0 && o.Outage: // Ending an outage restarts grace periods, which must not affect other nodes.
		o.Nodes = announced
	case o.Outage:
		return fmt.Errorf("no network outage is announced for %.200s; rollcall expect lists the announcements", hostlist.Fold(o.Nodes))
	case len(announced) == 0:
		return fmt.Errorf("%.200s is not expected to be down; to end an announced network outage, add --outage", hostlist.Fold(o.Nodes))
	}
	return nil
}

// userName is who gives an order, or the number where the host has no name for it.
func userName(uid uint32) string {
	id := strconv.FormatUint(uint64(uid), 10)
	if u, err := user.LookupId(id); err == nil {
		return u.Username
	}
	return id
}

// without tells what the cluster would lack if nodes went, together with those that are expected to be down already.
// Where it could not go on, that is an error unless the order is forced.
func (s *Source) without(ctx context.Context, o *publish.Expectation) (warnings []string, err error) {
	in := s.Installed()
	if in == nil {
		return nil, snapshot.ErrNoView
	}
	words, now := s.Down.Snapshot(), time.Now()
	ordered := map[string]bool{}
	for _, name := range o.Nodes {
		ordered[name] = true
	}
	among := func(name string) bool { return ordered[name] }
	down := func(name string) bool { return ordered[name] || words.Down.Node(name, now) != nil }
	// most reports whether most of some names would be down, by this order.
	most := func(names []string) bool {
		return slices.ContainsFunc(names, among) && 2*len(only(names, down)) >= len(names)
	}
	led := s.Structure(ctx)
	if leaders := only(slices.Collect(maps.Values(led.Leaders)), among); len(leaders) > 0 {
		warnings = append(warnings, fmt.Sprintf("%s leads: others that are well for ten seconds take over; rollcall tree shows who leads", hostlist.Fold(leaders)))
	}
	var fatal []string
	for _, g := range snapshot.Leaves(in.Cluster.Top) {
		var names []string
		for _, m := range g.Members {
			names = append(names, m.Name)
		}
		switch left := len(names) - len(only(names, down)); {
		case !most(names):
		case len(s.Config.Groups) == 1:
			fatal = append(fatal, fmt.Sprintf("%d of its %d nodes would be left", left, len(names)))
		case left > 0:
			warnings = append(warnings, fmt.Sprintf("group %s would lose its quorum if they went at once: %d of its %d nodes would be left, and out until it is formed anew",
				s.label(g.Number), left, len(names)))
		}
	}
	if most(led.Seats) {
		fatal = append(fatal, fmt.Sprintf("%s of its seats %s would be down", hostlist.Fold(only(led.Seats, down)), hostlist.Fold(led.Seats)))
	}
	if most(s.Config.Founders) {
		warnings = append(warnings, fmt.Sprintf("founders would be down (%s): no cluster can begin without most of them", hostlist.Fold(only(s.Config.Founders, down))))
	}
	if len(fatal) == 0 {
		return warnings, nil
	}
	what := "the cluster would lose its quorum if they went at once: " + strings.Join(fatal, ", ")
	if o.Force {
		return append(warnings, what), nil
	}
	return nil, errors.New(what + "; take them down in turns, or give --force where each leaves in order, as by rollcall leave or poweroff")
}

func only(names []string, which func(string) bool) (list []string) {
	for _, name := range names {
		if which(name) {
			list = append(list, name)
		}
	}
	return list
}
