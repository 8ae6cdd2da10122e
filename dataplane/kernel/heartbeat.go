package kernel

import (
	"cmp"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
)

// heartbeat builds the heartbeat of a place, if one is due or was requested. The returned header says whether there is
// one, and lists its recipients. The bytes are ready to send, and valid until the next operation.
func (c *opRunner) heartbeat(p rules.Place) ([]byte, opHeader, error) {
	clear(c.in[opHeaderLen:])
	back, err := c.run(c.tick, opHeartbeat, p, 2*wire.FrameLen)
	if err != nil {
		return nil, opHeader{}, fmt.Errorf("build a heartbeat: %w", err)
	}
	return c.result.frame[:], back, nil
}

// due returns when this thread must next send a heartbeat at any level.
func (k *Plane) due() rules.Time {
	at := rules.MaxTime
	for level := range k.pages.tallies {
		at = min(at, k.dueAt(level))
	}
	return at
}

// dueAt is rules.Tally.Due for a tally in the kernel. While the kernel's clock is ticking, only an explicitly requested
// heartbeat is due for this thread.
func (k *Plane) dueAt(level int) rules.Time {
	a := &k.pages.tallies[level].Asking
	switch {
	case atomic.LoadUint32(&a.Heartbeating) == 0:
		return rules.MaxTime
	case atomic.LoadUint32(&a.Requested) != 0:
		return 0
	case k.clock != nil && k.clock.ticking(k.Now()):
		return rules.MaxTime
	}
	return rules.Time(atomic.LoadUint64((*uint64)(&a.DueAt)))
}

// sendDueHeartbeats sends the heartbeats that are due.
func (k *Plane) sendDueHeartbeats(now rules.Time) {
	for level := range k.pages.tallies {
		if now >= k.dueAt(level) {
			k.heartbeat(rules.SeatAt(uint8(level)))
			k.startClockUpkeep()
		}
	}
}

// heartbeatNow sends a heartbeat that an operation has just requested. If the kernel's clock is ticking, it triggers an
// extra tick, because this thread would need one system call per member. If the tick does not send the heartbeat
// immediately, this thread does.
func (k *Plane) heartbeatNow(p rules.Place) {
	ordered := &k.pages.tallies[p.Level()].Asking.Requested
	if k.clock == nil || !k.clock.ticking(k.Now()) || k.clock.seed(immediateFrame) != nil || atomic.LoadUint32(ordered) != 0 {
		k.heartbeat(p)
		return
	}
	k.sendErrs[p.Level()] = nil
}

// heartbeat sends a heartbeat from this thread, if one is due or was requested.
func (k *Plane) heartbeat(p rules.Place) {
	signed, o, err := k.ops.heartbeat(p)
	k.pending[p] |= rules.Wake(o.wake)
	if o.sent != 0 {
		k.threadHeartbeats[p.Level()].Add(1)
		k.heartbeatCPU.Note()
		o.to.Clear(k.pages.registers[p].Slot) // The local register has already voted.
		err = k.sendHeartbeat(p, signed, o.to)
	}
	k.sendErrs[p.Level()] = err
}

// sendHeartbeat sends a signed heartbeat and its retries. Above level 0, it also delivers the heartbeat to this node's
// other register, and sends a separate frame to each seat.
func (k *Plane) sendHeartbeat(p rules.Place, signed []byte, to rules.Bitmap) error {
	tally := k.pages.tallies[p.Level()].Asking
	if p.Level() == 0 && tally.Doubtful.Empty() {
		return k.transport.Send(0, signed, to)
	}
	f, why := wire.ParseFrame(signed, k.opt.Keys)
	if why != rules.ReasonNone {
		return fmt.Errorf("send a heartbeat of level %d: the BPF program built an invalid frame: %v", p.Level(), why)
	}
	var errs []error
	for _, a := range plane.Parcels(&rules.Outgoing{Place: p, To: to, Frame: f}, k.pages.registers, &k.pages.members[p.Level()]) {
		errs = append(errs, k.send(p, &a))
	}
	return errors.Join(append(errs, plane.Retry(&k.transport, &tally, f, k.opt.Keys))...)
}

// Trouble implements Plane.
func (k *Plane) Trouble() error { return cmp.Or(k.sendErrs[:]...) }

