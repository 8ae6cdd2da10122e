package kernel

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

// These tests are about CPUs that run the programs at the same time. The frames reach the programs through
// BPF_PROG_TEST_RUN, so nothing is attached and nothing is sent.

func leaderOperation(members rules.Bitmap, seq uint64) rules.Operation {
	return rules.Operation{
		Kind: rules.OperationHeartbeat, Ballot: rules.NewBallot(1, 2, ownSlot), Seq: seq, New: members, Old: members,
		WindowNS: uint64(10 * time.Millisecond),
		Heartbeats: rules.Heartbeats{
			Committed: 4, Digest: 0xd4, Roster: 0x4057, IntervalUS: 10_000, Rounds: 5, LeaseUS: 35_000,
			GraceNS: 1 << 62, StaleMS: 1 << 31, Patience: rules.RoundsMax,
		},
	}
}

func memberReply(from uint16, round uint64, sent rules.Time) []byte {
	f := goodReply()
	f.From, f.Round, f.Sent = from, round, sent
	f.Ballot = rules.NewBallot(1, 2, ownSlot)
	f.Reply.Promised, f.Reply.Accepted.Ballot = f.Ballot, f.Ballot
	return packet(overUDP4, signedFrame(f))
}

// joinFullGroup joins a group with a member in every slot, and returns those slots.
func (k *testKernel) joinFullGroup() (all rules.Bitmap) {
	k.joinGroup()
	for s := range uint16(rules.Slots) {
		all.Set(s)
		k.member(0, int(s)).Expected = 0x12
	}
	k.member(0, int(ownSlot)).Expected = 0xabc
	return all
}

// TestReplyCountedAfterSnapshotStopsRemoval plays one interleaving of two CPUs with the test clock. The programs read
// the clock before they take the lock, so a reply can carry a time before the daemon's step and still be missing from
// that step's copy of the tally. The daemon passes the time of its step as Operation.Since.
func TestReplyCountedAfterSnapshotStopsRemoval(t *testing.T) {
	const interval, silent, healthy = 10 * time.Millisecond, 1, 2
	k := openTestKernel(t)
	k.joinGroup()
	k.member(0, silent).Expected, k.member(0, healthy).Expected, k.member(0, int(ownSlot)).Expected = 0x12, 0x12, 0xabc
	c := leaderOperation(rules.Of(silent, healthy, ownSlot), 4)
	k.operation(0, &c)
	now := packetTime
	for round := uint64(1); round <= 6; round++ {
		now = now.Add(interval)
		k.setTime(now)
		k.heartbeat(0)
		k.run("rc_xdp_door", memberReply(healthy, round, now))
		if round == 1 {
			k.run("rc_xdp_door", memberReply(silent, round, now))
		}
	}

	// CPU 0 has read the clock for the silent member's reply, and is interrupted. CPU 1 runs the daemon's step.
	step := now.Add(rules.MissedAfter(interval))
	var seen rules.Tally
	seen.Asking, seen.Heard = k.tally(0).Asking, k.tally(0).Heard
	if !seen.Sweep(step, 0, ownSlot).Accused.Has(silent) {
		t.Fatal("the daemon has no reason to remove the member")
	}
	k.setTime(step.Add(-time.Microsecond))
	k.run("rc_xdp_door", memberReply(silent, 6, now))

	// The next regular heartbeat leaves before the daemon's operation arrives.
	k.setTime(now.Add(interval))
	_, signed := k.heartbeat(0)
	heartbeat, _ := wire.ParseFrame(signed, &testKeys)
	c = leaderOperation(rules.Of(healthy, ownSlot), 5)
	c.Silent, c.Since = rules.Of(silent), step
	k.operation(0, &c)
	if heartbeat.Ask.Heard1.Has(silent) && k.tally(0).Seq == 5 {
		t.Error("the tally accepted the removal of a member whose lease its last heartbeat extended")
	}
}

