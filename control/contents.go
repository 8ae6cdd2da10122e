package control

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"rollcall/control/virtual"
	"rollcall/view"
	"rollcall/view/hostlist"
)

// Contents turns what groups decided into the bytes of messages and back. A host does so itself; a program that runs
// very many hosts may keep one copy of what all of them come to hold.
type Contents interface {
	// Pack encodes the way from base, nil for nothing, to g.
	Pack(cluster string, instance uint32, base, g *view.Group) ([]byte, error)
	// Unpack decodes what Pack gave.
	Unpack(body []byte) (*view.Delta, error)
	// Apply gives the content that d leads to from base.
	Apply(d *view.Delta, base *view.Group) (*view.Group, error)
	// Changes tells what became different; either may be nil.
	Changes(from, to *view.Group) Changes
	// Share gives v or an equal view, which nobody changes any more.
	Share(v *view.View) *view.View
}

// Changes are what became different from one content of the top to another.
type Changes struct {
	Joined, Removed []string // names that are in the later one alone, or in the earlier one, as incarnations
	Why             string   // what became of which groups of level 0, in words
}

// GroupChanges is what Contents.Changes gives.
func GroupChanges(from, to *view.Group) (c Changes) {
	var groups [len(fates)][]string
	eachChanged(from, to, func(from, to *view.Group) {
		joined, removed := changes(membersOf(from), membersOf(to))
		c.Joined, c.Removed = append(c.Joined, joined...), append(c.Removed, removed...)
		became := func(f int) { groups[f] = append(groups[f], fmt.Sprintf("group %d", cmp.Or(to, from).Number)) }
		switch {
		case to == nil:
			became(fateOut)
			return
		case from == nil:
			became(fateIn)
			return
		case to.Generation > from.Generation:
			became(fateAnew)
			return
		}
		if len(removed) > 0 {
			became(fateLess)
		}
		if len(joined) > 0 {
			became(fateMore)
		}
	})
	var what []string
	for f := range groups {
		if len(groups[f]) > 0 {
			what = append(what, hostlist.Fold(groups[f])+" "+fates[f])
		}
	}
	c.Why = strings.Join(what, "; ")
	return c
}

// What becomes of groups of level 0 from one epoch to another, as far as their contents tell.
const (
	fateOut = iota
	fateAnew
	fateLess
	fateIn
	fateMore
)

var fates = [...]string{
	fateOut: "out", fateAnew: "formed anew", fateLess: "removed members", fateIn: "in", fateMore: "let members in",
}

func membersOf(g *view.Group) []view.Identity {
	if g == nil {
		return nil
	}
	return g.Members
}

// eachChanged tells of the groups of level 0 in which two contents differ: nil is for one that is not there.
func eachChanged(from, to *view.Group, tell func(from, to *view.Group)) {
	if from == to || from != nil && to != nil && from.Digest == to.Digest {
		return
	}
	if cmp.Or(to, from).Level == 0 {
		tell(from, to)
		return
	}
	var was, is []*view.Group
	if from != nil {
		was = from.Below
	}
	if to != nil {
		is = to.Below
	}
	for len(was) > 0 || len(is) > 0 {
		switch {
		case len(is) == 0 || len(was) > 0 && was[0].Number < is[0].Number:
			eachChanged(was[0], nil, tell)
			was = was[1:]
		case len(was) == 0 || is[0].Number < was[0].Number:
			eachChanged(nil, is[0], tell)
			is = is[1:]
		default:
			eachChanged(was[0], is[0], tell)
			was, is = was[1:], is[1:]
		}
	}
}

// ownContents implements Contents for a single host. It caches the encodings that lead to the content that was packed
// last, because many members ask for the same one. They get the same slice, so a driver can compress it once too.
type ownContents struct {
	packed [Levels]packedContent // by the level of the content: a leader sends both its group's and the top's
}

// packedContent holds the encodings of one content.
type packedContent struct {
	of       *view.Group
	instance uint32
	bodies   map[*view.Group][]byte // by base; nil is the key of the whole content
}

// packedMax is the number of encodings that are kept of one content: the whole, and one for each base in content.past.
const packedMax = 9

func (c *ownContents) Pack(cluster string, instance uint32, base, g *view.Group) ([]byte, error) {
	p := &c.packed[g.Level]
	if p.of != g || p.instance != instance {
		*p = packedContent{of: g, instance: instance, bodies: map[*view.Group][]byte{}}
	}
	if body, ok := p.bodies[base]; ok {
		return body, nil
	}
	body, err := view.Between(cluster, instance, base, g).AppendBinary(nil)
	if err == nil && len(p.bodies) < packedMax {
		p.bodies[base] = body
	}
	return body, err
}

func (*ownContents) Unpack(body []byte) (*view.Delta, error) { return view.ParseDelta(body) }

func (*ownContents) Apply(d *view.Delta, base *view.Group) (*view.Group, error) { return d.Apply(base) }

func (*ownContents) Share(v *view.View) *view.View { return v }

func (*ownContents) Changes(from, to *view.Group) Changes { return GroupChanges(from, to) }

// Tables is what Contents may implement too, so that hosts in one program share tables of virtual clusters as well.
type Tables interface {
	// Table reads an encoded one.
	Table(b []byte) (*virtual.Table, error)
	// Runs tells who runs what in an epoch with that content.
	Runs(t *virtual.Table, g *view.Group) *virtual.Table
}

// RunsIn is what Tables.Runs gives.
func RunsIn(t *virtual.Table, g *view.Group) *virtual.Table { return t.At(homesIn(g.Below, t)) }

// namedTable is a table of virtual clusters as contents name it. The zero value stands for none.
type namedTable struct {
	*virtual.Table
	hash    uint64
	encoded []byte
}

// find makes the table known that a content names, from what came with it or from rosters that this host holds. It
// reports false where that is not to be had.
func (t *namedTable) find(h *places, hash uint64, came []byte) bool {
	if t.hash == hash || hash == 0 {
		return true
	}
	if len(came) == 0 || virtual.HashOf(came) != hash {
		came = t.heldBy(h, hash)
	}
	if len(came) == 0 || len(came) > VirtualMax {
		return false
	}
	parse := virtual.Parse
	if shared, is := h.cfg.Contents.(Tables); is {
		parse = shared.Table
	}
	parsed, err := parse(came)
	if err != nil {
		return false
	}
	*t = namedTable{parsed, hash, came}
	return true
}

// runs tells who runs what in an epoch by the newest table.
func (t *namedTable) runs(h *places, g *view.Group) *virtual.Table {
	if shared, is := h.cfg.Contents.(Tables); is {
		return shared.Runs(t.Table, g)
	}
	return RunsIn(t.Table, g)
}

// heldBy is the table of that hash in a roster of the top, if this host votes there or leads a group.
func (t *namedTable) heldBy(h *places, hash uint64) []byte {
	for _, p := range []Place{SeatAt(h.cfg.Top), LeaderAt(h.cfg.Top)} {
		if n := h.nodes[p]; n != nil {
			if i := slices.IndexFunc(n.rosters, func(r heldRoster) bool { return r.table == hash }); i >= 0 {
				return n.rosters[i].Virtual
			}
		}
	}
	return nil
}

// with is the table that has to be sent with a content to those who have base; nil: they know it.
func (t *namedTable) with(base, g *view.Group) []byte {
	if g.Virtual != 0 && t.hash == g.Virtual && (base == nil || base.Virtual != g.Virtual) {
		return t.encoded
	}
	return nil
}
