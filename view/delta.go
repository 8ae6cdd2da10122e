package view

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// Delta describes the change from one state of a group to a later state of the same group. Digests protect it: Apply
// either returns exactly the target state or fails.
type Delta struct {
	Cluster  string
	Instance uint32
	Change
}

// Change is the part of a Delta that concerns one group. Level, Number, Generation, Seq and Digest are those of the
// target Group.
type Change struct {
	Level      uint8
	Number     uint16
	Generation uint16
	Seq        uint64
	Digest     uint64
	// Base is the digest of the state to which the change applies. It is 0 if the change contains the complete state.
	Base uint64
	// Gone lists the removed slots (at level 0) or child groups (at higher levels), in ascending order.
	Gone []uint16
	// Joined lists the new or changed members of a level 0 group, sorted by slot.
	Joined []Identity
	// Below lists the changes to new or modified child groups, sorted by number.
	Below []Change
	// Virtual has the meaning of View.Virtual. Only the top group sets it.
	Virtual uint64
}

// Between returns the delta that turns from into to. If from is nil, the delta contains the complete state.
func Between(cluster string, instance uint32, from, to *Group) *Delta {
	return &Delta{Cluster: cluster, Instance: instance, Change: change(from, to)}
}

func change(from, to *Group) Change {
	c := Change{Level: to.Level, Number: to.Number, Generation: to.Generation, Seq: to.Seq, Digest: to.Digest, Virtual: to.Virtual}
	if from == nil {
		from = &Group{}
	} else {
		c.Base = from.Digest
	}
	oldMembers, newMembers := from.Members, to.Members
	for len(oldMembers) > 0 || len(newMembers) > 0 {
		switch {
		case len(newMembers) == 0 || len(oldMembers) > 0 && oldMembers[0].Slot < newMembers[0].Slot:
			c.Gone = append(c.Gone, oldMembers[0].Slot)
			oldMembers = oldMembers[1:]
		case len(oldMembers) == 0 || newMembers[0].Slot < oldMembers[0].Slot:
			c.Joined = append(c.Joined, newMembers[0])
			newMembers = newMembers[1:]
		default:
			if oldMembers[0] != newMembers[0] {
				c.Joined = append(c.Joined, newMembers[0])
			}
			oldMembers, newMembers = oldMembers[1:], newMembers[1:]
		}
	}
	oldGroups, newGroups := from.Below, to.Below
	for len(oldGroups) > 0 || len(newGroups) > 0 {
		switch {
		case len(newGroups) == 0 || len(oldGroups) > 0 && oldGroups[0].Number < newGroups[0].Number:
			c.Gone = append(c.Gone, oldGroups[0].Number)
			oldGroups = oldGroups[1:]
		case len(oldGroups) == 0 || newGroups[0].Number < oldGroups[0].Number:
			c.Below = append(c.Below, change(nil, newGroups[0]))
			newGroups = newGroups[1:]
		default:
			if oldGroups[0] != newGroups[0] && oldGroups[0].Digest != newGroups[0].Digest {
				c.Below = append(c.Below, change(oldGroups[0], newGroups[0]))
			}
			oldGroups, newGroups = oldGroups[1:], newGroups[1:]
		}
	}
	return c
}

// Apply applies the delta to base and returns the result, without modifying base. If the delta contains the complete
// state, base is ignored and may be nil. Apply fails if the delta was computed from a different base, or if the result
// does not match its digest.
func (d *Delta) Apply(base *Group) (*Group, error) {
	return d.Change.apply(d.Cluster, d.Instance, base)
}

func (c *Change) apply(cluster string, instance uint32, base *Group) (*Group, error) {
	g := &Group{Level: c.Level, Number: c.Number, Generation: c.Generation, Seq: c.Seq, Digest: c.Digest, Virtual: c.Virtual}
	switch {
	case c.Base == 0:
		base = &Group{}
	case base == nil || base.Digest != c.Base || base.Level != c.Level || base.Number != c.Number:
		return nil, fmt.Errorf("view %d of group %d at level %d: the delta applies to a different base; fetch the complete state",
			c.Seq, c.Number, c.Level)
	}
	if c.Level == 0 {
		g.Members = c.applyToMembers(base.Members)
	} else {
		below, err := c.applyToChildren(cluster, instance, base.Below)
		if err != nil {
			return nil, err
		}
		g.Below = below
	}
	if g.hash(cluster, instance) != g.Digest {
		return nil, fmt.Errorf("view %d of group %d at level %d does not match its digest", c.Seq, c.Number, c.Level)
	}
	return g, nil
}

