package explore

import (
	"flag"
	"testing"

	"rollcall/tests/must"
)

var flagStalls = flag.Uint64("stalls", 40, "how many stall walks to take, from -seed on")

// TestStallWalks checks G12 under random orders of events while the network stalls and returns.
func TestStallWalks(t *testing.T) {
	must.Suite(t, "long")
	t.Parallel()
	openings := StallOpenings()
	for seed := *flagSeed; seed < *flagSeed+*flagStalls; seed++ {
		if err := WalkStalls(openings, seed, nil); err != nil {
			t.Errorf("%v\nreplay: go run ./tests/mutants/oracle -check stall-walks -from %d -seeds 1 -trace", err, seed)
		}
	}
}

// TestEpochShowsRemovalAfterStall plays a walk in which a group removes the root during a stall, so that the epoch
// without it must wait for an election.
func TestEpochShowsRemovalAfterStall(t *testing.T) {
	if err := WalkStalls(StallOpenings(), 260110945455259, nil); err != nil {
		t.Error(err)
	}
}
