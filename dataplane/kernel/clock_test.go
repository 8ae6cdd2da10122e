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

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

const clockInterval = 5 * time.Millisecond

// clockBeats orders beats of a decided view.
func clockBeats(roster *rules.Roster) rules.Command {
	c := beatCommand(roster, both)
	c.Beats.Committed, c.Beats.IntervalUS = 1, uint32(clockInterval/time.Microsecond)
	return c
}

// newTestClock starts the clock of a leader.
func newTestClock(t *testing.T) (*station, *clock) {
	t.Helper()
	w, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach, o.Pacer = plane.AttachTC, plane.PacerKernel })
	w.Enter(t, 0)
	leader := pair[0]
	must.Do(t, leader.Apply(clockBeats(roster)))
	return leader, leader.clock
}

// awaitTicks runs the clock until it has ticked so many times more, and returns how long that took.
func (c *clock) awaitTicks(t *testing.T, n uint64) time.Duration {
	t.Helper()
	start := plane.Now()
	for from := c.pace.Ticks; c.pace.Ticks < from+n; {
		must.Do(t, c.run(plane.Now()))
		if plane.Now().Since(start) > 20*time.Second {
			t.Fatalf("%d ticks of %d: %+v", c.pace.Ticks-from, n, *c.pace)
		}
		time.Sleep(clockInterval)
	}
	return plane.Now().Since(start)
}

// TestClock ticks once an interval, never faster, with both frames.
func TestClock(t *testing.T) {
	_, c := newTestClock(t)
	for _, name := range []string{c.tick, c.wait} {
		if l, err := c.own(name); err != nil || l.Attrs().TxQLen == 0 {
			t.Errorf("%s has no length of its queue, which the kernel logs as a mistake: %v", name, err)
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
			t.Errorf("frame %d came round last at %d, the clock ticked at %d", i, at, c.pace.TickAt)
		}
	}
	if !c.ticking(c.pace.TickAt) {
		t.Errorf("pace: %+v", *c.pace)
	}
}

// TestClockRepairs goes on whatever is taken away from it.
func TestClockRepairs(t *testing.T) {
	for name, harm := range map[string]func(t *testing.T, c *clock){
		"frames": func(t *testing.T, c *clock) { // a new queue is empty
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
			harm(t, c)
			c.awaitTicks(t, 20)
			if !c.ticking(c.pace.TickAt) {
				t.Errorf("pace: %+v", *c.pace)
			}
		})
	}
}

// TestClockWithoutQueue does not go round and round when nothing holds its frames back.
func TestClockWithoutQueue(t *testing.T) {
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
		t.Errorf("goes on: %+v, was %+v", *c.pace, before)
	}
}

// TestClockStops lets the frames go when nobody leads, and starts again.
func TestClockStops(t *testing.T) {
	leader, c := newTestClock(t)
	c.awaitTicks(t, 3)
	must.Do(t, leader.Apply(rules.Command{Kind: rules.CommandAsk}))
	for c.pace.FrameAt != [clockFrames]rules.Time{} {
		if c.pace.Ticks > 1000 {
			t.Fatalf("goes on: %+v", *c.pace)
		}
		time.Sleep(clockInterval)
	}
	must.Do(t, leader.Apply(clockBeats(leader.rosters[0])))
	c.awaitTicks(t, 3)
}

// TestClockAdopted is taken over while it ticks, with another interval.
func TestClockAdopted(t *testing.T) {
	leader, c := newTestClock(t)
	c.awaitTicks(t, 3)
	next, err := newClock(leader.coll, leader.report.About.PinDir, leader.rails[0].host.transports, leader.opt.EtherType, clockInterval)
	must.Do(t, err)
	defer next.close()
	if !next.ticking(plane.Now()) {
		t.Errorf("found pace: %+v", *next.pace)
	}
	must.Do(t, next.set(2*clockInterval))
	next.awaitTicks(t, 3)
	from := next.pace.Ticks
	if took := next.awaitTicks(t, 30); took < time.Duration(next.pace.Ticks-from-1)*2*clockInterval*9/10 {
		t.Errorf("%d ticks in %v", next.pace.Ticks-from, took)
	}
}

