package sim

import (
	"fmt"
	"math/rand/v2"
	"time"

	"rollcall/control"
)

// Fault is something that goes wrong, or right again.
type Fault uint8

const (
	faultCrash    Fault = iota // power cut
	faultBoot                  // power back
	faultStop                  // SIGSTOP
	faultCont                  // SIGCONT
	faultKill                  // daemon dies
	faultStart                 // daemon comes back
	faultStall                 // daemon gets no CPU for a while
	faultOneWay                // one direction between two hosts cut
	faultIsolate               // a host cut off
	faultSplit                 // two sides
	faultFlip                  // a link that works and does not, in turns
	faultClog                  // a link that holds everything up for a while, and lets it go at once
	faultLossy                 // a link that loses most, one way
	faultSwizzle               // some hosts clogged one by one, freed in another order
	faultHeal                  // all links work
	faultLeave                 // an operator takes a node out
	faultJoin                  // and lets it come back
	faultBlackout              // some hosts lose their power at once, and get it back by and by
	faultNetwork               // part of the network stalls
	faults                     // how many there are
)

var faultNames = [faults]string{
	"crash", "boot", "stop", "cont", "kill", "start", "stall", "oneway", "isolate", "split", "flip", "clog", "lossy", "swizzle", "heal", "leave", "join", "blackout",
	"network",
}

// String gives the fault's name as traces show it.
func (f Fault) String() string { return faultNames[f] }

// MarshalText and UnmarshalText write the fault's name into a stored run.
func (f Fault) MarshalText() ([]byte, error) { return []byte(f.String()), nil }

// UnmarshalText reads the name of a fault.
func (f *Fault) UnmarshalText(name []byte) error {
	for i := range faultNames {
		if faultNames[i] == string(name) {
			*f = Fault(i)
			return nil
		}
	}
	return fmt.Errorf("read fault: no fault is called %q", name)
}

// Mishap is a fault and all that chance has to do with it, so that one can be left out of a run
// without another becoming a different one.
type Mishap struct {
	At    time.Duration // since the safety phase began
	Fault Fault
	A, B  int     // hosts: the victim, and the other end of the link
	For   float64 // of the longest time, or of the most
	Which uint64  `json:",omitempty"` // a bit a host: the side of a split, or the victims
	Stall *Stall  `json:",omitempty"` // set for faultNetwork
}

// String gives the mishap as traces show it.
func (m Mishap) String() string {
	if m.Stall != nil {
		return fmt.Sprintf("%v stall at n%02d: %v", m.At, m.A, m.Stall)
	}
	return fmt.Sprintf("%v %s n%02d n%02d", m.At, m.Fault, m.A, m.B)
}

// drawPlan draws what goes wrong in the safety phase.
func (o *Options) drawPlan() []Mishap {
	r := rand.New(rand.NewPCG(o.Seed, 0x6661756c7473))
	plan := []Mishap{}
	at := time.Duration(0)
	for {
		at += 1 + time.Duration(r.Int64N(max(2*int64(o.FaultEvery), 1)))
		if at >= time.Duration(o.Safety)*o.Interval {
			return plan
		}
		m := Mishap{At: at, Fault: o.drawFault(r), A: r.IntN(o.Hosts), B: r.IntN(o.Hosts), For: r.Float64()}
		if m.Fault == faultSplit || m.Fault == faultSwizzle || m.Fault == faultBlackout {
			m.Which = r.Uint64()
			if n := len(o.Groups); m.Fault == faultSplit && n > 0 && m.For < 0.7 { // whole groups are apart
				m.Which = o.members(m.Which)
			}
		}
		if m.Fault == faultNetwork {
			m.Stall = o.drawStall(r)
		}
		plan = append(plan, m)
	}
}

// members are the hosts of the groups whose bits are set, a bit a host.
func (o *Options) members(groups uint64) (hosts uint64) {
	for id := range o.Hosts {
		hosts |= groups >> (id * len(o.Groups) / o.Hosts) & 1 << id
	}
	return hosts
}

