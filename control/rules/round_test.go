package rules

import (
	"testing"
	"time"

	"pgregory.net/rapid"
)

const testInterval = 10 * time.Millisecond

// newLeader returns the register and tally of a leader in slot 0. Its group has the given number of members and has
// decided view 5. The first heartbeat is due.
func newLeader(members uint16) (*Register, *Tally) {
	ballot := NewBallot(1, 1, 0)
	r := &Register{State: RegisterMember, Incarnation: 100, Cluster: 5, Instance: 1, Rosters: [HeldRosters]uint64{3}, Promised: ballot, DaemonAt: 1e9}
	t := &Tally{}
	var all Bitmap
	for s := range members {
		all.Set(s)
		t.Members[s].Expected = 100 + uint64(s)
	}
	t.apply(&Operation{
		Kind: OperationHeartbeat, Ballot: ballot, Seq: 5, New: all, Old: all, WindowNS: uint64(testInterval),
		Heartbeats: Heartbeats{
			Committed: 5, Roster: 3, GraceNS: uint64(time.Second), IntervalUS: uint32(testInterval / time.Microsecond), LeaseUS: 35_000,
			Rounds: 5, StaleMS: 3000, Patience: 2,
		},
	})
	return r, t
}

// replyFrom delivers a reply to the heartbeat from each of the slots, after the given delay.
func replyFrom(t *Tally, heartbeat *Frame, after time.Duration, slots ...uint16) {
	for _, s := range slots {
		f := *heartbeat
		f.Kind, f.From, f.To, f.Ask = KindReply, s, 0, Ask{}
		f.Reply = Reply{Incarnation: 100 + uint64(s), Promised: heartbeat.Ballot,
			Accepted: Proposal{Ballot: heartbeat.Ballot, Seq: heartbeat.Ask.Seq}}
		t.Receive(heartbeat.Sent.Add(after), &f)
	}
}

func TestHeartbeatFollowsSchedule(t *testing.T) {
	r, a := newLeader(3)
	start := Time(1e9)
	for _, c := range []struct {
		at      time.Duration
		ordered bool
		sent    bool
		next    time.Duration // when the next heartbeat is due
		counted bool
	}{
		{0, false, true, testInterval, true},
		{testInterval * 7 / 10, false, false, testInterval, true},
		{testInterval * 8 / 10, false, true, testInterval * 18 / 10, true},  // early
		{testInterval * 20 / 10, false, true, testInterval * 28 / 10, true}, // late
		{testInterval * 22 / 10, true, true, testInterval * 28 / 10, false}, // requested between two regular heartbeats
		{testInterval * 28 / 10, false, true, testInterval * 38 / 10, true},
		{testInterval * 36 / 10, true, true, testInterval * 46 / 10, true}, // requested when nearly due
		{testInterval * 90 / 10, false, true, testInterval * 100 / 10, true},
	} {
		if a.Requested = 0; c.ordered {
			a.Requested = 1
			if a.Due() != 0 {
				t.Errorf("at %v: the requested heartbeat is due at %v, want 0", c.at, a.Due())
			}
		}
		round := a.Round
		f, to, _, sent := a.Heartbeat(start.Add(c.at), r, nil)
		if sent != c.sent || sent != (a.Round == round+1) {
			t.Fatalf("at %v: sent %v, round %d after %d", c.at, sent, a.Round, round)
		}
		if due := a.Due().Since(start); due != c.next || a.Counted&1 == 1 != c.counted {
			t.Errorf("at %v: the next heartbeat is due at %v, want %v; counted %b", c.at, due, c.next, a.Counted)
		}
		if sent {
			replyFrom(a, &f, time.Microsecond, 1, 2)
			if to != Of(0, 1, 2) || f.Sent != start.Add(c.at) || f.Round != a.Round || r.HeartbeatRound != a.Round || !a.Votes.Has(0) {
				t.Errorf("at %v: sent to %v: %+v; the leader's register is at round %d", c.at, to, f, r.HeartbeatRound)
			}
		}
	}
}

