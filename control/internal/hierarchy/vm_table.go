package hierarchy

import (
	"slices"

	"rollcall/control/internal/member"
	"rollcall/control/internal/placement"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/view"
)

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
	if len(came) == 0 || len(came) > rules.VirtualMax {
		return false
	}
	parse := virtual.Parse
	if shared, is := h.cfg.Contents.(protocol.Tables); is {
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
	if shared, is := h.cfg.Contents.(protocol.Tables); is {
		return shared.Runs(t.Table, g)
	}
	return placement.RunsIn(t.Table, g)
}

// heldBy is the table of that hash in a roster of the top, if this host votes there or leads a group.
func (t *namedTable) heldBy(h *places, hash uint64) []byte {
	for _, p := range []rules.Place{rules.SeatAt(h.cfg.Top), rules.LeaderAt(h.cfg.Top)} {
		if n := h.nodes[p]; n != nil {
			if i := slices.IndexFunc(n.Rosters(), func(r member.HeldRoster) bool { return r.TableHash == hash }); i >= 0 {
				return n.Rosters()[i].Virtual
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
