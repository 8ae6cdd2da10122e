package sim

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/tests/world"
	"rollcall/tests/world/vms"
	"rollcall/view"
)

// setUpVMs connects the hosts to the VM checker.
func (w *World) setUpVMs() {
	w.vmChecker = vms.New(w.fail, func(host int, format string, args ...any) { w.tracef(host, "machines", format, args...) })
	w.vmChecker.LocalDisks, w.vmChecker.ReportsDisks = w.LocalDisks, w.ReportsDisks
	w.vmChecker.Spared = namesOfHosts(w.hosts[w.Hosts-w.SparedHosts:])
	for _, h := range w.hosts {
		h.machines = w.vmChecker.Add(&vms.Host{
			ID: h.id, Name: h.name,
			HasDaemon: func() bool { return h.up && h.daemon.state != daemonDead },
			Submit: func(o protocol.VirtualCommand) {
				h.daemon.vmCommands = append(h.daemon.vmCommands, o)
				h.scheduleStep()
			},
			Register: func() (*rules.Register, rules.Time) {
				if !h.up {
					return nil, 0
				}
				return h.reg, h.Clock()
			},
		})
	}
}

// offers returns the capacity that the hosts offer to VMs.
func (w *World) offers() []virtual.Host {
	if !w.Virtual {
		return nil
	}
	return w.vmChecker.Offers()
}

// scheduleVMCommands schedules random commands for virtual clusters during the safety phase.
func (w *World) scheduleVMCommands() {
	if !w.Virtual {
		return
	}
	r := rand.New(rand.NewPCG(w.Seed, 0x7669727475616c))
	var next func()
	next = func() {
		w.inSafetyPhase(func() {
			w.vmChecker.SubmitAny(r)
			w.After(time.Duration(1+r.IntN(40))*w.Interval, next)
		})
	}
	next()
}

// placed records and checks the placement of VMs in a view.
func (l *ledger) placed(h *host, v *view.ClusterView, t *virtual.Table) {
	groups := v.Top.Below
	if l.w.Top == 0 {
		groups = []*view.Group{v.Top}
	}
	k := vms.Epoch{Instance: v.Instance, Generation: v.Top.Generation, Seq: v.Epoch()}
	l.w.vmChecker.Placed(h.machines, k, groups, t)
	l.checkGrace(k, v.Top)
}

// checkGrace checks that an epoch starts no VM on another host before the grace period is over (V6).
func (l *ledger) checkGrace(k vms.Epoch, top *view.Group) {
	if l.w.Grace == 0 {
		return
	}
	together, what := l.w.vmChecker.Abandoned(k)
	if what == "" {
		return
	}
	decided := func(k vms.Epoch, later uint64) *decision {
		return l.decisions[viewKey{groupKey{k.Instance, top.Level, top.Number}, k.Generation, k.Seq + later}]
	}
	removed := cmp.Or(decided(together, 1), decided(together, 0)) // the earliest view that may lack the host
	const million = 1_000_000
	least := l.w.Grace / time.Duration(million+l.w.Drift) * million // the root's clock may be fast
	if waited := decided(k, 0).at - removed.at; waited < least {
		l.w.fail("V6", "%s after %v; the grace period is %v", what, waited, l.w.Grace)
	}
}

// knowsTable reports whether a host that is not gone holds the roster of a proposal. This is required if the roster
// contains a table of virtual clusters, because the placement of VMs cannot be reconstructed without it.
func (w *World) knowsTable(gone []bool, p *rules.Proposal) bool {
	if r := w.ledger.rosters[p.Roster]; r == nil || len(r.Virtual) == 0 {
		return true
	}
	for id, h := range w.hosts {
		if !gone[id] && h.up && slices.ContainsFunc(h.held[0], func(r *rules.Roster) bool { return r.Version() == p.Roster }) {
			return true
		}
	}
	return false
}

// The rest of this file simulates paused VMs (V4). Here the simulated hosts are themselves VMs. A paused VM processes
// no events and its clock stops, while its physical host answers heartbeats on its behalf for a limited time. The VM
// must not be removed during that time. After it resumes, it is fenced: only its frames get through until any lease
// that it may still believe in has ended.

// pause describes the latest pause of a host.
type pause struct {
	on    bool
	since time.Duration
	// noticedAt is when the physical host learns of the pause. Frames that arrive earlier are queued for the VM.
	noticedAt    time.Duration
	vouchedUntil time.Duration // vouchedUntil is when the physical host stops answering for the VM.
	// fencedUntil is the time until which the fence drops all traffic that relies on the VM's lease.
	fencedUntil time.Duration
	held        []world.Event // held holds the events that run when the VM resumes.
}

// schedulePauses schedules random pauses during the safety phase.
func (w *World) schedulePauses() {
	if !w.Pauses {
		return
	}
	r := rand.New(rand.NewPCG(w.Seed, 0x706175736573))
	upto := func(most int) time.Duration { return time.Duration(1+r.IntN(most)) * w.Interval }
	var next func()
	next = func() {
		w.inSafetyPhase(func() {
			h, d, vouch := w.hosts[r.IntN(len(w.hosts))], upto(60), upto(90)
			if w.Class == Starve { // Runs of this class must not remove any node.
				vouch = d
			}
			h.pauseFor(d, vouch)
			w.After(upto(40), next)
		})
	}
	next()
}

// pauseFor pauses the host for d. Its physical host answers on its behalf for at most vouch.
func (h *host) pauseFor(d, vouch time.Duration) {
	if !h.up || h.pause.on {
		return
	}
	w := h.w
	w.tracef(h.id, "pause", "for %v, vouched for %v", d, vouch)
	h.pause = pause{on: true, since: w.Now, noticedAt: w.Now + w.upto(w.Interval), vouchedUntil: w.Now + vouch, fencedUntil: world.Never}
	h.clock.PausedAt = w.Now
	since, boot := w.Now, h.boot
	w.After(d, func() {
		if h.boot == boot && h.pause.since == since {
			h.unpause()
		}
	})
}

// unpause ends the pause and runs the events that were queued during it.
func (h *host) unpause() {
	p, w := &h.pause, h.w
	if !p.on {
		return
	}
	p.on = false
	h.clock.PausedFor, h.clock.PausedAt = h.clock.PausedFor+w.Now-p.since, world.Never
	p.fencedUntil = w.Now + 2*rules.LeaseLength(w.Interval, w.Rounds)
	w.tracef(h.id, "resume", "%s", h.describe())
	for _, e := range p.held {
		e.At = w.Now
		w.Push(e)
	}
	p.held = nil
	h.checkFencing(markOf(h.reg))
}

// holdIfPaused queues an event until the paused host resumes, and reports whether it did.
func (h *host) holdIfPaused(e world.Event) bool {
	if !h.pause.on || e.Kind == world.Call || e.Kind == eventFrame || e.Kind == eventMessage {
		return false
	}
	h.pause.held = append(h.pause.held, e)
	return true
}

// answerForPaused handles a frame for a paused VM as its physical host would.
func (h *host) answerForPaused(fl *flight) {
	p, w := &h.pause, h.w
	if w.Now < p.noticedAt {
		p.held = append(p.held, world.Event{Kind: eventFrame, Host: uint32(h.id), Arg: w.net.flights.Put(*fl)})
		return
	}
	if f := fl.frame; w.Now < p.vouchedUntil && h.reg.State != rules.RegisterVacant && f.AnswerFrozen(h.reg.Slot) {
		w.net.transmit(h, fl.from, f)
	}
}
