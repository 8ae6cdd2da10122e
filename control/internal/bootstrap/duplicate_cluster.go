package bootstrap

import (
	"fmt"
	"slices"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// duplicateWatch keeps a founder from bootstrapping next to another cluster with the same name and key.
//
// On the Ethernet transport, heartbeats go to a multicast address that is derived from the cluster's name. Two such
// clusters on one network would accept each other's frames, and the later instance would end the earlier one. So a
// founder that belongs to no group listens first. If it overhears correctly signed frames although no node of its own
// configuration is a member of any cluster, the frames come from a duplicate, and the founder waits until they stop.
//
// The zero value holds nothing back, which suits a transport without multicast.
type duplicateWatch struct {
	since    rules.Time // when the driver first reported the count since the node last had a register
	polledAt rules.Time // when the driver last reported the count
	count    uint64     // the count at polledAt

	firstAt, lastAt rules.Time // when the count first and last grew in the current run of frames; zero if it never grew

	memberAskedAt rules.Time // polledAt when a node that holds a register last asked to join
	detectedAt    rules.Time // when a duplicate last kept the founder from bootstrapping; zero if none did
}

// Overhear records how many correctly signed frames the data plane has dropped because the node has no register.
func (f *Founder) Overhear(n Node, now rules.Time, count uint64) {
	switch w := &f.Duplicate; {
	case w.since == 0 || w.polledAt.Before(n.Since()):
		*w = duplicateWatch{since: now}
	case count == w.count:
	case w.hearsFrames(n, now):
		w.lastAt = now
	default:
		w.firstAt, w.lastAt = now, now
	}
	f.Duplicate.polledAt, f.Duplicate.count = now, count
}

// hearsFrames reports whether the latest frame is so recent that its cluster may only be between two leaders.
func (w *duplicateWatch) hearsFrames(n Node, now rules.Time) bool {
	election := 3 * time.Duration(n.Config().Rounds+1) * n.Config().Interval
	return w.lastAt != 0 && now.Since(w.lastAt) < max(election, time.Second)
}

// heldBackByDuplicate reports whether a founder that is otherwise ready to bootstrap must wait, either because it has
// not listened for long enough, or because it overhears a duplicate. `rollcall found --abandon` overrides both.
func (f *Founder) heldBackByDuplicate(n Node) bool {
	w := &f.Duplicate
	if w.since == 0 || f.ignoresDuplicate || f.knowsOfMember(n) {
		return false
	}
	if w.polledAt.Since(w.since) < 2*n.Config().Interval {
		n.WakeAt(n.Now().Add(protocol.OverhearEvery))
		return true
	}
	if !w.hearsFrames(n, n.Now()) {
		return false
	}
	if w.lastAt.Since(w.firstAt) >= slowAnswerTime { // A member of the founder's own cluster would have answered by now.
		if !w.IsDetected(n.Now()) {
			n.Emit(protocol.Event{Kind: protocol.EventRefused, Why: whyDuplicate(n)})
		}
		w.detectedAt = n.Now()
	}
	return true
}

// knowsOfMember reports whether a node of the founder's own cluster holds a register, and so may be sending the frames.
// Messages from just after the founder lost its register are ignored, because a duplicate with a later instance makes
// all nodes give their registers up at almost the same time.
func (f *Founder) knowsOfMember(n Node) bool {
	recent := func(at rules.Time) bool {
		return at.Since(n.Since()) > PollInterval(n) && n.Now().Since(at) < protocol.FreshFor
	}
	return n.Register().State != rules.RegisterVacant || n.Host().HostInstance != 0 || recent(f.Duplicate.memberAskedAt) ||
		slices.ContainsFunc(f.States, func(s PeerState) bool { return s.state.Register != 0 && recent(s.at) })
}

// IsDetected reports whether a duplicate currently keeps the founder from bootstrapping.
func (w *duplicateWatch) IsDetected(now rules.Time) bool {
	return w.detectedAt != 0 && now.Since(w.detectedAt) < protocol.FreshFor
}

func whyDuplicate(n Node) string {
	return fmt.Sprintf("another cluster named %s runs on this network with the same key, and none of its nodes is known here; "+
		"rename this cluster, or correct its founders and contacts if it is meant to be the same one", n.Config().Cluster)
}
