package admission

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/control/internal/consensus"
	"rollcall/control/internal/fixture"
	"rollcall/control/internal/groupstate"
	"rollcall/control/internal/member"
	"rollcall/control/internal/placement"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// TestGroupSlotRequests checks that a group's slot passes directly to the leader with the highest ballot, and that the
// leader of an earlier generation is superseded.
func TestGroupSlotRequests(t *testing.T) {
	n := newVoter(protocol.Config{Level: 1, Self: rules.Peer{Name: "root"}})
	n.Reg.State, n.Reg.Instance, n.Reg.Slot = rules.RegisterMember, 2, 248
	roster := (&rules.Roster{}).With(rules.Entry{
		Slot: 3, Peer: fixture.Peer("a", 100), Below: rules.NewBallot(2, 4, 0),
	}).With(rules.Entry{Slot: 248, Peer: fixture.Peer("root", 1)})
	n.Role = member.Leader
	n.leadWith(consensus.Proposer{Roster: roster, Decided: true, View: rules.Proposal{New: rules.Of(3, 248), Old: rules.Of(3, 248)}})
	ask := func(name string, incarnation uint64, ballot rules.Ballot) protocol.AnswerStatus {
		n.Out = protocol.Output{}
		n.lead.admitter.Admit(n.State, &protocol.Message{
			Kind: protocol.MessageJoin, From: fixture.Peer(name, incarnation), Standing: &protocol.Standing{Slot: 3, Ballot: ballot},
		})
		if len(n.Out.Messages) == 0 {
			return ""
		}
		return n.Out.Messages[0].Message.Answer.Status
	}
	for _, c := range []struct {
		name        string
		incarnation uint64
		ballot      rules.Ballot
		want        protocol.AnswerStatus
		asked       int
	}{
		{"a", 100, rules.NewBallot(2, 4, 0), "member", 0},
		{"a", 100, 1, "member", 0}, // an appointed host that has not received the re-form request yet
		{"b", 101, rules.NewBallot(1, 9, 0), "superseded", 0},
		{"b", 101, rules.NewBallot(2, 3, 0), "waiting", 0}, // another node leads
		{"b", 101, rules.NewBallot(2, 5, 1), "", 1},        // the roster serves as the answer
		{"c", 102, rules.NewBallot(2, 6, 2), "", 1},
	} {
		if got := ask(c.name, c.incarnation, c.ballot); got != c.want || len(n.lead.admitter.Batch.Queue) != c.asked {
			t.Errorf("%s with ballot %v: the answer is %q with %d nodes queued, want %q with %d", c.name, c.ballot, got, len(n.lead.admitter.Batch.Queue), c.want, c.asked)
		}
	}
	n.lead.admitter.AssignSlots(n.State)
	if s := n.lead.admitter.Batch.Roster.At(3); s == nil || s.Name != "c" || s.Below != rules.NewBallot(2, 6, 2) {
		t.Errorf("slot 3 goes to %+v, want c", s)
	}
	if n.lead.proposer.InView().Has(249) || n.lead.admitter.SeatsWanted(n.State) != 7 {
		t.Error("a request for a group's slot took a seat")
	}
}

// TestRepeatedRequestResendsOneRoster checks that only the node that repeats its request gets the roster again.
func TestRepeatedRequestResendsOneRoster(t *testing.T) {
	n := newRoot(rules.Entry{})
	claim := func(slot uint16) *protocol.Message {
		return &protocol.Message{
			Kind: protocol.MessageJoin, From: fixture.Peer(fmt.Sprint("n", slot), 10+uint64(slot)),
			Standing: &protocol.Standing{Slot: slot, Ballot: rules.NewBallot(1, 1, 0)},
		}
	}
	for slot := range uint16(3) {
		n.lead.admitter.Admit(n.State, claim(slot))
	}
	n.lead.admitter.AssignSlots(n.State)
	n.lead.admitter.pushRosters(n.State)
	n.Out = protocol.Output{}
	n.lead.admitter.Admit(n.State, claim(1))
	n.lead.admitter.pushRosters(n.State)
	var to []string
	for _, m := range n.Out.Messages {
		if m.Message.Kind == protocol.MessageRoster {
			to = append(to, m.To)
		}
	}
	if !slices.Equal(to, []string{"n1:7746"}) {
		t.Errorf("the roster was resent to %v, want only n1", to)
	}
}

