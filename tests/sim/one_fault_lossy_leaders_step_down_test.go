package sim

import (
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file checks that a leader whose own link is faulty gives up its role and removes no healthy node (G5).

// TestLeaderWithLossyLinkRemovesNoMember makes the leader's link drop most frames in one direction. The leader must not
// blame its members, so it is the only node that may be removed.
func TestLeaderWithLossyLinkRemovesNoMember(t *testing.T) {
	for _, loss := range []float64{0.5, 0.65, 0.8, 0.95} {
		for _, inbound := range []bool{false, true} {
			for seed := uint64(43); seed < 54; seed++ { // These seeds fail most often if the rule is disabled.
				o := defaults(seed)
				o.Hosts, o.Founders, o.Contacts = []int{5, 9, 16}[seed%3], 3, 3
				s := startGroupWith(t, o)
				s.Run(2 * time.Second)
				lead, removals := s.leader(), s.removals()
				for _, h := range s.except(lead) {
					from, to := lead, h
					if inbound {
						from, to = h, lead
					}
					s.net.link(0, from.id, to.id).loss = loss
				}
				s.Run(5 * time.Second)
				for _, r := range removals() {
					if gone := r.gone.Minus(rules.Of(lead.reg.Slot)); !gone.Empty() {
						t.Errorf("loss %g, inbound %v, seed %d: removed %s, although the faulty link belongs to slot %d",
							loss, inbound, seed, slots(gone), lead.reg.Slot)
					}
				}
			}
		}
	}
}

// TestLeaderWithBadLinkTransfersLeadership lets a leader reach most members only indirectly. It must conclude that its
// own link is faulty, and transfer the leadership to a member that it reaches directly.
func TestLeaderWithBadLinkTransfersLeadership(t *testing.T) {
	for _, inbound := range []bool{false, true} {
		s := startGroup(t, 9, 3)
		lead, heard := s.leader(), s.followers(8)[6:]
		removals := s.removals()
		for _, h := range s.except(lead, heard[0], heard[1]) {
			if inbound {
				s.cut(h.id, lead.id, true)
			} else {
				s.cut(lead.id, h.id, true)
			}
		}
		s.expect("leadership moves", func() bool { l := s.leader(); return l != nil && l != lead })
		if l := s.leader(); l != heard[0] && l != heard[1] {
			t.Errorf("inbound %v: the new leader is %s, which the old leader could not reach directly", inbound, l.name)
		}
		moved := s.Elections
		s.expectAgreement("all agree", s.hosts)
		s.Run(3 * time.Second)
		if len(removals()) != 0 || s.Elections != moved || !s.agreed(s.hosts) {
			t.Errorf("inbound %v: removals %+v, %d more elections", inbound, removals(), s.Elections-moved)
		}
	}
}

// startWithDefaults starts one group with the timing and the quarantine that users get.
func startWithDefaults(t *testing.T, hosts int, prefer ...string) scenario {
	o := defaults(1)
	o.Hosts, o.Kernel, o.Quarantine, o.JoinWindow, o.Prefer = hosts, true, 3, 250*time.Millisecond, prefer
	o.setTiming(100*time.Millisecond, 5*time.Millisecond)
	s := startGroupWith(t, o)
	s.Run(15 * time.Second)
	return s
}

// setLoss makes the link of a host drop a share of the frames in each direction.
func (s scenario) setLoss(bad *host, share float64) {
	for _, h := range s.except(bad) {
		s.net.link(0, h.id, bad.id).loss, s.net.link(0, bad.id, h.id).loss = share, share
	}
}

// expectReplacement repeats step, which advances time while the leader's link is bad. Another node must lead within
// 4 s and until the end, and no other member may be removed.
func (s scenario) expectReplacement(bad *host, length time.Duration, step func()) {
	s.t.Helper()
	began, slot, removals := s.Now, bad.reg.Slot, s.removals()
	for s.Now-began < length && s.failure == nil {
		if step(); s.Now-began > 4*time.Second && s.leader() == bad {
			s.t.Fatalf("%d nodes: the node with the bad link leads after %v", len(s.hosts), s.Now-began)
		}
	}
	for _, r := range removals() {
		if gone := r.gone.Minus(rules.Of(slot)); !gone.Empty() {
			s.t.Errorf("%d nodes: removed %s, although the faulty link belongs to slot %d", len(s.hosts), slots(gone), slot)
		}
	}
}

func TestLossyLeaderIsReplacedAtAnySize(t *testing.T) {
	for _, c := range []struct {
		hosts int
		loss  float64
	}{{3, 0.2}, {8, 0.2}, {64, 0.3}, {128, 0.25}, {256, 0.15}} {
		s := startWithDefaults(t, c.hosts)
		s.setLoss(s.leader(), c.loss)
		s.expectReplacement(s.leader(), 10*time.Second, func() { s.Run(s.Interval) })
	}
}

func TestFlappingLeaderIsReplaced(t *testing.T) {
	s := startWithDefaults(t, 8)
	bad, down := s.leader(), false
	s.expectReplacement(bad, 20*time.Second, func() {
		down = !down
		s.isolate(bad.id, down)
		s.Run(300 * time.Millisecond)
	})
}

func TestLossyPreferredNodeDoesNotLeadAgain(t *testing.T) {
	s := startWithDefaults(t, 8, "n00")
	s.setLoss(s.hosts[0], 0.2)
	s.expectReplacement(s.hosts[0], 2*time.Minute, func() { s.Run(s.Interval) })
}

// TestCrashIsRemovedWhileAllLinksLose checks that loss on every link neither keeps the leadership moving nor keeps a
// dead member in the view.
func TestCrashIsRemovedWhileAllLinksLose(t *testing.T) {
	s := startWithDefaults(t, 16)
	elections, removals := s.Elections, s.removals()
	s.Loss = 0.1
	s.Run(20 * time.Second)
	dead := s.followers(1)[0]
	want := rules.Of(dead.reg.Slot)
	dead.powerOff()
	s.Run(8 * time.Second)
	if r := removals(); len(r) != 1 || r[0].gone != want || s.Elections-elections > 2 {
		t.Errorf("%d elections and the removals %+v, want at most 2 and only %s", s.Elections-elections, r, slots(want))
	}
}

// TestLossySuccessorDoesNotKeepTheRole stops the leader's daemon gracefully while the link of its first successor loses
// frames. All other links are good, so one of those nodes must lead after a few seconds.
func TestLossySuccessorDoesNotKeepTheRole(t *testing.T) {
	for seed := range uint64(4) {
		o := defaults(seed)
		o.Hosts, o.Kernel = 8, true
		o.setTiming(100*time.Millisecond, 5*time.Millisecond)
		s := startGroupWith(t, o)
		bad := s.hosts[1]
		s.setLoss(bad, 0.2)
		s.Run(10 * time.Second)
		s.leader().command(protocol.CommandResign, 0)
		led := time.Duration(0)
		for range 700 {
			if s.Run(s.Interval); s.leader() == bad {
				led += s.Interval
			}
		}
		if led > 10*time.Second {
			t.Errorf("seed %d: the node with the bad link led for %v", seed, led)
		}
	}
}
