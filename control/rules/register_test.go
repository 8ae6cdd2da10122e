package rules

import (
	"testing"
	"time"

	"pgregory.net/rapid"
)

// member returns the register of slot 1 in a group of slots 0, 1 and 2 that has decided view 5.
func member() *Register {
	b := NewBallot(1, 1, 0)
	return &Register{
		State: RegisterMember, Cluster: 5, Incarnation: 77, Instance: 2, Group: 3, Slot: 1, Rosters: [HeldRosters]uint64{9},
		Promised: b, Accepted: Proposal{Ballot: b, Seq: 5, Roster: 9, New: Of(0, 1, 2), Old: Of(0, 1, 2)},
		Committed:  Commit{Ballot: b, Seq: 5, Roster: 9, Members: Of(0, 1, 2)},
		IntervalUS: 1000, LeaseUS: 3500, Rounds: 5,
	}
}

// request returns a frame from slot 0 to that register, which proposes the already decided view.
func request(kind Kind, ballot Ballot, round uint64) *Frame {
	return &Frame{
		Kind: kind, Cluster: 5, Instance: 2, Group: 3, To: 1, Ballot: ballot, Round: round,
		Ask: Ask{
			Seq: 5, Committed: 5, Roster: 9, IntervalUS: 1000, LeaseUS: 3500, Rounds: 5, UpperUS: NoUpper,
			New: Of(0, 1, 2), Old: Of(0, 1, 2),
		},
	}
}

func TestRegisterIgnoresMisaddressedFrames(t *testing.T) {
	for _, c := range []struct {
		name   string
		modify func(r *Register, f *Frame)
		want   Reason
		wake   Wake
	}{
		{"vacant", func(r *Register, f *Frame) { *r = Register{} }, ReasonNotMember, 0},
		{"frozen", func(r *Register, f *Frame) { r.State = RegisterFrozen }, ReasonFrozen, 0},
		{"another cluster", func(r *Register, f *Frame) { f.Cluster++ }, ReasonBadCluster, 0},
		{"an earlier instance", func(r *Register, f *Frame) { f.Instance-- }, ReasonBadInstance, 0},
		{"a later instance", func(r *Register, f *Frame) { f.Instance++ }, ReasonHigherInstance, WakeInstance},
		{"another level", func(r *Register, f *Frame) { f.Level++ }, ReasonNotMember, 0},
		{"another group", func(r *Register, f *Frame) { f.Group++ }, ReasonNotMember, 0},
		{"another slot", func(r *Register, f *Frame) { f.To = 2 }, ReasonBadSlot, 0},
		{"a reply", func(r *Register, f *Frame) { f.Kind = KindReply }, ReasonBadKind, 0},
		{"an unknown kind", func(r *Register, f *Frame) { f.Kind = 99 }, ReasonBadKind, 0},
	} {
		r, f := member(), request(KindHeartbeat, NewBallot(1, 1, 0), 1)
		c.modify(r, f)
		before, sent := *r, *f
		o := r.Receive(100, f)
		if o.Reply || o.Reason != c.want || o.Wake != c.wake {
			t.Errorf("%s: %v reply %v wake %b", c.name, o.Reason, o.Reply, o.Wake)
		}
		if *r != before || *f != sent {
			t.Errorf("%s: Receive modified the register or the frame", c.name)
		}
	}
	r, f := member(), request(KindHeartbeat, NewBallot(1, 1, 0), 1)
	f.To = ToAll
	if o := r.Receive(100, f); o.Reason != ReasonHeartbeatTaken {
		t.Errorf("to all: %v", o.Reason)
	}
}

