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
	starting phase = iota // The command starts as soon as it may run and no node is in doubt.
	running               // The command runs or is paused.
	exited                // The command has exited, and a lost node may still turn out to be the cause.
	stopping              // The processes have been signaled.
	stopped               // No process is left, and the wrapper waits for the next plan.
	spare                 // The plan does not use this peer's node.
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
	lostAt      time.Duration // lostAt is the last time at which a node was lost.
	inquiring   bool
	knowsSubset bool          // knowsSubset is true once an Allocation has listed the nodes of a command on a subset.
	killAt      time.Duration // killAt is the time for SIGKILL while the phase is stopping.
	permission  permission
	ledger      ledgerState
	allocation  allocationState
	avoidance   avoidance
	verdict     verdict

	confirmation confirmation
	// isAbandoned is true once the wrapper ends the job because its restart has failed.
	isAbandoned bool
	// lapsedAt is the first step since which no view was valid, or never. Only reportLapse sets it.
	lapsedAt        time.Duration
	isLapseReported bool

	// These fields belong to the current step.
	now     time.Duration
	silent  []*node // silent lists the needed nodes that have not answered for the grace period.
	changes []change
	out     Output
}

// New returns the machine of a wrapper that starts at the given time. The first plan depends only on the
// configuration, so wrappers that start in different epochs agree on it.
func New(c Config, now time.Duration) *Machine {
	m := &Machine{Config: c, now: now, disturbedAt: -never, lapsedAt: never, nodes: make([]node, len(c.Nodes))}
	m.permission = permission{leaseEnd: -never, permitEnd: -never, schedulerEnd: -never}
	m.verdict.since = never
	m.ledger.syncedAt, m.allocation.readAt = -never, -never
	if m.ledger.joinDeadline = never; c.Role == Peer && c.Self == 0 {
		m.ledger.joinDeadline = now + joinTime
	}
	for i, n := range c.Nodes {
		m.nodes[i].Node = n
	}
	m.adopt(c.FirstPlan())
	m.remove(c.Removed)
	return m
}

// FirstPlan returns the plan with which a wrapper starts. If too few nodes remain, the plan includes removed nodes, so
// it ends with their loss before the command starts.
func (c *Config) FirstPlan() Plan {
	nodes := c.FirstNodesExcept(c.Removed)
	if len(nodes) < max(c.MinNodes, 1) {
		nodes = c.FirstNodesExcept(nil)
	}
	return Plan{Restarts: c.First, Nodes: nodes}
}

// FirstNodesExcept returns up to MaxNodes candidates that are not in the given ascending list.
func (c *Config) FirstNodesExcept(excluded []int) (nodes []int) {
	for i := 0; i < c.Candidates && len(nodes) < c.MaxNodes; i++ {
		if _, isExcluded := slices.BinarySearch(excluded, i); !isExcluded {
			nodes = append(nodes, i)
		}
	}
	return nodes
}

// adopt makes p the current plan, and starts all timers again.
func (m *Machine) adopt(p Plan) {
	m.plan, m.avoidance, m.confirmation = p, avoidance{}, confirmation{}
	for i := range m.nodes {
		n := &m.nodes[i]
		n.needed, n.loss = m.Role == Guard || m.isInPlan(i) && !m.UsesSubset && !m.SurvivesLosses, ""
		n.forgetAbsence()
	}
	m.ledger.reset()
	if m.enter(starting); m.Role == Peer && !m.isInPlan(m.Self) {
		m.enter(spare)
	}
}

func (m *Machine) isInPlan(i int) bool { return m.plan.Uses(i) }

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
	m.beginStep(in.Now)
	if in.Report != nil {
		m.applyReport(in.Report)
	}
	if in.Ledger != nil {
		m.applyLedger(in.Ledger)
	}
	if in.Allocation != nil {
		m.applyAllocation(in.Allocation)
	}
	m.observe(in.View)
	m.judgeSilence(in)
	m.release(in.Released)
	m.observeLease()
	m.reportLapse()
	m.askForSubset()
	m.askForRemovals()
	m.choosePolledNodes()
	m.reportChanges()
	m.considerAvoiding(in)
	m.advance(in)
	m.askForVerdict(in)
	m.out.IsStopping, m.out.AwaitsRanks = m.phase == stopping, m.awaitsRanks()
	m.inquire()
	m.syncLedger()
	m.scheduleLeaseCheck()
	m.out.Plan = m.plan
	return m.out
}

