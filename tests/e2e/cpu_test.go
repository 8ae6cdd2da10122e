package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/dataplane"
	"rollcall/tests/lab/cluster"
)

// TestOneCPU confines all daemons and a busy loop to one CPU, as sites do with their services. The daemons must keep
// answering continuous queries, so no thread may hold the CPU while it waits for another thread. The test uses the
// socket data plane, which is the most exposed because it makes several system calls per frame.
//
// With that data plane, a node only replies while its daemon is running, and a time slice lasts at least one kernel
// tick, often 4 ms. At an interval of 1 ms, a node may therefore miss all its rounds while the other two run. In that
// case it only has to rejoin.
func TestOneCPU(t *testing.T) {
	for _, interval := range []time.Duration{10 * time.Millisecond, time.Millisecond} {
		t.Run(interval.String(), retryOnStall(func(t T) {
			// At 1 ms a node may be removed any number of times, and may fail its probation.
			r := build(t, cluster.Options{Nodes: 3, Interval: interval, Attach: "socket", NoQuarantine: interval == time.Millisecond})
			t.Cleanup(r.cleanup)
			only := confined(t, filepath.Join(binaries, "rollcalld"))
			for _, n := range r.Nodes() {
				n.SetBinary(only)
			}
			r.must(r.Start(r.Names()...))
			r.first = r.agreed(r.Names()...)

			began := dataplane.Now()
			busy := exec.CommandContext(r.waitContext(), confined(t, "/bin/sh"), "-c", "while :; do :; done")
			r.must(busy.Start())
			r.queryContinuously(6 * time.Second)
			r.must(busy.Process.Kill())
			busy.Wait()
			if interval == time.Millisecond {
				r.agreed(r.Names()...)
				return
			}
			r.checkMembersUnchanged()
			r.checkNoRemovals(began)
		}))
	}
}

// confined returns a script that runs a program on the first CPU that this process may use. It also sets GOGC=1, so
// that a Go program collects garbage constantly.
func confined(t T, path string) string {
	t.Helper()
	var may unix.CPUSet
	if err := unix.SchedGetaffinity(0, &may); err != nil {
		t.Fatal(err)
	}
	cpu := 0
	for !may.IsSet(cpu) {
		cpu++
	}
	script := filepath.Join(t.TempDir(), filepath.Base(path))
	if err := os.WriteFile(script, fmt.Appendf(nil, "#!/bin/sh\nGOGC=1 exec taskset -c %d %s \"$@\"\n", cpu, path), 0o755); err != nil {
		t.Fatal(err)
	}
	return script
}

// queryContinuously sends one status request after another to every daemon, and fails the test if one is not answered.
func (r *rig) queryContinuously(during time.Duration) {
	r.Helper()
	ctx := r.waitContext()
	end := time.Now().Add(during)
	errs := make([]error, len(r.Nodes()))
	var wg sync.WaitGroup
	for i, n := range r.Nodes() {
		wg.Go(func() {
			client, answers := n.Client(), 0
			for errs[i] == nil && time.Now().Before(end) {
				ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
				if _, err := client.Status(ctx); err != nil {
					errs[i] = fmt.Errorf("%s after %d answers: %w", n.Name, answers, err)
				}
				cancel()
				answers++
			}
		})
	}
	wg.Wait()
	r.must(errors.Join(errs...))
}
