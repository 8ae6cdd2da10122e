package slurm

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"rollcall/cmd/internal/host/names"
	"rollcall/control"
	"rollcall/view"
	"rollcall/view/publish"
)

// Verdict is the decision about a Slurm node.
type Verdict uint8

// The verdicts.
const (
	SetDown Verdict = iota // The node is gone and its slurmd is silent.
	// The node is back after a crash or a finding and its slurmd answers, or it is a VM that can be started again.
	Resume
	Drain          // The node has been degraded for the drain delay.
	HeldDrain      // The node should be drained, but the rate limit holds it.
	Degraded       // The node is degraded, but draining is off or not due.
	Drained        // Rollcall drained the node, and it has not been healthy for the resume delay.
	Held           // The node should be set DOWN, but the rate limit holds it.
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

	outage bool   // outage is true if a network outage is announced for the node.
	reboot uint64 // reboot is a copy of history.reboot.

	expected bool             // expected is true if the node is announced to be down.
	finding  *publish.Finding // finding degrades the node. It is nil if the node is not degraded.
	// isDrainDue and isResumeDue are true if the delay before a drain, or before its end, has passed.
	isDrainDue, isResumeDue bool
	delayEnds               time.Time // delayEnds is the end of such a delay, or zero if none is running.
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
		}
		if member != "" || n.downedByRollcall() || j.AbandonedVM {
			as.Nodes = append(as.Nodes, j)
		}
	}
}

// judge decides what to do with a node. A node is set DOWN only if its slurmd is silent, and it either has been removed
// for the grace period or has rebooted. A node that left gracefully or is expected to be down is left to the operator.
func (j *JudgedNode) judge(known *facts) Verdict {
	ifAnswers, ifSilent := SlurmdAnswers, SetDown
	switch {
	case j.AbandonedVM:
		return Resume
	case j.isDrainDue && j.downedByRollcall(): // If the node were resumed first, Slurm could start a job on it.
		return Drain
	case isUp(j.MemberState) && (j.downedByRollcall() || j.downedBySlurm() && known.removed.explainsDown(j)):
		ifAnswers, ifSilent = Resume, AwaitingSlurmd
	case isUp(j.MemberState) && j.downedBySlurm():
		return OutOfUse
	case j.downedByRollcall():
		return Down
	case j.outage && (j.MemberState == view.Planned || j.MemberState.Removed() || j.reboot != 0):
		return InOutage
	case isUp(j.MemberState) && j.reboot != 0 && j.crashAffectsJobs():
		ifAnswers = Fine // Its slurmd reports the reboot to Slurm.
	case j.isResumeDue && !(known.answers[j.Name].answers && known.histories[j.Member].isDaemonSilent):
		ifAnswers, ifSilent = Resume, AwaitingSlurmd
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
	}
	return ifSilent
}

// isUp reports whether Rollcall considers a node in this state to be running.
func isUp(s view.State) bool { return s == view.Alive || s == view.Stale }

// downedBySlurm reports whether Slurm itself set the node DOWN because it was silent or had rebooted.
func (n *Node) downedBySlurm() bool {
	cause := parseSlurmCause(n.Reason)
	return n.resumable() && (cause == notResponding || cause == unexpectedReboot)
}

// The daemon may need a moment to record a removal, and to fetch its reason from the leader.
const (
	recordTimeout  = time.Second
	explainTimeout = 3 * time.Second
)

// removals holds the last epoch that removed each node, by node name.
type removals map[string]removal

// otherNodes is the key of the removal that applies to all nodes without an entry of their own.
const otherNodes = ""

type removal struct {
	*publish.EventDocument
	earliest time.Time // earliest is the time from which Slurm may have noticed the same crash.
	back     time.Time // back is when the node rejoined, or zero if it has not.
}

// isGraceful reports whether the named node is known to have left gracefully.
func (r removal) isGraceful(name string) bool {
	return slices.ContainsFunc(r.Evidence, func(w publish.Evidence) bool { return w.Name == name && w.Left })
}

func isEpoch(e *publish.EventDocument) bool {
	return e.Top && e.Kind == control.EventInstalled.String()
}

// restartTimeMax is the time that a site may need to start after a power failure. Slurm can set nodes DOWN that long
// before the cluster has a view.
const restartTimeMax = time.Hour

// epochsPerGeneration is the size of the range of epoch numbers that each generation of a cluster uses.
const epochsPerGeneration = 1_000_000_000_000

// startOfGap returns the time from which the daemon is assumed to have missed a node's crash, if an epoch follows a
// gap. It does not look back over a graceful reboot, because Slurm may have set the node DOWN for that.
func (r removals) startOfGap(name string, e *publish.EventDocument) time.Time {
	start, before := e.At.Add(-min(time.Duration(e.AtNS), restartTimeMax)), r[name]
	switch {
	case before.back.After(start) && before.isGraceful(name):
		return e.At
	case before.earliest.After(start):
		return before.earliest
	}
	return start
}

