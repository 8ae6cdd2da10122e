package kernel

import (
	"bytes"
	"cmp"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

const clockInterval = 5 * time.Millisecond

// clockHeartbeats returns an operation that starts heartbeats for a committed view.
func clockHeartbeats(roster *rules.Roster) rules.Operation {
	c := heartbeatOperation(roster, both)
	c.Heartbeats.Committed, c.Heartbeats.IntervalUS = 1, uint32(clockInterval/time.Microsecond)
	return c
}

// newTestClock starts the clock of a leader.
func newTestClock(t *testing.T) (*testNode, *clock) {
	t.Helper()
	w, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach, o.Pacer = plane.AttachTC, plane.PacerKernel })
	w.Enter(t, 0)
	leader := pair[0]
	must.Do(t, leader.Apply(clockHeartbeats(roster)))
	leader.awaitWorker()
	return leader, leader.clock
}

// awaitTicks runs the clock for n more ticks, and returns how long that took.
func (c *clock) awaitTicks(t *testing.T, n uint64) time.Duration {
	t.Helper()
	start := plane.Now()
	for from := c.pace.Ticks; c.pace.Ticks < from+n; {
		must.Do(t, c.run(plane.Now()))
		if plane.Now().Since(start) > 20*time.Second {
			t.Fatalf("only %d of %d ticks: %+v", c.pace.Ticks-from, n, *c.pace)
		}
		time.Sleep(clockInterval)
	}
	return plane.Now().Since(start)
}

// TestClockTicksOncePerInterval checks that the clock uses both frames and never ticks faster than its interval.
func TestClockTicksOncePerInterval(t *testing.T) {
	_, c := newTestClock(t)
	for _, name := range []string{c.tick, c.wait} {
		if l, err := c.findDevice(name); err != nil || l.Attrs().TxQLen == 0 {
			t.Errorf("%s has a queue length of 0, for which the kernel logs a warning: %v", name, err)
		}
	}
	c.awaitTicks(t, 2)
	before := *c.pace
	took := c.awaitTicks(t, 100)
	if n := c.pace.Ticks - before.Ticks; time.Duration(n-1)*clockInterval*9/10 > took {
		t.Errorf("%d ticks in %v", n, took)
	}
	for i, at := range c.pace.FrameAt {
		if c.pace.TickAt.Since(at) > 4*clockInterval && at.Since(before.TickAt) < 50*clockInterval {
			t.Errorf("frame %d last ticked at %d, but the clock last ticked at %d", i, at, c.pace.TickAt)
		}
	}
	if !c.ticking(c.pace.TickAt) {
		t.Errorf("pace: %+v", *c.pace)
	}
}

// interceptTicks runs code on every packet that arrives at the clock's device, before rc_tick. R1 holds the context.
func (c *clock) interceptTicks(t *testing.T, code ...asm.Instruction) {
	t.Helper()
	p, err := ebpf.NewProgram(&ebpf.ProgramSpec{
		Type: ebpf.SchedCLS, License: "Dual BSD/GPL", Instructions: append(code, asm.Mov.Imm(asm.R0, -1), asm.Return()),
	})
	must.Do(t, err)
	defer p.Close()
	// Among the filters of one priority, the newest runs first.
	must.Do(t, ReplaceFilter(linkOf(t, c.tick).Attrs().Index, netlink.HANDLE_MIN_INGRESS, clockFilter+1, p, "test"))
}

// clearMetadata makes the clock's veth clear the mark, the priority and the control block of every packet.
func (c *clock) clearMetadata(t *testing.T) {
	t.Helper()
	code := []asm.Instruction{asm.Mov.Imm(asm.R0, 0)}
	for _, offset := range []int16{8, 32, 48, 52, 56, 60, 64} { // in struct __sk_buff
		code = append(code, asm.StoreMem(asm.R1, offset, asm.R0, asm.Word))
	}
	c.interceptTicks(t, code...)
}

// checkKeepsTicking checks that both frames keep circulating without any help from the daemon.
func (c *clock) checkKeepsTicking(t *testing.T) {
	t.Helper()
	began, strange := plane.Now(), c.pace.Strange
	for from := c.pace.Ticks; c.pace.Ticks < from+20; time.Sleep(clockInterval) {
		if c.pace.Strange != strange || plane.Now().Since(began) > testTimeout {
			t.Fatalf("the clock lost a frame after %d ticks: %+v", c.pace.Ticks-from, *c.pace)
		}
	}
}

