package virtual

import (
	"fmt"
	"slices"
)

// Better returns the host on which the named VM would be placed if it were new, provided that this host is strictly
// better than its current one. Otherwise it returns "". Each move to such a host spreads the VMs more evenly, so a
// sequence of these moves terminates.
func (t *Table) Better(machine string, hosts []Host) string {
	c, m := t.Machine(machine)
	running := m != nil && !m.Stopped
	if !running || m.Moving || m.Disk != "" {
		return ""
	}
	p := newPlacement(hosts)
	from, found := p.index[m.Host]
	if !found {
		return ""
	}
	others := t.afterMigrations(m.ID)
	each := func(take func(*Cluster, *Machine)) {
		for i := range others {
			for j := range others[i].Machines {
				take(&others[i], &others[i].Machines[j])
			}
		}
	}
	each(func(c *Cluster, m *Machine) { p.reserve(c, m.Host) })
	load := slices.Clone(p.load)
	each(func(c *Cluster, m *Machine) { p.reserve(c, m.Next) })
	p.load = load // Standby reservations use up capacity, but do not count as load.
	i, _ := t.search(c.Name)
	p.beginCluster(&others[i], false)
	if to := p.pick(none); to != none && p.compare(to, from) < 0 {
		return p.hosts[to].Name
	}
	return ""
}

// afterMigrations returns the clusters as they will be when all current migrations have finished, omitting the VM with
// the given ID. The source of each migration becomes Next, because its capacity stays in use until then.
func (t *Table) afterMigrations(without uint64) []Cluster {
	clusters := slices.Clone(t.Clusters)
	for i := range clusters {
		c := &clusters[i]
		c.Machines = slices.DeleteFunc(slices.Clone(c.Machines), func(m Machine) bool { return m.ID == without })
		for j := range c.Machines {
			if m := &c.Machines[j]; m.Moving {
				m.Host, m.Next = m.Next, m.Host
			}
		}
	}
	return clusters
}

// Unneeded returns an error if o is a host's request for a balancing move that no longer improves the spread, for
// example because other hosts moved their VMs first. It returns nil for all other commands, which
// include the requests of a drained host.
func (t *Table) Unneeded(o *Command, hosts []Host) error {
	rebalances := o.Kind == CommandMove && o.Host != "" && o.To != ""
	if rebalances && !t.isDrained(o.Host) && t.Better(o.Names, hosts) != o.To {
		return fmt.Errorf("%.80s is not a better host for %.80s than %.80s", o.To, o.Names, o.Host)
	}
	return nil
}