// TestTallyUnderParallelReplies lets four threads deliver the replies of 255 members, each twice, while another thread
// copies the tally as the daemon does. No reply may be lost or counted twice, and no copy may be torn.
func TestTallyUnderParallelReplies(t *testing.T) {
	const rounds, threads = 40, 4
	k := openTestKernelWithClock(t, false)
	all := k.joinFullGroup()
	c := leaderOperation(all, 4)
	c.Now = 1

	var done atomic.Bool
	var reader sync.WaitGroup
	var copies, torn, late int
	reader.Go(func() {
		var before, after tallyPage
		var since rules.Time
		for !done.Load() {
			now := plane.Now()
			snapshot(&after, k.tally(0))
			for s := range after.Heard {
				h := &after.Heard[s]
				if after.Votes.Has(uint16(s)) != (h.Round > 0) || h.Round > after.Round || h.Round > 0 && h.Answered&1 == 0 {
					torn++
				}
				if h.Round != before.Heard[s].Round && h.ReplyAt.Before(since) {
					late++
				}
			}
			copies, before, since = copies+1, after, now
		}
	})
	for round := uint64(1); round <= rounds; round++ {
		k.operation(0, &c)
		k.register(0).DaemonAt = plane.Now()
		k.heartbeat(0)
		var senders sync.WaitGroup
		for thread := range uint16(threads) {
			senders.Go(func() {
				for s := thread % 2; s < rules.Slots; s += 2 {
					if s != ownSlot {
						k.programs.XDPEntry.Test(memberReply(s, round, plane.Now()))
					}
				}
			})
		}
		senders.Wait()
	}
	done.Store(true)
	reader.Wait()
	n := k.counters()
	t.Logf("%d replies counted, %d duplicates, %d copies; %d replies were missing from a copy that began after their time",
		n[rules.ReasonReplyTaken], n[rules.ReasonReplayed], copies, late)
	want := uint64(rounds * (rules.Slots - 1))
	if n[rules.ReasonReplyTaken] != want || n[rules.ReasonReplayed] != want || torn > 0 || k.tally(0).Votes != all {
		t.Errorf("want %d replies and as many duplicates; %d torn entries", want, torn)
	}
}

// TestOvertakenReplyShortensNoLease plays a CPU that stalls with a member's reply while another CPU counts the next.
// The member's lease runs from that next reply, so the leader must not remove the member sooner.
func TestOvertakenReplyShortensNoLease(t *testing.T) {
	const interval, member = 10 * time.Millisecond, 1
	k := openTestKernel(t)
	k.joinGroup()
	k.member(0, member).Expected, k.member(0, int(ownSlot)).Expected = 0x12, 0xabc
	c := leaderOperation(rules.Of(member, ownSlot), 4)
	k.operation(0, &c)
	first, second := packetTime, packetTime.Add(interval)
	k.heartbeat(0)
	k.setTime(second)
	k.heartbeat(0)
	k.run("rc_xdp_door", memberReply(member, 2, second))
	k.readClockAt(first)
	k.run("rc_xdp_door", memberReply(member, 1, first))

	lease := time.Duration(c.Heartbeats.LeaseUS) * time.Microsecond
	c = leaderOperation(rules.Of(ownSlot), 5)
	c.Silent, c.Since = rules.Of(member), second.Add(lease-time.Microsecond)
	k.operation(0, &c)
	if k.tally(0).Seq == 5 {
		t.Error("the tally accepted the removal of a member whose lease is still running")
	}
}

// TestOvertakenTickExtendsNoUpperLease plays a CPU that stalls with a tick while another CPU counts a reply. The member
// adds the remaining upper lease to the time of that reply, so the sum must not exceed the leader's own upper lease.
func TestOvertakenTickExtendsNoUpperLease(t *testing.T) {
	const member = 1
	k := openTestKernel(t)
	k.joinGroup()
	k.member(0, member).Expected, k.member(0, int(ownSlot)).Expected = 0x12, 0xabc
	replied, until := packetTime.Add(5*time.Millisecond), packetTime.Add(time.Second)
	above := k.register(2)
	above.State, above.LeaseUntil, above.UpperUntil = rules.RegisterMember, until, until
	c := leaderOperation(rules.Of(member, ownSlot), 4)
	c.Now, c.Heartbeats.Upper = 1, 1
	k.operation(0, &c)
	k.heartbeat(0)
	k.operation(0, &c)
	k.setTime(replied)
	k.run("rc_xdp_door", memberReply(member, 1, packetTime))
	k.readClockAt(packetTime)
	_, signed := k.heartbeat(0)
	heartbeat, _ := wire.ParseFrame(signed, &testKeys)
	if got := replied.Add(time.Duration(heartbeat.Ask.UpperUS) * time.Microsecond); !heartbeat.Ask.Heard1.Has(member) || got != until {
		t.Errorf("the heartbeat gives %v an upper lease until %d, want slot %d and %d", heartbeat.Ask.Heard1, got, member, until)
	}
}

