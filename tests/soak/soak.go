package main

import (
	"fmt"
	"io"
	"slices"
	"sync"
	"text/tabwriter"
	"time"

	"rollcall/tests/sim"
	"rollcall/tests/world"
)

// soak divides time equally among kinds of runs.
type soak struct {
	from     uint64    // from is the first seed of each kind.
	seeds    uint64    // seeds limits the runs of each kind. Zero means no limit.
	deadline time.Time // deadline is when the last run should have ended. Zero means no limit.
	now      func() time.Time

	mu    sync.Mutex // mu protects the counters of the kinds, and out.
	kinds []*kind
	out   io.Writer
}

// run plays seeds on the given number of goroutines until a limit is reached. It then prints a summary and returns the
// number of failures.
func (s *soak) run(workers int) (failures int) {
	fmt.Fprintf(s.out, "The seeds of each kind start at %d.\n", s.from)
	var running sync.WaitGroup
	for range workers {
		running.Go(func() {
			for k, seed := s.next(); k != nil; k, seed = s.next() {
				began := s.now()
				r := k.playSafely(seed)
				s.record(k, seed, s.now().Sub(began), r)
			}
		})
	}
	running.Wait()
	return s.summarize()
}

// summarize prints a row for each kind, and returns the number of failed runs plus that of the exceeded budgets.
func (s *soak) summarize() (failures int) {
	table := tabwriter.NewWriter(s.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "KIND\tRUNS\tALWAYS\tRECOVERY\tONE FAULT\tCOUNTED\tWAITS\t99% RECOVER IN\tALL RECOVER IN\tSECONDS")
	for _, k := range s.kinds {
		fmt.Fprintf(table, "%s\t%d\t", k.name, k.started)
		for _, class := range []world.Class{world.Always, world.Recovery, world.OneFault} {
			fmt.Fprintf(table, "%d\t", k.failed[class])
			failures += k.failed[class]
		}
		for _, count := range []int{k.counted, k.waits} {
			remark := ""
			if sim.IsOverBudget(count, int(k.started)) {
				remark = ", over budget"
				failures++
			}
			fmt.Fprintf(table, "%d%s\t", count, remark)
		}
		slices.Sort(k.recoveries)
		fmt.Fprintf(table, "%s\t%s\t%.1f\n", percentile(k.recoveries, 99), percentile(k.recoveries, 100), k.spent.Seconds())
	}
	table.Flush()
	return failures
}

// percentile formats a percentile of sorted times.
func percentile(sorted []time.Duration, p int) string {
	if len(sorted) == 0 {
		return "-"
	}
	return fmt.Sprintf("%.1f s", sorted[(len(sorted)*p+99)/100-1].Seconds())
}

// next returns the kind that has had the least time, and its next seed. It skips a kind whose longest run would no
// longer end before the deadline, and returns nil if no kind is left.
func (s *soak) next() (chosen *kind, seed uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, k := range s.kinds {
		done := s.seeds > 0 && k.started >= s.seeds || !s.deadline.IsZero() && !s.now().Add(k.longest).Before(s.deadline)
		if !done && (chosen == nil || k.spent < chosen.spent) {
			chosen = k
		}
	}
	if chosen == nil {
		return nil, 0
	}
	chosen.started++
	return chosen, s.from + chosen.started - 1
}

// record counts a finished run, and reports it if it violated a guarantee.
func (s *soak) record(k *kind, seed uint64, took time.Duration, r result) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k.spent, k.longest = k.spent+took, max(k.longest, took)
	report := func(verdict string, err error) {
		fmt.Fprintf(s.out, "%s %s, seed %d: %v\n\treplay: %s\n", verdict, k.name, seed, err, fmt.Sprintf(k.replay, seed))
	}
	switch {
	case r.failure != nil:
		if k.failed == nil {
			k.failed = map[world.Class]int{}
		}
		k.failed[r.class]++
		report("FAIL", r.failure)
	case r.counted != nil:
		k.counted++
		report("COUNTED", r.counted)
	}
	if r.wait != nil {
		k.waits++
		report("WAIT", r.wait)
	}
	if r.recovery > 0 {
		k.recoveries = append(k.recoveries, r.recovery)
	}
}