// TestSuccessorsJoinTogether covers a root that does not know the group states of the last view, and needs reports from
// two groups whose new leaders ask one after the other. Neither can be admitted alone, so both must join under one
// roster.
func TestSuccessorsJoinTogether(t *testing.T) {
	n := newRoot(rules.Entry{Slot: 3, Peer: fixture.Peer("a", 5), Below: rules.NewBallot(1, 1, 0)})
	l := &n.lead
	l.proposer.Roster = l.proposer.Roster.With(rules.Entry{Slot: 4, Peer: fixture.Peer("c", 7), Below: rules.NewBallot(1, 1, 0)})
	l.proposer.View.New, l.proposer.View.Old = rules.Of(3, 4, 248), rules.Of(3, 4, 248)
	l.admitter.Enqueue(n.State, Applicant{Peer: fixture.Peer("b", 6), Slot: 3, ChildBallot: rules.NewBallot(1, 2, 1)})
	l.admitter.Advance(n.State)
	l.admitter.Enqueue(n.State, Applicant{Peer: fixture.Peer("d", 8), Slot: 4, ChildBallot: rules.NewBallot(1, 2, 1)})
	l.admitter.Batch.NoteHolder(3, n.Now)
	l.admitter.Advance(n.State)
	if l.admitter.Advance(n.State); l.admitter.Batch.joiners != rules.Of(3, 4) {
		t.Errorf("the joining slots are %v, want 3 and 4", l.admitter.Batch.joiners)
	}
}

// TestSlotGoesToHigherBallot checks that a node takes a group's slot only with a higher ballot than the holder's. A
// former leader that follows the current one sends the current ballot, and must not get the slot.
func TestSlotGoesToHigherBallot(t *testing.T) {
	leads := rules.NewBallot(1, 4, 2)
	for ballot, takes := range map[rules.Ballot]bool{leads - 1: false, leads: false, rules.NewBallot(1, 5, 2): true} {
		n := newRoot(rules.Entry{Slot: 3, Peer: fixture.Peer("b", 6), Below: leads})
		n.lead.proposer.View.New.Set(3)
		n.lead.admitter.Admit(n.State, &protocol.Message{
			Kind: protocol.MessageJoin, From: fixture.Peer("a", 5), Standing: &protocol.Standing{Slot: 3, Ballot: ballot},
		})
		if asks := len(n.lead.admitter.Batch.Queue) > 0; asks != takes {
			t.Errorf("with ballot %v against the holder's %v, the node is queued for the slot: %v", ballot, leads, asks)
		}
	}
}

// TestSlotGoesToBallotOwner checks that a former leader does not get the slot by sending its successor's ballot, even
// if that is the highest ballot that the root knows.
func TestSlotGoesToBallotOwner(t *testing.T) {
	for name, takes := range map[string]bool{"a": false, "b": true} {
		n := newRoot(rules.Entry{Slot: 3, Peer: fixture.Peer("a", 5), Below: rules.NewBallot(1, 4, 1)})
		n.lead.proposer.View.New.Set(3)
		n.Children = &groupstate.Children{}
		n.Children.States[3] = &view.Group{Generation: 1, Members: []view.Identity{{Name: "a", Slot: 1}, {Name: "b", Slot: 2}}}
		n.lead.admitter.Admit(n.State, &protocol.Message{
			Kind: protocol.MessageJoin, From: fixture.Peer(name, 7),
			Standing: &protocol.Standing{Slot: 3, Ballot: rules.NewBallot(1, 5, 2)},
		})
		if asks := len(n.lead.admitter.Batch.Queue) > 0; asks != takes {
			t.Errorf("b leads the group, and %s is queued for the slot: %v", name, asks)
		}
	}
}

