package degraded

import (
	"cmp"
	"slices"

	"rollcall/view"
)

const (
	// farMax is the number of nodes in other groups that one node screens. The set is small and stable, because each
	// new peer costs an address lookup and a neighbor entry.
	farMax = 64
	// farPerGroup is the smallest number of far peers in one group: a suspect and its controls.
	farPerGroup = 1 + controls
)

// roster answers questions about a Cluster from the position of one node.
type roster struct {
	Cluster
	self     view.Identity
	own      *Group           // own is the group of self, or nil if self is not a member.
	position int              // position is the index of self in own.Members.
	near     []*view.Identity // near caches the result of nearPeers.
	far      []view.Identity  // far caches the result of farPeers.
}

func newRoster(c Cluster, self string, lastGroup uint16) roster {
	r := roster{Cluster: c}
	var ok bool
	if r.self, ok = r.member(lastGroup, self); !ok {
		r.self, ok = r.search(self)
	}
	if ok {
		r.own = r.group(r.self.Group)
		r.position = slices.Index(r.own.Members, r.self)
	}
	return r
}

// group returns the group with the given number, or nil.
func (r *roster) group(number uint16) *Group {
	i, ok := slices.BinarySearchFunc(r.Groups, number, func(g Group, n uint16) int { return cmp.Compare(g.Number, n) })
	if !ok {
		return nil
	}
	return &r.Groups[i]
}

// members returns the members of a group, or nil if there is no such group.
func (r *roster) members(group uint16) []view.Identity {
	if g := r.group(group); g != nil {
		return g.Members
	}
	return nil
}

// member finds a node in one group.
func (r *roster) member(group uint16, name string) (view.Identity, bool) {
	for _, m := range r.members(group) {
		if m.Name == name {
			return m, true
		}
	}
	return view.Identity{}, false
}

// search finds a node in the whole cluster.
func (r *roster) search(name string) (view.Identity, bool) {
	for _, g := range r.Groups {
		if m, ok := r.member(g.Number, name); ok {
			return m, true
		}
	}
	return view.Identity{}, false
}

// contains reports whether the node is a member with the same incarnation.
func (r *roster) contains(node view.Identity) bool {
	return slices.Contains(r.members(node.Group), node)
}

// leader returns the name of this node's leader, or an empty string.
func (r *roster) leader() string {
	if r.own == nil {
		return ""
	}
	return r.own.Leader
}

// leads reports whether the named node is known to be the root or the leader of a group.
func (r *roster) leads(name string) bool {
	return name == r.Root || slices.ContainsFunc(r.Groups, func(g Group) bool { return g.Leader == name })
}

func (r *roster) isLeader() bool { return r.own != nil && r.own.Leader == r.self.Name }

func (r *roster) isRoot() bool { return r.own != nil && r.Root == r.self.Name }

// rootIdentity returns the root's identity, which changes when it reboots, or zero if the root is not in the view.
func (r *roster) rootIdentity() view.Identity {
	root, _ := r.search(r.Root)
	return root
}

// nearPeers returns the members of its own group that this node screens. A ping tests both directions, so in a large
// group each node needs to cover only the half that follows it.
//
// The leader covers all members, so that its kernel keeps their neighbor entries and an epoch costs no broadcast. That
// takes up to 55 s, so each member also covers the leader.
func (r *roster) nearPeers() []*view.Identity {
	if r.near != nil {
		return r.near
	}
	members := r.own.Members
	for i := 1; i < len(members); i++ {
		peer := &members[(r.position+i)%len(members)]
		if i <= max(ScreenPings, len(members)/2) || r.isLeader() || peer.Name == r.own.Leader {
			r.near = append(r.near, peer)
		}
	}
	return r.near
}

// farPeers returns the nodes of other groups that this node screens. Consecutive peers are in different groups.
func (r *roster) farPeers() []view.Identity {
	if r.far != nil || len(r.Groups) < 2 {
		return r.far
	}
	others := r.farGroups()
	lists := make([][]view.Identity, len(others))
	for i, g := range others {
		lists[i] = r.favoritesIn(g.Number, farMax)
	}
	for i := range farMax {
		for _, list := range lists {
			if i < len(list) && len(r.far) < farMax {
				r.far = append(r.far, list[i])
			}
		}
	}
	return r.far
}

// farGroups returns the other groups in which this node screens peers. The members with the lowest slots divide all
// groups among themselves, so that no pair of groups is left out by chance.
func (r *roster) farGroups() []Group {
	const n = farMax / farPerGroup
	others := slices.DeleteFunc(slices.Clone(r.Groups), func(g Group) bool { return g.Number == r.self.Group })
	key := func(g Group) uint64 { return uint64(g.Number) }
	if first := int(r.self.Slot) * n; len(others) > n && first < len(others) {
		common := favorites(view.Identity{Group: r.self.Group}, others, first+n, key)
		return common[len(common)-n:]
	}
	return favorites(r.self, others, n, key)
}

// favoritesIn returns the n members of a group that this node prefers to ping.
func (r *roster) favoritesIn(group uint16, n int) []view.Identity {
	return favorites(r.self, r.members(group), n, func(m view.Identity) uint64 { return placeOf(m) + 1<<32 })
}

// favorites selects n elements by rendezvous hashing, so that adding or removing one element changes at most one.
func favorites[T any](self view.Identity, list []T, n int, key func(T) uint64) []T {
	const indexMask = 1<<16 - 1
	salt := mix(placeOf(self) + 1)
	ranks := make([]uint64, len(list))
	for i, e := range list {
		ranks[i] = mix(salt+key(e))&^indexMask | uint64(i)
	}
	slices.Sort(ranks)
	chosen := make([]T, min(n, len(list)))
	for i := range chosen {
		chosen[i] = list[ranks[i]&indexMask]
	}
	return chosen
}

func placeOf(m view.Identity) uint64 { return uint64(m.Group)<<16 | uint64(m.Slot) }
