package leader

import (
	"testing"
	"time"

	"rollcall/control/internal/consensus"
	"rollcall/control/internal/fixture"
	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

func TestViewNamesEveryReasonForItsRemovals(t *testing.T) {
	evidence := []protocol.Evidence{{Why: "5 rounds unanswered"}, {Why: "5 rounds unanswered"}, {Why: "left gracefully"}}
	if got, want := reasonsOf(evidence), "5 rounds unanswered, left gracefully"; got != want {
		t.Errorf("the reason is %q, want %q", got, want)
	}
}

// TestNewHolderInheritsNoMissedRounds checks that the rounds missed by a slot's previous holder do not count against
// the new holder.
func TestNewHolderInheritsNoMissedRounds(t *testing.T) {
	n := newVoter(protocol.Config{Self: rules.Peer{Name: "a"}, Level: 1})
	n.Cfg.Interval = shortInterval
	n.Now, n.Tally = rules.Time(time.Minute), new(rules.Tally)
	n.Tally.Round = 20
	n.Tally.Heard[3].Round, n.Tally.Heard[3].AnswerAt = 5, n.Now.Add(-10*time.Second)
	n.lead.accusing = ^uint64(0)
	if n.lead.missed(n.State, 3) != 15 || n.lead.mayStillElect(n.State, 3) {
		t.Fatalf("bad test setup: missed %d rounds and mayStillElect is %v, want 15 and false", n.lead.missed(n.State, 3), n.lead.mayStillElect(n.State, 3))
	}
	n.lead.Proposer.Tenures = map[uint16]consensus.Tenure{3: {Round: 18, At: n.Now.Add(-2 * shortInterval)}}
	if n.lead.missed(n.State, 3) != 2 || !n.lead.mayStillElect(n.State, 3) {
		t.Errorf("the new holder missed %d rounds and mayStillElect is %v, want 2 and true", n.lead.missed(n.State, 3), n.lead.mayStillElect(n.State, 3))
	}
}

// TestLeaderSuspectsOwnLink checks that a leader distrusts its own link for k rounds after a majority was in doubt. It
// then transfers leadership, but not while its removals are still delayed, and not twice within yieldInterval.
func TestLeaderSuspectsOwnLink(t *testing.T) {
	n := leaderAfterRemoval()
	n.lead.link = ownLink{inDoubt: 1<<20 - 1, doubtful: rules.Of(1, 2), doubtfulIn: 18}
	for round, doubt := range map[uint64]bool{18: true, 20: true, 22: true, 23: false} {
		if n.Tally.Round = round; n.lead.ownLinkInDoubt(n.State) != doubt {
			t.Errorf("%d rounds later, ownLinkInDoubt = %v", round-18, !doubt)
		}
	}
	for _, delay := range []time.Duration{0, time.Minute} {
		n.lead.Proposer.ElectedAt, n.lead.Proposer.NoRemovalUntil = n.Now.Add(-time.Minute), n.Now.Add(delay-10*time.Second)
		if n.lead.IsOwnLinkFailing(n.State) != (delay == 0) {
			t.Errorf("removals have been allowed for %v, and IsOwnLinkFailing = %v", 10*time.Second-delay, delay != 0)
		}
	}
	n.lead.Proposer.NoRemovalUntil = 0
	for since, transfers := range map[time.Duration]bool{yieldInterval / 2: false, yieldInterval: true} {
		if n.BlamedOwnLinkAt = n.Now.Add(-since); n.lead.IsOwnLinkFailing(n.State) != transfers {
			t.Errorf("the leader last blamed its link %v ago, and IsOwnLinkFailing = %v", since, !transfers)
		}
	}
}

// TestOnlyNewcomersAreWaitedFor covers two silent members of a bootstrapped view. The leader must wait for the one that
// may still be setting up its register. The other kept its register, and fails like any member.
func TestOnlyNewcomersAreWaitedFor(t *testing.T) {
	n := newVoter(protocol.Config{Self: rules.Peer{Name: "a"}})
	n.Role = member.Leader
	n.leadWith(consensus.Proposer{
		Roster: fixture.Roster("a", "b", "c"), FirstSeq: 5, ElectedAt: n.Now, Newcomers: rules.Of(1),
		View: rules.Proposal{Seq: 5, New: rules.Of(0, 1, 2)},
	})
	n.lead.Failures.MissedBefore[1], n.lead.Failures.MissedBefore[2] = 5, 5
	if n.lead.DetectFailures(n.State); n.lead.Failures.Failed != rules.Of(2) {
		t.Errorf("the failed members are %v, want only slot 2", n.lead.Failures.Failed)
	}
}
