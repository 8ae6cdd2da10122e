package node

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/internal/fixture"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
	"rollcall/view"
)

// TestReformIncludesMatchingSurvivors checks that a re-formed group contains exactly the survivors whose incarnations
// match the node's roster, and that its first view has a higher number than any that they know. Repeated, outdated and
// foreign requests must be ignored.
func TestReformIncludesMatchingSurvivors(t *testing.T) {
	n := newVoter(protocol.Config{Self: rules.Peer{Name: "a"}})
	r := fixture.Roster("a", "b", "c", "d")
	n.HoldRoster(r)
	old := rules.NewBallot(1, 7, 3)
	n.Reg.State, n.Reg.Instance, n.Reg.Incarnation = rules.RegisterMember, 2, 100
	n.Reg.Promised, n.Reg.Accepted = old, rules.Proposal{
		Ballot: old, Seq: 8, Roster: r.Version(), New: rules.Of(0, 1, 2, 3), Old: rules.Of(0, 1, 2, 3),
	}
	n.Role, n.Reg.Committed.Ballot = member.Follower, old
	with := (&rules.Roster{}).With(rules.Entry{Slot: 1, Peer: fixture.Peer("b", 101)}).With(rules.Entry{Slot: 2, Peer: fixture.Peer("c", 999)})
	m := &protocol.Message{Kind: protocol.MessageReform, Instance: 2, Version: 2, Epoch: 11, Roster: with}
	n.HandleReform(m)
	if n.Role != member.Leader || n.Leader.Ballot() != rules.NewBallot(2, 1, 0) {
		t.Fatalf("the node is a %s with ballot %v", n.Role, n.Leader.Ballot())
	}
	if v := n.Leader.Proposal(); v.Seq != 12 || v.New != rules.Of(0, 1) || v.Old != rules.Of(0, 1) {
		t.Errorf("the node proposed %+v, want view 12 with slots 0 and 1", v)
	}
	n.Reg.Promised = n.Leader.Ballot()
	before := n.Leader.Ballot()
	n.HandleReform(m)
	if n.Leader.Ballot() != before {
		t.Error("a repeated request re-formed the group again")
	}
	for _, wrong := range []*protocol.Message{
		{Kind: protocol.MessageReform, Instance: 2, Version: 1, Roster: with}, {Kind: protocol.MessageReform, Instance: 3, Version: 5, Roster: with},
	} {
		if n.HandleReform(wrong); n.Leader.Ballot() != before {
			t.Errorf("the node accepted the invalid request %+v", wrong)
		}
	}
}

// TestReformCreatesNewGroup checks that a node without a register forms its group as the only member.
func TestReformCreatesNewGroup(t *testing.T) {
	n := newVoter(protocol.Config{Self: rules.Peer{Name: "a"}, Group: 4})
	n.Reg.Incarnation = 77
	n.HandleReform(&protocol.Message{Kind: protocol.MessageReform, Instance: 2, Version: 1, Roster: &rules.Roster{}})
	if n.Role != member.Leader || n.Reg.Group != 4 || n.Reg.Instance != 2 ||
		n.Leader.Proposal().Seq != 1 || n.Leader.Proposal().New != rules.Of(0) {
		t.Errorf("the node is a %s with view %+v", n.Role, n.Leader.Proposal())
	}
}

// TestNewInstanceDiscardsGroupStates checks that a voter forgets the group states of an earlier instance, even if the
// new instance's views have the same or lower numbers. The node for a seat can outlive an instance in which its host
// had no seat.
func TestNewInstanceDiscardsGroupStates(t *testing.T) {
	for what, enter := range map[string]func(n *Node){
		"the node learns of the next instance": func(*Node) {},
		"the node gets a seat":                 func(n *Node) { n.Operate(rules.Operation{Kind: rules.OperationJoin, Instance: 2}) },
		"the node starts with a seat": func(n *Node) {
			n.Step(n.Now, protocol.Input{Register: &rules.Register{State: rules.RegisterMember, Instance: 2}, Tally: new(rules.Tally)})
		},
	} {
		n := newVoter(protocol.Config{Level: 1, Self: rules.Peer{Name: "a"}})
		v := n.Children
		v.Learn(1, view.Compose("story", 1, 1, 0, 1, 9, []*view.Group{fixture.Leaf(0, 1, 5, "a"), fixture.Leaf(1, 1, 3, "b")}))
		if enter(n); what != "the node learns of the next instance" && (v.Decided != nil || v.At(0) != nil) {
			t.Errorf("%s: it kept group states of the earlier instance", what)
		}
		now := fixture.Leaf(1, 1, 3, "x")
		v.Learn(2, view.Compose("story", 2, 1, 0, 1, 2, []*view.Group{now}))
		if v.At(0) != nil || v.At(1) != now || v.Decided == nil || v.Decided.Seq != 2 {
			t.Errorf("%s: the group states are %+v", what, v.States[:2])
		}
	}
}

