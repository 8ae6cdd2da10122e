package virtual

import (
	"cmp"
	"fmt"
	"slices"
)

// placement is the working state of Place, which handles one cluster at a time. It finds a host in two steps: each
// group caches its best host until a VM is placed in that group, and the best of those hosts wins.
type placement struct {
	hosts   []Host         // hosts is sorted by group and name. CPUs and Memory hold the remaining capacity.
	index   map[string]int // index maps a host's name to its position in hosts.
	load    []int          // load counts, for each host, the VMs for which it is Host or Next.
	groupOf []int          // groupOf holds each host's position in groups.
	groups  []group
	grace   Grace

	// The remaining fields describe the cluster that is being placed.
	cluster    *Cluster
	eligible   []bool // eligible marks the hosts that may run its VMs. If it is nil, all hosts may.
	clusterVMs []int  // clusterVMs counts, for each host, the cluster's VMs for which it is Host or Next.
}

// group is the placement state of one group of hosts.
type group struct {
	first, end int // The group's hosts are placement.hosts[first:end].
	clusterVMs int // clusterVMs counts the VMs of the current cluster in this group.
	best       int // best is the host that should get the next VM. It is valid only if cached is set.
	cached     bool
}

// none is the host index that means no host.
const none = -1

func newPlacement(hosts []Host) *placement {
	p := &placement{
		hosts: slices.Clone(hosts), index: make(map[string]int, len(hosts)), groupOf: make([]int, len(hosts)),
		load: make([]int, len(hosts)), clusterVMs: make([]int, len(hosts)),
	}
	slices.SortFunc(p.hosts, func(a, b Host) int { return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Name, b.Name)) })
	for i := range p.hosts {
		p.index[p.hosts[i].Name] = i
		if i == 0 || p.hosts[i].Group != p.hosts[i-1].Group {
			p.groups = append(p.groups, group{first: i})
		}
		p.groupOf[i] = len(p.groups) - 1
		p.groups[p.groupOf[i]].end = i + 1
	}
	return p
}

// reserve subtracts the size of one VM of c from a host's capacity. It ignores unknown hosts.
func (p *placement) reserve(c *Cluster, host string) {
	if i, found := p.index[host]; found {
		h := &p.hosts[i]
		h.CPUs -= c.CPUs
		h.Memory -= min(h.Memory, c.Memory) // The host may now offer less than its VMs use.
		p.load[i]++
	}
}

// assign makes host the Host of a VM of the current cluster.
func (p *placement) assign(m *Machine, host int) {
	m.Host = p.hosts[host].Name
	m.normalizeDisk()
	p.reserve(p.cluster, m.Host)
	p.count(m.Host)
}

// beginCluster makes c the current cluster, and counts its VMs on each host. If next is set, the counts include standby
// reservations.
func (p *placement) beginCluster(c *Cluster, next bool) {
	p.cluster = c
	p.eligible, _ = c.eligibleHosts(p.hosts) // The hostlist was validated when it entered the table.
	clear(p.clusterVMs)
	for g := range p.groups {
		p.groups[g].clusterVMs, p.groups[g].cached = 0, false
	}
	for i := range c.Machines {
		p.count(c.Machines[i].Host)
		if next {
			p.count(c.Machines[i].Next)
		}
	}
}

func (p *placement) count(host string) {
	if i, found := p.index[host]; found {
		p.clusterVMs[i]++
		g := &p.groups[p.groupOf[i]]
		g.clusterVMs++
		g.cached = false
	}
}

// fits reports whether host i can take another VM of the current cluster.
func (p *placement) fits(i int) bool {
	c, h := p.cluster, &p.hosts[i]
	if h.NoStorage && c.Image != "" {
		return false
	}
	belowLimit := c.MaxPerHost == 0 || p.clusterVMs[i] < c.MaxPerHost
	hasCapacity := h.CPUs >= c.CPUs && h.Memory >= c.Memory && belowLimit
	return hasCapacity && (p.eligible == nil || p.eligible[i])
}

// pick returns the best host for the next VM of the current cluster, or none if no host fits. Unless avoid is none, the
// result differs from avoid, and is in a different group if possible.
func (p *placement) pick(avoid int) int {
	best := none
	for g := range p.groups {
		if avoid != none && p.groupOf[avoid] == g {
			continue
		}
		if !p.groups[g].cached {
			p.groups[g].best, p.groups[g].cached = p.pickIn(g, none), true
		}
		if i := p.groups[g].best; i != none && (best == none || p.before(i, best)) {
			best = i
		}
	}
	if best == none && avoid != none {
		return p.pickIn(p.groupOf[avoid], avoid)
	}
	return best
}

