package explore

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// A stall walk checks G12, which depends on time. All clocks therefore advance together, and only when nothing else
// can happen. The walk chooses the order of everything within one instant: which frame or message arrives next, which
// daemon runs, and which port returns. A message that the stall blocks arrives in the two seconds after it.

// stall is one period in which some ports or uplinks forward nothing.
type stall struct {
	ports   []int // hosts that are still cut off
	uplinks bool  // the hosts still reach their own groups
	in, out bool  // the directions that are blocked
	length  time.Duration
	victims []int // hosts that a quorum cannot reach, and so may remove
}

// drawStall draws a stall of a link, a switch, an uplink, all uplinks or all ports that lasts from 0.1 to 60 s.
func (w *World) drawStall(rng *rand.Rand) *stall {
	s := &stall{length: time.Duration(float64(100*time.Millisecond) * math.Pow(600, rng.Float64()))}
	direction := rng.IntN(4)
	s.in, s.out = direction != 0, direction != 1
	at, scope := w.hosts[rng.IntN(len(w.hosts))], rng.IntN(5)
	for _, h := range w.hosts {
		if scope >= 3 || h == at || scope > 0 && h.group == at.group {
			s.ports = append(s.ports, h.id)
		}
		// A group of two loses its quorum with its lower slot.
		if scope < 3 && h.group == at.group && (scope > 0 || h == at || len(w.hostsIn(h.group)) == 2) {
			s.victims = append(s.victims, h.id)
		}
	}
	s.uplinks = scope == 2 || scope == 3
	return s
}

// blocks reports whether the stall drops traffic from one host to another.
func (s *stall) blocks(from, to *host) bool {
	if from == to || s.uplinks && from.group == to.group {
		return false
	}
	return s.out && slices.Contains(s.ports, from.id) || s.in && slices.Contains(s.ports, to.id)
}

// separates reports whether the stall prevents a TCP exchange between two hosts.
func (s *stall) separates(a, b *host) bool { return s.blocks(a, b) || s.blocks(b, a) }

// tcpProbe is a TCP probe that a host has sent.
type tcpProbe struct{ from, to int }

// stallWalk is a world that is subjected to stalls.
type stallWalk struct {
	*World
	rng     *rand.Rand
	stall   *stall
	delayed []packet        // messages that TCP will retransmit
	members []view.Identity // the members of the latest epoch
	// removed lists the victims that their own groups removed during a stall. The epoch that shows this comes later if
	// the top level must first elect a root.
	removed []view.Identity
}

// StallOpenings returns the openings of stall walks. Each has three groups, so any two of them hold a quorum of the
// seats and no group does alone.
func StallOpenings() []*Opening {
	return []*Opening{
		{Name: "three groups of one", build: func() *World { return idleCluster(3, 1) }},
		{Name: "three groups of two", build: func() *World { return idleCluster(3, 2) }},
		{Name: "three groups of three", build: threeRacks},
		{Name: "three groups of two with VMs", build: func() *World { return clusterWithVMs(3, 2) }},
	}
}

// threeRacks returns three groups of three hosts. There are fewer seats than hosts, so World.bootstrap does not apply.
func threeRacks() *World {
	w := NewGroups(3, 3, 3)
	for i := range w.hosts {
		w.apply(Boot, i)
	}
	end := w.hosts[0].clock.Add(15 * time.Second)
	w.runUntil(func() bool { return end.Before(w.hosts[0].clock) && w.agreed(len(w.hosts)) })
	return w
}

// WalkStalls subjects the cluster of one of the openings to two random stalls, and returns the first violation.
func WalkStalls(openings []*Opening, seed uint64, trace func(string)) error {
	o := openings[seed%uint64(len(openings))]
	w := &stallWalk{World: o.World().Clone(), rng: rand.New(rand.NewPCG(seed, 0x7374616c6c))}
	w.lockstep, w.trace, w.probes = true, trace, []tcpProbe{}
	for range 2 {
		s := w.drawStall(w.rng)
		described := fmt.Sprintf("%+v", *s)
		if err := w.runStall(s); err != nil {
			return fmt.Errorf("%s, stall %s: %w", o.Name, described, err)
		}
	}
	return nil
}

