package history

import (
	"context"
	"slices"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file applies the rule for a cluster that was away (see protocol.ReturnTime). Departures outlast instances, and
// on a founder they also outlast boots. The members of the last view that the next one lacks are presumed gone once
// they have had time to come back. Meanwhile, a founder asks the groups what they know.

// pastView is a view that this host has installed before, with the circumstances in which it was the last one.
type pastView struct {
	*snapshot.View
	// wasMember is set unless this node left or was shut down after it had installed the view.
	wasMember bool
	// hasGap is set if this host may have missed later views, because it has rebooted or its daemon was killed.
	hasGap bool
	// hasRebooted is set if the view is from an earlier boot.
	hasRebooted bool
	// currentAt is the latest time at which this host is known to have held the view.
	currentAt time.Time
}

// lastView returns the installed view, or else the view that the previous daemon has saved. Its field View is nil if
// there is neither.
func (rs *Records) lastView() pastView {
	in := rs.Installed()
	if in == nil {
		return rs.saved
	}
	own, leftAt := in.Of(rs.Config.OwnGroup().ID), snapshot.Moment(rs.leftAt.Load())
	since := own.Since()
	for i, m := range own.Flat().Members {
		if m.Name == rs.Config.Node {
			return pastView{View: in, wasMember: since[i] >= leftAt, currentAt: time.Now()}
		}
	}
	return pastView{View: in, wasMember: leftAt == 0, currentAt: time.Now()}
}

// withHistory completes the next view with the times at which nodes joined and left.
func (rs *Records) withHistory(next *snapshot.View) *snapshot.View {
	if in := rs.Installed(); in != nil && !next.WasAwaySince(in) {
		next = next.After(in)
		if rs.hasRejoined(next) { // Any departure that a peer has seen must outrank these.
			return next.WithPresumption(in, next.At, &snapshot.Presumption{Seen: in.At, Until: next.At})
		}
		return next
	}
	last := rs.lastView()
	hasBootstrapped := rs.bootstrapped(next.Instance())
	if last.View == nil {
		if hasBootstrapped { // The members of this view have joined just now.
			return next.After(next.WithoutMembers())
		}
		return next.After(nil)
	}
	if !last.hasGap && !next.WasAwaySince(last.View) {
		return next.After(last.View)
	}
	returnTime := protocol.ReturnTime(rs.Config.FoundWait)
	wait := &snapshot.Presumption{Seen: last.At, Until: next.At.Add(returnTime)}
	switch {
	case next.Instance() == last.Instance():
	case !last.wasMember: // The other members may have been shut down too.
		last.View = last.WithoutMembers()
	case last.hasGap && !hasBootstrapped: // The instance may have been shut down while this host was off.
		last.View = last.WithoutMembers()
	case last.hasRebooted:
		wait.Until, wait.Booting = next.At.Add(max(config.BootTime, returnTime)), true
	}
	next = next.After(last.View).WithPresumption(last.View, last.currentAt, wait)
	if last.hasGap && !hasBootstrapped { // Unknown join times make FetchMemberTimes ask the peers.
		next = next.WithHistory(make([]snapshot.Moment, next.Len()), next.Gone())
	}
	rs.raiseWhenWaitsEnd(next)
	return next
}

// raiseWhenWaitsEnd notifies watchers and saves the history when an awaited node becomes gone, because no new view
// comes with that.
func (rs *Records) raiseWhenWaitsEnd(in *snapshot.View) {
	for _, end := range in.WaitEnds() {
		time.AfterFunc(time.Until(end), func() {
			rs.Raise()
			rs.scheduleSave()
		})
	}
}

// mustCatchUp reports whether a daemon's first view shows that the groups may know more of the past than this founder
// and the other founders.
func (rs *Records) mustCatchUp(first *snapshot.View) bool {
	return rs.Config.Founder() && hasRestarted(first) && rs.previousView() == nil
}

// hasRestarted reports whether the cluster has had an earlier instance or generation than that of a view.
func hasRestarted(in *snapshot.View) bool { return in.Instance() > 1 || in.Cluster.Top.Generation > 1 }

// hasRejoined reports whether this node is a founder, and has another incarnation in the next view than in the
// installed one. It has missed the views in between.
func (rs *Records) hasRejoined(next *snapshot.View) bool {
	if !rs.Config.Founder() {
		return false
	}
	for _, m := range next.Of(rs.Config.OwnGroup().ID).Flat().Members {
		if m.Name == rs.Config.Node {
			_, wasMember := rs.Installed().JoinedAt(m)
			return !wasMember
		}
	}
	return false
}

const (
	// firstCatchUpPause is the pause before a founder first asks the groups. Each further pause is twice as long.
	firstCatchUpPause = 125 * time.Millisecond
	// catchUpTimeMin is how long a founder keeps asking if found_wait is short.
	catchUpTimeMin = 30 * time.Second
)

// startCatchUp makes keepCatchingUp ask the groups. It does not block.
func (rs *Records) startCatchUp() {
	rs.isCatchingUp.Store(true)
	notify(rs.isBehind)
}

// keepCatchingUp calls catchUp whenever InstallView finds that this founder has missed views, until ctx ends.
func (rs *Records) keepCatchingUp(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-rs.isBehind:
			rs.isCatchingUp.Store(true)
			rs.catchUp(ctx)
			rs.isCatchingUp.Store(len(rs.isBehind) > 0)
		}
	}
}

// catchUp asks the groups for their history, until they have had time to come back. Any leader that has kept running
// knows the whole history, so each round asks only a few.
func (rs *Records) catchUp(ctx context.Context) {
	end := time.Now().Add(rs.catchUpTime())
	for round := 0; time.Now().Before(end) && sleep(ctx, firstCatchUpPause<<round); round++ {
		ask := func(daemon rules.Entry) *rpc.MemberTimes {
			ctx, cancel := context.WithTimeout(ctx, survey.Timeouts[rpc.ScopeGroup].One)
			defer cancel()
			reported, _ := rs.QueryMemberTimes(ctx, daemon.RPC) // A later round makes up for a failure.
			return reported
		}
		survey.QueryAll(rs.witnesses(round), ask, func(_ rules.Entry, reported *rpc.MemberTimes) { rs.mergeMemberTimes(reported) })
		rs.Raise()
	}
}

// catchUpTime returns how long catchUp begins further rounds.
func (rs *Records) catchUpTime() time.Duration {
	return max(protocol.ReturnTime(rs.Config.FoundWait), catchUpTimeMin)
}

// witnesses returns the daemons that a round of catchUp asks. The group leaders and the contacts take turns. In a
// cluster of one group, its members replace the leaders.
func (rs *Records) witnesses(round int) []rules.Entry {
	route, _ := rs.Route(rpc.ScopeCluster, func(host *snapshot.Host) []rules.Entry { // Without a route, the contacts remain.
		return snapshot.EntriesIn(host.Status.Group.Roster, host.Status.Group.Members)
	})
	all := slices.DeleteFunc(route.Daemons, func(daemon rules.Entry) bool { return daemon.Name == rs.Config.Node })
	for _, daemon := range rs.Upstream() {
		if !slices.ContainsFunc(all, func(known rules.Entry) bool { return known.RPC == daemon.RPC }) {
			all = append(all, rules.Entry{Peer: daemon})
		}
	}
	if len(all) <= memberTimesPeers {
		return all
	}
	first := round * memberTimesPeers % len(all)
	return slices.Concat(all, all)[first : first+memberTimesPeers]
}

// sleep waits for the given time, and reports whether ctx has lasted that long.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// notify leaves a token in a channel that has room for one. It does not block.
func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
