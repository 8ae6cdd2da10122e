package policy

import (
	"fmt"
	"slices"
	"time"

	"rollcall/view/hostlist"
)

// phase is the stage that a wrapper has reached in the current plan.
type phase int

const (
	starting phase = iota // The command starts as soon as no node is in doubt.
	running
	failed   // The command has failed, and a lost node may still turn out to be the cause.
	stopping // The descendants have been signaled.
	stopped  // No descendant is left, and the wrapper waits for the next plan.
	spare    // The plan does not use this peer's node.
)

// Machine makes the decisions of one wrapper.
type Machine struct {
	Config
	nodes []node
	plan  Plan
	phase phase
	since time.Duration // since is the start of the phase.

	view        View          // view is the last valid view.
	valid       bool          // valid is true if the view was valid at the last step.
	disturbedAt time.Duration // disturbedAt is the last time at which a needed node or the lease was missing.
	inquiring   bool
	killAt      time.Duration // killAt is the time for SIGKILL while the phase is stopping.
	cleaningUp  bool          // cleaningUp is true if a follower stops only because its command has failed.
	peers       peerState

	// These fields belong to the current step.
	now       time.Duration
	newlyLost []*node
	out       Output
}

// New returns the machine of a wrapper that starts at the given time. The first plan depends only on the
// configuration, so wrappers that start in different epochs agree on it.
func New(c Config, now time.Duration) *Machine {
	m := &Machine{Config: c, now: now, disturbedAt: -never, nodes: make([]node, len(c.Nodes))}
	for i, n := range c.Nodes {
		m.nodes[i].Node = n
	}
	var first Plan
	for i := range min(c.Candidates, c.MaxNodes) {
		first.Nodes = append(first.Nodes, i)
	}
	m.adopt(first)
	return m
}

// NewRunning is like New, for a wrapper whose command is already running.
func NewRunning(c Config, now time.Duration) *Machine {
	m := New(c, now)
	m.enter(running)
	return m
}

// adopt makes p the current plan, and starts all timers again.
func (m *Machine) adopt(p Plan) {
	m.plan = p
	for i := range m.nodes {
		n := &m.nodes[i]
		n.needed = n.Watched && (m.isInPlan(i) || i == m.Self && m.Role != Peer)
		n.seen, n.absentSince, n.provenSince, n.askedAt, n.loss = m.now, never, never, never, ""
	}
	m.peers.reset()
	if m.enter(starting); m.Role == Peer && !m.isInPlan(m.Self) {
		m.enter(spare)
	}
}

func (m *Machine) isInPlan(i int) bool {
	_, found := slices.BinarySearch(m.plan.Nodes, i)
	return found
}

// enter changes the phase, and requests another step immediately.
func (m *Machine) enter(p phase) { m.phase, m.since, m.out.Wake = p, m.now, m.now }

// reached reports whether time t has come. If not, it requests a step at that time.
func (m *Machine) reached(t time.Duration) bool {
	if t > m.now {
		m.out.Wake = min(m.out.Wake, t)
	}
	return t <= m.now
}

func (m *Machine) logf(format string, args ...any) {
	m.out.Messages = append(m.out.Messages, fmt.Sprintf(format, args...))
}

// Step processes the input and returns the actions to take. The caller must call it again when the view or the state of
// the processes changes, when a requested result is ready, and at Output.Wake.
func (m *Machine) Step(in Input) Output {
	m.now, m.out, m.newlyLost = in.Now, Output{Wake: in.Now + time.Hour}, nil
	if in.Report != nil {
		m.applyReport(in.Report)
	}
	m.observe(in.View)
	m.reportLosses()
	if in.Ledger != nil {
		m.applyLedger(in.Ledger)
	}
	m.advance(in)
	m.inquire()
	m.syncLedger()
	m.scheduleLeaseCheck()
	return m.out
}

func (m *Machine) advance(in Input) {
	switch {
	case m.phase == stopping:
		m.awaitDeath(in)
	case m.phase == running && in.Process.Exited && !in.Process.Failed:
		m.out.Exit = ExitAsCommand
	case m.phase == running || m.phase == failed:
		m.supervise(in)
	case in.Canceled:
		m.out.Exit = ExitCanceled
	case m.phase == starting:
		m.start()
	case m.phase == spare:
		m.standBy()
	default:
		m.awaitPlan()
	}
}