// TestLackOfSeatsDoesNotBlockGroup checks that, while the anchor holds all free seats, a request for a seat is declined
// and a group leader behind it in the queue still gets its slot.
func TestLackOfSeatsDoesNotBlockGroup(t *testing.T) {
	n := newRoot(rules.Entry{})
	for s := uint16(rules.FirstSeat); s < rules.Slots; s++ {
		n.lead.proposer.View.Old.Set(s)
	}
	n.lead.admitter.Enqueue(n.State, Applicant{Peer: fixture.Peer("a", 5), Slot: rules.Slots})
	n.lead.admitter.Enqueue(n.State, Applicant{Peer: fixture.Peer("b", 6), Slot: 3, ChildBallot: rules.NewBallot(1, 2, 0)})
	n.lead.admitter.AssignSlots(n.State)
	if n.lead.admitter.Batch.joiners != rules.Of(3) {
		t.Error("the group did not get its slot")
	}
	if m := n.Out.Messages; len(m) != 1 || m[0].To != "a:7746" || !m[0].Message.Seat || m[0].Message.Answer.Status != protocol.AnswerTaken {
		t.Errorf("the answers are %+v, want one AnswerTaken for the seat of a", m)
	}
}

// TestAppointedHostsOldBallotIsIgnored covers a host that was appointed to re-form a group and has not started, so it
// has only an old ballot. A request with that ballot must neither cause a generation to be assigned twice nor cancel
// the appointment.
func TestAppointedHostsOldBallotIsIgnored(t *testing.T) {
	appointed := fixture.Peer("a", 5)
	for _, ballot := range []rules.Ballot{1, rules.NewBallot(2, 7, 1)} {
		for given, slot := range map[uint16]rules.Entry{3: {Slot: 3, Peer: appointed, Below: rules.NewBallot(3, 0, 0)}, 0: {}} {
			if given == 0 && ballot != 1 {
				continue // The host would lead a generation that the roster does not know yet, which is valid.
			}
			n := newRoot(slot)
			n.lead.admitter.Admit(n.State, &protocol.Message{
				Kind: protocol.MessageJoin, From: appointed, Standing: &protocol.Standing{Slot: 3, Ballot: ballot},
			})
			n.lead.admitter.AssignSlots(n.State)
			if next := n.lead.admitter.NextGeneration(n.State, 3); next != given+1 || n.lead.admitter.Batch.Roster != nil {
				t.Errorf("with ballot %v after generation %d, the next generation is %d and the host gets the slot: %v", ballot, given, next, n.lead.admitter.Batch.Roster != nil)
			}
		}
	}
	n := newRoot(rules.Entry{Slot: 3, Peer: fixture.Peer("b", 6), Below: rules.NewBallot(4, 1, 0)})
	n.lead.admitter.Appoint(n.State, appointed, 3)
	n.lead.admitter.AssignSlots(n.State)
	n.lead.admitter.Admit(n.State, &protocol.Message{
		Kind: protocol.MessageJoin, From: appointed,
		Standing: &protocol.Standing{Slot: 3, Ballot: rules.NewBallot(2, 7, 1)},
	})
	if m := n.Out.Messages; len(m) != 2 || m[0].Message.Kind != protocol.MessageRoster || m[1].Message.Answer.Status != protocol.AnswerWaiting {
		t.Errorf("the host that is appointed for generation 5 and knows generation 2 received %+v, want the roster and AnswerWaiting", m)
	}
}

