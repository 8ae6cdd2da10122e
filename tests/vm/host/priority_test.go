package host

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/testbridge"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/must"
)

// By default, a real-time job below priority 98 does not delay a view change.
func TestViewChangesUnderRealtimeJob(t *testing.T) {
	r := start(t, 3, "tc", `on_stale = "remove"`)
	victim := r.victim(false)
	r.job(testbridge.FIFO(97))
	if took, removed := r.crash(victim, 10*interval); !removed {
		t.Errorf("%s was not removed within %v", victim, took)
	}
}

// The daemon keeps answering, whatever priorities its threads get, while it collects garbage constantly.
func TestNoPrioritiesHangTheDaemon(t *testing.T) {
	t.Setenv("GOGC", "1")
	t.Setenv("GOMAXPROCS", "2") // This is what the runtime chooses if a job occupies the second of two CPUs.
	r := start(t, 1, "socket", "")
	withoutThrottling(t)
	n := r.Nodes()[0]
	for _, c := range []struct {
		all  testbridge.Policy
		main uint32 // the real-time priority of the main thread
	}{{testbridge.RoundRobin(50), 51}, {testbridge.RoundRobin(50), 49}, {testbridge.Nice(-20), 51}, {testbridge.FIFO(50), 50}} {
		must.Do(t, c.all.ApplyToPID(n.PID()))
		must.Do(t, unix.SchedSetAttr(n.PID(), &unix.SchedAttr{Size: unix.SizeofSchedAttr, Policy: unix.SCHED_FIFO, Priority: c.main}, 0))
		for i := range 40 {
			if _, err := n.Client().Status(labtest.Within(r, time.Second)); err != nil {
				t.Fatalf("with the main thread at %d and the others at %v, request %d: %v", c.main, c.all, i, err)
			}
		}
	}
}

// A daemon that never gets to sleep gives up its real-time priority, and so cannot starve its host.
func TestBusyDaemonGivesUpRealtime(t *testing.T) {
	r := start(t, 1, "socket", "")
	withoutThrottling(t)
	time.Sleep(70 * time.Second) // The limit is longer during the daemon's first minute.
	var clients sync.WaitGroup
	ctx := labtest.Within(r, timeout)
	for range 8 {
		clients.Go(func() {
			for client := r.Nodes()[0].Client(); ; {
				if s, err := client.Status(ctx); err != nil || !s.Realtime {
					return
				}
			}
		})
	}
	clients.Wait()
	r.awaitWarning("kept a CPU busy")
}

// The guest's kernel is older than 6.5.
func TestKsoftirqdIsWatched(t *testing.T) {
	r := start(t, 1, "socket", "")
	out, err := exec.Command("pidof", "ksoftirqd/0").Output()
	must.Do(t, err)
	thread, err := strconv.Atoi(strings.TrimSpace(string(out)))
	must.Do(t, err)
	must.Do(t, testbridge.FIFO(2).ApplyToPID(thread))
	r.awaitWarning("lowered ksoftirqd to priority 2")
	if now, err := unix.SchedGetAttr(thread, 0); err != nil || now.Priority != 99 {
		t.Errorf("ksoftirqd has %+v: %v", now, err)
	}
}

// BenchmarkViewChange measures the time from disconnecting a node until the last of three survivors has installed the
// view without it. A removal that takes longer than the limit counts as the limit, and as undecided.
func BenchmarkViewChange(b *testing.B) {
	const limit = 5 * time.Second
	nice := filepath.Join(b.TempDir(), "rollcalld")
	must.Do(b, os.WriteFile(nice, []byte("#!/bin/sh\necho -20 >/proc/self/autogroup\nrenice -20 $$\nexec rollcalld \"$@\"\n"), 0o755))
	for _, daemon := range []struct{ name, setting, path string }{
		{"nice-20", "priority = 0", nice}, {"rr50", "priority = 50", ""}, {"rr98", "", ""},
	} {
		b.Run(daemon.name, func(b *testing.B) {
			r := start(b, 4, "tc", daemon.setting, daemon.path)
			for _, job := range []struct {
				name   string
				policy testbridge.Policy
				count  int
			}{
				{"idle", testbridge.Nice(0), 0}, {"ordinary", testbridge.Nice(0), 4},
				{"fifo10", testbridge.FIFO(10), 1}, {"fifo60", testbridge.FIFO(60), 1},
			} {
				for _, victim := range []string{"member", "leader"} {
					b.Run(fmt.Sprint(job.name, "/", victim), func(b *testing.B) {
						var sum, undecided float64
						for b.Loop() {
							took, removed := r.crashUnderJobs(r.victim(victim == "leader"), job.policy, job.count, limit)
							if sum += took.Seconds(); !removed {
								undecided++
							}
						}
						b.ReportMetric(0, "ns/op")
						b.ReportMetric(sum/float64(b.N), "mean-s")
						b.ReportMetric(undecided, "undecided")
					})
				}
			}
		})
	}
}

// crashUnderJobs is like crash, but starts jobs first, and reconnects the victim afterwards.
func (r *rig) crashUnderJobs(victim string, policy testbridge.Policy, jobs int, limit time.Duration) (time.Duration, bool) {
	var stops []func()
	for range jobs {
		stops = append(stops, r.job(policy))
	}
	time.Sleep(rand.N(time.Second)) // The kernel throttles real-time jobs once a second.
	took, removed := r.crash(victim, limit)
	for _, stop := range stops {
		stop()
	}
	must.Do(r, r.Heal(victim))
	r.settled()
	return took, removed
}