// addRestart records the restart before an epoch as the removal of every node that was in the view.
func (r removals) addRestart(e *publish.EventDocument) {
	restart := &publish.EventDocument{At: e.At, To: e.To, Why: "the cluster restarted"}
	for name, out := range r {
		if !out.back.IsZero() {
			r[name] = removal{restart, r.startOfGap(name, e), e.At}
		}
	}
	r[otherNodes] = removal{restart, r.startOfGap(otherNodes, e), e.At}
}

// collectRemovals returns the removals in a daemon's events. No epoch records the crashes that stop a cluster, so a
// restart counts as the removal of every node that was not out of the view already.
func collectRemovals(events []publish.EventDocument) removals {
	r := removals{}
	var previous *publish.EventDocument
	for i := range events {
		e := &events[i]
		if !isEpoch(e) {
			continue
		}
		if followsRestart(e, previous) {
			r.addRestart(e)
		}
		r.add(e)
		previous = e
	}
	return r
}

// followsRestart reports whether the cluster may have restarted just before an epoch. previous is nil for the oldest
// epoch in the events. They begin with the host's boot, but the joins of a large site soon displace the first ones.
func followsRestart(e, previous *publish.EventDocument) bool {
	if previous != nil {
		return e.Instance != previous.Instance
	}
	hasRestarted, isFirstView := e.Instance > 1 || e.To > epochsPerGeneration, e.From%epochsPerGeneration == 0
	return hasRestarted && (isFirstView || time.Duration(e.AtNS) < restartTimeMax)
}

// last returns the last removal of a node, or the zero value if none is known.
func (r removals) last(name string) removal { return cmp.Or(r[name], r[otherNodes]) }

func (r removals) add(e *publish.EventDocument) {
	if !isEpoch(e) {
		return
	}
	for _, name := range e.Removed {
		earliest := e.At
		if e.To/epochsPerGeneration != e.From/epochsPerGeneration { // The cluster has re-formed.
			earliest = r.startOfGap(name, e)
		}
		r[name] = removal{EventDocument: e, earliest: earliest}
	}
	for _, name := range e.Joined { // An epoch that replaces a node's incarnation lists the node twice.
		if out := r.last(name); out.EventDocument != nil {
			out.back = e.At
			r[name] = out
		}
	}
}

// of returns the event that removed a node. It returns nil if there is none or if the node has rejoined.
func (r removals) of(name string) *publish.EventDocument {
	if out := r[name]; out.back.IsZero() {
		return out.EventDocument
	}
	return nil
}

func (r removals) includeAll(nodes []string) bool {
	return !slices.ContainsFunc(nodes, func(name string) bool { return r.of(name) == nil })
}

// explainsDown reports whether Slurm set a node DOWN because of a crash that Rollcall knows of and from which the node
// has returned. A graceful departure is not a crash.
func (r removals) explainsDown(j *JudgedNode) bool {
	out := r.last(j.Member)
	if out.back.IsZero() || out.isGraceful(j.Member) {
		return false
	}
	return !j.Set.Before(out.earliest.Truncate(time.Second)) && (parseSlurmCause(j.Reason) == unexpectedReboot || !j.Set.After(out.back))
}

// awaitRemovals briefly waits until the daemon has recorded the removal of the given nodes. Removals that it has not
// recorded by then are missing from the result.
func awaitRemovals(ctx context.Context, client *publish.Client, nodes []string) removals {
	following, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	r := removals{}
	for e, err := range client.Follow(following, 0) {
		if err != nil {
			break
		}
		if r.add(e); r.includeAll(nodes) {
			break
		}
	}
	// In a cluster of several groups, the daemon fetches the reasons only for a query, not for a stream of events.
	if all := fetchRemovals(ctx, client); all != nil {
		return all
	}
	return r
}

// fetchRemovals returns the removals that the daemon has recorded, or nil if it does not answer.
func fetchRemovals(ctx context.Context, client *publish.Client) removals {
	ctx, cancel := context.WithTimeout(ctx, explainTimeout)
	defer cancel()
	events, err := client.Events(ctx, 0)
	if err != nil {
		return nil
	}
	return collectRemovals(events)
}

// reasonFor returns the reason for setting a node DOWN. All nodes that one epoch removed get the same reason. If the
// daemon has no record of the removal, the reason names the current view.
func (r removals) reasonFor(j *JudgedNode, d *publish.Document) reason {
	if j.reboot != 0 {
		return reason{cause: "rebooted", epoch: j.reboot, at: d.At}
	}
	if e := r.of(j.Member); e != nil {
		return reasonOf(e)
	}
	return reason{epoch: d.Epoch, at: d.At}
}

// reasonOf returns the reason for the nodes that an event removed.
func reasonOf(e *publish.EventDocument) reason {
	var causes []string
	for _, w := range e.Evidence {
		if !slices.Contains(causes, w.Why) {
			causes = append(causes, w.Why)
		}
	}
	return reason{cause: cmp.Or(strings.Join(causes, ", "), e.Why), epoch: e.To, at: e.At}
}
