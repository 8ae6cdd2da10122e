package node

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/internal/bootstrap"
	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/internal/record"
	"rollcall/control/rules"
	"rollcall/view"
)

// TestDecree: who is told to form its group anew takes those along whose registers its roster
// names, under a number above all that they know, and nobody else.
func TestDecree(t *testing.T) {
	n := voter(protocol.Config{Self: rules.Peer{Name: "a"}})
	r := rosterOf("a", "b", "c", "d")
	n.HoldRoster(r)
	old := rules.NewBallot(1, 7, 3)
	n.Reg.State, n.Reg.Instance, n.Reg.Incarnation = rules.RegisterMember, 2, 100
	n.Reg.Promised, n.Reg.Accepted = old, rules.Proposal{Ballot: old, Seq: 8, Roster: r.Version(), New: rules.Of(0, 1, 2, 3), Old: rules.Of(0, 1, 2, 3)}
	n.Role = member.Follower
	with := (&rules.Roster{}).With(rules.Entry{Slot: 1, Peer: peer("b", 101)}).With(rules.Entry{Slot: 2, Peer: peer("c", 999)})
	m := &protocol.Message{Kind: protocol.MessageDecree, Instance: 2, Version: 2, Epoch: 11, Roster: with}
	n.HandleReform(m)
	if n.Role != member.Leader || n.Leader.Proposer.Ballot != rules.NewBallot(2, 1, 0) {
		t.Fatalf("is %s by %v", n.Role, n.Leader.Proposer.Ballot)
	}
	if v := n.Leader.Proposer.View; v.Seq != 12 || v.New != rules.Of(0, 1) || v.Old != rules.Of(0, 1) {
		t.Errorf("proposes %+v, want number 12 of slots 0 and 1", v)
	}
	n.Reg.Promised = n.Leader.Proposer.Ballot
	before := n.Leader.Proposer.Ballot
	n.HandleReform(m)
	if n.Leader.Proposer.Ballot != before {
		t.Error("the same decree twice began the group twice")
	}
	for _, wrong := range []*protocol.Message{
		{Kind: protocol.MessageDecree, Instance: 2, Version: 1, Roster: with}, {Kind: protocol.MessageDecree, Instance: 3, Version: 5, Roster: with},
	} {
		if n.HandleReform(wrong); n.Leader.Proposer.Ballot != before {
			t.Errorf("obeyed %+v", wrong)
		}
	}
}

// TestDecreeFirst: a group that never was begins with one.
func TestDecreeFirst(t *testing.T) {
	n := voter(protocol.Config{Self: rules.Peer{Name: "a"}, Group: 4})
	n.Reg.Incarnation = 77
	n.HandleReform(&protocol.Message{Kind: protocol.MessageDecree, Instance: 2, Version: 1, Roster: &rules.Roster{}})
	if n.Role != member.Leader || n.Reg.Group != 4 || n.Reg.Instance != 2 ||
		n.Leader.Proposer.View.Seq != 1 || n.Leader.Proposer.View.New != rules.Of(0) {
		t.Errorf("is %s of %+v", n.Role, n.Leader.Proposer.View)
	}
}

// TestVectorOfEarlierInstance: what is known of an instance is forgotten with it, though a group of the next decided
// as much, or less. The node of a seat outlives an instance in which its host had none.
func TestVectorOfEarlierInstance(t *testing.T) {
	for what, enter := range map[string]func(n *Node){
		"learns of the next": func(*Node) {},
		"is given a seat":    func(n *Node) { n.Command(rules.Command{Kind: rules.CommandJoin, Instance: 2}) },
		"held a seat as it was made": func(n *Node) {
			n.Step(n.Now, protocol.Input{Register: &rules.Register{State: rules.RegisterMember, Instance: 2}, Tally: new(rules.Tally)})
		},
	} {
		n := voter(protocol.Config{Level: 1, Self: rules.Peer{Name: "a"}})
		v := n.Children
		v.Learn(1, view.Compose("story", 1, 1, 0, 1, 9, []*view.Group{leafOf(0, 1, 5, "a"), leafOf(1, 1, 3, "b")}))
		if enter(n); what != "learns of the next" && (v.Decided != nil || v.At(0) != nil) {
			t.Errorf("%s: knows what an earlier instance held", what)
		}
		now := leafOf(1, 1, 3, "x")
		v.Learn(2, view.Compose("story", 2, 1, 0, 1, 2, []*view.Group{now}))
		if v.At(0) != nil || v.At(1) != now || v.Decided == nil || v.Decided.Seq != 2 {
			t.Errorf("%s: knows %+v", what, v.States[:2])
		}
	}
}