// TestRegisterNeverMovesBackward feeds a register random frames. Its promise, accepted proposal and committed view must
// only advance, every reply must match its state, and only heartbeats may change more than the promise.
func TestRegisterNeverMovesBackward(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := member()
		now := Time(1_000_000)
		set := rapid.Custom(func(t *rapid.T) Bitmap {
			return Of(rapid.SliceOfN(rapid.Uint16Range(0, 3), 1, 4).Draw(t, "slots")...)
		})
		for range rapid.IntRange(1, 60).Draw(t, "frames") {
			now += Time(rapid.Uint64Range(0, 4_000_000).Draw(t, "pause"))
			kind := rapid.SampledFrom([]Kind{KindHeartbeat, KindHeartbeat, KindHeartbeat, KindPrepare, KindProbe, KindHandOver}).Draw(t, "kind")
			f := request(kind, NewBallot(1, rapid.Uint32Range(0, 4).Draw(t, "term"), rapid.Uint16Range(0, 2).Draw(t, "leader")),
				rapid.Uint64Range(1, 8).Draw(t, "round"))
			f.Ask.Seq = rapid.Uint64Range(3, 9).Draw(t, "seq")
			f.Ask.Committed = rapid.Uint64Range(2, 9).Draw(t, "committed")
			f.Ask.Roster = rapid.SampledFrom([]uint64{9, 9, 9, 8}).Draw(t, "roster")
			f.Ask.New, f.Ask.Old = set.Draw(t, "new"), set.Draw(t, "old")
			f.Ask.Heard1, f.Ask.Heard2 = set.Draw(t, "heard1"), set.Draw(t, "heard2")
			if rapid.Bool().Draw(t, "hand-over") && kind == KindPrepare {
				f.Flags, f.Ask.Prior = FlagHandOver, r.Promised
			}
			before, sent := *r, *f
			o := r.Receive(now, f)

			a, b := &before.Accepted, &r.Accepted
			if r.Promised < before.Promised || b.Less(a.Ballot, a.Seq) || r.Committed.Seq < before.Committed.Seq {
				t.Fatalf("%+v moved the register backward\nfrom %+v\n  to %+v", sent, before, *r)
			}
			if r.Committed.Seq == before.Committed.Seq && r.Committed != before.Committed {
				t.Fatalf("decision %d changed to %+v, was %+v", r.Committed.Seq, r.Committed, before.Committed)
			}
			if b.Ballot > r.Promised || r.Committed.Seq > b.Seq && r.Committed.Seq != before.Committed.Seq {
				t.Fatalf("the register accepted beyond its promise, or committed beyond its proposal: %+v", *r)
			}
			if before.State == RegisterOut && r.State != RegisterOut {
				t.Fatal("a removed register became active again")
			}
			if (r.State == RegisterOut) && r.Valid(now) {
				t.Fatal("a removed register is still valid")
			}
			learned := before // The register applies the heartbeat's decision before it votes.
			learned.learnDecided(&sent)
			same := *b
			if same.Old = a.Old; o.Reason == ReasonHeartbeatTaken && b.Old != sent.Ask.Old && b.Seq == sent.Ask.Seq && b.Ballot == sent.Ballot {
				t.Fatalf("the register's anchor is %v, but the heartbeat's is %v", b.Old, sent.Ask.Old)
			}
			if same != *a && (kind != KindHeartbeat || !before.Holds(sent.Ask.Roster) && !learned.staysIn(&sent)) {
				t.Fatalf("a frame of kind %v with roster %d changed the accepted proposal", kind, sent.Ask.Roster)
			}
			if kind != KindHeartbeat {
				before.Promised = r.Promised
				if before != *r {
					t.Fatalf("kind %d changed more than a promise:\n%+v\n%+v", kind, before, *r)
				}
			}
			if !o.Reply {
				if *f != sent {
					t.Fatal("Receive modified a frame without replying")
				}
				continue
			}
			y := &f.Reply
			if f.To != sent.From || f.From != r.Slot || f.Ballot != sent.Ballot || f.Round != sent.Round || f.Sent != sent.Sent || f.Ask != (Ask{}) {
				t.Fatalf("the reply to %+v is %+v", sent, *f)
			}
			if y.Promised != r.Promised || y.Accepted != r.Accepted || y.Committed != r.Committed.Seq ||
				y.Incarnation != r.Incarnation || y.Roster != r.Rosters[0] {
				t.Fatalf("the reply %+v does not match the register %+v", *y, *r)
			}
			if o.Reason == ReasonPromised && y.Promised != sent.Ballot {
				t.Fatalf("promised %v, but the reply contains %v", sent.Ballot, y.Promised)
			}
		}
	})
}

