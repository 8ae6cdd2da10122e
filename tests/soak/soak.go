package main

import (
	"fmt"
	"io"
	"sync"
	"text/tabwriter"
	"time"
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
// number of failed runs.
func (s *soak) run(workers int) (failures uint64) {
	fmt.Fprintf(s.out, "The seeds of each kind start at %d.\n", s.from)
	var running sync.WaitGroup
	for range workers {
		running.Go(func() {
			for k, seed := s.next(); k != nil; k, seed = s.next() {
				began := s.now()
				err := k.playSafely(seed)
				s.record(k, seed, s.now().Sub(began), err)
			}
		})
	}
	running.Wait()
	table := tabwriter.NewWriter(s.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "KIND\tRUNS\tFAILED\tSECONDS")
	for _, k := range s.kinds {
		fmt.Fprintf(table, "%s\t%d\t%d\t%.1f\n", k.name, k.started, k.failed, k.spent.Seconds())
		failures += k.failed
	}
	table.Flush()
	return failures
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

// record counts a finished run, and reports it if it failed.
func (s *soak) record(k *kind, seed uint64, took time.Duration, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k.spent, k.longest = k.spent+took, max(k.longest, took)
	if err != nil {
		k.failed++
		fmt.Fprintf(s.out, "FAIL %s, seed %d: %v\n\treplay: %s\n", k.name, seed, err, fmt.Sprintf(k.replay, seed))
	}
}
