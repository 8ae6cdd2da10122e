package slurm

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"rollcall/view"
	"rollcall/view/publish"
)

// Assessment holds the state of Slurm and of Rollcall at one moment, and the verdict for each node.
type Assessment struct {
	View      *publish.Document
	Nodes     []Judged
	Strangers []string // Strangers lists the Slurm nodes that match no Rollcall node.
	RateLimit RateLimit
	Warning   error // Warning is the error, if any, from reading the stored state of the rate limit.

	removed removals
}

// Assessor compares Slurm's nodes with Rollcall's view.
type Assessor struct {
	Client *publish.Client
	Limits Limits
	conf   conf

	histories histories
	recent    ledger
}

func (l *Assessor) init() {
	if l.histories == nil {
		l.histories, l.recent = histories{}, ledger{}
	}
}

// Assess queries Slurm and the daemon, and probes the slurmds on which a verdict depends. The view may change during
// the probes and require more of them, so Assess repeats until every verdict is final.
func (l *Assessor) Assess(ctx context.Context) (*Assessment, error) {
	nodes, err := l.conf.fetch(ctx)
	if err != nil {
		return nil, err
	}
	l.init()
	k := facts{answers: map[string]answer{}, histories: l.histories, recent: l.recent}
	if slices.ContainsFunc(nodes, func(n Node) bool { return n.downedBySlurm() }) {
		k.removed = fetchRemovals(ctx, l.Client)
	}
	if slices.ContainsFunc(nodes, func(n Node) bool { return n.abandoned() }) {
		k.machines = machinesOf(ctx, l.Client)
	}
	for {
		d, err := l.Client.View(ctx)
		if err != nil {
			return nil, err
		}
		l.histories.observe(d)
		warning := l.recent.load(ledgerPath(l.Limits, d.Cluster))
		l.recent.update(nodes, l.Limits.Within, time.Now())
		assessment := decide(nodes, d, k, l.Limits)
		open := slices.DeleteFunc(assessment.Of(Unprobed), func(j *Judged) bool { return j.ProbeErr != nil })
		if len(open) == 0 {
			l.histories.forgetReboots(assessment)
			assessment.Warning = warning
			return assessment, nil
		}
		k.gather(ctx, l.Client, open)
	}
}

// facts holds the inputs of a verdict other than the view and Slurm's nodes.
type facts struct {
	answers  map[string]answer // answers holds the results of probing slurmd, by Slurm node name.
	removed  removals
	machines map[string]bool // machines is the set of VM names.

	histories histories
	recent    ledger
}

// gather probes the slurmds of the given nodes, and fetches the reasons for those that were removed.
func (k *facts) gather(ctx context.Context, client *publish.Client, open []*Judged) {
	var gone []string
	for _, j := range open {
		if j.MemberState.Removed() {
			gone = append(gone, j.Member)
		}
	}
	var found sync.WaitGroup
	if len(gone) > 0 {
		found.Go(func() { k.removed = awaitRemovals(ctx, client, gone) })
	}
	maps.Copy(k.answers, probeAll(ctx, open))
	for _, j := range open {
		if h, a := k.histories[j.Member], k.answers[j.Name]; h != nil && a.err == nil {
			h.noteAnswer(a.answers, time.Now())
		}
	}
	found.Wait()
}

// decide judges all nodes. Without a valid view, every verdict is Fine.
func decide(nodes []Node, d *publish.Document, k facts, limits Limits) *Assessment {
	assessment := &Assessment{View: d, removed: k.removed}
	assessment.match(nodes, k.machines)
	grace, now := d.GracePeriod(), time.Now()
	if limits.GracePeriod != nil {
		grace = *limits.GracePeriod
	}
	for i := range assessment.Nodes {
		j := &assessment.Nodes[i]
		if h := k.histories[j.Member]; h != nil {
			h.apply(j, grace, now)
		}
		if j.Verdict = Fine; d.Valid {
			j.Verdict = j.judge(&k)
		}
		j.ProbeErr = k.answers[j.Name].err
	}
	assessment.RateLimit = hold(assessment.Nodes, k.recent, limits)
	return assessment
}

// Of returns the nodes that have the given verdict.
func (l *Assessment) Of(v Verdict) (list []*Judged) {
	for i := range l.Nodes {
		if l.Nodes[i].Verdict == v {
			list = append(list, &l.Nodes[i])
		}
	}
	return list
}

// outdatedBy reports whether a later view may change a verdict. That is the case if a node was newly removed, or if a
// node that was removed or set DOWN by Rollcall is up.
func (l *Assessment) outdatedBy(d *publish.Document) bool {
	previous, down := make(map[string]view.State, len(l.View.Members)), map[string]bool{}
	for i := range l.View.Members {
		previous[l.View.Members[i].Name] = l.View.Members[i].State
	}
	for _, j := range l.Of(Down) {
		down[j.Member] = true
	}
	return slices.ContainsFunc(d.Members, func(m publish.Member) bool {
		return m.State.Removed() && !previous[m.Name].Removed() || isUp(m.State) && (previous[m.Name].Removed() || down[m.Name])
	})
}

// updates returns the Slurm updates that carry out the verdicts, one for each reason. Nodes that the same epoch removed
// share a reason. confirmed is true if an operator overrode the rate limit. A draining node keeps the reason that the
// administrator gave.
func (l *Assessment) updates(confirmed bool) []*update {
	var list []*update
	add := func(state, reason string, j *Judged) {
		i := slices.IndexFunc(list, func(u *update) bool { return u.state == state && u.reason == reason })
		if i < 0 {
			i, list = len(list), append(list, &update{state: state, reason: reason, limited: state == "DOWN" && !confirmed})
		}
		list[i].nodes = append(list[i].nodes, j.Name)
	}
	for _, j := range l.Of(SetDown) {
		if j.drainingWithReason() {
			add("DOWN", j.Reason, j)
		} else {
			r := l.removed.reasonFor(j, l.View)
			r.confirmed = confirmed
			add("DOWN", r.String(), j)
		}
	}
	for _, j := range l.Of(Resume) {
		if j.downedByRollcall() || j.AbandonedVM {
			add("RESUME", "", j)
		} else {
			// Replace Slurm's own reason. Some versions would show it again, with its old time, after the next crash.
			add("RESUME", reasonOf(l.removed[j.Member].EventDocument).String(), j)
		}
	}
	return list
}

func namesOf(nodes []*Judged) []string {
	list := make([]string, len(nodes))
	for i, j := range nodes {
		list[i] = j.Name
	}
	return list
}
