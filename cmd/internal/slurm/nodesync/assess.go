package nodesync

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	jobslurm "rollcall/cmd/internal/job/slurm"
	"rollcall/view"
	"rollcall/view/publish"
)

// Assessment holds the state of Slurm and of Rollcall at one moment, and the verdict for each node.
type Assessment struct {
	View      *publish.Document
	Nodes     []JudgedNode
	Unmatched []string // Unmatched lists the Slurm nodes that match no Rollcall node.
	RateLimit RateLimit
	Warning   error // Warning is the error, if any, from reading the stored state of the rate limit.
	JobsErr   error // JobsErr says why the jobs on the lost nodes could not be listed.

	removed   removals
	occupants []*jobslurm.Occupant // occupants lists the jobs on the lost nodes, unless those jobs may be ended.
	isStale   bool                 // isStale is true if an update was withdrawn, because its node has changed since the assessment.
}

// Assessor compares Slurm's nodes with Rollcall's view.
type Assessor struct {
	Client *publish.Client
	Limits Limits
	conf   conf

	histories histories
	recent    ledger
	occupants jobslurm.Occupants
}

func (as *Assessor) init() {
	if as.histories == nil {
		as.histories, as.recent = histories{}, ledger{}
	}
}

// Assess queries Slurm and the daemon, probes the slurmds on which a verdict depends, and lists the jobs of lost nodes.
// The view may change in the meantime and require more of that, so Assess repeats until every verdict is final.
func (as *Assessor) Assess(ctx context.Context) (*Assessment, error) {
	nodes, err := as.conf.fetch(ctx)
	if err != nil {
		return nil, err
	}
	as.init()
	known := facts{answers: map[string]probeResult{}, histories: as.histories, recent: as.recent}
	if slices.ContainsFunc(nodes, func(n Node) bool { return n.downedBySlurm() }) {
		known.removed, _ = fetchRemovals(ctx, as.Client) // Without events, no crash explains why a node is DOWN.
	}
	if slices.ContainsFunc(nodes, func(n Node) bool { return n.abandoned() }) {
		known.vms = fetchVMNames(ctx, as.Client)
	}
	for {
		d, err := as.Client.View(ctx)
		if err != nil {
			return nil, err
		}
		as.histories.observe(d)
		warning := as.recent.load(ledgerPath(as.Limits, d.Cluster))
		as.recent.update(nodes, as.Limits.Window, time.Now())
		assessment := decide(nodes, d, known, as.Limits)
		unprobed := slices.DeleteFunc(assessment.WithVerdict(Unprobed), func(j *JudgedNode) bool { return j.ProbeErr != nil })
		if len(unprobed) > 0 {
			known.gather(ctx, as.Client, unprobed)
			continue
		}
		if known.listJobs(ctx, &as.occupants, assessment) {
			continue
		}
		if known.uses == nil { // The next loss is a new one, even for the same job and node.
			as.occupants = jobslurm.Occupants{}
		}
		as.histories.forgetReboots(assessment)
		assessment.Warning = warning
		return assessment, nil
	}
}

// facts holds the inputs of a verdict other than the view and Slurm's nodes.
type facts struct {
	answers map[string]probeResult // answers holds the results of probing slurmd, by Slurm node name.
	removed removals
	vms     map[string]bool // vms is the set of VM names.

	uses      map[string]nodeUse // uses has an entry for each lost node about whose jobs Slurm was asked.
	occupants []*jobslurm.Occupant
	jobsErr   error

	histories histories
	recent    ledger
}

// gather probes the slurmds of the given nodes, fetches the reasons for those that were removed, and queries the
// daemons of those whose drains are due to end.
func (f *facts) gather(ctx context.Context, client *publish.Client, unprobed []*JudgedNode) {
	var gone []string
	for _, j := range unprobed {
		if j.MemberState.Removed() && !j.downedByRollcall() {
			gone = append(gone, j.Member)
		}
	}
	var found sync.WaitGroup
	if len(gone) > 0 {
		found.Go(func() { f.removed = awaitRemovals(ctx, client, gone) })
	}
	maps.Copy(f.answers, probeAll(ctx, unprobed))
	for _, j := range unprobed {
		if h, a := f.histories[j.Member], f.answers[j.Name]; h != nil && a.err == nil {
			h.noteAnswer(a.answers, time.Now())
		}
	}
	f.verifyDaemons(ctx, client, unprobed)
	found.Wait()
}

