package sim

import (
	"testing"
	"time"

	"rollcall/control"
)

// startWithLeftFounders starts five hosts, of which the first three are founders, and lets the given hosts leave.
func startWithLeftFounders(t *testing.T, leavers ...int) scenario {
	o := defaults(1)
	o.Kernel, o.Disk = true, 20*time.Millisecond
	s := startGroupWith(t, o)
	for _, i := range leavers {
		s.hosts[i].command(control.OrderLeave, 0)
		s.Run(3 * time.Second)
	}
	return s
}

// TestFounderThatLeftEarlierUndoesNoShutdown shuts a cluster down while the daemon of one founder restarts. Another
// founder has left before, so its record does not show the shutdown either.
func TestFounderThatLeftEarlierUndoesNoShutdown(t *testing.T) {
	s := startWithLeftFounders(t, 1)
	n := s.hosts
	n[0].killDaemon()
	n[3].command(control.OrderShutdown, 0)
	s.Run(time.Second)
	if !s.vacant(n[1:]) || !n[2].record().Closed {
		t.Fatalf("the scenario needs a shutdown:\n%s", s.Describe())
	}
	n[0].startDaemon()
	if s.Until(time.Minute, n[0].hasValidView) {
		t.Errorf("the instance has a valid view after its shutdown:\n%s", s.Describe())
	}
}

// TestFounderThatLeftVotesAgainAfterWithdrawal restarts the proposer's daemon before the vote of a founder that
// has left arrives. The proposer withdraws, and needs that founder's vote for its next proposal.
func TestFounderThatLeftVotesAgainAfterWithdrawal(t *testing.T) {
	s := startWithLeftFounders(t, 1)
	n := s.hosts
	each(n[2:], (*host).powerOff)
	each(n[3:], (*host).powerOn)
	if !s.Until(time.Minute, func() bool { return len(n[1].record().Votes) > 0 }) {
		t.Fatalf("the founder that has left does not vote:\n%s", s.Describe())
	}
	n[0].killDaemon()
	s.Run(time.Second)
	n[0].startDaemon()
	s.agree(s.except(n[1], n[2]), 2*time.Minute)
}

// TestFounderThatLeftUndoesNoShutdownThatProposerRecorded shuts a cluster down while one member's daemon is down. Of
// the nodes that answer afterwards, only the proposer has a record of the shutdown.
func TestFounderThatLeftUndoesNoShutdownThatProposerRecorded(t *testing.T) {
	s := startWithLeftFounders(t, 1)
	n := s.hosts
	n[3].killDaemon()
	n[0].command(control.OrderShutdown, 0)
	s.Run(time.Second)
	if !n[0].record().Closed {
		t.Fatalf("the scenario needs a shutdown:\n%s", s.Describe())
	}
	each([]*host{n[2], n[4]}, (*host).powerOff)
	n[0].killDaemon()
	each([]*host{n[0], n[3]}, (*host).startDaemon)
	if s.Until(time.Minute, n[3].hasValidView) {
		t.Errorf("the instance has a valid view after its shutdown:\n%s", s.Describe())
	}
}

// TestFounderThatLeftHelpsRestartAfterMissedShutdown lets a majority miss a shutdown and continue. The nodes that did
// shut down keep their outdated records, which must not prevent a later restart.
func TestFounderThatLeftHelpsRestartAfterMissedShutdown(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Kernel, o.Disk = 6, true, 20*time.Millisecond
	s := startGroupWith(t, o)
	n := s.hosts
	n[1].command(control.OrderLeave, 0)
	s.Run(3 * time.Second)
	rest := s.except(n[1], n[5])
	s.partition(n[5])
	n[5].command(control.OrderShutdown, 0)
	s.Run(time.Minute)
	s.partition()
	s.agree(rest, time.Minute)
	each(n[2:5], (*host).powerOff)
	each(n[3:5], (*host).powerOn)
	s.agree(without(rest, n[2]), 2*time.Minute)
}
