package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"rollcall/control"
)

// TestRootAway: a root whose daemon is stopped, while its kernel beats on, is succeeded once a group below
// has something to report, and no sooner: others need not wait until the beats end with the daemon's grace. Members of
// its own group, whom it should tell, ask elsewhere after a second.
func TestRootAway(t *testing.T) {
	for _, name := range []string{"member", "leader"} {
		t.Run(name, func(t *testing.T) {
			o := several(5, 4)
			o.Kernel = true
			w := cluster(t, o)
			root := w.leaderOf(1, 0)
			victim := w.leaderOf(0, (root.group+3)%5)
			within := 14.0 // intervals, as after the crash of a root
			if name == "member" {
				victim = w.in(victim.group)[len(w.in(victim.group))-1]
			}
			epochs := w.Epochs
			root.stopDaemon()
			if w.Run(50 * w.Interval); w.Epochs != epochs {
				t.Errorf("%d epochs, and nobody had anything to report", w.Epochs-epochs)
			}
			clear(w.ledger.epochs.leftOut)
			at := w.Now
			victim.powerOff()
			elsewhere := slices.DeleteFunc(w.but(victim), func(h *host) bool { return h.group == root.group })
			if took := w.told(at, elsewhere); took > within {
				t.Errorf("told after %.1f intervals, want at most %v", took, within)
			}
			all := slices.DeleteFunc(w.but(victim), func(h *host) bool { return h == root })
			if took := w.told(at, all); took > within+18 {
				t.Errorf("told in the root's group after %.1f intervals, want at most %v", took, within+18)
			}
			w.noneLeftOut("")
			root.contDaemon()
			w.agree(w.but(victim), 20*time.Second)
		})
	}
}

// TestFounderAway: while the daemon of one founder is stopped, another is lost, both with seats and leaders of
// groups, one of them the root.
func TestFounderAway(t *testing.T) {
	for groups := 3; groups <= 5; groups++ {
		for pair := range 9 {
			if pair/3 == pair%3 {
				continue
			}
			o := several(groups, 4)
			o.Kernel = true
			w := cluster(t, o)
			away, victim := w.leaderOf(0, uint16(pair/3)), w.leaderOf(0, uint16(pair%3))
			away.stopDaemon()
			w.Run(5 * w.Interval)
			clear(w.ledger.epochs.leftOut)
			at := w.Now
			victim.powerOff()
			all := slices.DeleteFunc(w.but(victim), func(h *host) bool { return h == away })
			if took := w.told(at, all); took > 28 {
				t.Errorf("%d groups, the leader of %d away, of %d lost: told after %.1f intervals", groups, away.group, victim.group, took)
			}
			w.noneLeftOut("%d groups, the leader of %d away, of %d lost: ", groups, away.group, victim.group)
		}
	}
}

// TestGroupGoesOnWithoutRoot: the daemon of a root is stopped, a member of its group is lost, and comes back.
func TestGroupGoesOnWithoutRoot(t *testing.T) {
	for groups := 2; groups <= 4; groups++ {
		for size := 3; size <= 5; size++ {
			t.Run(fmt.Sprintf("%d groups of %d", groups, size), func(t *testing.T) {
				o := several(groups, size)
				o.Kernel = true
				w := cluster(t, o)
				root := w.leaderOf(w.Top, 0)
				group := slices.DeleteFunc(w.in(root.group), func(h *host) bool { return h == root })
				victim := group[len(group)-1]
				root.stopDaemon()
				w.Run(5 * w.Interval)
				at := w.Now
				victim.powerOff()
				if took := w.told(at, w.but(root, victim)); took > 30 {
					t.Errorf("told after %.1f intervals", took)
				}
				at = w.Now
				victim.powerOn()
				if !w.within(5*time.Second, func() bool { return shown(w.but(root), len(w.hosts)) }) {
					t.Errorf("not back after %v: %s", w.Now-at, w.Describe())
				}
			})
		}
	}
}

