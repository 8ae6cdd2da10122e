package kernel

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/google/go-cmp/cmp"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
)

const (
	packetCluster  = uint64(0xc1)
	packetInstance = uint32(3)
	ownSlot        = uint16(5)
	leaderSlot     = uint16(2)
	packetTime     = rules.Time(1_000_000_000)
)

// goodHeartbeat returns a heartbeat that a joining register in slot 5 of group 7 accepts.
func goodHeartbeat() rules.Frame {
	return rules.Frame{
		Kind: rules.KindHeartbeat, Cluster: packetCluster, Instance: packetInstance, Group: 7,
		From: leaderSlot, To: rules.ToAll, Ballot: rules.NewBallot(1, 1, leaderSlot), Round: 10, Sent: 77,
		Ask: rules.Ask{
			Seq: 4, Committed: 3, Digest: 0xd4, Roster: 0x4057, Epoch: 9,
			IntervalUS: 10000, Rounds: 5, LeaseUS: 35000, UpperUS: rules.NoUpper,
			New: rules.Of(1, 2, 5, 200), Old: rules.Of(1, 2, 5),
			Heard1: rules.Of(1), Heard2: rules.Of(1, 5), Stale: rules.Of(1),
		},
	}
}

// goodReply returns slot 2's reply to the heartbeat of round 10 from this host, which leads in slot 5.
func goodReply() rules.Frame {
	ballot := rules.NewBallot(1, 1, ownSlot)
	return rules.Frame{
		Kind: rules.KindReply, Cluster: packetCluster, Instance: packetInstance, Group: 7,
		From: leaderSlot, To: ownSlot, Ballot: ballot, Round: 10, Sent: packetTime - 1000,
		Reply: rules.Reply{
			Incarnation: 0x12, Promised: ballot, Committed: 3, Roster: 0x4057, SilenceUS: 10, DaemonAgeMS: 20, Health: 1,
			Accepted: rules.Proposal{Ballot: ballot, Seq: 4, Digest: 0xd4, Roster: 0x4057, New: rules.Of(2, 5), Old: rules.Of(2, 5)},
			WireMin:  1, WireMax: 1,
		},
	}
}

// joinGroup sets up a register in slot 5 of group 7, and a tally for leading that group.
func (k *testKernel) joinGroup() {
	k.setTime(packetTime)
	k.operation(0, &rules.Operation{Kind: rules.OperationVacate, Incarnation: 0xabc})
	k.operation(0, &rules.Operation{Kind: rules.OperationJoin, Cluster: packetCluster, Instance: packetInstance, Group: 7, Slot: ownSlot})
	k.operation(0, &rules.Operation{Kind: rules.OperationHold, Rosters: [4]uint64{0x4057}})
	k.member(0, int(leaderSlot)).Expected = 0x12
	k.operation(0, &rules.Operation{
		Kind: rules.OperationAsk, Ballot: rules.NewBallot(1, 1, ownSlot), Seq: 4, WindowNS: uint64(10 * time.Millisecond),
		New: rules.Of(2, 5), Old: rules.Of(2, 5),
	})
	k.tally(0).Round = 10
}

func signedFrame(f rules.Frame) []byte { return wire.AppendFrame(nil, &f, &testKeys) }

// overwrite replaces bytes of a packet.
func overwrite(at int, with ...byte) func([]byte, carrier) []byte {
	return func(b []byte, _ carrier) []byte {
		copy(b[at:], with)
		return b
	}
}

// inFrame replaces bytes of the frame in a packet, without updating the tag.
func inFrame(at int, with ...byte) func([]byte, carrier) []byte {
	return func(b []byte, t carrier) []byte {
		copy(b[t.at()+at:], with)
		return b
	}
}

// reframe builds a packet with a modified and correctly signed heartbeat.
func reframe(change func(*rules.Frame)) func([]byte, carrier) []byte {
	return func(_ []byte, t carrier) []byte {
		f := goodHeartbeat()
		change(&f)
		return packet(t, signedFrame(f))
	}
}

// prioritized inserts a VLAN tag with ID 0, which only carries a priority.
func prioritized(b []byte, _ carrier) []byte { return slices.Insert(b, 12, 0x81, 0x00, 0xe0, 0) }

