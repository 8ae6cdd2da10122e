package sim

import (
	"testing"
	"time"

	"rollcall/control"
)

func TestLeave(t *testing.T) {
	s := stand(t, 5, 3)
	for _, leads := range []bool{false, true} {
		goer, removals := s.followers(1)[0], s.removals()
		if leads {
			goer = s.leader()
		}
		gone := slotsOf(goer)
		goer.command(control.OrderLeave, 0)
		s.expect("the others agree", func() bool { return s.agreed(s.but(goer)) })
		if r := removals(); len(r) != 1 || r[0].gone != gone {
			t.Fatalf("removals %+v, want one of %s", r, slots(gone))
		}
		s.quiet(300)
		if goer.reg.State != control.RegisterVacant {
			t.Errorf("%s left and holds register %d", goer.name, goer.reg.State)
		}
		goer.command(control.OrderJoin, 0)
		s.expect("it comes back", func() bool { return s.agreed(s.hosts) })
	}
}

func TestShutdown(t *testing.T) {
	s := stand(t, 4, 3)
	s.hosts[3].command(control.OrderShutdown, 0)
	s.expect("all are gone", func() bool {
		for _, h := range s.hosts {
			if h.reg.State != control.RegisterVacant {
				return false
			}
		}
		return true
	})
	s.quiet(1000)
	for _, h := range s.hosts {
		h.powerOff()
		h.powerOn()
	}
	s.expect("the next instance", func() bool { return s.agreed(s.hosts) && s.ledger.head.instance > 1 })
}

// TestClosedByOne: a founder that was cut off and removed is ordered to end the instance, where nobody else hears it.
// One that reboots later hears so from it, and comes back to those who go on all the same.
func TestClosedByOne(t *testing.T) {
	s := stand(t, 5, 3)
	closes, reboots := s.hosts[0], s.hosts[1]
	s.isolate(closes.id, true)
	s.expect("one is out", func() bool { return s.agreed(s.but(closes)) })
	closes.command(control.OrderShutdown, 0)
	s.quiet(10)
	s.isolate(closes.id, false)
	reboots.powerOff()
	s.expect("another is off", func() bool { return s.agreed(s.but(closes, reboots)) })
	reboots.powerOn()
	s.expect("it is back", func() bool { return s.agreed(s.but(closes)) })
}

// TestClosedByOneFoundsNothing: what such a founder wrote down tells the others, who were members for longer, nothing
// of those who go on: cut off from them with that one, they found no second instance.
func TestClosedByOneFoundsNothing(t *testing.T) {
	s := stand(t, 5, 3)
	closes, other, rest := s.hosts[0], s.hosts[1], s.hosts[2:]
	s.isolate(closes.id, true)
	s.expect("one is out", func() bool { return s.agreed(s.but(closes)) })
	closes.command(control.OrderShutdown, 0)
	s.quiet(10)
	other.powerOff()
	s.expect("another is off", func() bool { return s.agreed(rest) })
	s.isolate(closes.id, false)
	for _, h := range rest {
		for _, away := range []*host{closes, other} {
			s.cut(h.id, away.id, true)
			s.cut(away.id, h.id, true)
		}
	}
	other.powerOn()
	s.quiet(3000)
	s.net.heal()
	s.expect("all but one are one group", func() bool { return s.agreed(s.but(closes)) && s.ledger.head.instance == 1 })
	closes.command(control.OrderJoin, 0)
	s.expect("that one, too", func() bool { return s.agreed(s.hosts) })
}

// TestLastTells: whom the last member took out is still to be told so when that one may go.
func TestLastTells(t *testing.T) {
	s := stand(t, 2, 2)
	last, goer := s.leader(), s.followers(1)[0]
	s.Loss = 1 // of frames: goodbyes are messages
	goer.command(control.OrderLeave, 0)
	s.expect("it is taken out", func() bool { return last.reg.Committed.Members == slotsOf(last) })
	last.command(control.OrderLeave, 0)
	s.Run(2 * s.Interval)
	s.Loss = 0
	s.expect("both left", func() bool {
		return last.reg.State == control.RegisterVacant && goer.reg.State == control.RegisterVacant
	})
}

// command has hosts do what an operator orders, at once.
func command(o control.Order, hosts ...*host) {
	for _, h := range hosts {
		h.command(o, 0)
	}
}

// TestAllSeatsLeave: everybody leaves who has a vote above the groups, at once. Others get seats, the rest goes on, and
// whoever left joins again by order.
func TestAllSeatsLeave(t *testing.T) {
	for seed := range uint64(10) {
		o := several(3+int(seed)%3, 3)
		o.Seed = seed
		w := set(t, o)
		each(w.hosts, (*host).powerOn)
		w.agree(w.hosts, time.Minute) // before others than founders have seats
		if seed%2 == 1 {
			w.spread()
		}
		goers := w.voters()
		command(control.OrderLeave, goers...)
		w.agree(w.but(goers...), 30*time.Second)
		command(control.OrderJoin, goers...)
		w.agree(w.hosts, 30*time.Second)
		if i := w.hosts[0].daemon.view.Instance; i != 1 {
			t.Errorf("seed %d: the cluster was ended, and instance %d begun", seed, i)
		}
	}
}

// TestAllLeave: everybody leaves at once, and all join again.
func TestAllLeave(t *testing.T) {
	for seed := range uint64(10) {
		o := several(2+int(seed)%3, 3)
		o.Seed = seed
		w := cluster(t, o)
		command(control.OrderLeave, w.hosts...)
		w.Run(time.Duration(seed) * time.Second)
		command(control.OrderJoin, w.hosts...)
		w.agree(w.hosts, 30*time.Second)
	}
}

// TestLeaveKeepsNobodyIn: most founders lose their power before they have the last view on disk, so that a seat which
// leaves meanwhile has to wait for them. The dead are removed all the same, and come in again. Who left keeps
// no cluster from beginning again either, though nobody is there to take it out of its other places.
func TestLeaveKeepsNobodyIn(t *testing.T) {
	for rounds := range 10 {
		w := cluster(t, several(4, 4))
		root := w.leaderOf(1, 0)
		var founders, others []*host
		for _, h := range w.voters() {
			switch {
			case h == root:
			case h.rank < w.Founders:
				founders = append(founders, h)
			case h.group == root.group || h.group == 3:
				others = append(others, h)
			}
		}
		first, leaver := others[0], others[1]
		w.decided = func(level uint8, p control.Proposal) {
			if level == 1 && control.Voters(1, p.New).Len() < 7 {
				w.After(0, func() { each(founders, (*host).powerOff) })
			}
		}
		first.powerOff()
		w.expect("the founders are gone", func() bool { return !founders[0].up })
		w.decided = nil
		w.Run(time.Duration(rounds) * w.Interval)
		leaver.command(control.OrderLeave, 0)
		gone := append(founders, first)
		if rounds < 2 { // nobody can know yet that they are gone: the seat is let go, and too few are left
			w.Run(5 * time.Second)
		} else {
			w.expect("the dead are out", func() bool { return root.daemon.view.Top.Len() <= len(w.but(gone...)) })
		}
		each(gone, (*host).powerOn)
		w.agree(w.but(leaver), 12*time.Second)
	}
}
