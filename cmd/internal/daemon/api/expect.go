package api

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"rollcall/cmd/internal/daemon/apiserver"
	"rollcall/cmd/internal/daemon/maintenance"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/rpc"
	"rollcall/view"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// markAnnounced adds the operators' announcements to a document.
func (s *Source) markAnnounced(d *publish.Document) {
	announcements, now := s.Maintenance.Snapshot(), time.Now()
	if len(announcements.Down) > 0 {
		d.Expect(func(name string) *publish.Expected { return announcements.Down.Node(name, now) })
	}
	if len(announcements.Outages) == 0 {
		return
	}
	d.ExpectOutage(func(name string) *publish.Expected { return announcements.Outages.Node(name, now) })
	for i := range d.Members { // The grace period of a node that is still out starts when its announced outage ends.
		if m := &d.Members[i]; m.State.Removed() {
			if ended := announcements.Outages.Ended(m.Name, now); ended.After(m.Since) {
				m.Since = ended
			}
		}
	}
}

// Expected implements apiserver.Source.
func (s *Source) Expected() (list []publish.ExpectedNodes) {
	announcements, now := s.Maintenance.Snapshot(), time.Now()
	for _, announced := range []maintenance.Announcements{announcements.Down, announcements.Outages} {
		for entry, names := range announced.Nodes() {
			if now.Before(entry.Until) {
				list = append(list, publish.ExpectedNodes{Nodes: hostlist.Sorted(names), Expected: entry.Expected})
			}
		}
	}
	for id, entry := range announcements.Findings {
		if now.Before(entry.Until) {
			list = append(list, publish.ExpectedNodes{Nodes: []string{}, Expected: entry.Expected, Finding: id})
		}
	}
	slices.SortFunc(list, func(a, b publish.ExpectedNodes) int { return a.At.Compare(b.At) })
	return list
}

// unlimited is the duration of an announcement that lasts until its nodes are back.
const unlimited = 100 * 365 * 24 * time.Hour

// Expect implements apiserver.Source.
func (s *Source) Expect(ctx context.Context, o publish.Expectation) (warnings []string, err error) {
	if o.UntilBack {
		o.For = unlimited
	}
	isDowntime := o.For > 0 && !o.Outage && o.Finding == ""
	if isDowntime && o.UntilBack {
		s.awaitMembers(ctx, o.Nodes)
	}
	announcements, now := s.Maintenance.Snapshot(), time.Now()
	if err := s.validateExpectation(&o, announcements, now); err != nil {
		return nil, err
	}
	// The quorum returns after an outage, because the nodes keep their registers.
	if isDowntime {
		if warnings, err = s.checkQuorum(ctx, &o); err != nil {
			return nil, err
		}
	}
	if ctx.Err() != nil { // The caller has been told that the request failed, and the checks above may be incomplete.
		return nil, fmt.Errorf("prepare the announcement: %w", ctx.Err())
	}
	user := apiserver.PeerOf(ctx).UserName()
	if err := s.Maintenance.Merge(s.announcement(&o, user, announcements, now)); err != nil {
		return nil, err
	}
	all := s.Maintenance.All()
	reported, err := s.Broadcast(ctx, func(ctx context.Context, daemon string, scope rpc.Scope) (*publish.VerifyDocument, error) {
		return s.Maintenance.Push(ctx, daemon, scope, all)
	})
	if reported.Asked-len(reported.Silent) <= 1 { // No peer could return the announcement after a restart.
		if err := s.Maintenance.AwaitSaved(ctx); err != nil {
			return nil, fmt.Errorf("no other node has the announcement yet: %w", err)
		}
	}
	switch {
	case err != nil:
		warnings = append(warnings,
			fmt.Sprintf("only this node has the announcement so far; the others will get it when the daemons next communicate: %v", err))
	case len(reported.Silent) > 0:
		warnings = append(warnings, fmt.Sprintf("%s could not be reached, and will get the announcement when the daemons next communicate",
			hostlist.Fold(reported.Silent)))
	}
	return warnings, nil
}