// TestVotesMustDenyOldViewsAQuorum checks that a new lifetime needs the votes of a majority of the founders. In every
// view from which an earlier lifetime may continue, the voters that have not voted must also be no quorum.
func TestVotesMustDenyOldViewsAQuorum(t *testing.T) {
	n := afterRemovalOfE("a", 0)
	n.Record.Instance = 1
	n.Founder.NoteState(n.Now, &protocol.Message{From: rules.Peer{Name: "b"}, State: &record.BootstrapState{Record: n.Record.InstanceRecord}})
	list := func(names string) (l []record.Voter) {
		for _, name := range names {
			l = append(l, record.Voter{Name: string(name)})
		}
		return l
	}
	for _, c := range []struct {
		view, anchor, proposed, votes string
		suffices                      bool
	}{
		{"abcde", "", "", "ab", false},
		{"abcde", "", "", "abd", true},
		{"abcde", "", "", "ade", false}, // Only one of the three founders votes.
		{"abcd", "abcde", "", "ab", false},
		{"abcd", "", "", "ab", true},
		{"abcd", "abcde", "", "abe", true},
		{"abcde", "", "abc", "ab", false}, // The proposal may have failed, so the recorded view still counts.
	} {
		known := record.InstanceRecord{Instance: 1, Epoch: 6, Voters: list(c.view), Anchor: list(c.anchor)}
		if c.proposed != "" {
			known.Votes = []record.BootstrapVote{{Instance: 2, Proposer: "c", Voters: list(c.proposed)}}
		}
		votes := func(name string) bool {
			for _, v := range list(c.votes) {
				if v.Name == name {
					return true
				}
			}
			return false
		}
		if got := n.Founder.Suffices(n.ForBootstrap(), &known, votes); got != c.suffices {
			t.Errorf("view %s, anchor %q, proposed %q: the votes of %s suffice: %v", c.view, c.anchor, c.proposed, c.votes, got)
		}
	}
}

// TestFounderThatLeftVotesOnlyForRestart checks that a founder that has left helps a running cluster to restart, but
// does not help to begin an instance.
func TestFounderThatLeftVotesOnlyForRestart(t *testing.T) {
	for _, restarts := range []bool{true, false} {
		n := afterRemovalOfE("a", 0)
		n.Founder.NoteState(n.Now, &protocol.Message{From: rules.Peer{Name: "b"}, State: &record.BootstrapState{Left: true}})
		n.Founder.Restarts = restarts
		if got := n.Founder.Suffices(n.ForBootstrap(), &record.InstanceRecord{}, func(name string) bool { return name != "c" }); got != restarts {
			t.Errorf("restart %v: founder b has left, and the votes of a and b suffice: %v", restarts, got)
		}
	}
}

// TestRegisterGivesUpOldGeneration checks that a node with a register takes part in the next generation only after it
// has lost its leader and its register has promised that generation. From then on it must not campaign in the old one.
func TestRegisterGivesUpOldGeneration(t *testing.T) {
	n, next := afterRemovalOfE("b", 1), record.Lifetime{Instance: 1, Generation: 2}
	n.Reg.LeaseUntil = n.Now.Add(n.Cfg.Interval)
	if n.Founder.MayTakePart(n.ForBootstrap(), next) {
		t.Error("the node gives up its generation while it follows a leader")
	}
	n.Reg.LeaseUntil = n.Now
	if n.Founder.MayTakePart(n.ForBootstrap(), next) {
		t.Error("the node gives up its generation although it has just heard a leader")
	}
	n.Now = n.Now.Add(time.Minute)
	if !n.Founder.MayTakePart(n.ForBootstrap(), next) {
		t.Fatal("the node keeps its generation although it has heard no leader for a minute")
	}
	if n.Founder.Promise(n.ForBootstrap(), next) {
		t.Error("the node takes part before its register has promised the generation")
	}
	asks := n.Out.Frames
	if len(asks) != 1 || asks[0].Frame.Kind != rules.KindPrepare || asks[0].Frame.Ballot.Generation() != 2 {
		t.Fatalf("the node sent %+v, want one prepare frame for generation 2", asks)
	}
	if n.Reg.Promised = asks[0].Frame.Ballot; !n.Founder.Promise(n.ForBootstrap(), next) {
		t.Error("the node does not take part although its register has promised the generation")
	}
	for range 100 {
		n.Now = n.Now.Add(n.Cfg.Interval)
		if n.follow(); n.Role == member.Candidate {
			t.Fatal("the node campaigns in the generation that it gave up")
		}
	}
}

