package virtual

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"slices"
)

// Each host stores an excerpt of the table for each of its VMs. An excerpt is itself a table, so every release can read
// it. A cluster that has lost its table, or has returned to an older one, adopts the VMs with their IDs, identities and
// addresses. A guest that still runs behind its fence can then continue.

// Excerpt returns a table that contains only the VM m of c, without its placement. The table must have records.
func (t *Table) Excerpt(c *Cluster, m *Machine) *Table {
	r := t.RecordOf(c, m)
	r.Marks, r.Shutdown = 0, 0
	// A VM on which fewer than FailuresMax hosts have given up is about to start again.
	own := Machine{ID: m.ID, Number: m.Number, Stopped: m.Stopped && m.Failed.Hosts%FailuresMax == 0}
	e := &Table{Made: m.ID, Clusters: []Cluster{{c.Spec, c.Key, []Machine{own}}}, Records: &Records{[]Run{{m.ID, m.ID, r}}}}
	e.Clusters[0].Count = 1
	return e
}

// Claim is a host's statement that it has a VM.
type Claim struct {
	Host    string
	Excerpt *Table // Excerpt is the result of Table.Excerpt.
}

// NewAdoption returns the command with which a node adopts different VMs of one virtual cluster. The first claim
// supplies the cluster's spec. The VMs travel in Command.Key.
func NewAdoption(node string, claims []Claim) *Command {
	all := &Table{Clusters: slices.Clone(claims[0].Excerpt.Clusters), Records: &Records{}}
	c := &all.Clusters[0]
	c.Machines = nil
	var edits recordEdits
	for _, claim := range claims {
		m := claim.Excerpt.Clusters[0].Machines[0]
		m.Disk = claim.Host
		c.Machines = append(c.Machines, m)
		edits = append(edits, claim.Excerpt.Records.Runs...)
	}
	encoded := all.withAdopted(c, edits).Encode()
	return &Command{Kind: CommandAdopt, Host: node, Names: c.Name, Key: base64.StdEncoding.EncodeToString(encoded)}
}

// withAdopted completes a table after VMs with the given records have been appended to its cluster c.
func (t *Table) withAdopted(c *Cluster, edits recordEdits) *Table {
	slices.SortFunc(c.Machines, func(a, b Machine) int { return cmp.Compare(a.Number, b.Number) })
	c.Count = len(c.Machines)
	for _, run := range edits {
		t.Made = max(t.Made, run.Last)
	}
	t.pruneHosts()
	return t.withEdits(edits)
}

// adopt applies a CommandAdopt. A VM that the table knows is replaced only if it has no host (V1) and the claim has a
// newer disk. A delayed duplicate therefore changes nothing, and revives no deleted VM.
func (t *Table) adopt(o *Command) (*Table, error) {
	encoded, _ := base64.StdEncoding.DecodeString(o.Key) // Parse rejects the remains of invalid text.
	from, err := Parse(encoded)
	if err != nil || len(from.Clusters) != 1 {
		return nil, fmt.Errorf("recover %.80s: the description of its VMs is invalid", o.Names)
	}
	if t.Records == nil {
		return nil, fmt.Errorf("recover %.80s: %w", o.Names, errNoRecords)
	}
	n, theirs := t.nextVersion(), &from.Clusters[0]
	at, exists := n.search(theirs.Name)
	if !exists {
		n.Clusters = slices.Insert(n.Clusters, at, Cluster{Spec: theirs.Spec, Key: theirs.Key})
	}
	c := &n.Clusters[at]
	c.Machines = slices.Clone(c.Machines)
	var edits recordEdits
	for _, m := range theirs.Machines {
		r := from.RecordOf(theirs, &m)
		if known, _ := t.Records.find(m.ID); known.Identity == r.Identity {
			i := slices.IndexFunc(c.Machines, func(o Machine) bool { return o.ID == m.ID })
			if i < 0 || c.Machines[i].Host != "" || !known.Disk.IsOlderThan(&r.Disk) {
				continue
			}
			c.Machines = slices.Delete(c.Machines, i, i+1)
		}
		edits.set(m.ID, r)
		c.Machines = append(c.Machines, Machine{ID: m.ID, Number: m.Number, Stopped: m.Stopped, Disk: m.Disk})
	}
	if len(edits) == 0 {
		return t, nil
	}
	if c.Key != theirs.Key {
		return nil, fmt.Errorf("recover %s: another virtual cluster has that name now: delete it first", c.Name)
	}
	n = n.withAdopted(c, edits)
	if err := n.check(); err != nil {
		return nil, fmt.Errorf("recover %s: %w", c.Name, err)
	}
	return n, nil
}