// TestRegisterHandlesHeartbeats covers each way in which a register can react to a heartbeat.
func TestRegisterHandlesHeartbeats(t *testing.T) {
	first, second := NewBallot(1, 1, 0), NewBallot(1, 2, 2)
	unchanged := func(r *Register) bool { return r.Accepted.Seq == 5 && r.Committed.Seq == 5 }
	for _, c := range []struct {
		name      string
		before    func(r *Register)
		heartbeat func(f *Frame)
		want      Reason
		wake      Wake
		check     func(r *Register) bool
	}{
		{"the next view is accepted, not committed", nil,
			func(f *Frame) { f.Ask.Seq, f.Ask.New = 6, Of(0, 1) },
			ReasonHeartbeatTaken, 0, func(r *Register) bool { return r.Accepted.Seq == 6 && r.Committed.Seq == 5 }},
		{"the view is committed when the leader announces it", nil,
			func(f *Frame) { f.Ask.Seq, f.Ask.Committed, f.Ask.New = 6, 6, Of(0, 1) },
			ReasonHeartbeatTaken, WakeCommitted, func(r *Register) bool { return r.Committed.Seq == 6 && r.Committed.Members == Of(0, 1) }},
		{"unknown roster, next view includes this member: vote", nil,
			func(f *Frame) { f.Ask.Seq, f.Ask.Roster, f.Ask.Committed = 6, 8, 6 },
			ReasonHeartbeatTaken, WakeRoster | WakeCommitted, func(r *Register) bool { return r.Accepted.Seq == 6 && r.Committed.Seq == 6 }},
		{"unknown roster, view excludes this member: no vote", nil,
			func(f *Frame) { f.Ask.Seq, f.Ask.Roster, f.Ask.New = 6, 8, Of(0, 2) }, ReasonRosterMissing, WakeRoster, unchanged},
		{"unknown roster, later view in which the slot may be reassigned: no vote", nil,
			func(f *Frame) { f.Ask.Seq, f.Ask.Roster, f.Ask.Committed = 7, 8, 6 }, ReasonRosterMissing, WakeRoster, unchanged},
		{"unknown roster in another generation: no vote", nil,
			func(f *Frame) { f.Ballot, f.Ask.Seq, f.Ask.Roster = NewBallot(2, 1, 0), 6, 8 }, ReasonRosterMissing, WakeRoster, unchanged},
		{"unknown roster above level 0: no vote", func(r *Register) { r.Level = 1 },
			func(f *Frame) { f.Level, f.Ask.Seq, f.Ask.Roster = 1, 6, 8 }, ReasonRosterMissing, WakeRoster, unchanged},
		{"the previous view is committed from the proposal's old members", func(r *Register) { r.Committed.Seq = 4 },
			func(f *Frame) { f.Ask.Seq, f.Ask.Committed, f.Ask.Old, f.Ask.New = 6, 5, Of(0, 1, 2), Of(0, 1) },
			ReasonHeartbeatTaken, WakeCommitted, func(r *Register) bool { return r.Committed.Seq == 5 && r.Committed.Members == Of(0, 1, 2) }},
		{"the commit does not advance beyond the accepted proposal", func(r *Register) { r.Committed.Seq = 4 },
			func(f *Frame) { f.Ask.Seq, f.Ask.Roster, f.Ask.Committed = 7, 8, 6 },
			ReasonRosterMissing, WakeRoster | WakeCommitted, func(r *Register) bool { return r.Committed.Seq == 5 }},
		{"a new ballot does not commit a proposal of the old ballot", nil,
			func(f *Frame) { f.Ballot, f.Ask.Seq, f.Ask.Roster, f.Ask.Committed = second, 7, 8, 6 },
			ReasonRosterMissing, WakeRoster, func(r *Register) bool {
				return r.Promised == second && r.Accepted.Ballot == first && r.Committed.Seq == 5
			}},
		{"a new leader proposes the same view again", nil,
			func(f *Frame) { f.Ballot = second },
			ReasonHeartbeatTaken, 0, func(r *Register) bool {
				return r.Promised == second && r.Accepted.Ballot == second && r.HeartbeatBallot == second
			}},
		{"a deposed leader gets a reply but no vote", func(r *Register) { r.Promised = second },
			func(f *Frame) { f.Ask.Seq = 6 },
			ReasonOldBallot, 0, func(r *Register) bool { return r.Accepted.Seq == 5 && r.HeartbeatAt == 0 }},
		{"a duplicate round", func(r *Register) { r.HeartbeatBallot, r.HeartbeatRound, r.HeartbeatRails[0] = first, 3, 3 },
			func(f *Frame) { f.To, f.Ask.Seq = ToAll, 6 },
			ReasonOldRound, 0, func(r *Register) bool { return r.Accepted.Seq == 5 }},
		{"the same round on another rail", func(r *Register) { r.HeartbeatBallot, r.HeartbeatRound, r.HeartbeatRails[0] = first, 3, 3 },
			func(f *Frame) { f.To, f.Ask.Seq, f.Rail = ToAll, 6, 1 },
			ReasonHeartbeatRepeated, 0, func(r *Register) bool { return r.Accepted.Seq == 5 && r.HeartbeatAt == 0 && r.HeartbeatRails[1] == 3 }},
		{"a duplicate round on another rail", func(r *Register) { r.HeartbeatBallot, r.HeartbeatRound, r.HeartbeatRails[1] = first, 3, 3 },
			func(f *Frame) { f.To, f.Rail = ToAll, 1 },
			ReasonOldRound, 0, func(r *Register) bool { return r.HeartbeatAt == 0 }},
		{"an older round on another rail", func(r *Register) { r.HeartbeatBallot, r.HeartbeatRound, r.HeartbeatRails[0] = first, 4, 4 },
			func(f *Frame) { f.To, f.Rail = ToAll, 1 },
			ReasonOldRound, 0, func(r *Register) bool { return r.HeartbeatRails[1] == 0 }},
		{"a retry of the same round for this slot", func(r *Register) { r.HeartbeatBallot, r.HeartbeatRound, r.HeartbeatRails[0] = first, 3, 3 },
			nil, ReasonHeartbeatRepeated, 0, func(r *Register) bool { return r.HeartbeatAt == 0 && r.Replied == [2]Replied{} }},
		{"a retry of an older round for this slot", func(r *Register) { r.HeartbeatBallot, r.HeartbeatRound = first, 4 },
			nil, ReasonOldRound, 0, func(r *Register) bool { return r.HeartbeatAt == 0 }},
		{"removed", func(r *Register) { r.LeaseUntil = MaxTime },
			func(f *Frame) { f.Ask.Seq, f.Ask.Committed, f.Ask.New = 6, 6, Of(0, 2) },
			ReasonOut, WakeCommitted | WakeRemoved, func(r *Register) bool { return r.State == RegisterOut && r.LeaseUntil == 0 }},
		{"removed earlier", func(r *Register) { r.State = RegisterOut },
			func(f *Frame) { f.Ask.Seq = 7 },
			ReasonOut, 0, func(r *Register) bool { return r.Accepted.Seq == 5 }},
		{"a joiner becomes a member", func(r *Register) {
			r.State, r.Committed = RegisterJoining, Commit{Ballot: NewBallot(1, 1, 0), Seq: 4, Members: Of(0, 2)}
		},
			nil, ReasonHeartbeatTaken, WakeCommitted, func(r *Register) bool { return r.State == RegisterMember }},
		{"a joiner keeps waiting while the decided view excludes it",
			func(r *Register) { r.State, r.Accepted, r.Committed = RegisterJoining, Proposal{}, Commit{} },
			func(f *Frame) { f.Ask.Old, f.Ask.Seq, f.Ask.Committed = Of(0, 2), 6, 5 },
			ReasonHeartbeatTaken, WakeCommitted, func(r *Register) bool { return r.State == RegisterJoining }},
	} {
		r, f := member(), request(KindHeartbeat, first, 3)
		if c.before != nil {
			c.before(r)
		}
		if c.heartbeat != nil {
			c.heartbeat(f)
		}
		o := r.Receive(1000, f)
		if o.Reason != c.want || o.Wake != c.wake || !c.check(r) {
			t.Errorf("%s: %v, wake %b\n%+v", c.name, o.Reason, o.Wake, *r)
		}
	}
}

