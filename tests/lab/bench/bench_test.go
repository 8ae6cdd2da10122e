package bench

import (
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control/rules"
	"rollcall/tests/lab/bench/report"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/noise"
	"rollcall/tests/lab/peers"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

func TestFalselyRemovedNeedsHalfOfTheNodes(t *testing.T) {
	var removals []peers.Removal
	for _, pair := range [][2]string{
		{"n01", "n04"}, {"n02", "n04"}, // Half of the nodes remove n04.
		{"n04", "n01"}, {"n04", "n01"}, {"n01", "n01"}, // Only one other node removes n01, but twice.
		{"n01", "n03"}, {"n02", "n03"}, // n03 has crashed.
	} {
		removals = append(removals, peers.Removal{By: pair[0], Node: pair[1]})
	}
	if got := falselyRemoved(removals, 4, "n03"); !slices.Equal(got, []string{"n04"}) {
		t.Errorf("got %v, want [n04]", got)
	}
}

func TestCountElections(t *testing.T) {
	events := []publish.EventDocument{
		{Kind: "elected", AtNS: 5}, {Kind: "elected", AtNS: 12}, {Kind: "deposed", AtNS: 13},
		{Kind: "elected", AtNS: 14, Level: 1}, {Kind: "elected", AtNS: 25},
	}
	if got := countElections(events, 10, 20); got != 2 {
		t.Errorf("got %d elections, want 2", got)
	}
}

func TestWithinRejectsOnlySlowSettings(t *testing.T) {
	wait := func(ctx context.Context) error { return cluster.Sleep(ctx, time.Hour) }
	if err := within(t.Context(), time.Millisecond, wait); !errors.Is(err, errUnstable) {
		t.Errorf("a slow step returned %v", err)
	}
	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	if err := within(interrupted, time.Hour, wait); !errors.Is(err, context.Canceled) {
		t.Errorf("an interrupted step returned %v", err)
	}
}

// TestFailedStepIsReported checks that a failure neither stops the benchmark nor loses the results.
func TestFailedStepIsReported(t *testing.T) {
	b := &benchmark{Plan: Plan{Parts: []string{PartCost}, JSON: filepath.Join(t.TempDir(), "results.json")}, out: io.Discard}
	b.step(t.Context(), "first", func(context.Context) error { return errors.New("no view\ndetails") })
	b.step(t.Context(), "second", func(context.Context) error { b.report.CPUs = 7; return nil })
	if b.finish() == nil {
		t.Error("the benchmark succeeded although a step failed")
	}
	file, err := os.Open(b.JSON)
	must.Do(t, err)
	defer file.Close()
	r, err := report.Read(file)
	must.Do(t, err)
	if r.CPUs != 7 || !slices.Equal(r.Failures, []string{"first: no view"}) {
		t.Errorf("saved %+v", r)
	}
}

func TestSearchTriesOnlyAllowedIntervals(t *testing.T) {
	const us, ms = time.Microsecond, time.Millisecond
	b := &benchmark{Plan: Plan{Size: 16, Intervals: []time.Duration{10 * ms, ms}, Shorter: []time.Duration{200 * us, 250 * us}}}
	b.Shorter = append(b.Shorter, ms, 2*ms, 20*ms)
	b.tuned = b.tunableRollcall()
	if got := b.tuned[0].timers; !slices.Equal(got, []time.Duration{250 * us, 2 * ms, 10 * ms, ms}) {
		t.Errorf("the search tries %v", got)
	}
	b.tuned[0].stable = 250 * us
	for nodes, want := range map[int][]time.Duration{16: {10 * ms, ms, 250 * us}, 64: {10 * ms}, 256: {100 * ms}} {
		if got := b.intervalsAt(nodes); !slices.Equal(got, want) || len(b.peersAt(nodes)) > 0 {
			t.Errorf("the cost of %d nodes is measured at %v, want %v and no peer", nodes, got, want)
		}
	}
}

func TestSettingMustBeStableInEveryRun(t *testing.T) {
	const ms = time.Millisecond
	b := &benchmark{Plan: Plan{Runs: 3, Size: 16, Intervals: []time.Duration{10 * ms, ms}, Shorter: []time.Duration{5 * ms, 2 * ms}}}
	tuned := b.tunableRollcall()[0]
	failsIn, runs, loaded := map[time.Duration]int{ms: 1, 2 * ms: 2}, map[time.Duration]int{}, 0
	must.Do(t, b.tune(tuned, func(timer time.Duration, applied []load) (report.Comparison, error) {
		loaded += len(applied)
		if runs[timer]++; runs[timer] == failsIn[timer] {
			return report.Comparison{}, errUnstable
		}
		return report.Comparison{Name: tuned.with(timer).Name}, nil
	}))
	if want := map[time.Duration]int{ms: 1, 2 * ms: 2, 5 * ms: 3}; tuned.stable != 5*ms || !maps.Equal(runs, want) || loaded != len(loads) {
		t.Errorf("chose %v after the runs %v with %d loads, want 5ms after %v with %d", tuned.stable, runs, loaded, want, len(loads))
	}
	if r := &b.report; len(r.Rejected) != 2 || len(r.Searches) != 3 || len(r.Comparison) != 1 {
		t.Errorf("got the report %+v", r)
	}
}

// restless is a service that reports the given changes.
type restless struct {
	peerService
	elected int
	removed []peers.Removal
}

func (r *restless) elections(rules.Time) int { return r.elected }

func (r *restless) removals(rules.Time) []peers.Removal { return r.removed }

func TestAnyChangeAtRestIsUnstable(t *testing.T) {
	for s, want := range map[*restless]error{{}: nil, {elected: 1}: errUnstable, {removed: []peers.Removal{{Node: "n02"}}}: errUnstable} {
		if err := staysAtRest(t.Context(), s, time.Nanosecond); !errors.Is(err, want) {
			t.Errorf("%+v: got %v, want %v", s, err, want)
		}
	}
}

func TestTurnsOfOneDaemonShareARow(t *testing.T) {
	var b benchmark
	for _, decided := range []time.Duration{1, 5, 3} {
		b.addCrash(report.Failover{Setting: "ours"}, report.LeaderCrash{Decided: decided, Last: 10})
		b.addCrash(report.Failover{Setting: "other"}, report.LeaderCrash{Decided: decided, Last: 20})
	}
	if rows := b.report.Failover; len(rows) != 2 || len(rows[0].Crashes) != 3 || rows[0].Spread.Median != 7 || rows[1].Spread.Median != 17 {
		t.Errorf("got the rows %+v", rows)
	}
}

func TestUnfinishedCheckRefusesTheModel(t *testing.T) {
	b := &benchmark{out: io.Discard}
	b.report.Checks = []report.Check{{Check: noise.Check{Measured: 0.02, Modelled: 0.015}}}
	if !b.report.IsModelConfirmed() {
		t.Fatal("the first check has not confirmed the model")
	}
	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	b.checkModel(interrupted, nil)
	if got := b.report.Markdown(); b.report.IsModelConfirmed() || !strings.Contains(got, "| None | - | - | - | did not finish |") {
		t.Errorf("after a check that did not finish, the report is\n%s", got)
	}
}