func vlan(tags int) func([]byte, carrier) []byte {
	return func(b []byte, _ carrier) []byte {
		for range tags {
			b = slices.Insert(b, 12, 0x81, 0x00, 0, 42)
		}
		return b
	}
}

// packetCases each apply one change to a valid heartbeat. A case without a reason is not a Rollcall frame, and is not
// counted.
var packetCases = []struct {
	name   string
	only   []carrier // empty for all transports
	change func([]byte, carrier) []byte
	want   verdict
	reason rules.Reason
}{
	{name: "good", want: sent, reason: rules.ReasonHeartbeatTaken},
	{name: "to own slot", change: reframe(func(f *rules.Frame) { f.To = ownSlot }), want: sent, reason: rules.ReasonHeartbeatTaken},
	{name: "roster missing", change: reframe(func(f *rules.Frame) { f.Ask.Roster++ }), want: sent, reason: rules.ReasonRosterMissing},
	{name: "probe", change: reframe(func(f *rules.Frame) { f.Kind = rules.KindProbe }), want: sent, reason: rules.ReasonProbeAnswered},
	{name: "prepare", change: reframe(func(f *rules.Frame) { f.Kind = rules.KindPrepare }), want: sent, reason: rules.ReasonPromised},
	{name: "leadership transfer to a joining node", change: reframe(func(f *rules.Frame) { f.Kind = rules.KindHandOver }),
		want: dropped, reason: rules.ReasonOldBallot},
	{name: "second key", change: func(_ []byte, t carrier) []byte {
		f := goodHeartbeat()
		f.Key = 1
		return packet(t, wire.AppendFrame(nil, &f, &testKeys))
	}, want: sent, reason: rules.ReasonHeartbeatTaken},
	{name: "group address", only: []carrier{overEther}, change: overwrite(0, hostGroup[:]...), want: sent, reason: rules.ReasonHeartbeatTaken},
	{name: "trailing bytes after the datagram", only: []carrier{overUDP4, overUDP6},
		change: func(b []byte, _ carrier) []byte { return append(b, 1, 2) }, want: sent, reason: rules.ReasonHeartbeatTaken},

	{name: "another ethertype", only: []carrier{overEther}, change: overwrite(12, 0x88, 0xb6), want: passed},
	{name: "another port", only: []carrier{overUDP4}, change: overwrite(36, 0x1e, 0x43), want: passed},
	{name: "another port", only: []carrier{overUDP6}, change: overwrite(56, 0x1e, 0x43), want: passed},
	{name: "from another port", only: []carrier{overUDP4}, change: overwrite(34, 0x80, 0x01), want: sent, reason: rules.ReasonHeartbeatTaken},
	{name: "tcp", only: []carrier{overUDP4}, change: overwrite(23, 6), want: passed},
	{name: "extension header", only: []carrier{overUDP6}, change: overwrite(20, 0), want: passed},
	{name: "first fragment", only: []carrier{overUDP4}, change: overwrite(20, 0x20), want: passed},
	{name: "later fragment", only: []carrier{overUDP4}, change: overwrite(21, 1), want: passed},
	{name: "options", only: []carrier{overUDP4}, change: overwrite(14, 0x46), want: passed},
	{name: "three tags", change: vlan(3), want: passed},

	{name: "one tag", change: vlan(1), want: passed, reason: rules.ReasonVLANTagged},
	{name: "two tags", change: vlan(2), want: passed, reason: rules.ReasonVLANTagged},
	{name: "a priority tag", change: prioritized, want: sent, reason: rules.ReasonHeartbeatTaken},
	{name: "a priority tag before a tag", change: func(b []byte, t carrier) []byte { return prioritized(vlan(1)(b, t), t) },
		want: passed, reason: rules.ReasonVLANTagged},
	{name: "to another MAC", change: overwrite(5, 2), want: passed, reason: rules.ReasonBadDestination},
	{name: "broadcast", change: overwrite(0, 255, 255, 255, 255, 255, 255), want: passed, reason: rules.ReasonBadDestination},
	{name: "group address", only: []carrier{overUDP4, overUDP6},
		change: overwrite(0, hostGroup[:]...), want: passed, reason: rules.ReasonBadDestination},
	{name: "to another address", only: []carrier{overUDP4}, change: overwrite(33, 4), want: passed, reason: rules.ReasonBadDestination},
	{name: "to another address", only: []carrier{overUDP6}, change: overwrite(53, 4), want: passed, reason: rules.ReasonBadDestination},

	{name: "short", change: func(b []byte, t carrier) []byte { return packet(t, b[t.at():len(b)-1]) }, want: dropped, reason: rules.ReasonBadLength},
	{name: "long", change: func(b []byte, t carrier) []byte { return packet(t, append(b[t.at():], 0)) },
		want: dropped, reason: rules.ReasonBadLength},
	{name: "empty", change: func(b []byte, t carrier) []byte { return packet(t, nil) }, want: dropped, reason: rules.ReasonBadLength},
	{name: "truncated", change: func(b []byte, _ carrier) []byte { return b[:len(b)-1] }, want: dropped, reason: rules.ReasonBadLength},
	{name: "lengths disagree", only: []carrier{overUDP4}, change: overwrite(16, 1, 0), want: dropped, reason: rules.ReasonBadLength},
	{name: "lengths disagree", only: []carrier{overUDP6}, change: overwrite(18, 1, 0), want: dropped, reason: rules.ReasonBadLength},
	{name: "magic", change: inFrame(0, 'r'), want: dropped, reason: rules.ReasonBadVersion},
	{name: "version", change: inFrame(4, 2), want: dropped, reason: rules.ReasonBadVersion},
	{name: "kind 0", change: inFrame(5, 0), want: dropped, reason: rules.ReasonBadKind},
	{name: "kind 8", change: inFrame(5, 8), want: dropped, reason: rules.ReasonBadKind},
	{name: "tag", change: inFrame(15, 0), want: dropped, reason: rules.ReasonBadTag},
	{name: "unsigned change", change: inFrame(287, 1), want: dropped, reason: rules.ReasonBadTag},
	{name: "the other key", change: inFrame(34, 1), want: dropped, reason: rules.ReasonBadTag},
	{name: "no such key", change: inFrame(34, 2), want: dropped, reason: rules.ReasonUnknownKey},
	{name: "cluster", change: reframe(func(f *rules.Frame) { f.Cluster++ }), want: dropped, reason: rules.ReasonBadCluster},
	{name: "earlier instance", change: reframe(func(f *rules.Frame) { f.Instance-- }), want: dropped, reason: rules.ReasonBadInstance},
	{name: "later instance", change: reframe(func(f *rules.Frame) { f.Instance++ }), want: dropped, reason: rules.ReasonHigherInstance},
	{name: "group", change: reframe(func(f *rules.Frame) { f.Group++ }), want: dropped, reason: rules.ReasonNotMember},
	{name: "level", change: reframe(func(f *rules.Frame) { f.Level = 1 }), want: dropped, reason: rules.ReasonNotMember},
	{name: "no such level", change: reframe(func(f *rules.Frame) { f.Level = 4 }), want: dropped, reason: rules.ReasonNotMember},
	{name: "another slot", change: reframe(func(f *rules.Frame) { f.To = 6 }), want: dropped, reason: rules.ReasonBadSlot},
	{name: "no such slot", change: reframe(func(f *rules.Frame) { f.To = 300 }), want: dropped, reason: rules.ReasonBadSlot},

	{name: "echo", change: func(_ []byte, t carrier) []byte { return packet(t, signedFrame(goodReply())) },
		want: dropped, reason: rules.ReasonReplyTaken},
	{name: "unsolicited promise", change: func(_ []byte, t carrier) []byte {
		f := goodReply()
		f.Kind = rules.KindPromise
		return packet(t, signedFrame(f))
	}, want: dropped, reason: rules.ReasonNotAsking},
	{name: "relayed to this node", change: reframe(func(f *rules.Frame) { f.To, f.Flags, f.Via = ownSlot, rules.FlagRelay, 1 }),
		want: sent, reason: rules.ReasonHeartbeatTaken},
	{name: "relayed by another member", change: reframe(func(f *rules.Frame) { f.To, f.Flags, f.Via = 200, rules.FlagRelay, 1 }),
		want: dropped, reason: rules.ReasonBadSlot},
	{name: "relay request before any view", change: reframe(func(f *rules.Frame) { f.To, f.Flags, f.Via = 200, rules.FlagRelay, ownSlot }),
		want: dropped, reason: rules.ReasonBadSlot},

	{name: "answer", change: func(_ []byte, t carrier) []byte {
		f := goodReply()
		f.Kind = rules.KindAnswer
		return packet(t, signedFrame(f))
	}, want: dropped, reason: rules.ReasonAnswerTaken},
	{name: "reply from another incarnation", change: func(_ []byte, t carrier) []byte {
		f := goodReply()
		f.Reply.Incarnation++
		return packet(t, signedFrame(f))
	}, want: dropped, reason: rules.ReasonStranger},
	{name: "reply from an empty slot", change: func(_ []byte, t carrier) []byte {
		f := goodReply()
		f.From = 9
		return packet(t, signedFrame(f))
	}, want: dropped, reason: rules.ReasonBadSlot},
	{name: "reply from a slot out of range", change: func(_ []byte, t carrier) []byte {
		f := goodReply()
		f.From = 256
		return packet(t, signedFrame(f))
	}, want: dropped, reason: rules.ReasonBadSlot},
	{name: "reply to a future round", change: func(_ []byte, t carrier) []byte {
		f := goodReply()
		f.Round++
		return packet(t, signedFrame(f))
	}, want: dropped, reason: rules.ReasonStale},
}

