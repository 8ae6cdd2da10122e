package loop

import (
	"io"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/policy"
)

// failingWork is a workload whose first search for its processes fails.
type failingWork struct {
	Workload
	signals []syscall.Signal
}

func (w *failingWork) SignalAll(signals ...syscall.Signal) ([]int, error) {
	if w.signals = append(w.signals, signals...); len(w.signals) == 1 {
		return nil, syscall.EMFILE
	}
	return nil, nil
}

func TestFailedResumeIsRepeatedUntilItSucceeds(t *testing.T) {
	l, work := New(journal.NewLogger(io.Discard)), &failingWork{}
	defer l.log.Flush()
	l.Work = work
	first := policy.Output{Resume: true, Wake: time.Hour}
	for _, out := range []*policy.Output{&first, {}, {}} {
		l.signal(out)
	}
	if !slices.Equal(work.signals, []syscall.Signal{syscall.SIGCONT, syscall.SIGCONT}) || first.Wake == time.Hour {
		t.Errorf("got the signals %v, and the second step at %v", work.signals, first.Wake)
	}
}

// slowWork is a workload whose search for its processes takes a second.
type slowWork struct {
	Workload
	signals []syscall.Signal
}

func (w *slowWork) SignalAll(signals ...syscall.Signal) ([]int, error) {
	time.Sleep(time.Second)
	w.signals = append(w.signals, signals...)
	return nil, nil
}

func TestSlowPauseIsRepeatedOnlyAfterABreak(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		work := &slowWork{}
		l := &Loop{began: time.Now(), Work: work}
		l.signal(&policy.Output{Pause: true})
		repeated := policy.Output{Pause: true, Wake: time.Hour}
		if l.signal(&repeated); len(work.signals) != 1 || repeated.Wake != 2*time.Second {
			t.Fatalf("got the signals %v, and the next step at %v", work.signals, repeated.Wake)
		}
		time.Sleep(time.Second)
		for _, out := range []*policy.Output{{Pause: true}, {}, {Pause: true}, {Resume: true}, {Pause: true}} {
			l.signal(out)
		}
		want := []syscall.Signal{syscall.SIGSTOP, syscall.SIGSTOP, syscall.SIGSTOP, syscall.SIGCONT, syscall.SIGSTOP}
		if !slices.Equal(work.signals, want) {
			t.Errorf("got the signals %v, want %v", work.signals, want)
		}
	})
}
