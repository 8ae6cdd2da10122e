package control

import (
	"fmt"
	"slices"
	"time"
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
	since    Time   // when the driver first reported the count since the node last had a register
	polledAt Time   // when the driver last reported the count
	count    uint64 // the count at polledAt

	firstAt, lastAt Time // when the count first and last grew in the current run of frames; zero if it never grew

	memberAskedAt Time // polledAt when a node that holds a register last asked to join
	detectedAt    Time // when a duplicate last kept the founder from bootstrapping; zero if none did
}

// OverhearEvery is how often a driver calls Host.Overhear at most.
const OverhearEvery = 50 * time.Millisecond

// Overhear gives the host the number of correctly signed frames that its data plane has dropped for lack of a
// register (ReasonNotMember). On a transport with multicast, the driver of a founder calls it before Step for as long
// as the register of place 0 is vacant.
func (h *Host) Overhear(now Time, count uint64) {
	n := h.nodes[SeatAt(h.cfg.Top)]
	if n == nil {
		return
	}
	switch w := &n.found.duplicate; {
	case w.since == 0 || w.polledAt.Before(n.since):
		*w = duplicateWatch{since: now}
	case count == w.count:
	case w.hearsFrames(n.member, now):
		w.lastAt = now
	default:
		w.firstAt, w.lastAt = now, now
	}
	n.found.duplicate.polledAt, n.found.duplicate.count = now, count
}

// hearsFrames reports whether the latest frame is so recent that its cluster may only be between two leaders.
func (w *duplicateWatch) hearsFrames(n *member, now Time) bool {
	election := 3 * time.Duration(n.cfg.Rounds+1) * n.cfg.Interval
	return w.lastAt != 0 && now.Since(w.lastAt) < max(election, time.Second)
}

// heldBackByDuplicate reports whether a founder that is otherwise ready to bootstrap must wait, either because it has
// not listened for long enough, or because it overhears a duplicate. `rollcall found --abandon` overrides both.
func (f *founding) heldBackByDuplicate(n *member) bool {
	w := &f.duplicate
	if w.since == 0 || f.abandoned != 0 || f.knowsOfMember(n) {
		return false
	}
	if w.polledAt.Since(w.since) < 2*n.cfg.Interval {
		n.wakeAt(n.now.Add(OverhearEvery))
		return true
	}
	if !w.hearsFrames(n, n.now) {
		return false
	}
	if w.lastAt.Since(w.firstAt) >= lateAnswer { // A member of the founder's own cluster would have answered by now.
		if !w.isDetected(n.now) {
			n.event(Event{Kind: EventRefused, Why: whyDuplicate(n)})
		}
		w.detectedAt = n.now
	}
	return true
}

// knowsOfMember reports whether a node of the founder's own cluster holds a register, and so may be sending the frames.
// Messages from just after the founder lost its register are ignored, because a duplicate with a later instance makes
// all nodes give their registers up at almost the same time.
func (f *founding) knowsOfMember(n *member) bool {
	recent := func(at Time) bool { return at.Since(n.since) > f.foundEvery(n) && n.now.Since(at) < ofLate }
	return n.reg.State != RegisterVacant || n.elsewhere != 0 || recent(f.duplicate.memberAskedAt) ||
		slices.ContainsFunc(f.states, func(s foundState) bool { return s.state.Register != 0 && recent(s.at) })
}

// isDetected reports whether a duplicate currently keeps the founder from bootstrapping.
func (w *duplicateWatch) isDetected(now Time) bool {
	return w.detectedAt != 0 && now.Since(w.detectedAt) < ofLate
}

func whyDuplicate(n *member) string {
	return fmt.Sprintf("another cluster named %s runs on this network with the same key, and none of its nodes is known here; "+
		"rename this cluster, or correct its founders and contacts if it is meant to be the same one", n.cfg.Cluster)
}