func TestKernelPackets(t *testing.T) {
	k := openTestKernel(t)
	for _, entry := range testEntries {
		for _, c := range packetCases {
			on := c.only
			if len(on) == 0 {
				on = carriers
			}
			for _, tr := range on {
				t.Run(entry.name+"/"+tr.String()+"/"+c.name, func(t *testing.T) {
					k.TB = t
					k.joinGroup()
					b := packet(tr, signedFrame(goodHeartbeat()))
					if c.change != nil {
						b = c.change(b, tr)
					}
					before := *k.counters()
					action, out := k.run(entry.program, b)
					want := [...]uint32{passed: entry.pass, dropped: entry.drop, sent: entry.send}[c.want]
					if action != want {
						t.Errorf("action %d, want %d", action, want)
					}
					if c.want != sent && !bytes.Equal(out, untagged(b)) {
						t.Errorf("a packet that is not answered was changed")
					}
					if c.reason != rules.ReasonNone {
						before[c.reason]++
					}
					if diff := cmp.Diff(before, *k.counters()); diff != "" {
						t.Errorf("counters (-want +got), want one more of %v:\n%s", c.reason, diff)
					}
				})
			}
		}
	}
}

// TestKernelAnswer compares the reply to a valid heartbeat with one that is written out by hand.
func TestKernelAnswer(t *testing.T) {
	k := openTestKernel(t)
	for _, entry := range testEntries {
		for _, tr := range carriers {
			for _, tag := range []string{"", "/tagged"} {
				t.Run(entry.name+"/"+tr.String()+tag, func(t *testing.T) {
					k.TB = t
					k.joinGroup()
					heartbeat := goodHeartbeat()
					ask := packet(tr, signedFrame(heartbeat))
					if tag != "" {
						ask = prioritized(ask, tr)
					}
					_, out := k.run(entry.program, ask)
					got, why := wire.ParseFrame(out[tr.at():], &testKeys)
					if why != rules.ReasonNone {
						t.Fatalf("the reply is not a valid frame: %v", why)
					}
					a := heartbeat.Ask
					want := rules.Frame{
						Kind: rules.KindReply, Cluster: packetCluster, Instance: packetInstance, Group: 7,
						From: ownSlot, To: leaderSlot, Ballot: heartbeat.Ballot, Round: 10, Sent: 77,
						Reply: rules.Reply{
							Incarnation: 0xabc, Promised: heartbeat.Ballot, Committed: 3, Roster: 0x4057,
							Accepted:    rules.Proposal{Ballot: heartbeat.Ballot, Seq: 4, Digest: 0xd4, Roster: 0x4057, New: a.New, Old: a.Old},
							DaemonAgeMS: rules.NoDaemon, Health: rules.HealthStaysIn, WireMin: 1, WireMax: 1,
						},
					}
					if diff := cmp.Diff(want, got); diff != "" {
						t.Errorf("reply (-want +got):\n%s", diff)
					}
					checkHeaders(t, tr, out)
					if s := k.register(0).State; s != rules.RegisterMember {
						t.Errorf("register state %d, want member", s)
					}
				})
			}
		}
	}
}

