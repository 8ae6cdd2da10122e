package policy

import "time"

// This file holds a launcher's last check. Guards can end their ranks before the launcher knows of that, and a command
// can hide the failure. A success therefore counts only with evidence that no guard had ended its ranks by then.

// confirmation is the state of that check.
type confirmation struct {
	isWanted bool          // isWanted is true once the command has succeeded.
	since    time.Duration // since is the time at which isWanted became true.
	requests int           // requests counts the answered requests for evidence.
}

// hasWaited reports whether the launcher has waited that long for evidence. It counts requests instead of reading the
// clock, so that a suspension does not use the time up.
func (c *confirmation) hasWaited(d time.Duration) bool { return c.requests >= int(d/pollTime) }

// hasFinished reports whether the command has succeeded in a way that a later loss cannot change. A node that the
// scheduler has removed is an exception, because its tasks may have been killed while it was still in the view.
func (m *Machine) hasFinished(p Process) bool {
	isRemoved := func(n *node) bool { return n.removed }
	return p.Exited && !p.Failed && p.IsUnaffected && !m.ledger.stopping && m.ledger.next == nil && !m.anyNeeded(isRemoved)
}

// acceptResult ends the wrapper as its command ended, unless the command may hide that guards have ended its ranks.
func (m *Machine) acceptResult(in Input) {
	l, c := &m.ledger, &m.confirmation
	if !c.isWanted {
		c.since = m.now
	}
	c.isWanted = m.Role == Launcher && m.isWatching() && !in.Process.Failed && !in.Canceled
	isConfirmed := l.last.Confirm && l.shortfall < m.Term() && l.syncedAt-l.shortfall >= c.since
	switch {
	case in.Process.RestartFailure != "": // The remaining ranks get the same time as after a loss.
		m.decidef("the restart has failed: %s", in.Process.RestartFailure)
		m.isAbandoned = true
		m.terminate()
	case c.isWanted && l.stopping:
		m.logf("the command has exited with 0, but guards have ended its ranks")
		m.terminate()
	case !c.isWanted || isConfirmed:
		m.out.Resume, m.out.Exit = m.permission.paused, ExitAsCommand
	case !c.hasWaited(giveUpTime):
	case m.TrustsSuccess || m.SurvivesLosses: // Such a command needs no answer from a node that has failed since.
		m.out.Exit = ExitAsCommand
	case c.hasWaited(m.Grace + giveUpTime): // An outage within the grace period must not end the job.
		m.logf("the command has exited with 0, but guards may have ended its ranks: some have not answered for %v", m.Grace+giveUpTime)
		m.terminate()
	}
}