// TestRegisterRefusesPrepareDuringHoldOff checks lease rule 4, on which all leases depend, and its exception for
// leadership transfers.
func TestRegisterRefusesPrepareDuringHoldOff(t *testing.T) {
	const ms = Time(time.Millisecond)
	first, second := NewBallot(1, 1, 0), NewBallot(1, 2, 2)
	for _, c := range []struct {
		name   string
		ballot Ballot
		after  Time // the time since the last heartbeat
		prior  Ballot
		want   Reason
	}{
		{"shortly after a heartbeat", second, 3 * ms, 0, ReasonRefused},
		{"at the last moment of the hold-off", second, 6*ms - 1, 0, ReasonRefused},
		{"after the hold-off", second, 6 * ms, 0, ReasonPromised},
		{"transfer by the current leader", second, 1, first, ReasonPromised},
		{"transfer by a former leader", second, 1, NewBallot(1, 0, 0), ReasonRefused},
		{"an older ballot", NewBallot(1, 0, 5), 60 * ms, 0, ReasonOldBallot},
		{"the ballot already promised", first, 1, 0, ReasonPromised},
	} {
		r := member()
		r.HeartbeatAt = 100 * ms
		f := request(KindPrepare, c.ballot, 1)
		if c.prior != 0 {
			f.Flags, f.Ask.Prior = FlagHandOver, c.prior
		}
		accepted := r.Accepted
		o := r.Receive(r.HeartbeatAt+c.after, f)
		if o.Reason != c.want || !o.Reply || f.Kind != KindPromise {
			t.Errorf("%s: %v", c.name, o.Reason)
		}
		if promised := f.Reply.Promised == c.ballot; promised != (c.want == ReasonPromised) {
			t.Errorf("%s: the reply promises %v", c.name, f.Reply.Promised)
		}
		if r.Accepted != accepted {
			t.Errorf("%s: a prepare changed the accepted proposal", c.name)
		}
	}
	r := member() // Without any heartbeat, there is no lease to protect.
	if o := r.Receive(1, request(KindPrepare, second, 1)); o.Reason != ReasonPromised {
		t.Errorf("before the first heartbeat: %v", o.Reason)
	}
	r = member()
	r.State = RegisterOut // A removed register must still report its earlier votes.
	if f := request(KindPrepare, second, 1); r.Receive(1, f).Reason != ReasonPromised || f.Reply.Accepted.Seq != 5 {
		t.Error("a removed register did not report its accepted proposal")
	}
}