// checkHeaders checks the headers of a reply from the test host to the peer.
func checkHeaders(t *testing.T, tr carrier, b []byte) {
	t.Helper()
	if len(b) != tr.at()+wire.FrameLen || !bytes.Equal(b[:6], peerMAC[:]) || !bytes.Equal(b[6:12], hostMAC[:]) {
		t.Errorf("%d bytes from %x to %x", len(b), b[6:12], b[:6])
	}
	switch tr {
	case overUDP4:
		if !bytes.Equal(b[26:30], hostIP4[:]) || !bytes.Equal(b[30:34], peerIP4[:]) || sum(b[14:34]) != 0xffff {
			t.Errorf("bad IPv4 header %x", b[14:34])
		}
		if check := binary.BigEndian.Uint16(b[40:]); check != 0 {
			t.Errorf("UDP checksum %#x, want none", check)
		}
	case overUDP6:
		if !bytes.Equal(b[22:38], hostIP6[:]) || !bytes.Equal(b[38:54], peerIP6[:]) {
			t.Errorf("bad IPv6 header %x", b[14:54])
		}
		if got, want := binary.BigEndian.Uint16(b[60:]), udp6Sum(b[14:54], b[54:]); got != want {
			t.Errorf("UDP checksum %#x, want %#x", got, want)
		}
	}
	if tr != overEther &&
		(binary.BigEndian.Uint16(b[tr.at()-8:]) != plane.DefaultPort || binary.BigEndian.Uint16(b[tr.at()-6:]) != plane.DefaultPort) {
		t.Errorf("bad ports %x", b[tr.at()-8:tr.at()-4])
	}
}

