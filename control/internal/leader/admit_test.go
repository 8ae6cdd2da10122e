package leader

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/control/internal/fixture"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// TestRebootProof checks which join requests prove that a member's host has rebooted. The member has the boot identity
// 2.
func TestRebootProof(t *testing.T) {
	at := func(boot uint32) rules.Peer { return fixture.Peer("a", rules.IncarnationOf(boot, 7)) }
	elsewhere := at(3)
	elsewhere.RPC = "b:7746"
	for name, c := range map[string]struct {
		asks rules.Peer // the node that asks to join, and is challenged
		// answers returns the challenge that the node echoes, given the current one and one about the member's
		// predecessor.
		answers func(q, earlier protocol.Inquiry) protocol.Inquiry
		want    bool
	}{
		"the node echoes the challenge":           {at(3), func(q, _ protocol.Inquiry) protocol.Inquiry { return q }, true},
		"the node echoes no challenge":            {at(3), func(_, _ protocol.Inquiry) protocol.Inquiry { return protocol.Inquiry{} }, false},
		"the challenge is about a predecessor":    {at(3), func(_, earlier protocol.Inquiry) protocol.Inquiry { return earlier }, false},
		"the challenge has another time":          {at(3), func(q, _ protocol.Inquiry) protocol.Inquiry { q.At++; return q }, false},
		"the challenge is from an earlier leader": {at(3), func(q, _ protocol.Inquiry) protocol.Inquiry { q.Ballot--; return q }, false},
		"the node lost its register without a reboot": {
			fixture.Peer("a", rules.IncarnationOf(2, 8)), func(q, _ protocol.Inquiry) protocol.Inquiry { return q }, false,
		},
		"the node does not know its boot identity": {at(0), func(q, _ protocol.Inquiry) protocol.Inquiry { return q }, false},
		"another node has the same name":           {elsewhere, func(q, _ protocol.Inquiry) protocol.Inquiry { return q }, false},
	} {
		t.Run(name, func(t *testing.T) {
			n := newVoter(protocol.Config{Self: rules.Peer{Name: "leader"}})
			n.lead.proposer.ballot = rules.NewBallot(1, 4, 0)
			n.Now = 100
			before := rules.Entry{Slot: 3, Peer: at(1)}
			earlier := n.lead.admitter.challenge(n.State, &before, &rules.Peer{Name: "a", RPC: before.RPC, Incarnation: rules.IncarnationOf(2, 7)})
			n.Now = 200
			member := rules.Entry{Slot: 3, Peer: at(2)}
			late := protocol.Message{Kind: protocol.MessageJoin, From: at(1), Inquiry: earlier}
			if n.lead.admitter.provesReboot(&member, &late) {
				t.Error("a late answer about the member's predecessor counts as proof of a reboot")
			}
			m := protocol.Message{Kind: protocol.MessageJoin, From: c.asks}
			m.Inquiry = c.answers(n.lead.admitter.challenge(n.State, &member, &c.asks), earlier)
			if got := n.lead.admitter.provesReboot(&member, &m); got != c.want {
				t.Errorf("provesReboot = %v, want %v", got, c.want)
			}
		})
	}
}

// In a group of 256, a removed node's slot is the only free one, and the anchor holds it for a moment longer.
func TestNodeWaitsForItsSlotInFullGroup(t *testing.T) {
	var names []string
	var all rules.Bitmap
	for slot := range uint16(rules.Slots) {
		names = append(names, fmt.Sprint("n", slot))
		all.Set(slot)
	}
	for _, c := range []struct {
		applicant string
		members   rules.Bitmap
		want      protocol.AnswerStatus
	}{{"n7", all.Minus(rules.Of(7)), protocol.AnswerWaiting}, {"new", all, protocol.AnswerRefused}} {
		n := newVoter(protocol.Config{Self: rules.Peer{Name: "n0"}})
		n.Reg.State, n.Reg.Instance, n.Role = rules.RegisterMember, 2, member.Leader
		n.leadWith(proposer{roster: fixture.Roster(names...), decided: true, view: rules.Proposal{New: c.members, Old: all}})
		n.lead.admitter.enqueue(n.State, applicant{Peer: fixture.Peer(c.applicant, 1), slot: rules.Slots})
		n.lead.admitter.AssignSlots(n.State)
		if sent := n.Out.Messages; len(sent) != 1 || sent[0].Message.Answer.Status != c.want {
			t.Errorf("%s got %+v, want the answer %v", c.applicant, sent, c.want)
		}
	}
}

