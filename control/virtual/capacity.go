package virtual

import "fmt"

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

// usage is the capacity that the VMs of one host need.
type usage struct {
	cpus   int
	memory uint64
}

// usageByHost returns the capacity that the VMs of each host need, without standby reservations.
func (t *Table) usageByHost() map[string]usage {
	all := map[string]usage{}
	for i := range t.Clusters {
		c := &t.Clusters[i]
		for _, m := range c.Machines {
			u := all[m.Host]
			all[m.Host] = usage{u.cpus + c.CPUs, u.memory + c.Memory}
		}
	}
	return all
}

// checkGrowth returns an error if the VMs of a host need more than under before, and more than the host offers. Place
// would not notice that, because VMs keep their host, where they get their new size when their guests reboot.
func (t *Table) checkGrowth(before *Table, hosts []Host) error {
	needed, neededBefore := t.usageByHost(), before.usageByHost()
	for _, h := range hosts {
		if now, was := needed[h.Name], neededBefore[h.Name]; now.cpus > max(was.cpus, h.CPUs) || now.memory > max(was.memory, h.Memory) {
			return fmt.Errorf("the VMs on %s would need %d CPUs and %v of memory, but it offers %d and %v: stop VMs or move them away first",
				h.Name, now.cpus, size(now.memory), h.CPUs, size(h.Memory))
		}
	}
	return nil
}
