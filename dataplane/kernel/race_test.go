package kernel

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
)

// These tests are about CPUs that run the programs at the same time. The frames reach the programs through
// BPF_PROG_TEST_RUN, so nothing is attached and nothing is sent.

func leaderCommand(members rules.Bitmap, seq uint64) rules.Command {
	return rules.Command{
		Kind: rules.CommandBeat, Ballot: rules.NewBallot(1, 2, ownSlot), Seq: seq, New: members, Old: members,
		WindowNS: uint64(10 * time.Millisecond),
		Beats: rules.Beats{
			Committed: 4, Digest: 0xd4, Roster: 0x4057, IntervalUS: 10_000, Rounds: 5, LeaseUS: 35_000,
			GraceNS: 1 << 62, StaleMS: 1 << 31, Patience: rules.RoundsMax,
		},
	}
}

func memberReply(from uint16, round uint64, sent rules.Time) []byte {
	f := goodEcho()
	f.From, f.Round, f.Sent = from, round, sent
	f.Ballot = rules.NewBallot(1, 2, ownSlot)
	f.Reply.Promised, f.Reply.Accepted.Ballot = f.Ballot, f.Ballot
	return packet(overUDP4, signedFrame(f))
}

// TestReplyCountedAfterSnapshotStopsRemoval plays one interleaving of two CPUs with the test clock. The programs read
// the clock before they take the lock, so a reply can carry a time before the daemon's step and still be missing from
// that step's copy of the tally. The daemon passes the time of its step as Command.Since.
func TestReplyCountedAfterSnapshotStopsRemoval(t *testing.T) {
	const interval, silent, healthy = 10 * time.Millisecond, 1, 2
	k := openTestKernel(t)
	k.joinGroup()
	k.member(0, silent).Expected, k.member(0, healthy).Expected, k.member(0, int(ownSlot)).Expected = 0x12, 0x12, 0xabc
	c := leaderCommand(rules.Of(silent, healthy, ownSlot), 4)
	k.command(0, &c)
	now := packetTime
	for round := uint64(1); round <= 6; round++ {
		now = now.Add(interval)
		k.setTime(now)
		k.beat(0)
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

	// The next regular heartbeat leaves before the daemon's command arrives.
	k.setTime(now.Add(interval))
	_, signed := k.beat(0)
	beat, _ := wire.ParseFrame(signed, &testKeys)
	c = leaderCommand(rules.Of(healthy, ownSlot), 5)
	c.Silent, c.Since = rules.Of(silent), step
	k.command(0, &c)
	if beat.Ask.Heard1.Has(silent) && k.tally(0).Seq == 5 {
		t.Error("the tally accepted the removal of a member whose lease its last heartbeat extended")
	}
}

// TestTallyUnderParallelReplies lets four threads deliver the replies of 255 members, each twice, while another thread
// copies the tally as the daemon does. No reply may be lost or counted twice, and no copy may be torn.
func TestTallyUnderParallelReplies(t *testing.T) {
	const rounds, threads = 40, 4
	k := openTestKernelWithClock(t, false)
	k.joinGroup()
	var all rules.Bitmap
	for s := range uint16(rules.Slots) {
		all.Set(s)
		k.member(0, int(s)).Expected = 0x12
	}
	k.member(0, int(ownSlot)).Expected = 0xabc
	c := leaderCommand(all, 4)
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
				if h.Round != before.Heard[s].Round && h.EchoAt.Before(since) {
					late++
				}
			}
			copies, before, since = copies+1, after, now
		}
	})
	for round := uint64(1); round <= rounds; round++ {
		k.command(0, &c)
		k.register(0).AgentAt = plane.Now()
		k.beat(0)
		var senders sync.WaitGroup
		for thread := range uint16(threads) {
			senders.Go(func() {
				for s := thread % 2; s < rules.Slots; s += 2 {
					if s != ownSlot {
						k.coll.Programs["rc_xdp_door"].Test(memberReply(s, round, plane.Now()))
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
		n[rules.ReasonEchoTaken], n[rules.ReasonReplayed], copies, late)
	want := uint64(rounds * (rules.Slots - 1))
	if n[rules.ReasonEchoTaken] != want || n[rules.ReasonReplayed] != want || torn > 0 || k.tally(0).Votes != all {
		t.Errorf("want %d replies and as many duplicates; %d torn entries", want, torn)
	}
}