// start starts the command once no node is in doubt. A wrapper that started during another node's grace period would
// otherwise stop later than the launcher expects.
func (m *Machine) start() {
	switch {
	case m.mustStop():
		m.enter(stopped)
	case !m.anyNeeded(m.isInDoubt) && m.isLedgerCurrent():
		m.out.Start = new(m.plan)
		m.enter(running)
	}
}

func (m *Machine) supervise(in Input) {
	switch {
	case m.mustStop():
		m.terminate()
	case !in.Process.Exited:
	case m.Role == Follower && !in.Process.Empty:
		// The launcher may restart the job because of this failure, so the rank must leave nothing behind.
		m.cleaningUp = true
		m.terminate()
	case in.Canceled || m.Role == Follower:
		m.out.Exit = ExitAsCommand
	case m.phase == running:
		m.enter(failed)
	case m.isOwnFailure():
		m.out.Exit = ExitAsCommand
	}
}

// terminate sends SIGTERM, and schedules SIGKILL no later than the other wrappers rely on.
func (m *Machine) terminate() {
	m.out.Terminate = true
	m.killAt = min(m.now+termTime, m.oldestEvidence()+m.limit()+lateTermTime)
	m.enter(stopping)
}

// mustStop reports whether the current plan has ended. It logs the reason unless that is a lost node.
func (m *Machine) mustStop() bool {
	switch {
	case m.anyNeeded(isLost):
	case m.reached(m.oldestEvidence() + m.limit()):
		m.logf("this node has no valid view and may be cut off; ending the job here")
	case len(m.peers.stopped) > 0:
		m.logf("the job was ended on %s; ending it here too", m.fold(m.peers.stopped))
	case m.peers.next != nil:
		m.logf("the job was restarted on other nodes; ending it here")
	default:
		return false
	}
	return true
}

// isOwnFailure reports whether the command has failed although no node was lost. A runtime can notice a dead node
// before the cluster does, and a host that shuts down ends its processes before it leaves.
func (m *Machine) isOwnFailure() bool {
	wait := m.Recovery() / 2
	switch {
	case !m.isWatching():
		wait = 0
	case m.plan.Restarts == m.Restarts:
	case m.anyNeeded(func(n *node) bool { return n.finding == Reachable }):
		wait = m.limit() + shutdownTime
	default:
		wait = max(wait, m.Grace)
	}
	return m.reached(m.since+wait) && !m.anyNeeded(m.isInDoubt)
}

func (m *Machine) awaitDeath(in Input) {
	switch {
	case in.Process.Empty && m.cleaningUp:
		m.out.Exit = ExitAsCommand
	case in.Process.Empty:
		m.enter(stopped)
	case m.reached(m.since + giveUpTime):
		m.giveUp(fmt.Sprintf("some of its processes still exist %v after SIGKILL", giveUpTime))
	case m.reached(m.killAt):
		m.out.Kill = true
		m.killAt = m.now + min(m.now-m.since, termTime)/10 + time.Millisecond // A process may have forked meanwhile.
		m.reached(m.killAt)
	}
}

func (m *Machine) giveUp(why string) {
	m.logf("the job is not restarted, because %s", why)
	m.out.Exit = ExitLost
}

// reportLosses logs one message for each reason for which nodes were lost in this step.
func (m *Machine) reportLosses() {
	for lost := m.newlyLost; len(lost) > 0; {
		why := lost[0].loss
		var names []string
		lost = slices.DeleteFunc(lost, func(n *node) bool {
			if n.loss == why {
				names = append(names, n.Name)
			}
			return n.loss == why
		})
		m.logf("lost %s: %s; ending the job", hostlist.Fold(names), why)
	}
}

func (m *Machine) fold(nodes []int) string {
	names := make([]string, len(nodes))
	for k, i := range nodes {
		names[k] = m.nodes[i].Name
	}
	return hostlist.Fold(names)
}

// scheduleLeaseCheck requests a step in time to notice that the lease has ended or is back. No daemon is needed for
// that.
func (m *Machine) scheduleLeaseCheck() {
	switch {
	case !m.isWatching():
	case m.valid:
		m.reached(m.view.LeaseEnd + m.slack())
	case m.now < m.view.LeaseEnd+m.Recovery():
		m.reached(m.now + max(m.Interval, 5*time.Millisecond))
	default:
		m.reached(m.now + m.slack())
	}
}
