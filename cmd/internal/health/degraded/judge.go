package degraded

import (
	"cmp"
	"slices"
	"time"

	"rollcall/view"
)

// tentativeDelay is how long a finding waits if claims that are still under way could explain it differently. A dead
// bond member first looks like a few cut paths, and a fault of the fabric like that of one switch.
const tentativeDelay = 6 * time.Second

// doubtfulDelay replaces tentativeDelay if many claims are under way, which may have to cross the lossy paths.
const doubtfulDelay = 3 * tentativeDelay

// blockedLinger is how long a group counts as blocked after the last appeal against its leader. It covers the time
// until the next decision, and until a successor has sent its first summary.
const blockedLinger = ScreenInterval + takeoverDelay + 2*changeGap

// candidate is a finding that the claims support.
type candidate struct {
	Finding
	ends      [2]view.Identity // ends are the ends of an affected path, as far as the scope determines them.
	tentative bool             // tentative is true if the candidate must last for tentativeDelay.
	doubtful  bool             // doubtful is true if it must last for doubtfulDelay.
	scattered bool             // scattered is true if the candidate relies on claims that a scattered fault explains.
	own       bool             // own is true if the node failed its check long before the other nodes.
	appeared  time.Time        // appeared is the time since which the claims have supported the candidate.
	notBefore time.Time        // notBefore is the time at which the claims of a wider finding have expired.
}

// isDelayed reports whether c has yet to last for its delay.
func (c *candidate) isDelayed(now time.Time) bool {
	age := now.Sub(c.appeared)
	return c.tentative && age < tentativeDelay || c.doubtful && age < doubtfulDelay
}

// judge decides on findings. It keeps only the times before which findings may not be named or withdrawn.
type judge struct {
	candidates  []candidate
	blockedAt   map[uint16]time.Time // blockedAt is the last time at which an appeal accused each group's leader.
	began       time.Time            // began is the time of the first decision.
	checkPeriod time.Duration
}

// decide returns the findings that the summaries support. A finding of the standing verdict needs less support than a
// new one, because most nodes stop testing once it is named.
func (j *judge) decide(now time.Time, r *roster, summaries []*Message, standing *Verdict) Verdict {
	candidates := hostCandidates(r, summaries)
	for i := range candidates {
		c := &candidates[i]
		c.BlocksReports = c.Code == CodeNoTCP && c.Scope == ScopeNode && r.leads(c.Nodes[0])
	}
	for rail := range RailsMax {
		candidates = append(candidates, newEvidence(r, rail, summaries, standing).candidates()...)
	}
	candidates = append(candidates, j.unreported(now, r, summaries, standing)...)
	for i := range candidates {
		c := &candidates[i]
		c.own = c.Rail == NoRail && c.Scope == ScopeNode && standing.predatesShared(c.Finding, now, j.checkPeriod)
	}
	candidates = append(candidates, hiddenLinks(r, standing)...)
	slices.SortStableFunc(candidates, func(a, b candidate) int { return Compare(a.Finding, b.Finding) })
	candidates = slices.CompactFunc(candidates, func(a, b candidate) bool { return Compare(a.Finding, b.Finding) == 0 })
	var v Verdict
	var delayed []Finding // delayed lists the wide candidates that may soon explain narrower ones.
	for i := range candidates {
		c := &candidates[i]
		c.appeared, c.Since = now, now.UTC()
		if old := j.previous(c); old != nil {
			c.appeared, c.notBefore = old.appeared, old.notBefore
		}
		if c.scattered || slices.ContainsFunc(v.Findings, c.isExplainedBy) {
			// When the wider fault ends, its claims expire one by one. The last of them must not be named as a new fault.
			c.notBefore = now.Add(claimLife + 2*ScreenInterval)
			continue
		}
		if f := standing.find(c.Finding); f != nil {
			c.Since = f.Since
		} else if c.isDelayed(now) || now.Before(c.notBefore) || slices.ContainsFunc(delayed, c.isExplainedBy) {
			if c.isDelayed(now) && c.isWide() {
				delayed = append(delayed, c.Finding)
			}
			continue
		}
		if len(v.Findings) < FindingsMax {
			v.Findings = append(v.Findings, c.Finding)
		} else {
			v.Omitted++
		}
	}
	for _, s := range summaries {
		v.Omitted = min(v.Omitted+s.Omitted, countMax)
	}
	j.candidates = candidates
	return v
}

// noteAppeals updates blockedAt. Unless the leader is named, its summary outweighs an appeal, because the fault may be
// that of the one witness (D2).
func (j *judge) noteAppeals(now time.Time, r *roster, appeals []received, summaries []*Message, standing *Verdict) {
	for _, e := range appeals {
		g := r.group(e.Group)
		if g == nil || !slices.Contains(e.NoTCP, g.Leader) {
			continue
		}
		if !hasSummary(summaries, g.Number) || standing.find(hostFinding(g.Leader, tcpCheck)) != nil {
			j.blockedAt[g.Number] = now
		}
	}
}

func hasSummary(summaries []*Message, group uint16) bool {
	return slices.ContainsFunc(summaries, func(s *Message) bool { return s.Group == group })
}

