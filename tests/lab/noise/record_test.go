package noise

import (
	"context"
	"runtime"
	"slices"
	"testing"
	"time"

	"rollcall/tests/must"
)

// checkBursts replays a complete trace of one CPU on nodes 1 and 2, with 1 µs for each interrupt.
func checkBursts(t *testing.T, events []event, want ...[]Burst) {
	t.Helper()
	r := newRecorder(Owners{1: {}, 2: {}})
	var current uint64
	for _, e := range events {
		e.current = current
		r.handle(e)
		if e.kind == threadRuns {
			current = e.subject
		}
	}
	r.finish(us)
	must.Do(t, r.checkComplete())
	for id, n := range r.owners {
		if !slices.Equal(n.Bursts, want[id-1]) {
			t.Errorf("node %d: got %v, want %v", id, n.Bursts, want[id-1])
		}
	}
}

func TestRecorderRemovesTheWaitForACPU(t *testing.T) {
	thread := func(at time.Duration, kind uint16, node uint32) event {
		return event{at * ms, uint64(node), node, 0, kind, 0}
	}
	checkBursts(t, []event{
		thread(10, threadWoke, 1), thread(10, threadWoke, 2),
		thread(10, threadRuns, 1), thread(13, threadRuns, 2), thread(14, threadRuns, 1), thread(15, threadRuns, 0),
		thread(15, threadWoke, 2), thread(16, threadRuns, 2), thread(17, threadRuns, 0), // Node 2 slept for 1 ms.
		thread(50, threadWoke, 2), thread(55, threadRuns, 2), thread(56, threadRuns, 0),
	}, []Burst{{10 * ms, 4*ms + us, false}}, []Burst{{10 * ms, ms + us, false}, {12 * ms, ms + us, false}, {50 * ms, ms + us, false}})
}

func TestRecorderDividesASoftirqAmongNodes(t *testing.T) {
	const bridge = 9
	checkBursts(t, []event{
		{10 * ms, 1, 1, 0, threadWoke, 0}, {20 * ms, 1, 1, 0, threadRuns, 0}, {21 * ms, netRX, 0, 0, softirqBegan, 0},
		{21 * ms, 0, bridge, 0, packetArrived, 0}, {25 * ms, 0, 2, 0, packetArrived, 0}, {27 * ms, 0, 0, 0, packetsEnded, 0},
		{28 * ms, 0, 1, 0, packetArrived, 0}, {31 * ms, netRX, 0, 0, softirqEnded, 0}, {31 * ms, 0, 0, 0, threadRuns, 0},
		{40 * ms, hrtimer, 0, 0, softirqBegan, 0}, {40 * ms, 0, 2, 0, timerFired, 0}, {41 * ms, hrtimer, 0, 0, softirqEnded, 0},
	}, []Burst{{10 * ms, ms + us, false}, {11*ms + us, 3 * ms, true}}, []Burst{{11 * ms, 2*ms + us, true}, {40 * ms, ms + us, true}})
}

// traceWithoutSwitch is a trace in which thread 1 of node 1 gets the CPU back from thread 7 at an unknown time.
var traceWithoutSwitch = []event{
	{at: 10 * ms, kind: threadWoke, subject: 1, owner: 1},
	{at: 10 * ms, kind: threadRuns, subject: 1, owner: 1},
	{at: 11 * ms, kind: threadRuns, subject: 7, current: 1},
	{at: 15 * ms, kind: timerFired, current: 1},
	{at: 17 * ms, kind: threadRuns, subject: 8, current: 1},
	{at: 20 * ms, kind: threadRuns, subject: 1, owner: 1, current: 8},
}

func TestRecorderNoticesOmittedSwitch(t *testing.T) {
	r := newRecorder(Owners{1: {}})
	for _, e := range traceWithoutSwitch {
		r.handle(e)
	}
	r.finish(0)
	if got, want := r.owners[1].Bursts, []Burst{{10 * ms, 3 * ms, false}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if r.checkComplete() == nil {
		t.Error("the recorder accepts a trace that lacks one of three time slices")
	}
}

func TestOmittedSwitchIsNoInterruptionOfTheRank(t *testing.T) {
	l := barrierLoop{ranks: map[uint16]*rank{0: {owner: 1}}}
	for _, e := range traceWithoutSwitch {
		l.handle(e)
	}
	if got, want := l.ranks[0].bursts, []Burst{{15 * ms, 0, false}, {17 * ms, 3 * ms, false}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestTickCostsTheRankOneInterrupt(t *testing.T) {
	l := barrierLoop{ranks: map[uint16]*rank{0: {owner: 1}}}
	for _, e := range []event{
		{at: 4 * ms, kind: timerFired},
		{at: 8 * ms, kind: timerFired}, {at: 8*ms + us, kind: timerFired},
		{at: 8*ms + 5*us, kind: softirqBegan}, {at: 8*ms + 9*us, kind: softirqEnded},
	} {
		l.handle(e)
	}
	got, want := serialize(l.ranks[0].bursts, 20*us), []Burst{{4 * ms, 20 * us, false}, {8 * ms, 24 * us, false}}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestUsageJoinsAdjacentBursts(t *testing.T) {
	n := Node{Bursts: []Burst{{1, 2, true}, {3, 4, false}, {9, 5, false}}}
	if got, want := n.Usage(), (Usage{Process: 9, Kernel: 2, Longest: 6, Interruptions: 2}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestEventsNameTheNamespaceOfAThread(t *testing.T) {
	must.NeedRoot(t, "needs root to trace")
	runtime.LockOSThread() // The thread ends with the test.
	owner, err := isolateThread()
	must.Do(t, err)
	events, err := startEvents()
	must.Need(t, "needs to trace", err)
	defer events.close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	seen := map[uint16]bool{}
	err = events.read(ctx, 0, clock()+time.Hour, func(e event) { // The thread sleeps between batches of events.
		if seen[e.kind] = seen[e.kind] || e.owner == owner; seen[threadWoke] && seen[threadRuns] {
			cancel()
		}
	})
	if !seen[threadWoke] || !seen[threadRuns] {
		t.Errorf("the kinds of the thread's events are %v: %v", seen, err)
	}
}

func TestUntracedIgnoresGapsWithoutEvents(t *testing.T) {
	r := rank{
		gaps:   []Burst{{110, 10, false}, {130, 2, false}, {140, 20, false}},
		bursts: []Burst{{1, 2, false}, {12, 3, false}, {42, 5, false}, {50, 6, false}},
	}
	if got := r.untraced(100); !slices.Equal(got, []time.Duration{7, 9}) {
		t.Errorf("got %v, want 7 and 9 ns", got)
	}
}

// TestComputeEndsWithASlowClock hangs if a rank that is interrupted in every repetition makes no progress.
func TestComputeEndsWithASlowClock(t *testing.T) {
	r := rank{gaps: make([]Burst, 0, 3)}
	if r.compute(10 * time.Nanosecond); len(r.gaps) != 3 {
		t.Errorf("the rank kept %d gaps, want 3", len(r.gaps))
	}
}
