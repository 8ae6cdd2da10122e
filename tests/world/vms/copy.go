package vms

import "rollcall/control/virtual"

// Copy is a paused copy of a guest, which the source or the destination of a live migration holds. The zero Copy means
// that the host holds none.
type Copy struct {
	Machine     uint64 // Machine is the ID of the VM.
	Migration   uint64 // Migration is the Since of the VM during the transfer.
	incarnation uint64 // incarnation and generation identify the membership in which the host got the copy.
	generation  uint16
	Source      bool // Source is set on the source of the migration.
	// Outdated is set once the VM has run on another host. A real host cannot know this. Resuming such a copy violates
	// V7.
	Outdated bool
}

// NewCopy returns the copy that a host holds after the transfer of the migrating VM m in table t.
func NewCopy(host string, t *virtual.Table, m *virtual.Machine) Copy {
	home := t.Home(host)
	return Copy{Machine: m.ID, Migration: m.Since, incarnation: home.Incarnation, generation: home.Generation, Source: m.Host == host}
}

// Action returns what the host must do with the copy according to table t.
func (c *Copy) Action(host string, t *virtual.Table) virtual.CopyAction {
	_, m := Find(t, c.Machine)
	switch home := t.Home(host); {
	case m == nil || home == nil || home.Incarnation != c.incarnation || home.Generation != c.generation:
		return virtual.DiscardCopy
	case c.Source:
		return m.SourceAction(host, c.Migration)
	}
	return m.DestinationAction(host, c.Migration)
}

// Find returns the VM with the given ID and its cluster, or nil for both.
func Find(t *virtual.Table, id uint64) (*virtual.Cluster, *virtual.Machine) {
	for i := range t.Clusters {
		c := &t.Clusters[i]
		for j := range c.Machines {
			if c.Machines[j].ID == id {
				return c, &c.Machines[j]
			}
		}
	}
	return nil, nil
}
