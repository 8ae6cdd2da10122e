package main

import (
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"rollcall/tests/world"
)

func TestSoakSharesTimeAndEndsBeforeDeadline(t *testing.T) {
	now := time.Unix(0, 0)
	taking := func(d time.Duration) *kind {
		return &kind{play: func(uint64) result { now = now.Add(d); return result{} }}
	}
	slow, quick := taking(7*time.Second), taking(time.Second)
	s := soak{kinds: []*kind{slow, quick}, deadline: now.Add(time.Minute), now: func() time.Time { return now }, out: io.Discard}
	s.run(1)
	if left := s.deadline.Sub(now); left < 0 || left > time.Second {
		t.Errorf("the soak ended %v before its deadline, want at most a second", left)
	}
	if (slow.spent - quick.spent).Abs() > slow.longest {
		t.Errorf("the kinds got %v and %v, want equal shares", slow.spent, quick.spent)
	}
}

func TestSoakContinuesAfterFailures(t *testing.T) {
	failing := &kind{name: "failing", replay: "again %d", play: func(uint64) result {
		return result{failure: errors.New("broken"), class: world.Recovery}
	}}
	panicking := &kind{name: "panicking", replay: "again %d", play: func(uint64) result { panic("bug") }}
	passing := &kind{name: "passing", play: func(uint64) result { return result{} }}
	var out strings.Builder
	s := soak{kinds: []*kind{failing, panicking, passing}, from: 10, seeds: 3, now: time.Now, out: &out}
	if failures := s.run(2); failures != 6 || passing.started != 3 {
		t.Errorf("%d failures and %d passing runs, want 6 and 3", failures, passing.started)
	}
	if want := "FAIL failing, seed 12: broken\n\treplay: again 12\n"; !strings.Contains(out.String(), want) {
		t.Errorf("the output lacks %q:\n%s", want, &out)
	}
}

func TestSoakFailsOnlyIfTooManyRunsAreCounted(t *testing.T) {
	for every, want := range map[uint64]int{1000: 0, 500: 1} {
		counting := &kind{name: "counting", replay: "again %d", play: func(seed uint64) (r result) {
			if seed%every == 0 {
				r.counted = errors.New("slow")
			}
			return r
		}}
		s := soak{kinds: []*kind{counting}, from: 1, seeds: 5000, now: time.Now, out: io.Discard}
		if failures := s.run(1); failures != want {
			t.Errorf("%d failures if one run in %d is counted, want %d", failures, every, want)
		}
	}
}

func TestSoakPrintsWaitsAndFailsOnlyIfTheyAreTooMany(t *testing.T) {
	for every, want := range map[uint64]int{1000: 0, 500: 1} {
		waiting := &kind{name: "waiting", replay: "again %d", play: func(seed uint64) (r result) {
			if seed%every == 0 {
				r.wait = errors.New("n01 is missed")
			}
			return r
		}}
		var out strings.Builder
		s := soak{kinds: []*kind{waiting}, from: 1, seeds: 5000, now: time.Now, out: &out}
		if failures := s.run(1); failures != want {
			t.Errorf("%d failures if one run in %d waits, want %d", failures, every, want)
		}
		if want := "WAIT waiting, seed 3000: n01 is missed\n\treplay: again 3000\n"; !strings.Contains(out.String(), want) {
			t.Errorf("the output lacks %q:\n%s", want, &out)
		}
	}
}

func TestUnknownKindIsRejected(t *testing.T) {
	if _, err := selectKinds([]*kind{{name: "groups"}}, "groups,gruops"); err == nil || !strings.Contains(err.Error(), "use groups") {
		t.Errorf("got the error %v, want one that lists the kinds", err)
	}
}