// TestLeaseStartsAtAcknowledgedReply checks lease rule 1. A lease is measured from the sending of the reply that the
// leader acknowledges, and never from the arrival of the acknowledgment.
func TestLeaseStartsAtAcknowledgedReply(t *testing.T) {
	const ms = Time(time.Millisecond)
	const length = 3500 * Time(time.Microsecond)
	b := NewBallot(1, 1, 0)
	type heartbeat struct {
		at     Time
		ballot Ballot
		round  uint64
		h1, h2 bool
	}
	for _, c := range []struct {
		name       string
		heartbeats []heartbeat
		want       Time
	}{
		{"no reply acknowledged", []heartbeat{{10 * ms, b, 1, false, false}, {11 * ms, b, 2, false, false}}, 0},
		{"last reply acknowledged", []heartbeat{{10 * ms, b, 1, false, false}, {11 * ms, b, 2, true, false}}, 10*ms + length},
		{"delayed heartbeat", []heartbeat{{10 * ms, b, 1, false, false}, {13 * ms, b, 2, true, false}}, 10*ms + length},
		{"second to last reply acknowledged",
			[]heartbeat{{10 * ms, b, 1, false, false}, {11 * ms, b, 2, false, false}, {12 * ms, b, 3, false, true}}, 10*ms + length},
		{"both", []heartbeat{{10 * ms, b, 1, false, false}, {11 * ms, b, 2, false, false}, {12 * ms, b, 3, true, true}}, 11*ms + length},
		{"acknowledgment of an unanswered round", []heartbeat{{10 * ms, b, 1, false, false}, {12 * ms, b, 3, true, false}}, 0},
		{"one missed heartbeat, earlier reply acknowledged", []heartbeat{{10 * ms, b, 1, false, false}, {12 * ms, b, 3, true, true}}, 10*ms + length},
		{"reply sent to another leader", []heartbeat{{10 * ms, b, 1, false, false}, {11 * ms, b + 1, 2, true, true}}, 0},
		{"the lease is never shortened",
			[]heartbeat{{10 * ms, b, 1, false, false}, {11 * ms, b, 2, true, false}, {12 * ms, b, 3, false, true}}, 10*ms + length},
	} {
		r := member()
		for _, x := range c.heartbeats {
			f := request(KindHeartbeat, x.ballot, x.round)
			if x.h1 {
				f.Ask.Heard1 = Of(1)
			}
			if x.h2 {
				f.Ask.Heard2 = Of(1)
			}
			if o := r.Receive(x.at, f); o.Reason != ReasonHeartbeatTaken {
				t.Fatalf("%s: %v", c.name, o.Reason)
			}
		}
		if r.LeaseUntil != c.want {
			t.Errorf("%s: until %d, want %d", c.name, r.LeaseUntil, c.want)
		}
		if c.want != 0 && (!r.Valid(c.want-1) || r.Valid(c.want)) {
			t.Errorf("%s: valid just before expiry = %v, at expiry = %v", c.name, r.Valid(c.want-1), r.Valid(c.want))
		}
	}
	r := member()
	r.LeaseUntil = 90 * ms // This lease came from a leader that grants longer ones.
	r.Receive(10*ms, request(KindHeartbeat, b, 1))
	f := request(KindHeartbeat, b, 2)
	f.Ask.Heard1 = Of(1)
	if r.Receive(11*ms, f); r.LeaseUntil != 90*ms {
		t.Errorf("a lease until %d was shortened to %d", 90*ms, r.LeaseUntil)
	}
	r = member()
	r.State = RegisterJoining // A node that is not a member yet gets no lease.
	r.Committed = Commit{Ballot: b, Seq: 6, Members: Of(0, 2)}
	for round := uint64(1); round < 4; round++ {
		f := request(KindHeartbeat, b, round)
		f.Ask.Heard1, f.Ask.Heard2, f.Ask.Committed = Of(1), Of(1), 0
		r.Receive(Time(round)*ms, f)
	}
	if r.LeaseUntil != 0 {
		t.Errorf("a joiner has a lease until %d", r.LeaseUntil)
	}
}

