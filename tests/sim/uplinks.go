package sim

import (
	"math/rand/v2"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// drawUplinks returns the options of a short run with VMs, in which the uplink of a group fails, hosts lose power and
// daemons stop. The faults begin in any order and overlap. The last group has already used many generations.
func drawUplinks(seed uint64) Options {
	r := rand.New(rand.NewPCG(seed, 0x75706c696e6b73))
	o := drawSmallCluster(r, seed, 2)
	o.Sizes = []int{3, pick(r, 1, 2, 2)}
	o.Hosts, o.Founders, o.Contacts = o.Sizes[0]+o.Sizes[1], pick(r, 1, 3), 3
	o.Virtual, o.FoundWait = true, time.Second
	// Each generation of the top level owns 64 generations of a group.
	o.Age = Age{Outages: 1, Generation: uint16(pick(r, 64, 64, 128) - 2 + r.IntN(6))}
	upto := func(intervals int) time.Duration {
		return time.Duration(r.Int64N(int64(intervals) * int64(o.Interval)))
	}
	healAt := 30*o.Interval + upto(50)
	o.Plan = []Injection{
		{At: upto(20), Fault: faultSplit, Which: 1<<o.Sizes[0] - 1},
		{At: upto(30), Fault: faultBlackout, Which: o.drawHosts(r, 4), For: r.Float64() / 20},
		{At: healAt - upto(20), Fault: pick(r, faultStop, faultKill), A: r.IntN(o.Hosts)},
		{At: healAt, Fault: faultHeal},
	}
	o.Safety = int(healAt/o.Interval) + 20
	return o
}

// overstateGeneration makes a group that is out of the view claim its slot as if it had reached Age.Generation. The
// root then reserves and assigns the next generation, as it would after that many outages, which are slow to simulate.
// The effect lasts until the caller calls stop.
func (w *World) overstateGeneration(group uint16) (stop func()) {
	hook := w.afterStep
	w.afterStep = func(h *host, in *protocol.HostInput, out *protocol.HostOutput) {
		for i := range out.Messages {
			m := &out.Messages[i].Message
			if h.group == group && m.Kind == protocol.MessageJoin && m.Level == 1 && !m.Seat && m.Standing != nil && m.Standing.Ballot.Term() != 0 {
				claim, b := *m.Standing, m.Standing.Ballot
				claim.Ballot = rules.NewBallot(max(b.Generation(), w.Age.Generation), b.Term(), b.Slot())
				m.Standing = &claim
			}
		}
		if hook != nil {
			hook(h, in, out)
		}
	}
	return func() { w.afterStep = hook }
}
