package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"rollcall/control/awaiting"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
	"rollcall/tests/world"
	"rollcall/view"
)

// This file implements the liveness phase, which checks progress (G8). While a quorum of the last view's kernels can
// exchange frames and one of their daemons runs, the group must elect a leader and decide the next view.

// failToAgree ends a run in which the hosts did not agree. It records a liveness violation unless a safety violation
// caused the failure.
func (w *World) failToAgree(what string) Outcome {
	if w.failure != nil && w.failure.Class() != world.Recovery {
		return Safety
	}
	w.fail("liveness", "%s within %v", what, w.recoveryTime())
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

// runLivenessPhase ends all faults for a random core of hosts, and waits until they agree. It returns how long that
// took.
func (w *World) runLivenessPhase() (Outcome, time.Duration) {
	w.until(max(w.Now, w.net.stalls.end), nil)
	w.safetyOver, w.maxTransit = true, max(w.LateMax, w.HeldMax, 8*w.Interval)
	w.Noise = Noise{}
	w.net.heal()
	w.Class = Chaos // Hosts outside the core may now be removed.
	for _, h := range w.hosts {
		h.updateFile()
		h.dropForeignRecord()
		if h.slowDisk = min(h.slowDisk, w.FoundWait); h.up {
			h.recover()
		}
	}
	if w.hasLoss && !w.forceRecovery() {
		return w.failToAgree("the manual's procedures gave the remaining hosts no view"), 0
	}
	core, overlapped := w.takeHostsAway()
	began := w.Now
	w.Run(w.maxTransit + w.Interval) // Frames that were in transit when the other hosts went away may still be accepted.
	if w.outlastQuarantines(core) {
		began = w.Now
	}
	required := w.mustProgress(core)
	w.tracef(-1, "recovery", "core %v, progress required: %v", namesOfHosts(core), required)
	if !w.awaitSteadyView(core, began+w.recoveryTime()) {
		took := w.Now - began
		return w.judgeWait(core, required, overlapped), took
	}
	if w.vmChecker.CheckConfirmed(core[0].machines); w.failure != nil {
		return Safety, 0
	}
	took := w.Now - w.Steady - began
	if w.Administered && !w.Until(w.recoveryTime(), w.hasNewestFounders) {
		return w.failToAgree("the founders did not change"), took
	}
	return Passed, took
}

// takeHostsAway draws the core and boots it. It also reports whether the last fault overlapped an earlier one. That
// fault is the loss of the other hosts, unless they were all off already.
func (w *World) takeHostsAway() (core []*host, overlapped bool) {
	running := slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return !h.up })
	wouldOverlap := w.changedAt != 0 && !w.areAtRest(running)
	overlapped = w.overlapping
	w.changedAt = w.Now
	w.overlapping = true
	core = w.drawCore()
	for _, h := range core {
		h.powerOn()
	}
	if slices.ContainsFunc(running, func(h *host) bool { return !slices.Contains(core, h) }) {
		overlapped = wouldOverlap
	}
	return core, overlapped
}

// outlastQuarantines waits until the quarantines of the hosts have ended, and reports whether there were any.
func (w *World) outlastQuarantines(hosts []*host) bool {
	if w.Quarantine == 0 || !slices.ContainsFunc(hosts, (*host).isQuarantined) {
		return false
	}
	w.Run(10 * time.Minute) // The first quarantine of a host with a bad link lasts that long.
	w.changedAt = w.Now
	return true
}

