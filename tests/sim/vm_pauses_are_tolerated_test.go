package sim

import (
	"testing"

	"rollcall/view"
)

// This file checks that a paused VM stays in the view of its virtual cluster while its host answers for it (V4).

// allReport reports whether all other hosts report the given state for a host.
func (s scenario) allReport(of *host, state view.State) bool {
	for _, h := range s.except(of) {
		if h.status().States[of.reg.Slot] != state {
			return false
		}
	}
	return true
}

// TestPausedVMStaysInView checks that a paused VM, even the leader, stays in the view for as long as its physical host
// answers for it, and resumes without a view change.
func TestPausedVMStaysInView(t *testing.T) {
	for _, role := range []string{"a follower", "the leader"} {
		s := startGroup(t, 5, 3)
		h := s.followers(1)[0]
		if role == "the leader" {
			h = s.leader()
		}
		epoch := h.reg.Committed.Seq
		h.pauseFor(200*s.Interval, 300*s.Interval)
		s.expect("the other nodes report it as frozen", func() bool { return s.allReport(h, view.Frozen) })
		s.expectNoDecision(100)
		if !s.allReport(h, view.Frozen) {
			t.Errorf("%s is no longer frozen", role)
		}
		s.expect("the VM has resumed", func() bool { return !h.pause.on && s.allReport(h, view.Alive) && s.agreed(s.hosts) })
		if now := h.reg.Committed.Seq; now != epoch {
			t.Errorf("%s: the view changed to %d from %d", role, now, epoch)
		}
	}
}

// TestVMPausedTooLongIsRemoved checks that a paused VM is removed like any silent node once its physical host stops
// answering for it. It resumes with a lease that it believes to be valid, so it must be fenced until that lease ends.
// It must then rejoin.
func TestVMPausedTooLongIsRemoved(t *testing.T) {
	s := startGroup(t, 5, 3)
	h := s.followers(1)[0]
	h.pauseFor(200*s.Interval, 50*s.Interval)
	s.expectAgreement("the other nodes remove it", s.except(h))
	if s.Now-h.pause.since < 50*s.Interval {
		t.Errorf("the VM was removed after only %v", s.Now-h.pause.since)
	}
	s.expect("the VM has resumed", func() bool { return !h.pause.on })
	if !h.reg.Valid(h.Clock()) {
		t.Error("invalid test setup: the VM knows immediately that it was removed")
	}
	if h.clock.When(h.reg.LeaseUntil) > h.pause.fencedUntil {
		t.Error("the fence opens before the VM's lease ends")
	}
	s.expectAgreement("the VM has rejoined", s.hosts)
}
