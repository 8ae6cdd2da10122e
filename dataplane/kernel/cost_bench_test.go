package kernel

import (
	"runtime"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// threadTime returns the CPU time that the calling thread has used.
func threadTime(b *testing.B) time.Duration {
	var used unix.Timespec
	must.Do(b, unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &used))
	return time.Duration(used.Nano())
}

// BenchmarkKernelLoad measures the CPU time of loading the programs that a new node needs before it answers over TC,
// and of loading the leader's program.
func BenchmarkKernelLoad(b *testing.B) {
	planetest.NeedBPF(b)
	spec, err := builtInPrograms(withoutLineInfo(object), false)
	must.Do(b, err)
	maps, err := loadPrograms(withPrograms(spec), nil)
	must.Do(b, err)
	defer maps.Close()
	load := func(programs ...string) time.Duration {
		before := threadTime(b)
		coll, err := loadPrograms(withPrograms(spec, programs...), maps.Maps)
		must.Do(b, err)
		defer coll.Close()
		return threadTime(b) - before
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var follower, leader []time.Duration
	for b.Loop() {
		follower = append(follower, load(append(basePrograms(), hookTC.programs...)...))
		leader = append(leader, load(progTick))
	}
	report(b, follower, "follower")
	report(b, leader, "leader")
}

// BenchmarkKernelMember measures a member's TC programs for one heartbeat on a veth device, by the kernel's run time
// statistics. These exclude sending the reply, which happens after the programs return. A "cold" heartbeat follows a
// pause of 10 ms, as in a cluster. A "warm" one directly follows other heartbeats, so its code and data are cached.
func BenchmarkKernelMember(b *testing.B) {
	_, pair, roster := newPair(b, useTC)
	leader, member := pair[0], pair[1]
	member.awaitPrograms(b)
	stats, err := ebpf.EnableStats(unix.BPF_STATS_RUN_TIME)
	planetest.Need(b, "enable BPF statistics", err)
	defer stats.Close()
	runTime := func() time.Duration {
		s, err := member.programs.TCEntry.Stats() // This includes the targets of its tail calls.
		must.Do(b, err)
		return s.Runtime
	}
	round := uint64(0)
	heartbeat := func() time.Duration {
		round++
		request := heartbeatRequest(leader, roster, round)
		request.To = rules.Of(member.slot) // The leader's own vote would run similar code first.
		request.Frame.Ask.Committed, request.Frame.Ask.Heard1, request.Frame.Ask.Heard2 = 1, both, both
		before := runTime()
		must.Do(b, leader.Send([]rules.Outgoing{request}))
		for end := plane.Now().Add(testTimeout); member.Stats()[rules.ReasonHeartbeatTaken] < round; {
			if plane.Now() > end {
				b.Fatalf("heartbeat %d was not accepted: %v", round, planetest.Counted(member))
			}
		}
		return runTime() - before
	}
	var cold, warm []time.Duration
	for b.Loop() {
		time.Sleep(10 * time.Millisecond)
		cold = append(cold, heartbeat())
		heartbeat()
		heartbeat()
		warm = append(warm, heartbeat())
	}
	report(b, cold, "cold")
	report(b, warm, "warm")
}