func (m *Machine) beginStep(now time.Duration) {
	m.now, m.out = now, Output{Wake: now + time.Hour}
	m.silent, m.changes = nil, nil
}

func (m *Machine) advance(in Input) {
	switch {
	case m.phase == stopping:
		m.awaitDeath(in)
	case m.Role == Guard && m.isDismissed():
		m.out.Resume, m.out.Exit = m.permission.paused, ExitUnused
	case m.phase == running && in.Process.Exited && !in.Process.Failed && m.TrustsSuccess:
		m.acceptResult(in)
	case m.phase == running || m.phase == exited:
		m.supervise(in)
	case in.Canceled && m.IsBatchJob && m.isBetweenRuns():
		if m.mayReportLoss() {
			m.giveUp("it has received a signal to end")
		}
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

// isBetweenRuns reports whether a loss has stopped the command, and its restart has not begun.
func (m *Machine) isBetweenRuns() bool {
	return m.phase == stopped || m.phase == starting && m.plan.Restarts > 0
}

// isDismissed reports whether a guard must exit and leave its ranks as they are. A scheduler that cancels a job kills
// the launcher first, and gives the ranks time to write a checkpoint.
func (m *Machine) isDismissed() bool {
	l := &m.ledger
	isLeftToScheduler := m.Scheduled && m.isLauncherGone() && !m.anyNeeded(isLost) && m.mayRun()
	return (l.ended || isLeftToScheduler) && !l.stopping && l.next == nil
}

// start starts the command once no node is in doubt, because a launcher cannot start ranks on a dead node. A guard
// never waits, because a scheduler can start ranks without asking it.
func (m *Machine) start() {
	switch {
	case m.Role != Guard && m.mustStop():
		m.enter(stopped)
	case m.Role == Guard || m.mayStart():
		m.out.Start = new(m.plan)
		m.enter(running)
	}
}

func (m *Machine) mayStart() bool {
	hasRead := m.Role == Launcher || m.Role == Rank || m.ledger.syncedAt >= m.since
	return hasRead && m.mayRun() && !m.anyNeeded(m.isInDoubt)
}

func (m *Machine) supervise(in Input) {
	switch {
	case !m.hasFinished(in.Process) && m.mustStop(), in.Canceled && m.permission.paused: // Paused processes cannot react to a signal.
		m.terminate()
	case in.Process.Exited && in.Canceled:
		m.out.Exit = ExitAsCommand
	case in.Process.Exited && m.phase == running:
		m.enter(exited)
	case in.Process.Exited && m.isOwnResult(in.Process) && !m.mayHaveBeenStopped():
		m.acceptResult(in)
	default:
		m.pauseOrResume()
	}
}

// terminate ends the processes. They get time for that only if they may still run.
func (m *Machine) terminate() {
	m.enter(stopping)
	m.killAt = m.now + m.killWait()
	switch {
	case m.Role == Guard && m.verdict.isEnding && m.mayRun(): // The scheduler sends SIGTERM.
		m.out.Resume = m.permission.paused
	case m.permission.paused || !m.mayRun():
		m.out.Kill, m.killAt = true, m.now
	default:
		m.out.Terminate = true
	}
	m.permission.paused = false
}

// awaitsRanks reports whether ranks on a node that answers may still be using their time after SIGTERM. If the command
// ends or the wrapper exits before they do, Slurm or the launcher kills them.
func (m *Machine) awaitsRanks() bool {
	if m.Role == Guard || m.Role == Rank || m.phase != stopping && m.phase != stopped {
		return false
	}
	isSaving := func(n *node) bool { return !n.stopped && !n.unguarded && !n.missing && !isLost(n) && m.isReachable(n) }
	if m.ledger.requestedAt == never { // The records are older than the request to stop.
		return !m.reached(m.since + m.killWait())
	}
	return m.anyNeeded(isSaving) && !m.reached(m.ledger.requestedAt+m.killWait())
}

// mustStop reports whether the current plan has ended. It logs the reason unless that is a lost node.
func (m *Machine) mustStop() bool {
	switch l := &m.ledger; {
	case m.anyNeeded(isLost):
	case l.next != nil:
		m.logf("the job was restarted on other nodes; ending it here")
	case l.stopping && m.avoidance.isReady:
		m.decidef("stopping the job to restart it without the degraded %s", m.foldDegraded())
	case l.stopping:
		m.logf("the job was ended on another node; ending it here too")
	case m.Role == Guard && m.verdict.isEnding:
		m.logf("the scheduler is ending the job")
	case m.isLauncherGone():
		m.logf("the job's launcher no longer runs; ending the job here")
	default:
		return false
	}
	return true
}

// isOwnResult reports whether the command has exited although no node was lost. A runtime can notice a dead node before
// the cluster does, a host that shuts down ends its processes before it leaves, and a script can hide a failure.
func (m *Machine) isOwnResult(p Process) bool {
	var wait time.Duration
	failed := p.Failed
	switch {
	case !m.isWatching():
		return true
	case !failed:
	case m.Role == Peer && !m.valid: // The other peers may be about to continue without this node.
		wait = m.Grace + m.permitFence()
	case m.plan.Restarts == m.Restarts:
		wait = m.Recovery() / 2
	case m.anyNeeded(m.isExcused):
		wait = m.Term() + shutdownTime
	default:
		wait = max(m.Recovery()/2, m.Grace)
	}
	isAllocationKnown := m.Role == Peer && !failed || m.hasAllocationSince(m.since)
	isExplained := !failed && p.IsUnaffected || !m.anyNeeded(m.isInDoubt)
	return m.reached(m.since+wait) && isAllocationKnown && isExplained && (m.Role != Peer || !failed || m.mayRun())
}

func (m *Machine) awaitDeath(in Input) {
	switch {
	case in.Process.Empty:
		m.enter(stopped)
	case m.reached(m.abandonTime()) && m.mayReportLoss():
		m.abandonProcesses()
	case m.reached(m.killAt) || !m.mayRun():
		m.out.Kill = true
		m.killAt = m.now + min(m.now-m.since, time.Second)/10 + time.Millisecond // A process may have forked meanwhile.
		m.reached(m.killAt)
	case m.Role == Guard: // The ranks are not the guard's children, so their end does not wake it.
		m.reached(m.now + max(pollTime, min((m.now-m.since)/10, time.Second/2)))
		m.out.MayPause = m.isWatching() && !m.isVouched()
	}
}

// abandonTime returns when a wrapper stops waiting for the end of its processes. A launcher does not wait for a node
// without a guard, so a guard must stay until a launcher that still waits for it has given the restart up.
func (m *Machine) abandonTime() time.Duration {
	if l := &m.ledger; m.Role == Guard && l.next == nil && !l.ended && !m.isLauncherGone() && !m.anyNeeded(isLost) {
		return m.since + 2*m.killWait() + 2*m.permitFence() + 3*giveUpTime
	}
	return m.since + m.killWait() + giveUpTime
}

// abandonProcesses ends a wrapper whose processes outlast SIGKILL. If the job has moved on without them, the wrapper
// must not report a loss, because a scheduler would then requeue a healthy job.
func (m *Machine) abandonProcesses() {
	stuck := fmt.Sprintf("some of its processes may still exist %v after SIGKILL", giveUpTime)
	switch l := &m.ledger; {
	case m.Role == Guard && !m.anyNeeded(isLost) && (l.next != nil || l.ended || m.isLauncherGone()):
		m.out.Exit = ExitUnused
	case m.Role == Peer && l.next != nil && slices.Contains(l.next.Lost, m.Self):
		m.logf("warning: the job was ended on this node, but %s", stuck)
		m.follow(*l.next)
	default:
		m.giveUp(stuck)
	}
}

func (m *Machine) giveUp(why string) {
	m.decidef("the job is not restarted, because %s", why)
	m.out.Exit = ExitLost
}

// reportLapse logs that the job's own cluster has had no valid view for long, and that it has one again. Nothing else
// monitors such a cluster.
func (m *Machine) reportLapse() {
	switch {
	case !m.HasOwnCluster:
	case m.valid:
		if m.isLapseReported {
			m.logf("the private cluster has a valid view again")
		}
		m.lapsedAt, m.isLapseReported = never, false
	case !m.isLapseReported:
		m.lapsedAt = min(m.lapsedAt, m.now)
		if m.reached(m.lapsedAt + m.Term()) {
			m.isLapseReported = true
			m.logf("warning: the private cluster has had no valid view on this node for %v, so the wrapper notices no crash; %s",
				m.Term(), m.adviseOnLapse())
		}
	}
}

func (m *Machine) adviseOnLapse() string {
	if m.Scheduled {
		return "the job follows Slurm's verdict on its nodes"
	}
	return "if the job hangs, check its nodes, and submit it again"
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