// stress calls all functions repeatedly and in parallel, for a second.
func stress(functions ...func()) {
	end := time.Now().Add(time.Second)
	var all sync.WaitGroup
	for _, f := range functions {
		all.Go(func() {
			for time.Now().Before(end) {
				f()
			}
		})
	}
	all.Wait()
}

// TestLeaderUnderStress runs operations, ticks, and replies through both hooks in parallel, with the real clock. Every
// copy of the tally must be consistent, time must never go backward, and every heartbeat must be counted. The
// group is full, so that one CPU is still busy with the recipients of a heartbeat when another starts on the next.
func TestLeaderUnderStress(t *testing.T) {
	const member = 1
	k := openTestKernelWithClock(t, false)
	k.put("rc_host", 1, make([]byte, len(plane.BytesOf(&hosts[1])))) // There is one rail, without multicast.
	k.put(mapPeer, int(ownSlot)*rules.RailsMax, peer{})
	c := leaderOperation(k.joinFullGroup(), 4)
	c.Now, c.Heartbeats.IntervalUS = 1, 10_000_000 // No round ends, so the leader keeps its quorum.
	command := slices.Concat(plane.BytesOf(&opHeader{op: opApply}), plane.BytesOf(&c))
	frame := make([]byte, wire.FrameLen) // No peer has a header of length 0, so no frame is sent.
	run := func(program string, packet []byte, context *skb) {
		if _, err := runOnce(k.coll.Programs[program], packet, context); err != nil && !errors.Is(err, unix.EINTR) {
			t.Error(err)
		}
	}
	var torn, backward atomic.Int64
	worker := func(entry string) func() {
		var before, after tallyPage
		return func() {
			for range 8 {
				run(progControl, command, nil)
				run(progTick, frame, &skb{mark: clockMark + immediateFrame})
				run(entry, memberReply(member, atomic.LoadUint64(&k.tally(0).Round), plane.Now()), nil)
			}
			snapshot(&after, k.tally(0))
			h, own := &after.Heard[member], &after.Heard[ownSlot]
			if own.Round != after.Round || h.Round > after.Round || own.ReplyAt != after.SentAt[after.Round%64] {
				torn.Add(1)
			}
			times := slices.Concat(after.SentAt[after.Round%64+1:], after.SentAt[:after.Round%64+1])
			if !slices.IsSorted(times) || h.ReplyAt < before.Heard[member].ReplyAt {
				backward.Add(1)
			}
			before = after
		}
	}
	stress(worker(progXDPEntry), worker(progTCEntry), worker(progXDPEntry), worker(progTCEntry))

	var p pace
	must.Do(t, k.maps.Pace.Lookup(uint32(0), &p))
	rounds, replies := k.tally(0).Round, k.counters()[rules.ReasonReplyTaken]
	t.Logf("%d rounds, %d replies", rounds, replies)
	if torn.Load() > 0 || backward.Load() > 0 || p.Heartbeats[0] != rounds || replies == 0 {
		t.Errorf("%d copies were torn, time went backward in %d, and %d heartbeats were counted", torn.Load(), backward.Load(), p.Heartbeats[0])
	}
	if want := rounds * (rules.Slots - 1); p.Unsent != want {
		t.Errorf("%d unsent frames were counted, want %d", p.Unsent, want)
	}
}

// TestEmptyKeySlotIsUnguessable checks a slot that was never used and one that was cleared. While the daemon writes a
// slot, a program on another CPU can take the bytes of the empty slot for a key.
func TestEmptyKeySlotIsUnguessable(t *testing.T) {
	one := &wire.Keys{Slots: [wire.KeySlots][16]byte{testKeys.Slots[0]}}
	planetest.NewWire(t).Enter(t, 0)
	opt := planetest.Options(planetest.PinDir(t))
	opt.Attach, opt.Keys = plane.AttachTC, one
	k := openKernel(t, opt)
	var unused, cleared key
	must.Do(t, k.maps.Key.Lookup(uint32(1), plane.BytesOf(&unused)))
	must.Do(t, errors.Join(k.SetKeys(&testKeys), k.SetKeys(one)))
	must.Do(t, k.maps.Key.Lookup(uint32(1), plane.BytesOf(&cleared)))
	retired, _ := wire.KeyWords(testKeys.Slots[1])
	for _, e := range []key{unused, cleared} {
		if e.present != 0 || e.k0 == 0 || e.k1 == 0 || e.k0 == retired || unused == cleared {
			t.Errorf("an empty slot holds %+v, want random bytes that are not marked as present", e)
		}
	}
}