// TestClockNeedsNoMetadata checks that regular and immediate ticks work if the veth clears metadata, as in RHEL 8.
func TestClockNeedsNoMetadata(t *testing.T) {
	leader, c := newTestClock(t)
	c.awaitTicks(t, 3)
	c.clearMetadata(t)
	must.Do(t, c.seed(immediateFrame))
	c.checkKeepsTicking(t)
	if c.pace.Strange != 0 || leader.clock.pace.Heartbeats[0] == 0 {
		t.Errorf("pace: %+v", *c.pace)
	}
}

// TestThreadPacerRemovesOldClock restarts a leader with pacer thread. The old clock must cover the restart, and must
// then be removed, because it holds the old program and keys.
func TestThreadPacerRemovesOldClock(t *testing.T) {
	leader, c := newTestClock(t)
	c.awaitTicks(t, 3)
	opt := leader.opt
	must.Do(t, leader.Close())
	opt.Pacer = plane.PacerThread
	leader.Plane = openKernel(t, opt)
	linkOf(t, c.tick)
	leader.Stamp(0)
	if _, err := netlink.LinkByName(c.tick); !errors.As(err, &netlink.LinkNotFoundError{}) {
		t.Errorf("looking up the old clock %s: got error %v, want that it does not exist", c.tick, err)
	}
}

