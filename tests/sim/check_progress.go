package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"rollcall/control"
	"rollcall/control/awaiting"
	"rollcall/view"
)

// This file implements the liveness phase, which checks progress (G8). While a quorum of the last view's kernels can
// exchange frames and one of their daemons runs, the group must elect a leader and decide the next view.

// timeout returns the true time within which a healthy cluster must agree. It grows with the number of levels, because
// a failure at one level must be detected by the next before it can be repaired.
func (w *World) timeout() time.Duration {
	return time.Duration(1+2*w.Top) * (5*w.FoundWait + 20*w.JoinWindow + 300*w.Interval + 10*time.Second)
}

// failToAgree ends a run in which the hosts did not agree. It records a liveness violation unless a safety violation
// caused the failure.
func (w *World) failToAgree(what string) Outcome {
	if w.failure != nil {
		return Safety
	}
	w.fail("liveness", "%s within %v", what, w.timeout())
	return Liveness
}

// agreed reports whether the hosts all publish the same valid view, and that view contains exactly these hosts.
func (w *World) agreed(core []*host) bool {
	if len(core) == 0 {
		return false
	}
	first := core[0].daemon.view
	if first == nil || first.Top.Len() != len(core) {
		return false
	}
	return !slices.ContainsFunc(core, func(h *host) bool {
		v := h.daemon.view
		return !h.hasValidView() || v.Instance != first.Instance || v.Epoch() != first.Epoch() || v.Hash() != first.Hash() || !h.memberOf(v)
	})
}

// hasValidView reports whether an application on this host would see a valid view.
func (h *host) hasValidView() bool {
	v := h.daemon.view
	return h.up && v != nil && h.reg.Valid(h.Clock()) && v.Instance == h.reg.Instance && !h.reg.Outdates(v.Epoch(), v.Hash())
}

// memberOf reports whether a view contains the host's current incarnation.
func (h *host) memberOf(v *view.ClusterView) bool {
	g := v.Group(h.group)
	return g != nil && slices.ContainsFunc(g.Members, func(m view.Identity) bool {
		return m.Name == h.name && m.Incarnation == h.reg.Incarnation
	})
}

// runLivenessPhase ends all faults for a random core of hosts, and waits until they agree.
func (w *World) runLivenessPhase() Outcome {
	w.until(max(w.Now, w.net.stalls.end), nil)
	w.safetyOver, w.maxTransit = true, max(w.LateMax, w.HeldMax, 8*w.Interval)
	w.Noise = Noise{}
	w.net.heal()
	w.Class = Chaos // Hosts outside the core may now be removed.
	for _, h := range w.hosts {
		if h.up {
			h.recover()
		}
	}
	core := w.drawCore()
	var coreNames []string
	for _, h := range core {
		coreNames = append(coreNames, h.name)
		h.powerOn()
	}
	w.Run(w.maxTransit + w.Interval) // Frames that were in transit when the other hosts went away may still be accepted.
	if w.Quarantine > 0 && slices.ContainsFunc(core, (*host).isQuarantined) {
		w.Run(10 * time.Minute) // The first quarantine of a host with a bad link lasts that long.
	}
	required := w.mustProgress(core)
	w.tracef(-1, "recovery", "core %v, progress required: %v", coreNames, required)
	if len(core) == 0 { // All hosts have left.
		return Excused
	}
	if w.awaitSteadyView(core) {
		if w.vmChecker.CheckConfirmed(core[0].machines); w.failure != nil {
			return Safety
		}
		return Passed
	}
	if w.failure == nil && !required {
		return Excused
	}
	return w.failToAgree(fmt.Sprintf("%v did not agree", coreNames))
}

// awaitSteadyView waits until the core has agreed for Options.Steady without interruption, and reports whether it did.
func (w *World) awaitSteadyView(core []*host) bool {
	disagreedAt := w.Now
	return w.Until(w.timeout(), func() bool {
		if !w.agreed(core) {
			disagreedAt = w.Now
			return false
		}
		return w.Now-disagreedAt >= w.Steady
	})
}

// recover resumes a paused host and ensures that its daemon runs without starvation.
func (h *host) recover() {
	h.unpause()
	h.contDaemon()
	h.startDaemon()
	h.daemon.starvedUntil = 0
	h.scheduleStep()
}

