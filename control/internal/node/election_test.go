package node

import (
	"testing"
	"time"

	"rollcall/control/internal/election"
	"rollcall/control/internal/fixture"
	"rollcall/control/internal/leader"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// TestHeartbeatEndsCampaign covers a heartbeat that arrives between the decision to campaign and the prepare frame, so
// that all registers refuse the ballot. The candidate must become a follower again, and send no prepare frames while
// heartbeats arrive.
func TestHeartbeatEndsCampaign(t *testing.T) {
	c := protocol.Config{
		Cluster: "story", Self: fixture.Peer("b", 0), Interval: 100 * time.Millisecond, Rounds: 5,
		Rosters: []*rules.Roster{fixture.Roster("a", "b", "c")},
	}
	n := New(c)
	ballot, all := rules.NewBallot(1, 1, 0), rules.Of(0, 1, 2)
	view := rules.Proposal{Ballot: ballot, Seq: 2, Roster: c.Rosters[0].Version(), New: all, Old: all}
	r := &rules.Register{
		State: rules.RegisterMember, Instance: 1, Slot: 1, Incarnation: 101, Promised: ballot, Accepted: view, HeartbeatBallot: ballot, Heard: all,
		Committed: rules.Commit{Ballot: ballot, Seq: 2, Roster: view.Roster, Members: all}, IntervalUS: 100_000, Rounds: 5,
	}
	r.Rosters[0] = view.Roster
	tally := new(rules.Tally)
	prepares := func(at rules.Time) (sent int) {
		out := n.Step(at, protocol.Input{Register: r, Tally: tally})
		for i := range out.Operations {
			if k := out.Operations[i].Kind; k == rules.OperationAsk {
				rules.Apply(&out.Operations[i], r, tally)
			}
		}
		for i := range out.Frames {
			if out.Frames[i].Frame.Kind == rules.KindPrepare {
				sent++
			}
		}
		return sent
	}
	now := rules.Time(time.Hour)
	r.HeartbeatAt = now
	for sent := 0; sent == 0; sent = prepares(now) {
		if now = now.Add(c.Interval); now.Since(r.HeartbeatAt) > 20*c.Interval {
			t.Fatal("the node does not campaign although heartbeats have stopped")
		}
	}
	for range 20 {
		r.HeartbeatAt = now.Add(c.Interval / 2)
		now = now.Add(c.Interval)
		if prepares(now) > 0 {
			t.Fatalf("the node sends prepare frames although heartbeats arrive; it is a %s", n.Role)
		}
	}
}

// TestSecondSuccessorDefersToFirst covers intervals that are as short as a daemon's wake-up time. The second
// successor's turn then comes just after it has promised the first one's ballot. It must wait two intervals, and
// campaign only if there is still no leader.
func TestSecondSuccessorDefersToFirst(t *testing.T) {
	n, _, _ := newCandidate()
	n.Reg.HeartbeatAt, n.Reg.Slot = rules.Time(time.Hour), 1
	interval := n.Reg.Interval()
	turn := n.Reg.HeartbeatAt.Add(n.Reg.Calm())
	n.Now = turn
	if n.Reg.Promised = rules.NewBallot(1, 2, 0); n.mayCampaign(turn) {
		t.Error("the node outbids the candidate that it has just promised")
	}
	if n.Now = turn.Add(interval); n.mayCampaign(turn) {
		t.Error("the node waits for only one interval")
	}
	if n.Now = turn.Add(2 * interval); !n.mayCampaign(turn) {
		t.Error("the node does not campaign although there is no leader")
	}
	if n.Reg.Promised = rules.NewBallot(1, 3, 1); !n.mayCampaign(turn) {
		t.Error("the node defers to its own ballot")
	}
}

// TestProbesAlignWithHeartbeatSchedule checks that a successor that wakes late sends its next probes when the leader's
// next heartbeat is due. An unanswered probe counts against a member only if it is most of an interval old at the
// election.
func TestProbesAlignWithHeartbeatSchedule(t *testing.T) {
	n, _, _ := newCandidate()
	n.Reg.HeartbeatAt, n.Reg.Heard = rules.Time(time.Hour), rules.Of(0, 1, 2)
	interval := n.Reg.Interval()
	for _, c := range []struct{ wakes, next float64 }{{3, 4}, {4.4, 5}, {5.1, 6}} {
		n.Now = n.Reg.HeartbeatAt.Add(time.Duration(c.wakes * float64(interval)))
		n.Follower.WatchLeader(n.State, interval)
		if n.Follower.Rounds[0].StartedAt != n.Now || n.Follower.NextProbeAt != n.Reg.HeartbeatAt.Add(time.Duration(c.next)*interval) {
			t.Errorf("after %.1f intervals, the last probe is %v old and the next is due at %v",
				c.wakes, n.Now.Since(n.Follower.Rounds[0].StartedAt), n.Follower.NextProbeAt.Since(n.Reg.HeartbeatAt))
		}
	}
}

// TestEarlyProbeAnswersCount checks that an answer counts if it arrives while the probes to other members are still
// being sent, as most answers do in a large group.
func TestEarlyProbeAnswersCount(t *testing.T) {
	n, _, _ := newCandidate()
	n.Reg.HeartbeatAt, n.Reg.Heard, n.Tally = rules.Time(time.Hour), rules.Of(0, 1, 2), new(rules.Tally)
	n.Reg.Committed.Members.Set(3)
	interval := n.Reg.Interval()
	n.Now = n.Reg.HeartbeatAt.Add(3 * interval)
	n.Follower.WatchLeader(n.State, interval)
	n.Tally.Heard[1].AnswerAt = n.Now.Add(time.Microsecond)
	n.Follower.NoteProbesSent(n.Now.Add(2 * time.Microsecond))
	n.Tally.Heard[3].AnswerAt = n.Now.Add(3 * time.Microsecond)

	n.Now, n.Out.Frames = n.Now.Add(interval), nil
	if b, c := n.Follower.Unanswered(n.State, 1), n.Follower.Unanswered(n.State, 2); b != 0 || c != 1 {
		t.Errorf("b missed %d probes and c missed %d, want 0 and 1", b, c)
	}
	n.Follower.WatchLeader(n.State, interval)
	var again rules.Bitmap
	for _, o := range n.Out.Frames {
		if o.Frame.Flags&rules.FlagRelay != 0 {
			again.Set(o.Frame.To)
		}
	}
	if again != rules.Of(2) {
		t.Errorf("%v are probed indirectly, want only c", n.NamesOf(again))
	}
}

// newCandidate returns node a as a candidate in a group of a, b and c. It also returns the group's roster, and a later
// roster that gives b's slot to x.
func newCandidate() (n *Node, members, later *rules.Roster) {
	members = fixture.Roster("a", "b", "c")
	later = members.With(rules.Entry{Slot: 1, Peer: fixture.Peer("x", 200)})
	n = newVoter(protocol.Config{Self: fixture.Peer("a", 0)})
	all := rules.Of(0, 1, 2)
	view := rules.Proposal{Ballot: rules.NewBallot(1, 1, 2), Seq: 2, Roster: members.Version(), New: all, Old: all}
	n.Role, n.Reg = member.Follower, rules.Register{
		State: rules.RegisterMember, Instance: 1, Slot: 0, Incarnation: 100, Promised: view.Ballot, Accepted: view, HeartbeatBallot: view.Ballot,
		Committed: rules.Commit{Ballot: view.Ballot, Seq: 2, Roster: view.Roster, Members: all}, IntervalUS: 100_000, Rounds: 5,
	}
	n.HoldRoster(members)
	n.startCampaign(0, "no heartbeat")
	return n, members, later
}

// TestCandidateCountsByOwnRoster checks that a candidate stores a later roster but keeps counting promises by the
// roster of its own view. The new holder of a slot does not know what the previous holder accepted.
func TestCandidateCountsByOwnRoster(t *testing.T) {
	n, members, later := newCandidate()
	n.Out = protocol.Output{}
	n.HandleRoster(&protocol.Message{Kind: protocol.MessageRoster, Instance: 1, From: fixture.Peer("c", 102), Epoch: 9, Roster: later})
	if n.Role != member.Candidate || n.Out.Rosters[0] != members || n.Out.Rosters[1] != later {
		t.Errorf("the node is a %s and counts promises by roster %+v", n.Role, n.Out.Rosters[0])
	}
	if l := n.Out.Messages; len(l) != 1 || l[0].Message.Kind != protocol.MessageHeld || l[0].Message.Version != later.Version() {
		t.Errorf("the node sent %+v, want a confirmation of the later roster", l)
	}
}

// TestCandidateStandsDownIfRosterChanges covers a candidate that lacks the roster of its view, and so counts promises
// by its newest roster. It must stand down when another roster arrives, because the promises so far were counted by the
// previous one.
func TestCandidateStandsDownIfRosterChanges(t *testing.T) {
	n, _, later := newCandidate()
	n.Rosters, n.candidate.Roster = nil, 1
	n.HandleRoster(&protocol.Message{Kind: protocol.MessageRoster, Instance: 1, From: fixture.Peer("c", 102), Epoch: 9, Roster: later})
	if n.Role != member.Follower {
		t.Errorf("the node is a %s, want a follower", n.Role)
	}
}

// TestCandidateSwitchesToProposalsRoster covers a candidate that learns of a later view in which a slot that has
// promised belongs to another node. It must campaign again with that view's roster, and lead once a majority of those
// members has promised.
func TestCandidateSwitchesToProposalsRoster(t *testing.T) {
	n, members, later := newCandidate()
	n.HoldRoster(later)
	n.HoldRoster(members)
	first := n.candidate.Ballot
	promised := func(by ...uint16) {
		n.Tally.Ballot, n.Tally.Preparing, n.Tally.Promises = n.candidate.Ballot, 1, rules.Of(by...)
		for _, s := range by {
			n.Tally.Heard[s].ReplyAt, n.Tally.Members[s].Accepted = n.Now, n.Reg.Accepted
		}
		view := &n.Tally.Members[2].Accepted
		view.Ballot, view.Seq, view.Roster = rules.NewBallot(1, 2, 2), 5, later.Version()
		n.campaign()
	}
	promised(0, 1, 2)
	if n.Role != member.Candidate || n.candidate.Ballot <= first || n.Out.Rosters[0] != later {
		t.Fatalf("after a promise from the slot's previous holder, the node is a %s with ballot %v; its first ballot was %v",
			n.Role, n.candidate.Ballot, first)
	}
	promised(0, 2)
	if n.Role != member.Leader || n.Leader.Proposal().Seq != 5 {
		t.Errorf("after promises from two members, the node is a %s and continues from view %d", n.Role, n.Leader.Proposal().Seq)
	}
}

// TestInheritedRemovalDelaysLeadership checks lease rules 3 and 5. If a successor finds a removal that an earlier
// leader proposed, it must wait k+1 intervals, until all leases from the last leader have ended. A removal that the
// last leader proposed needs no delay, because that leader has already waited.
func TestInheritedRemovalDelaysLeadership(t *testing.T) {
	last := rules.NewBallot(1, 2, 1)
	for _, c := range []struct {
		what     string
		proposed rules.Ballot
		members  rules.Bitmap
		waits    bool
	}{
		{"a removal that an earlier leader proposed", rules.NewBallot(1, 1, 2), rules.Of(0, 2), true},
		{"a removal that the last leader proposed", last, rules.Of(0, 2), false},
		{"an earlier leader's view of the same members", rules.NewBallot(1, 1, 2), rules.Of(0, 1, 2), false},
	} {
		n, members, _ := newCandidate()
		n.Reg.Accepted = rules.Proposal{Ballot: c.proposed, Seq: 3, Roster: members.Version(), New: c.members, Old: rules.Of(0, 1, 2)}
		n.startCampaign(last, "leadership transfer")
		roleAfter := func(after time.Duration) member.Role {
			n.Now = n.candidate.StartedAt.Add(after)
			n.Tally.Ballot, n.Tally.Preparing, n.Tally.Promises = n.candidate.Ballot, 1, rules.Of(0, 2)
			n.Tally.Members[0].Accepted, n.Tally.Heard[2].ReplyAt = n.Reg.Accepted, n.Now
			n.campaign()
			return n.Role
		}
		holdOff := n.Reg.Calm()
		if waits := roleAfter(holdOff-time.Millisecond) != member.Leader; waits != c.waits {
			t.Errorf("%s: the candidate waits: %v, want %v", c.what, waits, c.waits)
		}
		if c.waits && roleAfter(holdOff) != member.Leader {
			t.Errorf("%s: after %v the node is a %s, want a leader", c.what, holdOff, n.Role)
		}
	}
}

// TestRefusedCandidateSkipsTerms covers a minority whose members keep outbidding each other while a refused candidate
// waits. The candidate must skip more terms after each refusal, so that it soon overtakes them, and must stop skipping
// once there has been a leader.
func TestRefusedCandidateSkipsTerms(t *testing.T) {
	n, _, _ := newCandidate()
	others := n.candidate.Ballot.Term() + 3
	refuse := func() {
		n.Tally.Ballot, n.Tally.Preparing, n.Tally.Outbid = n.candidate.Ballot, 1, rules.NewBallot(1, others, 2)
		n.candidate.NoteOutbid(n.State, n.Tally.Outbid) // Step does the same.
		n.campaign()
		if n.Role == member.Candidate {
			t.Fatalf("the candidate continues with ballot %v although other members promised %v", n.candidate.Ballot, n.Tally.Outbid)
		}
	}
	campaigns := 1
	for ; n.candidate.Ballot.Term() <= others && campaigns < 20; campaigns++ {
		refuse()
		n.Now = n.Follower.CampaignAt
		others += 4
		n.startCampaign(0, "no heartbeat")
	}
	if n.candidate.Ballot.Term() <= others {
		t.Errorf("the ballot is %v after %d campaigns, but other members promised term %d", n.candidate.Ballot, campaigns, others)
	}
	others = n.candidate.Ballot.Term() + 1
	refuse()
	n.Reg.HeartbeatAt = n.Now.Add(1)
	n.Now = n.Now.Add(time.Second)
	if n.startCampaign(0, "no heartbeat"); n.candidate.Ballot.Term() != others+1 {
		t.Errorf("the ballot is %v after there was a leader, want term %d", n.candidate.Ballot, others+1)
	}
}

// TestRosterMessageNamesVotersOfItsEpoch covers a new leader that inherits a proposal whose anchor is not the previous
// view. If it announced the anchor's voters for the last epoch, founders would keep rewriting their records with the
// wrong and the right voters, and would never confirm a roster.
func TestRosterMessageNamesVotersOfItsEpoch(t *testing.T) {
	n := afterRemovalOfE("a", 0)
	decided := n.Reg.Committed
	n.Reg.Accepted.Seq, n.Reg.Accepted.Old = decided.Seq+2, rules.Of(0, 1)
	n.Role, n.candidate = member.Candidate, election.Candidate{Ballot: rules.NewBallot(1, 2, 0), StartedAt: n.Now}
	n.Tally.Promises = rules.Of(0, 1, 2)
	n.Tally.Members[0].Accepted, n.Tally.Members[0].Committed = n.Reg.Accepted, decided.Seq
	n.becomeLeader(n.Reg.Accepted, false)
	if m := n.Leader.RosterMessage(n.State, n.Leader.Roster()); m.Epoch != decided.Seq || m.Voters != decided.Members {
		t.Errorf("the message names voters %v for epoch %d, want %v for epoch %d", m.Voters, m.Epoch, decided.Members, decided.Seq)
	}
}

// TestOmittedCandidateLeadsOnlyIfNeeded covers a candidate that inherits a proposal that omits it. The candidate must
// lead if no other voter that promised has accepted the proposal, and must stand down otherwise.
func TestOmittedCandidateLeadsOnlyIfNeeded(t *testing.T) {
	for _, others := range []bool{false, true} {
		n := afterRemovalOfE("e", 4)
		n.Role, n.candidate = member.Candidate, election.Candidate{Ballot: rules.NewBallot(1, 2, 4), StartedAt: n.Now}
		n.Tally.Promises = rules.Of(0, 1, 2, 4)
		n.Tally.Members[4].Accepted = n.Reg.Accepted
		if others {
			n.Tally.Members[1].Accepted = n.Reg.Accepted
		}
		if n.becomeLeader(n.Reg.Accepted, false); (n.Role == member.Leader) == others {
			t.Errorf("another voter accepted the view: %v; the candidate leads: %v", others, n.Role == member.Leader)
		}
	}
}

// TestRosterWithSameDigestNamesMembers checks that if all copies of a view's roster are lost, any roster that yields
// the same digest can name the members.
func TestRosterWithSameDigestNamesMembers(t *testing.T) {
	n := afterRemovalOfE("b", 1)
	c, r := n.Reg.Committed, n.Rosters[0].Roster
	c.Digest, c.Roster = n.BuildView(1, 1, c.Seq, c.Members, r).Hash(), 999
	if got := n.RosterFor(&c); got != r {
		t.Errorf("RosterFor returned %v, want the held roster", got)
	}
	if c.Digest++; n.RosterFor(&c) != nil {
		t.Error("RosterFor returned a roster for another digest")
	}
}

// TestSuccessionFollowsPreferences checks that preferred nodes come first in the line of succession and avoided nodes
// last. Nodes of equal preference are ordered by slot, starting after the leader's, and all members derive the same
// order.
func TestSuccessionFollowsPreferences(t *testing.T) {
	r := fixture.Roster("a", "b", "c", "d", "e")
	ranks := map[string]int{}
	for slot, name := range []string{"a", "b", "c", "d", "e"} {
		n := newVoter(protocol.Config{Self: rules.Peer{Name: name}, Prefer: []string{"d"}, Avoid: []string{"c"}})
		n.Rosters = []member.HeldRoster{member.NewHeldRoster(r)}
		n.Reg.State, n.Reg.Slot, n.Reg.Incarnation = rules.RegisterMember, uint16(slot), uint64(100+slot)
		n.Reg.HeartbeatBallot, n.Reg.Heard = rules.NewBallot(1, 1, 1), rules.Of(0, 1, 2, 3, 4) // Node b is the leader.
		n.Reg.Accepted.New = rules.Of(0, 1, 2, 3, 4)
		ranks[name] = n.Rank()

		if name != "b" {
			continue
		}
		n.Role = member.Leader
		n.ResetLeader(leader.Term{Ballot: rules.NewBallot(1, 1, 1), View: n.Reg.Accepted})
		for s := range n.Tally.Heard {
			n.Tally.Heard[s].ReplyAt = n.Now
		}
		n.leave()
		if to := n.Out.Frames[0].To; to != rules.Of(3) {
			t.Errorf("leadership was transferred to %v, want the preferred node", to)
		}
	}
	for name, want := range map[string]int{"d": 0, "e": 1, "a": 2, "c": 3} {
		if ranks[name] != want {
			t.Errorf("%s has rank %d, want %d", name, ranks[name], want)
		}
	}
	if member.NewPreferences(nil, nil, nil, nil) != nil {
		t.Error("empty preferences allocate a map")
	}
}