// TestLeasesAboveNeedSeats checks lease rule 2 above level 0. Group leaders pass down the leases that they get there,
// so they must get none unless a quorum of the voters replied, however many group leaders did.
func TestLeasesAboveNeedSeats(t *testing.T) {
	const own = FirstSeat
	for _, c := range []struct {
		answer []uint16
		want   Bitmap
	}{{[]uint16{0, 1, 2}, Bitmap{}}, {[]uint16{0, own + 1}, Of(0, own, own+1)}} {
		r, a := newLeader(Slots)
		r.Level, r.Slot, r.Incarnation = 1, own, a.Members[own].Expected
		a.New = Of(0, 1, 2, own, own+1, own+2)
		a.Old = a.New
		first, _, _, _ := a.Heartbeat(1e9, r, nil)
		replyFrom(a, &first, time.Microsecond, c.answer...)
		if next, _, _, sent := a.Heartbeat(Time(1e9).Add(testInterval), r, nil); !sent || next.Ask.Heard1 != c.want {
			t.Errorf("%v answered: leases of %v are extended, want %v; sent %v", c.answer, next.Ask.Heard1, c.want, sent)
		}
	}
}

// TestHeartbeatsStop checks that each condition alone stops the heartbeats and wakes the daemon.
func TestHeartbeatsStop(t *testing.T) {
	for name, modify := range map[string]func(r *Register, a *Tally, now Time){
		"the register promised a higher ballot": func(r *Register, a *Tally, _ Time) { r.Promised = a.Ballot + 1<<16 },
		"the node was removed":                  func(r *Register, _ *Tally, _ Time) { r.State = RegisterOut },
		"the register is being migrated":        func(r *Register, _ *Tally, _ Time) { r.State = RegisterFrozen },
		"the daemon is silent":                  func(r *Register, _ *Tally, now Time) { r.DaemonAt = now.Add(-time.Second - 1) },
		"no quorum for k rounds": func(_ *Register, a *Tally, _ Time) {
			for s := range a.Heard {
				a.Heard[s] = Heard{}
			}
			a.QuorumAt, a.Counted = 0, 0b11111
		},
	} {
		r, a := newLeader(3)
		now := Time(1e9)
		for range 6 {
			f, _, _, _ := a.Heartbeat(now, r, nil)
			replyFrom(a, &f, time.Microsecond, 1, 2)
			now = now.Add(testInterval)
		}
		modify(r, a, now)
		if _, _, wake, sent := a.Heartbeat(now, r, nil); sent || wake&WakeRounds == 0 || a.Due() != MaxTime {
			t.Errorf("%s: sent %v, wake %b, due %v", name, sent, wake, a.Due())
		}
	}
}

