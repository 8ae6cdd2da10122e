package degraded

import (
	"slices"
	"time"

	"rollcall/view"
)

// Machine is the state of one node. It is not safe for concurrent use.
type Machine struct {
	config  Config
	random  random
	roster  roster
	now     time.Time
	started time.Time // started is the time of the first Step.
	out     Output

	// These fields belong to the node's own observations.
	phase                phase
	contacts             contacts
	nextScreen, nextTick time.Time
	screens              int    // screens is the position in the rotation of peers.
	screenedUpTo         uint16 // screenedUpTo is the distance in slots to the member that the last screen pinged last.
	nextID               uint32
	batches              []batch
	suspicions           []suspicion
	trials               []*trial
	held                 []*heldClaim
	faults               []HostFault // faults lists the host checks that fail.
	isHostPending        bool        // isHostPending is true while some host checks have no result.
	host                 []claim
	stale                []uint16
	watched              []watched
	accused              []string // accused names the watched members that accept no TCP connection.
	isCutOff             bool     // isCutOff is true if TCP fails to the leader or to all watched members.
	port                 ownPort
	reception            reception
	outages              []outageCount

	// These fields belong to the exchange of messages.
	seq            int64
	report, hello  schedule
	inheritsReport bool            // inheritsReport is true until the claims from before a restart have expired.
	waiting        []view.Identity // waiting lists the nodes whose hello has had no answer.
	heard          received        // heard is the message that brought the verdict. It is empty if none is known.
	verdict        Verdict
	lastMembers    []view.Identity // lastMembers lists this node's group in the last view that contained this node.

	// reports and summaries are kept until another node is known to be the leader or the root. Their senders do not
	// notice if this node loses the role and is elected again.
	reports, summaries inbox

	appealState
	leaderState
	rootState
}

// leaderState is discarded when the node stops leading its group.
type leaderState struct {
	summary         Message
	summarySchedule schedule
	summaryOutbox   outbox
}

// rootState is discarded when the node stops being the root.
type rootState struct {
	judge           judge
	hasJudged       bool
	nextJudgment    time.Time
	decided         Verdict // decided is the latest result of the judge, which may not have been sent yet.
	verdictSchedule schedule
	verdictOutbox   outbox
}

// New returns a Machine that knows no cluster yet.
func New(config Config) *Machine {
	m := &Machine{config: config, random: random(mix(config.Seed)), hello: schedule{changed: true}, inheritsReport: config.Resumed}
	m.phase = newPhase(config.Seed)
	m.contacts = contacts{known: map[view.Identity]bool{}, credit: m.phase.fraction}
	m.Reconfigure(config)
	return m
}

// Reconfigure applies Rails, Grace and ReplyTimeout of config.
func (m *Machine) Reconfigure(config Config) {
	m.config.Rails, m.config.Grace, m.config.ReplyTimeout = min(max(config.Rails, 0), RailsMax), config.Grace, config.ReplyTimeout
	m.endObsoleteTrials()
}

// Known reports whether this node has learned the cluster's findings, and either would learn of a change, or lists
// the finding that explains why it would not.
func (m *Machine) Known() bool {
	return m.hasVerdict() && (!m.isCutOff && m.doubts <= doubtsMax || len(m.blockers) > 0) && !m.port.isUnreached && !m.reception.isLost()
}

func (m *Machine) hasVerdict() bool { return m.heard.Message != nil }

// Verdict returns the cluster's findings as this node knows them.
func (m *Machine) Verdict() Verdict { return m.verdict.with(m.blockers) }

// FarPeers returns the nodes of other groups that this node screens. The caller must not modify the list.
func (m *Machine) FarPeers() []view.Identity { return m.roster.farPeers() }

// Step processes the input and returns its effects.
func (m *Machine) Step(in Input) Output {
	m.now, m.out = in.Now, Output{Pings: m.out.Pings[:0], Sends: m.out.Sends[:0]}
	m.stale, m.phase.window = in.Stale, in.Window
	wasKnown := m.Known()
	if m.started.IsZero() {
		m.started = m.now
		m.nextScreen = m.now.Add(time.Duration(m.random.below(int(ScreenInterval/time.Millisecond))) * time.Millisecond)
	}
	if in.Cluster != nil {
		m.setCluster(*in.Cluster, in.Removed)
	}
	if in.HostChecked {
		m.faults, m.isHostPending = in.Host, in.HostPending
	}
	if in.Message != nil {
		m.receive(in.Message)
	}
	m.record(in.Results)
	m.evaluateBatches()
	m.noteConnections(in.Connections)
	m.noteReception(&in)
	m.noteInbound(&in)
	m.probe()
	m.updateAccused()
	m.sendAppeal()
	m.updateBlockers()
	m.updateHostClaims()
	m.sendReport()
	if m.roster.isLeader() {
		m.sendSummary()
	}
	if m.roster.isRoot() && !m.reception.isLost() {
		m.sendVerdict()
	}
	m.askForVerdict()
	m.answerHellos()
	m.out.Changed = m.out.Changed || m.Known() != wasKnown
	return m.out
}

// probe does the periodic work that is due.
func (m *Machine) probe() {
	if !m.now.Before(m.nextScreen) {
		m.nextScreen = m.phase.nextScreen(m.roster.self, m.nextScreen, m.now)
		if len(m.trials) == 0 { // The trials that a screen starts on many nodes must not send simultaneously.
			m.nextTick = m.now.Add(m.phase.ownDelay(tickInterval))
		}
		m.testReception()
		m.expire()
		m.countDoubts()
		m.reviewClaims()
		m.contacts.refill(&m.roster)
		m.probeTCP()
		m.checkOwnPort()
		m.screen()
	}
	m.out.Wake = m.nextScreen
	m.startTrials()
	if len(m.trials) > 0 {
		if !m.now.Before(m.nextTick) {
			m.nextTick = m.now.Add(tickInterval)
			m.tickTrials()
		}
		m.wakeAt(m.nextTick)
	}
}