// TestGenerationThatNeverBeganIsGivenUp covers a node that promised generation 2, while the others continued in
// generation 1. Its register refuses their heartbeats, so it must rejoin as a new incarnation.
func TestGenerationThatNeverBeganIsGivenUp(t *testing.T) {
	for _, state := range []rules.RegisterState{rules.RegisterMember, rules.RegisterJoining} {
		n, leader := afterRemovalOfE("d", 3), afterRemovalOfE("a", 0)
		leader.Reg.LeaseUntil, leader.Reg.UpperUntil, leader.Record.Epoch = rules.MaxTime, rules.MaxTime, leader.Reg.Accepted.Seq
		leader.Record.Instance = 1
		n.Reg.State, n.Reg.Promised, n.Now = state, rules.NewBallot(2, 0, 0), n.Now.Add(time.Minute)
		if state == rules.RegisterJoining {
			n.Reg.Accepted, n.Reg.Committed = rules.Proposal{}, rules.Commit{}
		}
		n.HandleAnswer(&protocol.Message{From: leader.Self(), Instance: 1, Answer: &protocol.Answer{Status: protocol.AnswerMember}})
		for _, e := range n.Out.Messages {
			leader.receive(&e.Message)
		}
		for _, e := range leader.Out.Messages {
			n.receive(&e.Message)
		}
		if n.Reg.State != rules.RegisterVacant {
			t.Errorf("a register in state %d keeps its promise", state)
		}
	}
}

// TestLaterInstanceWins checks that a node gives up its register when it hears of a later instance, and reports its own
// instance to a node of an earlier one.
func TestLaterInstanceWins(t *testing.T) {
	for _, c := range []struct {
		role          member.Role
		heard         uint32
		gone, replies bool
		asks          bool // whether the node remembers the sender as a daemon to ask if heartbeats stop
	}{
		{member.Follower, 3, true, false, true},
		{member.Follower, 2, false, false, true},
		{member.Follower, 1, false, true, false},
		{member.Follower, 0, false, false, false},
		{member.Leader, 3, true, false, true},
		{member.Leader, 2, false, false, false},
		{member.Leader, 1, false, true, false},
		{member.Left, 3, false, false, false},
	} {
		n := newVoter(protocol.Config{Self: rules.Peer{Name: "a"}})
		n.Role, n.Reg.Instance, n.Reg.State = c.role, 2, rules.RegisterMember
		n.HandleBootstrapState(&protocol.Message{
			Kind: protocol.MessageState, From: fixture.Peer("x", 9), State: &record.BootstrapState{Register: c.heard},
		})
		gone := n.Role == member.Absent
		replies := len(n.Out.Messages) == 1 && n.Out.Messages[0].To == "x:7746" && n.Out.Messages[0].Message.State.Register == 2
		asks := slices.Equal(n.Joiner.Hints, []string{"x:7746"})
		if gone != c.gone || replies != c.replies || asks != c.asks {
			t.Errorf("a %s of instance 2 heard of instance %d: gave up %v, replied %v, kept the hint %v", c.role, c.heard, gone, replies, asks)
		}
	}
}

// TestClosedInstanceIsNotAdopted covers a daemon that recorded the end of its instance and died before it cleared its
// register. The next daemon must not continue that instance (G9).
func TestClosedInstanceIsNotAdopted(t *testing.T) {
	n := afterRemovalOfE("a", 0)
	n.Role, n.Record.Instance, n.Record.Closed = member.Absent, 1, true
	if n.syncRole(); n.Reg.State != rules.RegisterVacant {
		t.Errorf("the node continues the closed instance as a %s", n.Role)
	}
}

