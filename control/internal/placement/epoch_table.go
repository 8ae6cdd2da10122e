package placement

import (
	"slices"

	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/view"
)

// EpochTable is a VM table with its encoding and the hash by which an epoch refers to it. The zero value means that
// there is no table.
type EpochTable struct {
	*virtual.Table
	hash    uint64
	encoded []byte
}

// Find makes t the table with the given hash. It uses the received encoding if that matches, and otherwise searches
// the held rosters. It returns false if the table is not available.
func (t *EpochTable) Find(codec protocol.GroupStateCodec, hash uint64, encoded []byte, held []member.HeldRoster) bool {
	if t.hash == hash || hash == 0 {
		return true
	}
	if len(encoded) == 0 || virtual.HashOf(encoded) != hash {
		i := slices.IndexFunc(held, func(r member.HeldRoster) bool { return r.TableHash == hash })
		if i < 0 {
			return false
		}
		encoded = held[i].Virtual
	}
	if len(encoded) == 0 || len(encoded) > rules.VirtualMax {
		return false
	}
	parse := virtual.Parse
	if shared, ok := codec.(protocol.Tables); ok {
		parse = shared.Table
	}
	parsed, err := parse(encoded)
	if err != nil {
		return false
	}
	*t = EpochTable{parsed, hash, encoded}
	return true
}

// Runs returns the placement of the VMs in the epoch whose state is g.
func (t *EpochTable) Runs(codec protocol.GroupStateCodec, g *view.Group) *virtual.Table {
	if shared, ok := codec.(protocol.Tables); ok {
		return shared.Runs(t.Table, g)
	}
	return RunsIn(t.Table, g)
}

// Attachment returns the encoded table that must accompany the delta from base to g, or nil if the receiver needs none.
func (t *EpochTable) Attachment(base, g *view.Group) []byte {
	isNew := base == nil || base.Virtual != g.Virtual
	if g.Virtual != 0 && t.hash == g.Virtual && isNew {
		return t.encoded
	}
	return nil
}

// JoinedBody caches an encoded state followed by a VM table, so that all receivers share one slice.
type JoinedBody struct{ body, table, both []byte }

// Of returns body followed by table. Neither may be empty.
func (j *JoinedBody) Of(body, table []byte) []byte {
	if j.both == nil || &j.body[0] != &body[0] || &j.table[0] != &table[0] {
		*j = JoinedBody{body, table, slices.Concat(body, table)}
	}
	return j.both
}
