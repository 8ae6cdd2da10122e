package degraded

import (
	"cmp"
	"slices"

	"rollcall/view"
)

// scatterMin is the number of lossy paths without a common node that have one shared cause. A switch that chooses the
// member of a bond or an ECMP route by addresses alone sends all flows of a pair of nodes the same way. If that member
// is dead, each node sees only a few cut peers, and only the root can see the extent of the fault.
const scatterMin = 4

// scatterDetail is the Detail of each finding about a scattered fault, by which a new root also recognizes it.
const scatterDetail = "that is the loss between some pairs of nodes, and other pairs lose nothing"

// lossyPath is a path with the claims of one or both of its ends.
type lossyPath struct {
	ends   [2]view.Identity
	claims []claim
}

// lossyPaths returns the paths whose two ends accuse each other, with their ends in the order of their names, and the
// paths of all other accusations.
func (e *evidence) lossyPaths() (mutual, oneSided []lossyPath) {
	for _, n := range e.nodes {
		for _, a := range n.accusers {
			ends := [2]view.Identity{n.node, a.accuser()}
			if back := e.accusationBy(n, a.Node); back == nil {
				oneSided = append(oneSided, lossyPath{ends, []claim{a.claim}})
			} else if n.node.Name < a.Node {
				mutual = append(mutual, lossyPath{ends, []claim{a.claim, back.claim}})
			}
		}
	}
	return mutual, oneSided
}

// withoutDegraded returns the paths that do not end at a degraded node.
func (e *evidence) withoutDegraded(paths []lossyPath) []lossyPath {
	return slices.DeleteFunc(slices.Clone(paths), func(p lossyPath) bool {
		return e.stands(nodeFinding(p.ends[0].Name)) || e.stands(nodeFinding(p.ends[1].Name))
	})
}

// newScatteredFaults blames the smallest parts that contain many of the paths.
func newScatteredFaults(paths []lossyPath) (found []candidate) {
	var within, between []lossyPath
	for _, p := range paths {
		if p.ends[0].Group == p.ends[1].Group {
			within = append(within, p)
		} else {
			between = append(between, p)
		}
	}
	slices.SortStableFunc(within, func(a, b lossyPath) int { return cmp.Compare(a.ends[0].Group, b.ends[0].Group) })
	for _, same := range runs(within, func(a, b lossyPath) bool { return a.ends[0].Group == b.ends[0].Group }) {
		found = append(found, scattered(Finding{Scope: ScopeGroup, Groups: []uint16{same[0].ends[0].Group}}, same, scatterMin)...)
	}
	return append(found, scattered(commonPart(between), between, scatterMin)...)
}

// lastingScatteredFaults returns the standing findings about scattered faults that the paths still support. Only the
// sentinels keep testing, so one end's claim about a path suffices.
func (e *evidence) lastingScatteredFaults(paths []lossyPath) (found []candidate) {
	for _, f := range e.standing.Findings {
		if f.Detail == scatterDetail && f.Rail == e.rail {
			covered := slices.DeleteFunc(slices.Clone(paths), func(p lossyPath) bool { return !f.covers(e.rail, p.ends[0], p.ends[1]) })
			found = append(found, scattered(f, covered, scatterMin/2)...)
		}
	}
	return found
}

// commonPart returns the part that at least 7 of 8 paths between groups have in common. The others may be unrelated.
func commonPart(paths []lossyPath) Finding {
	var ends, groups []uint16
	for _, p := range paths {
		ends = append(ends, p.ends[0].Group, p.ends[1].Group)
	}
	slices.Sort(ends)
	for _, same := range runs(ends, func(a, b uint16) bool { return a == b }) {
		if 8*len(same) >= 7*len(paths) {
			groups = append(groups, same[0])
		}
	}
	switch len(groups) {
	case 0:
		return Finding{Scope: ScopeCluster, BetweenGroups: true}
	case 1:
		return Finding{Scope: ScopeUplink, Groups: groups}
	default:
		return Finding{Scope: ScopeGroups, Groups: groups}
	}
}

// scattered returns a candidate for f if enough of the paths have no node in common.
func scattered(f Finding, paths []lossyPath, enough int) []candidate {
	used := map[string]bool{}
	var claims []claim
	for _, p := range paths {
		if a, b := p.ends[0].Name, p.ends[1].Name; !used[a] && !used[b] {
			used[a], used[b], claims = true, true, append(claims, p.claims...)
		}
	}
	if len(used) < 2*enough {
		return nil
	}
	c := newCandidate(f, claims)
	if c.Code == CodeUnreachable {
		c.Code = CodeFlows
	}
	c.Detail, c.tentative = scatterDetail, true
	if f.Scope == ScopeGroups {
		c.ends = [2]view.Identity{{Group: f.Groups[0]}, {Group: f.Groups[1]}}
	}
	return []candidate{c}
}

// mayBeScattered reports whether so many members of g are accused that the claims under way may show a scattered fault.
func (e *evidence) mayBeScattered(g *groupEvidence) bool {
	accused := 0
	for _, n := range g.nodes {
		if len(n.accusers) > 0 && len(n.all) == 0 && !e.stands(nodeFinding(n.node.Name)) {
			accused++
		}
	}
	return accused >= scatterMin
}

// mayBeScatteredBetweenGroups reports whether so many nodes have yet to confirm an accusation from another group that
// the claims under way may show a scattered fault.
func (e *evidence) mayBeScatteredBetweenGroups() bool {
	accused := 0
	for _, n := range e.nodes {
		isOpen := func(a accusation) bool { return a.from != n.node.Group && e.accusationBy(n, a.Node) == nil }
		if len(n.all)+len(n.remote) == 0 && !e.stands(nodeFinding(n.node.Name)) && slices.ContainsFunc(e.unexplainedAccusers(n), isOpen) {
			accused++
		}
	}
	return accused >= 2*scatterMin
}
