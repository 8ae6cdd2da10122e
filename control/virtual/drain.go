package virtual

import "slices"

// Destination returns the best host to which the named VM can be live-migrated, other than the hosts in excluded. It
// returns "" if no such host has capacity.
func (t *Table) Destination(machine string, hosts []Host, excluded []string) string {
	n := *t
	n.Clusters = slices.Clone(t.Clusters)
	c, m := n.Machine(machine)
	if m == nil {
		return ""
	}
	c.Machines = slices.Clone(c.Machines)
	_, m = n.Machine(machine)
	m.Next, m.Moving = "", true
	hosts = slices.Clone(hosts)
	for i := range hosts {
		if slices.Contains(excluded, hosts[i].Name) {
			hosts[i].CPUs, hosts[i].Memory = 0, 0 // The host keeps the VMs that it has.
		}
	}
	if _, placed := n.Place(hosts).Machine(machine); placed.Moving {
		return placed.Next
	}
	return ""
}