// TestLeaderResignsIfDaemonDoesNotReact checks that a failed member or an unannounced decision makes the tally resign
// if the daemon does not react within Patience rounds. A later OperationHeartbeat under the same ballot must be
// ignored. In a healthy group, the tally must not resign.
func TestLeaderResignsIfDaemonDoesNotReact(t *testing.T) {
	for name, c := range map[string]struct {
		crashed, undecided bool
		daemonReacts       bool
		last               uint64 // the last round that is sent
	}{
		"no pending work":                         {last: 30},
		"a member failed":                         {crashed: true, last: 8}, // The daemon is woken when round 6 is sent.
		"a member failed, the daemon reacts":      {crashed: true, daemonReacts: true, last: 30},
		"unannounced decision":                    {undecided: true, last: 4},
		"unannounced decision, the daemon reacts": {undecided: true, daemonReacts: true, last: 30},
	} {
		r, a := newLeader(4)
		if c.undecided {
			a.Committed = a.Seq - 1
		}
		answers := []uint16{1, 2, 3}
		if c.crashed {
			answers = answers[:2]
		}
		now, wake, last := Time(1e9), Wake(0), Frame{}
		for range 30 {
			f, _, why, sent := a.Heartbeat(now, r, nil)
			if !sent {
				break
			}
			last, wake = f, why
			replyFrom(a, &f, time.Microsecond, answers...)
			now = now.Add(testInterval)
			if c.daemonReacts {
				r.DaemonAt = now.Add(-testInterval / 2)
			}
		}
		if a.Round != c.last || (a.Due() == MaxTime) != (c.last < 30) {
			t.Errorf("%s: heartbeats stopped after round %d, want %d", name, a.Round, c.last)
		}
		if c.last == 30 {
			continue
		}
		accused := Of(3)
		if !c.crashed {
			accused = Bitmap{}
		}
		if last.Flags != FlagAway || last.Ask.Stale != accused ||
			wake&(WakeRounds|WakeAway) != WakeRounds|WakeAway || r.Away != 1 || r.Accused != accused {
			t.Errorf("%s: final heartbeat %+v, wake %b; the leader's register has Away %d, Accused %v", name, last, wake, r.Away, r.Accused)
		}
		heartbeat := Operation{Kind: OperationHeartbeat, Ballot: a.Ballot, Seq: a.Seq, New: a.New, Old: a.Old, Now: 1, Heartbeats: a.Heartbeats}
		if Apply(&heartbeat, r, a); a.Due() != MaxTime {
			t.Errorf("%s: heartbeats resumed under the resigned ballot", name)
		}
		heartbeat.Ballot += 1 << 16
		if Apply(&heartbeat, r, a); a.Due() == MaxTime {
			t.Errorf("%s: heartbeats did not resume under a new ballot", name)
		}
	}
}

// TestHeartbeatReportsSuspectThenFailed crashes a member and checks that the daemon is woken after ceil(k/2) and after
// k missed rounds.
func TestHeartbeatReportsSuspectThenFailed(t *testing.T) {
	r, a := newLeader(4)
	a.Patience = RoundsMax
	now := Time(1e9)
	wakes := map[int]Bitmap{}
	for i := range 9 {
		f, _, wake, sent := a.Heartbeat(now, r, nil)
		if !sent {
			t.Fatalf("round %d was not sent", i)
		}
		if wake&WakeRounds != 0 {
			wakes[i] = a.Suspects.Or(a.Failed)
		}
		replyFrom(a, &f, time.Microsecond, 1, 2)
		if i == 0 {
			replyFrom(a, &f, time.Microsecond, 3)
		}
		now = now.Add(testInterval)
	}
	if len(wakes) != 2 || wakes[4] != Of(3) || wakes[6] != Of(3) || a.Failed != Of(3) {
		t.Errorf("woken in rounds %v, failed members %v", wakes, a.Failed)
	}
}

// TestSilenceNeedsWitnesses checks that a member fails exactly if it has missed the last k rounds, and one and the same
// quorum has answered them all. Rounds after the last quorum do not even make it a suspect.
func TestSilenceNeedsWitnesses(t *testing.T) {
	const k = 5
	rapid.Check(t, func(t *rapid.T) {
		r, a := newLeader(5)
		now := Time(1e9)
		var rounds []Bitmap
		for range rapid.IntRange(1, 40).Draw(t, "rounds") {
			f, _, wake, sent := a.Heartbeat(now, r, nil)
			if !sent {
				return
			}
			witnesses, quorate := a.New, rounds
			for _, answered := range rounds[max(len(rounds)-k, 0):] {
				witnesses = witnesses.And(answered)
			}
			for len(quorate) > 0 && !Quorum(quorate[len(quorate)-1], a.New) {
				quorate = quorate[:len(quorate)-1]
			}
			for s := range uint16(5) {
				missed := 0
				for i, answered := range rounds {
					if answered.Has(s) {
						missed = 0
					} else if i < len(quorate) {
						missed++
					}
				}
				if a.Suspects.Has(s) != (missed >= 3) || a.Failed.Has(s) != (missed >= k && Quorum(witnesses, a.New)) {
					t.Fatalf("slot %d missed %d rounds with witnesses %v; suspects %v, failed %v", s, missed, witnesses, a.Suspects, a.Failed)
				}
			}
			if !Quorum(witnesses, a.New) && wake&WakeRounds == 0 {
				t.Fatal("the daemon is not woken although there are no witnesses")
			}
			answered := Of(0)
			for s := uint16(1); s < 5; s++ { // Higher slots answer less often.
				if rapid.IntRange(0, 9).Draw(t, "answers") >= int(s*s)/2 {
					replyFrom(a, &f, time.Microsecond, s)
					answered.Set(s)
				}
			}
			rounds, now = append(rounds, answered), now.Add(testInterval)
		}
	})
}