// TestAnchorKeepsItsSlots checks that a returning node gets no slot of the anchor, not even its own previous slot,
// because that slot's vote belongs to its previous incarnation.
func TestAnchorKeepsItsSlots(t *testing.T) {
	n := leaderAfterRemoval()
	n.lead.admitter.batch.queue = []applicant{{Peer: fixture.Peer("e", 200), slot: rules.Slots}}
	if n.lead.admitter.AssignSlots(n.State); n.lead.admitter.batch.joiners != rules.Of(5) {
		t.Errorf("e gets slot %d, want 5", n.lead.admitter.batch.joiners.First())
	}
}

// TestRosterRepeatsBackOff checks that the leader of a full group limits the copies of the roster for a joining node
// that does not confirm it.
func TestRosterRepeatsBackOff(t *testing.T) {
	names := fixture.Names(rules.Slots)
	n := newVoter(protocol.Config{Self: fixture.Peer(names[0], 100), Allowed: names})
	l := &n.lead
	l.proposer.decided, l.proposer.roster, l.proposer.view.New = true, fixture.Roster(names[0]), rules.Of(0)
	l.admitter.batch = batch{roster: fixture.Roster(names[:2]...), version: 5, joiners: rules.Of(1), startedAt: n.Now}
	for end := n.Now.Add(10 * time.Second); n.Now.Before(end); n.Now = n.Now.Add(50 * time.Millisecond) {
		l.admitter.pushRosters(n.State)
	}
	if copies := len(n.Out.Messages); copies < 5 || copies > 9 {
		t.Errorf("the leader sent %d copies of the roster in 10 s, want 5 to 9", copies)
	}
}

// TestRemovedIncarnationDoesNotReturn sends join requests in the name of a member that has been removed. Only a request
// that cannot be older than its admission is accepted.
func TestRemovedIncarnationDoesNotReturn(t *testing.T) {
	for name, c := range map[string]struct {
		change func(m *protocol.Message)
		want   bool
	}{
		"a delayed request":                      {func(m *protocol.Message) { m.Inquiry = protocol.Inquiry{} }, false},
		"an echo from before the removal":        {func(m *protocol.Message) { m.Inquiry.At = 100 }, false},
		"an echo for an earlier leader":          {func(m *protocol.Message) { m.Inquiry.Ballot-- }, false},
		"an echo of a node that has never voted": {func(*protocol.Message) {}, true},
	} {
		n := leaderAfterRemoval()
		n.Now, n.lead.proposer.lastChange.Commit = 200, 150
		m := protocol.Message{Kind: protocol.MessageJoin, From: n.lead.proposer.roster.At(4).Peer}
		n.lead.admitter.Admit(n.State, &m)
		m.Inquiry = n.Out.Messages[0].Message.Inquiry
		c.change(&m)
		n.lead.admitter.Admit(n.State, &m)
		if got := len(n.lead.admitter.batch.queue) > 0; got != c.want {
			t.Errorf("G4: %s is accepted: %v, want %v", name, got, c.want)
		}
	}
}

// TestAnchorVoterGetsRoster covers a node that was removed before it learned of its admission. It does not fetch
// rosters, but it still answers heartbeats, and a view may need its vote in the anchor.
func TestAnchorVoterGetsRoster(t *testing.T) {
	const removed = 4
	for _, c := range []struct{ answers, decided, want bool }{{true, false, true}, {false, false, false}, {true, true, false}} {
		n := leaderAfterRemoval()
		if n.lead.decided = c.decided; c.answers {
			n.Tally.Heard[removed].ReplyAt = n.Now
		}
		n.lead.pushRosters(n.State)
		if sent := slices.ContainsFunc(n.Out.Messages, func(e protocol.Envelope) bool { return e.To == "e:7746" }); sent != c.want {
			t.Errorf("the node answers: %v; the view is decided: %v; the roster is sent: %v", c.answers, c.decided, sent)
		}
	}
}

// TestNodeWithOtherLevelsIsRefused covers a node that has missed the change from one group to several, or back (G1).
func TestNodeWithOtherLevelsIsRefused(t *testing.T) {
	several := new(protocol.Standing)
	for _, c := range []struct{ leader, node *protocol.Standing }{{nil, nil}, {nil, several}, {several, nil}, {several, several}} {
		n := leaderAfterRemoval()
		n.Claim = c.leader
		n.lead.admitter.Admit(n.State, &protocol.Message{Kind: protocol.MessageJoin, From: fixture.Peer("e", 200), Standing: c.node})
		if got := n.Out.Messages[0].Message.Answer; (got.Status == protocol.AnswerRefused) != (c.leader != c.node) {
			t.Errorf("the standing %v is answered with %+v by a leader with the standing %v", c.node, got, c.leader)
		}
	}
}