// membersWait limits awaitMembers. It leaves time for the broadcast within the 30 s that a command may take.
const membersWait = 20 * time.Second

// awaitMembers gives a cluster that was away time to return, as after a reboot of the only head node. An announcement
// with UntilBack needs a view that contains the running nodes, because it would otherwise end as soon as they rejoin.
func (s *Source) awaitMembers(ctx context.Context, nodes []string) {
	ctx, cancel := context.WithTimeout(ctx, membersWait)
	defer cancel()
	isLate := func(d snapshot.Departed) bool { return d.IsAwaited() && slices.Contains(nodes, d.Name) }
	for {
		changed := s.Changed()
		if in := s.Installed(); in != nil && !slices.ContainsFunc(in.Gone(), isLate) {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// announcement converts a user's request into the record that daemons exchange.
func (s *Source) announcement(o *publish.Expectation, user string, announcements *maintenance.Snapshot, now time.Time) *rpc.Announcements {
	at := now.Truncate(time.Millisecond)
	if !at.After(announcements.LastAnnounced) { // The last announcement came from a node whose clock is ahead.
		at = announcements.LastAnnounced.Add(time.Millisecond)
	}
	until := now.Add(o.For).Truncate(time.Millisecond)
	entry := rpc.Announcement{
		Nodes:    hostlist.Fold(o.Nodes),
		Expected: publish.Expected{Until: until, Why: o.Why, By: user + "@" + s.Config.Node, At: at, Outage: o.Outage},
		Forget:   until,
	}
	if o.UntilBack { // checkQuorum has made sure that there is a view.
		entry.UntilBack, entry.Boots = true, maintenance.BootsOf(s.Installed(), o.Nodes)
	}
	if o.Outage { // Grace periods are counted from its end.
		entry.Forget = until.Add(view.MaxGracePeriod)
	}
	replaced := announcementsOfKind(announcements, o)
	for _, name := range o.Nodes {
		if before := replaced[name]; before != nil && before.Forget.After(entry.Forget) {
			entry.Forget = before.Forget
		}
	}
	if o.Finding != "" {
		return &rpc.Announcements{LastAnnounced: at, Findings: []rpc.Announcement{entry}}
	}
	if o.Outage {
		return &rpc.Announcements{LastAnnounced: at, Outages: []rpc.Announcement{entry}}
	}
	return &rpc.Announcements{LastAnnounced: at, Down: []rpc.Announcement{entry}}
}

// announcementsOfKind returns the announcements of the kind that a request changes.
func announcementsOfKind(announcements *maintenance.Snapshot, o *publish.Expectation) maintenance.Announcements {
	if o.Finding != "" {
		return announcements.Findings
	}
	if o.Outage {
		return announcements.Outages
	}
	return announcements.Down
}

// validateExpectation returns an error if a request names unknown nodes, or ends an announcement that does not exist.
// If the request ends an outage, validateExpectation narrows it to the nodes that have an announced outage. If it
// is about a finding, the finding's ID takes the place of the nodes.
func (s *Source) validateExpectation(o *publish.Expectation, announcements *maintenance.Snapshot, now time.Time) error {
	if o.Finding != "" {
		o.Nodes = []string{o.Finding}
		if announcements.Findings.Node(o.Finding, now) == nil &&
			(o.For == 0 || !slices.ContainsFunc(s.KnownFindings().List, func(f publish.Finding) bool { return f.ID == o.Finding })) {
			return fmt.Errorf("no finding or acknowledgment %.40q; `rollcall findings -o wide` and `rollcall expect` list the IDs", o.Finding)
		}
		return nil
	}
	known := map[string]bool{}
	for _, m := range s.View().Members {
		known[m.Name] = true
	}
	isAnnounced := func(name string) bool { return announcementsOfKind(announcements, o).Node(name, now) != nil }
	// An announcement may outlast its node's entry in the configuration.
	if unknown := filter(o.Nodes, func(name string) bool { return !known[name] && !isAnnounced(name) }); len(unknown) > 0 {
		return fmt.Errorf("no node %.200s; run `rollcall view` to list the nodes", hostlist.Fold(unknown))
	}
	if o.For > 0 {
		return nil
	}
	announced := filter(o.Nodes, isAnnounced)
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

// checkQuorum returns warnings about the effects of taking down the requested nodes together with the nodes that are
// already expected to be down. If the cluster would lose its quorum, acceptLossOfQuorum decides.
func (s *Source) checkQuorum(ctx context.Context, o *publish.Expectation) (warnings []string, err error) {
	in := s.Installed()
	if in == nil {
		return nil, snapshot.ErrNoView
	}
	announcements, now := s.Maintenance.Snapshot(), time.Now()
	requested := map[string]bool{}
	for _, name := range o.Nodes {
		requested[name] = true
	}
	isRequested := func(name string) bool { return requested[name] }
	down := func(name string) bool { return requested[name] || announcements.Down.Node(name, now) != nil }
	// losesMajority reports whether the request affects names and would leave at least half of them down.
	losesMajority := func(names []string) bool {
		return slices.ContainsFunc(names, isRequested) && 2*len(filter(names, down)) >= len(names)
	}
	structure := s.Structure(ctx)
	if leaders := filter(slices.Collect(maps.Values(structure.Leaders)), isRequested); len(leaders) > 0 {
		warnings = append(warnings, fmt.Sprintf(
			"%s leads; leadership moves to a node that has been healthy for ten seconds; run `rollcall tree` to see the leaders",
			hostlist.Fold(leaders)))
	}
	if loss := s.lossOfHeads(structure.Seats, down); loss != "" && slices.ContainsFunc(structure.Seats, isRequested) {
		return acceptLossOfQuorum(o, warnings, loss, "use --force to announce that outage")
	}
	var fatal []string
	for _, g := range snapshot.Leaves(in.Cluster.Top) {
		var names []string
		for _, m := range g.Members {
			names = append(names, m.Name)
		}
		switch remaining := len(names) - len(filter(names, down)); {
		case !losesMajority(names):
		case len(s.Config.Groups) == 1:
			fatal = append(fatal, fmt.Sprintf("%d of its %d nodes would be left", remaining, len(names)))
		case remaining > 0:
			warnings = append(warnings, fmt.Sprintf(
				"group %s would lose its quorum if the nodes went down simultaneously: %d of its %d nodes would be left, and would be out of the view until the group is re-formed",
				s.label(g.Number), remaining, len(names)))
		}
	}
	needsMajority := len(s.heads()) != 2 // lossOfHeads has checked two head nodes, of which one suffices.
	if needsMajority && losesMajority(structure.Seats) {
		voters := filter(structure.Seats, down)
		fatal = append(fatal, fmt.Sprintf("%d of its %d voters would be down (%s)",
			len(voters), len(structure.Seats), hostlist.Fold(voters)))
	}
	if needsMajority && losesMajority(s.Config.Founders) {
		warnings = append(warnings, fmt.Sprintf("founders would be down (%s); a cluster cannot bootstrap without a majority of the founders",
			hostlist.Fold(filter(s.Config.Founders, down))))
	}
	if len(fatal) == 0 {
		return warnings, nil
	}
	what := "the cluster would lose its quorum if the nodes went down simultaneously: " + strings.Join(fatal, ", ")
	return acceptLossOfQuorum(o, warnings, what,
		"take them down a few at a time, or use --force if each node leaves gracefully, as with `rollcall leave` or poweroff")
}

// acceptLossOfQuorum adds the loss to the warnings if the request is forced and has an end. Otherwise it returns an
// error.
func acceptLossOfQuorum(o *publish.Expectation, warnings []string, loss, remedy string) ([]string, error) {
	switch {
	case o.UntilBack: // No alert would ever fire if the nodes failed to boot.
		return nil, errors.New(loss + "; such an announcement needs an end, so replace --until-back with --for DURATION and --force")
	case !o.Force:
		return nil, errors.New(loss + "; " + remedy)
	}
	return append(warnings, loss), nil
}

func filter(names []string, keep func(string) bool) (list []string) {
	for _, name := range names {
		if keep(name) {
			list = append(list, name)
		}
	}
	return list
}