// TestLongSilenceNeedsNoWitnesses lets a different quorum answer each round. A dead member must fail nonetheless, but
// only when its silence fills the tally's history.
func TestLongSilenceNeedsNoWitnesses(t *testing.T) {
	r, a := newLeader(5)
	now := Time(1e9)
	for round := range uint16(history + 2) {
		f, _, _, _ := a.Heartbeat(now, r, nil)
		if a.Failed.Has(4) != (round >= history) || !a.Failed.Minus(Of(4)).Empty() {
			t.Fatalf("after %d rounds the failed members are %v", round, a.Failed)
		}
		replyFrom(a, &f, time.Microsecond, 1+round%3, 1+(round+1)%3)
		now = now.Add(testInterval)
	}
}

// TestHeartbeatDestinationsAndLeases checks that removed nodes receive heartbeats for a limited time, and that no lease
// is extended if it is withheld or if there is no quorum.
func TestHeartbeatDestinationsAndLeases(t *testing.T) {
	r, a := newLeader(4)
	a.New, a.Parted, a.Tell, a.Withheld = Of(0, 1, 2), Of(3), 2, Of(2)
	now := Time(1e9)
	for round, want := range []struct{ to, heard Bitmap }{
		{Of(0, 1, 2, 3), Bitmap{}}, {Of(0, 1, 2, 3), Of(0, 1)}, {Of(0, 1, 2), Of(0, 1)}, {Of(0, 1, 2), Bitmap{}},
	} {
		f, to, _, _ := a.Heartbeat(now, r, nil)
		if to != want.to || f.Ask.Heard1 != want.heard {
			t.Errorf("round %d: to %v, heard %v", round+1, to, f.Ask.Heard1)
		}
		if round < 2 {
			replyFrom(a, &f, time.Microsecond, 1, 2, 3)
		} else {
			replyFrom(a, &f, 2*testInterval, 1, 2) // too late
		}
		now = now.Add(testInterval)
	}
}

// TestHeartbeatPassesDownUpperLease checks that a heartbeat carries the epoch and the remaining lease of the level
// above.
func TestHeartbeatPassesDownUpperLease(t *testing.T) {
	r, a := newLeader(1)
	a.Upper = 1
	upper := &Register{State: RegisterMember, Epoch: 77, EpochDigest: 78, LeaseUntil: Time(1e9).Add(20 * time.Millisecond), UpperUntil: MaxTime}
	if f, _, _, _ := a.Heartbeat(1e9, r, upper); f.Ask.UpperUS != 20_000 || f.Ask.Epoch != 77 || f.Ask.EpochDigest != 78 {
		t.Errorf("got an upper lease of %d us, epoch %d, digest %d", f.Ask.UpperUS, f.Ask.Epoch, f.Ask.EpochDigest)
	}
	if f, _, _, _ := a.Heartbeat(Time(1e9).Add(30*time.Millisecond), r, upper); f.Ask.UpperUS != 0 {
		t.Errorf("got an upper lease of %d us after it expired", f.Ask.UpperUS)
	}
}