// unreported returns the standing findings about the groups whose reports are missing, because nothing shows that
// their faults have ended (D4). Either an appeal accuses the group's leader, or a new root still awaits the group's
// first summary. A lasting finding awaits a summary without a time limit. Only appeals keep a leader's lack of TCP.
func (j *judge) unreported(now time.Time, r *roster, summaries []*Message, standing *Verdict) (candidates []candidate) {
	for _, g := range r.Groups {
		isMissing := !hasSummary(summaries, g.Number)
		keepsAll := isMissing && now.Sub(j.began) < messageLife || now.Sub(j.blockedAt[g.Number]) <= blockedLinger
		for _, f := range standing.Findings {
			if !keepsAll && !(isMissing && f.Lasting) {
				continue
			}
			isKept := slices.Contains(f.Groups, g.Number)
			if f.Scope == ScopeNode && !f.BlocksReports {
				_, isKept = r.member(g.Number, f.Nodes[0])
			}
			var ends [2]view.Identity
			if f.Scope == ScopeGroups {
				ends[0].Group, ends[1].Group = f.Groups[0], f.Groups[1]
			} else if f.Scope == ScopePair {
				a, hasA := r.search(f.Nodes[0])
				b, hasB := r.search(f.Nodes[1])
				ends, isKept = [2]view.Identity{a, b}, hasA && hasB && (a.Group == g.Number || b.Group == g.Number)
			}
			if isKept {
				candidates = append(candidates, candidate{Finding: f, ends: ends})
			}
		}
	}
	return candidates
}

// hiddenLinks returns the standing findings about links that a later, wide loss keeps the nodes from testing. They last
// as long as the wide finding, because nothing can show that the link was repaired.
func hiddenLinks(r *roster, standing *Verdict) (candidates []candidate) {
	for _, wide := range standing.Findings {
		if !wide.isWide() || wide.Rail == NoRail {
			continue
		}
		for _, f := range standing.Findings {
			if f.Scope != ScopeNode || f.Rail != wide.Rail || wide.Since.Sub(f.Since) <= claimLife {
				continue
			}
			if node, ok := r.search(f.Nodes[0]); ok && wide.covers(f.Rail, node, node) {
				candidates = append(candidates, candidate{Finding: f})
			}
		}
	}
	return candidates
}

// previous returns the candidate of the previous decision that is about the same fault as c, or nil.
func (j *judge) previous(c *candidate) *candidate {
	if i, ok := slices.BinarySearchFunc(j.candidates, c, func(a candidate, b *candidate) int { return Compare(a.Finding, b.Finding) }); ok {
		return &j.candidates[i]
	}
	return nil
}

// isWaiting reports whether a tentative candidate may soon become a finding.
func (j *judge) isWaiting(now time.Time) bool {
	return slices.ContainsFunc(j.candidates, func(c candidate) bool { return c.isDelayed(now) })
}

// isExplainedBy reports whether f, which is wider than c, accounts for the same loss or the same failed check.
func (c *candidate) isExplainedBy(f Finding) bool {
	switch {
	case c.Rail != f.Rail || c.Scope == f.Scope:
		return false
	case c.Rail == NoRail:
		return f.Scope == ScopeCluster && f.Check == c.Check && (c.Scope != ScopeNode || !c.own && isSameFailure(c.Symptom, f.Symptom))
	case c.isPath():
		return f.covers(c.Rail, c.ends[0], c.ends[1])
	case c.Scope == ScopeNode:
		return false // The accusers have shown that the node loses far more than its neighbors.
	}
	return f.Scope == ScopeCluster && !(f.BetweenGroups && c.Scope == ScopeGroup) || f.Scope == ScopeGroup && f.Groups[0] == c.Groups[0]
}

// newCandidate returns a candidate with the symptom of the claims, of which there must be at least one.
func newCandidate(f Finding, claims ...[]claim) candidate {
	c := merge(slices.Concat(claims...))
	f.Symptom, f.Reporters = c.Symptom, c.Count
	return candidate{Finding: f}
}

// hostCandidates returns the faults of hosts. A check that fails in most groups, such as that of a shared file system,
// is one fault of the cluster.
func hostCandidates(r *roster, summaries []*Message) (candidates []candidate) {
	var groupWide []claim
	for _, s := range summaries {
		for _, c := range s.Claims {
			if c.Extent == extentHost && c.Node != "" {
				candidates = append(candidates, newCandidate(Finding{Scope: ScopeNode, Nodes: []string{c.Node}}, []claim{c}))
			} else if c.Extent == extentHost {
				candidates = append(candidates, newCandidate(Finding{Scope: ScopeGroup, Groups: []uint16{s.Group}}, []claim{c}))
				groupWide = append(groupWide, c)
			}
		}
	}
	slices.SortStableFunc(groupWide, func(a, b claim) int { return cmp.Compare(a.Check, b.Check) })
	for _, same := range runs(groupWide, func(a, b claim) bool { return a.Check == b.Check }) {
		if len(same) > 1 && 2*len(same) > len(r.Groups) {
			c := newCandidate(Finding{Scope: ScopeCluster}, same)
			c.Failing = "" // The list covers only one group.
			candidates = append(candidates, c)
		}
	}
	return candidates
}