// pickFirstOf returns the first of the named hosts that fits and is not gaveUp, or none.
func (p *placement) pickFirstOf(gaveUp string, names ...string) int {
	for _, name := range names {
		if i, found := p.index[name]; found && name != gaveUp && p.fits(i) {
			return i
		}
	}
	return none
}

// pickOtherThan returns the best host for a VM on which the host failed has given up. It returns that same host only if
// no other fits.
func (p *placement) pickOtherThan(failed string) int {
	i, found := p.index[failed]
	if !found {
		return p.pick(none)
	}
	if other := p.pick(i); other != none || !p.fits(i) {
		return other
	}
	return i
}

// pickIn returns the best host in group g other than avoid, or none.
func (p *placement) pickIn(g, avoid int) int {
	best := none
	for i := p.groups[g].first; i < p.groups[g].end; i++ {
		usable := i != avoid && p.fits(i)
		if usable && (best == none || p.before(i, best)) {
			best = i
		}
	}
	return best
}

// before reports whether host a is preferred to host b. A tie goes to the lower index.
func (p *placement) before(a, b int) bool {
	better := p.compare(a, b)
	return better < 0 || better == 0 && a < b
}

// compare returns a negative number if host a is better than host b for the next VM. It compares the number of the
// cluster's VMs on the host, then the number in the host's group, and then the host's VMs of all clusters.
func (p *placement) compare(a, b int) int {
	if x, y := p.clusterVMs[a], p.clusterVMs[b]; x != y {
		return x - y
	}
	if x, y := p.groups[p.groupOf[a]].clusterVMs, p.groups[p.groupOf[b]].clusterVMs; x != y {
		return x - y
	}
	return p.load[a] - p.load[b]
}

// Crowds returns an error if more VMs would be without a host under this table than under before, or if VMs would
// outgrow the hosts that they have. The error names the limit that is in the way. A started VM that waits for its
// own host is no error, because capacity elsewhere would not help it.
func (t *Table) Crowds(before *Table, hosts []Host) error {
	if err := t.checkGrowth(before, hosts); err != nil {
		return err
	}
	placed := t.Place(hosts)
	more := placed.Waiting() - before.Place(hosts).Waiting() - placed.countPinnedStarts(before)
	if more <= 0 {
		return nil
	}
	if t.Place(withStorage(hosts)).Waiting() < placed.Waiting() {
		return fmt.Errorf("%d VMs would have no host because hosts cannot use the shared storage: run rollcall status on the hosts to see why", more)
	}
	for i := range t.Clusters { // Check whether lifting one of a cluster's own limits would help.
		c := t.Clusters[i]
		loose := *t
		loose.Clusters = slices.Clone(t.Clusters)
		if loose.Clusters[i].MaxPerHost = 0; c.MaxPerHost > 0 && loose.Place(hosts).Waiting() < placed.Waiting() {
			return fmt.Errorf(
				"virtual cluster %s: %d of its VMs would have no host with at most %d per host: raise max-per-host, or request fewer VMs",
				c.Name, more, c.MaxPerHost)
		}
		if loose.Clusters[i].Hosts = ""; c.Hosts != "" && loose.Place(hosts).Waiting() < placed.Waiting() {
			return fmt.Errorf(
				"virtual cluster %s: %d of its VMs would have no host because only %.80s may run them: list more hosts, or request fewer VMs",
				c.Name, more, c.Hosts)
		}
	}
	return fmt.Errorf("%d VMs would have no host with enough free CPUs and memory: request fewer or smaller VMs, or stop others", more)
}

// countPinnedStarts returns the number of VMs that were stopped in before, and that must now wait for
// their previous hosts.
func (t *Table) countPinnedStarts(before *Table) (n int) {
	for i := range t.Clusters {
		c := &t.Clusters[i]
		for _, m := range c.Machines {
			if m.Host != "" || m.Stopped || !(Grace{records: t.Records}).pins(c, &m) {
				continue
			}
			if _, was := before.Machine(c.MachineName(&m)); was != nil && was.Stopped {
				n++
			}
		}
	}
	return n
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
				p.reserve(&t.Clusters[i], m.Host)
			}
		}
	}
	p.beginCluster(&others, false)
	return p.pickFirstOf("", host) != none
}