// TestUpperLeaseLimitsValidity checks that the upper lease limits the view's validity whenever heartbeats carry one,
// and that it is measured from the acknowledged reply however long the heartbeat was delayed.
func TestUpperLeaseLimitsValidity(t *testing.T) {
	const ms = Time(1_000_000)
	b := NewBallot(1, 1, 0)
	r := member()
	r.LeaseUntil = MaxTime
	heartbeat := func(at Time, round uint64, upper uint32, heard1, heard2 Bitmap) {
		f := request(KindHeartbeat, b, round)
		f.Ask.UpperUS, f.Ask.Heard1, f.Ask.Heard2 = upper, heard1, heard2
		r.Receive(at, f)
	}
	heartbeat(1*ms, 1, 9000, Bitmap{}, Bitmap{})
	if r.Valid(1 * ms) {
		t.Errorf("no reply was acknowledged, but the upper lease ends at %d", r.UpperUntil)
	}
	heartbeat(8*ms, 2, 9000, Of(1), Bitmap{})
	if !r.Valid(10*ms-1) || r.Valid(10*ms) {
		t.Errorf("the upper lease ends at %d", r.UpperUntil)
	}
	heartbeat(9*ms, 3, 9500, Bitmap{}, Of(1))
	if r.UpperUntil != 10*ms+ms/2 {
		t.Errorf("with the earlier reply acknowledged, the upper lease ends at %d", r.UpperUntil)
	}
	heartbeat(9*ms, 4, 0, Of(1), Bitmap{})
	if r.Valid(9 * ms) {
		t.Errorf("the leader has no upper lease, but the member's ends at %d", r.UpperUntil)
	}
	heartbeat(10*ms, 5, NoUpper, Bitmap{}, Bitmap{})
	if r.UpperUntil != MaxTime {
		t.Errorf("without a level above, the upper lease ends at %d", r.UpperUntil)
	}
}

