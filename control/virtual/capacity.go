package virtual

// Left returns the hosts with their remaining capacity, after subtracting the VMs that they run and those for which
// they are the standby. If a host now offers less than it used to, CPUs may be negative. Memory stops at zero.
func (t *Table) Left(hosts []Host) []Host {
	p := newPlacement(hosts)
	for i := range t.Clusters {
		c := &t.Clusters[i]
		for j := range c.Machines {
			p.reserve(c, c.Machines[j].Host)
			p.reserve(c, c.Machines[j].Next)
		}
	}
	return p.hosts
}