func (o *Options) drawFault(r *rand.Rand) Fault {
	sum := 0.0
	for _, weight := range o.Faults {
		sum += weight
	}
	x := r.Float64() * sum
	for f, weight := range o.Faults {
		if x -= weight; x < 0 {
			return Fault(f)
		}
	}
	return faultHeal
}

// misfortune schedules what the plan says.
func (w *World) misfortune() {
	if w.Plan == nil {
		w.Plan = w.drawPlan()
	}
	for _, m := range w.Plan {
		w.After(m.At, func() { w.unlessOver(func() { w.inflict(m) }) })
	}
}

// inflict lets a mishap happen.
func (w *World) inflict(m Mishap) {
	h := w.hosts[m.A]
	part := func(most time.Duration) time.Duration { return max(1, time.Duration(m.For*float64(most))) }
	w.tell(m.A, "fault", "%v", m)
	switch m.Fault {
	case faultCrash:
		if w.Top < 2 || w.agreed(w.hosts) { // no daemon has three levels; there one dies when all are well
			h.powerOff()
		}
	case faultBoot:
		for _, h := range w.hosts {
			if !h.up {
				h.powerOn()
				break
			}
		}
	case faultStop:
		h.stopDaemon()
	case faultCont:
		for _, h := range w.hosts {
			h.contDaemon()
		}
	case faultKill:
		h.killDaemon()
	case faultStart:
		for _, h := range w.hosts {
			h.startDaemon()
		}
	case faultStall:
		h.starve(part(40 * w.Interval))
	case faultOneWay:
		w.cut(m.A, m.B, m.A != m.B)
	case faultIsolate:
		w.isolate(m.A, true)
	case faultSplit:
		w.split(m.Which)
	case faultFlip:
		w.net.some(m.A, m.B).flip = part(10 * w.Interval)
	case faultClog:
		w.clog(m.A, m.B, part(8*w.Interval))
	case faultLossy:
		w.lose(m.A, m.B, m.For)
	case faultSwizzle:
		w.swizzle(m.Which, part(10*w.Interval))
	case faultBlackout:
		w.blackout(m.Which, part(100*w.Interval))
	case faultNetwork:
		w.stall(h, *m.Stall)
	case faultHeal:
		w.net.heal()
	case faultLeave:
		h.command(control.OrderLeave, 0)
	case faultJoin:
		for _, h := range w.hosts {
			if h.leaves {
				h.command(control.OrderJoin, 0)
			}
		}
	}
}

// unlessOver does what belongs to the safety phase, if that still lasts.
func (w *World) unlessOver(f func()) {
	if !w.over {
		f()
	}
}

// split cuts the hosts into two sides.
func (w *World) split(side uint64) {
	var there []*host
	for i, h := range w.hosts {
		if side>>i&1 == 1 {
			there = append(there, h)
		}
	}
	w.divide(there...)
}

// lose has a link lose frames by chance, or all links to a host where both ends are one.
func (w *World) lose(from, to int, p float64) {
	for other := range w.hosts {
		if other == from || from == to {
			w.net.some(other, to).loss = p
		}
	}
}

// blackout cuts the power of some hosts in one instant, and gives it back to one after the other.
func (w *World) blackout(victims uint64, longest time.Duration) {
	for id, h := range w.hosts {
		if victims>>id&1 == 1 {
			h.powerOff()
			w.After(w.upto(longest), func() { w.unlessOver(h.powerOn) })
		}
	}
}

// swizzle cuts some hosts off one after the other and lets them back in another order.
func (w *World) swizzle(victims uint64, longest time.Duration) {
	for id := range w.hosts {
		if victims>>id&1 == 1 {
			cut, back := w.upto(longest), longest+w.upto(longest)
			w.After(cut, func() { w.unlessOver(func() { w.isolate(id, true) }) })
			w.After(back, func() { w.unlessOver(func() { w.isolate(id, false) }) })
		}
	}
}
