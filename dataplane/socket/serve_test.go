package socket

import (
	"errors"
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

// client is a socket that sends arbitrary bytes to a data plane.
type client struct {
	t  *testing.T
	fd int
}

// newClient opens a socket that sends to the data plane over IPv4.
func newClient(t *testing.T, s *Plane) *client {
	t.Helper()
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	must.Do(t, err)
	t.Cleanup(func() { unix.Close(fd) })
	at := netip.MustParseAddrPort(s.Describe().Rails[0].Address)
	must.Do(t, unix.Connect(fd, &unix.SockaddrInet4{Port: int(at.Port()), Addr: at.Addr().As4()}))
	return &client{t: t, fd: fd}
}

func (a *client) send(b []byte) {
	a.t.Helper()
	must.Do(a.t, unix.Send(a.fd, b, 0))
}

// receive waits for a reply.
func (a *client) receive() []byte {
	a.t.Helper()
	planetest.AwaitInput(a.t, a.fd)
	return a.poll()
}

// poll returns a queued reply, or nil.
func (a *client) poll() []byte {
	a.t.Helper()
	b := make([]byte, 2*wire.FrameLen)
	n, _, err := unix.Recvfrom(a.fd, b, unix.MSG_DONTWAIT)
	if errors.Is(err, unix.EAGAIN) {
		return nil
	}
	must.Do(a.t, err)
	return b[:n]
}

// wrongFrames returns frames that must change nothing except one counter.
func wrongFrames(g *planetest.Group) []struct {
	name  string
	frame []byte
	want  rules.Reason
} {
	keys := planetest.Keys()
	heartbeat := g.Ask(rules.KindHeartbeat, rules.Ask{Seq: 9, New: rules.Of(0), Old: rules.Of(0), Roster: g.Roster.Version()}).Frame
	heartbeat.Round = 100
	reply := heartbeat
	reply.Kind, reply.Ask, reply.From, reply.To = rules.KindReply, rules.Ask{}, 0, 1
	with := func(f rules.Frame, change func(f *rules.Frame)) []byte {
		change(&f)
		return wire.AppendFrame(nil, &f, keys)
	}
	corrupted := func(change func(b []byte)) []byte {
		b := wire.AppendFrame(nil, &heartbeat, keys)
		change(b)
		planetest.Seal(b, keys)
		return b
	}
	good := wire.AppendFrame(nil, &heartbeat, keys)
	stranger := &wire.Keys{Slots: [wire.KeySlots][16]byte{{0xff}}}
	return []struct {
		name  string
		frame []byte
		want  rules.Reason
	}{
		{"empty", nil, rules.ReasonBadLength},
		{"a byte short", good[:wire.FrameLen-1], rules.ReasonBadLength},
		{"a byte long", append(good[:wire.FrameLen:wire.FrameLen], 0), rules.ReasonBadLength},
		{"much too long", make([]byte, 9000), rules.ReasonBadLength},
		{"another protocol", corrupted(func(b []byte) { b[0] = 'X' }), rules.ReasonBadVersion},
		{"another version", corrupted(func(b []byte) { b[wire.AtVersion] = 2 }), rules.ReasonBadVersion},
		{"kind 0", corrupted(func(b []byte) { b[wire.AtKind] = 0 }), rules.ReasonBadKind},
		{"kind 8", corrupted(func(b []byte) { b[wire.AtKind] = 8 }), rules.ReasonBadKind},
		{"no tag", func() []byte { b := append([]byte(nil), good...); clear(b[wire.AtTag : wire.AtTag+8]); return b }(), rules.ReasonBadTag},
		{"another key", wire.AppendFrame(nil, &heartbeat, stranger), rules.ReasonBadTag},
		{"corrupted in transit", func() []byte { b := append([]byte(nil), good...); b[wire.FrameLen-1]++; return b }(), rules.ReasonBadTag},
		{"a nonexistent key slot", corrupted(func(b []byte) { b[wire.AtKey] = 2 }), rules.ReasonUnknownKey},
		{"another cluster", with(heartbeat, func(f *rules.Frame) { f.Cluster++ }), rules.ReasonBadCluster},
		{"an earlier instance", with(heartbeat, func(f *rules.Frame) { f.Instance-- }), rules.ReasonBadInstance},
		{"another level", with(heartbeat, func(f *rules.Frame) { f.Level++ }), rules.ReasonNotMember},
		{"another group", with(heartbeat, func(f *rules.Frame) { f.Group++ }), rules.ReasonNotMember},
		{"another slot", with(heartbeat, func(f *rules.Frame) { f.To = 2 }), rules.ReasonBadSlot},
		{"a leadership transfer from a non-leader",
			with(heartbeat, func(f *rules.Frame) { f.Kind = rules.KindHandOver; f.Ballot++ }), rules.ReasonOldBallot},
		{"an unsolicited heartbeat reply", with(reply, func(*rules.Frame) {}), rules.ReasonNotAsking},
		{"an unsolicited promise", with(reply, func(f *rules.Frame) { f.Kind = rules.KindPromise }), rules.ReasonNotAsking},
		{"a late probe reply", with(reply, func(f *rules.Frame) { f.Kind = rules.KindAnswer }), rules.ReasonStale},
		{"a heartbeat reply from an empty slot", with(reply, func(f *rules.Frame) { f.From = 200 }), rules.ReasonBadSlot},
		{"a heartbeat reply from a slot out of range", with(reply, func(f *rules.Frame) { f.From = 300 }), rules.ReasonBadSlot},
		{"a heartbeat reply from another cluster", with(reply, func(f *rules.Frame) { f.Cluster++ }), rules.ReasonBadCluster},
		{"a heartbeat reply from another group", with(reply, func(f *rules.Frame) { f.Group++ }), rules.ReasonNotMember},
		{"a heartbeat reply to another slot", with(reply, func(f *rules.Frame) { f.To = 0 }), rules.ReasonBadSlot},
	}
}

func TestSocketCountsWrongFrames(t *testing.T) {
	g := udpGroup(t, 2, loopback4)
	s, a := socketOf(g, 1), newClient(t, socketOf(g, 1))
	for _, c := range wrongFrames(g) {
		r, tally := g.Look(1)
		before := s.Stats()
		want := before
		want[c.want]++
		a.send(c.frame)
		g.ServeUntil(1, c.name, func(*rules.Register, *rules.Tally) bool { return s.Stats() != before })
		if got := s.Stats(); got != want {
			t.Errorf("%s: counted %v, want one more %v", c.name, planetest.Counted(s), c.want)
		}
		if after, t2 := g.Look(1); after != r || *t2 != *tally {
			t.Errorf("%s: the register or the tally changed", c.name)
		}
		if b := a.poll(); b != nil {
			t.Errorf("%s: answered", c.name)
		}
	}
}

// TestSocketReplay checks that a replayed heartbeat is counted, is not answered and extends no lease.
func TestSocketReplay(t *testing.T) {
	g := udpGroup(t, 2, loopback4)
	s, a := socketOf(g, 1), newClient(t, socketOf(g, 1))
	g.Round = 1
	o := g.Ask(rules.KindHeartbeat, rules.Ask{Seq: 1, New: g.Everybody(), Old: g.Everybody(), Roster: g.Roster.Version(), Heard1: g.Everybody()})
	frame := wire.AppendFrame(nil, &o.Frame, planetest.Keys())
	a.send(frame)
	g.ServeUntil(1, "the heartbeat", func(r *rules.Register, _ *rules.Tally) bool { return r.HeartbeatRound == 1 })
	if a.receive() == nil {
		t.Fatal("no heartbeat reply")
	}
	before := g.Register(1)
	a.send(frame)
	g.ServeUntil(1, "the replay", func(*rules.Register, *rules.Tally) bool { return s.Stats()[rules.ReasonOldRound] == 1 })
	if after := g.Register(1); after != before || a.poll() != nil {
		t.Error("a replayed heartbeat changed the register or was answered")
	}
}

func TestSocketHigherInstanceWakes(t *testing.T) {
	g := udpGroup(t, 2, loopback4)
	before := g.Register(1)
	f := g.Ask(rules.KindHeartbeat, rules.Ask{}).Frame
	f.Instance++
	newClient(t, socketOf(g, 1)).send(wire.AppendFrame(nil, &f, planetest.Keys()))
	wake, err := g.Planes[1].Wait(plane.Now().Add(planetest.Patience))
	if err != nil || wake != (plane.Wakes{rules.WakeInstance}) {
		t.Errorf("woken for %b, %v", wake, err)
	}
	if g.Register(1) != before {
		t.Error("the register changed")
	}
}

// TestVacantSocketAnswersNothing checks that a node without a group answers no frame.
func TestVacantSocketAnswersNothing(t *testing.T) {
	g := udpGroup(t, 2, loopback4)
	s, a := socketOf(g, 1), newClient(t, socketOf(g, 1))
	must.Do(t, s.Apply(rules.Operation{Kind: rules.OperationVacate}))
	for n, kind := range []rules.Kind{rules.KindHeartbeat, rules.KindPrepare, rules.KindProbe, rules.KindHandOver, rules.KindReply} {
		f := g.Ask(kind, rules.Ask{}).Frame
		a.send(wire.AppendFrame(nil, &f, planetest.Keys()))
		g.ServeUntil(1, "the frame", func(*rules.Register, *rules.Tally) bool { return s.Stats()[rules.ReasonNotMember] == uint64(n)+1 })
	}
	if a.poll() != nil {
		t.Error("a vacant register answered")
	}
}

func TestSocketInterrupt(t *testing.T) {
	g := udpGroup(t, 1, loopback4)
	s := socketOf(g, 0)
	for range 2 {
		s.Interrupt() // Two interrupts before Wait make it return once.
		s.Interrupt()
		if wake, err := s.Wait(rules.MaxTime); wake.Any() || err != nil {
			t.Fatalf("interrupted: %b, %v", wake, err)
		}
	}
	go s.Interrupt() // This probably interrupts a Wait in progress.
	if wake, err := s.Wait(rules.MaxTime); wake.Any() || err != nil {
		t.Fatalf("interrupted: %b, %v", wake, err)
	}
	deadline := plane.Now().Add(1e6)
	if wake, err := s.Wait(deadline); wake.Any() || err != nil || plane.Now() < deadline {
		t.Errorf("after the interrupts: %b, %v, %v before the deadline", wake, err, deadline.Since(plane.Now()))
	}
}

func TestSocketReportsSilenceOnce(t *testing.T) {
	g := udpGroup(t, 2, loopback4)
	member := socketOf(g, 1)
	for silence := range 3 {
		g.Round++
		o := g.Ask(rules.KindHeartbeat, rules.Ask{Seq: 1, New: g.Everybody(), Old: g.Everybody(), Roster: g.Roster.Version()})
		o.Frame.Ask.IntervalUS, o.Frame.Ask.Rounds = 2000, 5
		g.Send(o)
		wake := g.ServeUntil(1, "the heartbeat", func(r *rules.Register, _ *rules.Tally) bool { return r.HeartbeatRound == g.Round })
		heartbeat := g.Register(1).HeartbeatAt
		var err error
		if wake == 0 {
			var wakes plane.Wakes
			wakes, err = member.Wait(rules.MaxTime)
			wake = wakes[0]
		}
		if err != nil || wake != rules.WakeSilent {
			t.Fatalf("silence %d: woken for %b, %v", silence, wake, err)
		}
		if after := plane.Now().Since(heartbeat); after < 6e6 {
			t.Errorf("silence %d: reported after %v, want three intervals of 2ms", silence, after)
		}
		if wake, err := member.Wait(plane.Now().Add(10e6)); wake.Any() || err != nil {
			t.Errorf("silence %d: reported twice: %b, %v", silence, wake, err)
		}
	}
	must.Do(t, member.Apply(rules.Operation{Kind: rules.OperationVacate}))
	if at := member.kernel.SilentAt(); at != rules.MaxTime {
		t.Errorf("a vacant register watches a leader until %d", at)
	}
}

// TestSocketServesOverdueHeartbeatsFirst checks that a node that was starved of CPU processes its queued heartbeats
// before it declares the leader silent.
func TestSocketServesOverdueHeartbeatsFirst(t *testing.T) {
	g := udpGroup(t, 2, loopback4)
	heartbeat := func() {
		g.Round++
		o := g.Ask(rules.KindHeartbeat, rules.Ask{Seq: 1, New: g.Everybody(), Old: g.Everybody(), Roster: g.Roster.Version()})
		o.Frame.Ask.IntervalUS = 100e3
		g.Send(o)
	}
	heartbeat()
	g.ServeUntil(1, "the heartbeat", func(r *rules.Register, _ *rules.Tally) bool { return r.HeartbeatRound == g.Round })
	s := socketOf(g, 1)
	s.registers[0].HeartbeatAt -= rules.Time(3600e9) // an hour of starvation
	heartbeat()
	wake, err := s.Wait(0)
	if err != nil || wake[0]&rules.WakeSilent != 0 || s.registers[0].HeartbeatRound != g.Round {
		t.Errorf("woken for %b, %v, at round %d of %d", wake, err, s.registers[0].HeartbeatRound, g.Round)
	}
}

// TestSocketFlood checks that Wait meets its deadline regardless of how many frames are queued.
func TestSocketFlood(t *testing.T) {
	g := udpGroup(t, 1, loopback4)
	s, a := socketOf(g, 0), newClient(t, socketOf(g, 0))
	for range 2 * maxBatch {
		a.send([]byte("flood"))
	}
	for before := uint64(0); ; {
		if wake, err := s.Wait(0); wake.Any() || err != nil {
			t.Fatalf("woken for %b, %v", wake, err)
		}
		now := s.Stats()[rules.ReasonBadLength]
		if now-before > maxBatch {
			t.Errorf("%d frames were served before the deadline was checked", now-before)
		}
		if now == before {
			break
		}
		before = now
	}
	if got := s.Stats()[rules.ReasonBadLength]; got <= maxBatch {
		t.Errorf("only %d frames arrived, which is too few for the test", got)
	}
}

// FuzzSocketServe passes arbitrary bytes to registers and tallies in the middle of a round. A rejected frame must not
// change them.
func FuzzSocketServe(f *testing.F) {
	keys := planetest.Keys()
	for _, frame := range []rules.Frame{planetest.Heartbeat(), planetest.Reply()} {
		f.Add(wire.AppendFrame(nil, &frame, keys), uint64(5e9), true)
	}
	for kind := rules.KindHeartbeat; kind <= rules.KindHandOver; kind++ {
		for _, to := range []uint16{1, 2, rules.ToAll} {
			frame := planetest.Heartbeat()
			frame.Cluster, frame.Instance, frame.Level, frame.Group, frame.From, frame.To = 1, 1, 0, 1, 0, to
			frame.Kind, frame.Ballot, frame.Ask.Roster = kind, rules.NewBallot(0, 2, 0), 7
			f.Add(wire.AppendFrame(nil, &frame, keys), uint64(5e9), true)
			frame.Level = 1
			f.Add(wire.AppendFrame(nil, &frame, keys), uint64(5e9), true)
			frame.To = rules.FirstSeat
			f.Add(wire.AppendFrame(nil, &frame, keys), uint64(5e9), true)
		}
	}
	f.Add([]byte{}, uint64(0), false)
	f.Fuzz(func(t *testing.T, b []byte, now uint64, seal bool) {
		if seal {
			planetest.Seal(b, keys)
		}
		registers, tallies := fuzzRegisters()
		before, asked := *registers, *tallies
		p, o, reply := Serve(rules.Time(now), 0, rules.KernelOf(registers, tallies, new([rules.Levels]rules.Relays)), keys, b, nil)
		if o.Reason == rules.ReasonNone || o.Reason >= rules.Reasons {
			t.Fatalf("reason %d", o.Reason)
		}
		if (o.Reply || o.PassOn) != (len(reply) == wire.FrameLen) {
			t.Fatalf("reply %v, of %d bytes", o.Reply, len(reply))
		}
		if o.Reply {
			f, why := wire.ParseFrame(reply, keys)
			if why != rules.ReasonNone || wire.IsAsk(f.Kind) || f.From != registers[p].Slot || reply[wire.AtKey] != b[wire.AtKey] {
				t.Fatalf("bad reply: %v %+v", why, f)
			}
		}
		if changesRegister(o.Reason) {
			before[p] = registers[p]
		}
		if *registers != before {
			t.Fatalf("%v changed a register", o.Reason)
		}
		if changesTally(o.Reason) {
			asked[p.Level()] = tallies[p.Level()]
		}
		if *tallies != asked {
			t.Fatalf("%v changed a tally", o.Reason)
		}
	})
}

// fuzzRegisters returns the state of a member that leads level 0 and, from a seat, level 1. Unwanted changes are
// therefore possible in both the registers and the tallies.
func fuzzRegisters() (*[rules.Places]rules.Register, *[rules.Levels]rules.Tally) {
	registers, tallies := new([rules.Places]rules.Register), new([rules.Levels]rules.Tally)
	for p, slot := range map[rules.Place]uint16{0: 1, 2: 1, 3: rules.FirstSeat} {
		r, t := &registers[p], &tallies[p.Level()]
		rules.Apply(&rules.Operation{Kind: rules.OperationJoin, Level: p.Level(), Seat: p.Seat(), Cluster: 1, Instance: 1, Group: 1, Slot: slot},
			r, t)
		rules.Apply(&rules.Operation{Kind: rules.OperationHold, Rosters: [rules.HeldRosters]uint64{7}}, r, t)
		r.State, r.Incarnation, r.Promised = rules.RegisterMember, 11, rules.NewBallot(0, 1, slot)
		r.HeartbeatAt, r.IntervalUS, r.Rounds = 4e9, 1000, 5
		if p.Votes() {
			rules.Apply(&rules.Operation{Kind: rules.OperationAsk, Ballot: rules.NewBallot(0, 1, slot), Seq: 2, WindowNS: 1e9}, r, t)
			t.Members[0].Expected, t.Members[12].Expected = 10, 0x0123456789abcdef
		}
	}
	return registers, tallies
}

func changesRegister(why rules.Reason) bool {
	switch why {
	case rules.ReasonHeartbeatTaken, rules.ReasonRosterMissing, rules.ReasonPromised, rules.ReasonOut:
		return true
	}
	return false
}

func changesTally(why rules.Reason) bool {
	switch why {
	case rules.ReasonReplyTaken, rules.ReasonPromiseTaken, rules.ReasonAnswerTaken, rules.ReasonStranger:
		return true
	}
	return false
}

func BenchmarkSocketServe(b *testing.B) {
	keys := planetest.Keys()
	registers, tallies := fuzzRegisters()
	f := planetest.Heartbeat()
	f.Cluster, f.Instance, f.Group, f.From, f.To, f.Ballot, f.Ask.Roster = 1, 1, 1, 0, 1, rules.NewBallot(0, 2, 0), 7
	buf := make([]byte, 0, wire.FrameLen)
	b.ReportAllocs()
	for round := uint64(1); b.Loop(); round++ {
		b.StopTimer()
		f.Round = round
		frame := wire.AppendFrame(nil, &f, keys)
		b.StartTimer()
		if _, o, _ := Serve(5e9, 0, rules.KernelOf(registers, tallies, new([rules.Levels]rules.Relays)), keys, frame, buf); !o.Reply {
			b.Fatal(o.Reason)
		}
	}
}

// BenchmarkSocketRound measures one heartbeat, its reply and the counting of that reply on a single thread. The result
// is the combined cost for two nodes, including the kernel's loopback path.
func BenchmarkSocketRound(b *testing.B) {
	g := udpGroup(b, 2, loopback4)
	b.ReportAllocs()
	for b.Loop() {
		g.Heartbeat(rules.Ask{Seq: 1})
		for _, i := range []int{1, 0} {
			if _, err := g.Planes[i].Wait(0); err != nil {
				b.Fatal(err)
			}
		}
	}
	if got := g.Planes[0].Stats()[rules.ReasonReplyTaken]; got != g.Round {
		b.Errorf("%d of %d rounds were answered", got, g.Round)
	}
}