// TestStuckAdmissionYieldsToQueue covers a view that cannot be proposed, because the state of one group is unknown and
// the leader of another is dead. After AdmissionTimeout the root must abandon the roster, because nodes in the queue
// may be able to report the missing state.
func TestStuckAdmissionYieldsToQueue(t *testing.T) {
	n := newRoot(rules.Entry{Slot: 1, Peer: fixture.Peer("dead", 4), Below: rules.NewBallot(1, 1, 0)})
	n.lead.proposer.View.New.Set(1)
	n.Cfg.Founders = nil
	joins := rules.Entry{Slot: 2, Peer: fixture.Peer("b", 5), Below: rules.NewBallot(1, 2, 1)}
	roster, next := n.lead.proposer.Roster.With(joins), Applicant{fixture.Peer("c", 6), 2, rules.NewBallot(1, 3, 2)}
	began := n.Now
	n.lead.admitter.Batch = Batch{
		Roster: roster, version: roster.Version(), StartedAt: began, joiners: rules.Of(2), holders: rules.Of(2, 248),
		Queue: []Applicant{next},
	}
	for _, c := range []struct {
		after time.Duration
		waits bool
	}{{protocol.AdmissionTimeout - time.Second, true}, {protocol.AdmissionTimeout, false}} {
		n.Now = began.Add(c.after)
		n.Tally.Heard[2].AnswerAt = n.Now
		n.lead.admitter.ProposeJoiners(n.State)
		a := &n.lead.admitter.Batch
		if waits := a.Roster == roster; waits != c.waits || !n.lead.proposer.Decided || len(a.Queue) != 1 || a.Queue[0].Name != "c" {
			t.Errorf("after %v the root still waits: %v, want %v; the queue is %+v", c.after, waits, c.waits, a.Queue)
		}
	}
}

// TestDeadJoinersAreLeftOut checks that, after a long delay, a view adds only the joining nodes whose kernels still
// answer. A view that needs the votes of dead nodes would never be decided.
func TestDeadJoinersAreLeftOut(t *testing.T) {
	roster := fixture.Roster("a", "b", "c", "d")
	for _, waited := range []time.Duration{confirmationTTL / 2, 8 * time.Second} {
		n := newVoter(protocol.Config{Self: rules.Peer{Name: "a"}})
		n.Reg.State, n.Reg.Instance, n.Role = rules.RegisterMember, 2, member.Leader
		n.leadWith(consensus.Proposer{Roster: roster, Decided: true, View: rules.Proposal{New: rules.Of(0), Old: rules.Of(0)}})
		n.lead.admitter.Batch = Batch{
			Roster: roster, version: roster.Version(), StartedAt: n.Now.Add(-waited), joiners: rules.Of(1, 2, 3), holders: rules.Of(0),
		}
		for s := range uint16(3) {
			n.lead.admitter.Batch.NoteHolder(s+1, n.Now.Add(-waited))
		}
		var probed []rules.Bitmap
		for range 4 * maxJoinerProbes { // one iteration per interval
			n.Out = protocol.Output{}
			if n.lead.admitter.ProposeJoiners(n.State); !n.lead.proposer.Decided {
				break
			}
			for i := range n.Out.Frames {
				probed = append(probed, n.Out.Frames[i].To)
			}
			if len(probed) == 1 {
				// Node 1 answers the first probe, which counts even though the daemon checks later.
				n.Tally.Heard[1].AnswerAt = n.Now
			}
			n.Now = n.Now.Add(n.Cfg.Interval)
		}
		want, wantProbed := rules.Of(0, 1), []rules.Bitmap{rules.Of(1, 2, 3), rules.Of(2, 3), rules.Of(2, 3)}
		if waited < confirmationTTL {
			want, wantProbed = rules.Of(0, 1, 2, 3), nil
		}
		if n.lead.proposer.Decided || n.lead.proposer.View.New != want || !slices.Equal(probed, wantProbed) {
			t.Errorf("after %v the leader proposes %v, want %v; it probed %v", waited, n.lead.proposer.View.New, want, probed)
		}
	}
}