// TestClockKeepsOff leaves a device alone that only has its name.
func TestClockKeepsOff(t *testing.T) {
	_, pair, _ := newPair(t, func(_ int, o *plane.Options) { o.Attach, o.Pacer = plane.AttachTC, plane.PacerKernel })
	s := pair[1]
	tick, _ := clockNames(s.opt.Cluster)
	must.Do(t, removeClock(s.report.About.PinDir))
	must.Do(t, netlink.LinkAdd(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: tick}, PeerName: "other"}))
	must.Do(t, netlink.LinkSetAlias(linkOf(t, tick), "somebody's"))
	_, err := newClock(s.coll, s.report.About.PinDir, s.rails[0].host.transports, s.opt.EtherType, clockInterval)
	if err == nil || !strings.Contains(err.Error(), tick+" is not ours") {
		t.Errorf("clock on somebody's device: %v", err)
	}
	must.Do(t, removeClock(s.report.About.PinDir))
	linkOf(t, tick)
}

// TestClockDetached leaves no device behind.
func TestClockDetached(t *testing.T) {
	leader, c := newTestClock(t)
	c.awaitTicks(t, 3)
	must.Do(t, leader.Close())
	must.Do(t, Detach(leader.opt.PinDir, leader.opt.Cluster))
	links, err := netlink.LinkList()
	must.Do(t, err)
	for _, l := range links {
		if strings.HasPrefix(l.Attrs().Name, "rc-") {
			t.Errorf("device %s is left", l.Attrs().Name)
		}
	}
}

// bucket finds the clock's queue.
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

// TestClockFramesLost: when both clock frames are lost and with them the beats, the leader's own silence
// timer ends the daemon's wait, which has no deadline of its own. The thread then sends the beat that is due,
// and the daemon's sign of life starts the clock anew; it is told that frames were lost.
func TestClockFramesLost(t *testing.T) {
	w, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach, o.Pacer = plane.AttachTC, plane.PacerKernel })
	w.Enter(t, 0)
	leader, c := pair[0], clockBeats(roster)
	interval := 20 * clockInterval // long enough to be asleep before the clock is missed
	c.Beats.IntervalUS = uint32(interval / time.Microsecond)
	leader.Stamp(0)
	must.Do(t, leader.Apply(c))
	leader.watch()
	leader.clock.awaitTicks(t, 3)
	for wakes := (plane.Wakes{1}); wakes.Any(); { // all that came of the start
		var err error
		if wakes, err = leader.Wait(plane.Now()); err != nil {
			t.Fatal(err)
		}
		leader.Stamp(0)
	}
	if lost := leader.Describe().Pacing.Lost; lost != 0 {
		t.Fatalf("%d clock frames were lost before any was taken away", lost)
	}

	bucket := leader.clock.bucket(t) // a new one is empty
	must.Do(t, netlink.QdiscDel(bucket))
	must.Do(t, netlink.QdiscAdd(bucket))
	last, _ := leader.look(rules.Bitmap{})
	ticks, deadline := leader.clock.pace.Ticks, plane.Now().Add(longEnough)
	wakes, err := leader.Wait(deadline)
	for err == nil && wakes[0]&rules.WakeSilent == 0 && plane.Now() < deadline {
		wakes, err = leader.Wait(deadline) // without a sign of life, which would start the clock
	}
	if silent := plane.Now().Since(last.BeatAt); err != nil || wakes[0]&rules.WakeSilent == 0 || silent < 3*interval {
		t.Fatalf("woken by %v %v after the last beat of the clock, want %v after ceil(k/2) intervals: %v; pace %+v", wakes, silent, rules.WakeSilent, err, *leader.clock.pace)
	}
	if r, _ := leader.look(rules.Bitmap{}); r.BeatRound == last.BeatRound {
		t.Error("the daemon, which is awake, lets no beat leave in the place of the clock")
	}
	for { // until both are replaced: of the second it is not known at once that it is lost
		leader.Stamp(0)
		d := leader.Describe().Pacing
		if leader.clock.pace.Ticks >= ticks+5 && d.Lost == clockFrames && d.Ticking && d.Pacer == plane.PacerKernel {
			return
		}
		if plane.Now() > deadline || d.Lost > clockFrames {
			t.Fatalf("the clock does not go on as before: %+v; pace %+v", d, *leader.clock.pace)
		}
		if _, err := leader.Wait(plane.Now().Add(interval)); err != nil {
			t.Fatal(err)
		}
	}
}