// TestClockIsRepaired checks that the clock recovers from the removal of any of its parts.
func TestClockIsRepaired(t *testing.T) {
	for name, damage := range map[string]func(t *testing.T, c *clock){
		"frames": func(t *testing.T, c *clock) { // Replacing the queue drops the frames.
			bucket := c.bucket(t)
			must.Do(t, netlink.QdiscDel(bucket))
			must.Do(t, netlink.QdiscAdd(bucket))
		},
		"queue": func(t *testing.T, c *clock) {
			must.Do(t, netlink.QdiscDel(c.bucket(t)))
		},
		"other queue": func(t *testing.T, c *clock) {
			bucket := c.bucket(t)
			must.Do(t, netlink.QdiscDel(bucket))
			must.Do(t, netlink.QdiscAdd(&netlink.GenericQdisc{QdiscAttrs: bucket.QdiscAttrs, QdiscType: "pfifo"}))
		},
		"filter": func(t *testing.T, c *clock) {
			must.Do(t, netlink.QdiscDel(clsact(linkOf(t, c.tick).Attrs().Index)))
		},
		"link": func(t *testing.T, c *clock) {
			must.Do(t, netlink.LinkSetDown(linkOf(t, c.wait)))
		},
		"pair": func(t *testing.T, c *clock) {
			must.Do(t, netlink.LinkDel(linkOf(t, c.wait)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, c := newTestClock(t)
			c.awaitTicks(t, 3)
			damage(t, c)
			c.awaitTicks(t, 20)
			if !c.ticking(c.pace.TickAt) {
				t.Errorf("pace: %+v", *c.pace)
			}
		})
	}
}

// TestClockStopsWithoutQueue checks that frames do not circulate endlessly if the token bucket is missing.
func TestClockStopsWithoutQueue(t *testing.T) {
	_, c := newTestClock(t)
	c.awaitTicks(t, 3)
	must.Do(t, netlink.QdiscDel(c.bucket(t)))
	for i := range clockFrames {
		must.Do(t, c.seed(i))
	}
	time.Sleep(10 * clockInterval)
	before := *c.pace
	time.Sleep(10 * clockInterval)
	if *c.pace != before {
		t.Errorf("the clock is still running: %+v, was %+v", *c.pace, before)
	}
}

// TestClockRunsOnlyWhileLeading checks that the clock stops when the node stops leading, and can be restarted.
func TestClockRunsOnlyWhileLeading(t *testing.T) {
	leader, c := newTestClock(t)
	c.awaitTicks(t, 3)
	must.Do(t, leader.Apply(rules.Operation{Kind: rules.OperationAsk}))
	for c.pace.FrameAt != [clockFrames]rules.Time{} {
		if c.pace.Ticks > 1000 {
			t.Fatalf("the clock is still running: %+v", *c.pace)
		}
		time.Sleep(clockInterval)
	}
	must.Do(t, leader.Apply(clockHeartbeats(leader.roster)))
	leader.awaitWorker()
	c.awaitTicks(t, 3)
}

// TestRunningClockIsAdopted adopts a clock while it ticks, and changes its interval.
func TestRunningClockIsAdopted(t *testing.T) {
	leader, c := newTestClock(t)
	c.awaitTicks(t, 3)
	next, err := newClock(&leader.objects, leader.report.About.PinDir, leader.rails[0].host.transports, leader.opt.EtherType, clockInterval)
	must.Do(t, err)
	defer next.close()
	if !next.ticking(plane.Now()) {
		t.Errorf("the adopted clock is not ticking: %+v", *next.pace)
	}
	must.Do(t, next.set(2*clockInterval))
	next.awaitTicks(t, 3)
	from := next.pace.Ticks
	if took := next.awaitTicks(t, 30); took < time.Duration(next.pace.Ticks-from-1)*2*clockInterval*9/10 {
		t.Errorf("%d ticks in %v", next.pace.Ticks-from, took)
	}
}

// TestClockLeavesForeignDevice checks that a foreign device with the clock's name is neither used nor deleted.
func TestClockLeavesForeignDevice(t *testing.T) {
	_, pair, _ := newPair(t, func(_ int, o *plane.Options) { o.Attach, o.Pacer = plane.AttachTC, plane.PacerKernel })
	s := pair[1]
	s.awaitPrograms(t)
	tick, _ := clockNames(s.opt.Cluster)
	must.Do(t, removeClock(s.report.About.PinDir))
	must.Do(t, netlink.LinkAdd(&netlink.Veth{Name: tick, PeerName: "other"}))
	must.Do(t, netlink.LinkSetAlias(linkOf(t, tick), "foreign"))
	_, err := newClock(&s.objects, s.report.About.PinDir, s.rails[0].host.transports, s.opt.EtherType, clockInterval)
	if err == nil || !strings.Contains(err.Error(), tick+" does not belong to Rollcall") {
		t.Errorf("creating the clock on a foreign device: got error %v", err)
	}
	must.Do(t, removeClock(s.report.About.PinDir))
	linkOf(t, tick)
}

// TestDetachRemovesClock checks that Detach leaves no clock device behind.
func TestDetachRemovesClock(t *testing.T) {
	leader, c := newTestClock(t)
	c.awaitTicks(t, 3)
	must.Do(t, leader.Close())
	must.Do(t, Detach(leader.opt.PinDir, leader.opt.Cluster))
	links, err := netlink.LinkList()
	must.Do(t, err)
	for _, l := range links {
		if strings.HasPrefix(l.Attrs().Name, "rc-") {
			t.Errorf("device %s still exists", l.Attrs().Name)
		}
	}
}

// bucket returns the clock's token bucket.
func (c *clock) bucket(t *testing.T) *netlink.Tbf {
	t.Helper()
	list, err := netlink.QdiscList(linkOf(t, c.wait))
	must.Do(t, err)
	for _, q := range list {
		if b, ok := q.(*netlink.Tbf); ok {
			return b
		}
	}
	t.Fatalf("%s has no token bucket: %v", c.wait, list)
	return nil
}

// TestLostClockFramesAreReplaced drops both clock frames, which stops the heartbeats. The leader's own silence timer
// must then wake the daemon, which has no deadline. The thread must send the overdue heartbeat, and Stamp must restart
// the clock and count the lost frames.
func TestLostClockFramesAreReplaced(t *testing.T) {
	// The thread also sends an overdue heartbeat if a notification wakes it, and then no silence occurs.
	must.Retry(t, func() (reason string) {
		t.Run("attempt", func(t *testing.T) {
			if wasRestarted := loseClockFrames(t); wasRestarted {
				reason = "the clock restarted without a silence"
			}
		})
		return reason
	})
}

// loseClockFrames is one attempt of TestLostClockFramesAreReplaced. It returns true if the clock kept ticking or
// restarted before the silence timer was due, so that the attempt proves nothing.
func loseClockFrames(t *testing.T) (wasRestarted bool) {
	w, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach, o.Pacer = plane.AttachTC, plane.PacerKernel })
	w.Enter(t, 0)
	leader, c := pair[0], clockHeartbeats(roster)
	interval := 60 * clockInterval // long enough for a busy daemon to fall asleep before the loss shows
	c.Heartbeats.IntervalUS = uint32(interval / time.Microsecond)
	leader.Stamp(0)
	must.Do(t, leader.Apply(c))
	leader.awaitWorker()
	leader.startPendingTimers()
	leader.clock.awaitTicks(t, 3)
	for wakes := (plane.Wakes{1}); wakes.Any(); { // Discard the wakes from starting up.
		var err error
		if wakes, err = leader.Wait(plane.Now()); err != nil {
			t.Fatal(err)
		}
		leader.Stamp(0)
	}
	leader.awaitWorker()
	if lost := leader.Describe().Pacing.Lost; lost != 0 {
		t.Fatalf("%d clock frames were lost before the test dropped any", lost)
	}

	bucket := leader.clock.bucket(t) // Replacing the queue drops the frames.
	must.Do(t, netlink.QdiscDel(bucket))
	must.Do(t, netlink.QdiscAdd(bucket))
	last, _ := leader.state(rules.Bitmap{})
	ticks, deadline := leader.clock.pace.Ticks, plane.Now().Add(testTimeout)
	wakes, err := leader.Wait(deadline)
	for err == nil && wakes[0]&rules.WakeSilent == 0 && plane.Now() < deadline {
		wakes, err = leader.Wait(deadline) // Do not call Stamp, which would restart the clock.
	}
	if err == nil && wakes[0]&rules.WakeSilent == 0 && leader.clock.pace.Ticks >= ticks+5 {
		return true
	}
	if silent := plane.Now().Since(last.HeartbeatAt); err != nil || wakes[0]&rules.WakeSilent == 0 || silent < 3*interval {
		t.Fatalf("woken by %v %v after the clock's last heartbeat, want %v after ceil(k/2) intervals: %v; pace %+v",
			wakes, silent, rules.WakeSilent, err, *leader.clock.pace)
	}
	if r, _ := leader.state(rules.Bitmap{}); r.HeartbeatRound == last.HeartbeatRound {
		t.Error("the thread sent no heartbeat while the clock was stopped")
	}
	for { // Wait until both frames are replaced. The second loss is detected later.
		leader.Stamp(0)
		d := leader.Describe().Pacing
		if leader.clock.pace.Ticks >= ticks+5 && d.Lost == clockFrames && d.Ticking && d.Pacer == plane.PacerKernel {
			return false
		}
		if plane.Now() > deadline || d.Lost > clockFrames {
			t.Fatalf("the clock did not recover: %+v; pace %+v", d, *leader.clock.pace)
		}
		if _, err := leader.Wait(plane.Now().Add(interval)); err != nil {
			t.Fatal(err)
		}
	}
}

