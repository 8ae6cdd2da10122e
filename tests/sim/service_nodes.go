package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"rollcall/control/rules"
)

// This file plays clusters whose founders are service nodes that hold all seats, and checks G18.

// withServiceNodes returns the options of groups of the given sizes. The first hosts of the first group are the
// founders, and hold all seats.
func withServiceNodes(founders int, sizes ...int) Options {
	o := layout(sizes...)
	o.ServiceNodes, o.Founders, o.Contacts, o.FoundWait = true, founders, founders, 10*time.Second
	return o
}

// drawServiceNodes returns the options of a run with one to three service nodes, which may share their group with
// compute nodes. In half of the runs only compute nodes lose power. The other runs also disturb the service nodes and
// the network, and change the setting on some hosts.
func drawServiceNodes(seed uint64) Options {
	r := rand.New(rand.NewPCG(seed, 0x73657276696365))
	founders := 1 + r.IntN(3)
	sizes := []int{founders + pick(r, 0, 0, 1, 4)}
	for range 1 + r.IntN(3) {
		sizes = append(sizes, 1+r.IntN(4))
	}
	o := withServiceNodes(founders, sizes...)
	o.Seed, o.Kernel, o.Relays, o.Aliases = seed, r.IntN(2) == 0, r.IntN(2) == 0, NameAliases
	o.setTiming(o.Interval, time.Duration(1+r.IntN(int(o.Interval/10))))
	faults, spared := []Fault{faultPowerOff, faultPowerOff, faultBlackout, faultBoot}, uint64(1)<<founders-1
	if o.SparesServiceNodes = seed%2 == 0; !o.SparesServiceNodes {
		faults = append(faults, faultCrash, faultRepair, faultSplit, faultLeave, faultRestart, faultShutdown, faultJoin, faultSeats, faultSeats)
		spared = 0
	}
	at := 3 * time.Second
	for range 2 + r.IntN(8) {
		m := o.drawSiteFault(r, pick(r, faults...), at)
		m.Which = pick(r, m.Which, m.Which|o.drawSide(r), 1<<o.Hosts-1) &^ spared
		o.Plan = append(o.Plan, m)
		at += logUniform(r, o.Interval/10, 20*time.Second)
	}
	o.Safety = int(at/o.Interval) + 1
	return o
}

// setSeats restarts the host's daemon with a file that spreads the seats, or with one that gives them to the founders.
func (h *host) setSeats(spread bool) {
	h.spreadsSeats, h.w.seatsWereSpread = spread, true
	h.killDaemon()
	h.startDaemon()
}

// checkSeats checks that a decided view of the top level gives seats only to founders (G18).
func (l *ledger) checkSeats(c *decision) {
	if w := l.w; w.ServiceNodes && !w.seatsWereSpread && c.level == w.Top {
		for _, name := range l.memberNames(c, rules.Voters(c.level, c.proposal.New)) {
			if !w.hostNamed(name).wasEverFounder() {
				w.fail("G18", "epoch %d gives a seat to %s, which is no founder", c.seq, name)
			}
		}
	}
}

// watchServiceNodes checks until the end of the run that no service node loses its lease (G18). That applies if only
// compute nodes fail, and none of them is in the group of the service nodes.
func (w *World) watchServiceNodes() {
	if !w.SparesServiceNodes || w.Sizes[0] > w.Founders {
		return
	}
	for _, h := range w.ranked[:w.Founders] {
		if !h.reg.Valid(h.Clock()) {
			w.fail("G18", "%s has lost its lease, although only compute nodes have failed", h.name)
		}
	}
	w.After(w.Interval/2, w.watchServiceNodes)
}

// foundersHoldAllSeats reports whether the settled voters of the top level are exactly the founders.
func (w *World) foundersHoldAllSeats() bool {
	c := w.ledger.head
	names := w.ledger.memberNames(c, rules.Voters(w.Top, c.proposal.New))
	return len(names) == w.Founders && !slices.ContainsFunc(w.ranked[:w.Founders], func(h *host) bool {
		return !slices.Contains(names, h.name) || !h.record().Settled || len(h.record().Voters) != w.Founders
	})
}

// outlastComputeNodes follows the liveness phase. All hosts get the setting, and then most compute nodes lose power
// permanently, perhaps together with one of three service nodes. The rest must agree, and must admit a node. A
// single service node is then reinstalled.
func (w *World) outlastComputeNodes() Outcome {
	for _, h := range w.hosts {
		if h.spreadsSeats {
			h.setSeats(false)
		}
	}
	if !w.Until(w.recoveryTime(), func() bool { return w.foundersHoldAllSeats() && w.agreed(w.hosts) }) {
		return w.failToAgree("the founders did not get all seats")
	}
	off := slices.DeleteFunc(slices.Clone(w.ranked[w.Founders:]), func(h *host) bool { return h.id < w.Hosts-1 && w.chance(0.2) })
	if w.Founders == 3 && !w.SparesServiceNodes {
		w.ranked[w.rng.IntN(3)].powerOff()
	}
	for _, h := range off {
		h.powerOff()
	}
	agree := func() bool {
		return w.agreed(slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return !h.up }))
	}
	if w.changedAt = w.Now; !w.Until(w.recoveryTime(), agree) {
		return w.failToAgree("the remaining hosts did not agree without the compute nodes")
	}
	off[w.rng.IntN(len(off))].powerOn()
	if w.changedAt = w.Now; !w.Until(w.recoveryTime(), agree) {
		return w.failToAgree("the service nodes did not admit a node")
	}
	if head := w.ranked[0]; w.Founders == 1 {
		w.SparesServiceNodes = false
		head.powerOff()
		head.emptyStateDir()
		head.powerOn()
		if w.changedAt = w.Now; !w.Until(w.recoveryTime(), agree) {
			return w.failToAgree("the running nodes did not join the reinstalled service node")
		}
	}
	return Passed
}