// testTimeout limits the wait for an expected event. The tests assert nothing about how soon it happens.
const testTimeout = 20 * time.Second

// TestKernelReportsSilentLeader checks that the kernel reports a silent leader once per silence, and not before
// ceil(k/2) intervals have passed.
func TestKernelReportsSilentLeader(t *testing.T) {
	k := openTestKernelWithClock(t, false)
	watch := func() { k.execute(testOp{op: 3}, nil) }
	k.joinGroup()
	watch()
	timeout := 3 * time.Millisecond
	heartbeat := func(round uint64) {
		f := goodHeartbeat()
		f.Round, f.Ask.IntervalUS, f.Ask.Rounds = round, 1000, 5
		if action, _ := k.run("rc_xdp_door", packet(overEther, signedFrame(f))); action != 3 {
			t.Fatalf("heartbeat %d was not answered", round)
		}
	}
	silence := func(when string) {
		t.Helper()
		for {
			e, ok := k.anyEvent(testTimeout)
			if !ok {
				t.Fatalf("%s: the silence was not reported", when)
			}
			if e.wake != rules.WakeSilent {
				continue // The heartbeat itself caused this event.
			}
			r := k.register(0)
			if e.at.Since(r.HeartbeatAt) < timeout || e.ballot != r.Promised || e.seq != r.Committed.Seq {
				t.Fatalf("%s: unexpected event %+v for the heartbeat at %d", when, e, r.HeartbeatAt)
			}
			return
		}
	}
	heartbeat(11)
	silence("first heartbeat")
	heartbeat(12)
	silence("second heartbeat") // The first silence must not be reported again.

	// The timer stops while the register is vacant, and must work again after a join.
	k.joinGroup()
	watch()
	heartbeat(11)
	silence("after a new join")

	// A running timer switches to the callback of the program that restarts it.
	watch()
	heartbeat(12)
	silence("after restarting the timer")
	if e, ok := k.anyEvent(0); ok {
		t.Errorf("one event too many: %+v", e)
	}
}