// runStall runs one stall and its aftermath.
func (w *stallWalk) runStall(s *stall) error {
	w.stall = s
	if err := w.run(s.length, s.victims); err != nil {
		return err
	}
	for len(s.ports) > 0 {
		i := w.rng.IntN(len(s.ports))
		s.ports = slices.Delete(s.ports, i, i+1)
		if err := w.run(time.Duration(w.rng.Int64N(int64(interval)))/time.Duration(len(w.hosts)), s.victims); err != nil {
			return err
		}
	}
	// A leader needs one round to notice that the network is back. From then on no removal is allowed.
	if err := w.run(2*interval, s.victims); err != nil {
		return err
	}
	w.removed = slices.DeleteFunc(slices.Clone(w.members), func(m view.Identity) bool {
		return !slices.Contains(s.victims, hostIndex(m.Name)) || !w.isOutOfGroup(m)
	})
	for range 20 {
		n := min(w.rng.IntN(len(w.delayed)/4+2), len(w.delayed))
		w.packets, w.delayed = append(w.packets, w.delayed[:n]...), w.delayed[n:]
		if err := w.run(interval, nil); err != nil {
			return err
		}
	}
	w.delayed = nil
	if err := w.run(12*time.Second, nil); err != nil { // long enough for every timer that the stall has started
		return err
	}
	if !w.agreed(len(w.hosts)) {
		return fmt.Errorf("G12: the view has only %v long after the stall", w.members)
	}
	return nil
}

// run lets time pass. It fails if an epoch removes a host that is not among the victims.
func (w *stallWalk) run(d time.Duration, victims []int) error {
	for end := w.hosts[0].clock.Add(d); w.Violation() == nil; {
		if !w.nextEvent() && !w.advance(end) {
			return nil
		}
		if err := w.checkMembers(victims); err != nil {
			return err
		}
	}
	return w.Violation()
}

func (w *stallWalk) checkMembers(victims []int) error {
	members := slices.Collect(w.ledger.latest.Top.All())
	for _, m := range w.members {
		stays := slices.ContainsFunc(members, func(other view.Identity) bool { return other.Name == m.Name })
		if !stays && !slices.Contains(victims, hostIndex(m.Name)) && !slices.Contains(w.removed, m) {
			return fmt.Errorf("G12: epoch %d lacks %s, which a quorum could reach", w.ledger.latest.Epoch(), m.Name)
		}
	}
	w.members = members
	return nil
}

// isOutOfGroup reports whether a member of the epoch has lost its place in its own group.
func (w *stallWalk) isOutOfGroup(m view.Identity) bool {
	h := w.hosts[hostIndex(m.Name)]
	return h.reg(0).Incarnation != m.Incarnation || slices.ContainsFunc(w.hostsIn(h.group), func(other *host) bool {
		r := other.reg(0)
		return r.State == rules.RegisterMember && r.Committed.Seq > h.reg(0).Committed.Seq && !r.Committed.Members.Has(m.Slot)
	})
}

// nextEvent lets one random event of this instant happen, and reports whether there was one.
func (w *stallWalk) nextEvent() bool {
	var due []int
	for i, h := range w.hosts {
		if h.due() {
			due = append(due, i)
		}
	}
	n := len(w.packets) + len(due) + min(len(w.probes), 1)
	if n == 0 {
		return false
	}
	switch i := w.rng.IntN(n); {
	case i < len(w.packets):
		w.deliver(i)
	case i-len(w.packets) < len(due):
		w.Do(Event{Kind: Step, At: due[i-len(w.packets)]}, false)
	default: // The daemon reports answers in the order of the probes.
		p := w.probes[0]
		if w.probes = w.probes[1:]; !w.stall.separates(w.hosts[p.from], w.hosts[p.to]) {
			w.step(w.own(p.from), protocol.HostInput{Answered: []string{w.hosts[p.to].peer.RPC}})
		}
	}
	return true
}

// deliver delivers a frame or a message unless the stall blocks it. Of the blocked messages the newest 64 are kept.
func (w *stallWalk) deliver(i int) {
	p := w.packets[i]
	switch from, to := w.hosts[p.from], w.hosts[p.to]; {
	case p.message != nil && w.stall.separates(from, to):
		w.delayed = append(w.delayed[max(len(w.delayed)-63, 0):], p)
	case !w.stall.blocks(from, to):
		w.Do(Event{Kind: p.Kind(), At: i}, false)
		return
	}
	w.packets = slices.Delete(w.packets, i, i+1)
}

// advance moves all clocks to the next deadline or heartbeat. It reports false once the end is reached.
func (w *stallWalk) advance(end rules.Time) bool {
	step := end.Since(w.hosts[0].clock)
	if step <= 0 {
		return false
	}
	for _, h := range w.hosts {
		step = min(step, min(h.daemon.Deadline(), h.nextHeartbeat()).Since(h.clock))
	}
	for i := range w.hosts {
		h := w.own(i)
		if h.clock = h.clock.Add(max(step, time.Microsecond)); !h.clock.Before(h.nextHeartbeat()) {
			w.sendHeartbeats(h)
		}
	}
	return true
}
