package sim

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"rollcall/control"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/tests/world"
	"rollcall/tests/world/vms"
	"rollcall/view"
)

// provide has the hosts run virtual machines.
func (w *World) provide() {
	w.machines = vms.New(w.fail, func(host int, format string, args ...any) { w.tell(host, "machines", format, args...) })
	w.machines.LocalDisks = w.LocalDisks
	for _, h := range w.hosts {
		h.machines = w.machines.Add(&vms.Host{
			ID: h.id, Name: h.name,
			Takes: func() bool { return h.up && h.daemon.state != daemonDead },
			Give: func(o control.VirtualOrder) {
				h.daemon.orders = append(h.daemon.orders, o)
				h.plan()
			},
			Holds: func() (*control.Register, control.Time) {
				if !h.up {
					return nil, 0
				}
				return h.reg, h.Clock()
			},
		})
	}
}

// offers are what hosts give to virtual machines.
func (w *World) offers() []virtual.Host {
	if !w.Virtual {
		return nil
	}
	return w.machines.Offers()
}

// orderMachines has orders given during the safety phase.
func (w *World) orderMachines() {
	if !w.Virtual {
		return
	}
	r := rand.New(rand.NewPCG(w.Seed, 0x7669727475616c))
	var next func()
	next = func() {
		w.unlessOver(func() {
			w.machines.OrderAny(r)
			w.After(time.Duration(1+r.IntN(40))*w.Interval, next)
		})
	}
	next()
}

// placed takes note of which host runs what in a view.
func (l *ledger) placed(h *host, v *view.ClusterView, t *virtual.Table) {
	groups := v.Top.Below
	if l.w.Top == 0 {
		groups = []*view.Group{v.Top}
	}
	k := vms.Epoch{Instance: v.Instance, Generation: v.Top.Generation, Seq: v.Epoch()}
	l.w.machines.Placed(h.machines, k, groups, t)
	l.checkGrace(k, v.Top)
}

// checkGrace checks that an epoch starts no VM without its disk before the grace period is over (V6).
func (l *ledger) checkGrace(k vms.Epoch, top *view.Group) {
	together, what := l.w.machines.Abandoned(k)
	if !l.w.LocalDisks || what == "" {
		return
	}
	decision := func(k vms.Epoch, later uint64) *choice {
		return l.chosen[viewKey{groupKey{k.Instance, top.Level, top.Number}, k.Generation, k.Seq + later}]
	}
	removed := cmp.Or(decision(together, 1), decision(together, 0)) // the earliest view that may lack the host
	const million = 1_000_000
	least := l.w.Grace / time.Duration(million+l.w.Drift) * million // the root's clock may be fast
	if waited := decision(k, 0).at - removed.at; waited < least {
		l.w.fail("V6", "%s after %v; the grace period is %v", what, waited, l.w.Grace)
	}
}

// knowsTable reports whether one of those who are not gone has the roster of a proposal, where that has a table of
// virtual clusters: nobody else can say who runs what.
func (w *World) knowsTable(gone []bool, p *control.Proposal) bool {
	if r := w.ledger.rosters[p.Roster]; r == nil || len(r.Virtual) == 0 {
		return true
	}
	for id, h := range w.hosts {
		if !gone[id] && h.up && slices.ContainsFunc(h.held[0], func(r *control.Roster) bool { return r.Version() == p.Roster }) {
			return true
		}
	}
	return false
}

// Paused machines (V4): hosts may be virtual machines that somebody pauses. Then nothing happens on them and their
// clocks stand still, while the hosts below answer beats in their stead for some time. They are removed no sooner, and
// when they go on nobody hears them, but in frames, until any lease is over that they may still believe in.

// pause is the last one of a host.
type pause struct {
	on      bool
	since   time.Duration
	heard   time.Duration // when the host below has heard of it: what comes before waits for the machine
	vouched time.Duration // until when that answers
	shut    time.Duration // until when nobody hears what the machine sends on the strength of a lease
	held    []world.Event // what happens when it goes on
}

// pauseHosts has some be paused during the safety phase.
func (w *World) pauseHosts() {
	if !w.Pauses {
		return
	}
	r := rand.New(rand.NewPCG(w.Seed, 0x706175736573))
	upto := func(most int) time.Duration { return time.Duration(1+r.IntN(most)) * w.Interval }
	var next func()
	next = func() {
		w.unlessOver(func() {
			h, d, vouch := w.hosts[r.IntN(len(w.hosts))], upto(60), upto(90)
			if w.Class == Starve { // nobody is removed at all
				vouch = d
			}
			h.stopFor(d, vouch)
			w.After(upto(40), next)
		})
	}
	next()
}

// stopFor pauses a machine, and has the host below vouch for it for so long at most.
func (h *host) stopFor(d, vouch time.Duration) {
	if !h.up || h.pause.on {
		return
	}
	w := h.w
	w.tell(h.id, "pause", "for %v, vouched for %v", d, vouch)
	h.pause = pause{on: true, since: w.Now, heard: w.Now + w.upto(w.Interval), vouched: w.Now + vouch, shut: world.Never}
	h.clock.Stops = w.Now
	since, boot := w.Now, h.boot
	w.After(d, func() {
		if h.boot == boot && h.pause.since == since {
			h.goOn()
		}
	})
}

// goOn ends the pause. What waited for the machine happens now.
func (h *host) goOn() {
	p, w := &h.pause, h.w
	if !p.on {
		return
	}
	p.on = false
	h.clock.Stood, h.clock.Stops = h.clock.Stood+w.Now-p.since, world.Never
	p.shut = w.Now + 2*rules.LeaseLength(w.Interval, w.Rounds)
	w.tell(h.id, "goes on", "%s", h.describe())
	for _, e := range p.held {
		e.At = w.Now
		w.Push(e)
	}
	p.held = nil
	h.fence(markOf(h.reg))
}

// waits keeps what would happen on a paused machine until that goes on.
func (h *host) waits(e world.Event) bool {
	if !h.pause.on || e.Kind == world.Call || e.Kind == eventFrame || e.Kind == eventMessage {
		return false
	}
	h.pause.held = append(h.pause.held, e)
	return true
}

// standIn is what the host below does with a frame for a paused machine.
func (h *host) standIn(fl *flight) {
	p, w := &h.pause, h.w
	if w.Now < p.heard {
		p.held = append(p.held, world.Event{Kind: eventFrame, Host: uint32(h.id), Arg: w.net.flights.Put(*fl)})
		return
	}
	if f := fl.frame; w.Now < p.vouched && h.reg.State != rules.RegisterVacant && f.AnswerFrozen(h.reg.Slot) {
		w.net.carry(h, fl.from, f)
	}
}