// TestRootResigns: the daemon of a root, which leads its group as well, stops in order. Others lead both at once, and
// nobody is left out, nor without a valid view for longer than that takes.
func TestRootResigns(t *testing.T) {
	for groups := 2; groups <= 5; groups++ {
		o := several(groups, 4)
		o.Kernel = true
		w := cluster(t, o)
		root := w.leaderOf(1, 0)
		clear(w.ledger.epochs.leftOut)
		root.command(control.OrderResign, 0)
		w.Run(w.Interval / 2)
		root.killDaemon()
		w.Run(50 * w.Interval)
		if above, below := w.leaderOf(1, 0), w.leaderOf(0, root.group); above == nil || below == nil || above == root || below == root {
			t.Errorf("%d groups: others lead the cluster: %v, the group: %v", groups, above != nil && above != root, below != nil && below != root)
		}
		for _, h := range w.hosts {
			if !h.trusts() && h != root {
				t.Errorf("%d groups: the view of %s is not valid", groups, h.name)
			}
		}
		w.noneLeftOut("%d groups: ", groups)
	}
}

// TestSuccessorIsNotHeard: the leader of a group crashes, and for seconds no message of the next one gets through. The
// group stays in the view, since the kernels of its other members answer whoever leads above.
func TestSuccessorIsNotHeard(t *testing.T) {
	for _, interval := range []time.Duration{time.Millisecond, 10 * time.Millisecond} {
		o := several(4, 4)
		o.Kernel = true
		o.timed(interval, interval/20)
		w := cluster(t, o)
		victim := w.leaderOf(0, (w.leaderOf(1, 0).group+1)%3)
		clear(w.ledger.epochs.leftOut)
		victim.powerOff()
		w.MessageLoss = 1
		w.Run(4 * time.Second)
		w.MessageLoss = 0
		w.agree(w.but(victim), 20*time.Second)
		w.noneLeftOut("%v: ", interval)
	}
}

// TestFormerLeaderSpeaksForItself: the leader of a group gives its slot above up, and for seconds no message of the
// next one gets through. The group stays in the view.
func TestFormerLeaderSpeaksForItself(t *testing.T) {
	for why, befall := range map[string]func(w stage, leader *host, others []*host){
		"leaves": func(_ stage, leader *host, _ []*host) { leader.command(control.OrderLeave, 0) },
		"is cut off from its group": func(w stage, leader *host, others []*host) {
			for _, h := range others {
				w.cut(leader.id, h.id, true)
				w.cut(h.id, leader.id, true)
			}
		},
	} {
		w := cluster(t, several(4, 4))
		root := w.leaderOf(1, 0)
		leader := w.leaderOf(0, (root.group+1)%3)
		others := slices.DeleteFunc(w.in(leader.group), func(h *host) bool { return h == leader })
		each(others, func(h *host) { h.unheard = true })
		befall(w, leader, others)
		if w.within(8*time.Second, func() bool { return root.daemon.view.Top.Len() < len(w.hosts)-1 }) {
			t.Errorf("a leader %s: its group is left out", why)
		}
		each(others, func(h *host) { h.unheard = false })
		w.agree(w.but(leader), 5*time.Second)
	}
}

// TestToldInTime: how many rounds it takes until everybody has the view without those who crashed does not depend on
// how long a round is. The messages that distribute the new epoch, and those that replace a leader, add a fixed time.
func TestToldInTime(t *testing.T) {
	const call = 2 * time.Millisecond
	for _, tc := range []struct {
		what   string
		rounds float64
		calls  int // that it takes beside
		gone   func(w stage, group uint16) []*host
	}{
		{"a member", 6.9, 0, func(w stage, group uint16) []*host {
			return []*host{w.other(group)}
		}},
		{"a group's leader", 7, 3, func(w stage, group uint16) []*host { return []*host{w.leaderOf(0, group)} }},
		{"the root", 12.5, 2, func(w stage, _ uint16) []*host { return []*host{w.leaderOf(1, 0)} }},
		{"a group", 11.5, 0, func(w stage, group uint16) []*host { return w.in(group) }},
	} {
		for _, interval := range []time.Duration{time.Millisecond, 10 * time.Millisecond} {
			o := several(3, 3)
			o.Kernel = true
			o.timed(interval, call)
			w := cluster(t, o)
			gone := tc.gone(w, (w.leaderOf(1, 0).group+1)%3)
			most := time.Duration(tc.rounds*float64(interval)) + time.Duration(tc.calls)*call
			if took, _ := w.crash(10*time.Second, gone...); took*float64(interval) > float64(most) {
				t.Errorf("%v: crash of %s told everywhere after %.1f rounds, want %.1f at most", interval, tc.what, took, float64(most)/float64(interval))
			}
			w.noneLeftOut("%v: crash of %s: ", interval, tc.what)
		}
	}
}

