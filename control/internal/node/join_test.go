package node

import (
	"testing"
	"time"

	"rollcall/control/internal/fixture"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// TestRedirectsAreLimited checks that a joining node does not loop forever between two daemons that redirect it to each
// other.
func TestRedirectsAreLimited(t *testing.T) {
	n := New(protocol.Config{
		Cluster: "story", Self: rules.Peer{Name: "n", RPC: "n:1"}, Interval: 100 * time.Millisecond, Rounds: 5,
		Contacts: []string{"a:1", "b:1"},
	})
	r, now := &rules.Register{Incarnation: 1}, rules.Time(time.Hour)
	asked := 0
	step := func(m *protocol.Message) {
		out := n.Step(now, protocol.Input{Register: r, Tally: new(rules.Tally), Message: m})
		for i := range out.Messages {
			if out.Messages[i].Message.Kind == protocol.MessageJoin {
				asked++
			}
		}
	}
	followRedirects := func() int {
		before := asked
		for i := range 100 {
			to := []string{"a:1", "b:1"}[i%2]
			step(&protocol.Message{
				Kind: protocol.MessageAnswer, Cluster: "story", From: rules.Peer{Name: "f", RPC: "f:1"},
				Answer: &protocol.Answer{Status: protocol.AnswerRedirect, Leader: to},
			})
		}
		return asked - before
	}
	step(nil)
	if n := followRedirects(); n != protocol.MaxRedirects {
		t.Errorf("the node followed %d redirects in a row, want %d", n, protocol.MaxRedirects)
	}
	now = now.Add(protocol.RetryInterval)
	if n := followRedirects(); n < 1 || n > 1+protocol.MaxRedirects {
		t.Errorf("after the retry interval the node followed %d redirects, want 1 to %d", n, 1+protocol.MaxRedirects)
	}
}

// TestJoinerGivesUpOnlyIfSlotIsReassigned covers a joining node that receives rosters meant for another node of its
// host. A roster that does not name the joining node may be older than the one that assigned the slot, so it must be
// ignored. So must a roster from an earlier view.
func TestJoinerGivesUpOnlyIfSlotIsReassigned(t *testing.T) {
	leads, seat, other := rules.Entry{Slot: 1, Peer: fixture.Peer("a", 7)},
		rules.Entry{Slot: rules.FirstSeat + 1, Peer: fixture.Peer("a", 8)},
		rules.Entry{Slot: rules.FirstSeat + 1, Peer: fixture.Peer("x", 9)}
	elsewhere := rules.Entry{Slot: rules.FirstSeat + 2, Peer: fixture.Peer("a", 8)}
	for _, c := range []struct {
		what   string
		roster *rules.Roster
		joins  bool
	}{
		{"names only its host's other slot", new(rules.Roster).With(leads), true},
		{"does not name its host", new(rules.Roster).With(rules.Entry{Slot: 2, Peer: fixture.Peer("b", 6)}), true},
		{"gives its slot to another node", new(rules.Roster).With(leads).With(other), true},
		{"gives it another slot", new(rules.Roster).With(leads).With(elsewhere), false},
	} {
		n := newVoter(protocol.Config{Self: fixture.Peer("a", 0), Level: 1})
		n.Place, n.Role = rules.SeatAt(1), member.Follower
		n.Reg = rules.Register{State: rules.RegisterJoining, Instance: 1, Level: 1, Slot: seat.Slot, Incarnation: 8}
		n.Reg.Promised = rules.NewBallot(1, 0, 0)
		joining := new(rules.Roster).With(leads).With(seat)
		n.HoldRoster(joining)
		n.HandleRoster(&protocol.Message{
			Kind: protocol.MessageRoster, Level: 1, Instance: 1, From: fixture.Peer("r", 1), Epoch: 8, Roster: c.roster,
		})
		if joins := n.Role == member.Follower && n.Rosters[0].Roster == joining; joins != c.joins {
			t.Errorf("after a roster that %s, the node is still joining: %v, want %v", c.what, joins, c.joins)
		}
	}
}

// TestJoinerHoldsEveryRosterThatNamesIt covers two roots that both give this node its group's slot. The second one acts
// on an older request, but its view may be the one that is decided.
func TestJoinerHoldsEveryRosterThatNamesIt(t *testing.T) {
	own := rules.Entry{Slot: 1, Peer: fixture.Peer("a", 8), Below: rules.NewBallot(1, 4, 0)}
	n := newVoter(protocol.Config{Self: fixture.Peer("a", 0), Level: 1, Represents: true})
	n.Role, n.Reg = member.Follower, rules.Register{State: rules.RegisterJoining, Instance: 1, Level: 1, Slot: own.Slot, Incarnation: 8}
	n.HoldRoster(new(rules.Roster).With(own))
	own.Below = rules.NewBallot(1, 3, 0)
	second := new(rules.Roster).With(own)
	n.HandleRoster(&protocol.Message{Kind: protocol.MessageRoster, Level: 1, Instance: 1, From: fixture.Peer("r", 1), Epoch: 8, Roster: second})
	if n.RosterWithHash(second.Version()) == nil {
		t.Error("the node does not hold the second roster")
	}
}

// TestLateRemovalNoticeIsIgnored covers a removal notice that arrives late, for example from a leader whose daemon was
// paused. A node that hears heartbeats has been readmitted since it asked, and must stay.
func TestLateRemovalNoticeIsIgnored(t *testing.T) {
	for _, silent := range []time.Duration{0, time.Minute} {
		n := New(protocol.Config{Cluster: "story", Self: fixture.Peer("a", 5), Interval: 100 * time.Millisecond, Rounds: 5})
		now := rules.Time(time.Hour)
		r := &rules.Register{
			State: rules.RegisterMember, Incarnation: 5, Instance: 1, Slot: 2, Rounds: 5, IntervalUS: 100_000,
			Promised: rules.NewBallot(1, 1, 1), HeartbeatBallot: rules.NewBallot(1, 1, 1), HeartbeatAt: now.Add(-silent),
		}
		out := n.Step(now, protocol.Input{Register: r, Tally: new(rules.Tally), Message: &protocol.Message{
			Kind: protocol.MessageAnswer, Cluster: "story", Instance: 1,
			From: fixture.Peer("b", 6), Answer: &protocol.Answer{Status: protocol.AnswerRemoved},
		}})
		if stays := len(out.Operations) == 0; stays != (silent == 0) {
			t.Errorf("the last heartbeat was %v ago; the node stays: %v", silent, stays)
		}
	}
}

// TestDuplicateRemovalNoticeIsIgnored covers a node that asked twice and gets two removal notices. The second one must
// be ignored if the node has just got a new slot, even though it has heard no heartbeat there yet.
func TestDuplicateRemovalNoticeIsIgnored(t *testing.T) {
	for _, age := range []time.Duration{0, 5 * time.Second} {
		n := newVoter(protocol.Config{Self: fixture.Peer("a", 0), Level: 1, Represents: true})
		n.Role, n.Since = member.Follower, n.Now.Add(-age)
		n.Reg = rules.Register{State: rules.RegisterJoining, Instance: 1, Level: 1, Slot: 2, Incarnation: 8}
		n.HandleAnswer(&protocol.Message{
			Kind: protocol.MessageAnswer, Instance: 1, From: fixture.Peer("b", 6),
			Answer: &protocol.Answer{Status: protocol.AnswerRemoved},
		})
		if stays := n.Role == member.Follower; stays != (age == 0) {
			t.Errorf("the node has had its slot for %v; it stays: %v", age, stays)
		}
	}
}

// TestMemberYieldsToReformedGroup covers a member that hears heartbeats of its group's next generation, whose roster
// gives its slot to another incarnation. The member must give up its register although the new view has a lower number
// than its own.
func TestMemberYieldsToReformedGroup(t *testing.T) {
	for generation, want := range map[uint16]member.Role{1: member.Follower, 2: member.Absent} {
		n := newVoter(protocol.Config{Self: fixture.Peer("a", 0)})
		n.Role, n.Reg = member.Follower, rules.Register{
			State: rules.RegisterMember, Instance: 1, Slot: 1, Incarnation: 8,
			HeartbeatBallot: rules.NewBallot(generation, 1, 2), Committed: rules.Commit{Ballot: rules.NewBallot(1, 1, 2), Seq: 5},
		}
		roster := new(rules.Roster).With(rules.Entry{Slot: 1, Peer: fixture.Peer("a", 7)})
		n.HandleRoster(&protocol.Message{
			Kind: protocol.MessageRoster, Instance: 1, From: fixture.Peer("b", 1), Version: uint64(generation), Epoch: 4,
			Roster: roster,
		})
		if n.Role != want {
			t.Errorf("after view 4 of generation %d the role is %s, want %s", generation, n.Role, want)
		}
	}
}

// TestLeaveMessageMarksGracefulDeparture checks that a member counts as having left gracefully whether its leave
// message arrives before or after the view. A message that is too old, or from another incarnation, does not count.
func TestLeaveMessageMarksGracefulDeparture(t *testing.T) {
	roster := new(rules.Roster).With(rules.Entry{Slot: 1, Peer: rules.Peer{Name: "n1", Incarnation: 7}})
	for _, c := range []struct {
		name        string
		before      bool
		incarnation uint64
		wait        time.Duration
		want        view.State
	}{
		{"a message before the view", true, 7, 0, view.Left},
		{"a message after the view", false, 7, 0, view.Left},
		{"a message long before the view", true, 7, time.Minute, view.Gone},
		{"a message from another incarnation", true, 6, 0, view.Gone},
	} {
		n := &Node{
			State: &member.State{
				Cfg: member.Settings{Config: protocol.Config{Quarantine: 1}},
				Now: rules.Time(time.Hour), Rosters: []member.HeldRoster{member.NewHeldRoster(roster)},
			},
		}
		m := &protocol.Message{Kind: protocol.MessageLeave, From: rules.Peer{Name: "n1", Incarnation: c.incarnation}}
		if c.before {
			n.HandleLeave(m)
			n.Now = n.Now.Add(c.wait)
		}
		n.Departures.NoteView(n.State, nil, []string{"n1"})
		if !c.before {
			n.HandleLeave(m)
		}
		if c.want == view.Gone {
			c.want = view.Quarantined // With this configuration, a single failure causes a quarantine.
		}
		if got := n.Departures.Former[0].State; got != c.want || (n.Departures.WhyQuarantined(n.State, "n1") != "") != (c.want != view.Left) {
			t.Errorf("%s: the state is %v, want %v; the quarantine reason is %q", c.name, got, c.want, n.Departures.WhyQuarantined(n.State, "n1"))
		}
	}
}

// TestJoinsBackOffWithJitter checks the requests of the nodes of one full group while the leader lets them wait.
func TestJoinsBackOffWithJitter(t *testing.T) {
	names, pauses := fixture.Names(rules.Slots), map[time.Duration]bool{}
	for i := 1; i <= 20; i++ {
		n := newVoter(protocol.Config{Self: fixture.Peer(names[i], 0), Allowed: names, Contacts: []string{"founder:7746"}})
		n.Reg.Incarnation = uint64(i)
		for range 6 {
			n.HandleAnswer(&protocol.Message{From: fixture.Peer(names[0], 1), Instance: 1, Answer: &protocol.Answer{Status: protocol.AnswerWaiting}})
			n.Now, n.Out = max(n.Now, n.Joiner.NextAt), protocol.Output{}
			n.Joiner.Ask(n.State, false)
			if to := n.Out.Messages[0].To; to != "n000:7746" {
				t.Fatalf("the node asked %s although the leader answers", to)
			}
		}
		pause := n.Joiner.NextAt.Since(n.Now)
		if pauses[pause] = true; pause < protocol.PromptRetryInterval*3/4 || pause > protocol.PromptRetryInterval {
			t.Fatalf("the pause is %v, want %v or up to a quarter less", pause, protocol.PromptRetryInterval)
		}
	}
	if len(pauses) < 10 {
		t.Errorf("20 nodes have only %d different pauses", len(pauses))
	}
}

// TestLateNoticeSparesTheNextGeneration delivers the notice that generation 1 has ended to a node that is joining
// generation 2. The new leader counts on that node's vote.
func TestLateNoticeSparesTheNextGeneration(t *testing.T) {
	for generation, stays := range map[uint64]bool{1: false, 2: true} {
		n := newVoter(protocol.Config{Self: fixture.Peer("a", 0)})
		n.Role, n.Reg = member.Absent, rules.Register{Incarnation: 100}
		n.HandleRoster(&protocol.Message{
			Kind: protocol.MessageRoster, Instance: 1, Version: generation, From: fixture.Peer("b", 101), Roster: fixture.Roster("a", "b"),
		})
		n.HandleAnswer(&protocol.Message{
			Kind: protocol.MessageAnswer, Instance: 1, Version: 2,
			Answer: &protocol.Answer{Status: protocol.AnswerSuperseded},
		})
		if joins := n.Role == member.Follower; joins != stays {
			t.Errorf("the node still joins generation %d: %v", generation, joins)
		}
	}
}

// TestJoinerIgnoresHeartbeatsToItsPredecessor covers a leader that asks for its slot under a new incarnation. The
// heartbeats to that slot reach the same host, and do not show that the root still plans to admit it.
func TestJoinerIgnoresHeartbeatsToItsPredecessor(t *testing.T) {
	n := newVoter(protocol.Config{Level: 1, Represents: true, Self: rules.Peer{Name: "a"}, Contacts: []string{"b:7746"}})
	n.Since = n.Now.Add(-time.Second)
	n.Reg = rules.Register{State: rules.RegisterJoining, Slot: 3, HeartbeatAt: n.Now, IntervalUS: 100_000, Rounds: 7}
	if n.checkMembership(); len(n.Out.Messages) == 0 {
		t.Error("the node does not ask again")
	}
}

// TestOnlyLeaderAsksForItsGroupsSlot covers a host that has received an appointment which the root abandoned during a
// stall. If the root gave it the slot, the group's real leader would have to wait until it has released the slot.
func TestOnlyLeaderAsksForItsGroupsSlot(t *testing.T) {
	for _, leads := range []bool{true, false} {
		n := newVoter(protocol.Config{Level: 1, Represents: true, Self: rules.Peer{Name: "a"}, Contacts: []string{"b:7746"}})
		n.Since, n.LeadsBelow = n.Now.Add(-time.Second), leads
		n.Reg = rules.Register{State: rules.RegisterJoining, Slot: 3, IntervalUS: 100_000, Rounds: 7}
		if n.checkMembership(); len(n.Out.Messages) != 1 || n.Out.Messages[0].Message.Holds == leads {
			t.Errorf("the host leads: %v, but sends %+v", leads, n.Out.Messages)
		}
	}
}

// TestRosterOfEarlierGenerationIsIgnored checks that a member of a re-formed group does not take a delayed message of
// the old group for news, although that group's views had higher numbers.
func TestRosterOfEarlierGenerationIsIgnored(t *testing.T) {
	n := New(protocol.Config{Cluster: "story", Self: fixture.Peer("a", 5), Interval: 100 * time.Millisecond, Rounds: 5})
	n.Reg.HeartbeatBallot = rules.NewBallot(2, 1, 0)
	n.Reg.Committed = rules.Commit{Ballot: n.Reg.HeartbeatBallot, Seq: 2}
	for generation, want := range []bool{true, false, true} { // The two oldest releases send generation 0.
		if got := n.isOutdatedBy(&protocol.Message{Version: uint64(generation), Epoch: 3}); got != want {
			t.Errorf("view 3 of generation %d outdates view 2 of generation 2: %v, want %v", generation, got, want)
		}
	}
}

// TestMemberThatCannotAcceptAsksWhetherItWasRemoved covers a member that hears the multicast heartbeats of a new leader
// in its own slot. If it cannot accept them, it must ask the contacts, and believe their notice of its removal.
func TestMemberThatCannotAcceptAsksWhetherItWasRemoved(t *testing.T) {
	for _, accepts := range []bool{true, false} {
		n := afterRemovalOfE("d", 3)
		reg, start, askedAfter := n.Reg, n.Now, time.Duration(0)
		reg.Promised, reg.HeartbeatBallot = rules.NewBallot(2, 1, 3), rules.NewBallot(2, 1, 3)
		if accepts {
			reg.Accepted.Ballot = reg.HeartbeatBallot
		}
		input := protocol.Input{Register: &reg, Tally: new(rules.Tally)}
		reg.HeartbeatAt = start
		for ; askedAfter == 0 && reg.HeartbeatAt.Since(start) < time.Minute; reg.HeartbeatAt = reg.HeartbeatAt.Add(reg.Interval()) {
			if n.Step(reg.HeartbeatAt, input); n.Joiner.Attempts > 0 {
				askedAfter = reg.HeartbeatAt.Since(start)
			}
		}
		input.Message = &protocol.Message{
			Kind: protocol.MessageAnswer, Cluster: "story", Instance: 1, From: fixture.Peer("f", 5),
			Answer: &protocol.Answer{Status: protocol.AnswerRemoved},
		}
		n.Step(reg.HeartbeatAt, input)
		if accepts && (askedAfter != 0 || n.Role != member.Follower) || !accepts && (askedAfter != reg.LostAfter() || n.Role != member.Absent) {
			t.Errorf("the register accepts the heartbeats: %v; the node asked after %v, and is %s", accepts, askedAfter, n.Role)
		}
	}
}

// TestJoiningNodeAsksAgainDespiteHeartbeats covers a joining node that holds the roster of the group's heartbeats, and
// so accepts their view. That view omits the node, and the present leader may never have seen its request.
func TestJoiningNodeAsksAgainDespiteHeartbeats(t *testing.T) {
	n := afterRemovalOfE("e", 4)
	reg, start := n.Reg, n.Now
	reg.State = rules.RegisterJoining
	for ; reg.HeartbeatAt.Since(start) <= reg.LostAfter(); reg.HeartbeatAt = reg.HeartbeatAt.Add(reg.Interval()) {
		n.Step(reg.HeartbeatAt, protocol.Input{Register: &reg, Tally: new(rules.Tally)})
	}
	if n.Joiner.Attempts == 0 {
		t.Errorf("the node has not asked again after %v", reg.LostAfter())
	}
}