// TestRestartedHeartbeatsGetKRounds checks that heartbeats that are restarted after losing the quorum run for another k
// rounds. Otherwise they would stop immediately after every restart.
func TestRestartedHeartbeatsGetKRounds(t *testing.T) {
	r, a := newLeader(3)
	now, asking := Time(1e9), a.Asking
	for again := range 3 {
		sent := uint32(0)
		for ; a.Heartbeating != 0 && sent < 64; now = now.Add(testInterval) {
			if _, _, _, left := a.Heartbeat(now, r, nil); left {
				sent++
			}
		}
		if sent < a.Rounds || sent > 2*a.Rounds {
			t.Errorf("attempt %d: %d heartbeats without a quorum, want about %d", again, sent, a.Rounds)
		}
		r.DaemonAt = now
		a.apply(&Operation{
			Kind: OperationHeartbeat, Ballot: asking.Ballot, Seq: asking.Seq, New: asking.New,
			Old: asking.Old, WindowNS: asking.WindowNS, Now: 1, Heartbeats: asking.Heartbeats,
		})
	}
}

// TestRemovedNodesGetHeartbeats checks that recently removed nodes receive heartbeats even while a later view is being
// proposed.
func TestRemovedNodesGetHeartbeats(t *testing.T) {
	r, a := newLeader(3)
	a.Parted, a.Tell = Of(7), 1
	a.Seq, a.Old = 6, a.New
	for round, addressed := range []bool{true, false} {
		_, to, _, sent := a.Heartbeat(Time(1e9).Add(time.Duration(round)*testInterval), r, nil)
		if !sent || to.Has(7) != addressed {
			t.Errorf("round %d: sent = %v; addressed to the removed node = %v, want %v", round+1, sent, to.Has(7), addressed)
		}
	}
}

// TestLateFirstViewKeepsItsLeader lets the members of a first view start after more than k rounds. The leader must not
// count those rounds against its quorum once the view is decided.
func TestLateFirstViewKeepsItsLeader(t *testing.T) {
	r, a := newLeader(3)
	a.Began, a.Committed = a.Seq, 0
	now := Time(1e9)
	var f Frame
	for range 10 {
		now = now.Add(testInterval)
		f, _, _, _ = a.Heartbeat(now, r, nil)
	}
	replyFrom(a, &f, time.Microsecond, 1)
	a.Committed, a.Requested = a.Seq, 1
	if _, _, _, sent := a.Heartbeat(now.Add(2*time.Microsecond), r, nil); !sent {
		t.Error("the leader gives up instead of announcing the decision")
	}
}

// TestLateFirstViewGivesMembersKRounds decides a first view after a stall that is longer than the tally's history. A
// member that is still silent fails only when it has missed k further rounds.
func TestLateFirstViewGivesMembersKRounds(t *testing.T) {
	r, a := newLeader(3)
	a.Began, a.Committed = a.Seq, 0
	now := Time(1e9)
	heartbeat := func(repliers ...uint16) {
		f, _, _, _ := a.Heartbeat(now, r, nil)
		replyFrom(a, &f, time.Microsecond, repliers...)
		now = now.Add(testInterval)
		r.DaemonAt = now
	}
	for range history + 1 {
		heartbeat()
	}
	heartbeat(1)
	decision := Operation{Kind: OperationHeartbeat, Ballot: a.Ballot, Seq: a.Seq, New: a.New, Old: a.Old, WindowNS: a.WindowNS,
		Heartbeats: a.Heartbeats}
	decision.Heartbeats.Committed = a.Seq
	a.apply(&decision)
	for missed := range a.Rounds + 1 {
		if failed := a.Sweep(now, 0, 0).Failed.Has(2); failed != (missed == a.Rounds) {
			t.Errorf("after %d missed rounds since the decision, the silent member has failed: %v", missed, failed)
		}
		heartbeat(1)
	}
}
