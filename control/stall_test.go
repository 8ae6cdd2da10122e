package control

import (
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control/rules"
	"rollcall/view"
)

// silentGroup is a root that probes a group of three whose leader is silent.
type silentGroup struct {
	*places
	visits
	root *Node
}

const silentSlot = 3

func newSilentGroup() *silentGroup {
	root := topLeader(Entry{Slot: silentSlot, Peer: peer("a", 100), Below: NewBallot(1, 1, 0)})
	root.lead.view.New.Set(silentSlot)
	root.lead.suspects.Set(silentSlot)
	root.lead.elected = root.now
	root.branch.held[silentSlot] = &view.Group{Generation: 1}
	members := rosterOf("a", "b", "c")
	for _, e := range members.Seats {
		g := root.branch.held[silentSlot]
		g.Members = append(g.Members, view.Identity{Name: e.Name, Slot: e.Slot, Incarnation: e.Incarnation})
	}
	own := voter(Config{Self: peer("head", 1)})
	own.holdRoster(rosterOf("head", "witness"))
	h := &places{cfg: HostConfig{Config: own.cfg, Top: 1}, now: root.now, in: &HostInput{Registers: new([Places]Register), Tallies: new([Levels]*Tally)}}
	h.in.Registers[0].Heard = Of(1)
	h.nodes[0], h.nodes[SeatAt(1)], h.branches[1] = own, root, root.branch
	return &silentGroup{places: h, root: root, visits: visits{doors: map[uint16]*doors{silentSlot: {of: doorsIn(members)}}}}
}

// pass lets time pass in which a witness and the named members answer every probe.
func (g *silentGroup) pass(d time.Duration, members ...string) {
	g.in.Answered = []string{"witness:7746"}
	for _, name := range members {
		g.in.Answered = append(g.in.Answered, name+":7746")
	}
	for end := g.now.Add(d); g.now.Before(end); g.now = g.now.Add(rules.MissedAfter(g.cfg.Interval)) {
		g.root.now = g.now
		g.knock(g.places)
	}
	g.root.now, g.root.knocks = g.now, g.knocks
}

// asks delivers a member's request to be admitted.
func (g *silentGroup) asks(from Peer, holds bool) {
	g.leaderless(g.places, silentSlot, &Message{Kind: MessageJoin, From: from, Holds: holds}, false)
}

func (g *silentGroup) kept() bool { return g.root.lead.keepsSlot(g.root.member, silentSlot) }

// TestGroupThatAnswersAgainIsKept covers a root that could not remove a group before the group's stall ended.
func TestGroupThatAnswersAgainIsKept(t *testing.T) {
	g := newSilentGroup()
	if g.pass(time.Second); g.kept() {
		t.Fatal("the group is kept although no member answers")
	}
	if g.pass(200*time.Millisecond, "b", "c"); !g.kept() {
		t.Error("the group is given up although a quorum answers again")
	}
}

// TestStallDoesNotUseUpTheTimeToElect lets a group stall shortly before its time to elect a leader is over.
func TestStallDoesNotUseUpTheTimeToElect(t *testing.T) {
	g := newSilentGroup()
	g.pass(electingFor-2*time.Second, "b", "c")
	g.pass(1500 * time.Millisecond)
	if g.pass(2*time.Second, "b", "c"); !g.kept() {
		t.Error("the group is given up soon after its stall")
	}
	if g.pass(electingFor, "b", "c"); g.kept() {
		t.Error("the group is kept for ever")
	}
}

// TestDelayedRequestsRemoveNoGroup delivers requests that TCP may have held back during a stall.
func TestDelayedRequestsRemoveNoGroup(t *testing.T) {
	g := newSilentGroup()
	g.pass(time.Second, "b", "c")
	if g.asks(peer("b", 101), true); !g.kept() {
		t.Fatal("the group is given up for a request from the time of the stall")
	}
	g.asks(peer("b", 101), false)
	if g.asks(peer("c", 102), false); !g.kept() {
		t.Fatal("the group is given up for the requests by which its members once joined")
	}
	g.pass(requestsLagFor, "b", "c")
	if g.leaderless(g.places, silentSlot, &Message{Kind: MessageJoin, From: peer("a", 100), Holds: true}, true); !g.kept() {
		t.Fatal("the group is given up for a request from its last leader")
	}
	if g.asks(peer("b", 101), true); g.kept() {
		t.Error("the group is kept although its members have long been reachable and have no leader")
	}
}