// TestKernelSendsHeartbeats checks that the kernel sends heartbeats and counts replies while the daemon is idle, and
// stops when the daemon has been silent for too long.
func TestKernelSendsHeartbeats(t *testing.T) {
	for i, transport := range []string{"udp4", "udp6", plane.TransportEther} {
		t.Run(transport, func(t *testing.T) {
			w, pair, roster := newPair(t, func(end int, o *plane.Options) {
				useTransport(transport, end, o)
				o.Pacer = plane.PacerKernel
			})
			w.Enter(t, 0)
			cpu := pinToCPU(t, i)
			leader, member := pair[0], pair[1]
			leader.opt.CPUs = cpuSet(cpu)
			c := heartbeatOperation(roster, both)
			c.Heartbeats.Committed = 1
			c.Heartbeats.IntervalUS, c.Heartbeats.GraceNS = uint32(clockInterval/time.Microsecond), uint64(time.Second)
			must.Do(t, leader.awaitTick()) // A slow verifier would otherwise use up the grace period.
			leader.Stamp(0)
			must.Do(t, leader.Apply(c))
			at := func() (uint64, uint64) {
				_, tally := leader.state(both)
				r, _ := member.state(both)
				return tally.QuorumAt, r.HeartbeatRound
			}
			for quorum, round := at(); quorum < 40 || round < 40; quorum, round = at() {
				if _, tally := leader.state(both); tally.Heartbeating == 0 || plane.Now().Since(tally.CountedAt) > 10*time.Second {
					t.Fatalf("quorum at round %d, member at round %d; %+v; member %v", quorum, round, *leader.clock.pace, planetest.Counted(member))
				}
				time.Sleep(clockInterval)
			}
			d := leader.Describe()
			if d.Pacing.Pacer != plane.PacerKernel || !d.Pacing.Ticking || d.Pacing.Interval != clockInterval || d.Pacing.CPU != cpu {
				t.Errorf("clock started on CPU %d: unexpected pacing %+v", cpu, d.Pacing)
			}
			if p := leader.clock.pace; p.Heartbeats[0] == 0 || p.Unsent != 0 || p.Strange != 0 {
				t.Errorf("pace: %+v", *p)
			}
			if at := leader.due(); at != rules.MaxTime {
				t.Errorf("the thread also has a heartbeat due at %d", at)
			}
			leader.requestHeartbeatByClock(t, c)
			leader.waitFor(t, rules.WakeRounds) // The test does not call Stamp, so the grace period expires.
			if _, tally := leader.state(both); tally.Heartbeating != 0 {
				t.Error("heartbeats continue after the daemon's grace period")
			}
			for leader.clock.ticking(plane.Now()) {
				time.Sleep(clockInterval)
			}
		})
	}
}

