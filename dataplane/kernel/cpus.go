package kernel

import (
	"fmt"
	"runtime"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"rollcall/dataplane/plane"
)

// The clock and the silence timers stay on the CPU on which they were started. To keep them on Options.CPUs, the data
// plane starts them there. It restarts adopted timers, and moves a clock that ticks elsewhere.

// maxClockMoves limits the consecutive attempts to move the clock, because each one may delay a heartbeat by part of an
// interval. An attempt fails if the clock ticks at the same moment.
const maxClockMoves = 10

// onAllowedCPU calls start on one of Options.CPUs. If the thread may not run there, onAllowedCPU calls start anyway and
// warns, because the node depends on its timers.
func (k *Plane) onAllowedCPU(start func()) {
	if k.opt.CPUs.Count() == 0 {
		start()
		return
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	restore, err := confineThread(&k.opt.CPUs)
	start()
	if err == nil {
		err = restore()
	}
	if err != nil {
		err = fmt.Errorf(
			"heartbeat timers may interrupt jobs: failed to set a thread's CPU affinity: %w; set cpus to CPUs that are online and in the daemon's cpuset",
			err)
	}
	k.report.Warn("cpus of the timers", err)
}

// confineThread restricts the calling thread to the given CPUs, and returns a function that undoes that.
func confineThread(cpus *unix.CPUSet) (restore func() error, err error) {
	var before unix.CPUSet
	if err := unix.SchedGetaffinity(0, &before); err != nil {
		return nil, err
	}
	if before == *cpus {
		return func() error { return nil }, nil
	}
	return func() error { return unix.SchedSetaffinity(0, &before) }, unix.SchedSetaffinity(0, cpus)
}

// runClock starts or repairs the clock on an allowed CPU, and moves it there if it ticks elsewhere.
func (k *Plane) runClock() (err error) {
	c, now := k.clock, plane.Now()
	if !c.settled(now) {
		return nil
	}
	if !c.complete(now) {
		k.onAllowedCPU(func() { err = c.run(now) })
		return err
	}
	var misplaced error
	switch cpu := int(atomic.LoadUint32(&c.pace.CPU)); {
	case k.opt.CPUs.Count() == 0 || k.opt.CPUs.IsSet(cpu):
		k.clockMoves = 0
	case k.clockMoves < maxClockMoves:
		k.clockMoves++
		k.onAllowedCPU(func() { err = c.move(now) })
	default:
		misplaced = fmt.Errorf(
			"the heartbeat clock ticks on CPU %d, which is not in cpus, and may interrupt jobs there; write 0 to /sys/class/net/%s/queues/rx-*/rps_cpus",
			cpu, c.tick)
	}
	k.report.Warn("cpus of the clock", misplaced)
	return err
}
