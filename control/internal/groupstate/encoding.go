package groupstate

import (
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// Codec implements Contents for a single host. It caches the encodings that lead to the content that was packed
// last, because many members ask for the same one. They get the same slice, so a driver can compress it once too.
type Codec struct {
	packed [rules.Levels]packedContent // by the level of the content: a leader sends both its group's and the top's
}

// packedContent holds the encodings of one content.
type packedContent struct {
	of       *view.Group
	instance uint32
	bodies   map[*view.Group][]byte // by base; nil is the key of the whole content
}

// packedMax is the number of encodings that are kept of one content: the whole, and one for each base in content.past.
const packedMax = 9

// Pack encodes the difference between base and g. If base is nil, it encodes all of g.
func (c *Codec) Pack(cluster string, instance uint32, base, g *view.Group) ([]byte, error) {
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

// Unpack decodes the result of Pack.
func (*Codec) Unpack(body []byte) (*view.Delta, error) { return view.ParseDelta(body) }

// Apply returns the state that results from applying d to base.
func (*Codec) Apply(d *view.Delta, base *view.Group) (*view.Group, error) { return d.Apply(base) }

// Share returns v, because a single host has nothing to share it with.
func (*Codec) Share(v *view.View) *view.View { return v }

// Changes returns GroupChanges(from, to).
func (*Codec) Changes(from, to *view.Group) protocol.Changes { return GroupChanges(from, to) }