// awaitSteadyView waits until the core has agreed for Options.Steady without interruption, and reports whether that
// began by the deadline. The operator keeps asking nodes to rejoin, because a shutdown may arrive late, and a node may
// have been off or have refused the command before it had left.
func (w *World) awaitSteadyView(core []*host, deadline time.Duration) bool {
	disagreedAt := w.Now
	return w.Until(deadline+w.Steady-w.Now, func() bool {
		if w.agreed(core) {
			return w.Now-disagreedAt >= w.Steady
		}
		disagreedAt = w.Now
		for _, h := range core {
			if h.wasShutDown() || h.leaving {
				h.try(protocol.CommandJoin)
			}
		}
		return false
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
// hosts stay, except with Options.LacksFounder.
func (w *World) drawCore() (core []*host) {
	rng := rand.New(rand.NewPCG(w.Seed, 0x636f7265))
	if w.LosesHeads {
		return w.drawCoreWithHeads(rng)
	}
	if w.LacksFounder {
		if away := w.ranked[rng.IntN(w.Founders)]; w.canSpare(away) {
			return w.keepAway(away, rng.IntN(2) == 0)
		}
	}
	if w.Top > 0 || w.Administered {
		w.rejoinAll()
		return w.hosts
	}
	gone := make([]bool, len(w.hosts))
	for _, id := range rng.Perm(len(w.hosts)) {
		h := w.hosts[id]
		if h.leaving || rng.IntN(3) != 0 || w.ledger.head == nil {
			continue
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

// canSpare reports whether G8 promises a recovery without the given founder. The others must be able to restart the
// cluster, half of the founders must have records, and no node may have voted for a proposal of that founder.
func (w *World) canSpare(away *host) bool {
	gone := make([]bool, len(w.hosts))
	gone[away.id] = true
	recorded := slices.DeleteFunc(slices.Clone(w.ranked[:w.Founders]), func(h *host) bool { return h == away || h.record().Instance == 0 })
	return w.canRestart(gone) && 2*len(recorded) >= w.Founders && !w.hasVotesFor(away)
}

// hasVotesFor reports whether a founder has stored a vote for a proposal of the given host.
func (w *World) hasVotesFor(proposer *host) bool {
	return slices.ContainsFunc(w.ranked[:w.Founders], func(h *host) bool {
		return slices.ContainsFunc(h.record().Votes, func(v record.BootstrapVote) bool { return v.Proposer == proposer.name })
	})
}

// keepAway powers a host off, or drops its frames while its messages pass. It returns the other hosts. G8 states no
// time for the second case if disks are slow, or if the host is a quorum of its group by itself.
func (w *World) keepAway(away *host, off bool) []*host {
	if w.rejoinAll(); off || w.slowestWrite() > w.Disk || rules.Quorum(rules.Of(away.reg.Slot), away.reg.Accepted.New) {
		away.powerOff()
	} else {
		away.powerOn()
		w.dropFrames([]*host{away}, false)
		w.founderLacksFrames = true
	}
	return slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return h == away })
}

// canProgress reports whether the hosts that are not gone can make progress, either with their registers or by starting
// a new generation or instance.
func (w *World) canProgress(gone []bool) bool {
	if w.Top > 0 || w.Administered { // No host is gone that the cluster needs.
		return true
	}
	if w.ledger.head == nil {
		return w.canBootstrap(gone)
	}
	return w.quorate(gone) || w.canRestart(gone)
}

// quorate reports whether the hosts that are not gone hold enough registers to decide any pending proposal.
func (w *World) quorate(gone []bool) bool {
	c := w.ledger.head
	var voters rules.Bitmap
	highest := c.proposal
	foundersLeft := !slices.ContainsFunc(w.ranked[:w.Founders], func(h *host) bool { return !h.leaving })
	mayLackProposer := foundersLeft || slices.ContainsFunc(w.ranked[:w.Founders], func(h *host) bool { return gone[h.id] && !h.leaving })
	for id, h := range w.hosts {
		r := h.reg
		if gone[id] || !h.up || r.State == rules.RegisterVacant || r.Instance != c.instance || w.ledger.replaced(h, c) {
			continue
		}
		// A register that has voted for a restart votes in no election, and only a founder can complete the restart.
		stranded := mayLackProposer && r.Promised.Term() == 0 && r.Promised.Generation() > c.proposal.Ballot.Generation()
		if !h.leaving && !stranded { // A leaving node may be gone before its vote is needed.
			voters.Set(r.Slot)
		}
		if a := &r.Accepted; highest.Less(a.Ballot, a.Seq) || a.Ballot == highest.Ballot && a.Seq == highest.Seq && a.New == a.Old {
			highest = *a
		}
	}
	// A removed node vacates its register when it learns of its removal.
	voters = voters.And(highest.New.Or(c.proposal.New))
	return rules.Quorum(voters, highest.New) && rules.Quorum(voters, highest.Old) && w.knowsTable(gone, &highest)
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
