package history

import (
	"context"
	"slices"
	"time"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
	"rollcall/view/publish"
)

// A daemon does not know when the members of its first view joined. If the previous daemon stopped gracefully, it saved
// those times. Otherwise the daemon queries its peers: immediately in a small cluster, where the answer is short, and
// on a client's first request in a large one.

const (
	SmallCluster     = rules.Slots // the maximum number of nodes in a small cluster
	memberTimesTries = 3           // the number of attempts to merge an answer into the installed view
	memberTimesPeers = 4           // the number of peers that one round of catchUp queries
)

// fetchPauses returns the pause before each fetch. When a cluster starts, the peers may get their first view later than
// this daemon. They may also never know the times, so the number of answers is limited. The last one comes after the
// founders have finished catchUp, whose final pause can double its time.
func (rs *Records) fetchPauses() []time.Duration {
	return []time.Duration{0, 5 * time.Second, 25 * time.Second, 2 * rs.catchUpTime()}
}

// bootstrapped reports whether this daemon recorded the bootstrap of an instance.
func (rs *Records) bootstrapped(instance uint32) bool {
	return slices.ContainsFunc(rs.events.own(), func(e publish.EventDocument) bool {
		return e.Kind == protocol.EventBootstrapped.String() && e.Top && e.Instance == instance
	})
}

// MemberTimes answers a peer's query for the join and leave times. If this daemon lacks some itself, it starts to fetch
// them, so that a later answer is final.
func (rs *Records) MemberTimes() (*rpc.MemberTimes, error) {
	if rs.Installed() == nil {
		return nil, snapshot.ErrNoView
	}
	isProvisional := rs.lacksHistory.Load() || rs.isCatchingUp.Load() // These are cleared after the view is completed.
	in := rs.Installed()
	rs.FetchMemberTimes(in)
	d, err := rs.memberTimesOf(in)
	d.Provisional = isProvisional
	return d, err
}

// memberTimesOf returns the join and leave times in the form that daemons exchange and store.
func (rs *Records) memberTimesOf(in *snapshot.View) (*rpc.MemberTimes, error) {
	left := rs.leftGracefully()
	b, err := in.Flat().AppendBinary(nil)
	d := &rpc.MemberTimes{View: b, Joined: make([]int64, in.Len()), Gone: []rpc.Gone{}}
	for i, at := range in.Since() {
		d.Joined[i] = int64(at)
	}
	indexOf := map[snapshot.Presumption]int{} // the index in d.Presumed
	for _, m := range in.Gone() {
		gone := rpc.Gone{Identity: m.Identity, At: int64(snapshot.MomentOf(m.At)), Left: m.Left || left[m.Name]}
		p := m.Presumed
		if p == nil {
			d.Gone = append(d.Gone, gone)
			continue
		}
		i, isListed := indexOf[*p]
		if !isListed {
			i, indexOf[*p] = len(d.Presumed), len(d.Presumed)
			d.Presumed = append(d.Presumed, rpc.Presumption{
				Seen: int64(snapshot.MomentOf(p.Seen)), Until: int64(snapshot.MomentOf(p.Until)), Booting: p.Booting,
			})
		}
		d.Presumed[i].Nodes = append(d.Presumed[i].Nodes, gone)
	}
	return d, err
}

// parseMemberTimes converts d to a view with history. It returns nil if d is invalid or belongs to another cluster.
func parseMemberTimes(d *rpc.MemberTimes, cluster string) *snapshot.View {
	flat, err := view.Parse(d.View)
	removed := parseDepartures(d)
	if err != nil || flat.Cluster != cluster || len(flat.Members) != len(d.Joined) || len(removed) > snapshot.GoneMax {
		return nil
	}
	var since []snapshot.Moment
	for _, at := range d.Joined {
		since = append(since, snapshot.Moment(at))
	}
	return snapshot.Recorded(flat, since, removed)
}

// parseDepartures returns the observed and the presumed departures of d, oldest first.
func parseDepartures(d *rpc.MemberTimes) (removed []snapshot.Departed) {
	add := func(nodes []rpc.Gone, p *snapshot.Presumption) {
		for _, m := range nodes {
			removed = append(removed, snapshot.Departed{Identity: m.Identity, At: snapshot.Moment(m.At).Time(), Left: m.Left, Presumed: p})
		}
	}
	add(d.Gone, nil)
	for _, p := range d.Presumed {
		add(p.Nodes, &snapshot.Presumption{Seen: snapshot.Moment(p.Seen).Time(), Until: snapshot.Moment(p.Until).Time(), Booting: p.Booting})
	}
	slices.SortStableFunc(removed, func(a, b snapshot.Departed) int { return a.At.Compare(b.At) })
	return removed
}

// FetchMemberTimes starts to query peers in the background if the history of a view may be incomplete.
func (rs *Records) FetchMemberTimes(in *snapshot.View) {
	if in != nil && rs.Host() != nil && rs.lacksHistory.Load() {
		notify(rs.lacksTimes)
	}
}

// keepFetching waits for FetchMemberTimes, and then queries peers until the history is complete.
func (rs *Records) keepFetching(ctx context.Context) {
	select {
	case <-ctx.Done():
		return
	case <-rs.lacksTimes:
	}
	rs.CatchUp(ctx, rs.fetchPauses(), queryStagger, func() survey.Answer {
		answer := rs.AskUpstream(ctx, rs.fetchFrom)
		rs.askedForTimes.Store(true)
		rs.Raise()
		return answer
	})
	rs.lacksHistory.Store(false)
}

// fetchFrom adds the history of one peer to the installed view.
func (rs *Records) fetchFrom(ctx context.Context, daemon string) survey.Answer {
	reported, err := rs.QueryMemberTimes(ctx, daemon)
	if err != nil {
		return survey.NoAnswer
	}
	isMerged := rs.mergeMemberTimes(reported)
	switch {
	case !isMerged || rs.Installed().HasUnknownJoinTimes():
		return survey.Incomplete
	case reported.Provisional:
		return survey.Provisional
	}
	return survey.Final
}

// mergeMemberTimes adds a peer's answer, which may be nil, to the history of the installed view. It reports whether the
// answer was usable. A peer that still holds a view of another instance has missed views itself.
func (rs *Records) mergeMemberTimes(reported *rpc.MemberTimes) bool {
	if reported == nil {
		return false
	}
	other := parseMemberTimes(reported, rs.Config.Cluster)
	for range memberTimesTries { // The event loop may install another view meanwhile.
		in := rs.Installed()
		if merged := in.MergeHistory(other); rs.ReplaceView(in, merged) {
			rs.raiseWhenWaitsEnd(merged)
			rs.scheduleSave()
			return other != nil && other.Instance() == in.Instance()
		}
	}
	return false
}

// AwaitsMemberTimes reports whether this daemon lacks the history before its first view, and has not finished asking
// its peers for it.
func (rs *Records) AwaitsMemberTimes() bool {
	in := rs.Installed()
	return !rs.askedForTimes.Load() && in != nil && in.HasUnknownJoinTimes()
}
