package leader

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/internal/fixture"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

func TestViewNamesEveryReasonForItsRemovals(t *testing.T) {
	evidence := []protocol.Evidence{{Why: "5 rounds unanswered"}, {Why: "5 rounds unanswered"}, {Why: "left gracefully"}}
	if got, want := reasonsOf(evidence), "5 rounds unanswered, left gracefully"; got != want {
		t.Errorf("the reason is %q, want %q", got, want)
	}
}

// TestNewHolderInheritsNoMissedRounds checks that the rounds missed by a slot's previous holder do not count against
// the new holder.
func TestNewHolderInheritsNoMissedRounds(t *testing.T) {
	n := newVoter(protocol.Config{Self: rules.Peer{Name: "a"}, Level: 1})
	n.Cfg.Interval = shortInterval
	n.Now, n.Tally = rules.Time(time.Minute), new(rules.Tally)
	n.Tally.Round = 20
	n.Tally.Heard[3].Round, n.Tally.Heard[3].AnswerAt = 5, n.Now.Add(-10*time.Second)
	n.lead.accusing = ^uint64(0)
	if n.lead.missed(n.State, 3) != 15 || n.lead.mayStillElect(n.State, 3) {
		t.Fatalf("bad test setup: missed %d rounds and mayStillElect is %v, want 15 and false",
			n.lead.missed(n.State, 3), n.lead.mayStillElect(n.State, 3))
	}
	n.lead.proposer.tenures = map[uint16]tenure{3: {round: 18, at: n.Now.Add(-2 * shortInterval)}}
	if n.lead.missed(n.State, 3) != 2 || !n.lead.mayStillElect(n.State, 3) {
		t.Errorf("the new holder missed %d rounds and mayStillElect is %v, want 2 and true",
			n.lead.missed(n.State, 3), n.lead.mayStillElect(n.State, 3))
	}
}

// TestOnlyNewcomersAreWaitedFor covers two silent members of a bootstrapped view. The leader must wait for the one that
// may still be setting up its register, even after the decision. The other kept its register, and fails like any
// member.
func TestOnlyNewcomersAreWaitedFor(t *testing.T) {
	n := newVoter(protocol.Config{Self: rules.Peer{Name: "a"}})
	n.Role = member.Leader
	n.leadWith(proposer{
		roster: fixture.Roster("a", "b", "c"), firstSeq: 5, electedAt: n.Now, newcomers: rules.Of(1),
		view: rules.Proposal{Seq: 5, New: rules.Of(0, 1, 2)},
	})
	n.Tally.New = n.lead.view.New
	n.lead.proposer.decide(n.State)
	n.lead.failures.missedBefore[1], n.lead.failures.missedBefore[2] = 5, 5
	if n.lead.detectFailures(n.State); n.lead.failures.failed != rules.Of(2) {
		t.Errorf("the failed members are %v, want only slot 2", n.lead.failures.failed)
	}
}

// TestAnswerClearsAccusation covers three members that a resigning leader has reported as failed. One has answered its
// successor's probe before the election, one answers afterwards, and one stays silent.
func TestAnswerClearsAccusation(t *testing.T) {
	n := newVoter(protocol.Config{Self: rules.Peer{Name: "a"}})
	n.Role, n.Reg.IntervalUS, n.Reg.Rounds, n.Reg.HeartbeatAt = member.Leader, 100_000, 5, n.Now
	n.Now = n.Now.Add(time.Millisecond)
	n.leadWith(proposer{
		roster: fixture.Roster("a", "b", "c", "d"), electedAt: n.Now, decided: true, view: rules.Proposal{Seq: 5, New: rules.Of(0, 1, 2, 3)},
	})
	n.Tally.New, n.Tally.Heard[1].AnswerAt = n.lead.view.New, n.Now
	if n.lead.failAccused(n.State, rules.Of(1, 2, 3)); n.lead.failures.failed != rules.Of(2, 3) {
		t.Fatalf("at the election, the failed members are %v, want slots 2 and 3", n.lead.failures.failed)
	}
	n.Tally.Heard[2].ReplyAt = n.Now
	if n.lead.detectFailures(n.State); n.lead.failures.failed != rules.Of(3) {
		t.Errorf("after the reply, the failed members are %v, want only slot 3", n.lead.failures.failed)
	}
}