// TestAppointmentsUseNewGenerations checks that each appointment for a group uses a higher generation than all earlier
// ones.
func TestAppointmentsUseNewGenerations(t *testing.T) {
	n := newVoter(protocol.Config{Level: 1, Self: rules.Peer{Name: "root"}})
	n.Role = member.Leader
	n.leadWith(consensus.Proposer{
		Roster: (&rules.Roster{}).With(rules.Entry{Slot: 248, Peer: fixture.Peer("root", 1)}), Decided: true,
		View: rules.Proposal{New: rules.Of(248)},
	})
	n.lead.admitter.Appoint(n.State, fixture.Peer("a", 5), 3)
	if p := n.lead.admitter.Batch.Queue[0]; p.ChildBallot != rules.NewBallot(1, 0, 0) || p.Slot != 3 {
		t.Errorf("first: %+v", p)
	}
	n.lead.admitter.Batch = Batch{}
	n.lead.proposer.Roster = n.lead.proposer.Roster.With(rules.Entry{Slot: 3, Peer: fixture.Peer("b", 6), Below: rules.NewBallot(4, 9, 1)})
	n.lead.admitter.Appoint(n.State, fixture.Peer("a", 5), 3)
	if p := n.lead.admitter.Batch.Queue[0]; p.ChildBallot != rules.NewBallot(5, 0, 0) {
		t.Errorf("the appointment after generation 4 is %+v, want generation 5", p)
	}
}

// TestParentGenerationsUseDisjointRanges checks that two generations of a parent below the top level never assign the
// same child generation, even if the later one has lost all state.
func TestParentGenerationsUseDisjointRanges(t *testing.T) {
	n := newVoter(protocol.Config{Level: 1, Self: rules.Peer{Name: "head"}})
	n.Role, n.Children.IsTop = member.Leader, false
	given := map[uint16]uint16{}
	for own := uint16(1); own <= 1<<16/consensus.GenerationsPerParent; own++ {
		n.leadWith(consensus.Proposer{
			Ballot: rules.NewBallot(own, 1, 248), Roster: &rules.Roster{}, Decided: true,
			View: rules.Proposal{New: rules.Of(248)},
		})
		last := uint16(0)
		for g := n.lead.admitter.NextGeneration(n.State, 3); g != 0; g = n.lead.admitter.NextGeneration(n.State, 3) {
			if by := given[g]; by != 0 || g <= last {
				t.Fatalf("child generation %d follows %d under parent generation %d, and was also assigned by parent generation %d", g, last, own, by)
			}
			given[g], last = own, g
			n.lead.proposer.Roster = n.lead.proposer.Roster.With(rules.Entry{Slot: 3, Peer: fixture.Peer("a", 5), Below: rules.NewBallot(g, 0, 0)})
		}
		n.lead.admitter.Appoint(n.State, fixture.Peer("b", 6), 3)
		if last == 0 || len(n.lead.admitter.Batch.Queue) != 0 {
			t.Fatalf("parent generation %d ended at child generation %d with the queue %+v, want a used range and an empty queue", own, last, n.lead.admitter.Batch.Queue)
		}
	}
}

// TestLeaderReclaimsItsSlot covers a view that names an incarnation which the group's leader gave up during a stall.
func TestLeaderReclaimsItsSlot(t *testing.T) {
	ballot := rules.NewBallot(1, 4, 2)
	n := newRoot(rules.Entry{Slot: 3, Peer: fixture.Peer("a", 5), Below: ballot})
	n.lead.proposer.View.New.Set(3)
	n.lead.failures.Suspects.Set(3)
	n.lead.admitter.Admit(n.State, &protocol.Message{
		Kind: protocol.MessageJoin, From: fixture.Peer("a", 6), Standing: &protocol.Standing{Slot: 3, Ballot: ballot},
	})
	if len(n.lead.admitter.Batch.Queue) == 0 {
		t.Error("the leader is refused the slot of its group")
	}
}

// TestVMRequestDoesNotBlockFounders removes a majority of the founders while a roster with a VM request is in progress.
// That roster cannot be confirmed without them, and they cannot return until the leader abandons it.
func TestVMRequestDoesNotBlockFounders(t *testing.T) {
	n := newRoot(rules.Entry{})
	n.Cfg.Founders = []string{"head", "a", "b"}
	n.scheduler.State.Pending = []placement.PendingRequest{{InVersion: 1}}
	n.lead.admitter.Batch = Batch{Roster: n.lead.proposer.Roster, table: true, StartedAt: n.Now}
	if n.lead.admitter.ProposeJoiners(n.State); n.lead.admitter.Batch.Roster != nil {
		t.Error("the leader still waits for the founders that it removed")
	}
}
