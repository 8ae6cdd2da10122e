package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control"
)

// TestFailoverAtOneMillisecond crashes leaders of four groups of four at 1 ms x 5. At that interval the daemons are
// slow compared with the heartbeats: a wake-up takes up to 0.5 ms, an RPC up to 2 ms, and a disk write 5 ms. Each crash
// must still be decided quickly, by one election for each role that the victim had.
func TestFailoverAtOneMillisecond(t *testing.T) {
	for name, c := range map[string]struct {
		victim func(w scenario) *host
		p90    time.Duration
	}{
		"root":         {func(w scenario) *host { return w.leaderOf(1, 0) }, 20 * time.Millisecond},
		"group leader": {func(w scenario) *host { return w.leaderOf(0, (w.leaderOf(1, 0).group+1)%4) }, 15 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			var times []time.Duration
			for seed := range uint64(4) {
				o := multiGroup(4, 4)
				o.setTiming(time.Millisecond, 2*time.Millisecond)
				o.Seed, o.Kernel, o.StepDelay, o.Disk = seed+1, true, 500*time.Microsecond, 5*time.Millisecond
				w := startCluster(t, o)
				for range 5 {
					times = append(times, w.timeFailover(c.victim(w)))
				}
			}
			slices.Sort(times)
			t.Log(times)
			if p90, worst := times[len(times)*9/10-1], times[len(times)-1]; p90 > c.p90 || worst > 50*time.Millisecond {
				t.Errorf("the 90th percentile is %v and the maximum %v, want at most %v and 50ms", p90, worst, c.p90)
			}
		})
	}
}

// timeFailover crashes a leader and returns the time until the epoch without it is decided. It checks that no level
// elects more than one successor, and boots the victim again.
func (s scenario) timeFailover(victim *host) time.Duration {
	s.t.Helper()
	var elected [2]int
	s.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
		for _, e := range out.Events {
			if e.Kind == control.EventElected {
				elected[e.Level]++
			}
		}
	}
	began, survivors := s.Now, s.except(victim)
	victim.powerOff()
	s.within(time.Second, func() bool {
		return slices.ContainsFunc(survivors, func(h *host) bool { return allShowSize([]*host{h}, len(survivors)) })
	})
	took := s.Now - began
	s.agree(survivors, time.Second)
	s.Run(50 * time.Millisecond)
	if elected[0] > 1 || elected[1] > 1 {
		s.t.Errorf("seed %d: after the crash of %s at %v, the two levels held %v elections", s.Seed, victim.name, began, elected)
	}
	s.expectNoLiveRemoved("")
	victim.powerOn()
	s.agree(s.hosts, 20*time.Second)
	s.Until(10*time.Second, func() bool { return s.seats() == 7 })
	s.Run(300 * time.Millisecond)
	return took
}

// TestNewRootSurvivesRefusedFirstCommand cuts the root off just after an epoch whose contents it could not send. Its
// successor wants to remove it, but cannot propose yet. The old root's reply to the prepare then arrives between the
// successor's step and its command, so the tally refuses that command.
func TestNewRootSurvivesRefusedFirstCommand(t *testing.T) {
	o := multiGroup(3, 3)
	o.Kernel = true
	s := startCluster(t, o)
	var old, bystander *host
	for _, h := range s.hosts {
		switch seat := h.kernel.Registers[control.SeatAt(1)]; {
		case h == s.leaderOf(0, h.group):
		case seat.State == control.RegisterMember:
			old = h
		default:
			bystander = h
		}
	}
	s.leaderOf(1, 0).transferRootTo(old)
	s.Run(3 * time.Second)
	if s.leaderOf(1, 0) != old {
		t.Fatal("the scenario needs a root that leads no group")
	}

	head := s.ledger.head
	bystander.powerOff()
	old.dropMessages = true
	s.until(s.Now+time.Minute, func() bool { return s.ledger.head != head })
	s.Run(10 * time.Millisecond) // Heartbeats announce the decision.
	s.partition(old)
	old.dropMessages = false

	var next *host
	s.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
		for _, c := range out.Commands {
			switch {
			case c.Level != 1 || c.Kind != control.CommandBeat:
			case next == nil && h != old:
				next = h
				seat := h.kernel.Registers[control.SeatAt(1)]
				s.partition()
				s.net.send(h, old, control.Frame{ // The prepare frame, delayed.
					Kind: control.KindPrepare, Cluster: seat.Cluster, Instance: seat.Instance, Level: 1, Ballot: c.Ballot, Round: 1,
					From: seat.Slot, To: old.kernel.Registers[control.SeatAt(1)].Slot, Sent: h.Clock(),
				})
				s.Preempt, s.PreemptMax = 1, 20*time.Millisecond
				s.After(1, func() { s.Preempt = 0 })
			case h == next && c.New.Empty() && !t.Failed():
				t.Errorf("%s sends heartbeats for view %d, which has no members", h.name, c.Seq)
			}
		}
	}
	began := s.Now
	s.Run(2 * time.Second)
	if !s.Until(2*time.Minute, func() bool { return s.agreed(s.except(bystander)) }) {
		t.Fatalf("no common view after %v\n%s", s.Now-began, s.Describe())
	}
	bystander.powerOn()
	s.agree(s.hosts, time.Minute)
}