// TestRestIsNoQuorum: a life begins with the votes of most founders and, of each view from which the last one may go
// on, of so many that the rest is no quorum.
func TestRestIsNoQuorum(t *testing.T) {
	n := withoutE("a", 0)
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
		{"abcde", "", "", "ade", false}, // of founders
		{"abcd", "abcde", "", "ab", false},
		{"abcd", "", "", "ab", true},
		{"abcd", "abcde", "", "abe", true},
		{"abcde", "", "abc", "ab", false}, // the proposal may have come to nothing
	} {
		known := record.InstanceRecord{Instance: 1, Epoch: 6, Voters: list(c.view), Anchor: list(c.anchor)}
		if c.proposed != "" {
			known.Votes = []record.FoundVote{{Instance: 2, Proposer: "c", Voters: list(c.proposed)}}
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

// TestSurrender: who holds a register takes part in the next generation when it has lost its leader, and once the
// register has promised that. From then on it stands for no election in the last one.
func TestSurrender(t *testing.T) {
	n, next := withoutE("b", 1), record.Lifetime{Instance: 1, Generation: 2}
	n.Reg.LeaseUntil = n.Now.Add(n.Cfg.Interval)
	if n.Founder.MayTakePart(n.ForBootstrap(), next) {
		t.Error("gives up while it follows a leader")
	}
	n.Reg.LeaseUntil = n.Now
	if n.Founder.MayTakePart(n.ForBootstrap(), next) {
		t.Error("gives up though it has just heard a leader")
	}
	n.Now = n.Now.Add(time.Minute)
	if !n.Founder.MayTakePart(n.ForBootstrap(), next) {
		t.Fatal("does not give up though it has heard no leader for a minute")
	}
	if n.Founder.Promise(n.ForBootstrap(), next) {
		t.Error("takes part before its register has promised the generation")
	}
	asks := n.Out.Frames
	if len(asks) != 1 || asks[0].Frame.Kind != rules.KindPrepare || asks[0].Frame.Ballot.Generation() != 2 {
		t.Fatalf("asks its register by %+v", asks)
	}
	if n.Reg.Promised = asks[0].Frame.Ballot; !n.Founder.Promise(n.ForBootstrap(), next) {
		t.Error("does not take part though its register has promised the generation")
	}
	for range 100 {
		n.Now = n.Now.Add(n.Cfg.Interval)
		if n.follow(); n.Role == member.Candidate {
			t.Fatal("stands for election in the generation that it gave up")
		}
	}
}

// TestSeqLeaps: what a generation decided in the end may be known to nobody, so that the next begins far beyond.
func TestSeqLeaps(t *testing.T) {
	n := withoutE("a", 0)
	n.Founder.Evidence.Epoch = 7
	n.Founder.States = []bootstrap.PeerState{{From: peer("b", 101), Holds: &protocol.Standing{Slot: 1, Seq: 9}}}
	if seq := n.Founder.FirstSeq(n.ForBootstrap()); seq < 9+100_000 {
		t.Errorf("after view 9 it begins with view %d", seq)
	}
}

// TestHeardBeside: who holds a register gives it up for a later instance that it is told of, and tells whoever is in an
// earlier one of its own.
func TestHeardBeside(t *testing.T) {
	for _, c := range []struct {
		role        member.Role
		heard       uint32
		gone, tells bool
		asks        bool // there, once it hears no beats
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
		n := voter(protocol.Config{Self: rules.Peer{Name: "a"}})
		n.Role, n.Reg.Instance, n.Reg.State = c.role, 2, rules.RegisterMember
		n.HandleBootstrapState(&protocol.Message{Kind: protocol.MessageState, From: peer("x", 9), State: &record.FoundState{Register: c.heard}})
		gone := n.Role == member.Absent
		tells := len(n.Out.Messages) == 1 && n.Out.Messages[0].To == "x:7746" && n.Out.Messages[0].Message.State.Register == 2
		asks := slices.Equal(n.Joiner.Hints, []string{"x:7746"})
		if gone != c.gone || tells != c.tells || asks != c.asks {
			t.Errorf("%s of 2 is told of %d: gone %v, tells %v, asks %v", c.role, c.heard, gone, tells, asks)
		}
	}
}
