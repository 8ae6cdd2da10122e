package e2e

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"rollcall/control"
	"rollcall/dataplane"
	"rollcall/tests/lab/stalls"
)

// T is what the rig needs of a test. Both *testing.T and an attempt of retryOnStall implement it.
type T interface {
	testing.TB
	Parallel()
}

// recorder records the stalls of this host while the tests run. It is nil if no cluster can be built.
var recorder *stalls.Recorder

// attemptsMax is how often retryOnStall runs a test at most.
const attemptsMax = 4

// retryOnStall wraps a test whose checks assume that this host keeps running, such as a check that a removal took
// one round or that the leader stayed the same. The test is run again only if it failed and the stall recorder shows
// that a CPU of this host had stalled for a whole interval of the test's cluster before the failure. Every other
// failure is final, and so is the failure of the last attempt.
func retryOnStall(test func(T)) func(*testing.T) {
	return func(t *testing.T) { retryIfStalled(t, recorder, test) }
}

func retryIfStalled(t T, recorder *stalls.Recorder, test func(T)) {
	parallel := sync.OnceFunc(t.Parallel)
	for number := 1; ; number++ {
		a := &attempt{TB: t, parallel: parallel}
		a.run(test)
		if !a.Failed() {
			return
		}
		stall := time.Duration(0)
		if a.interval != 0 {
			stall = recorder.Worst(a.began, a.failedAt)
		}
		report := fmt.Sprintf("attempt %d failed; the longest stall of this host before that was %v, at an interval of %v:\n%s",
			number, stall, a.interval, strings.Join(a.failures, "\n"))
		if a.interval == 0 || stall < a.interval || number == attemptsMax {
			t.Error(report)
			return
		}
		t.Log(report)
	}
}

// attempt is one run of a test. It collects failures instead of reporting them, and has its own cleanups and context.
type attempt struct {
	testing.TB
	parallel func()
	ctx      context.Context

	mu       sync.Mutex
	began    control.Time  // began is when the test got its cluster.
	interval time.Duration // interval is that cluster's heartbeat interval, or zero if the test has no cluster yet.
	failedAt control.Time  // failedAt is when the first failure was reported.
	failures []string
	cleanups []func()
}

// watchStalls tells an attempt that stalls matter from now on, for a cluster with the given interval.
func watchStalls(t T, interval time.Duration) {
	if a, ok := t.(*attempt); ok && a.interval == 0 {
		a.began, a.interval = dataplane.Now(), interval
	}
}

// attemptEnded is the value with which FailNow panics.
type attemptEnded struct{}

func (a *attempt) run(test func(T)) {
	var cancel func()
	a.ctx, cancel = context.WithCancel(a.TB.Context())
	defer func() {
		cancel()
		for cleanup := a.nextCleanup(); cleanup != nil; cleanup = a.nextCleanup() {
			untilFailNow(cleanup)
		}
	}()
	untilFailNow(func() { test(a) })
}

// untilFailNow runs f until it returns or calls FailNow.
func untilFailNow(f func()) {
	defer func() {
		if p := recover(); p != nil && p != (attemptEnded{}) {
			panic(p)
		}
	}()
	f()
}

func (a *attempt) nextCleanup() (cleanup func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if last := len(a.cleanups) - 1; last >= 0 {
		cleanup, a.cleanups = a.cleanups[last], a.cleanups[:last]
	}
	return cleanup
}

func (a *attempt) Cleanup(f func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.cleanups = append(a.cleanups, f)
}

func (a *attempt) Failed() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.failures) > 0
}

// Errorf records a failure. It also logs the failure, because only the log has the file and line.
func (a *attempt) Errorf(format string, args ...any) {
	a.TB.Helper()
	a.Logf(format, args...)
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.failures) == 0 {
		a.failedAt = dataplane.Now()
	}
	firstLine, _, _ := strings.Cut(fmt.Sprintf(format, args...), "\n")
	a.failures = append(a.failures, firstLine)
}

func (a *attempt) Error(args ...any) {
	a.TB.Helper()
	a.Errorf("%s", strings.TrimSuffix(fmt.Sprintln(args...), "\n"))
}

func (a *attempt) Fatal(args ...any) {
	a.TB.Helper()
	a.Error(args...)
	panic(attemptEnded{})
}

func (a *attempt) Fatalf(format string, args ...any) {
	a.TB.Helper()
	a.Errorf(format, args...)
	panic(attemptEnded{})
}

func (a *attempt) Fail()                    { a.Error("failed") }
func (a *attempt) FailNow()                 { a.Fatal("failed") }
func (a *attempt) Parallel()                { a.parallel() }
func (a *attempt) Context() context.Context { return a.ctx }

func TestRetryNeedsAStall(t *testing.T) {
	const interval = 10 * time.Millisecond
	for name, c := range map[string]struct {
		stall time.Duration
		// ended is how long before the test the stall ended, or zero if it is still under way.
		ended    time.Duration
		failures int // failures is the number of attempts that fail before one passes.
		attempts int
		fails    bool
	}{
		"no failure":              {stall: interval, attempts: 1},
		"a failure after a stall": {stall: interval, failures: 1, attempts: 2},
		"a short stall":           {stall: interval - 1, failures: 1, attempts: 1, fails: true},
		"an earlier stall":        {stall: interval, ended: time.Second, failures: 1, attempts: 1, fails: true},
		"a failure every time":    {stall: interval, failures: 100, attempts: attemptsMax, fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			now := dataplane.Now()
			recorded := stalls.Recorded(stalls.Lateness{At: now.Add(-c.ended - c.stall + 1), By: c.stall})
			var steps []string
			outer := &attempt{TB: t, ctx: t.Context()}
			retryIfStalled(outer, recorded, func(t T) {
				watchStalls(t, interval)
				t.(*attempt).began = now
				t.Cleanup(func() { steps = append(steps, "cleanup") })
				if steps = append(steps, "run"); len(steps)/2 < c.failures {
					t.Fatal("a failure that this test causes on purpose")
				}
			})
			if want := slices.Repeat([]string{"run", "cleanup"}, c.attempts); !slices.Equal(steps, want) || outer.Failed() != c.fails {
				t.Errorf("the steps were %v, want %v; failed: %v, want %v", steps, want, outer.Failed(), c.fails)
			}
		})
	}
}
