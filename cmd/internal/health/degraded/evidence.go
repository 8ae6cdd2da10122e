package degraded

import (
	"slices"

	"rollcall/view"
)

// evidence contains the claims of all groups about one rail. It blames a part only if the claims from both ends of the
// lossy paths agree, or if several independent nodes accuse the same node.
type evidence struct {
	roster   *roster
	rail     int
	standing *Verdict
	groups   []*groupEvidence
	nodes    []*nodeEvidence
	byGroup  map[uint16]*groupEvidence
	byNode   map[string]*nodeEvidence
	scatter  []candidate // scatter lists the parts that contain many lossy paths.
}

// groupEvidence contains the claims by and about one group.
type groupEvidence struct {
	number   uint16
	size     int
	most     []claim         // most is the merged claim that most members lose pings to all peers.
	far      []claim         // far is the merged claim that members lose pings to all other groups.
	accusers []accusation    // accusers are the claims of other groups that they lose pings to this one.
	nodes    []*nodeEvidence // nodes lists the members that have evidence.
}

// nodeEvidence contains the claims by and about one node.
type nodeEvidence struct {
	node     view.Identity
	all      []claim      // all is the node's claim that it loses pings to all peers.
	remote   []claim      // remote lists the node's claims that it loses pings to one or all other groups.
	accusers []accusation // accusers are the claims of other nodes that they lose pings to this one.
}

// accusation is a claim with the group from which it came.
type accusation struct {
	claim
	from uint16
}

// accuser returns the name and group of the node that makes the claim.
func (a *accusation) accuser() view.Identity { return view.Identity{Name: a.Node, Group: a.from} }

func newEvidence(r *roster, rail int, summaries []*Message, standing *Verdict) *evidence {
	e := &evidence{roster: r, rail: rail, standing: standing, byGroup: map[uint16]*groupEvidence{}, byNode: map[string]*nodeEvidence{}}
	for _, s := range summaries {
		for _, c := range s.Claims {
			if c.Rail == rail {
				e.add(s.Group, c)
			}
		}
	}
	return e
}

// add files a claim. It ignores claims about nodes and groups that are not in the view.
func (e *evidence) add(from uint16, c claim) {
	g := e.group(from)
	switch {
	case c.isRemote() && c.Node != "":
		if n := e.node(from, c.Node); n != nil {
			n.remote = append(n.remote, c)
		}
	case c.Extent == extentFar:
		g.far = append(g.far, c)
	case c.Extent == extentAll && c.Node == "":
		g.most = append(g.most, c)
	case c.Extent == extentAll:
		if n := e.node(from, c.Node); n != nil {
			n.all = append(n.all, c)
		}
	case c.Extent == extentPeer:
		if n := e.node(c.PeerGroup, c.Peer); n != nil {
			n.accusers = append(n.accusers, accusation{c, from})
		}
	case c.Extent == extentGroup && c.PeerGroup != from && e.roster.group(c.PeerGroup) != nil:
		other := e.group(c.PeerGroup)
		other.accusers = append(other.accusers, accusation{c, from})
	}
}

func (e *evidence) group(number uint16) *groupEvidence {
	if e.byGroup[number] == nil {
		e.byGroup[number] = &groupEvidence{number: number, size: len(e.roster.members(number))}
		e.groups = append(e.groups, e.byGroup[number])
	}
	return e.byGroup[number]
}

func (e *evidence) node(group uint16, name string) *nodeEvidence {
	if e.byNode[name] == nil {
		member, ok := e.roster.member(group, name)
		if !ok {
			return nil
		}
		n, g := &nodeEvidence{node: member}, e.group(group)
		e.byNode[name], e.nodes, g.nodes = n, append(e.nodes, n), append(g.nodes, n)
	}
	return e.byNode[name]
}

// stands reports whether f is in the standing verdict.
func (e *evidence) stands(f Finding) bool {
	f.Rail = e.rail
	return e.standing.find(f) != nil
}