// TestEarlierEpochGrantsNoUpperLease checks that a leader with an earlier or unknown epoch changes neither the
// register's epoch nor its upper lease, even after that lease has expired.
func TestEarlierEpochGrantsNoUpperLease(t *testing.T) {
	const ms = Time(1_000_000)
	r := member()
	r.LeaseUntil = MaxTime
	heartbeat := func(at Time, ballot Ballot, round, epoch uint64, upper uint32) {
		f := request(KindHeartbeat, ballot, round)
		f.Ask.Epoch, f.Ask.UpperUS, f.Ask.Heard1 = epoch, upper, Of(1)
		r.Receive(at, f)
	}
	first, next := NewBallot(1, 1, 0), NewBallot(1, 2, 2)
	heartbeat(1*ms, first, 1, 12, 9000)
	heartbeat(2*ms, first, 2, 12, 9000) // The upper lease now ends at 10 ms.
	heartbeat(3*ms, next, 3, 0, 0)
	heartbeat(4*ms, next, 4, 0, 0)
	heartbeat(5*ms, next, 5, 11, 9000)
	if r.Epoch != 12 || r.UpperUntil != 10*ms {
		t.Errorf("during the lease: epoch %d, upper lease until %d", r.Epoch, r.UpperUntil)
	}
	heartbeat(11*ms, next, 6, 11, 9000)
	if r.Epoch != 12 || r.UpperUntil != 10*ms {
		t.Errorf("after the lease: epoch %d, upper lease until %d", r.Epoch, r.UpperUntil)
	}
	heartbeat(12*ms, next, 7, 10, NoUpper)
	if r.Epoch != 10 || r.UpperUntil != MaxTime {
		t.Errorf("without a level above: epoch %d, upper lease until %d", r.Epoch, r.UpperUntil)
	}
}

// TestNewGenerationHasNoPreviousView checks the first view of a new generation. Its sequence number may be lower than
// the last decided one, and it reveals nothing about the preceding number.
func TestNewGenerationHasNoPreviousView(t *testing.T) {
	reformed := NewBallot(2, 1, 0)
	heartbeat := func(round, seq, committed uint64) *Frame {
		f := request(KindHeartbeat, reformed, round)
		f.Ask.Seq, f.Ask.Committed, f.Ask.New, f.Ask.Old = seq, committed, Of(0, 1), Of(0, 1)
		return f
	}
	r := member()
	r.Receive(1, heartbeat(1, 7, 6))
	if r.Committed.Seq != 5 || r.Accepted.Ballot != reformed || r.Promised != reformed {
		t.Errorf("after the proposal alone: %+v", r)
	}
	if r.Receive(2, heartbeat(2, 7, 7)); r.Committed.Seq != 7 || r.Committed.Ballot != reformed || r.Committed.Members != Of(0, 1) {
		t.Errorf("decided: %+v", r.Committed)
	}
	r = member()
	if o := r.Receive(3, heartbeat(1, 3, 3)); r.Committed.Seq != 3 || o.Wake&WakeCommitted == 0 {
		t.Errorf("with a lower number in a higher generation: %+v", r.Committed)
	}
	r = member()
	r.Slot = 2
	f := heartbeat(1, 7, 7)
	f.To = 2
	if o := r.Receive(3, f); r.State != RegisterOut || o.Wake&WakeRemoved == 0 {
		t.Errorf("the group was re-formed without the member, but its state is %d", r.State)
	}
}

