package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"rollcall/control"
	"rollcall/view"
)

// Progress (G8): while a quorum of the last view's kernels can exchange frames and one of their
// daemons runs, there is a leader and a next view. The second phase of a run asks for it.

// patience is how long a healthy cluster may take to agree, in true time. What is lost at one level is noticed at the
// next before it is mended.
func (w *World) patience() time.Duration {
	return time.Duration(1+2*w.Top) * (5*w.FoundWait + 20*w.JoinWindow + 300*w.Interval + 10*time.Second)
}

// verdict says why an agreement that was waited for did not come.
func (w *World) verdict(what string) Outcome {
	if w.failure != nil {
		return Safety
	}
	w.fail("liveness", "%s within %v", what, w.patience())
	return Liveness
}

// agreed reports whether the hosts all published one view, of exactly themselves, and may
// all trust it.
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
		return !h.trusts() || v.Instance != first.Instance || v.Epoch() != first.Epoch() || v.Hash() != first.Hash() || !h.in(v)
	})
}

// trusts reports whether who asks on this host is told that its view is valid.
func (h *host) trusts() bool {
	v := h.daemon.view
	return h.up && v != nil && h.reg.Valid(h.Clock()) && v.Instance == h.reg.Instance && !h.reg.Outdates(v.Epoch(), v.Hash())
}

// in reports whether the host as it is now is a member of a view.
func (h *host) in(v *view.ClusterView) bool {
	g := v.Group(h.group)
	return g != nil && slices.ContainsFunc(g.Members, func(m view.Identity) bool {
		return m.Name == h.name && m.Incarnation == h.reg.Incarnation
	})
}

// recovery ends all faults for a random core, and waits until it agrees.
func (w *World) recovery() Outcome {
	w.until(max(w.Now, w.net.stalls.end), nil)
	w.over, w.late = true, max(w.LateMax, 8*w.Interval)
	w.Weather = Weather{}
	w.net.heal()
	w.Class = Chaos // who is left outside now may be removed
	for _, h := range w.hosts {
		if h.up {
			h.recover()
		}
	}
	core := w.drawCore()
	var who []string
	for _, h := range core {
		who = append(who, h.name)
		h.powerOn()
	}
	w.Run(w.late + w.Interval) // what was on its way when the others went may still be accepted
	owed := w.owed(core)
	w.tell(-1, "recovery", "core %v, progress owed: %v", who, owed)
	if len(core) == 0 { // everybody was told to leave
		return Excused
	}
	if w.Until(w.patience(), func() bool { return w.agreed(core) }) {
		if w.machines.Kept(core[0].machines); w.failure != nil {
			return Safety
		}
		return Passed
	}
	if w.failure == nil && !owed {
		return Excused
	}
	return w.verdict(fmt.Sprintf("%v did not agree", who))
}

// recover gives the daemon of a running host all the CPU time it wants.
func (h *host) recover() {
	h.goOn()
	h.contDaemon()
	h.startDaemon()
	h.daemon.stall = 0
	h.plan()
}

// owed reports whether the hosts of the core must be able to go on.
func (w *World) owed(core []*host) bool {
	gone := make([]bool, len(w.hosts))
	for id, h := range w.hosts {
		gone[id] = !slices.Contains(core, h)
	}
	return w.canGoOn(gone)
}

// drawCore chooses the hosts that stay, and isolates or switches off some others. Of several groups all come back.
func (w *World) drawCore() (core []*host) {
	if w.Top > 0 {
		for _, h := range w.hosts {
			if h.leaves {
				h.command(control.OrderJoin, 0)
			}
		}
		return w.hosts
	}
	gone := make([]bool, len(w.hosts))
	rng := rand.New(rand.NewPCG(w.Seed, 0x636f7265))
	for _, id := range rng.Perm(len(w.hosts)) {
		h := w.hosts[id]
		if h.leaves || rng.IntN(3) != 0 || w.ledger.head == nil || h.rank < w.Contacts {
			continue // everybody must be able to find somebody
		}
		gone[id] = true
		if !w.canGoOn(gone) {
			gone[id] = false
		}
	}
	for id, h := range w.hosts {
		switch {
		case gone[id] && rng.IntN(2) == 0:
			h.powerOff()
		case gone[id]:
			w.isolate(id, true)
		case !h.leaves:
			core = append(core, h)
		}
	}
	return core
}

// canGoOn reports whether those who are not gone can go on: by their registers, or by beginning again.
func (w *World) canGoOn(gone []bool) bool {
	if w.Top > 0 { // all are back
		return true
	}
	if w.ledger.head == nil {
		return w.canFound(gone)
	}
	return w.quorate(gone) || w.mayBegin(gone)
}

// quorate reports whether those who are not gone hold enough registers to decide whatever
// may have been proposed, and somebody among them to be found by the others.
func (w *World) quorate(gone []bool) bool {
	c := w.ledger.head
	var voters control.Bitmap
	found := false
	highest := c.proposal
	for id, h := range w.hosts {
		r := h.reg
		found = found || h.rank < w.Contacts && !gone[id] && !h.leaves // whoever leads tells it
		if gone[id] || !h.up || r.State == control.RegisterVacant || r.Instance != c.instance || w.ledger.replaced(h, c) {
			continue
		}
		if !h.leaves { // who leaves may be gone before it is needed
			voters.Set(r.Slot)
		}
		if a := &r.Accepted; highest.Less(a.Ballot, a.Seq) || a.Ballot == highest.Ballot && a.Seq == highest.Seq && a.New == a.Old {
			highest = *a
		}
	}
	voters = voters.And(highest.New.Or(c.proposal.New)) // who was removed gives its register up when it hears of that
	return found && control.Quorum(voters, highest.New) && control.Quorum(voters, highest.Old) && w.knowsTable(gone, &highest)
}

// canFound reports whether most founders are there to found the first instance, and most of the voters of each that
// somebody voted for, if its proposer can not say that it came to nothing.
func (w *World) canFound(gone []bool) bool {
	there := map[string]bool{}
	for _, h := range w.ranked[:w.Founders] {
		if !gone[h.id] && !h.leaves {
			there[h.name] = true
		}
	}
	if 2*len(there) <= w.Founders {
		return false
	}
	for _, h := range w.ranked[:w.Founders] {
		if gone[h.id] && !h.leaves || !h.up || h.disk == nil { // who leaves may stay, and tell of it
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
