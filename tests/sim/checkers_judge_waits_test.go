package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file checks how the simulator judges a core that waits for missing hosts.

// TestWaitIsExcusedOnlyIfMissingHostsCouldRun replays two waits that safety requires, and two that it does not.
func TestWaitIsExcusedOnlyIfMissingHostsCouldRun(t *testing.T) {
	type outcomes struct{ Strict, Counting Outcome }
	for _, c := range []struct {
		why, kind string
		seed      uint64
		want      outcomes
	}{
		{"the missing hosts are a quorum of a generation that has begun", "moments", 10828848572672, outcomes{Excused, Excused}},
		{"a vote may have reached the missing hosts", "local-disks", 178860611741558, outcomes{Excused, Excused}},
		{"the missing proposer needs a host that runs", "moments", 178860611742156, outcomes{Liveness, Waited}},
		{"a removed voter has discarded the register that the anchor needs", "profiles", 63474784068147, outcomes{Liveness, Waited}},
	} {
		draw := kindNamed(c.kind).Draw
		counting := Run(countingWaits(draw)(c.seed), nil)
		got := outcomes{Run(draw(c.seed), nil).Outcome, counting.Outcome}
		if diff := cmp.Diff(c.want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", c.why, diff)
		}
		if (counting.Wait != nil) != (counting.Outcome == Waited) {
			t.Errorf("%s: the outcome is %s, and the wait is %v", c.why, counting.Outcome, counting.Wait)
		}
	}
}

// TestWaitMustEndWhenHostsReturn loses all messages from the moment at which the missing hosts return.
func TestWaitMustEndWhenHostsReturn(t *testing.T) {
	for _, seed := range []uint64{10828848572672, 178860611742156} { // The first wait is excused, and the second counted.
		o := countingWaits(drawMoments)(seed)
		hostsAreBack := false
		o.afterStep = func(_ *host, _ *protocol.HostInput, out *protocol.HostOutput) {
			if hostsAreBack {
				out.Messages = nil
			}
		}
		r := Run(o, func(line string) { hostsAreBack = hostsAreBack || strings.Contains(line, "all hosts return") })
		expectLivenessFailure(t, r, "all hosts did not agree after a wait")
	}
}

// TestWaitIsCountedOnlyAfterOverlappingFaults lets no election succeed until the crashed leader is back. The status
// names that leader.
func TestWaitIsCountedOnlyAfterOverlappingFaults(t *testing.T) {
	for overlapped, want := range map[bool]Outcome{false: Liveness, true: Waited} {
		s, core := waitingForLeader(t)
		if r := s.judge(core, overlapped); r.Outcome != want {
			t.Errorf("with overlapping faults %v: got %s (%v), want %s", overlapped, r.Outcome, r.Violation, want)
		}
	}
}

// TestWaitIsCountedOnlyIfStatusNamesMissingHost lets the core wait for no reason that its nodes could know.
func TestWaitIsCountedOnlyIfStatusNamesMissingHost(t *testing.T) {
	s := startGroup(t, 5, 3)
	expectLivenessFailure(t, s.judge(s.hosts[:4], true), "no status names any of the missing hosts [n04]")
}

// TestWaitOfAllHostsIsNeverCounted checks that a cluster which stays down with all hosts up has failed.
func TestWaitOfAllHostsIsNeverCounted(t *testing.T) {
	s, _ := waitingForLeader(t)
	expectLivenessFailure(t, s.judge(s.hosts, true), "did not agree")
}

// TestLossOfHostsOverlapsOnlyAnUnfinishedRecovery checks which runs the liveness phase takes for overlapping faults.
func TestLossOfHostsOverlapsOnlyAnUnfinishedRecovery(t *testing.T) {
	for _, hasRecovered := range []bool{false, true} {
		s := startGroup(t, 9, 3)
		s.noteFault(faultCrash)
		s.hosts[8].powerOff()
		if hasRecovered {
			s.Run(time.Second)
		}
		core, overlapped := s.takeHostsAway()
		if len(core) > 7 {
			t.Fatalf("the core %v lacks too few hosts for this test", namesOfHosts(core))
		}
		if overlapped == hasRecovered {
			t.Errorf("recovered from the earlier crash: %v, but overlapped: %v", hasRecovered, overlapped)
		}
	}
}

// judge returns the result of a run with a fresh seed whose core waits, although G8 demands its progress.
func (s scenario) judge(core []*host, overlapped bool) Result {
	s.CountsWaits = true
	r := Result{Outcome: s.judgeWait(core, true, overlapped)}
	r.Violation = s.failure
	s.failure = nil
	return r
}

// waitingForLeader returns a group that has lost its leader, and the remaining hosts. These send no prepare frames
// while that leader is off.
func waitingForLeader(t *testing.T) (scenario, []*host) {
	s := startGroup(t, 5, 3)
	old := s.leader()
	s.afterStep = func(_ *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		if !old.up {
			out.Frames = slices.DeleteFunc(out.Frames, func(f rules.Outgoing) bool { return f.Frame.Kind == rules.KindPrepare })
		}
	}
	old.powerOff()
	s.Run(30 * s.Interval)
	return s, slices.DeleteFunc(slices.Clone(s.hosts), func(h *host) bool { return h == old })
}

func expectLivenessFailure(t *testing.T, r Result, words string) {
	t.Helper()
	if r.Outcome != Liveness || !strings.Contains(r.Violation.What, words) {
		t.Errorf("got %s with the violation %v, want a lack of progress with %q", r.Outcome, r.Violation, words)
	}
}
