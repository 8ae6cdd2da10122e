package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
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
			only := confined(t, labtest.Command("rollcalld"))
			for _, n := range r.Nodes() {
				n.SetBinary(only)
			}
			r.startAll()

			began := plane.Now()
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

// TestLargeRequestsDelayNoHeartbeat sends concurrent requests for the largest view to a socket daemon that has one CPU.
// Go's monitor thread cannot preempt a request there until the time slice ends. The daemon runs under SCHED_FIFO, whose
// slice never ends, because these tests shorten the slice of SCHED_RR.
func TestLargeRequestsDelayNoHeartbeat(t *testing.T) {
	retryOnStall(testLargeRequestsDelayNoHeartbeat)(t)
}

func testLargeRequestsDelayNoHeartbeat(t T) {
	const groups, clients = 248, 16
	r := build(t, cluster.Options{Groups: 2, PerGroup: 3, Interval: 100 * time.Millisecond, Attach: "socket"})
	n, inventory := r.Nodes()[2], ""
	for g := 2; g < groups; g++ {
		inventory += fmt.Sprintf("[[group]]\nid = %d\nnodes = \"r%[1]dn[001-256]\"\n", g)
	}
	r.rewrite(n, `\A((?s).*)\z`, "priority = 0\n${1}"+inventory)
	script := filepath.Join(t.TempDir(), "rollcalld")
	r.must(os.WriteFile(script, fmt.Appendf(nil, "#!/bin/sh\nexec chrt -f 90 taskset -c %d %s \"$@\"\n", firstCPU(t), n.Binary()), 0o755))
	n.SetBinary(script)
	r.must(r.Start(n.Name))
	r.must(r.WaitForAPI(r.waitContext(), n.Name))
	r.must(r.Start(r.without(n.Name)...))
	others := r.without(n.Name)
	r.until("all nodes have joined", others, func(s cluster.NodeState) bool {
		return s.View != nil && !slices.ContainsFunc(r.Names(), func(name string) bool { return state(s.View, name) != "alive" })
	})

	began, ctx, errs := plane.Now(), r.waitContext(), make([]error, clients)
	var requests sync.WaitGroup
	for i := range clients {
		requests.Go(func() { _, errs[i] = n.Client().View(ctx) })
	}
	requests.Wait()
	r.must(errors.Join(errs...))
	r.checkNoRemovals(began)
}

// firstCPU returns the first CPU that this process may use.
func firstCPU(t T) (cpu int) {
	t.Helper()
	var may unix.CPUSet
	if err := unix.SchedGetaffinity(0, &may); err != nil {
		t.Fatal(err)
	}
	for !may.IsSet(cpu) {
		cpu++
	}
	return cpu
}

// confined returns a script that runs a program on the first CPU that this process may use. It also sets GOGC=1, so
// that a Go program collects garbage constantly.
func confined(t T, path string) string {
	t.Helper()
	script := filepath.Join(t.TempDir(), filepath.Base(path))
	if err := os.WriteFile(script, fmt.Appendf(nil, "#!/bin/sh\nGOGC=1 exec taskset -c %d %s \"$@\"\n", firstCPU(t), path), 0o755); err != nil {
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