// TestRegisterSnapshotsAreConsistent changes a register from two threads, with frames and with operations, while a
// third thread reads it through mmap. Every snapshot must be consistent.
func TestRegisterSnapshotsAreConsistent(t *testing.T) {
	k := openTestKernel(t)
	k.joinGroup()
	rounds := uint64(20_000)
	if testing.Short() {
		rounds = 2_000
	}
	heartbeat := func(round uint64) rules.Frame {
		f := goodHeartbeat()
		f.Round, f.Ask.Seq, f.Ask.Digest, f.Ask.Epoch = round, round, round, round
		f.Ask.New = rules.Bitmap{round | 1<<ownSlot, round, round, round}
		return f
	}
	var writers, reader sync.WaitGroup
	var done atomic.Bool
	var taken atomic.Uint64
	writers.Go(func() { // frames
		entry, out := k.programs.XDPEntry, make([]byte, 4096)
		for round := uint64(11); round < rounds; round += 2 {
			if _, err := entry.Run(&ebpf.RunOptions{Data: packet(overEther, signedFrame(heartbeat(round))), DataOut: out}); err != nil {
				t.Error(err)
				return
			}
		}
	})
	writers.Go(func() { // operations; only this goroutine may use the harness
		for round := uint64(12); round < rounds; round += 2 {
			if why, _, _ := k.deliver(0, signedFrame(heartbeat(round))); why == rules.ReasonHeartbeatTaken {
				taken.Add(1)
			}
		}
	})
	copies := 0
	reader.Go(func() {
		var r rules.Register
		for ; !done.Load(); copies++ {
			snapshot(&r, k.register(0))
			a := &r.Accepted
			whole := a.Seq == 0 || r.HeartbeatRound == a.Seq && r.Epoch == a.Seq && a.Digest == a.Seq && a.New[3] == a.Seq &&
				r.Replied[0].Round == a.Seq
			if !whole {
				t.Errorf("torn snapshot: round %d, epoch %d, accepted %+v", r.HeartbeatRound, r.Epoch, *a)
				return
			}
		}
	})
	writers.Wait()
	done.Store(true)
	reader.Wait()
	n := k.counters()[rules.ReasonHeartbeatTaken] + taken.Load()
	if n == 0 || copies == 0 {
		t.Errorf("%d heartbeats were accepted and %d snapshots compared, want some of each", n, copies)
	}
	if r := k.register(0); r.Version%2 != 0 || r.HeartbeatRound < rounds-2 {
		t.Errorf("in the end: version %d, round %d", r.Version, r.HeartbeatRound)
	}
}

// relayed returns a request from the leader in slot 2 to slot to, through the member in slot via.
func relayed(kind rules.Kind, round uint64, via, to uint16) rules.Frame {
	f := goodHeartbeat()
	f.Kind, f.Round, f.Flags, f.Via, f.To = kind, round, rules.FlagRelay, via, to
	return f
}