func (c *Change) applyToMembers(old []Identity) []Identity {
	list := make([]Identity, 0, len(old)+len(c.Joined))
	gone, joined := c.Gone, c.Joined
	for i := range old {
		for len(joined) > 0 && joined[0].Slot < old[i].Slot {
			list, joined = append(list, joined[0]), joined[1:]
		}
		for len(gone) > 0 && gone[0] < old[i].Slot {
			gone = gone[1:]
		}
		switch {
		case len(joined) > 0 && joined[0].Slot == old[i].Slot:
			list, joined = append(list, joined[0]), joined[1:]
		case len(gone) > 0 && gone[0] == old[i].Slot:
		default:
			list = append(list, old[i])
		}
	}
	return append(list, joined...)
}

func (c *Change) applyToChildren(cluster string, instance uint32, old []*Group) ([]*Group, error) {
	list := make([]*Group, 0, len(old)+len(c.Below))
	gone, changed := c.Gone, c.Below
	applyNext := func(base *Group) error {
		g, err := changed[0].apply(cluster, instance, base)
		list, changed = append(list, g), changed[1:]
		return err
	}
	for _, o := range old {
		for len(changed) > 0 && changed[0].Number < o.Number {
			if err := applyNext(nil); err != nil {
				return nil, err
			}
		}
		for len(gone) > 0 && gone[0] < o.Number {
			gone = gone[1:]
		}
		switch {
		case len(changed) > 0 && changed[0].Number == o.Number:
			if err := applyNext(o); err != nil {
				return nil, err
			}
		case len(gone) > 0 && gone[0] == o.Number:
		default:
			list = append(list, o)
		}
	}
	for len(changed) > 0 {
		if err := applyNext(nil); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// These are the values of the first byte of an encoded delta. In format deltaVirtual, the hash of the table of virtual
// clusters is appended.
const (
	deltaPlain   = 1
	deltaVirtual = 2
)

const changeMin = 1 + 2 + 2 + 8 + 8 + 8 + 3*4 // encoded size of an empty change

// AppendBinary appends the encoding of d to b. It returns b unchanged and an error if d is malformed.
func (d *Delta) AppendBinary(b []byte) ([]byte, error) {
	if err := d.check(); err != nil {
		return b, fmt.Errorf("encode view delta %d: %w", d.Seq, err)
	}
	version := byte(deltaPlain)
	if d.Virtual != 0 {
		version = deltaVirtual
	}
	b = append(b, version)
	b = appendName(b, d.Cluster)
	b = binary.BigEndian.AppendUint32(b, d.Instance)
	b = d.Change.append(b)
	if d.Virtual != 0 {
		b = binary.BigEndian.AppendUint64(b, d.Virtual)
	}
	return b, nil
}

func (c *Change) append(b []byte) []byte {
	b = append(b, c.Level)
	b = binary.BigEndian.AppendUint16(b, c.Number)
	b = binary.BigEndian.AppendUint16(b, c.Generation)
	b = binary.BigEndian.AppendUint64(b, c.Seq)
	b = binary.BigEndian.AppendUint64(b, c.Digest)
	b = binary.BigEndian.AppendUint64(b, c.Base)
	b = binary.BigEndian.AppendUint32(b, uint32(len(c.Gone)))
	for _, s := range c.Gone {
		b = binary.BigEndian.AppendUint16(b, s)
	}
	b = binary.BigEndian.AppendUint32(b, uint32(len(c.Joined)))
	for i := range c.Joined {
		m := &c.Joined[i]
		b = appendName(b, m.Name)
		b = binary.BigEndian.AppendUint16(b, m.Slot)
		b = binary.BigEndian.AppendUint64(b, m.Incarnation)
	}
	b = binary.BigEndian.AppendUint32(b, uint32(len(c.Below)))
	for i := range c.Below {
		b = c.Below[i].append(b)
	}
	return b
}

// ParseDelta decodes a delta that AppendBinary encoded. The encoding must fill all of b. The result does not refer to
// b.
func ParseDelta(b []byte) (*Delta, error) {
	if len(b) == 0 {
		return nil, errors.New("parse view delta: input is empty")
	}
	if b[0] != deltaPlain && b[0] != deltaVirtual {
		return nil, fmt.Errorf("parse view delta: unsupported format %d (this program reads formats %d and %d); use the release that wrote the delta",
			b[0], deltaPlain, deltaVirtual)
	}
	r := decoder{rest: b[1:]}
	d := &Delta{Cluster: r.name(), Instance: r.uint32()}
	d.Change = r.change(Levels)
	if b[0] == deltaVirtual {
		d.Virtual = r.uint64()
		r.invalid = r.invalid || d.Virtual == 0
	}
	if r.invalid {
		return nil, errors.New("parse view delta: input is truncated or nested too deeply")
	}
	if len(r.rest) != 0 {
		return nil, fmt.Errorf("parse view delta: %d trailing bytes", len(r.rest))
	}
	if err := d.check(); err != nil {
		return nil, fmt.Errorf("parse view delta %d: %w", d.Seq, err)
	}
	return d, nil
}

// count decodes the length of a list whose items take at least minSize bytes each. It rejects a length that the
// remaining input cannot hold, which limits how much memory bad input can make the caller allocate.
func (d *decoder) count(minSize int) int {
	n := int(d.uint32())
	if n > len(d.rest)/minSize {
		d.invalid, d.rest = true, nil
		return 0
	}
	return n
}

// change decodes a Change whose level must be lower than parentLevel.
func (d *decoder) change(parentLevel uint8) (c Change) {
	c = Change{Level: d.take(1)[0], Number: d.uint16(), Generation: d.uint16(), Seq: d.uint64(), Digest: d.uint64(), Base: d.uint64()}
	if c.Level >= parentLevel {
		d.invalid, d.rest = true, nil
		return c
	}
	if n := d.count(2); n > 0 {
		c.Gone = make([]uint16, n)
		for i := range c.Gone {
			c.Gone[i] = d.uint16()
		}
	}
	if n := d.count(1 + 2 + 8); n > 0 {
		c.Joined = make([]Identity, n)
		for i := range c.Joined {
			c.Joined[i] = Identity{Name: d.name(), Group: c.Number, Slot: d.uint16(), Incarnation: d.uint64()}
		}
	}
	for range d.count(changeMin) {
		c.Below = append(c.Below, d.change(c.Level))
	}
	return c
}

// check returns an error if d cannot be encoded.
func (d *Delta) check() error {
	if len(d.Cluster) > NameMax {
		return fmt.Errorf("cluster name is longer than %d bytes", NameMax)
	}
	return d.Change.check(Levels)
}

func (c *Change) check(parentLevel uint8) error {
	if c.Level >= parentLevel {
		return fmt.Errorf("group %d at level %d cannot be nested in a group at level %d", c.Number, c.Level, parentLevel)
	}
	if c.Level > 0 && len(c.Joined) > 0 || c.Level == 0 && len(c.Below) > 0 {
		return fmt.Errorf("group %d at level %d: only level 0 can contain members, and only higher levels can contain groups", c.Number, c.Level)
	}
	for i, s := range c.Gone {
		if i > 0 && c.Gone[i-1] >= s {
			return fmt.Errorf("group %d at level %d: removed entry %d is out of order", c.Number, c.Level, s)
		}
	}
	for i := range c.Joined {
		m := &c.Joined[i]
		if m.Group != c.Number || i > 0 && c.Joined[i-1].Slot >= m.Slot {
			return fmt.Errorf("group %d: member %.80q is out of order or belongs to another group", c.Number, m.Name)
		}
		if len(m.Name) > NameMax {
			return fmt.Errorf("group %d: name is %d bytes long, the limit is %d", c.Number, len(m.Name), NameMax)
		}
	}
	for i := range c.Below {
		o := &c.Below[i]
		if o.Level != c.Level-1 || o.Number/PerBranch != c.Number || i > 0 && c.Below[i-1].Number >= o.Number {
			return fmt.Errorf("group %d at level %d is out of order or does not belong in group %d at level %d", o.Number, o.Level, c.Number, c.Level)
		}
		if o.Virtual != 0 {
			return fmt.Errorf("group %d at level %d has a table of virtual clusters, but is not the top group", o.Number, o.Level)
		}
		if err := o.check(c.Level); err != nil {
			return err
		}
	}
	return nil
}