// TestOverdueSuccessorLeavesTheGroup lets the admission of a successor fail. The root must know by then that the group
// still answers.
func TestOverdueSuccessorLeavesTheGroup(t *testing.T) {
	g := newSilentGroup()
	g.root.lead.enqueue(g.root.member, applicant{Peer: peer("b", 7), slot: silentSlot, below: NewBallot(1, 2, 1)})
	g.pass(admitPatience, "b", "c")
	if g.root.lead.adm = (admission{}); !g.kept() {
		t.Error("the group is given up although a quorum answers")
	}
}

// TestOutdatedAddressesCanKeepAGroup gives the root a roster in which one member has a newer incarnation than in the
// last view that the group reported.
func TestOutdatedAddressesCanKeepAGroup(t *testing.T) {
	g := newSilentGroup()
	g.doors[silentSlot].of[0].incarnation++
	if g.pass(time.Second); !g.kept() {
		t.Fatal("the group is given up although not all of its members were probed")
	}
	if g.pass(leaderlessFor, "b", "c"); !g.kept() {
		t.Error("the group is given up although a quorum answers")
	}
}

// TestLateNoticeSparesTheNextGeneration delivers the notice that generation 1 has ended to a node that is joining
// generation 2. The new leader counts on that node's vote.
func TestLateNoticeSparesTheNextGeneration(t *testing.T) {
	for generation, stays := range map[uint64]bool{1: false, 2: true} {
		n := voter(Config{Self: peer("a", 0)})
		n.role, n.reg = roleAbsent, Register{Incarnation: 100}
		n.rosterArrived(&Message{Kind: MessageRoster, Instance: 1, Version: generation, From: peer("b", 101), Roster: rosterOf("a", "b")})
		n.joinAnswered(&Message{Kind: MessageAnswer, Instance: 1, Version: 2, Answer: &Answer{Status: AnswerSuperseded}})
		if joins := n.role == roleFollower; joins != stays {
			t.Errorf("the node still joins generation %d: %v", generation, joins)
		}
	}
}

// TestSupersededMembersDoNotCarryOver covers a member that asked for its group while it still held a register. If the
// root has since told the group that its generation has ended, the member may have discarded that register.
func TestSupersededMembersDoNotCarryOver(t *testing.T) {
	for superseded, want := range map[bool]int{false: 1, true: 0} {
		g, old := newSilentGroup(), NewBallot(1, 2, 2)
		g.root.lead.roster = g.root.lead.roster.With(Entry{Slot: silentSlot, Peer: peer("a", 7), Below: NewBallot(2, 0, 0)})
		g.in.Tallies[1] = new(Tally)
		g.in.Tallies[1].Heard[silentSlot].Answered = 1
		waiting := orphans{list: []orphan{{group: silentSlot, peer: peer("b", 101), standing: Standing{Slot: 1, Ballot: old}}}}
		if superseded {
			g.root.lead.admit(g.root.member, &Message{Kind: MessageJoin, From: peer("c", 8), Standing: &Standing{Slot: silentSlot, Ballot: old}})
		}
		if !waiting.decree(g.places, 1, g.root) {
			t.Fatal("the root does not ask the appointed host to form the group")
		}
		if got := len(g.out.Messages[0].Message.Roster.Seats); got != want {
			t.Errorf("superseded %v: %d members carry over, want %d", superseded, got, want)
		}
	}
}

// TestFailedCandidacyClaimsNoSlot covers a deposed leader that still waits for its group's slot and has stood for
// election again. Its request must not outrank the leader that the other members have elected meanwhile.
func TestFailedCandidacyClaimsNoSlot(t *testing.T) {
	led, elected, failed := NewBallot(1, 2, 5), NewBallot(1, 3, 0), NewBallot(1, 3, 5)
	h := &places{cfg: HostConfig{Top: 1}, in: &HostInput{Registers: new([Places]Register)}}
	h.in.Registers[0] = Register{State: RegisterMember, Slot: 5, Promised: failed, Accepted: Proposal{Ballot: led}}
	h.in.Registers[LeaderAt(1)].State = RegisterJoining
	if claimed := h.claim(LeaderAt(1)).Ballot; claimed >= elected {
		t.Errorf("the host claims the slot under ballot %v, which outranks %v", claimed, elected)
	}
}

