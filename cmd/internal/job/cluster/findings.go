package cluster

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/job/policy"
	"rollcall/view/publish"
)

// findingsInterval is the time between two requests for the cluster's findings. It also limits each request.
const findingsInterval = 5 * time.Second

// hostFindingDelay is how long a finding about a host check must last before the job avoids its node. With the default
// settings, every node runs each check again within that time. A fault of a shared file server has then either ended or
// become a finding about most nodes, and a restart would help in neither case.
const hostFindingDelay = 90 * time.Second

// concern is a finding that names some of the job's nodes, their groups or the whole network. A finding that blames
// several nodes becomes one concern for each, so that a change of its list is not reported for the other nodes.
type concern struct {
	publish.Finding
	// sides lists sets of the job's nodes. The finding concerns a plan that uses a node of each set.
	sides [][]int
}

func (c concern) affects(p *policy.Plan) bool {
	isUsed := func(i int) bool { _, found := slices.BinarySearch(p.Nodes, i); return found }
	return !slices.ContainsFunc(c.sides, func(side []int) bool { return !slices.ContainsFunc(side, isUsed) })
}

func compareConcerns(a, b concern) int { return a.Compare(b.Finding) }

func isAmong(c concern, sorted []concern) bool {
	_, found := slices.BinarySearchFunc(sorted, c, compareConcerns)
	return found
}

// findConcerns returns the sorted concerns of a job. The argument nodes maps a node's name to its index, and groups
// maps a group's number to the job's nodes in that group.
func findConcerns(findings []publish.Finding, nodes map[string]int, groups map[uint16][]int) (concerns []concern) {
	for _, f := range findings {
		if f.Acknowledged != nil {
			continue
		}
		whole := concern{Finding: f}
		for _, group := range f.GroupIDs {
			whole.sides = append(whole.sides, groups[group])
		}
		for _, name := range f.Nodes {
			i, isListed := nodes[name]
			switch {
			case !isListed:
				whole.sides = append(whole.sides, nil)
			case f.Scope == publish.ScopeNode:
				single := concern{f, [][]int{{i}}}
				single.Nodes = []string{name}
				concerns = append(concerns, single)
			default:
				whole.sides = append(whole.sides, []int{i})
			}
		}
		if f.Scope != publish.ScopeNode {
			concerns = append(concerns, whole)
		}
	}
	slices.SortFunc(concerns, compareConcerns)
	return concerns
}

// jobFindings is one answer of the daemon.
type jobFindings struct {
	concerns  []concern
	isPartial bool // isPartial is true if the daemon has omitted findings.
}

// mayHide reports whether a fault can persist although it is not listed. The cluster omits findings beyond a limit, and
// replaces those about many nodes with one about their group or the whole network.
func (f *jobFindings) mayHide(old concern) bool {
	return f.isPartial || old.Scope == publish.ScopeNode && slices.ContainsFunc(f.concerns, func(c concern) bool {
		isWider := c.Scope == publish.ScopeFabric || c.Scope == publish.ScopeGroup
		return isWider && c.affects(&policy.Plan{Nodes: old.sides[0]})
	})
}

// FindingsWatch reports the findings that concern a job, and lists the job's degraded nodes. Only Poll may run
// outside the event loop's goroutine.
type FindingsWatch struct {
	isWanted atomic.Bool // isWanted is true while the wrapper reports findings or acts on them.
	last     jobFindings // last is the daemon's last answer that had current findings.
	Degraded []int       // Degraded is policy.Input.Degraded. It is empty while the findings are unknown.
	reported []concern   // reported lists the concerns that were logged and have not cleared, in sorted order.
}

// Want makes Poll ask the daemon if isWanted is true, or while a reported concern has not cleared.
func (w *FindingsWatch) Want(isWanted bool) { w.isWanted.Store(isWanted || len(w.reported) > 0) }

// Poll updates the concerns until ctx is done. It holds no connection in between. The function post must run its
// argument in the event loop's goroutine.
func (w *FindingsWatch) Poll(ctx context.Context, c *Cluster, post func(update func())) {
	for wait := findingsInterval / 5; interruptible.Sleep(ctx, wait); wait = findingsInterval {
		if w.isWanted.Load() {
			answer := c.readFindings(ctx)
			post(func() { w.update(answer) })
		}
	}
}

// update stores an answer of the daemon. The answer nil clears nothing, but it causes no restart either.
func (w *FindingsWatch) update(answer *jobFindings) {
	w.Degraded = nil
	if answer == nil {
		return
	}
	w.last = *answer
	for _, c := range answer.concerns {
		if c.Scope == publish.ScopeNode && (c.Check == "" || time.Since(c.Since) >= hostFindingDelay) {
			w.Degraded = append(w.Degraded, c.sides[0][0])
		}
	}
	slices.Sort(w.Degraded)
}

// Report returns the messages about the concerns that have cleared. If speaks is true, it adds those about the concerns
// that newly affect the plan.
func (w *FindingsWatch) Report(p *policy.Plan, speaks bool) (messages []string) {
	var kept, added, cleared []concern
	for _, c := range w.reported {
		if isAmong(c, w.last.concerns) || w.last.mayHide(c) {
			kept = append(kept, c)
		} else {
			cleared = append(cleared, c)
		}
	}
	for _, c := range w.last.concerns {
		if speaks && !isAmong(c, w.reported) && c.affects(p) {
			added = append(added, c)
		}
	}
	w.reported = append(kept, added...)
	slices.SortFunc(w.reported, compareConcerns)
	for _, f := range merge(cleared) {
		messages = append(messages, "cleared: "+f.String())
	}
	for _, f := range merge(added) {
		messages = append(messages, "warning: "+f.Label()+": "+f.String()+"; this can slow or stop the job; rollcall findings shows the evidence")
	}
	return messages
}

// merge joins the concerns about single nodes that have the same symptom.
func merge(concerns []concern) (findings []publish.Finding) {
	for _, c := range concerns {
		isAlike := func(f publish.Finding) bool { return f.Scope == publish.ScopeNode && f.Symptom() == c.Symptom() }
		if k := slices.IndexFunc(findings, isAlike); k >= 0 && c.Scope == publish.ScopeNode {
			findings[k].Nodes = append(slices.Clip(findings[k].Nodes), c.Nodes...)
		} else {
			findings = append(findings, c.Finding)
		}
	}
	return findings
}

// readFindings asks the daemon for the findings. It returns nil if the daemon does not answer or has no current ones.
// It may run concurrently with Observe.
func (c *Cluster) readFindings(ctx context.Context) *jobFindings {
	ctx, cancel := context.WithTimeout(ctx, findingsInterval)
	defer cancel()
	d, err := retryBusy(ctx, c.client.Findings)
	v := c.reader.View()
	if err != nil || d.Findings == nil || !d.Valid || v == nil {
		return nil
	}
	groups := map[uint16][]int{}
	if len(d.Findings) > 0 {
		for _, m := range v.Members {
			if i, listed := c.index[m.Name]; listed {
				groups[m.Group] = append(groups[m.Group], i)
			}
		}
	}
	return &jobFindings{concerns: findConcerns(d.Findings, c.index, groups), isPartial: d.Omitted > 0}
}