// other is a host of the group that does not lead it.
func (s stage) other(group uint16) *host {
	for _, h := range s.in(group) {
		if h != s.leaderOf(0, group) {
			return h
		}
	}
	return nil
}

// TestCrashesHarmNobodyElse: whoever crashes, no view is without anybody who lives, however short rounds are beside
// what messages and disks take.
func TestCrashesHarmNobodyElse(t *testing.T) {
	runs := uint64(6)
	if *flagSeconds > 0 {
		runs *= uint64(*flagSeconds)
	}
	for s := range runs {
		r := rand.New(rand.NewPCG(s+*flagFrom, 0x6279))
		o := several(3+r.IntN(2), 3+r.IntN(4))
		o.Seed, o.Kernel = s+*flagFrom, true
		o.timed([]time.Duration{time.Millisecond, 10 * time.Millisecond}[r.IntN(2)], time.Duration(1+r.IntN(30))*time.Millisecond)
		o.Jitter = o.Interval / 10
		w := cluster(t, o)
		for range 2 {
			victim := w.hosts[r.IntN(len(w.hosts))]
			if r.IntN(2) == 0 {
				victim = w.leaderOf(1, 0)
			}
			clear(w.ledger.epochs.leftOut)
			victim.powerOff()
			w.agree(w.but(victim), 20*time.Second)
			if w.failure != nil || len(w.ledger.epochs.leftOut) > 0 {
				t.Fatalf("seed %d, %+v: %s crashed; left out that live, by epoch: %v", o.Seed, o, victim.name, w.ledger.epochs.leftOut)
			}
			victim.powerOn()
			w.agree(w.hosts, 20*time.Second)
			w.Until(20*time.Second, func() bool { return w.seats() == min(len(w.hosts), 7) })
			w.Run(time.Duration(r.IntN(3000)) * time.Millisecond)
			w.agree(w.hosts, 20*time.Second)
		}
	}
}

// TestRootDiesBeforeItTells: the root crashes when a view is decided whose content no message has brought to anybody
// yet. The next root has to put it together from what groups report, and the old one's own group has yet to have a
// leader who does.
func TestRootDiesBeforeItTells(t *testing.T) {
	for _, interval := range []time.Duration{time.Millisecond, 10 * time.Millisecond, 100 * time.Millisecond} {
		o := several(4, 3)
		o.Kernel = true
		o.timed(interval, 5*time.Millisecond)
		w := cluster(t, o)
		root := w.leaderOf(1, 0)
		back := w.other((root.group + 1) % 4)
		back.powerOff()
		w.agree(w.but(back), 20*time.Second)
		clear(w.ledger.epochs.leftOut)
		w.decided = func(level uint8, p control.Proposal) {
			if level == 1 && root.up {
				w.After(0, root.powerOff)
			}
		}
		back.powerOn()
		w.within(20*time.Second, func() bool { return !root.up })
		w.agree(w.but(root), 20*time.Second)
		w.noneLeftOut("%v: ", interval)
	}
}

// TestStalledDaemonsLoseNobody: whose kernel answers stays in the cluster view, with its group,
// whichever daemons are stopped for how long within their grace, and whatever moves meanwhile.
func TestStalledDaemonsLoseNobody(t *testing.T) {
	runs := uint64(12)
	if *flagSeconds > 0 {
		runs *= uint64(*flagSeconds)
	}
	for s := range runs {
		r := rand.New(rand.NewPCG(s, 0x7374616c6c))
		o := several(2+r.IntN(3), 3+r.IntN(3))
		o.Seed = s
		jitter, interval := r.Float64()*0.2, []time.Duration{10 * time.Millisecond, 100 * time.Millisecond}[r.IntN(2)]
		o.timed(interval, interval/20)
		o.Jitter = time.Duration(jitter * float64(interval))
		o.vary(r)
		w := cluster(t, o)
		for range 12 {
			h := w.hosts[w.rng.IntN(len(w.hosts))]
			if root := w.leaderOf(1, 0); root != nil && w.rng.IntN(3) == 0 {
				h = root
			}
			h.stopDaemon()
			w.After(time.Duration(1+w.rng.IntN(60))*w.Interval, h.contDaemon)
			w.Run(time.Duration(w.rng.IntN(100)) * w.Interval)
		}
		w.agree(w.hosts, 60*time.Second)
		if w.failure != nil || len(w.ledger.epochs.leftOut) > 0 {
			t.Fatalf("seed %d: left out, by epoch: %v", s, w.ledger.epochs.leftOut)
		}
	}
}