// TestKernelRelay checks which frames the BPF program relays and which it rejects.
func TestKernelRelay(t *testing.T) {
	k := openTestKernel(t)
	const ether, udp4, udp6, nowhere = 200, 1, 254, 3 // see testPeer
	answer := func(f rules.Frame) rules.Frame {
		f.Kind, f.From, f.To = f.Kind+1, f.To, f.From // Each request's kind is followed by the kind of its reply.
		f.Ask = rules.Ask{}
		return f
	}
	for _, entry := range testEntries {
		t.Run(entry.name, func(t *testing.T) {
			k.TB = t
			k.joinGroup()
			*k.relay(0, int(leaderSlot)) = rules.Relay{}
			b := goodHeartbeat()
			b.Ask.New = rules.Of(1, 2, 3, 5, 200, 254)
			b.Ask.Committed = b.Ask.Seq
			k.run(entry.program, packet(overEther, signedFrame(b)))
			ask := relayed(rules.KindHeartbeat, 11, ownSlot, ether)
			for _, c := range []struct {
				name string
				over carrier
				f    rules.Frame
				want rules.Reason
			}{
				{"a beat", overEther, ask, rules.ReasonRelayed},
				{"a duplicate heartbeat", overEther, ask, rules.ReasonReplayed},
				{"its reply", overUDP6, answer(ask), rules.ReasonRelayed},
				{"a duplicate reply", overUDP6, answer(ask), rules.ReasonReplayed},
				{"to a second member", overUDP4, relayed(rules.KindHeartbeat, 11, ownSlot, udp4), rules.ReasonRelayed},
				{"to a third member", overUDP6, relayed(rules.KindHeartbeat, 11, ownSlot, udp6), rules.ReasonRelayed},
				{"to a member on another transport", overUDP4, relayed(rules.KindHeartbeat, 12, ownSlot, ether), rules.ReasonNoWay},
				{"to a member without an address", overEther, relayed(rules.KindHeartbeat, 12, ownSlot, nowhere), rules.ReasonNoWay},
				{"from an old round", overEther, ask, rules.ReasonOldRound},
				{"an unsolicited reply", overUDP6, answer(relayed(rules.KindHeartbeat, 12, ownSlot, udp6)), rules.ReasonNotAsking},
				{"a probe", overEther, relayed(rules.KindProbe, 13, ownSlot, ether), rules.ReasonRelayed},
				{"a prepare", overEther, relayed(rules.KindPrepare, 14, ownSlot, ether), rules.ReasonBadKind},
				{"to a non-member", overEther, relayed(rules.KindHeartbeat, 14, ownSlot, 9), rules.ReasonBadSlot},
				{"to all", overEther, relayed(rules.KindHeartbeat, 14, ownSlot, rules.ToAll), rules.ReasonBadSlot},
				{"back to its sender", overEther, relayed(rules.KindHeartbeat, 14, ownSlot, leaderSlot), rules.ReasonBadSlot},
				{"through another relay", overEther, relayed(rules.KindHeartbeat, 14, 1, ether), rules.ReasonBadSlot},
				{"to this node", overEther, relayed(rules.KindProbe, 14, 1, ownSlot), rules.ReasonProbeAnswered},
			} {
				in := signedFrame(c.f)
				before := *k.counters()
				action, out := k.run(entry.program, packet(c.over, in))
				before[c.want]++
				if *k.counters() != before {
					t.Errorf("%s: want only the counter %v to change", c.name, c.want)
				}
				switch {
				case c.want == rules.ReasonRelayed:
					want, _ := passOn(0, c.over, in)
					if action != entry.send || !bytes.Equal(out, want) {
						t.Errorf("%s: action %d\n%x, want\n%x", c.name, action, out, want)
					}
				case c.want == rules.ReasonProbeAnswered:
					f, _ := wire.ParseFrame(out[c.over.at():], &testKeys)
					if action != entry.send || f.Flags != rules.FlagRelay || f.Via != 1 || f.To != leaderSlot {
						t.Errorf("%s: action %d, the reply does not return through the same relay: %+v", c.name, action, f)
					}
				case action != entry.drop:
					t.Errorf("%s: action %d, want it dropped", c.name, action)
				}
			}
		})
	}
}

// TestKernelAnswersRetry checks that a repeated heartbeat is answered again only if it is addressed to this slot alone.
func TestKernelAnswersRetry(t *testing.T) {
	k := openTestKernel(t)
	k.joinGroup()
	run := func(to uint16) rules.Frame {
		f := goodHeartbeat()
		f.To = to
		_, out := k.run(testEntries[0].program, packet(overEther, signedFrame(f)))
		f, _ = wire.ParseFrame(out[14:], &testKeys)
		return f
	}
	first := run(rules.ToAll)
	register := *k.register(0)
	if again := run(ownSlot); again != first {
		t.Errorf("answered %+v, then %+v", first, again)
	}
	if got := *k.register(0); got.Replied != register.Replied || got.LeaseUntil != register.LeaseUntil || got.HeartbeatAt != register.HeartbeatAt {
		t.Errorf("the register applied the heartbeat twice: %+v, then %+v", register, got)
	}
	if run(rules.ToAll); k.counters()[rules.ReasonOldRound] != 1 {
		t.Error("a heartbeat to all members was answered twice")
	}
}
