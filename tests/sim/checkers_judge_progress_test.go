package sim

import (
	"slices"
	"testing"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file checks how the simulator judges progress (G8), and how it reports the outcome of a run.

// TestCheckerDetectsLackOfProgress checks that the liveness phase fails if no node ever campaigns to replace a crashed
// leader.
func TestCheckerDetectsLackOfProgress(t *testing.T) {
	o := defaults(3)
	o.Plan = []Injection{{Fault: faultIsolate, A: 0}, {At: 20 * o.Interval, Fault: faultCrash, A: 0}}
	if r := Run(o, nil); r.Outcome != Passed {
		t.Errorf("without corruption: %s, %v", r.Outcome, r.Violation)
	}
	o.afterStep = func(_ *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		out.Frames = slices.DeleteFunc(out.Frames, func(f rules.Outgoing) bool { return f.Frame.Kind == rules.KindPrepare })
	}
	if r := Run(o, nil); r.Outcome != Liveness {
		t.Errorf("%s, %v", r.Outcome, r.Violation)
	}
}

// TestCheckerIgnoresReplacedRegister checks that a register whose slot now belongs to another incarnation does not
// count toward the quorum from which the liveness checker expects progress.
func TestCheckerIgnoresReplacedRegister(t *testing.T) {
	s := startGroup(t, 5, 3)
	f := s.followers(3)
	gone := make([]bool, 5)
	gone[f[1].id], gone[f[2].id] = true, true
	if !s.quorate(gone) {
		t.Fatal("three of five members are not counted as a quorum")
	}
	f[0].reg.Incarnation++
	if s.quorate(gone) {
		t.Error("a replaced register is counted toward the quorum")
	}
}

// TestOutcomes checks that Run distinguishes its outcomes, and reports a panic regardless of Options.Only.
// TestCheckerDetectsLackOfProgress covers the outcome Liveness.
func TestOutcomes(t *testing.T) {
	plain := func() Options {
		o := defaults(3)
		o.Plan = []Injection{{Fault: faultIsolate, A: 0}}
		return o
	}
	finds := func(guarantee string) Options {
		o := plain()
		o.beforeRequest = func(h *host, _ *rules.Frame) { h.w.fail(guarantee, "injected by the test") }
		return o
	}
	panics := func(only string) Options {
		o := plain()
		o.Only = only
		o.afterStep = func(_ *host, in *protocol.HostInput, _ *protocol.HostOutput) {
			if in.Registers[0].Committed.Seq > 0 {
				panic("broken")
			}
		}
		return o
	}
	for _, c := range []struct {
		what    string
		options Options
		want    Outcome
		broken  string
	}{
		{"no corruption", plain(), Passed, ""},
		{"a violated guarantee", finds("G1"), Safety, "G1"},
		{"a panic", panics(""), Crash, panicked},
		{"a panic while only G1 is checked", panics("G1"), Crash, panicked},
	} {
		broken := ""
		r := Run(c.options, nil)
		if r.Violation != nil {
			broken = r.Violation.Guarantee
		}
		if r.Outcome != c.want || broken != c.broken {
			t.Errorf("%s: got %s with violation %q, want %s with %q", c.what, r.Outcome, broken, c.want, c.broken)
		}
	}
	for seed := uint64(1); ; seed++ {
		if r := Run(Draw(seed), nil); r.Outcome == Excused {
			if r.Violation != nil || r.Took == 0 {
				t.Errorf("seed %d: an excused run must take time and have no violation, but took %v: %v", seed, r.Took, r.Violation)
			}
			break
		}
		if seed == fixed {
			t.Fatal("no run was excused")
		}
	}
}
