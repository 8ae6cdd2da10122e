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

// Sites confine their services to one processor. Daemons that share it with each other, and with a busy loop, go on
// answering while they are asked all the time: no thread of theirs may keep it from one that it waits for itself. What
// could do so is most often met with the socket plane, which makes several system calls for each frame.
//
// On that plane a node answers only while its daemon has the processor, and turns last a tick of the kernel at least,
// 4 ms on many. So at 1 ms a node may miss all its rounds while the two others have theirs: it has to come back.
func TestOneProcessor(t *testing.T) {
	for _, interval := range []time.Duration{10 * time.Millisecond, time.Millisecond} {
		t.Run(interval.String(), retryOnStall(func(t T) {
			// At 1 ms a node may be removed any number of times, and may fail its probation.
			r := build(t, cluster.Options{Nodes: 3, Interval: interval, Attach: "socket", NoQuarantine: interval == time.Millisecond})
			t.Cleanup(r.end)
			only := confined(t, filepath.Join(binaries, "rollcalld"))
			for _, n := range r.Nodes() {
				n.SetBinary(only)
			}
			r.must(r.Start(r.Names()...))
			r.first = r.agreed(r.Names()...)

			began := dataplane.Now()
			busy := exec.CommandContext(r.bounded(), confined(t, "/bin/sh"), "-c", "while :; do :; done")
			r.must(busy.Start())
			r.question(6 * time.Second)
			r.must(busy.Process.Kill())
			busy.Wait()
			if interval == time.Millisecond {
				r.agreed(r.Names()...)
				return
			}
			r.unchanged()
			r.nobodyRemoved(began)
		}))
	}
}

// confined is a command that runs the program at path on one processor, the first that this process may use. One in Go
// collects its garbage all the time.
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

// question asks every daemon for its status, one question after the other, and fails when one does not answer.
func (r *rig) question(during time.Duration) {
	r.Helper()
	ctx := r.bounded()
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
