package nodesync

import (
	"slices"
	"time"

	"rollcall/cmd/internal/host/names"
	"rollcall/view"
	"rollcall/view/publish"
)

// Verdict is the decision about a Slurm node.
type Verdict uint8

// The verdicts.
const (
	SetDown Verdict = iota // The node is gone, its slurmd is silent, and no job may keep it.
	// The node is back after a crash or a finding and its slurmd answers, or it is a VM that can be started again.
	Resume
	Drain          // The node has been degraded for the drain delay.
	HeldDrain      // The node should be drained, but the rate limit holds it.
	Degraded       // The node is degraded, but draining is off or not due.
	Drained        // Rollcall drained the node, and it is not back or has not been healthy for the resume delay.
	Held           // The node should be set DOWN, but the rate limit holds it.
	Busy           // The node is gone and its slurmd is silent, but a job on it could outlast an outage.
	InGrace        // The node was removed, but its grace period has not ended.
	InOutage       // The node is away during an announced network outage.
	AwaitingSlurmd // Rollcall set the node DOWN or drained it. It is back, but its slurmd is silent.
	// The decision needs a probe of the node's slurmd, which has not run or has failed locally.
	Unprobed
	Down          // Rollcall set the node DOWN, and it is not back.
	SlurmdAnswers // The node is gone, but its slurmd answers.
	OutOfUse      // An administrator or Slurm took the node out of use.
	Fine          // There is nothing to do.
)

// verdicts holds the stable code and the description of each verdict.
var verdicts = [...][2]string{
	SetDown:        {"to-down", "to be set DOWN"},
	Resume:         {"to-resume", "to be resumed"},
	Drain:          {"to-drain", "to be drained"},
	HeldDrain:      {"held-drain", "its drain is held by the rate limit"},
	Degraded:       {"degraded", "degraded, but not drained"},
	Drained:        {"drained", "drained by rollcall"},
	Held:           {"held", "held by the rate limit"},
	Busy:           {"busy", "gets no new jobs, but stays up for the jobs that it has"},
	InGrace:        {"grace", "left alone until its grace period ends"},
	InOutage:       {"outage", "left alone: its network outage was announced"},
	AwaitingSlurmd: {"silent", "back, but its slurmd is silent"},
	Unprobed:       {"unasked", "its slurmd could not be probed"},
	Down:           {"down", "set DOWN by rollcall"},
	SlurmdAnswers:  {"answers", "left alone: its slurmd answers"},
	OutOfUse:       {"others", "left alone: Slurm or an administrator took it out of use"},
	Fine:           {"fine", "fine"},
}

// String returns the description for operators.
func (v Verdict) String() string { return verdicts[v][1] }

// code returns the stable name of the verdict for programs.
func (v Verdict) code() string { return verdicts[v][0] }

// MarshalText implements encoding.TextMarshaler.
func (v Verdict) MarshalText() ([]byte, error) { return []byte(v.code()), nil }

// JudgedNode is a Slurm node with the matching Rollcall node (Member) and the verdict.
type JudgedNode struct {
	Node
	Member      string
	MemberState view.State // MemberState is the node's state in Rollcall.
	AbandonedVM bool       // AbandonedVM is true for a VM that Slurm has left DOWN and powered off.
	Verdict     Verdict
	ProbeErr    error // ProbeErr says why the node's slurmd could not be probed.

	GraceEnds time.Time // GraceEnds is the end of the node's grace period, or zero if none is running.

	// Jobs lists the IDs of the jobs that keep a Busy node from going DOWN. It is empty if Slurm has not named them.
	Jobs []string

	// mayEndJobs is true if the node has rebooted, or if the site's own grace period has ended.
	mayEndJobs bool

	slurmdAnswers bool // slurmdAnswers is true if the node's slurmd was probed, and has answered.
	// isBackAlone is true if mayReturnAlone holds, and the node's slurmd has answered for rejoinTime.
	isBackAlone bool

	outage bool      // outage is true if a network outage is announced for the node.
	reboot uint64    // reboot is a copy of history.reboot.
	since  time.Time // since is when the node entered MemberState, or zero if that is unknown.
	// crash is the crash from which the node has returned, if Slurm has set the node DOWN for it. Otherwise it is nil.
	crash *publish.EventDocument

	expected bool             // expected is true if the node is announced to be down.
	finding  *publish.Finding // finding degrades the node. It is nil if the node is not degraded.
	// isDrainDue and isResumeDue are true if the delay before a drain, or before its end, has passed.
	isDrainDue, isResumeDue bool
	delayEnds               time.Time // delayEnds is the end of such a delay or of the site's grace period, or zero.
}

