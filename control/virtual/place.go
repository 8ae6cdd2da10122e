package virtual

import "slices"

// Host is a member of an epoch that runs virtual machines, and what it offers to all of them together.
type Host struct {
	Home
	Group  uint16
	CPUs   int
	Memory uint64 // bytes
}

// Place gives a host to each machine that is to run and has none in the epoch of these members, and a Next to each
// that has none. What runs stays where it is. The machines of a cluster are spread over hosts, then over groups, and
// Next is of another group than Host where that is possible. Where nothing changes it gives the table itself.
//
// The hosts are all of the epoch that run virtual machines. What a host offers now binds no machine that it has
// already.
func (t *Table) Place(hosts []Host) *Table { return t.PlaceWithGrace(hosts, Grace{}) }

// PlaceWithGrace is like Place, but keeps VMs with their disks as far as the grace policy requires.
func (t *Table) PlaceWithGrace(hosts []Host, grace Grace) *Table {
	p := newPlacement(hosts)
	p.grace = grace
	n := *t.movingWithin(p.index).At(func(h Home) bool { i, found := p.index[h.Name]; return found && p.hosts[i].Home == h })
	n.Clusters = slices.Clone(n.Clusters)
	for i := range n.Clusters {
		c := &n.Clusters[i]
		c.Machines = slices.Clone(c.Machines)
		for j := range c.Machines {
			p.take(c, c.Machines[j].Host)
		}
	}
	for i := range n.Clusters {
		p.findHosts(&n.Clusters[i], t.Clusters[i].Machines)
	}
	for _, moving := range []bool{true, false} {
		for i := range n.Clusters {
			p.keepNext(&n.Clusters[i], moving)
		}
	}
	for i := range n.Clusters {
		p.findNext(&n.Clusters[i])
	}
	n.Hosts = n.Hosts[:0:0]
	for i := range p.hosts {
		n.Hosts = append(n.Hosts, p.hosts[i].Home)
	}
	n.keepHomes()
	if n.equal(t) {
		return t
	}
	n.Version = t.Version + 1
	return &n
}

// equal reports whether two tables of the same clusters place their machines alike.
func (t *Table) equal(o *Table) bool {
	return slices.Equal(t.Hosts, o.Hosts) && slices.Equal(t.Away, o.Away) && slices.Equal(t.Drained, o.Drained) && slices.EqualFunc(t.Clusters, o.Clusters, func(a, b Cluster) bool { return slices.Equal(a.Machines, b.Machines) })
}

// findHosts gives a host to those that are to run and have none: the one that ran them last, where that is there again
// and did not give up, since it has their disks, or even their processes, still.
func (p *placement) findHosts(c *Cluster, last []Machine) {
	p.turnTo(c, false)
	for i := range c.Machines {
		m := &c.Machines[i]
		gaveUp := "" // just now: later on, the host with the disk may try again
		if f := &m.Failed; m.Stopped && m.Host == "" && f.Hosts > 0 && f.Hosts < FailuresMax {
			m.Stopped, gaveUp = false, f.Last
		}
		if m.Host != "" || m.Stopped {
			continue
		}
		if p.grace.pins(c, m) {
			if host := p.pickOf("", m.Disk); host != none {
				p.put(m, host)
			}
			continue
		}
		host := p.pickOf(gaveUp, m.Disk, last[i].Host)
		if host == none {
			host = p.pickBut(m.Failed.Last)
		}
		if host == none {
			return // the machines of a cluster are all alike
		}
		p.put(m, host)
	}
}

// keepNext leaves to machines the Next that they have, where hosts that were found left the room for it: to those that
// move there, or to the others.
func (p *placement) keepNext(c *Cluster, moving bool) {
	if moving && !slices.ContainsFunc(c.Machines, func(m Machine) bool { return m.Moving }) {
		return
	}
	p.turnTo(c, false)
	for i := range c.Machines {
		m := &c.Machines[i]
		if moving && m.Moving && m.Next == "" {
			if next := p.pick(p.index[m.Host]); next != none {
				m.Next = p.hosts[next].Name
			}
		}
		if m.Moving != moving || m.Next == "" && !moving {
			continue
		}
		next, there := p.index[m.Next]
		if m.Stopped || !moving && p.grace.deniesStandby(c, m) || !there || !p.fits(next) {
			m.Next, m.Moving = "", false
			continue
		}
		p.take(c, m.Next)
		p.count(m.Next)
	}
}

// findNext gives a Next to those that run and have none.
func (p *placement) findNext(c *Cluster) {
	p.turnTo(c, true)
	for i := range c.Machines {
		m := &c.Machines[i]
		if m.Next != "" || m.Host == "" || m.Stopped || p.grace.deniesStandby(c, m) {
			continue
		}
		if next := p.pick(p.index[m.Host]); next != none {
			m.Next = p.hosts[next].Name
			p.take(c, m.Next)
			p.count(m.Next)
		}
	}
}
