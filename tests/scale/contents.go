package scale

import (
	"encoding/binary"
	"errors"
	"fmt"

	"rollcall/control"
	"rollcall/control/protocol"
	"rollcall/control/virtual"
	"rollcall/view"
)

// contents keeps a single copy of every group state, delta and view that hosts have in common, so that tens of
// thousands of hosts fit into one process. The body of a message holds only the number of a delta, and size returns the
// length of the real encoding.
type contents struct {
	deltas  map[uint32]packed                   // the deltas by number
	next    uint32                              // the number of the next delta
	packs   map[[2]*view.Group]uint32           // the number of the delta between two group states
	results map[*view.Delta]*view.Group         // the group state to which each delta leads
	changes map[[2]*view.Group]protocol.Changes // the changes between two group states
	views   map[uint64]*view.View               // the views by hash
	largest int                                 // the size in bytes of the largest encoded delta

	tables map[uint64]*virtual.Table // tables holds the tables of virtual clusters by hash.
	runs   map[placementKey]*virtual.Table
}

// packed is a delta without its lists of changes, which contents.results makes unnecessary. Keeping the lists would
// cost a copy of the whole member list for each epoch that a node fetches.
type packed struct {
	*view.Delta
	size int
}

// placementKey identifies a table of virtual clusters in one epoch.
type placementKey struct {
	table *virtual.Table
	in    *view.Group
}

func newCodec() *contents {
	c := &contents{}
	c.forget()
	return c
}

// forget discards all cached values.
func (c *contents) forget() {
	c.deltas = map[uint32]packed{}
	c.packs = map[[2]*view.Group]uint32{}
	c.results = map[*view.Delta]*view.Group{}
	c.changes = map[[2]*view.Group]protocol.Changes{}
	c.views = map[uint64]*view.View{}
	c.tables, c.runs = map[uint64]*virtual.Table{}, map[placementKey]*virtual.Table{}
}

// keep stores a delta that leads to g and returns its number.
func (c *contents) keep(d *view.Delta, g *view.Group, size int) uint32 {
	i := c.next
	c.next++
	d.Level, d.Number, d.Generation, d.Seq, d.Digest = g.Level, g.Number, g.Generation, g.Seq, g.Digest
	d.Gone, d.Joined, d.Below = nil, nil, nil
	c.deltas[i], c.results[d] = packed{d, size}, g
	return i
}

// Pack implements protocol.GroupStateCodec.
func (c *contents) Pack(cluster string, instance uint32, base, g *view.Group) ([]byte, error) {
	k := [2]*view.Group{base, g}
	i, ok := c.packs[k]
	if !ok {
		d := view.Between(cluster, instance, base, g)
		body, err := d.AppendBinary(nil)
		if err != nil {
			return nil, err
		}
		if len(body) > protocol.PartMax*protocol.PartsMax {
			return nil, fmt.Errorf("the group state is too large: %d bytes", len(body))
		}
		i = c.keep(d, g, len(body))
		c.packs[k] = i
		c.largest = max(c.largest, len(body))
	}
	return binary.BigEndian.AppendUint32(nil, i), nil
}

// size returns the length of the encoding that a body stands for.
func (c *contents) size(body []byte) int { return c.deltas[binary.BigEndian.Uint32(body)].size }

// Unpack implements protocol.GroupStateCodec.
func (c *contents) Unpack(body []byte) (*view.Delta, error) {
	d, ok := c.deltas[binary.BigEndian.Uint32(body)]
	if !ok {
		return nil, errors.New("the group state has been discarded")
	}
	return d.Delta, nil
}

// Apply implements protocol.GroupStateCodec. It looks up the result instead of computing it.
func (c *contents) Apply(d *view.Delta, base *view.Group) (*view.Group, error) {
	if g := c.results[d]; g != nil && (d.Base == 0 || base != nil && base.Digest == d.Base && base.Level == d.Level && base.Number == d.Number) {
		return g, nil
	}
	return d.Apply(base) // The base does not match, so this returns the error.
}

// Changes implements protocol.GroupStateCodec. It reports no changes for a host's first view, because no measurement
// needs them.
func (c *contents) Changes(from, to *view.Group) protocol.Changes {
	if from == nil {
		return protocol.Changes{}
	}
	k := [2]*view.Group{from, to}
	o, ok := c.changes[k]
	if !ok {
		o = control.GroupChanges(from, to)
		c.changes[k] = o
	}
	return o
}

// Share implements protocol.GroupStateCodec. It identifies views by their hash and leader.
func (c *contents) Share(v *view.View) *view.View {
	h := v.Hash()
	if o := c.views[h]; o != nil && o.Leader == v.Leader {
		return o
	}
	c.views[h] = v
	return v
}

// Table implements protocol.Tables.
func (c *contents) Table(b []byte) (*virtual.Table, error) {
	hash := virtual.HashOf(b)
	if t := c.tables[hash]; t != nil {
		return t, nil
	}
	t, err := virtual.Parse(b)
	c.tables[hash] = t
	return t, err
}

// Runs implements protocol.Tables.
func (c *contents) Runs(t *virtual.Table, g *view.Group) *virtual.Table {
	k := placementKey{t, g}
	if c.runs[k] == nil {
		c.runs[k] = control.RunsIn(t, g)
	}
	return c.runs[k]
}
