package rules

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"sort"
)

// Entry assigns a slot to a node.
//
// Above level 0, Below is the ballot under which the node leads its child group. For a node that has been chosen to
// re-form the group, Below contains only the generation. A group's generation is therefore agreed as part of the roster
// before any node acts on it.
type Entry struct {
	Slot uint16 `json:"slot"`
	Peer
	Below Ballot `json:"below,omitempty"`
}

// Roster maps the slots of a group to nodes. A slot's entry changes only while the slot is in no decided or proposed
// view. Any roster that contains the new members of a proposal is therefore also correct for its old members.
type Roster struct {
	// Entries lists all entries, whether they vote or not, sorted by slot.
	Entries []Entry `json:"seats"`
	// Virtual is the encoded table of virtual clusters. Only the top group has one.
	Virtual []byte `json:"virtual,omitempty"`
}

// VirtualMax is the maximum size of an encoded table of virtual clusters, in bytes.
const VirtualMax = 1 << 18

// Version returns a hash of the roster, which is never zero. Unlike a counter, a hash cannot be assigned to different
// rosters by two leaders.
func (r *Roster) Version() uint64 {
	h := sha256.New()
	var b []byte
	for i := range r.Entries {
		s := &r.Entries[i]
		b = binary.BigEndian.AppendUint16(b[:0], s.Slot)
		b = binary.BigEndian.AppendUint64(b, s.Incarnation)
		b = appendString(b, s.Name)
		b = appendString(b, s.RPC)
		for _, e := range s.Rails {
			b = appendString(b, e.UDP.String())
			b = append(b, e.MAC[:]...)
		}
		if s.Below != 0 {
			b = binary.BigEndian.AppendUint64(appendString(b, "below"), uint64(s.Below))
		}
		h.Write(binary.BigEndian.AppendUint32(nil, uint32(len(b))))
		h.Write(b)
	}
	if len(r.Virtual) > 0 {
		h.Write(r.Virtual)
	}
	v := binary.BigEndian.Uint64(h.Sum(nil))
	return max(v, 1)
}

func appendString(b []byte, s string) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(len(s)))
	return append(b, s...)
}

// At returns the entry of a slot, or nil.
func (r *Roster) At(slot uint16) *Entry {
	i := sort.Search(len(r.Entries), func(i int) bool { return r.Entries[i].Slot >= slot })
	if i == len(r.Entries) || r.Entries[i].Slot != slot {
		return nil
	}
	return &r.Entries[i]
}

// Named returns the first entry with the given node name, or nil.
func (r *Roster) Named(name string) *Entry {
	for i := range r.Entries {
		if r.Entries[i].Name == name {
			return &r.Entries[i]
		}
	}
	return nil
}

// Held returns the entry that matches both the name and the incarnation of p, or nil.
func (r *Roster) Held(p *Peer) *Entry {
	for i := range r.Entries {
		if s := &r.Entries[i]; s.Name == p.Name && s.Incarnation == p.Incarnation {
			return s
		}
	}
	return nil
}

// With returns a copy of the roster that contains entry, which replaces any other entry for its slot.
func (r *Roster) With(entry Entry) *Roster {
	n := r.Without(entry.Slot)
	i, _ := slices.BinarySearchFunc(n.Entries, entry.Slot, func(e Entry, slot uint16) int { return int(e.Slot) - int(slot) })
	n.Entries = slices.Insert(n.Entries, i, entry)
	return n
}

// Without returns a copy of the roster in which the given slot is empty.
func (r *Roster) Without(slot uint16) *Roster {
	return &Roster{Entries: slices.DeleteFunc(slices.Clone(r.Entries), func(s Entry) bool { return s.Slot == slot }), Virtual: r.Virtual}
}

// Validate returns an error if r is malformed. It must be called on any Roster from the network or from disk.
func (r *Roster) Validate() error {
	if len(r.Entries) > Slots {
		return fmt.Errorf("roster has %d entries, at most %d are allowed", len(r.Entries), Slots)
	}
	if len(r.Virtual) > VirtualMax {
		return fmt.Errorf("roster has a table of virtual clusters of %d bytes, at most %d are allowed", len(r.Virtual), VirtualMax)
	}
	// Above level 0, a node can appear twice: as a group leader and as a voter.
	names := make(map[string]bool, len(r.Entries))
	key := func(s *Entry) string { return s.Name + [...]string{"", "/seat"}[s.Slot/FirstSeat%2] }
	for i := range r.Entries {
		s := &r.Entries[i]
		if err := s.Peer.Validate(); err != nil {
			return fmt.Errorf("roster entry %d: %w", s.Slot, err)
		}
		if s.Slot >= Slots || i > 0 && s.Slot <= r.Entries[i-1].Slot {
			return fmt.Errorf("roster entry %d: slots must ascend and stay below %d", s.Slot, Slots)
		}
		if s.Incarnation == 0 {
			return fmt.Errorf("roster entry %d: no incarnation", s.Slot)
		}
		if names[key(s)] {
			return fmt.Errorf("roster entry %d: %s already has an entry", s.Slot, s.Name)
		}
		names[key(s)] = true
	}
	return nil
}