// leaderRegisterAndTally returns the register and the tally of a leader in slot 0. Its view 5, with slots 0 to
// members-1, is decided, and its first heartbeat is due.
func leaderRegisterAndTally(members uint16) (*rules.Register, *rules.Tally) {
	ballot := rules.NewBallot(1, 1, 0)
	r := &rules.Register{
		State: rules.RegisterMember, Incarnation: 100, Cluster: 5, Instance: 1, Rosters: [rules.HeldRosters]uint64{3},
		Promised: ballot, DaemonAt: 1e9,
	}
	t := &rules.Tally{}
	var all rules.Bitmap
	for s := range members {
		all.Set(s)
		t.Members[s].Expected = 100 + uint64(s)
	}
	rules.Apply(&rules.Operation{
		Kind: rules.OperationHeartbeat, Ballot: ballot, Seq: 5, New: all, Old: all, WindowNS: uint64(shortInterval),
		Heartbeats: rules.Heartbeats{
			Committed: 5, Roster: 3, GraceNS: uint64(time.Second), IntervalUS: uint32(shortInterval / time.Microsecond), LeaseUS: 35_000,
			Rounds: 5, StaleMS: 3000, Patience: 2,
		},
	}, r, t)
	return r, t
}

// deliverReplies delivers the replies of the given slots to a heartbeat, after a delay.
func deliverReplies(t *rules.Tally, heartbeat *rules.Frame, after time.Duration, slots ...uint16) {
	for _, s := range slots {
		f := *heartbeat
		f.Kind, f.From, f.To, f.Ask = rules.KindReply, s, 0, rules.Ask{}
		f.Reply = rules.Reply{
			Incarnation: 100 + uint64(s), Promised: heartbeat.Ballot, Accepted: rules.Proposal{Ballot: heartbeat.Ballot, Seq: heartbeat.Ask.Seq},
		}
		t.Receive(heartbeat.Sent.Add(after), &f)
	}
}

// TestLateReplyClearsFailure checks that a reply to any of the last k rounds shows that a member is alive, however late
// it arrives. The member may remain a suspect, but only members that have missed the last k rounds are removed.
func TestLateReplyClearsFailure(t *testing.T) {
	for _, c := range []struct {
		what  string
		round uint64 // the round that the late reply answers, or 0 if there is no reply
		fails bool
	}{
		{"no reply", 0, true},
		{"a reply to a round before the last k", 1, true},
		{"a reply to the first of the last k rounds", 2, false},
	} {
		r, a := leaderRegisterAndTally(4)
		n := newVoter(protocol.Config{Self: rules.Peer{Name: "a"}})
		n.Cfg.Interval = shortInterval
		roster := &rules.Roster{}
		for s, name := range []string{"a", "b", "c", "d"} {
			roster = roster.With(rules.Entry{Slot: uint16(s), Peer: fixture.Peer(name, 100+uint64(s))})
		}
		n.Role, n.Reg, n.Tally, n.Rosters = member.Leader, *r, a, []member.HeldRoster{member.NewHeldRoster(roster)}
		n.leadWith(proposer{
			ballot: a.Ballot, view: rules.Proposal{Ballot: a.Ballot, Seq: 5, New: a.New, Old: a.New}, decided: true,
			roster: roster, electedAt: 1,
		})
		now := rules.Time(1e9)
		var heartbeats []rules.Frame
		detect := func() {
			n.Now = now
			if n.lead.detectFailures(n.State).Lost {
				t.Fatalf("%s: the node is no longer the leader", c.what)
			}
		}
		for round := range 7 { // Slot 1 answers only the first round, and slot 2 all but the last three.
			f, _, _, sent := a.Heartbeat(now, r, nil)
			if !sent {
				t.Fatal("the tally sent no heartbeat")
			}
			heartbeats = append(heartbeats, f)
			deliverReplies(a, &f, shortInterval/2, 3)
			if round == 0 {
				deliverReplies(a, &f, shortInterval/2, 1)
			}
			if round < 4 {
				deliverReplies(a, &f, shortInterval/2, 2)
			}
			now = now.Add(shortInterval)
			if round == 5 {
				detect()
			}
		}
		if !n.lead.failures.failed.Has(1) || n.lead.failures.failed.Has(2) || !n.lead.Suspects().Has(1) {
			t.Fatalf("%s: after five missed rounds the failed members are %v", c.what, n.lead.failures.failed)
		}
		if e := n.lead.evidence(n.State, 1, "silent"); e.Name != "b" || e.Answered != 1 || e.Round != 7 ||
			e.Missed != 6 || !slices.Equal(e.Through, []string{"d"}) {
			t.Errorf("%s: wrong evidence %+v", c.what, e)
		}
		if c.round > 0 {
			deliverReplies(a, &heartbeats[c.round-1], now.Since(heartbeats[c.round-1].Sent)-shortInterval/2, 1)
		}
		now = now.Add(-shortInterval / 2) // The seventh round has not ended.
		detect()
		if got := n.lead.failures.failed.Has(1); got != c.fails {
			t.Errorf("%s: the member has failed: %v, want %v", c.what, got, c.fails)
		}
	}
}
