package nodesync

import (
	"context"
	"slices"
	"strings"
	"time"

	"rollcall/view"
	"rollcall/view/publish"
)

// observeHealth records since when isHealthy has held for the node.
func (h *history) observeHealth(m *publish.Member, d *publish.Document, now time.Time) {
	switch {
	case !isHealthy(m, d):
		h.healthySince = time.Time{}
	case h.healthySince.IsZero():
		h.healthySince = now
	}
}

// isHealthy reports whether a node certainly has no fault of its own. The absence of a finding proves nothing if the
// node cannot check itself, if the list is incomplete, if a leader blocks reports, or if a finding about most nodes has
// replaced the node's own. An acknowledged finding starts no drain, but it ends none either.
func isHealthy(m *publish.Member, d *publish.Document) bool {
	if m.Degraded != nil || m.State != view.Alive && m.State != view.Suspect || !d.Valid || d.Findings == nil || d.FindingsOmitted > 0 {
		return false
	}
	return !slices.ContainsFunc(d.Findings, func(f publish.Finding) bool {
		return f.BlocksReports || f.Scope == publish.ScopeFabric || f.Scope == publish.ScopeGroup && slices.Contains(f.GroupIDs, m.Group) ||
			f.Scope == publish.ScopeNode && slices.Contains(f.Nodes, m.Name)
	})
}

// verifyTimeout limits the query of all daemons, which itself gives up on a silent daemon after less than 5 s.
const verifyTimeout = 6 * time.Second

// verifyDaemons postpones the end of a drain unless the node's daemon answers. The findings of a stopped daemon expire,
// and the view shows only to the node's own group that it is stale. A daemon that is back needs time to check its host,
// so the delay then starts once more.
func (f *facts) verifyDaemons(ctx context.Context, client *publish.Client, probed []*JudgedNode) {
	due := slices.DeleteFunc(slices.Clone(probed), func(j *JudgedNode) bool { return !j.isResumeDue || !f.answers[j.Name].answers })
	if len(due) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	var views []publish.Verdict
	if d, err := client.Verify(ctx); err == nil {
		views = d.Views
	}
	for _, j := range due {
		h := f.histories[j.Member]
		isSilent := !slices.ContainsFunc(views, func(v publish.Verdict) bool { return slices.Contains(v.Nodes, j.Member) })
		if isSilent || h.isDaemonSilent {
			h.healthySince = time.Now()
		}
		h.isDaemonSilent = isSilent
	}
}

// planDrain decides whether it is time to drain the node, or to end a drain. Otherwise it sets when that time comes.
func (j *JudgedNode) planDrain(h *history, limits Limits, now time.Time) {
	switch {
	case j.outage || j.expected: // An operator is working on the node or its network.
	case j.finding != nil && limits.DrainDegraded:
		j.delayEnds = j.finding.Since.Add(limits.DrainDelay)
		j.isDrainDue = !now.Before(j.delayEnds)
	case j.drainedByRollcall() && !h.healthySince.IsZero():
		j.delayEnds = h.healthySince.Add(limits.ResumeDelay)
		j.isResumeDue = !now.Before(j.delayEnds)
	}
	if !now.Before(j.delayEnds) {
		j.delayEnds = time.Time{}
	}
}

// judgeDrain decides about a node that is neither to be set DOWN nor to be resumed.
func (j *JudgedNode) judgeDrain() Verdict {
	switch {
	case j.drainedByRollcall():
		return Drained
	case j.finding == nil:
		return Fine
	case j.flags()&^(schedulable|hasJobs) != 0: // A drain would replace the reason of an administrator or of Slurm.
		return OutOfUse
	case j.isDrainDue:
		return Drain
	}
	return Degraded
}

// drainedByRollcall reports whether Rollcall drained the node, and no administrator has changed its state or reason
// since. The node may also be DOWN, because a drained node keeps its reason when it crashes.
func (n *Node) drainedByRollcall() bool {
	if ours, _ := parseDrainReason(n.Reason); !ours {
		return false
	}
	words := strings.Split(n.State, "+")
	rest := Node{State: strings.Join(slices.DeleteFunc(words, func(word string) bool { return strings.TrimSuffix(word, "*") == "DRAIN" }), "+")}
	return rest.State != n.State && rest.flags()&^(schedulable|hasJobs|reserved|down|unfamiliar) == 0
}