// TestLeaderReclaimsItsSlot covers a view that names an incarnation which the group's leader gave up during a stall.
func TestLeaderReclaimsItsSlot(t *testing.T) {
	ballot := NewBallot(1, 4, 2)
	n := topLeader(Entry{Slot: 3, Peer: peer("a", 5), Below: ballot})
	n.lead.view.New.Set(3)
	n.lead.suspects.Set(3)
	n.lead.admit(n.member, &Message{Kind: MessageJoin, From: peer("a", 6), Standing: &Standing{Slot: 3, Ballot: ballot}})
	if len(n.lead.adm.asked) == 0 {
		t.Error("the leader is refused the slot of its group")
	}
}

// TestJoinerIgnoresHeartbeatsToItsPredecessor covers a leader that asks for its slot under a new incarnation. The
// heartbeats to that slot reach the same host, and do not show that the root still plans to admit it.
func TestJoinerIgnoresHeartbeatsToItsPredecessor(t *testing.T) {
	n := voter(Config{Level: 1, Represents: true, Self: Peer{Name: "a"}, Contacts: []string{"b:7746"}})
	n.since = n.now.Add(-time.Second)
	n.reg = Register{State: RegisterJoining, Slot: 3, BeatAt: n.now, IntervalUS: 100_000, Rounds: 7}
	if n.keepJoining(); len(n.out.Messages) == 0 {
		t.Error("the node does not ask again")
	}
}

// TestEarlierGenerationGetsNoSlot covers a host that is appointed to form its group again while it still leads the
// earlier generation. If it kept the slot, it would pass a lease down to nodes that are out of the view.
func TestEarlierGenerationGetsNoSlot(t *testing.T) {
	for generation, keeps := range map[uint16]bool{1: true, 2: false} {
		own := voter(Config{Self: peer("a", 100)})
		own.role, own.lead.ballot = roleLeader, NewBallot(1, 4, 0)
		slot := voter(Config{Self: peer("a", 0), Level: 1, Represents: true})
		slot.role, slot.reg = roleFollower, Register{State: RegisterJoining, Level: 1, Slot: 3, Incarnation: 8}
		slot.holdRoster(new(Roster).With(Entry{Slot: 3, Peer: peer("a", 8), Below: NewBallot(generation, 0, 0)}))
		h := &places{cfg: HostConfig{Config: own.cfg, Top: 1}, in: &HostInput{Registers: new([Places]Register)}}
		h.nodes[0], h.nodes[LeaderAt(1)], h.in.Registers[LeaderAt(1)] = own, slot, slot.reg
		new(representation).act(h, new(content), 0)
		vacates := slices.ContainsFunc(h.out.Commands, func(c Command) bool { return c.Kind == CommandVacate && c.Place() == LeaderAt(1) })
		if vacates == keeps {
			t.Errorf("the leader of generation 1 keeps a slot for generation %d: %v", generation, !vacates)
		}
	}
}

// TestStuckAdmissionIsExplainedBetweenSteps asks the root for a group while an admission is stuck. The host answers
// that request outside the step of the root's node.
func TestStuckAdmissionIsExplainedBetweenSteps(t *testing.T) {
	g := newSilentGroup()
	g.root.tally, g.root.lead.adm = nil, admission{roster: g.root.lead.roster, started: g.now.Add(-admitPatience)}
	new(orphans).answer(g.places, &g.visits, &Message{Kind: MessageJoin, Group: 5, From: peer("x", 9), Standing: &Standing{}})
	if sent := g.out.Messages; len(sent) != 1 || !strings.Contains(sent[0].Message.Answer.Why, "roster") {
		t.Errorf("the root sent %+v, want an answer that names the roster", sent)
	}
}

// TestOrderDoesNotKeepFoundersOut removes most founders while a roster with an order about VMs is under way. That
// roster cannot be confirmed without them, and they cannot return until the leader abandons it.
func TestOrderDoesNotKeepFoundersOut(t *testing.T) {
	n := topLeader(Entry{})
	n.cfg.Founders = []string{"head", "a", "b"}
	n.lead.virtual.waiting = []waitingOrder{{in: 1}}
	n.lead.adm = admission{roster: n.lead.roster, table: true, started: n.now}
	if n.lead.proposeJoiners(n.member); n.lead.adm.roster != nil {
		t.Error("the leader still waits for the founders that it removed")
	}
}
