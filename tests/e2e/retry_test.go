package e2e

import (
	"cmp"
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/stalls"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// T is what the rig needs of a test. Both *testing.T and an attempt of retryOnStall implement it.
type T interface {
	testing.TB
	Parallel()
}

// recorder records the stalls of this host while the tests run. It is nil if no cluster can be built.
var recorder *stalls.Recorder

// retryOnStall wraps a test whose checks assume that this host keeps running, such as a check that a removal took
// one round or that the leader stayed the same. An attempt that fails is repeated only if a stall of this host overlaps
// its first failure, as stalls.Recorder.Excuse defines it. Every other failure is final. If stalls excuse all attempts,
// the test is inconclusive.
func retryOnStall(test func(T)) func(*testing.T) {
	return func(t *testing.T) { retryIfStalled(t, recorder, test) }
}

func retryIfStalled(t T, recorder *stalls.Recorder, test func(T)) {
	parallel := sync.OnceFunc(t.Parallel)
	must.Retry(t, func() string {
		a := &attempt{TB: t, parallel: parallel}
		hasReturned := false
		defer func() {
			if !hasReturned && a.Failed() { // A skip ends the goroutine, and must not hide a failure.
				t.Errorf("the attempt failed and did not finish:\n%s", strings.Join(a.failures, "\n"))
			}
		}()
		a.run(test)
		hasReturned = true
		if !a.Failed() {
			return ""
		}
		for _, s := range a.subjects {
			if excuse := s.excuse(recorder); excuse != "" {
				return fmt.Sprintf("%s: %.200s", excuse, a.failures[0])
			}
		}
		t.Errorf("no stall of this host overlaps the first failure:\n%s", strings.Join(a.failures, "\n"))
		return ""
	})
}

// observed is what an attempt needs to know about a cluster. *rig implements it.
type observed interface {
	Options() cluster.Options
	ChangedAt() rules.Time
	eventsByNode() [][]publish.EventDocument
}

// subject is a cluster that an attempt uses.
type subject struct {
	observed
	since rules.Time // since is when the test got the cluster. Earlier stalls and verdicts do not count.
	// stepBegan and failedAt are the times of stalls.Failure. They are zero until the attempt fails.
	stepBegan, failedAt rules.Time
	expected            []expectedRemoval
}

// expectedRemoval records that a test caused a fault, and then waited successfully for a view without some nodes.
type expectedRemoval struct {
	nodes         []string
	fault, seenAt rules.Time
}

// noteRemoval notifies an attempt that the test has seen the removal that it expected after a fault.
func (r *rig) noteRemoval(fault rules.Time, nodes []string) {
	a, ok := r.T.(*attempt)
	if !ok {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.subjects {
		if s.observed == observed(r) {
			s.expected = append(s.expected, expectedRemoval{slices.Clone(nodes), fault, plane.Now()})
		}
	}
}

// wasExpected reports whether the test expected all the given nodes to be removed at the given time.
func (s *subject) wasExpected(at rules.Time, nodes []string) bool {
	return slices.ContainsFunc(s.expected, func(e expectedRemoval) bool {
		return e.fault.Before(at) && at.Before(e.seenAt) && len(cluster.Without(nodes, e.nodes...)) == 0
	})
}

// excuse describes the stall that overlaps the attempt's first failure, or returns "". It must be called after the
// attempt, because both stalls and events are recorded with a delay.
func (s *subject) excuse(recorder *stalls.Recorder) string {
	o := s.Options()
	return recorder.Excuse(stalls.Failure{
		Interval: o.Interval, Rounds: o.Rounds, StepBegan: s.stepBegan, At: s.failedAt, Timeout: waitTimeout, Verdicts: s.verdicts(),
	})
}

// verdicts returns the removals and elections since the test got the cluster.
func (s *subject) verdicts() (all []stalls.Verdict) {
	for _, events := range s.eventsByNode() {
		leaders := map[uint8]string{} // leaders holds the leader that the node last reported at each level.
		for _, e := range events {
			lost := e.Removed
			if e.Kind == "elected" {
				lost = []string{leaders[e.Level]}
			}
			leaders[e.Level] = cmp.Or(e.Leader, leaders[e.Level])
			if at := rules.Time(cmp.Or(e.VerdictNS, e.AtNS)); len(lost) > 0 && s.since.Before(at) {
				all = append(all, stalls.Verdict{At: at, WasExpected: s.wasExpected(at, lost)})
			}
		}
	}
	return all
}

// eventsByNode returns the events of each node.
func (r *rig) eventsByNode() (all [][]publish.EventDocument) {
	for _, name := range r.Names() {
		all = append(all, r.watch.State(name).Events)
	}
	return all
}

// attempt is one run of a test. It collects failures instead of reporting them, and has its own cleanups and context.
type attempt struct {
	testing.TB
	parallel func()
	ctx      context.Context

	mu       sync.Mutex
	subjects []*subject
	failures []string
	cleanups []func()
}

// watchStalls notifies an attempt that stalls matter for a cluster from now on, and that earlier ones do not.
func watchStalls(t T, c observed) {
	a, ok := t.(*attempt)
	if !ok {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.failures) == 0 {
		a.subjects = slices.DeleteFunc(a.subjects, func(s *subject) bool { return s.observed == c })
		a.subjects = append(a.subjects, &subject{observed: c, since: plane.Now()})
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
		for _, s := range a.subjects {
			s.stepBegan = max(s.since, s.ChangedAt())
			s.failedAt = plane.Now()
		}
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
func (a *attempt) Unwrap() testing.TB       { return a.TB }
func (a *attempt) Parallel()                { a.parallel() }
func (a *attempt) Context() context.Context { return a.ctx }

// fakeCluster is an observed cluster with an interval of 10 ms.
type fakeCluster struct {
	changedAt rules.Time
	events    []publish.EventDocument // events holds the events of its only node.
}

func (*fakeCluster) Options() cluster.Options {
	return cluster.Options{Interval: 10 * time.Millisecond, Rounds: 5}
}
func (c *fakeCluster) ChangedAt() rules.Time { return c.changedAt }
func (c *fakeCluster) eventsByNode() [][]publish.EventDocument {
	return [][]publish.EventDocument{c.events}
}

// outcomeTest is a test that records how it ends, and does not end.
type outcomeTest struct {
	T
	steps []string
}

func (o *outcomeTest) Failed() bool          { return slices.Contains(o.steps, "failed") }
func (o *outcomeTest) Errorf(string, ...any) { o.steps = append(o.steps, "failed") }
func (o *outcomeTest) Attr(key, _ string)    { o.steps = append(o.steps, key) }
func (o *outcomeTest) Skip(...any)           { o.steps = append(o.steps, "skipped") }

// TestRetryNeedsAStall runs attempts that got their cluster a minute ago, and caused a fault ten seconds ago.
func TestRetryNeedsAStall(t *testing.T) {
	const again = "run cleanup retried "
	for name, c := range map[string]struct {
		stalledAgo time.Duration
		failures   int // failures is the number of attempts that fail before one passes.
		want       string
	}{
		"no failure":                {time.Second, 0, "run cleanup"},
		"a stall after the fault":   {time.Second, 1, again + "run cleanup"},
		"a stall before the fault":  {20 * time.Second, 1, "run cleanup failed"},
		"a stall in every attempt":  {time.Second, 100, again + again + again + "run cleanup inconclusive skipped"},
		"a stall after the failure": {-time.Hour, 1, "run cleanup failed"},
	} {
		t.Run(name, func(t *testing.T) {
			now := plane.Now()
			recorded := stalls.Recorded(stalls.Lateness{At: now.Add(-c.stalledAgo), By: 100 * time.Millisecond})
			outer := &outcomeTest{T: t}
			retryIfStalled(outer, recorded, func(t T) {
				watchStalls(t, &fakeCluster{changedAt: now.Add(-10 * time.Second)})
				t.(*attempt).subjects[0].since = now.Add(-time.Minute)
				t.Cleanup(func() { outer.steps = append(outer.steps, "cleanup") })
				outer.steps = append(outer.steps, "run")
				if c.failures > 0 {
					c.failures--
					t.Fatal("a failure that this test causes on purpose")
				}
			})
			if got := strings.Join(outer.steps, " "); got != c.want {
				t.Errorf("the steps were %q, want %q", got, c.want)
			}
		})
	}
}

func TestSkipHidesNoFailureOfAnAttempt(t *testing.T) {
	outer := &outcomeTest{T: t}
	var wg sync.WaitGroup
	wg.Go(func() {
		retryIfStalled(outer, stalls.Recorded(), func(t T) {
			t.Error("a failure that this test causes on purpose")
			runtime.Goexit() // This is how t.Skip ends a test.
		})
	})
	wg.Wait()
	if !outer.Failed() {
		t.Error("the test has not failed, although its attempt has")
	}
}

func TestOnlyAwaitedVerdictsAreExpected(t *testing.T) {
	s := subject{since: 10, expected: []expectedRemoval{{nodes: []string{"a"}, fault: 20, seenAt: 30}}}
	s.observed = &fakeCluster{events: []publish.EventDocument{
		{AtNS: 5, Kind: "elected", Leader: "a"},
		{AtNS: 15, Removed: []string{"a"}},
		{AtNS: 21, Kind: "elected", Leader: "b"},
		{AtNS: 22, Removed: []string{"a"}},
		{AtNS: 23, Removed: []string{"a", "c"}},
		{AtNS: 24, Kind: "elected", Leader: "d"},
		{AtNS: 35, Removed: []string{"a"}},
	}}
	want := []stalls.Verdict{{At: 15}, {At: 21, WasExpected: true}, {At: 22, WasExpected: true}, {At: 23}, {At: 24}, {At: 35}}
	if got := s.verdicts(); !slices.Equal(got, want) {
		t.Errorf("the verdicts are %+v, want %+v", got, want)
	}
}