func (e *evidence) candidates() []candidate {
	paths, oneSided := e.lossyPaths()
	unexplained := e.withoutDegraded(paths)
	e.scatter = append(newScatteredFaults(unexplained), e.lastingScatteredFaults(append(unexplained, e.withoutDegraded(oneSided)...))...)
	found := slices.Concat(e.scatter, e.fabric())
	for _, g := range e.groups {
		found = append(found, slices.Concat(e.groupSwitch(g), e.uplink(g), e.groupPaths(g))...)
	}
	for _, n := range e.nodes {
		found = append(found, slices.Concat(e.link(n), e.route(n))...)
	}
	for _, p := range paths {
		c := newCandidate(Finding{Scope: ScopePair, Nodes: []string{p.ends[0].Name, p.ends[1].Name}}, p.claims)
		c.ends, c.tentative = p.ends, true
		found = append(found, c)
	}
	return found
}

// inside returns the claims of members that they lose pings to all peers, except those that a link's fault explains.
func (e *evidence) inside(g *groupEvidence) []claim {
	claims := slices.Clone(g.most)
	for _, n := range g.nodes {
		if len(n.accusers) == 0 {
			claims = append(claims, n.all...)
		}
	}
	return claims
}

// isTroubled reports whether any member of g sees loss that is not confined to one peer or one other group.
func (e *evidence) isTroubled(g *groupEvidence) bool { return len(g.far) > 0 || len(e.inside(g)) > 0 }

// isAccused reports whether a group that has no such trouble itself loses pings to g.
func (e *evidence) isAccused(g *groupEvidence) bool {
	return slices.ContainsFunc(g.accusers, func(a accusation) bool { return !e.isTroubled(e.byGroup[a.from]) })
}

// losesFar reports whether enough members of g lose pings to all other groups.
func (g *groupEvidence) losesFar() bool { return total(g.far) >= max(min(2, g.size), 1) }

// fabric blames the whole fabric if most groups see wide loss. The finding stands while any group sees wide loss for
// which the other groups do not blame that group.
func (e *evidence) fabric() []candidate {
	f := Finding{Scope: ScopeCluster}
	var inside, far []claim
	wide, unexplained := 0, 0
	for _, g := range e.groups {
		inside, far = append(inside, e.inside(g)...), append(far, g.far...)
		if len(g.most) > 0 || g.losesFar() || g.size == 1 && e.isTroubled(g) {
			wide++
		}
		if e.isTroubled(g) && !e.isAccused(g) {
			unexplained++
		}
	}
	if unexplained == 0 || !e.stands(f) && (wide < 2 || 2*wide <= len(e.roster.Groups)) {
		return nil
	}
	f.BetweenGroups = total(far) > total(inside)
	return []candidate{newCandidate(f, inside, far)}
}

// groupSwitch blames the switch of g if most members lose pings to all peers. While other groups are troubled too, the
// fault may be the fabric's, so a healthy group must confirm it.
func (e *evidence) groupSwitch(g *groupEvidence) []candidate {
	f, inside := Finding{Scope: ScopeGroup, Groups: []uint16{g.number}}, e.inside(g)
	othersTroubled := func() bool {
		return slices.ContainsFunc(e.groups, func(o *groupEvidence) bool { return o != g && e.isTroubled(o) })
	}
	if len(inside) > 0 && e.stands(f) || len(g.most) > 0 && (e.isAccused(g) || !othersTroubled()) {
		c := newCandidate(f, inside)
		c.tentative = len(e.roster.Groups) > 1 && !e.isAccused(g)
		return []candidate{c}
	}
	return nil
}

// uplink blames the uplink of g if its members lose pings to all other groups, and a healthy group loses pings to g.
// If only some flows fail, and a member of another group reports loss too, the fault may be a path of the fabric. Other
// findings must not wait, because until two lossy uplinks are named, healthy groups take them for a lossy fabric.
func (e *evidence) uplink(g *groupEvidence) []candidate {
	f := Finding{Scope: ScopeUplink, Groups: []uint16{g.number}}
	if len(g.far) > 0 && e.stands(f) || g.losesFar() && e.isAccused(g) {
		c := newCandidate(f, g.far, claimsOf(g.accusers))
		othersLose := slices.ContainsFunc(e.groups, func(o *groupEvidence) bool { return o != g && len(o.far) > 0 })
		c.tentative = c.Code == CodeFlows && othersLose
		return []candidate{c}
	}
	return nil
}