// requestHeartbeatByClock checks that an immediate heartbeat is sent by the clock and not by the thread. It tries
// several times, because the clock may be late.
func (s *testNode) requestHeartbeatByClock(t *testing.T, c rules.Operation) {
	t.Helper()
	c.Now = 1
	for range 10 {
		_, before := s.state(both)
		byThread := s.threadHeartbeats[0].Load()
		must.Do(t, s.Apply(c))
		if _, after := s.state(both); after.Requested != 0 || after.Round == before.Round {
			t.Fatalf("after requesting a heartbeat in round %d, the round is %d and Ordered is %d", before.Round, after.Round, after.Requested)
		}
		if s.threadHeartbeats[0].Load() == byThread {
			return
		}
	}
	if !*vendorKernel { // RHEL 8 runs the extra tick only after the system call, so heartbeatNow falls back to the thread.
		t.Error("the thread sent every requested heartbeat")
	}
}

// pinToCPU pins this thread to one of its allowed CPUs, selected by turn, and returns that CPU. The clock ticks on the
// CPU where it was started.
func pinToCPU(t *testing.T, turn int) (cpu int) {
	t.Helper()
	var allowed, one unix.CPUSet
	must.Do(t, unix.SchedGetaffinity(0, &allowed))
	for left := turn % allowed.Count(); left > 0 || !allowed.IsSet(cpu); cpu++ {
		if allowed.IsSet(cpu) {
			left--
		}
	}
	one.Set(cpu)
	must.Do(t, unix.SchedSetaffinity(0, &one))
	t.Cleanup(func() {
		if err := unix.SchedSetaffinity(0, &allowed); err != nil {
			t.Error(err)
		}
	})
	return cpu
}

// joinUpperLevel puts a pair of hosts into a group at level 1. Host i leads group i, so it has slot i, and it also
// holds seat i. more lists further roster entries. It returns the operation that makes the first seat's host send
// heartbeats.
func (pair nodePair) joinUpperLevel(t *testing.T, roster *rules.Roster, more ...rules.Entry) rules.Operation {
	t.Helper()
	upper := &rules.Roster{}
	for _, p := range []rules.Place{planetest.LeaderPlace, planetest.SeatPlace} {
		for i, s := range pair {
			var r rules.Register
			s.Snapshot(p, &r, nil, rules.Bitmap{})
			seat := roster.Entries[i]
			seat.Slot, seat.Incarnation = slotAbove(p, i), r.Incarnation
			upper.Entries = append(upper.Entries, seat)
		}
	}
	var all rules.Bitmap
	for _, seat := range more {
		upper = upper.With(seat)
		all.Set(seat.Slot)
	}
	for i, s := range pair {
		for _, p := range []rules.Place{planetest.LeaderPlace, planetest.SeatPlace} {
			all.Set(slotAbove(p, i))
			planetest.Join(t, s, rules.Operation{Level: 1, Seat: p.Seat(), Cluster: s.opt.ClusterID, Instance: 1, Slot: slotAbove(p, i)}, upper)
		}
	}
	c := heartbeatOperation(upper, all)
	c.Level, c.Seat, c.Ballot = 1, 1, rules.NewBallot(0, 1, rules.FirstSeat)
	return c
}