func (m *Machine) wakeAt(at time.Time) {
	if at.Before(m.out.Wake) {
		m.out.Wake = at
	}
}

func (m *Machine) grace() time.Duration { return max(m.config.Grace, view.DefaultGracePeriod) }

// expire drops the state that is too old, or whose source has left the view.
func (m *Machine) expire() {
	r := &m.roster
	m.forgetOutages()
	m.expireVerdict()
	m.reports.prune(m.now, func(e received) bool { _, ok := r.member(r.self.Group, e.From); return ok })
	if r.isLeader() {
		m.renewMissingReports()
	}
	m.appeals.prune(m.now, func(e received) bool { _, ok := r.member(e.Group, e.From); return ok })
	// A group does not notice that it was briefly out of the view, so its summary must outlast that.
	m.summaries.prune(m.now, func(received) bool { return r.own != nil })
}

func (m *Machine) setCluster(c Cluster, removed []string) {
	m.noteRemovals(removed)
	old := m.roster
	m.roster = newRoster(c, m.config.Self, old.self.Group)
	m.noteReturns()
	m.resetRejoinedReports()
	m.endObsoleteTrials()
	m.endTrialsWithoutControls(&old)
	m.expire()
	r := &m.roster
	if r.own == nil {
		m.waiting = nil
	} else if old.own == nil {
		m.reviewClaims()
	}
	if r.leader() != old.leader() || r.self != old.self {
		m.report.changed = m.report.changed || m.hasClaims()
		m.hello.changed = true
	}
	if r.Root != old.Root || r.isLeader() && r.rootIdentity() != old.rootIdentity() {
		m.summarySchedule.changed = m.summarySchedule.changed || len(m.summary.Claims) > 0
		m.appealSchedule.changed = m.appealSchedule.changed || len(m.appealed) > 0
		m.hello.changed = m.hello.changed || r.isLeader()
	}
	// The result of Demoted depends on the leaders.
	m.out.Changed = m.out.Changed || slices.ContainsFunc(m.verdict.Findings, func(f Finding) bool { return f.Code == CodeNoTCP })
	m.changeRoles(&old)
}

// changeRoles starts and ends the work of a leader and of the root.
func (m *Machine) changeRoles(old *roster) {
	ready := m.now.Add(takeoverDelay)
	if refreshed := m.started.Add(refreshGap + takeoverDelay); m.config.Resumed && refreshed.After(ready) {
		ready = refreshed // The other nodes do not know that this daemon has lost their reports.
	}
	if !old.isLeader() && !old.isRoot() {
		m.reception.quiet = quietMax // A node that begins to lead has yet to show that messages reach it.
	}
	if is, was := m.roster.isLeader(), old.isLeader(); is && !was {
		m.summarySchedule = schedule{changed: true, notBefore: ready}
	} else if was && !is {
		m.leaderState = leaderState{}
	}
	if m.isAnotherElected(old.leader(), m.roster.leader()) {
		m.reports = inbox{}
	}
	if m.isAnotherElected(old.Root, m.roster.Root) {
		m.summaries = inbox{}
	}
	if is, was := m.roster.isRoot(), old.isRoot(); is && !was {
		// The root waits a little longer than a leader that took over at the same time.
		ready = ready.Add(changeGap)
		m.nextJudgment, m.verdictSchedule = ready, schedule{notBefore: ready}
	} else if was && !is {
		m.rootState = rootState{}
	}
	if m.roster.isRoot() && len(m.roster.Groups) > len(old.Groups) {
		m.awaitReturningGroup()
	}
}

// awaitReturningGroup prolongs the first wait of a root that knows no verdict. After an absence of the head nodes, the
// groups return one by one, and their leaders only then begin to wait for reports.
func (m *Machine) awaitReturningGroup() {
	ready := m.now.Add(takeoverDelay + changeGap)
	if !m.hasVerdict() && m.now.Before(m.verdictSchedule.notBefore) && ready.After(m.nextJudgment) {
		m.nextJudgment = ready
	}
}

// isAnotherElected reports whether a role has passed to a known node other than this one.
func (m *Machine) isAnotherElected(before, now string) bool {
	return now != before && now != "" && now != m.config.Self
}

// endObsoleteTrials ends the trials whose path no longer exists, so that a crash is never taken for loss.
func (m *Machine) endObsoleteTrials() {
	isObsolete := func(s suspicion) bool {
		return m.roster.own == nil || s.rail >= m.config.Rails || !m.roster.contains(s.peer)
	}
	m.suspicions = slices.DeleteFunc(m.suspicions, isObsolete)
	for _, t := range m.trials {
		t.ended = t.ended || t.self != m.roster.self || isObsolete(t.suspicion)
	}
}

// endTrialsWithoutControls ends the trials that began while one of their groups was still forming. They would blame a
// node for a fault of its whole group.
func (m *Machine) endTrialsWithoutControls(old *roster) {
	wasForming := func(group uint16) bool {
		size := len(old.members(group))
		return size <= 2 && len(m.roster.members(group)) > size
	}
	for _, t := range m.trials {
		t.ended = t.ended || wasForming(t.self.Group) || wasForming(t.peer.Group)
	}
}