// TestKernelPaces has the kernel beat, count the answers, and stop when the daemon is silent for
// too long, while the daemon does nothing.
func TestKernelPaces(t *testing.T) {
	for i, travel := range []string{"udp4", "udp6", plane.TransportEther} {
		t.Run(travel, func(t *testing.T) {
			w, pair, roster := newPair(t, func(end int, o *plane.Options) {
				travelBy(travel, end, o)
				o.Pacer = plane.PacerKernel
			})
			w.Enter(t, 0)
			cpu := stayOn(t, i)
			leader, member := pair[0], pair[1]
			c := beatCommand(roster, both)
			c.Beats.Committed = 1
			c.Beats.IntervalUS, c.Beats.GraceNS = uint32(clockInterval/time.Microsecond), uint64(time.Second)
			leader.Stamp(0)
			must.Do(t, leader.Apply(c))
			at := func() (uint64, uint64) {
				_, tally := leader.look(both)
				r, _ := member.look(both)
				return tally.QuorumAt, r.BeatRound
			}
			for quorum, round := at(); quorum < 40 || round < 40; quorum, round = at() {
				if _, tally := leader.look(both); tally.Beating == 0 || plane.Now().Since(tally.CountedAt) > 10*time.Second {
					t.Fatalf("quorum at round %d, member at round %d; %+v; member %v", quorum, round, *leader.clock.pace, planetest.Counted(member))
				}
				time.Sleep(clockInterval)
			}
			if d := leader.Describe(); d.Pacing.Pacer != plane.PacerKernel || !d.Pacing.Ticking || d.Pacing.Interval != clockInterval || d.Pacing.CPU != cpu {
				t.Errorf("pacing, begun on CPU %d: %+v", cpu, d.Pacing)
			}
			if p := leader.clock.pace; p.Beats[0] == 0 || p.Unsent != 0 || p.Strange != 0 {
				t.Errorf("pace: %+v", *p)
			}
			if at := leader.due(); at != rules.MaxTime {
				t.Errorf("the thread, too, has a beat due at %d", at)
			}
			leader.orderByClock(t, c)
			leader.waitFor(t, rules.WakeRounds) // the daemon, which does not stamp, has been silent for too long
			if _, tally := leader.look(both); tally.Beating != 0 {
				t.Error("beats go on without a daemon")
			}
			for leader.clock.ticking(plane.Now()) {
				time.Sleep(clockInterval)
			}
		})
	}
}

// orderByClock has a beat leave at once, which takes the thread no beat of its own unless the clock was late.
func (s *station) orderByClock(t *testing.T, c rules.Command) {
	t.Helper()
	c.Now = 1
	for range 10 {
		_, was := s.look(both)
		byThread := s.beaten[0].Load()
		must.Do(t, s.Apply(c))
		if _, is := s.look(both); is.Ordered != 0 || is.Round == was.Round {
			t.Fatalf("the order of a beat left round %d at %d, ordered %d", was.Round, is.Round, is.Ordered)
		}
		if s.beaten[0].Load() == byThread {
			return
		}
	}
	t.Error("the thread sent each beat that was ordered")
}

// stayOn keeps this thread on one of the processors, and says which: those that it may run on in turn. The clock ticks
// where it was begun.
func stayOn(t *testing.T, turn int) (cpu int) {
	t.Helper()
	var may, one unix.CPUSet
	must.Do(t, unix.SchedGetaffinity(0, &may))
	for left := turn % may.Count(); left > 0 || !may.IsSet(cpu); cpu++ {
		if may.IsSet(cpu) {
			left--
		}
	}
	one.Set(cpu)
	must.Do(t, unix.SchedSetaffinity(0, &one))
	t.Cleanup(func() {
		if err := unix.SchedSetaffinity(0, &may); err != nil {
			t.Error(err)
		}
	})
	return cpu
}

