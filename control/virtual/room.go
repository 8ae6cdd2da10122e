package virtual

import (
	"cmp"
	"fmt"
	"slices"
)

// placement is what is known of the hosts while machines are placed. The next host is looked for in two steps: each
// group knows its best one until a machine goes there.
type placement struct {
	hosts  []Host         // by group and name; CPUs and Memory are what is left
	index  map[string]int // into hosts, by name
	busy   []int          // machines that each host has, or is Next of
	within []int          // the group of each host
	groups []group
	grace  Grace

	// Of the cluster at hand.
	cluster *Cluster
	named   []bool // hosts that may run its machines; nil: all
	here    []int  // machines of the cluster that each host has, or is Next of
}

// group is a group of hosts.
type group struct {
	first, end int // into hosts
	here       int // machines of the cluster at hand
	best       int // the host that is to have the next one, if known
	known      bool
}

// none is no host.
const none = -1

func newPlacement(hosts []Host) *placement {
	p := &placement{
		hosts: slices.Clone(hosts), index: make(map[string]int, len(hosts)), within: make([]int, len(hosts)),
		busy: make([]int, len(hosts)), here: make([]int, len(hosts)),
	}
	slices.SortFunc(p.hosts, func(a, b Host) int { return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Name, b.Name)) })
	for i := range p.hosts {
		p.index[p.hosts[i].Name] = i
		if i == 0 || p.hosts[i].Group != p.hosts[i-1].Group {
			p.groups = append(p.groups, group{first: i})
		}
		p.within[i] = len(p.groups) - 1
		p.groups[p.within[i]].end = i + 1
	}
	return p
}

// take uses a machine's room on a host up.
func (p *placement) take(c *Cluster, host string) {
	if i, there := p.index[host]; there {
		h := &p.hosts[i]
		h.CPUs -= c.CPUs
		h.Memory -= min(h.Memory, c.Memory) // it may offer less than it did
		p.busy[i]++
	}
}

// put gives a machine of the cluster at hand to a host.
func (p *placement) put(m *Machine, host int) {
	m.Host = p.hosts[host].Name
	m.settle()
	p.take(p.cluster, m.Host)
	p.count(m.Host)
}

// turnTo begins with the machines of a cluster. It counts those that hosts have and, with next, those that they are
// Next of.
func (p *placement) turnTo(c *Cluster, next bool) {
	p.cluster = c
	p.named, _ = c.named(p.hosts) // a table has no list that can not be read
	clear(p.here)
	for g := range p.groups {
		p.groups[g].here, p.groups[g].known = 0, false
	}
	for i := range c.Machines {
		p.count(c.Machines[i].Host)
		if next {
			p.count(c.Machines[i].Next)
		}
	}
}

func (p *placement) count(host string) {
	if i, there := p.index[host]; there {
		p.here[i]++
		g := &p.groups[p.within[i]]
		g.here++
		g.known = false
	}
}

// fits reports whether a host may have one more machine of the cluster.
func (p *placement) fits(i int) bool {
	c, h := p.cluster, &p.hosts[i]
	return h.CPUs >= c.CPUs && h.Memory >= c.Memory && (c.MaxPerHost == 0 || p.here[i] < c.MaxPerHost) && (p.named == nil || p.named[i])
}

// pick finds the host that is to have the next machine of the cluster; none has room for it, it may be. It is another
// than beside, and of another group where one has room.
func (p *placement) pick(beside int) int {
	best := none
	for g := range p.groups {
		if beside != none && p.within[beside] == g {
			continue
		}
		if !p.groups[g].known {
			p.groups[g].best, p.groups[g].known = p.pickIn(g, none), true
		}
		if i := p.groups[g].best; i != none && (best == none || p.before(i, best)) {
			best = i
		}
	}
	if best == none && beside != none {
		return p.pickIn(p.within[beside], beside)
	}
	return best
}

// pickOf finds the first of these hosts that has room for one more machine, and is not the one that gave up on it.
func (p *placement) pickOf(gaveUp string, names ...string) int {
	for _, name := range names {
		if i, there := p.index[name]; there && name != gaveUp && p.fits(i) {
			return i
		}
	}
	return none
}

// pickBut finds a host where another one gave up on the machine. That one is tried again where no other has room.
func (p *placement) pickBut(failed string) int {
	i, there := p.index[failed]
	if !there {
		return p.pick(none)
	}
	if other := p.pick(i); other != none || !p.fits(i) {
		return other
	}
	return i
}

// pickIn finds the host of a group.
func (p *placement) pickIn(g, beside int) int {
	best := none
	for i := p.groups[g].first; i < p.groups[g].end; i++ {
		if i != beside && p.fits(i) && (best == none || p.before(i, best)) {
			best = i
		}
	}
	return best
}

// before reports whether host a is to have a machine rather than b. Where they are alike it is the first.
func (p *placement) before(a, b int) bool {
	better := p.compare(a, b)
	return better < 0 || better == 0 && a < b
}

// compare is negative if a machine is better on host a than on b: it has fewer machines of the cluster, or its group
// has, or it has fewer of all clusters.
func (p *placement) compare(a, b int) int {
	if x, y := p.here[a], p.here[b]; x != y {
		return x - y
	}
	if x, y := p.groups[p.within[a]].here, p.groups[p.within[b]].here; x != y {
		return x - y
	}
	return p.busy[a] - p.busy[b]
}

// Crowds is why machines would have no host by this table that have one, or are not there, by the one before; nil: all
// would have one.
func (t *Table) Crowds(before *Table, hosts []Host) error {
	placed := t.Place(hosts)
	more := placed.Waiting() - before.Place(hosts).Waiting()
	if more <= 0 {
		return nil
	}
	for i := range t.Clusters { // by a limit of its own?
		c := t.Clusters[i]
		loose := *t
		loose.Clusters = slices.Clone(t.Clusters)
		if loose.Clusters[i].MaxPerHost = 0; c.MaxPerHost > 0 && loose.Place(hosts).Waiting() < placed.Waiting() {
			return fmt.Errorf("virtual cluster %s: %d of its machines would have no host, with at most %d on each: allow more there (max-per-host), or ask for fewer",
				c.Name, more, c.MaxPerHost)
		}
		if loose.Clusters[i].Hosts = ""; c.Hosts != "" && loose.Place(hosts).Waiting() < placed.Waiting() {
			return fmt.Errorf("virtual cluster %s: %d of its machines would have no host, since only %.80s may run them: name more, or ask for fewer", c.Name, more, c.Hosts)
		}
	}
	return fmt.Errorf("%d machines would have no host with enough processors and memory left: ask for fewer or smaller ones, or stop others", more)
}

// Accepts reports whether a host could run the named VM, if that VM were stopped first.
func (t *Table) Accepts(name, host string, hosts []Host) bool {
	cluster, machine := t.Machine(name)
	if machine == nil {
		return false
	}
	p, others := newPlacement(hosts), *cluster
	others.Machines = slices.DeleteFunc(slices.Clone(cluster.Machines), func(m Machine) bool { return m.ID == machine.ID })
	for i := range t.Clusters {
		for _, m := range t.Clusters[i].Machines {
			if m.ID != machine.ID {
				p.take(&t.Clusters[i], m.Host)
			}
		}
	}
	p.turnTo(&others, false)
	return p.pickOf("", host) != none
}
