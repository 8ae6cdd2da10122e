package kernel

import (
	"testing"

	"rollcall/control/rules"
	"rollcall/tests/must"
)

// withoutTimers makes the data planes that the test opens behave as on a kernel without BPF timers.
func withoutTimers(t *testing.T) {
	probe := probeTimers
	probeTimers = func() error { return ErrMissing }
	t.Cleanup(func() { probeTimers = probe })
}

// TestSilenceIsReportedWithoutTimers checks that the daemon reports each silence of its leader once, and not before
// ceil(k/2) intervals have passed.
func TestSilenceIsReportedWithoutTimers(t *testing.T) {
	withoutTimers(t)
	_, pair, roster := newPair(t, useTC)
	leader, follower := pair[0], pair[1]
	follower.awaitPrograms(t)
	if follower.programs.Watch != nil {
		t.Fatalf("%s was loaded", progWatch)
	}
	must.Do(t, leader.awaitTick())
	for round := uint64(1); round <= 3; round++ {
		request := heartbeatRequest(leader, roster, round)
		sent := make(chan error)
		go func() { sent <- leader.Send([]rules.Outgoing{request}) }()
		follower.waitFor(t, rules.WakeSilent)
		now := follower.Now()
		must.Do(t, <-sent)
		r, _ := follower.state(rules.Bitmap{})
		if silent := now.Since(r.HeartbeatAt); r.HeartbeatRound != round || silent < r.SilentAfter() {
			t.Fatalf("round %d: a silence was reported %v after round %d, want at least %v", round, silent, r.HeartbeatRound, r.SilentAfter())
		}
		wakes, err := follower.Wait(now.Add(3 * r.SilentAfter()))
		if err != nil || wakes[0]&rules.WakeSilent != 0 {
			t.Fatalf("round %d: the same silence caused the wakes %v: %v", round, wakes, err)
		}
	}
}
