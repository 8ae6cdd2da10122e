package groupstate

import (
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// Codec implements Contents for a single host. It caches the encodings of the state that was packed last, because many
// members ask for the same state. They all get the same slice, so a driver also needs to compress it only once.
type Codec struct {
	// packed is indexed by level, because a leader sends both its group's state and the top level's.
	packed [rules.Levels]packedGroupState
}

// packedGroupState holds the encodings of one group state.
type packedGroupState struct {
	of       *view.Group
	instance uint32
	bodies   map[*view.Group][]byte // by base; the key nil stands for the full state
}

// packedMax is the number of encodings that are cached for one state: the full state, and a delta from each of the
// eight epochs that a host remembers.
const packedMax = 9

// Pack encodes the difference between base and g. If base is nil, it encodes all of g.
func (c *Codec) Pack(cluster string, instance uint32, base, g *view.Group) ([]byte, error) {
	p := &c.packed[g.Level]
	if p.of != g || p.instance != instance {
		*p = packedGroupState{of: g, instance: instance, bodies: map[*view.Group][]byte{}}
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

// Unpack decodes the result of Pack.
func (*Codec) Unpack(body []byte) (*view.Delta, error) { return view.ParseDelta(body) }

// Apply returns the state that results from applying d to base.
func (*Codec) Apply(d *view.Delta, base *view.Group) (*view.Group, error) { return d.Apply(base) }

// Share returns v, because a single host has nothing to share it with.
func (*Codec) Share(v *view.View) *view.View { return v }

// Changes returns GroupChanges(from, to).
func (*Codec) Changes(from, to *view.Group) protocol.Changes { return GroupChanges(from, to) }