// match pairs each Slurm node with a Rollcall node, by NodeHostName or else by NodeName. An unmatched node is kept only
// if it may need an action. It is also listed in Unmatched, unless it is a cloud node.
func (as *Assessment) match(nodes []Node, vms map[string]bool) {
	hosts, members := names.Hosts{}, make(map[string]*publish.Member, len(as.View.Members))
	for i := range as.View.Members {
		m := &as.View.Members[i]
		hosts.Add(m.Name)
		members[m.Name] = m
	}
	for _, n := range nodes {
		member := hosts.Find(n.Host)
		if member == "" {
			member = hosts.Find(n.Name)
		}
		if member == "" && !n.isCloud() {
			as.Unmatched = append(as.Unmatched, n.Name)
		}
		j := JudgedNode{Node: n, Member: member, AbandonedVM: member == "" && vms[n.Name] && n.abandoned()}
		if m := members[member]; m != nil {
			j.MemberState, j.outage, j.expected, j.finding = m.State, m.Outage != nil, m.Expected != nil, m.Degraded
			j.since = m.Since
		}
		if member != "" || n.downedByRollcall() || n.isCordoned() || j.AbandonedVM {
			as.Nodes = append(as.Nodes, j)
		}
	}
}

// judge decides what to do with a node. A node is lost if its slurmd is silent, and it either has been removed for the
// grace period or has rebooted. A node that left gracefully or is expected to be down is left to the operator.
func (j *JudgedNode) judge(known *facts) Verdict {
	ifAnswers, ifSilent := SlurmdAnswers, SetDown
	switch {
	case j.AbandonedVM:
		return Resume
	case j.isDrainDue && j.downedByRollcall(): // If the node were resumed first, Slurm could start a job on it.
		return Drain
	case isUp(j.MemberState) && (j.downedByRollcall() || j.downedBySlurm() && j.crash != nil):
		ifAnswers, ifSilent = Resume, AwaitingSlurmd
	case isUp(j.MemberState) && j.downedBySlurm():
		return OutOfUse
	case j.mayReturnAlone():
		ifAnswers, ifSilent = Down, Down
		if j.isBackAlone {
			ifAnswers = Resume
		}
	case j.downedByRollcall():
		return Down
	case j.outage && (j.MemberState == view.Planned || j.MemberState.Removed() || j.reboot != 0):
		return InOutage
	case isUp(j.MemberState) && j.reboot != 0 && j.crashAffectsJobs():
		ifAnswers = Fine // Its slurmd reports the reboot to Slurm.
	case j.isResumeDue && !(known.answers[j.Name].answers && known.histories[j.Member].isDaemonSilent):
		ifAnswers, ifSilent = Resume, AwaitingSlurmd
	case j.isHeldBack() && isUp(j.MemberState):
		return OutOfUse
	case j.isCordoned() && isUp(j.MemberState):
		ifAnswers, ifSilent = j.judgeDrain(), AwaitingSlurmd
	case j.isCordoned() && !j.MemberState.Removed(): // An announcement, for example, does not bring the node back.
		ifAnswers, ifSilent = Fine, Drained
	case j.hasCordonState() && !j.MemberState.Removed(): // The reason was replaced or erased, so only an administrator ends that state.
		return OutOfUse
	case !j.MemberState.Removed() || j.drainedByRollcall() && !j.crashAffectsJobs():
		return j.judgeDrain()
	case !j.crashAffectsJobs():
		return OutOfUse
	case !j.GraceEnds.IsZero():
		return InGrace
	}
	switch a, asked := known.answers[j.Name]; {
	case !asked || a.err != nil:
		return Unprobed
	case a.answers:
		return ifAnswers
	case ifSilent == SetDown:
		return j.judgeJobs(known)
	}
	return ifSilent
}

// mayReturnAlone reports whether a node with Rollcall's reason for DOWN must be resumed even if only its slurmd
// returns. Without that reason, Slurm would use the node again with ReturnToService=1, unless the node has rebooted.
func (j *JudgedNode) mayReturnAlone() bool {
	isMissing := slices.Contains([]view.State{view.Gone, view.Absent}, j.MemberState)
	isAnnounced := j.expected || j.outage
	if j.Member == "" || !isMissing || isAnnounced || !j.downedByRollcall() {
		return false
	}
	r, _ := parseReason(j.Reason)
	return r.cause != causeReboot && !j.BootedAt.After(r.at)
}

// judgeJobs decides about a lost node. Setting it DOWN ends its jobs, and silence does not prove that they are dead.
func (j *JudgedNode) judgeJobs(known *facts) Verdict {
	if j.mayEndJobs {
		return SetDown
	}
	use := known.uses[j.Name]
	j.Jobs = use.neededBy
	switch {
	case !use.isKnown, len(use.neededBy) > 0:
		return Busy
	case j.isAllocated() && !use.hasOccupants: // The job has just left, or squeue hides it.
		return Busy
	}
	return SetDown
}

// isUp reports whether Rollcall considers a node in this state to be running.
func isUp(s view.State) bool { return s == view.Alive || s == view.Stale }

// downedBySlurm reports whether Slurm itself set the node DOWN because it was silent or had rebooted.
func (n *Node) downedBySlurm() bool {
	cause := parseSlurmCause(n.Reason)
	return n.resumable() && (cause == notResponding || cause == unexpectedReboot)
}