// TestThreadPacesWithoutClock blocks the clock with a foreign device of the same name. With pacer auto, the thread must
// send the heartbeats and the description must give the reason. With pacer kernel, Open must fail.
func TestThreadPacesWithoutClock(t *testing.T) {
	var taken plane.Options
	w, pair, roster := newPair(t, func(end int, o *plane.Options) {
		o.Attach, o.Pacer = plane.AttachTC, plane.PacerAuto
		if end != 0 {
			return
		}
		taken = *o
		tick, _ := clockNames(o.Cluster)
		must.Do(t, netlink.LinkAdd(&netlink.Veth{Name: tick, PeerName: "other"}))
		must.Do(t, netlink.LinkSetAlias(linkOf(t, tick), "foreign"))
	})
	w.Enter(t, 0)
	leader, member := pair[0], pair[1]
	if p := leader.Describe().Pacing; p.CPU != -1 {
		t.Errorf("CPU is %d before the first heartbeat, want -1", p.CPU)
	}
	must.Do(t, leader.Apply(clockHeartbeats(roster)))
	for end, round := plane.Now().Add(planetest.Patience), uint64(0); round < 10; {
		leader.Stamp(0)
		if _, err := leader.Wait(plane.Now().Add(clockInterval)); err != nil {
			t.Fatal(err)
		}
		r, _ := member.state(both)
		if round = r.HeartbeatRound; plane.Now() > end {
			t.Fatalf("the member only reached round %d; counters %v", round, planetest.Counted(member))
		}
	}
	p := leader.Describe().Pacing
	if p.Pacer != plane.PacerThread || !strings.Contains(p.Refused, "does not belong to Rollcall") || p.CPU < 0 || p.Ticking {
		t.Errorf("pacing %+v", p)
	}
	if len(p.Levels) != 1 || p.Levels[0].Thread < 10 || p.Levels[0].Kernel != 0 {
		t.Errorf("beats %+v", p.Levels)
	}
	leader.Close()
	taken.Pacer = plane.PacerKernel
	if k, err := Open(taken); err == nil {
		k.Close()
		t.Error("Open succeeded with pacer kernel although the clock is unavailable")
	} else if !strings.Contains(err.Error(), "does not belong to Rollcall") {
		t.Error(err)
	}
}

type nodePair [2]*testNode

func slotAbove(p rules.Place, host int) uint16 {
	if p.Votes() {
		return rules.FirstSeat + uint16(host)
	}
	return uint16(host)
}