// openPacer creates or adopts the kernel's clock, unless the options select the thread.
func (k *Plane) openPacer() error {
	if k.opt.Pacer == plane.PacerThread {
		k.report.Change(func(d *plane.Description) { d.Pacing.Refused = plane.ByConfiguration })
		return nil
	}
	err := k.checkSameIPVersion()
	if err == nil {
		k.clock, err = newClock(&k.objects, k.report.About.PinDir, k.firstRail().host.transports, k.opt.EtherType, k.opt.Interval)
	}
	k.reportClockError(err)
	if err != nil && k.opt.Pacer == plane.PacerKernel {
		return fmt.Errorf("pacer %s: %w", plane.PacerKernel, err)
	}
	return nil
}

// reportClockError records why the kernel's clock is not in use, or clears the reason if err is nil.
func (k *Plane) reportClockError(err error) {
	refused := ""
	if err != nil {
		refused = err.Error()
	}
	k.report.Change(func(d *plane.Description) { d.Pacing.Refused = refused })
}

// describePacing fills in the current pacer and its statistics.
func (k *Plane) describePacing(p *plane.Pacing) {
	p.Pacer, p.CPU = plane.PacerThread, k.heartbeatCPU.Last()
	for level := range k.pages.tallies {
		interval := k.heartbeatInterval(level)
		if interval == 0 {
			continue
		}
		l := plane.PacedLevel{Level: uint8(level), Interval: interval, Thread: k.threadHeartbeats[level].Load()}
		if k.clock != nil {
			l.Kernel = atomic.LoadUint64(&k.clock.pace.Heartbeats[level])
		}
		p.Levels = append(p.Levels, l)
	}
	if k.clock == nil {
		return
	}
	stats := k.clock.pace
	p.Ticking = len(p.Levels) > 0 && k.clock.ticking(plane.Now())
	switch {
	case p.Refused != "":
	// The thread sends the heartbeats meanwhile.
	case len(p.Levels) > 0 && !p.Ticking && atomic.LoadUint64(&stats.IntervalNS) != 0:
		p.Refused = "the kernel's clock is not ticking"
	default:
		p.Pacer, p.CPU = plane.PacerKernel, -1
		if atomic.LoadUint64(&stats.Ticks) > 0 {
			p.CPU = int(atomic.LoadUint32(&stats.CPU))
		}
	}
	p.Ticks = atomic.LoadUint64(&stats.Ticks)
	p.Interval, p.Lost = time.Duration(atomic.LoadUint64(&stats.IntervalNS)), k.clock.lost.Load()
	p.Late, p.Latest = time.Duration(atomic.LoadUint64(&stats.LateNS)), time.Duration(atomic.LoadUint64(&stats.LatestNS))
}

// heartbeatInterval returns the heartbeat interval of a level, or 0 if this node does not lead it.
func (k *Plane) heartbeatInterval(level int) time.Duration {
	a := &k.pages.tallies[level].Asking
	if atomic.LoadUint32(&a.Heartbeating) == 0 {
		return 0
	}
	return time.Duration(atomic.LoadUint32(&a.IntervalUS)) * time.Microsecond
}

// maintainClock keeps the clock running while this node leads, at the shortest interval of all its levels. If that
// fails, Wait sends the heartbeats, and the next call retries the clock.
func (k *Plane) maintainClock() {
	if k.clock == nil {
		k.removeUnusedClock()
		return
	}
	var shortest time.Duration
	for level := range rules.Levels {
		if i := k.heartbeatInterval(level); i > 0 && (shortest == 0 || i < shortest) {
			shortest = i
		}
	}
	if shortest == 0 {
		return
	}
	err := k.clock.set(shortest)
	if err == nil {
		err = k.runClock()
		k.alignClock()
	}
	if err != nil || k.clock.ticking(plane.Now()) {
		k.reportClockError(err)
	}
}

// removeUnusedClock removes the clock of an earlier daemon, which would keep sending heartbeats with that daemon's
// program and keys. Open leaves the clock running, because the thread sends no heartbeats before the first Wait.
func (k *Plane) removeUnusedClock() {
	if k.clockRemoved {
		return
	}
	err := removeClock(k.report.About.PinDir)
	k.clockRemoved = err == nil
	k.report.Warn("unused clock", err)
}
