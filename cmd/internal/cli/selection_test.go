package cli

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/view/publish"
)

// TestSelectionIsLinear checks that selecting ten times as many nodes takes about ten times as long, not a hundred
// times.
func TestSelectionIsLinear(t *testing.T) {
	took := func(nodes int) time.Duration {
		d := &publish.Document{}
		of := selection{}
		for i := range nodes {
			name := fmt.Sprintf("cn%05d", i)
			d.Members = append(d.Members, publish.Member{Name: name})
			of.requested = append(of.requested, name)
		}
		began := threadTime(t)
		if err := of.resolveIn(nil, d); err != nil {
			t.Fatal(err)
		}
		if got := len(of.filter(*d).Members); got != nodes {
			t.Fatalf("%d of %d nodes selected", got, nodes)
		}
		return threadTime(t) - began
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	least := func(nodes int) time.Duration {
		return min(took(nodes), took(nodes), took(nodes), took(nodes), took(nodes))
	}
	if few, many := least(6_000), least(60_000); many >= 40*few {
		t.Errorf("%v of CPU time for 6,000 nodes, %v for 60,000", few, many)
	}
}

// threadTime returns the CPU time of the calling thread, which does not grow while other processes run.
func threadTime(t *testing.T) time.Duration {
	var used unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &used); err != nil {
		t.Fatal(err)
	}
	return time.Duration(used.Nano())
}
