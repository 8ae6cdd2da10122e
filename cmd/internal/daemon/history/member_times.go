package history

import (
	"context"
	"slices"
	"time"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
	"rollcall/view"
	"rollcall/view/publish"
)

// A daemon does not know when the members of its first view joined. If the previous daemon stopped gracefully, it saved
// those times. Otherwise the daemon queries its peers: immediately in a small cluster, where the answer is short, and
// on a client's first request in a large one.

const (
	SmallCluster     = control.Slots // the maximum number of nodes in a small cluster
	memberTimesTries = 3             // the number of attempts to merge an answer into the installed view
	memberTimesPeers = 4             // the number of peers that one fetch queries
)

// fetchPauses returns the pause before each fetch. When a cluster starts, the peers may get their first view later than
// this daemon. They may also never know the times, so the number of fetches is limited. The last one comes after the
// founders have finished catchUp, whose final pause can double its time.
func (rs *Records) fetchPauses() []time.Duration {
	return []time.Duration{0, 5 * time.Second, 25 * time.Second, 2 * rs.catchUpTime()}
}

// bootstrapped reports whether this daemon recorded the bootstrap of an instance.
func (rs *Records) bootstrapped(instance uint32) bool {
	return slices.ContainsFunc(rs.events.own(), func(e publish.EventDocument) bool {
		return e.Kind == control.EventFounded.String() && e.Top && e.Instance == instance
	})
}

// MemberTimes returns the join and leave times in the form that daemons exchange and store.
func (rs *Records) MemberTimes() (*rpc.MemberTimes, error) {
	in := rs.Installed()
	if in == nil {
		return nil, snapshot.ErrNoView
	}
	return rs.memberTimesOf(in)
}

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
	if in != nil && rs.Host() != nil && rs.lacksHistory(in) {
		notify(rs.lacksTimes)
	}
}

// lacksHistory reports whether a join time is unknown, or whether nodes may have come and gone while no daemon ran here.
func (rs *Records) lacksHistory(in *snapshot.View) bool {
	return in.HasUnknownJoinTimes() || rs.hasMissedViews.Load()
}

// keepFetching waits for FetchMemberTimes. It then queries peers once after each of fetchPauses, until all join times are
// known. After missed views or a restart of the cluster it uses all fetches, because the peers may be catching up too.
func (rs *Records) keepFetching(ctx context.Context) {
	select {
	case <-ctx.Done():
		return
	case <-rs.lacksTimes:
	}
	for _, pause := range rs.fetchPauses() {
		stagger := time.Duration(rs.Rank()) * queryStagger // The members of a group take turns.
		if !sleep(ctx, pause+stagger) {
			return
		}
		rs.fetchOnce(ctx)
		rs.askedForTimes.Store(true)
		rs.Raise()
		if in := rs.Installed(); !rs.lacksHistory(in) && !hasRestarted(in) {
			return
		}
	}
}

// fetchOnce queries one peer after another, until one has answered and all join times are known.
func (rs *Records) fetchOnce(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, survey.Timeouts[rpc.ScopeGroup].One)
	defer cancel()
	daemons := rs.Upstream()
	for _, daemon := range daemons[:min(len(daemons), memberTimesPeers)] {
		reported, err := rs.QueryMemberTimes(ctx, daemon.RPC)
		if err != nil {
			continue
		}
		if rs.mergeMemberTimes(reported); !rs.Installed().HasUnknownJoinTimes() {
			return
		}
	}
}

// mergeMemberTimes adds a peer's answer to the history of the installed view. The answer may be nil.
func (rs *Records) mergeMemberTimes(reported *rpc.MemberTimes) {
	if reported == nil {
		return
	}
	other := parseMemberTimes(reported, rs.Config.Cluster)
	for range memberTimesTries { // The event loop may install another view meanwhile.
		in := rs.Installed()
		if merged := in.MergeHistory(other); rs.ReplaceView(in, merged) {
			rs.raiseWhenWaitsEnd(merged)
			rs.scheduleSave()
			return
		}
	}
}

// AwaitsMemberTimes reports whether this daemon lacks the history before its first view, and has not finished asking
// its peers for it.
func (rs *Records) AwaitsMemberTimes() bool {
	in := rs.Installed()
	return !rs.askedForTimes.Load() && in != nil && in.HasUnknownJoinTimes()
}
