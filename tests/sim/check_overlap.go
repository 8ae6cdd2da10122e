package sim

import (
	"slices"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// The guarantees of class world.OneFault apply only if each fault begins in a cluster that is at rest. A run that
// breaks one of them after overlapping faults is counted, and must still recover in time.

// noteFault records that an injection begins, and whether it overlaps an earlier fault. Daemons may be starved or
// stopped in any combination without a removal, so those faults never count as overlapping.
func (w *World) noteFault(f Fault) {
	if !slices.Contains([]Fault{faultBoot, faultCont, faultStart, faultHeal, faultJoin, faultRepair}, f) {
		w.overlapping = w.Class != Starve && (w.changedAt != 0 || w.isNoisy()) && !w.isAtRest()
	}
	w.changedAt = w.Now
}

// isNoisy reports whether the background faults disturb frames, messages or daemons.
func (n *Noise) isNoisy() bool { return n.Loss+n.Late+n.MessageLoss+n.Held+n.Preempt > 0 }

// isAtRest reports whether no fault is present and the cluster has recovered completely: all hosts agree, all seats are
// assigned, and the founders have recorded the voters.
func (w *World) isAtRest() bool { return w.areAtRest(w.hosts) }

// areAtRest is like isAtRest for a cluster that has lost all other hosts.
func (w *World) areAtRest(hosts []*host) bool {
	if w.isNoisy() || w.Now < w.net.stalls.end || slices.ContainsFunc(w.net.links, func(l link) bool { return l != link{} }) || !w.agreed(hosts) {
		return false
	}
	voters := rules.Voters(w.Top, w.ledger.head.proposal.New)
	isFull := voters.Len() >= min(len(hosts), protocol.SeatsWanted) || w.ServiceNodes && w.foundersHoldAllSeats()
	return isFull && !slices.ContainsFunc(hosts, func(h *host) bool {
		a := &h.kernel.Registers[rules.SeatAt(w.Top)].Accepted
		return h.daemon.state != daemonRunning || h.daemon.starvedUntil > w.Now || h.link != BadLink{} ||
			rules.Voters(w.Top, a.New) != rules.Voters(w.Top, a.Old)
	})
}

// IsOverBudget reports whether so many runs of one kind were counted that one cause may affect more than one run in
// 1,000. It allows for one more, because a sample of any size can contain a rare run.
func IsOverBudget(counted, runs int) bool { return counted > 1+runs/1000 }
