package rules

import "testing"

// memberAfterRound7 returns a member that has received round 7 from the leader in slot 3 and accepted view 2.
func memberAfterRound7() Register {
	r := Register{
		State: RegisterJoining, Cluster: 1, Instance: 2, Slot: 5, Incarnation: 9, Rosters: [HeldRosters]uint64{70},
	}
	f := oldHeartbeat(7)
	r.Receive(1000, &f)
	return r
}

// oldHeartbeat returns a heartbeat that was recorded earlier and can be replayed.
func oldHeartbeat(round uint64) Frame {
	return Frame{
		Kind: KindHeartbeat, To: ToAll, Cluster: 1, Instance: 2, From: 3, Ballot: NewBallot(0, 4, 3), Round: round,
		Ask: Ask{
			Seq: 2, Committed: 2, Roster: 70, IntervalUS: 1000, Rounds: 5, LeaseUS: 3500, UpperUS: NoUpper,
			New: Of(3, 5), Old: Of(3, 5), Heard1: Of(3, 5), Heard2: Of(3, 5),
		},
	}
}

// TestReplayedHeartbeatChangesNothing replays a heartbeat under the same leader, under a new leader, and in a new
// instance.
func TestReplayedHeartbeatChangesNothing(t *testing.T) {
	for _, c := range []struct {
		name string
		turn func(r *Register)
		want Reason
	}{
		{"the leader still leads", func(*Register) {}, ReasonOldRound},
		{"another leader was promised", func(r *Register) { r.Promised = NewBallot(0, 5, 1) }, ReasonOldBallot},
		{"another leader sends heartbeats", func(r *Register) {
			f := oldHeartbeat(1)
			f.From, f.Ballot = 1, NewBallot(0, 5, 1)
			r.Receive(2000, &f)
		}, ReasonOldBallot},
		{"the next instance is running", func(r *Register) { r.Instance++ }, ReasonBadInstance},
		{"the node was removed", func(r *Register) { r.State = RegisterOut }, ReasonOldRound},
		{"the node rebooted", func(r *Register) { *r = Register{Incarnation: 10} }, ReasonNotMember},
	} {
		r := memberAfterRound7()
		c.turn(&r)
		before, f := r, oldHeartbeat(7)
		if o := r.Receive(3000, &f); o.Reason != c.want || o.Wake != 0 {
			t.Errorf("%s: %v, wake %b; want %v", c.name, o.Reason, o.Wake, c.want)
		}
		if r != before {
			t.Errorf("%s: the register changed\n%+v\n%+v", c.name, before, r)
		}
	}
}

// TestReplayAfterRejoin checks a register that has just joined and has not heard its leader yet. It cannot recognize a
// replayed heartbeat, but it must not vote, become a member or get a lease. The first real heartbeat must still work.
func TestReplayAfterRejoin(t *testing.T) {
	r := Register{Incarnation: 11}
	r.Apply(&Operation{Kind: OperationJoin, Cluster: 1, Instance: 2, Slot: 5})
	// This roster contains the new incarnation.
	r.Apply(&Operation{Kind: OperationHold, Rosters: [HeldRosters]uint64{71}})
	for round := uint64(7); round < 10; round++ {
		f := oldHeartbeat(round)
		if o := r.Receive(Time(1000*round), &f); o.Reason != ReasonRosterMissing {
			t.Errorf("round %d: %v", round, o.Reason)
		}
	}
	if r.Accepted != (Proposal{}) || r.Committed != (Commit{}) || r.State != RegisterJoining || r.Valid(10000) {
		t.Errorf("replayed heartbeats changed the register to %+v", r)
	}
	f := oldHeartbeat(1)
	f.From, f.Ballot, f.Ask.Roster, f.Ask.Seq = 1, NewBallot(0, 6, 1), 71, 9
	if o := r.Receive(11000, &f); o.Reason != ReasonHeartbeatTaken || r.Accepted.Seq != 9 {
		t.Errorf("the first real heartbeat: %v, accepted view %d", o.Reason, r.Accepted.Seq)
	}
}
