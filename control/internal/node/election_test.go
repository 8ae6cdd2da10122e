package node

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/internal/consensus"
	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// TestCampaignEnds: a beat arrives between the step that decides to stand and the prepare, which the own register
// refuses then as the others do. Whoever stood follows again, and asks nobody for promises while the leader beats.
func TestCampaignEnds(t *testing.T) {
	c := protocol.Config{
		Cluster: "story", Self: peer("b", 0), Interval: 100 * time.Millisecond, Rounds: 5,
		Rosters: []*rules.Roster{rosterOf("a", "b", "c")},
	}
	n := New(c)
	ballot, all := rules.NewBallot(1, 1, 0), rules.Of(0, 1, 2)
	view := rules.Proposal{Ballot: ballot, Seq: 2, Roster: c.Rosters[0].Version(), New: all, Old: all}
	r := &rules.Register{
		State: rules.RegisterMember, Instance: 1, Slot: 1, Incarnation: 101, Promised: ballot, Accepted: view, BeatBallot: ballot, Heard: all,
		Committed: rules.Commit{Ballot: ballot, Seq: 2, Roster: view.Roster, Members: all}, IntervalUS: 100_000, Rounds: 5,
	}
	r.Rosters[0] = view.Roster
	tally := new(rules.Tally)
	prepares := func(at rules.Time) (sent int) {
		out := n.Step(at, protocol.Input{Register: r, Tally: tally})
		for i := range out.Commands {
			if k := out.Commands[i].Kind; k == rules.CommandAsk {
				rules.Apply(&out.Commands[i], r, tally)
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
	r.BeatAt = now
	for stood := 0; stood == 0; stood = prepares(now) {
		if now = now.Add(c.Interval); now.Since(r.BeatAt) > 20*c.Interval {
			t.Fatal("it does not stand though nobody beats")
		}
	}
	for range 20 {
		r.BeatAt = now.Add(c.Interval / 2)
		now = now.Add(c.Interval)
		if prepares(now) > 0 {
			t.Fatalf("it asks for promises while the leader beats; it is a %s", n.Role)
		}
	}
}

// TestNextInRankWaits: where intervals are as short as a daemon takes to wake, the first in rank has just been promised
// when the turn of the next one comes. That one gives it two intervals, and stands if it does not lead by then.
func TestNextInRankWaits(t *testing.T) {
	n, _, _ := standing()
	n.Reg.BeatAt, n.Reg.Slot = rules.Time(time.Hour), 1
	interval := n.Reg.Interval()
	turn := n.Reg.BeatAt.Add(n.Reg.Calm())
	n.Now = turn
	if n.Reg.Promised = rules.NewBallot(1, 2, 0); n.mayStandAt(turn) {
		t.Error("it outbids who was promised to lead")
	}
	if n.Now = turn.Add(interval); n.mayStandAt(turn) {
		t.Error("it waits for one interval")
	}
	if n.Now = turn.Add(2 * interval); !n.mayStandAt(turn) {
		t.Error("it does not stand though nobody leads")
	}
	if n.Reg.Promised = rules.NewBallot(1, 3, 1); !n.mayStandAt(turn) {
		t.Error("it waits for itself")
	}
}

// TestDeputiesProbeOnTheBeat: one that wakes late probes again when the leader's next beat is due. A probe has to be
// older than most of an interval at the election, to count against who did not answer it.
func TestDeputiesProbeOnTheBeat(t *testing.T) {
	n, _, _ := standing()
	n.Reg.BeatAt, n.Reg.Heard = rules.Time(time.Hour), rules.Of(0, 1, 2)
	interval := n.Reg.Interval()
	for _, c := range []struct{ wakes, next float64 }{{3, 4}, {4.4, 5}, {5.1, 6}} {
		n.Now = n.Reg.BeatAt.Add(time.Duration(c.wakes * float64(interval)))
		n.Follower.WatchLeader(n.State, interval)
		if n.Follower.Rounds[0].StartedAt != n.Now || n.Follower.NextProbeAt != n.Reg.BeatAt.Add(time.Duration(c.next)*interval) {
			t.Errorf("after %.1f intervals: it probed %v ago, and will again after %v", c.wakes, n.Now.Since(n.Follower.Rounds[0].StartedAt), n.Follower.NextProbeAt.Since(n.Reg.BeatAt))
		}
	}
}

// TestEarlyAnswersCount: b answers while the probes to others are still leaving, as most do in a large group.
func TestEarlyAnswersCount(t *testing.T) {
	n, _, _ := standing()
	n.Reg.BeatAt, n.Reg.Heard, n.Tally = rules.Time(time.Hour), rules.Of(0, 1, 2), new(rules.Tally)
	n.Reg.Committed.Members.Set(3)
	interval := n.Reg.Interval()
	n.Now = n.Reg.BeatAt.Add(3 * interval)
	n.Follower.WatchLeader(n.State, interval)
	n.Tally.Heard[1].AnswerAt = n.Now.Add(time.Microsecond)
	n.Follower.NoteProbesSent(n.Now.Add(2 * time.Microsecond))
	n.Tally.Heard[3].AnswerAt = n.Now.Add(3 * time.Microsecond)

	n.Now, n.Out.Frames = n.Now.Add(interval), nil
	if b, c := n.Follower.Unanswered(n.State, 1), n.Follower.Unanswered(n.State, 2); b != 0 || c != 1 {
		t.Errorf("b left %d probes unanswered and c %d, want 0 and 1", b, c)
	}
	n.Follower.WatchLeader(n.State, interval)
	var again rules.Bitmap
	for _, o := range n.Out.Frames {
		if o.Frame.Flags&rules.FlagRelay != 0 {
			again.Set(o.Frame.To)
		}
	}
	if again != rules.Of(2) {
		t.Errorf("%v are asked again through others, want c alone", n.NamesOf(again))
	}
}

// standing is a node a that stands in a group of a, b and c, and a later roster in which b's slot is x's.
func standing() (n *Node, members, later *rules.Roster) {
	members = rosterOf("a", "b", "c")
	later = members.With(rules.Entry{Slot: 1, Peer: peer("x", 200)})
	n = voter(protocol.Config{Self: peer("a", 0)})
	all := rules.Of(0, 1, 2)
	view := rules.Proposal{Ballot: rules.NewBallot(1, 1, 2), Seq: 2, Roster: members.Version(), New: all, Old: all}
	n.Role, n.Reg = member.Follower, rules.Register{
		State: rules.RegisterMember, Instance: 1, Slot: 0, Incarnation: 100, Promised: view.Ballot, Accepted: view, BeatBallot: view.Ballot,
		Committed: rules.Commit{Ballot: view.Ballot, Seq: 2, Roster: view.Roster, Members: all}, IntervalUS: 100_000, Rounds: 5,
	}
	n.HoldRoster(members)
	n.stand(0, "no beat")
	return n, members, later
}

// TestCountsItsMembers: a candidate that is given a later roster holds it, and counts promises by its own view's all
// the same: who has a member's slot now knows nothing of what that one accepted.
func TestCountsItsMembers(t *testing.T) {
	n, members, later := standing()
	n.Out = protocol.Output{}
	n.HandleRoster(&protocol.Message{Kind: protocol.MessageRoster, Instance: 1, From: peer("c", 102), Epoch: 9, Roster: later})
	if n.Role != member.Candidate || n.Out.Rosters[0] != members || n.Out.Rosters[1] != later {
		t.Errorf("is a %s; the slots are those of %+v", n.Role, n.Out.Rosters[0])
	}
	if l := n.Out.Messages; len(l) != 1 || l[0].Message.Kind != protocol.MessageHeld || l[0].Message.Version != later.Version() {
		t.Errorf("answers %+v, want that it holds the later one", l)
	}
}

// TestCountsNoOthers: a candidate that does not hold its view's roster counts by the newest that it holds. Once that is
// another it begins anew, since promises were given to the one before.
func TestCountsNoOthers(t *testing.T) {
	n, _, later := standing()
	n.Rosters, n.candidate.Roster = nil, 1
	n.HandleRoster(&protocol.Message{Kind: protocol.MessageRoster, Instance: 1, From: peer("c", 102), Epoch: 9, Roster: later})
	if n.Role != member.Follower {
		t.Errorf("is a %s", n.Role)
	}
}

// TestCountsThoseOfTheProposal: a candidate that hears of a later view, in which another has the slot of one that
// promised, asks anew by that view's roster, and leads once most of its members have promised.
func TestCountsThoseOfTheProposal(t *testing.T) {
	n, members, later := standing()
	n.HoldRoster(later)
	n.HoldRoster(members)
	first := n.candidate.Ballot
	promised := func(by ...uint16) {
		n.Tally.Ballot, n.Tally.Preparing, n.Tally.Promises = n.candidate.Ballot, 1, rules.Of(by...)
		for _, s := range by {
			n.Tally.Heard[s].EchoAt, n.Tally.Members[s].Accepted = n.Now, n.Reg.Accepted
		}
		view := &n.Tally.Members[2].Accepted
		view.Ballot, view.Seq, view.Roster = rules.NewBallot(1, 2, 2), 5, later.Version()
		n.campaign()
	}
	promised(0, 1, 2)
	if n.Role != member.Candidate || n.candidate.Ballot <= first || n.Out.Rosters[0] != later {
		t.Fatalf("after the promise of who had a slot before it is a %s under %v, after %v", n.Role, n.candidate.Ballot, first)
	}
	promised(0, 2)
	if n.Role != member.Leader || n.Leader.Proposer.View.Seq != 5 {
		t.Errorf("after the promises of two members it is a %s, from view %d", n.Role, n.Leader.Proposer.View.Seq)
	}
}

// TestRevivedRemovalWaits: who is handed the lead and finds that an earlier leader proposed a removal leads k+1
// intervals later, when every lease has ended that the last leader gave; what that one proposed itself waits for
// nothing, since it waited (lease rules 3 and 5).
func TestRevivedRemovalWaits(t *testing.T) {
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
		n, members, _ := standing()
		n.Reg.Accepted = rules.Proposal{Ballot: c.proposed, Seq: 3, Roster: members.Version(), New: c.members, Old: rules.Of(0, 1, 2)}
		n.stand(last, "handed over")
		look := func(after time.Duration) member.Role {
			n.Now = n.candidate.StartedAt.Add(after)
			n.Tally.Ballot, n.Tally.Preparing, n.Tally.Promises = n.candidate.Ballot, 1, rules.Of(0, 2)
			n.Tally.Members[0].Accepted, n.Tally.Heard[2].EchoAt = n.Reg.Accepted, n.Now
			n.campaign()
			return n.Role
		}
		calm := n.Reg.Calm()
		if waits := look(calm-time.Millisecond) != member.Leader; waits != c.waits {
			t.Errorf("%s: waits %v, want %v", c.what, waits, c.waits)
		}
		if c.waits && look(calm) != member.Leader {
			t.Errorf("%s: does not lead after %v, but is a %s", c.what, calm, n.Role)
		}
	}
}

// TestClimbsPastOthers: others outbid each other while a candidate that was refused waits, as fast as they can, but are
// no quorum. It stands ever higher, and is above them soon; from when somebody led it begins anew.
func TestClimbsPastOthers(t *testing.T) {
	n, _, _ := standing()
	others := n.candidate.Ballot.Term() + 3
	refuse := func() {
		n.Tally.Ballot, n.Tally.Preparing, n.Tally.Outbid = n.candidate.Ballot, 1, rules.NewBallot(1, others, 2)
		n.candidate.Outbid = max(n.candidate.Outbid, n.Tally.Outbid) // as Step does
		n.campaign()
		if n.Role == member.Candidate {
			t.Fatalf("goes on under %v, though others promised %v", n.candidate.Ballot, n.Tally.Outbid)
		}
	}
	campaigns := 1
	for ; n.candidate.Ballot.Term() <= others && campaigns < 20; campaigns++ {
		refuse()
		n.Now = n.Follower.CampaignAt
		others += 4
		n.stand(0, "no beat")
	}
	if n.candidate.Ballot.Term() <= others {
		t.Errorf("stands under %v after %d campaigns, while others promised term %d", n.candidate.Ballot, campaigns, others)
	}
	others = n.candidate.Ballot.Term() + 1
	refuse()
	n.Reg.BeatAt = n.Now.Add(1)
	n.Now = n.Now.Add(time.Second)
	if n.stand(0, "no beat"); n.candidate.Ballot.Term() != others+1 {
		t.Errorf("stands under %v after somebody led, want term %d", n.candidate.Ballot, others+1)
	}
}

// TestTellsTheVotersOfTheEpoch: a leader that found a view under way knows its anchor, which is not the view before.
// Founders would write the anchor's voters down for that epoch, and the right ones again, and never hold a roster.
func TestTellsTheVotersOfTheEpoch(t *testing.T) {
	n := withoutE("a", 0)
	decided := n.Reg.Committed
	n.Reg.Accepted.Seq, n.Reg.Accepted.Old = decided.Seq+2, rules.Of(0, 1)
	n.Role, n.candidate = member.Candidate, consensus.Candidate{Ballot: rules.NewBallot(1, 2, 0), StartedAt: n.Now}
	n.Tally.Promises = rules.Of(0, 1, 2)
	n.Tally.Members[0].Accepted, n.Tally.Members[0].Committed = n.Reg.Accepted, decided.Seq
	n.elect(n.Reg.Accepted, false)
	if m := n.Leader.Admitter.RosterMessage(n.State, n.Leader.Proposer.Roster); m.Epoch != decided.Seq || m.Voters != decided.Members {
		t.Errorf("tells that %v voted in epoch %d, want %v in %d", m.Voters, m.Epoch, decided.Members, decided.Seq)
	}
}

// TestLeavingKnows: a candidate that is not in the view that it found under way leads while nobody else who promised
// has heard of that view, and leaves it to those who have.
func TestLeavingKnows(t *testing.T) {
	for _, others := range []bool{false, true} {
		n := withoutE("e", 4)
		n.Role, n.candidate = member.Candidate, consensus.Candidate{Ballot: rules.NewBallot(1, 2, 4), StartedAt: n.Now}
		n.Tally.Promises = rules.Of(0, 1, 2, 4)
		n.Tally.Members[4].Accepted = n.Reg.Accepted
		if others {
			n.Tally.Members[1].Accepted = n.Reg.Accepted
		}
		if n.elect(n.Reg.Accepted, false); (n.Role == member.Leader) == others {
			t.Errorf("another knows of the view: %v; leads: %v", others, n.Role == member.Leader)
		}
	}
}

// leading is the register and tally of a leader in slot 0 whose view 5 of slots 0 to members-1 is
// decided; its first beat is due.
func leading(members uint16) (*rules.Register, *rules.Tally) {
	ballot := rules.NewBallot(1, 1, 0)
	r := &rules.Register{
		State: rules.RegisterMember, Incarnation: 100, Cluster: 5, Instance: 1, Rosters: [rules.HeldRosters]uint64{3},
		Promised: ballot, AgentAt: 1e9,
	}
	t := &rules.Tally{}
	var all rules.Bitmap
	for s := range members {
		all.Set(s)
		t.Members[s].Expected = 100 + uint64(s)
	}
	rules.Apply(&rules.Command{
		Kind: rules.CommandBeat, Ballot: ballot, Seq: 5, New: all, Old: all, WindowNS: uint64(beatEvery),
		Beats: rules.Beats{
			Committed: 5, Roster: 3, GraceNS: uint64(time.Second), IntervalUS: uint32(beatEvery / time.Microsecond), LeaseUS: 35_000,
			Rounds: 5, StaleMS: 3000, Patience: 2,
		},
	}, r, t)
	return r, t
}

// answer has members echo a beat after some time.
func answer(t *rules.Tally, beat *rules.Frame, after time.Duration, slots ...uint16) {
	for _, s := range slots {
		f := *beat
		f.Kind, f.From, f.To, f.Ask = rules.KindEcho, s, 0, rules.Ask{}
		f.Reply = rules.Reply{Incarnation: 100 + uint64(s), Promised: beat.Ballot, Accepted: rules.Proposal{Ballot: beat.Ballot, Seq: beat.Ask.Seq}}
		t.Receive(beat.Sent.Add(after), &f)
	}
}

// TestLateEcho: an echo of one of the last k rounds disproves that a member is silent, however late it comes, and
// though it is in doubt still: nobody is in the cut who was not silent for k rounds when it is made.
func TestLateEcho(t *testing.T) {
	for _, c := range []struct {
		what  string
		round uint64 // that the echo answers; 0: none comes
		falls bool
	}{
		{"no echo", 0, true},
		{"of a round before the last k", 1, true},
		{"of the first of the last k", 2, false},
	} {
		r, a := leading(4)
		n := voter(protocol.Config{Self: rules.Peer{Name: "a"}})
		n.Cfg.Interval = beatEvery
		roster := &rules.Roster{}
		for s, name := range []string{"a", "b", "c", "d"} {
			roster = roster.With(rules.Entry{Slot: uint16(s), Peer: peer(name, 100+uint64(s))})
		}
		n.Role, n.Reg, n.Tally, n.Rosters = member.Leader, *r, a, []member.HeldRoster{member.NewHeldRoster(roster)}
		n.ResetLeader(consensus.Proposer{
			Ballot: a.Ballot, View: rules.Proposal{Ballot: a.Ballot, Seq: 5, New: a.New, Old: a.New}, Decided: true,
			Roster: roster, ElectedAt: 1,
		})
		now := rules.Time(1e9)
		var beats []rules.Frame
		look := func() {
			n.Now = now
			if !detects(n) {
				t.Fatalf("%s: leads no longer", c.what)
			}
		}
		for round := range 7 { // slot 1 answers the first alone, slot 2 all but the last three
			f, _, _, sent := a.Beat(now, r, nil)
			if !sent {
				t.Fatal("no beat")
			}
			beats = append(beats, f)
			answer(a, &f, beatEvery/2, 3)
			if round == 0 {
				answer(a, &f, beatEvery/2, 1)
			}
			if round < 4 {
				answer(a, &f, beatEvery/2, 2)
			}
			now = now.Add(beatEvery)
			if round == 5 {
				look()
			}
		}
		if !n.Leader.Failures.Failed.Has(1) || n.Leader.Failures.Failed.Has(2) || !n.Leader.Failures.Suspects.Has(1) {
			t.Fatalf("%s: after five rounds these failed: %v", c.what, n.Leader.Failures.Failed)
		}
		if e := n.Leader.Evidence(n.State, 1, "silent"); e.Name != "b" || e.Answered != 1 || e.Round != 7 ||
			e.Missed != 6 || !slices.Equal(e.Through, []string{"d"}) {
			t.Errorf("%s: evidence %+v", c.what, e)
		}
		if c.round > 0 {
			answer(a, &beats[c.round-1], now.Since(beats[c.round-1].Sent)-beatEvery/2, 1)
		}
		now = now.Add(-beatEvery / 2) // the seventh round is not over
		look()
		if got := n.Leader.Failures.Failed.Has(1); got != c.falls {
			t.Errorf("%s: failed %v, want %v", c.what, got, c.falls)
		}
	}
}

// detects has a leader judge its members, and reports whether it still leads.
func detects(n *Node) bool {
	sweep := n.Leader.DetectFailures(n.State)
	return n.keepsQuorum(&sweep)
}

// TestRosterNamesMembers: a view whose roster is lost with those who held it has its names by any with the same
// content.
func TestRosterNamesMembers(t *testing.T) {
	n := withoutE("b", 1)
	c, r := n.Reg.Committed, n.Rosters[0].Roster
	c.Digest, c.Roster = n.BuildView(1, 1, c.Seq, c.Members, r).Hash(), 999
	if got := n.rosterFor(&c); got != r {
		t.Errorf("its names are those of %v", got)
	}
	if c.Digest++; n.rosterFor(&c) != nil {
		t.Error("another content has names")
	}
}

// TestPreferences: who is preferred succeeds first and who is to be avoided last, each kind by slot
// after the leader's, and all members count alike.
func TestPreferences(t *testing.T) {
	r := rosterOf("a", "b", "c", "d", "e")
	ranks := map[string]int{}
	for slot, name := range []string{"a", "b", "c", "d", "e"} {
		n := voter(protocol.Config{Self: rules.Peer{Name: name}, Prefer: []string{"d"}, Avoid: []string{"c"}})
		n.Rosters = []member.HeldRoster{member.NewHeldRoster(r)}
		n.Reg.State, n.Reg.Slot, n.Reg.Incarnation = rules.RegisterMember, uint16(slot), uint64(100+slot)
		n.Reg.BeatBallot, n.Reg.Heard = rules.NewBallot(1, 1, 1), rules.Of(0, 1, 2, 3, 4) // b leads
		n.Reg.Accepted.New = rules.Of(0, 1, 2, 3, 4)
		ranks[name] = n.Rank()

		if name != "b" {
			continue
		}
		n.Role, n.Leader.Proposer.Ballot, n.MemberStates = member.Leader, rules.NewBallot(1, 1, 1), new([rules.Slots]view.State)
		for s := range n.Tally.Heard {
			n.Tally.Heard[s].EchoAt = n.Now
		}
		n.handOver(rules.Of(0, 2, 3, 4), "")
		if to := n.Out.Frames[0].To; to != rules.Of(3) {
			t.Errorf("hands over to %v, and not to the one preferred", to)
		}
	}
	for name, want := range map[string]int{"d": 0, "e": 1, "a": 2, "c": 3} {
		if ranks[name] != want {
			t.Errorf("%s has rank %d, want %d", name, ranks[name], want)
		}
	}
	if member.NewPreferences(nil, nil, nil) != nil {
		t.Error("no preferences cost something")
	}
}
