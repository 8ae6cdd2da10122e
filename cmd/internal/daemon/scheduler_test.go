package daemon

import (
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"rollcall/tests/must"
)

func TestLimitProcsFollowsCPUAffinity(t *testing.T) {
	if !inOwnNetwork(t) { // The test needs a process of its own.
		return
	}
	var all, one unix.CPUSet
	must.Do(t, unix.SchedGetaffinity(os.Getpid(), &all))
	for cpu := 0; one.Count() == 0; cpu++ {
		if all.IsSet(cpu) {
			one.Set(cpu)
		}
	}
	for _, allowed := range []*unix.CPUSet{&one, &all} {
		must.Do(t, unix.SchedSetaffinity(os.Getpid(), allowed))
		limitProcs()
		if got, want := runtime.GOMAXPROCS(0), min(maxProcs, allowed.Count()); got != want {
			t.Errorf("with %d CPUs, GOMAXPROCS is %d, want %d", allowed.Count(), got, want)
		}
	}
}
