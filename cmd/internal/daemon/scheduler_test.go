package daemon

import (
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/host/cpuset"
	"rollcall/cmd/internal/host/schedule"
	"rollcall/tests/must"
)

// startScheduler reruns the test in a process of its own, in which it returns a started scheduler. Elsewhere it returns
// nil.
func startScheduler(t *testing.T) *scheduler {
	if os.Getenv(ownNetworkVariable) == "" {
		must.NeedRoot(t, "needs root to raise priorities")
	}
	if !inOwnNetwork(t) {
		return nil
	}
	runtime.GOMAXPROCS(2) // With many more, start would execute the test again.
	s := &scheduler{}
	s.start()
	return s
}

// expectPolicy fails the test unless all threads have the policy and the warnings contain the text. An empty text
// requires that there is no warning.
func expectPolicy(t *testing.T, s *scheduler, want schedule.Policy, warning string) {
	t.Helper()
	if got, err := schedule.PolicyOf(os.Getpid()); got != want || !schedule.ThreadsAgree(os.Getpid()) {
		t.Errorf("the main thread has %v (%v), want %v for all threads", got, err, want)
	}
	if got := strings.Join(s.warnings(), ""); !strings.Contains(got, warning) || (got == "") != (warning == "") {
		t.Errorf("the warnings are %q, want %q", got, warning)
	}
}

func TestSchedulerBoundsSpinning(t *testing.T) {
	s := startScheduler(t)
	if s == nil {
		return
	}
	for i, want := range []unix.Rlimit{{Cur: 20e6, Max: 60e6}, {Cur: 2e6, Max: 6e6}} {
		s.check(s.startedAt.Add(time.Duration(i) * slowStart))
		var limit unix.Rlimit
		must.Do(t, unix.Getrlimit(unix.RLIMIT_RTTIME, &limit))
		if procs := runtime.GOMAXPROCS(0); procs != 1 || limit != want {
			t.Errorf("GOMAXPROCS is %d, and RLIMIT_RTTIME is %+v, want %+v", procs, limit, want)
		}
	}
}

func TestSchedulerUndoesOnlyPartialChanges(t *testing.T) {
	s := startScheduler(t)
	if s == nil {
		return
	}
	s.configure(&config.Config{Priority: 2})
	now := time.Now()
	must.Do(t, unix.SchedSetAttr(os.Getpid(), &unix.SchedAttr{Size: unix.SizeofSchedAttr}, 0)) // This is the main thread.
	s.check(now)
	expectPolicy(t, s, schedule.RoundRobin(2), "has undone the change")

	must.Do(t, schedule.Nice(3).ApplyToProcess())
	s.check(now.Add(incidentShownFor))
	expectPolicy(t, s, schedule.Nice(3), "")
}

func TestSchedulerPausesRealtimeAfterOverrun(t *testing.T) {
	s := startScheduler(t)
	if s == nil {
		return
	}
	s.configure(&config.Config{Priority: 1})
	expectPolicy(t, s, schedule.RoundRobin(1), "")
	must.Do(t, unix.Kill(os.Getpid(), unix.SIGXCPU))
	for end := time.Now().Add(time.Minute); s.incident.Text() == "" && time.Now().Before(end); {
		time.Sleep(time.Millisecond)
	}
	s.check(time.Now())
	expectPolicy(t, s, schedule.Nice(-20), "kept a CPU busy")
	s.check(time.Now().Add(overrunPause + time.Second))
	expectPolicy(t, s, schedule.RoundRobin(1), "kept a CPU busy")
}

func TestSchedulerFallsBackIfRealtimeIsRefused(t *testing.T) {
	s := startScheduler(t)
	if s == nil {
		return
	}
	s.configure(&config.Config{Priority: 100}) // The kernel refuses it, as it does any priority without a budget.
	expectPolicy(t, s, schedule.Nice(-20), "runs at nice -20, so a busy CPU may delay it: set real-time priority 100")
	s.configure(&config.Config{Priority: 0})
	expectPolicy(t, s, s.inherited, "")
}

// The kernel widens a thread's affinity when its CPU goes offline.
func TestSchedulerConfinesThreadsAgain(t *testing.T) {
	s := startScheduler(t)
	if s == nil {
		return
	}
	all := cpuset.Affinity()
	var one cpuset.Set
	for cpu := 0; one.Empty(); cpu++ {
		if all.Has(cpu) {
			one.Add(cpu)
		}
	}
	s.configure(&config.Config{CPUs: one})
	must.Do(t, unix.SchedSetaffinity(os.Getpid(), (*unix.CPUSet)(&all)))
	s.check(time.Now())
	if got := cpuset.Affinity(); got != one {
		t.Errorf("the main thread may run on CPUs %v, want %v", got, one)
	}
}