// mustProgress reports whether the guarantees require the core to make progress.
func (w *World) mustProgress(core []*host) bool {
	gone := make([]bool, len(w.hosts))
	for id, h := range w.hosts {
		gone[id] = !slices.Contains(core, h)
	}
	return w.canProgress(gone)
}

// drawCore chooses the hosts that stay, and isolates or powers off the rest. In a cluster with several groups, all
// hosts stay.
func (w *World) drawCore() (core []*host) {
	if w.Top > 0 {
		w.rejoinAll()
		return w.hosts
	}
	gone := make([]bool, len(w.hosts))
	rng := rand.New(rand.NewPCG(w.Seed, 0x636f7265))
	for _, id := range rng.Perm(len(w.hosts)) {
		h := w.hosts[id]
		if h.leaving || rng.IntN(3) != 0 || w.ledger.head == nil || h.rank < w.Contacts {
			continue // Contacts always stay, so that every node can find the cluster.
		}
		gone[id] = true
		if !w.canProgress(gone) {
			gone[id] = false
		}
	}
	for id, h := range w.hosts {
		switch {
		case gone[id] && rng.IntN(2) == 0:
			h.powerOff()
		case gone[id]:
			w.isolate(id, true)
		case !h.leaving:
			core = append(core, h)
		}
	}
	return core
}

// canProgress reports whether the hosts that are not gone can make progress, either with their registers or by starting
// a new generation or instance.
func (w *World) canProgress(gone []bool) bool {
	if w.Top > 0 { // No host is gone.
		return true
	}
	if w.ledger.head == nil {
		return w.canBootstrap(gone)
	}
	return w.quorate(gone) || w.canRestart(gone)
}

// quorate reports whether the hosts that are not gone hold enough registers to decide any pending proposal, and include
// a contact through which they can find each other.
func (w *World) quorate(gone []bool) bool {
	c := w.ledger.head
	var voters control.Bitmap
	found := false
	highest := c.proposal
	foundersLeft := !slices.ContainsFunc(w.ranked[:w.Founders], func(h *host) bool { return !h.leaving })
	for id, h := range w.hosts {
		r := h.reg
		// Every leader announces itself to the contacts.
		found = found || h.rank < w.Contacts && !gone[id] && !h.leaving
		if gone[id] || !h.up || r.State == control.RegisterVacant || r.Instance != c.instance || w.ledger.replaced(h, c) {
			continue
		}
		// A register that has voted for a restart votes in no election, and only a founder can complete the restart.
		stranded := foundersLeft && r.Promised.Term() == 0 && r.Promised.Generation() > c.proposal.Ballot.Generation()
		if !h.leaving && !stranded { // A leaving node may be gone before its vote is needed.
			voters.Set(r.Slot)
		}
		if a := &r.Accepted; highest.Less(a.Ballot, a.Seq) || a.Ballot == highest.Ballot && a.Seq == highest.Seq && a.New == a.Old {
			highest = *a
		}
	}
	// A removed node vacates its register when it learns of its removal.
	voters = voters.And(highest.New.Or(c.proposal.New))
	return found && control.Quorum(voters, highest.New) && control.Quorum(voters, highest.Old) && w.knowsTable(gone, &highest)
}

// canBootstrap reports whether the first instance can be bootstrapped. This needs a majority of the founders. For each
// earlier proposal that got a vote, it also needs a majority of that proposal's voters, unless the proposer is present
// to confirm that the proposal failed.
func (w *World) canBootstrap(gone []bool) bool {
	there := map[string]bool{}
	for _, h := range w.ranked[:w.Founders] {
		if !gone[h.id] && !h.leaving {
			there[h.name] = true
		}
	}
	if 2*len(there) <= w.Founders {
		return false
	}
	for _, h := range w.ranked[:w.Founders] {
		// A leaving founder may still be running and report its votes.
		if gone[h.id] && !h.leaving || !h.up || h.disk == nil {
			continue
		}
		for _, v := range h.record().Votes {
			voters := 0
			for _, s := range v.Voters {
				if there[s.Name] {
					voters++
				}
			}
			if !there[v.Proposer] && 2*voters <= len(v.Voters) {
				return false
			}
		}
	}
	return true
}

// isQuarantined reports whether the host's leader has refused it because it was removed too often.
func (h *host) isQuarantined() bool { return h.status().AwaitingCode == awaiting.Quarantine }
