package kernel

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// twoCPUs returns two CPUs that the test may use, and pins the calling thread to the first.
func twoCPUs(t *testing.T) (own, other int) {
	t.Helper()
	var allowed unix.CPUSet
	must.Do(t, unix.SchedGetaffinity(0, &allowed))
	if allowed.Count() < 2 {
		t.Skip("the test needs two CPUs")
	}
	own = pinToCPU(t, 0)
	for other = own + 1; !allowed.IsSet(other); {
		other++
	}
	return own, other
}

func cpuSet(cpu int) (set unix.CPUSet) {
	set.Set(cpu)
	return set
}

// restartOn replaces the node's data plane with one that is confined to a CPU.
func (s *testNode) restartOn(t *testing.T, cpu int) {
	t.Helper()
	opt := s.opt
	opt.CPUs = cpuSet(cpu)
	must.Do(t, s.Close())
	s.Plane = openKernel(t, opt)
}

// awaitTicksOn waits until the clock has stayed on a CPU for 20 ticks without help from the daemon.
func (s *testNode) awaitTicksOn(t *testing.T, cpu int) {
	t.Helper()
	from := s.Describe().Pacing.Ticks
	eventually(t, fmt.Sprint("the clock stays on CPU ", cpu), func() bool {
		p := s.Describe().Pacing
		if !p.Ticking || p.CPU != cpu {
			s.Stamp(0)
			from = p.Ticks
		}
		return p.Ticks >= from+20
	})
	t.Logf("the clock is on CPU %d after %d attempts to move it", cpu, s.clockMoves)
}

// TestClockTicksOnAllowedCPU checks that a new clock and an adopted one tick on the configured CPU, wherever the
// calling thread runs.
func TestClockTicksOnAllowedCPU(t *testing.T) {
	w, pair, roster := newPair(t, useTC)
	w.Enter(t, 0)
	own, other := twoCPUs(t)
	leader, c := pair[0], clockHeartbeats(roster)
	c.Heartbeats.Rounds, c.Heartbeats.IntervalUS = 60, 20_000
	leader.opt.CPUs = cpuSet(other)
	must.Do(t, leader.Apply(c))
	eventually(t, "the clock ticks", func() bool { return leader.Describe().Pacing.Ticks > 0 })
	if cpu := leader.Describe().Pacing.CPU; cpu != other {
		t.Fatalf("the clock started on CPU %d, want %d", cpu, other)
	}
	for _, cpu := range []int{own, other} {
		leader.restartOn(t, cpu)
		leader.awaitTicksOn(t, cpu)
	}
	var after unix.CPUSet
	if must.Do(t, unix.SchedGetaffinity(0, &after)); after != cpuSet(own) {
		t.Error("the thread's affinity was not restored")
	}
}

// TestUnusableCPUsAreReported checks that the clock runs, with warnings, if none of the configured CPUs exists.
func TestUnusableCPUsAreReported(t *testing.T) {
	const missing = 1023
	w, pair, roster := newPair(t, func(end int, o *plane.Options) {
		useTC(end, o)
		o.CPUs = cpuSet(missing)
	})
	w.Enter(t, 0)
	leader, c := pair[0], clockHeartbeats(roster)
	c.Heartbeats.Rounds = 60
	must.Do(t, leader.Apply(c))
	eventually(t, "the clock ticks, with warnings about the affinity and the clock", func() bool {
		leader.Stamp(0)
		d := leader.Describe()
		return d.Pacing.Ticking && len(d.Warnings) == 2
	})
}

// TestSilenceTimerRunsOnAllowedCPU looks up in the kernel's list of timers on which CPU the callback has restarted the
// silence timer. It recognizes the timer by an unusual timeout.
func TestSilenceTimerRunsOnAllowedCPU(t *testing.T) {
	w, pair, roster := newPair(t, useTC)
	w.Enter(t, 0)
	heartbeat := heartbeatRequest(pair[0], roster, 1)
	heartbeat.Frame.Ask.IntervalUS = uint32(1000+os.Getpid()%1000) * 1e6
	var now unix.Timespec
	must.Do(t, unix.ClockGettime(unix.CLOCK_MONOTONIC, &now))
	must.Do(t, pair[0].Send([]rules.Outgoing{{To: rules.Of(1), Frame: heartbeat.Frame}}))
	follower, r := pair[1], &rules.Register{}
	eventually(t, "the heartbeat arrives", func() bool {
		r, _ = follower.state(both)
		return r.HeartbeatAt != 0
	})
	expiry := time.Duration(now.Nano()) + r.SilentAfter()

	w.Enter(t, 1)
	own, other := twoCPUs(t)
	for _, cpu := range []int{other, own} {
		follower.restartOn(t, cpu)
		eventually(t, fmt.Sprint("the timer is on CPU ", cpu), func() bool {
			follower.Stamp(0)
			return cpuOfBPFTimer(t, expiry, expiry+testTimeout) == cpu
		})
	}
}

// cpuOfBPFTimer returns the CPU of a BPF timer that expires between two times of CLOCK_MONOTONIC, or -1.
func cpuOfBPFTimer(t *testing.T, from, to time.Duration) int {
	t.Helper()
	list, err := os.ReadFile("/proc/timer_list")
	planetest.Need(t, "list the kernel's timers", err)
	cpu, previous := -1, ""
	for line := range strings.Lines(string(list)) {
		var at time.Duration
		fmt.Sscanf(line, "cpu: %d", &cpu)
		fmt.Sscanf(line, " # expires at %d", &at)
		if strings.Contains(previous, "bpf_timer_cb") && from <= at && at <= to {
			return cpu
		}
		previous = line
	}
	return -1
}