// above puts a pair of hosts into a group of level 1: host i leads group i, so it has slot i, and
// has seat i; others have more seats there. It returns the order to beat there, for the host of the first seat.
func (pair pairOf) above(t *testing.T, roster *rules.Roster, more ...rules.Entry) rules.Command {
	t.Helper()
	upper := &rules.Roster{}
	for _, p := range []rules.Place{planetest.LeaderPlace, planetest.SeatPlace} {
		for i, s := range pair {
			var r rules.Register
			s.Snapshot(p, &r, nil, rules.Bitmap{})
			seat := roster.Seats[i]
			seat.Slot, seat.Incarnation = slotAbove(p, i), r.Incarnation
			upper.Seats = append(upper.Seats, seat)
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
			planetest.Join(t, s, rules.Command{Level: 1, Seat: p.Seat(), Cluster: s.opt.ClusterID, Instance: 1, Slot: slotAbove(p, i)}, upper)
		}
	}
	c := beatCommand(upper, all)
	c.Level, c.Seat, c.Ballot = 1, 1, rules.NewBallot(0, 1, rules.FirstSeat)
	return c
}

// TestKernelWithoutClock: where the clock cannot be had, for a device that has the name of one of its own here, the
// thread keeps the beat, and both that and why are told; who demands the clock is refused.
func TestKernelWithoutClock(t *testing.T) {
	var taken plane.Options
	w, pair, roster := newPair(t, func(end int, o *plane.Options) {
		o.Attach, o.Pacer = plane.AttachTC, plane.PacerAuto
		if end != 0 {
			return
		}
		taken = *o
		tick, _ := clockNames(o.Cluster)
		must.Do(t, netlink.LinkAdd(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: tick}, PeerName: "other"}))
		must.Do(t, netlink.LinkSetAlias(linkOf(t, tick), "somebody's"))
	})
	w.Enter(t, 0)
	leader, member := pair[0], pair[1]
	if p := leader.Describe().Pacing; p.CPU != -1 {
		t.Errorf("it sent no beat yet, and did so on CPU %d", p.CPU)
	}
	must.Do(t, leader.Apply(clockBeats(roster)))
	for end, round := plane.Now().Add(planetest.Patience), uint64(0); round < 10; {
		leader.Stamp(0)
		if _, err := leader.Wait(plane.Now().Add(clockInterval)); err != nil {
			t.Fatal(err)
		}
		r, _ := member.look(both)
		if round = r.BeatRound; plane.Now() > end {
			t.Fatalf("the member took no more than round %d; counters %v", round, planetest.Counted(member))
		}
	}
	p := leader.Describe().Pacing
	if p.Pacer != plane.PacerThread || !strings.Contains(p.Refused, "is not ours") || p.CPU < 0 || p.Ticking {
		t.Errorf("pacing %+v", p)
	}
	if len(p.Levels) != 1 || p.Levels[0].Thread < 10 || p.Levels[0].Kernel != 0 {
		t.Errorf("beats %+v", p.Levels)
	}
	leader.Close()
	taken.Pacer = plane.PacerKernel
	if k, err := Open(taken); err == nil {
		k.Close()
		t.Error("the kernel's clock was demanded, and left out")
	} else if !strings.Contains(err.Error(), "is not ours") {
		t.Error(err)
	}
}

type pairOf [2]*station

func slotAbove(p rules.Place, host int) uint16 {
	if p.Votes() {
		return rules.FirstSeat + uint16(host)
	}
	return uint16(host)
}