// TestReportWakesParentOnChange checks that a group leader's replies carry its daemon's latest report, and that the
// parent's tally wakes its daemon only when the report changes.
func TestReportWakesParentOnChange(t *testing.T) {
	r, tally := member(), new(Tally)
	r.Level, r.Slot = 1, 3
	tally.Members[3].Expected = r.Incarnation
	b := r.Promised
	tally.apply(&Operation{Kind: OperationAsk, Ballot: b, Seq: 5})
	echo := func(round uint64) Wake {
		f := request(KindHeartbeat, b, round)
		f.Level, f.To = 1, 3
		if !r.Receive(Time(round), f).Reply {
			t.Fatal("the heartbeat was not answered")
		}
		tally.Round = round
		return tally.Receive(Time(round), f).Wake & WakeReport
	}
	if echo(1) != 0 {
		t.Error("the daemon was woken without a report")
	}
	report := Report{Seq: 9, Digest: 0xd, Members: Of(1, 2), Generation: 3, Group: 7}
	r.Apply(&Operation{Kind: OperationReport, Below: report})
	if echo(2) == 0 || tally.Members[3].Below != report {
		t.Errorf("a new report: %+v", tally.Members[3].Below)
	}
	if echo(3) != 0 {
		t.Error("the daemon was woken for an unchanged report")
	}
	r.Apply(&Operation{Kind: OperationVacate, Incarnation: 5})
	if r.Below != (Report{}) {
		t.Error("a vacated register still has a report")
	}
}

func TestProbeChangesNothing(t *testing.T) {
	r := member()
	r.DaemonAt = 5_000_000
	before := *r
	f := request(KindProbe, NewBallot(1, 9, 2), 7)
	if o := r.Receive(12_000_000, f); !o.Reply || o.Reason != ReasonProbeAnswered || f.Kind != KindAnswer {
		t.Fatalf("%v, kind %d", o.Reason, f.Kind)
	}
	if *r != before {
		t.Fatalf("a probe changed %+v", *r)
	}
	before.Health = DaemonHealth(9, 7*time.Millisecond)
	if before.silentMS(12_000_000) != 0 || before.silentMS(13_000_000) != 1 || before.health()&0xff != 9 {
		t.Errorf("with a maximum sleep of 7 ms, the daemon is overdue by %d ms after 7 ms and by %d ms after 8 ms",
			before.silentMS(12_000_000), before.silentMS(13_000_000))
	}
	if f.Reply.DaemonAgeMS != 7 || before.DaemonAgeMS(4_000_000) != 0 || (&Register{}).DaemonAgeMS(9) != NoDaemon {
		t.Errorf("daemon ages %d, %d, %d", f.Reply.DaemonAgeMS, before.DaemonAgeMS(4_000_000), (&Register{}).DaemonAgeMS(9))
	}
}

func TestOnlyCurrentLeaderCanTransferLeadership(t *testing.T) {
	b := NewBallot(1, 1, 0)
	for _, c := range []struct {
		name   string
		modify func(r *Register, f *Frame)
		wake   Wake
	}{
		{"from the leader", func(*Register, *Frame) {}, WakeHandOver},
		{"from a former leader", func(r *Register, _ *Frame) { r.Promised = NewBallot(1, 2, 2) }, 0},
		{"from another member", func(_ *Register, f *Frame) { f.From = 2 }, 0},
		{"to a node that is not a member", func(r *Register, _ *Frame) { r.State = RegisterJoining }, 0},
	} {
		r, f := member(), request(KindHandOver, b, 0)
		c.modify(r, f)
		before := *r
		if o := r.Receive(1, f); o.Reply || o.Wake != c.wake || *r != before {
			t.Errorf("%s: wake %b, reply %v", c.name, o.Wake, o.Reply)
		}
	}
}

func TestTimeWraps(t *testing.T) {
	late := Time(1<<64 - 5)
	if early := late.Add(10); !late.Before(early) || early.Since(late) != 10 || early.Before(late) {
		t.Errorf("%d and %d", late, early)
	}
}
