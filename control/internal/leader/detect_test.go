package leader

import (
	"testing"
	"time"

	"rollcall/control/internal/consensus"
	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

func TestViewNamesEveryReasonForItsRemovals(t *testing.T) {
	evidence := []protocol.Evidence{{Why: "5 rounds unanswered"}, {Why: "5 rounds unanswered"}, {Why: "said goodbye"}}
	if got, want := reasonsOf(evidence), "5 rounds unanswered, said goodbye"; got != want {
		t.Errorf("the reason is %q, want %q", got, want)
	}
}

// TestTenantJudgedByItself: whoever was given a slot of late answers for no round of who had it before.
func TestTenantJudgedByItself(t *testing.T) {
	n := voter(protocol.Config{Self: rules.Peer{Name: "a"}, Level: 1})
	n.Cfg.Interval = beatEvery
	n.Now, n.Tally = rules.Time(time.Minute), new(rules.Tally)
	n.Tally.Round = 20
	n.Tally.Heard[3].Round, n.Tally.Heard[3].AnswerAt = 5, n.Now.Add(-10*time.Second)
	n.lead.accusing = ^uint64(0)
	if n.lead.missed(n.State, 3) != 15 || n.lead.silentBriefly(n.State, 3) {
		t.Fatalf("missed %d rounds, is silent briefly: %v; this shows nothing", n.lead.missed(n.State, 3), n.lead.silentBriefly(n.State, 3))
	}
	n.lead.Proposer.Tenures = map[uint16]consensus.Tenure{3: {Round: 18, At: n.Now.Add(-2 * beatEvery)}}
	if n.lead.missed(n.State, 3) != 2 || !n.lead.silentBriefly(n.State, 3) {
		t.Errorf("missed %d rounds, want 2 of its own; is silent briefly: %v", n.lead.missed(n.State, 3), n.lead.silentBriefly(n.State, 3))
	}
}

// TestOwnLink: a leader that most did not answer of late accuses nobody of it for k rounds, and hands over, but not
// before it may remove members itself.
func TestOwnLink(t *testing.T) {
	n := leadsWithoutE()
	n.lead.link = ownLink{inDoubt: 1<<20 - 1, doubtful: rules.Of(1, 2), doubtfulIn: 18}
	for round, doubt := range map[uint64]bool{18: true, 20: true, 22: true, 23: false} {
		if n.Tally.Round = round; n.lead.ownLinkInDoubt(n.State) != doubt {
			t.Errorf("%d rounds later it is in doubt: %v", round-18, !doubt)
		}
	}
	for _, calm := range []time.Duration{0, time.Minute} {
		n.lead.Proposer.ElectedAt, n.lead.Proposer.NoRemovalUntil = n.Now.Add(-time.Minute), n.Now.Add(calm-10*time.Second)
		if n.lead.IsOwnLinkFailing(n.State) != (calm == 0) {
			t.Errorf("it may remove members %v ago; hands over: %v", 10*time.Second-calm, calm != 0)
		}
	}
	n.lead.Proposer.NoRemovalUntil = 0
	for since, hands := range map[time.Duration]bool{yieldApart / 2: false, yieldApart: true} {
		if n.BlamedOwnLinkAt = n.Now.Add(-since); n.lead.IsOwnLinkFailing(n.State) != hands {
			t.Errorf("it did so %v ago, and has the lead back; hands over: %v", since, !hands)
		}
	}
}

// TestOnlyNewcomersAreWaitedFor: of two that are silent in a life's first view, one may still be taking a register. The
// other was taken along with its own, and fails as any member does.
func TestOnlyNewcomersAreWaitedFor(t *testing.T) {
	n := voter(protocol.Config{Self: rules.Peer{Name: "a"}})
	n.Role = member.Leader
	n.leadWith(consensus.Proposer{
		Roster: rosterOf("a", "b", "c"), FirstSeq: 5, ElectedAt: n.Now, Newcomers: rules.Of(1),
		View: rules.Proposal{Seq: 5, New: rules.Of(0, 1, 2)},
	})
	n.lead.Failures.MissedBefore[1], n.lead.Failures.MissedBefore[2] = 5, 5
	if n.lead.DetectFailures(n.State); n.lead.Failures.Failed != rules.Of(2) {
		t.Errorf("failed are %v, want slot 2 alone", n.lead.Failures.Failed)
	}
}