// TestProposerOfRestartKeepsItsSlot covers a founder whose slot went to another node in a generation that it missed.
// The founder must keep the slot in its own proposal, because it cannot lead from any other.
func TestProposerOfRestartKeepsItsSlot(t *testing.T) {
	n := afterRemovalOfE("a", 0)
	n.Cfg.FoundWait, n.Record.Instance = time.Second, 1
	later := record.InstanceRecord{
		Instance: 1, Generation: 2, Epoch: record.FirstEpoch(2), Settled: true, Voters: []record.Voter{{Name: "b"}, {Name: "c"}},
	}
	for end := n.Now.Add(time.Minute); n.Founder.Roster == nil && n.Now.Before(end); n.Now = n.Now.Add(n.Cfg.Interval) {
		n.Founder.NoteState(n.Now, &protocol.Message{From: fixture.Peer("c", 7), State: &record.BootstrapState{Record: later}})
		n.Founder.NoteState(n.Now, &protocol.Message{
			From: fixture.Peer("b", 8), State: &record.BootstrapState{Register: 1, Lost: true, Record: later},
			Standing: &protocol.Standing{Slot: 0, Ballot: rules.NewBallot(2, 1, 0), Seq: later.Epoch},
		})
		n.Founder.Poll(n.ForBootstrap())
	}
	if r := n.Founder.Roster; r == nil || r.At(0).Name != "a" || r.Named("b") == nil {
		t.Errorf("the founder in slot 0 proposes the roster %+v", r)
	}
}

// TestUndecidedFirstViewIsNotAdopted checks that a new daemon stops the heartbeats of a first view that its predecessor
// proposed. They would never end, so the node would never count its leader as lost.
func TestUndecidedFirstViewIsNotAdopted(t *testing.T) {
	n := afterRemovalOfE("a", 0)
	n.Role, n.Reg.State, n.Reg.HeartbeatBallot = member.Absent, rules.RegisterJoining, n.Reg.Promised
	n.Out.Operations = nil
	n.adoptRegister()
	if c := n.Out.Operations; len(c) != 1 || c[0].Kind != rules.OperationAsk || c[0].Ballot != 0 {
		t.Errorf("the heartbeats continue; the commands are %+v", c)
	}
}

// TestRecordOfLaterInstanceEndsRegister checks that a record is enough to show that this node's instance has ended.
func TestRecordOfLaterInstanceEndsRegister(t *testing.T) {
	n := afterRemovalOfE("b", 1)
	later := record.BootstrapState{Record: record.InstanceRecord{Instance: 2}}
	n.HandleBootstrapState(&protocol.Message{Kind: protocol.MessageState, From: fixture.Peer("c", 9), State: &later})
	if n.Reg.Serves() {
		t.Error("the node keeps its register")
	}
}

// TestRestartedDaemonDoesNotLeadAnotherGeneration starts a daemon whose register has heard the multicast heartbeats of
// a later generation, in which the leader has the same slot.
func TestRestartedDaemonDoesNotLeadAnotherGeneration(t *testing.T) {
	for generation, want := range map[uint16]member.Role{1: member.Candidate, 2: member.Follower} {
		n := afterRemovalOfE("b", 1)
		n.Reg.Promised = rules.NewBallot(generation, 7, n.Reg.Slot)
		n.Reg.HeartbeatBallot = n.Reg.Promised
		if n.adoptRegister(); n.Role != want {
			t.Errorf("after heartbeats of generation %d, the node is a %v, want a %v", generation, n.Role, want)
		}
	}
}

// reformWith re-forms a group of three at a node that has accepted a view of slots 0 and 1 in the given generation. Its
// last decided view is of generation 1. The result is the first view.
func reformWith(generation uint16) rules.Bitmap {
	n := newVoter(protocol.Config{Self: rules.Peer{Name: "a"}})
	r, old := fixture.Roster("a", "b", "c"), rules.NewBallot(generation, 7, 1)
	n.HoldRoster(r)
	n.Role, n.Reg.State, n.Reg.Instance, n.Reg.Incarnation = member.Follower, rules.RegisterMember, 2, 100
	n.Reg.Promised, n.Reg.Accepted = old, rules.Proposal{Ballot: old, Seq: 9, Roster: r.Version(), New: rules.Of(0, 1)}
	n.Reg.Committed.Ballot = rules.NewBallot(1, 7, 1)
	n.HandleReform(&protocol.Message{Kind: protocol.MessageReform, Instance: 2, Version: 3, Epoch: 9, Roster: r})
	return n.Leader.Proposal().New
}

// TestReformOmitsRemovedIncarnation covers a survivor that was removed before the group lost its quorum, and did not
// know that when it asked the root for help (G4).
func TestReformOmitsRemovedIncarnation(t *testing.T) {
	if got := reformWith(1); got != rules.Of(0, 1) {
		t.Errorf("the node has accepted the removal of slot 2, and re-forms the group with %v", got)
	}
}

// TestFailedReformIsRepeatedAlone covers survivors whose messages reach the root, but whose frames do not arrive (G8).
func TestFailedReformIsRepeatedAlone(t *testing.T) {
	if got := reformWith(2); got != rules.Of(0) {
		t.Errorf("the first view of generation 2 was never decided, and the node tries again with %v", got)
	}
}