// groupPaths blames the paths between g and each group with a higher number if the two accuse each other.
func (e *evidence) groupPaths(g *groupEvidence) (found []candidate) {
	for _, a := range g.accusers {
		for _, b := range e.byGroup[a.from].accusers {
			if b.from == g.number && g.number < a.from {
				c := newCandidate(Finding{Scope: ScopeGroups, Groups: []uint16{g.number, a.from}}, []claim{a.claim, b.claim})
				c.ends, c.tentative = [2]view.Identity{{Group: g.number}, {Group: a.from}}, true
				found = append(found, c)
			}
		}
	}
	return found
}

// link returns a candidate if the claims blame the link of n.
func (e *evidence) link(n *nodeEvidence) []candidate {
	if !e.isLinkLossy(n, n.accusers) {
		return nil
	}
	c := newCandidate(nodeFinding(n.node.Name), n.all, claimsOf(n.accusers))
	c.tentative, c.scattered = e.mayBeScattered(e.byGroup[n.node.Group]), !e.isLinkLossy(n, e.unexplainedAccusers(n))
	return []candidate{c}
}

// isLinkLossy reports whether n and one of the accusers agree. The node may be unable to report, so several accusers
// suffice too. One of them must be in the node's group, because a fault between the groups can hit single paths.
func (e *evidence) isLinkLossy(n *nodeEvidence, accusers []accusation) bool {
	f, g := nodeFinding(n.node.Name), e.byGroup[n.node.Group]
	isOneSided := func(a accusation) bool { return e.accusationBy(n, a.Node) == nil }
	agreed := len(n.all) > 0 && (slices.ContainsFunc(accusers, isOneSided) || e.stands(f))
	enough := accusersEnough
	if len(e.roster.Groups) == 1 {
		enough = min(enough, max(g.size-1, 2))
	}
	hasNeighbor := g.size == 1 || slices.ContainsFunc(accusers, func(a accusation) bool { return a.from == g.number })
	return agreed || len(accusers) >= enough && hasNeighbor
}

// route blames a node that loses pings to one or all other groups, if a member of such a group loses pings to this node
// alone. The node may have a wrong route, for example. No other claim or finding may put either group in doubt.
func (e *evidence) route(n *nodeEvidence) []candidate {
	own := n.node.Group
	confirms := func(a accusation) bool {
		return e.accusationBy(n, a.Node) == nil &&
			slices.ContainsFunc(n.remote, func(c claim) bool { return c.covers(e.rail, n.node, a.accuser()) }) &&
			!slices.ContainsFunc(e.byGroup[a.from].accusers, func(b accusation) bool { return b.from != own }) &&
			!slices.ContainsFunc(e.standing.Findings, func(f Finding) bool { return f.isWide() && f.covers(e.rail, n.node, a.accuser()) })
	}
	if len(n.remote) == 0 || len(e.byGroup[own].accusers) > 0 || !slices.ContainsFunc(e.unexplainedAccusers(n), confirms) {
		return nil
	}
	c := newCandidate(nodeFinding(n.node.Name), n.remote, claimsOf(n.accusers))
	c.Detail, c.tentative = "only paths to other groups are lossy, so check the node's routes", true
	c.doubtful = e.mayBeScatteredBetweenGroups()
	return []candidate{c}
}

// unexplainedAccusers returns the accusations against n that no scattered fault explains. A degraded node keeps all.
func (e *evidence) unexplainedAccusers(n *nodeEvidence) []accusation {
	if len(e.scatter) == 0 || e.stands(nodeFinding(n.node.Name)) {
		return n.accusers
	}
	return slices.DeleteFunc(slices.Clone(n.accusers), func(a accusation) bool {
		return slices.ContainsFunc(e.scatter, func(c candidate) bool { return c.covers(e.rail, n.node, a.accuser()) })
	})
}

// accusationBy returns the claim of n that it loses pings to the named peer, or nil. If two nodes accuse each other,
// the path between them explains both claims.
func (e *evidence) accusationBy(n *nodeEvidence, peer string) *accusation {
	if other := e.byNode[peer]; other != nil {
		if i := slices.IndexFunc(other.accusers, func(a accusation) bool { return a.Node == n.node.Name }); i >= 0 {
			return &other.accusers[i]
		}
	}
	return nil
}

func nodeFinding(name string) Finding { return Finding{Scope: ScopeNode, Nodes: []string{name}} }

func claimsOf(accusations []accusation) []claim {
	claims := make([]claim, len(accusations))
	for i, a := range accusations {
		claims[i] = a.claim
	}
	return claims
}
