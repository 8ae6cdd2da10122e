package stalls

import (
	"fmt"
	"time"

	"rollcall/control/rules"
)

// Failure describes the first failed expectation of a test with a real cluster.
type Failure struct {
	Interval time.Duration // Interval is the cluster's heartbeat interval.
	Rounds   int           // Rounds is the number of missed rounds after which the cluster removes a node.

	// StepBegan is when the test last changed the cluster by causing or repairing a fault, or else when it got the
	// running cluster. The failed expectation is about the cluster's reaction to that step.
	StepBegan rules.Time
	At        rules.Time    // At is when the test reported the failure.
	Timeout   time.Duration // Timeout is how long the test waits for an expected event.

	Verdicts []Verdict // Verdicts lists the verdicts from when the test got the running cluster.
}

// Verdict is a removal or an election. A test may notice an unexpected verdict only several steps later, such as in a
// wait for the old leader.
type Verdict struct {
	At rules.Time
	// WasExpected is true if the test waited for the removal of the nodes that the verdict removed or deposed.
	WasExpected bool
}

// reaction returns the longest time from a fault to the verdict on it. That is the silence before an election, plus the
// rounds that the new leader counts again.
func (f *Failure) reaction() time.Duration { return time.Duration(2*f.Rounds+4) * f.Interval }

// Excuse describes the stall that overlaps the failure and so may have caused it. It returns "" if there is none. A
// stall at any other time of the test is no excuse, however long it was.
func (r *Recorder) Excuse(f Failure) string {
	// The rounds that a node missed just before the step still count in it.
	from := f.StepBegan.Add(-time.Duration(f.Rounds) * f.Interval)
	to := f.At
	if f.At.Since(f.StepBegan) >= f.Timeout {
		// The expected event never came. That was decided when the cluster reacted, and not while the test kept waiting.
		to = f.StepBegan.Add(f.reaction())
	}
	if stall := r.Worst(from, to); stall >= f.Interval {
		return fmt.Sprintf("the computer stalled for %v during the step that failed", stall)
	}
	if stall := r.Worst(from, f.At); stall >= f.Timeout/2 {
		return fmt.Sprintf("the computer stalled for %v of a wait of %v", stall, f.Timeout)
	}
	for _, verdict := range f.Verdicts {
		if f.At.Before(verdict.At) {
			continue
		}
		if verdict.WasExpected && verdict.At.Before(f.StepBegan) {
			continue // The test caused this verdict and went past it, so a stall before it changed nothing.
		}
		if stall := r.Worst(verdict.At.Add(-f.reaction()), verdict.At); stall >= LikeCrash(f.Interval, f.Rounds) {
			return fmt.Sprintf("the computer stalled for %v just before a removal or an election", stall)
		}
	}
	return ""
}

// LikeCrash returns the length of a stall that leaves a member one missed round away from removal. A stall means that a
// CPU does not run at all, and neither does the node whose frames it was processing. No failure detector can
// distinguish that from a crash.
func LikeCrash(interval time.Duration, rounds int) time.Duration {
	return time.Duration(max(rounds-1, 1)) * interval
}
