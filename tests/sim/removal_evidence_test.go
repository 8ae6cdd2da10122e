package sim

import (
	"testing"
	"time"

	"rollcall/control"
)

// checkRemovalAfter records the given number of rounds in a group of five, and reports whether the checker accepts the
// removal of the silent slot 4. The function describe sets the replies of each round.
func checkRemovalAfter(t *testing.T, rounds uint64, describe func(*round)) bool {
	s := startGroupWith(t, defaults(1))
	h := s.leader()
	if h.reg.Slot != 0 {
		t.Fatal("invalid test setup: the leader does not have slot 0")
	}
	s.Run(time.Second)
	h.led = ballotRecord{ballot: h.led.ballot, lastRound: rounds}
	for i := uint64(1); i <= rounds; i++ {
		x := &h.led.rounds[i]
		*x = round{number: i, sent: h.Clock().Add(-s.Interval), counted: true, asked: control.Of(0, 1, 2, 3, 4)}
		describe(x)
	}
	h.checkRemoval(&control.Command{Ballot: h.led.ballot, Beats: h.tally.Beats}, 4, false)
	accepted := s.failure == nil
	s.failure = nil
	return accepted
}

// TestCheckerRejectsRemovalWithoutQuorum checks that 64 missed rounds are no evidence without a recent quorum.
func TestCheckerRejectsRemovalWithoutQuorum(t *testing.T) {
	if checkRemovalAfter(t, 70, func(x *round) {
		if x.heard = control.Of(0); x.number == 1 {
			x.heard.Set(1)
		}
	}) {
		t.Error("the checker accepts a removal although the leader heard no other member in the last 69 rounds")
	}
}
