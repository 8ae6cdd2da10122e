package view

import (
	"crypto/sha256"
	"encoding/binary"
	"iter"
	"slices"
)

// Group is the state that a group decided under one sequence number, and a node in the tree of a ClusterView. A group
// at level 0 contains members. A group at a higher level contains the groups of the level below.
//
// A Group must not be modified. Successive epochs share the groups that did not change, so the cost of a new epoch is
// proportional to the size of the change.
type Group struct {
	// Level is 0 for a group of nodes, and 1 or more for a group of groups.
	Level uint8
	// Number identifies the group among all groups of its level.
	Number uint16
	// Generation increases when the group is re-formed after losing its quorum.
	Generation uint16
	// Seq is the sequence number of the group's view within its generation. The top group's Seq is the epoch.
	Seq uint64
	// Digest is the hash of this state. It covers the child groups through their digests, as in a Merkle tree.
	Digest uint64
	// Members lists the members of a level 0 group, sorted by slot.
	Members []Identity
	// Below lists the child groups of a higher-level group, sorted by number.
	Below []*Group
	// Virtual has the meaning of View.Virtual. Only the top group sets it.
	Virtual uint64
}

// Leaf returns the level 0 group that corresponds to v. The result shares v.Members.
func Leaf(v *View) *Group {
	return &Group{Number: v.Group, Generation: v.Generation, Seq: v.Epoch, Digest: v.Hash(), Members: v.Members, Virtual: v.Virtual}
}

// Compose returns a group above level 0 and computes its digest. The slice below must be sorted by number. The result
// keeps the slice, so the caller must not modify it afterwards.
func Compose(cluster string, instance uint32, level uint8, number, generation uint16, seq uint64, below []*Group) *Group {
	g := &Group{Level: level, Number: number, Generation: generation, Seq: seq, Below: below}
	g.Digest = g.hash(cluster, instance)
	return g
}

// With returns a group that equals g except that Virtual is set to table and Digest is updated. It does not modify g.
func (g *Group) With(cluster string, instance uint32, table uint64) *Group {
	if g.Virtual == table {
		return g
	}
	n := *g
	n.Virtual = table
	n.Digest = n.hash(cluster, instance)
	return &n
}

// hash computes the digest of g, which is the first 64 bits of a SHA-256 hash. At level 0 it equals View.Hash.
func (g *Group) hash(cluster string, instance uint32) uint64 {
	if g.Level == 0 {
		v := View{
			Cluster: cluster, Instance: instance, Group: g.Number,
			Generation: g.Generation, Epoch: g.Seq, Members: g.Members, Virtual: g.Virtual,
		}
		return v.Hash()
	}
	var buf [512]byte // large enough for most groups, which avoids an allocation
	b := buf[:0]
	b = appendString(b, cluster)
	b = binary.BigEndian.AppendUint32(b, instance)
	b = append(b, g.Level)
	b = binary.BigEndian.AppendUint16(b, g.Number)
	b = binary.BigEndian.AppendUint16(b, g.Generation)
	b = binary.BigEndian.AppendUint64(b, g.Seq)
	b = binary.BigEndian.AppendUint32(b, uint32(len(g.Below)))
	for _, o := range g.Below {
		b = binary.BigEndian.AppendUint16(b, o.Number)
		b = binary.BigEndian.AppendUint16(b, o.Generation)
		b = binary.BigEndian.AppendUint64(b, o.Seq)
		b = binary.BigEndian.AppendUint64(b, o.Digest)
	}
	if g.Virtual != 0 {
		b = binary.BigEndian.AppendUint64(b, g.Virtual)
	}
	h := sha256.Sum256(b)
	return binary.BigEndian.Uint64(h[:8])
}

// Newer reports whether g was decided after o. It returns true if o is nil.
func (g *Group) Newer(o *Group) bool {
	return o == nil || g.Generation > o.Generation || g.Generation == o.Generation && g.Seq > o.Seq
}

// Of returns the direct child group with the given number, or nil if there is none.
func (g *Group) Of(number uint16) *Group {
	i, found := slices.BinarySearchFunc(g.Below, number, func(o *Group, n uint16) int { return int(o.Number) - int(n) })
	if !found {
		return nil
	}
	return g.Below[i]
}

// Find returns the group with the given level and number, which can be g or any descendant of g. It returns nil if
// there is no such group. Group numbers are unique within a level across the whole cluster.
func (g *Group) Find(level uint8, number uint16) *Group {
	for g != nil && g.Level > level {
		at := number
		for range g.Level - 1 - level {
			at /= PerBranch
		}
		g = g.Of(at)
	}
	if g == nil || g.Level != level || g.Number != number {
		return nil
	}
	return g
}

// All yields the members of g and of all its descendants, sorted by group and then by slot.
func (g *Group) All() iter.Seq[Identity] {
	return func(yield func(Identity) bool) { g.walk(yield) }
}

func (g *Group) walk(yield func(Identity) bool) bool {
	for i := range g.Members {
		if !yield(g.Members[i]) {
			return false
		}
	}
	for _, o := range g.Below {
		if !o.walk(yield) {
			return false
		}
	}
	return true
}

// Len returns the number of members that All yields.
func (g *Group) Len() int {
	n := len(g.Members)
	for _, o := range g.Below {
		n += o.Len()
	}
	return n
}

// Member returns the member in the given slot of a level 0 group, or nil if the slot is empty.
func (g *Group) Member(slot uint16) *Identity {
	i, found := slices.BinarySearchFunc(g.Members, slot, func(m Identity, s uint16) int { return int(m.Slot) - int(s) })
	if !found {
		return nil
	}
	return &g.Members[i]
}

// ClusterView is one epoch of a cluster as a tree of groups. Two nodes never install different trees for the same
// instance and epoch. It is shared by pointer and must not be modified. Cluster and Instance have the same meaning as
// in View.
type ClusterView struct {
	Cluster  string
	Instance uint32
	// Leader is the name of the cluster leader as far as the local node knows. It is not agreed.
	Leader string
	// Top is the group at the highest level. In a cluster with only one group, it is that group.
	Top *Group
}

// Epoch returns the number of the view, which is the sequence number of the top group.
func (v *ClusterView) Epoch() uint64 { return v.Top.Seq }

// Hash returns the digest of the top group. Views with equal hashes can be treated as equal.
func (v *ClusterView) Hash() uint64 { return v.Top.Digest }

// Group returns the level 0 group with the given number, or nil if the view does not contain it.
func (v *ClusterView) Group(number uint16) *Group { return v.Top.Find(0, number) }

// These constants define the shape of the tree. It has at most Levels levels, including level 0. Group g of one level
// is a child of group g/PerBranch of the next level. A cluster uses only levels 0 and 1.
const (
	Levels    = 4
	PerBranch = 248
)

// Flat returns the view as a single list of members. The hash of the result equals v.Hash only if the cluster has a
// single group.
func (v *ClusterView) Flat() *View {
	f := v.Header()
	if v.Top.Level == 0 {
		f.Members = v.Top.Members
		return f
	}
	f.Members = make([]Identity, 0, v.Top.Len())
	for g := range v.Top.Leaves() {
		f.Members = append(f.Members, g.Members...)
	}
	return f
}
