package leader

import (
	"testing"
	"time"

	"rollcall/control/internal/fixture"
	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// TestLeaderYieldsToPreferredMember checks that a leader yields only if a preferred member has been healthy for
// yieldAfter, no other change is in progress, and the leader has not yielded within yieldInterval. The transcripts in
// control/testdata cover the transfer itself.
func TestLeaderYieldsToPreferredMember(t *testing.T) {
	leads := func(name string) *testNode {
		r := fixture.Roster("a", "b", "c")
		n := newVoter(protocol.Config{Self: rules.Peer{Name: name}, Prefer: []string{"c"}, Avoid: []string{"a"}})
		n.Rosters = []member.HeldRoster{member.NewHeldRoster(r)}
		n.Reg.State, n.Reg.Slot = rules.RegisterMember, r.Named(name).Slot
		n.Role, n.MemberStates = member.Leader, new([rules.Slots]view.State)
		n.leadWith(proposer{view: rules.Proposal{New: rules.Of(0, 1, 2)}, decided: true, roster: r})
		for s := range uint16(3) {
			n.MemberStates[s] = view.Alive
		}
		return n
	}
	after := func(n *testNode, d time.Duration) bool {
		n.Now = n.Now.Add(d)
		for s := range n.Tally.Heard {
			n.Tally.Heard[s].EchoAt = n.Now
		}
		return n.lead.shouldYield(n.State)
	}
	for _, c := range []struct {
		what, leader string
		meanwhile    func(*testNode)
		want         bool
	}{
		{"that should be avoided", "a", func(*testNode) {}, true},
		{"neither", "b", func(*testNode) {}, true},
		{"preferred", "c", func(*testNode) {}, false},
		{"whose successor is stale", "b", func(n *testNode) { n.MemberStates[2] = view.Stale }, false},
		{"with one of two successors healthy", "a", func(n *testNode) { n.MemberStates[2] = view.Suspect }, true},
		{"whose successor answers only indirectly", "b", func(n *testNode) { n.Tally.Relayed = rules.Of(2) }, false},
		{"with a suspected member", "b", func(n *testNode) { n.lead.failures.suspects = rules.Of(0) }, false},
		{"with a proposal under vote", "b", func(n *testNode) { n.lead.proposer.decided = false }, false},
		{"that is admitting a node", "b", func(n *testNode) { n.lead.admitter.batch.queue = make([]applicant, 1) }, false},
		{"that has just yielded", "b", func(n *testNode) { n.YieldedAt = n.Now }, false},
		{"that yielded long ago", "b", func(n *testNode) { n.YieldedAt = n.Now.Add(-yieldInterval) }, true},
	} {
		n := leads(c.leader)
		for d := time.Duration(0); d < yieldAfter; d += yieldAfter / 4 {
			if after(n, yieldAfter/4) {
				t.Errorf("a leader %s yields before its successors have been healthy for %v", c.what, yieldAfter)
			}
		}
		c.meanwhile(n)
		if got := after(n, yieldAfter/4); got != c.want {
			t.Errorf("a leader %s yields: %v, want %v", c.what, got, c.want)
		}
	}
	n := leads("b")
	after(n, 0)
	n.MemberStates[2] = view.Suspect
	after(n, yieldAfter)
	n.MemberStates[2] = view.Alive
	if after(n, time.Second) || !after(n, yieldAfter) {
		t.Error("the wait did not restart after the successor was suspected")
	}
}