// TestOneClockPacesTwoLevels checks that one clock drives two levels, the upper one at half the rate. Every group
// leader's register, including the local one, and every seat must receive heartbeats.
func TestOneClockPacesTwoLevels(t *testing.T) {
	for _, transport := range []string{"udp4", "udp6", plane.TransportEther} {
		t.Run(transport, func(t *testing.T) {
			w, nodes, roster := newPair(t, func(end int, o *plane.Options) {
				useTransport(transport, end, o)
				o.Pacer, o.Routed = plane.PacerKernel, true
			})
			w.Enter(t, 0)
			pair := nodePair(nodes)
			leader := pair[0]
			lower, upper := heartbeatOperation(roster, both), pair.joinUpperLevel(t, roster)
			for i, c := range []*rules.Operation{&lower, &upper} {
				c.Now, c.Heartbeats.Committed = 0, 1
				c.Heartbeats.IntervalUS = uint32(clockInterval/time.Microsecond) << i
			}
			for _, s := range pair {
				s.Stamp(0)
			}
			began := plane.Now()
			must.Do(t, errors.Join(leader.Apply(upper), leader.Apply(lower)))
			// minRound returns the latest round that all registers of a level have received and that a quorum has
			// answered.
			minRound := func(level uint8) uint64 {
				var tally rules.Tally
				leader.Snapshot(rules.SeatAt(level), &rules.Register{}, &tally, rules.Bitmap{})
				if tally.Heartbeating == 0 {
					t.Fatalf("level %d stopped sending heartbeats: %+v", level, *leader.clock.pace)
				}
				round := tally.QuorumAt
				for _, s := range pair {
					for _, p := range []rules.Place{rules.PlaceOf(level, 0), rules.SeatAt(level)} {
						var r rules.Register
						s.Snapshot(p, &r, nil, rules.Bitmap{})
						round = min(round, r.HeartbeatRound)
					}
				}
				return round
			}
			for end := plane.Now().Add(planetest.Patience); minRound(0) < 40 || minRound(1) < 20; {
				if plane.Now() > end {
					t.Fatalf("round %d below, %d above: %+v; counters %v", minRound(0), minRound(1), *leader.clock.pace, planetest.Counted(pair[1]))
				}
				time.Sleep(clockInterval)
			}
			d := leader.Describe().Pacing
			if d.Pacer != plane.PacerKernel || !d.Ticking || d.Interval != clockInterval || len(d.Levels) != 2 {
				t.Fatalf("pacing: %+v", d)
			}
			below, above := d.Levels[0], d.Levels[1]
			most := uint64(plane.Now().Since(began)/(2*clockInterval)) + 2
			if above.Level != 1 || above.Interval != 2*clockInterval || above.Kernel > most || below.Thread+above.Thread != 0 {
				t.Errorf("pacing: %+v", d)
			}
			if p := leader.clock.pace; p.Unsent != 0 || p.Strange != 0 {
				t.Errorf("pace: %+v", *p)
			}
			if at := leader.due(); at != rules.MaxTime {
				t.Errorf("the thread also has a heartbeat due at %d", at)
			}
			// When only the upper level remains, the clock slows down to that level's interval.
			must.Do(t, leader.Apply(rules.Operation{Kind: rules.OperationAsk}))
			leader.Stamp(0)
			leader.awaitWorker()
			if d := leader.Describe().Pacing; len(d.Levels) != 1 || d.Interval != 2*clockInterval {
				t.Errorf("pacing with only the upper level: %+v", d)
			}
		})
	}
}

// TestKernelRetriesSilentMember runs a group in which one member never answers, over Ethernet at level 0 and over UDP
// at level 1. The direct and relayed retries of a round must match rules.Asking.Retries.
func TestKernelRetriesSilentMember(t *testing.T) {
	for transport, level := range map[string]uint8{plane.TransportEther: 0, "udp4": 1, "udp6": 1} {
		t.Run(transport, func(t *testing.T) {
			w, nodes, roster := newPair(t, func(end int, o *plane.Options) {
				useTransport(transport, end, o)
				o.Pacer, o.Routed = plane.PacerKernel, level > 0
			})
			w.Enter(t, 0)
			pair, silent := nodePair(nodes), silentEntry(roster)
			leader := pair[0]
			silentEnd := silent.Rails[0]
			must.Do(t, netlink.NeighSet(&netlink.Neigh{
				LinkIndex: leader.rails[0].Link.Index, IP: silentEnd.UDP.Addr().AsSlice(),
				State: netlink.NUD_PERMANENT, HardwareAddr: silentEnd.MAC[:],
			}))
			var c rules.Operation
			helpers := rules.Of(1)
			if level == 0 {
				c = pair.setRoster(t, roster.With(silent))
			} else {
				c = pair.joinUpperLevel(t, roster, silent)
				c.Heartbeats.OwnSlots = rules.Of(slotAbove(planetest.LeaderPlace, 0), slotAbove(planetest.SeatPlace, 0))
				helpers.Set(slotAbove(planetest.SeatPlace, 1))
			}
			leader.awaitNextHop(t, int(level)*rules.Slots+int(silent.Slot), silentEnd.MAC)
			leader.clock.clearMetadata(t) // Retries over UDP pass through the clock's device.
			tap := startCapture(t)
			c.Heartbeats.Committed, c.Heartbeats.Rounds = 1, 60 // Allow many rounds, because the test may be starved of CPU.
			c.Heartbeats.IntervalUS, c.Heartbeats.GraceNS = uint32(clockInterval/time.Microsecond), uint64(testTimeout)
			leader.Stamp(0)
			must.Do(t, leader.Apply(c))

			// The live member is a helper only in rounds that it answers in time, which depends on the host's load, so
			// the test waits for enough such rounds. Frames that go through the kernel's routing arrive slightly later,
			// so they are sorted.
			byHop := func(a, b rules.Frame) int { return cmp.Compare(a.Hop(), b.Hop()) }
			helped := rules.Asking{Doubtful: rules.Of(silent.Slot), Helpers: helpers}
			var retries []rules.Frame
			var heartbeat rules.Frame
			seen := uint64(0)
			for rounds := 0; rounds < 5; {
				f := tap.heartbeat(t, leader)
				leader.Stamp(0) // Show that the daemon is responsive.
				switch {
				case f.Round > 1000:
					t.Fatalf("after %d rounds, only %d had the expected retries; last %+v", f.Round, rounds, retries)
				// A seat gets its own heartbeat, which is not a retry.
				case level > 0 && f.To == slotAbove(planetest.SeatPlace, 1):
				case f.To != rules.ToAll:
					retries = append(retries, f)
					seen++
				case f.Round != heartbeat.Round:
					want := helped.Retries(heartbeat)
					slices.SortFunc(retries, byHop)
					slices.SortFunc(want, byHop)
					if len(retries) > 0 && slices.Equal(retries, want) {
						rounds++
					}
					heartbeat, retries = f, retries[:0]
				}
			}
			if p := leader.clock.pace; p.Retries < seen || p.Unsent != 0 {
				t.Errorf("%d retries were captured; pace: %+v", seen, *p)
			}
			var tally rules.Tally
			leader.Snapshot(rules.SeatAt(level), &rules.Register{}, &tally, rules.Bitmap{})
			if !tally.Doubtful.Has(silent.Slot) {
				t.Errorf("Doubtful is %v, want it to include the silent member", tally.Doubtful)
			}
		})
	}
}

