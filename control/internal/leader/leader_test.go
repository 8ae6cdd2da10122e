package leader

import (
	"testing"
	"time"

	"rollcall/control/internal/fixture"
	"rollcall/control/internal/member"
	"rollcall/control/internal/placement"
	"rollcall/control/protocol"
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
		n.Role = member.Leader
		n.leadWith(proposer{view: rules.Proposal{New: rules.Of(0, 1, 2)}, decided: true, roster: r})
		for s := range uint16(3) {
			n.lead.states[s] = view.Alive
		}
		return n
	}
	after := func(n *testNode, d time.Duration) bool {
		n.Now = n.Now.Add(d)
		for s := range n.Tally.Heard {
			n.Tally.Heard[s].ReplyAt = n.Now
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
		{"whose successor is stale", "b", func(n *testNode) { n.lead.states[2] = view.Stale }, false},
		{"with one of two successors healthy", "a", func(n *testNode) { n.lead.states[2] = view.Suspect }, true},
		{"whose successor answers only indirectly", "b", func(n *testNode) { n.Tally.Relayed = rules.Of(2) }, false},
		{"whose successor loses frames", "b", func(n *testNode) {
			n.Tally.Round, n.Tally.Heard[2].Round, n.Tally.Heard[2].Answered = 7, 7, 0b1010101
		}, false},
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
	n.lead.states[2] = view.Suspect
	after(n, yieldAfter)
	n.lead.states[2] = view.Alive
	if after(n, time.Second) || !after(n, yieldAfter) {
		t.Error("the wait did not restart after the successor was suspected")
	}
}

// TestLeaderBlamesItsLink checks when a leader concludes that its own link is at fault.
func TestLeaderBlamesItsLink(t *testing.T) {
	const clean, stalled, lossy = ^uint64(0), ^uint64(0b1111110), ^uint64(0b101010)
	for _, c := range []struct {
		what      string
		histories [3]uint64
		change    func(*testNode)
		want      bool
	}{
		{"most members have gaps", [3]uint64{lossy, lossy, clean}, func(*testNode) {}, true},
		{"one member has gaps", [3]uint64{lossy, clean, clean}, func(*testNode) {}, false},
		{"all members stalled once", [3]uint64{stalled, stalled, stalled}, func(*testNode) {}, false},
		{"the gaps are past", [3]uint64{lossy, lossy, lossy}, func(n *testNode) { n.lead.witnessed = true }, false},
		{"most members need relays", [3]uint64{clean, clean, clean}, func(n *testNode) { n.Tally.Relayed = rules.Of(1, 2) }, true},
		{"it was given the role long ago", [3]uint64{lossy, lossy, lossy}, func(n *testNode) { n.lead.inherited = true }, true},
		{"it was just given the role", [3]uint64{lossy, lossy, lossy}, func(n *testNode) {
			n.lead.inherited, n.lead.electedAt = true, n.Now
		}, false},
	} {
		n := leaderAfterRemoval()
		n.Tally.Round = 100
		for i, answered := range c.histories {
			n.Tally.Heard[i+1] = rules.Heard{Round: 100, Answered: answered}
		}
		if c.change(n); n.lead.isOwnLinkFailing(n.State) != c.want {
			t.Errorf("%s, and the leader blames its link: %v", c.what, !c.want)
		}
	}
}

// TestNewLeaderDelaysItsLeaving checks that a leaving node does not give up a role that it has just taken. The other
// members may not know its view yet.
func TestNewLeaderDelaysItsLeaving(t *testing.T) {
	n := leaderAfterRemoval()
	p := n.lead.proposer
	term := Term{Ballot: p.ballot, ElectedAt: n.Now, View: p.view, Decided: true, Roster: p.roster}
	n.lead.Reset(term, &n.departures, new(placement.LocalRequests))
	n.Leaving = true
	for _, want := range []Ending{{}, {Next: StepDown}} {
		n.Tally.Heard[1].ReplyAt = n.Now
		if e := n.lead.considerTransfer(n.State); e.Next != want.Next {
			t.Errorf("%v after the election, the leader's decision is %+v", n.Now.Since(term.ElectedAt), e)
		}
		n.Now = n.Now.Add(time.Minute)
	}
}

// TestLeavingLeaderOutlastsSilentSuccessor checks that a leaving node keeps leading if no other voter answers. It would
// otherwise pass its role to a dead host after every election, and never remove that host.
func TestLeavingLeaderOutlastsSilentSuccessor(t *testing.T) {
	n := leaderAfterRemoval()
	n.Leaving = true
	if e := n.lead.LeaveNow(n.State); e.Next != Continue {
		t.Errorf("no other voter answers, and the leader's decision is %+v", e)
	}
}

// TestRemovalNamesStaleMembers checks that the tally is told which members are removed for their daemons' silence. It
// can then refuse the removal if such a daemon has returned in the meantime (G5).
func TestRemovalNamesStaleMembers(t *testing.T) {
	n := leaderAfterRemoval()
	n.Cfg.RemoveStale, n.Cfg.DaemonGrace = true, time.Second
	n.Tally.Withheld, n.Tally.Members[3].DaemonAgeMS = rules.Of(3), 2000
	for range 3 {
		for s := range uint16(4) {
			n.Tally.Heard[s].Answered, n.Tally.Heard[s].ReplyAt = 1, n.Now
		}
		n.lead.withhold(n.State)
		n.lead.ProposeRemovals(n.State)
		n.Now = n.Now.Add(time.Minute)
	}
	if p := &n.lead.proposer; p.view.New != rules.Of(0, 1, 2) || p.removedAsStale != rules.Of(3) {
		t.Errorf("the proposal has the members %v, and names %v as stale; want slot 3 removed as stale", p.view.New, p.removedAsStale)
	}
}
