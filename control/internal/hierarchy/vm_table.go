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

// namedTable is a VM table with its encoding and the hash by which an epoch refers to it. The zero value means that
// there is no table.
type namedTable struct {
	*virtual.Table
	hash    uint64
	encoded []byte
}

// find makes t the table with the given hash. It uses the received encoding if that matches, and otherwise searches
// this host's rosters. It returns false if the table is not available.
func (t *namedTable) find(h *hostState, hash uint64, encoded []byte) bool {
	if t.hash == hash || hash == 0 {
		return true
	}
	if len(encoded) == 0 || virtual.HashOf(encoded) != hash {
		encoded = t.heldBy(h, hash)
	}
	if len(encoded) == 0 || len(encoded) > rules.VirtualMax {
		return false
	}
	parse := virtual.Parse
	if shared, ok := h.cfg.Contents.(protocol.Tables); ok {
		parse = shared.Table
	}
	parsed, err := parse(encoded)
	if err != nil {
		return false
	}
	*t = namedTable{parsed, hash, encoded}
	return true
}

// runs returns the placement of the VMs in the epoch whose state is g.
func (t *namedTable) runs(h *hostState, g *view.Group) *virtual.Table {
	if shared, ok := h.cfg.Contents.(protocol.Tables); ok {
		return shared.Runs(t.Table, g)
	}
	return placement.RunsIn(t.Table, g)
}

// heldBy returns the encoded table with the given hash from this host's top-level rosters, or nil if none contains it.
func (t *namedTable) heldBy(h *hostState, hash uint64) []byte {
	for _, p := range []rules.Place{rules.SeatAt(h.cfg.Top), rules.LeaderAt(h.cfg.Top)} {
		if n := h.nodes[p]; n != nil {
			if i := slices.IndexFunc(n.Rosters(), func(r member.HeldRoster) bool { return r.TableHash == hash }); i >= 0 {
				return n.Rosters()[i].Virtual
			}
		}
	}
	return nil
}

// attachment returns the encoded table that must accompany the delta from base to g, or nil if the receiver needs none.
func (t *namedTable) attachment(base, g *view.Group) []byte {
	if g.Virtual != 0 && t.hash == g.Virtual && (base == nil || base.Virtual != g.Virtual) {
		return t.encoded
	}
	return nil
}