// setRoster gives both hosts a new roster of their group. It returns the operation that sends heartbeats to all its
// members.
func (pair nodePair) setRoster(t *testing.T, roster *rules.Roster) rules.Operation {
	t.Helper()
	var all rules.Bitmap
	for i := range roster.Entries {
		all.Set(roster.Entries[i].Slot)
	}
	for _, s := range pair {
		planetest.Tell(t, s, 0, roster)
	}
	return heartbeatOperation(roster, all)
}

// silentEntry returns a roster entry for slot 2 with addresses that no host has.
func silentEntry(roster *rules.Roster) rules.Entry {
	at := slices.Clone(roster.Entries[1].Rails)
	at[0].MAC = [6]byte{2, 9}
	at[0].UDP = netip.AddrPortFrom(at[0].UDP.Addr().Next(), at[0].UDP.Port())
	return rules.Entry{Slot: 2, Name: "cn003", Incarnation: 5, RPC: "x:1", Rails: at}
}

// heartbeat returns the next heartbeat that the leader sends. If it is for a single slot, beat checks that it is
// addressed to that slot or to its relay.
func (l capture) heartbeat(t *testing.T, leader *testNode) rules.Frame {
	t.Helper()
	b := make([]byte, 2048)
	for {
		n, from, err := unix.Recvfrom(int(l), b, 0)
		if err != nil {
			t.Fatalf("no heartbeat was sent: %v; pace %+v", err, *leader.clock.pace)
		}
		if at, ok := from.(*unix.SockaddrLinklayer); !ok || at.Pkttype != unix.PACKET_OUTGOING || n < wire.FrameLen {
			continue
		}
		f, why := wire.ParseFrame(b[n-wire.FrameLen:n], leader.opt.Keys)
		if why != rules.ReasonNone || f.Kind != rules.KindHeartbeat {
			continue
		}
		if f.To != rules.ToAll {
			p := leader.peerEntry(t, int(f.Level)*rules.Slots+int(f.Hop()))
			header, want := b[:n-wire.FrameLen], p.header[:p.length]
			if len(header) != len(want) || [6]byte(header) != [6]byte(want) || !bytes.Equal(destination(header), destination(want)) {
				t.Errorf("sent with header % x, but slot %d has header % x", header, f.Hop(), want)
			}
		}
		return f
	}
}

// destination returns the addresses and ports in an untagged UDP header, or nil for an Ethernet header.
func destination(header []byte) []byte {
	switch len(header) {
	case overUDP4.at():
		return header[26:38]
	case overUDP6.at():
		return header[22:58]
	}
	return nil
}