// decide judges all nodes. Without a valid view, every verdict is Fine.
func decide(nodes []Node, d *publish.Document, known facts, limits Limits) *Assessment {
	assessment := &Assessment{View: d, removed: known.removed, occupants: known.occupants, JobsErr: known.jobsErr}
	assessment.match(nodes, known.vms)
	grace, now := d.GracePeriod(), time.Now()
	crashes := newCrashFinder(&known.removed, d)
	for i := range assessment.Nodes {
		j := &assessment.Nodes[i]
		var last absence
		if h := known.histories[j.Member]; h != nil {
			j.planDrain(h, limits, now)
			h.apply(j, grace, limits.GracePeriod, now)
			last = h.lastAbsence
			if a, asked := known.answers[j.Name]; asked || !j.mayReturnAlone() {
				j.isBackAlone = h.noteReturn(j, a, now)
			}
		}
		if isUp(j.MemberState) && j.downedBySlurm() {
			j.crash = crashes.find(j, last)
		}
		if j.Verdict = Fine; d.Valid {
			j.Verdict = j.judge(&known)
		}
		j.ProbeErr, j.slurmdAnswers = known.answers[j.Name].err, known.answers[j.Name].answers
	}
	assessment.RateLimit = applyRateLimit(assessment.Nodes, known.recent, limits)
	return assessment
}

// WithVerdict returns the nodes that have the given verdict.
func (as *Assessment) WithVerdict(v Verdict) (list []*JudgedNode) {
	for i := range as.Nodes {
		if as.Nodes[i].Verdict == v {
			list = append(list, &as.Nodes[i])
		}
	}
	return list
}

// outdatedBy reports whether a later view may change a verdict. That is the case if a node was newly removed, if a
// node that was removed or set DOWN by Rollcall is up, or if other nodes are degraded.
func (as *Assessment) outdatedBy(d *publish.Document) bool {
	if !slices.Equal(publish.DegradedNodes(as.View.Findings), publish.DegradedNodes(d.Findings)) {
		return true
	}
	previous, down := make(map[string]view.State, len(as.View.Members)), map[string]bool{}
	for i := range as.View.Members {
		previous[as.View.Members[i].Name] = as.View.Members[i].State
	}
	for _, j := range as.WithVerdict(Down) {
		down[j.Member] = true
	}
	return slices.ContainsFunc(d.Members, func(m publish.Member) bool {
		return m.State.Removed() && !previous[m.Name].Removed() || isUp(m.State) && (previous[m.Name].Removed() || down[m.Name])
	})
}

// updates returns the Slurm updates that carry out the verdicts, one for each reason. Nodes that the same epoch removed
// share a reason. confirmed is true if an operator overrode the rate limit. A draining node keeps the reason that the
// administrator gave.
func (as *Assessment) updates(confirmed bool) []*update {
	var list []*update
	add := func(state, reason string, j *JudgedNode) {
		i := slices.IndexFunc(list, func(u *update) bool { return u.state == state && u.reason == reason })
		if i < 0 {
			isLimited := (j.Verdict == SetDown || j.Verdict == Drain) && !confirmed
			i, list = len(list), append(list, &update{state: state, reason: reason, limited: isLimited})
		}
		list[i].nodes = append(list[i].nodes, j.Name)
	}
	for i := range as.Nodes {
		switch j := &as.Nodes[i]; j.Verdict {
		case Busy: // NoResp would block the first step of each job on the node for minutes, even a step on other nodes.
			if !j.isCordoned() && j.flags()&draining == 0 && !j.keepsReason() {
				add(cordonState, as.removed.reasonFor(j, as.View).String(), j)
			}
		case Held: // Slurm starts no job on a node with this mark, and clears the mark when the node responds.
			if !j.isCordoned() && !j.isNotResponding() {
				add("NoResp", "", j)
			}
		case Fine, SlurmdAnswers, Degraded, HeldDrain:
			if j.isCordoned() && j.flags()&down == 0 && j.slurmdAnswers {
				add("RESUME", "", j)
			}
		}
	}
	for _, j := range as.WithVerdict(SetDown) {
		switch {
		case j.keepsReason():
			add("DOWN", j.Reason, j)
		case j.hasCordonState() && j.Reason == "": // With the service's own reason, the node would be resumed.
			add("DOWN", "failing for an unknown reason", j)
		default:
			r := as.removed.reasonFor(j, as.View)
			r.confirmed = confirmed
			add("DOWN", r.String(), j)
		}
	}
	for _, j := range as.WithVerdict(Drain) {
		add("DRAIN", drainReason(j.finding, confirmed), j)
	}
	for _, j := range as.WithVerdict(Resume) {
		if j.downedByRollcall() || j.drainedByRollcall() || j.AbandonedVM {
			add("RESUME", "", j)
		} else {
			// Replace Slurm's own reason. Some versions would show it again, with its old time, after the next crash.
			add("RESUME", reasonOf(j.crash).String(), j)
		}
	}
	return list
}

func namesOf(nodes []*JudgedNode) []string {
	list := make([]string, len(nodes))
	for i, j := range nodes {
		list[i] = j.Name
	}
	return list
}