// TestKernelPacesLevels has one clock keep the beats of two levels, the upper half as often: those
// who lead groups have theirs, the own register of that slot too, and each seat has its own.
func TestKernelPacesLevels(t *testing.T) {
	for _, travel := range []string{"udp4", "udp6", plane.TransportEther} {
		t.Run(travel, func(t *testing.T) {
			w, stations, roster := newPair(t, func(end int, o *plane.Options) {
				travelBy(travel, end, o)
				o.Pacer, o.Routed = plane.PacerKernel, true
			})
			w.Enter(t, 0)
			pair := pairOf(stations)
			leader := pair[0]
			lower, upper := beatCommand(roster, both), pair.above(t, roster)
			for i, c := range []*rules.Command{&lower, &upper} {
				c.Now, c.Beats.Committed = 0, 1
				c.Beats.IntervalUS = uint32(clockInterval/time.Microsecond) << i
			}
			for _, s := range pair {
				s.Stamp(0)
			}
			began := plane.Now()
			must.Do(t, errors.Join(leader.Apply(upper), leader.Apply(lower)))
			// least is the round that all registers of a level have taken, and a quorum answered.
			least := func(level uint8) uint64 {
				var tally rules.Tally
				leader.Snapshot(rules.SeatAt(level), &rules.Register{}, &tally, rules.Bitmap{})
				if tally.Beating == 0 {
					t.Fatalf("level %d beats no more: %+v", level, *leader.clock.pace)
				}
				round := tally.QuorumAt
				for _, s := range pair {
					for _, p := range []rules.Place{rules.PlaceOf(level, 0), rules.SeatAt(level)} {
						var r rules.Register
						s.Snapshot(p, &r, nil, rules.Bitmap{})
						round = min(round, r.BeatRound)
					}
				}
				return round
			}
			for end := plane.Now().Add(planetest.Patience); least(0) < 40 || least(1) < 20; {
				if plane.Now() > end {
					t.Fatalf("round %d below, %d above: %+v; counters %v", least(0), least(1), *leader.clock.pace, planetest.Counted(pair[1]))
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
				t.Errorf("the thread, too, has a beat due at %d", at)
			}
			// Of whom nobody gave up the lead above, the clock goes on as slowly as it may.
			must.Do(t, leader.Apply(rules.Command{Kind: rules.CommandAsk}))
			leader.Stamp(0)
			if d := leader.Describe().Pacing; len(d.Levels) != 1 || d.Interval != 2*clockInterval {
				t.Errorf("pacing above alone: %+v", d)
			}
		})
	}
}

// TestKernelAsksAgain has the kernel beat for a group of which one member never answers, over Ethernet and one level
// above over UDP: in each round what rules.Asking.Retries says leaves for it, and for those who are to pass it on.
func TestKernelAsksAgain(t *testing.T) {
	for travel, level := range map[string]uint8{plane.TransportEther: 0, "udp4": 1, "udp6": 1} {
		t.Run(travel, func(t *testing.T) {
			w, stations, roster := newPair(t, func(end int, o *plane.Options) {
				travelBy(travel, end, o)
				o.Pacer, o.Routed = plane.PacerKernel, level > 0
			})
			w.Enter(t, 0)
			pair, silent := pairOf(stations), silentSeat(roster)
			leader := pair[0]
			nobody := silent.Rails[0]
			must.Do(t, netlink.NeighSet(&netlink.Neigh{
				LinkIndex: leader.rails[0].Link.Index, IP: nobody.UDP.Addr().AsSlice(), State: netlink.NUD_PERMANENT, HardwareAddr: nobody.MAC[:],
			}))
			var c rules.Command
			helpers := rules.Of(1)
			if level == 0 {
				c = pair.beside(t, roster.With(silent))
			} else {
				c = pair.above(t, roster, silent)
				c.Beats.Kin = rules.Of(slotAbove(planetest.LeaderPlace, 0), slotAbove(planetest.SeatPlace, 0))
				helpers.Set(slotAbove(planetest.SeatPlace, 1))
			}
			leader.leadsTo(t, int(level)*rules.Slots+int(silent.Slot), nobody.MAC)
			line := overhear(t)
			c.Beats.Committed, c.Beats.Rounds = 1, 60 // so long does nothing wait for this test, which may be starved
			c.Beats.IntervalUS, c.Beats.GraceNS = uint32(clockInterval/time.Microsecond), uint64(longEnough)
			leader.Stamp(0)
			must.Do(t, leader.Apply(c))

			// Which rounds the member at the other end answers in time is up to the machine: enough
			// of them are those in which it helps. The way that the kernel finds takes a moment longer.
			byHop := func(a, b rules.Frame) int { return cmp.Compare(a.Hop(), b.Hop()) }
			helped := rules.Asking{Doubtful: rules.Of(silent.Slot), Helpers: helpers}
			var again []rules.Frame
			var beat rules.Frame
			seen := uint64(0)
			for rounds := 0; rounds < 5; {
				f := line.beat(t, leader)
				leader.Stamp(0) // its daemon looks
				switch {
				case f.Round > 1000:
					t.Fatalf("after round %d only %d in which what should left again; last %+v", f.Round, rounds, again)
				case level > 0 && f.To == slotAbove(planetest.SeatPlace, 1): // who votes there has a beat of its own
				case f.To != rules.ToAll:
					again = append(again, f)
					seen++
				case f.Round != beat.Round:
					want := helped.Retries(beat)
					slices.SortFunc(again, byHop)
					slices.SortFunc(want, byHop)
					if len(again) > 0 && slices.Equal(again, want) {
						rounds++
					}
					beat, again = f, again[:0]
				}
			}
			if p := leader.clock.pace; p.Retries < seen || p.Unsent != 0 {
				t.Errorf("%d frames left again; pace: %+v", seen, *p)
			}
			var tally rules.Tally
			leader.Snapshot(rules.SeatAt(level), &rules.Register{}, &tally, rules.Bitmap{})
			if !tally.Doubtful.Has(silent.Slot) {
				t.Errorf("in doubt are %v", tally.Doubtful)
			}
		})
	}
}

// beside has a pair of hosts hold the roster of their group. It returns the order to beat for all of it.
func (pair pairOf) beside(t *testing.T, roster *rules.Roster) rules.Command {
	t.Helper()
	var all rules.Bitmap
	for i := range roster.Seats {
		all.Set(roster.Seats[i].Slot)
	}
	for _, s := range pair {
		planetest.Tell(t, s, 0, roster)
	}
	return beatCommand(roster, all)
}

// silentSeat is the seat of slot 2, whose addresses are nobody's.
func silentSeat(roster *rules.Roster) rules.Entry {
	at := slices.Clone(roster.Seats[1].Rails)
	at[0].MAC = [6]byte{2, 9}
	at[0].UDP = netip.AddrPortFrom(at[0].UDP.Addr().Next(), at[0].UDP.Port())
	return rules.Entry{Slot: 2, Peer: rules.Peer{Name: "cn003", Incarnation: 5, RPC: "x:1", Rails: at}}
}

// beat is the next beat that leaves the leader. One that is for a single slot goes where that
// slot, or the one that passes it on, is.
func (l line) beat(t *testing.T, leader *station) rules.Frame {
	t.Helper()
	b := make([]byte, 2048)
	for {
		n, from, err := unix.Recvfrom(int(l), b, 0)
		if err != nil {
			t.Fatalf("no beat leaves: %v; pace %+v", err, *leader.clock.pace)
		}
		if at, ok := from.(*unix.SockaddrLinklayer); !ok || at.Pkttype != unix.PACKET_OUTGOING || n < wire.FrameLen {
			continue
		}
		f, why := wire.ParseFrame(b[n-wire.FrameLen:n], leader.opt.Keys)
		if why != rules.ReasonNone || f.Kind != rules.KindBeat {
			continue
		}
		if f.To != rules.ToAll {
			p := leader.ready(t, int(f.Level)*rules.Slots+int(f.Hop()))
			header, want := b[:n-wire.FrameLen], p.header[:p.length]
			if len(header) != len(want) || [6]byte(header) != [6]byte(want) || !bytes.Equal(destination(header), destination(want)) {
				t.Errorf("to % x, slot %d is at % x", header, f.Hop(), want)
			}
		}
		return f
	}
}

// destination is the addresses and ports of an untagged header before a frame, nothing over Ethernet.
func destination(header []byte) []byte {
	switch len(header) {
	case overUDP4.at():
		return header[26:38]
	case overUDP6.at():
		return header[22:58]
	}
	return nil
}
