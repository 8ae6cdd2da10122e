package vms

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"

	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/virtual"
	"rollcall/view"
	"rollcall/view/publish"
)

var errNoMachines = errors.New("this cluster provides no virtual machines: its configuration has no section [virtual]")

// Virtual implements publish.Provider: hosts are asked how their machines fare.
func (s *Hosting) Virtual(ctx context.Context) (publish.VirtualDocument, error) {
	d := publish.VirtualDocument{Schema: publish.Schema, Clusters: []publish.VirtualCluster{}}
	if len(s.Config.Virtual.Hosts) == 0 {
		return d, errNoMachines
	}
	t := s.withStandbys(s.Table())
	if in := s.Installed(); in != nil {
		valid, _ := s.Lease(in.Cluster)
		d.Outdated, d.Hosts = !valid, s.rooms(t, in.Cluster.Top)
	}
	d.Drained = t.Drained
	fares := s.fares(ctx, rpc.OfCluster)
	for i := range t.Clusters {
		c := publish.VirtualCluster{VirtualSpec: publish.VirtualSpec(t.Clusters[i].Spec)}
		c.Machines = tellMachines(&t.Clusters[i], s.Config.Virtual.Addresses, fares)
		s.tellStuck(&t.Clusters[i], t, c.Machines)
		s.explainWaits(&t.Clusters[i], c.Machines)
		held := &publish.VerifyDocument{}
		for _, m := range c.Machines {
			if v := fares[m.ID].Holds; v != nil {
				survey.Merge(held, &publish.VerifyDocument{Views: []publish.Verdict{*v}})
			} else if m.State == publish.MachineRuns {
				held.Silent = append(held.Silent, m.Name)
			}
		}
		survey.Finalize(held)
		c.Views, c.Silent = held.Views, held.Silent
		d.Clusters = append(d.Clusters, c)
	}
	return d, nil
}

// Hosted implements publish.Provider.
func (s *Hosting) Hosted() (publish.HostedDocument, error) {
	d := publish.HostedDocument{Schema: publish.Schema, Clusters: []publish.HostedCluster{}}
	if len(s.Config.Virtual.Hosts) == 0 && s.agreed.table.Load() == nil {
		return d, errNoMachines
	}
	several, fenced := len(s.Config.Virtual.Hosts) > 1, s.fenced()
	if several && !fenced && s.Config.VirtualHost() {
		return d, errors.New("machines that several hosts may run need a kernel that answers: with attach = \"socket\" nothing would cut them off in time")
	}
	in := s.Installed()
	if in == nil {
		return d, nil
	}
	t := s.Table() // which is never older than the view
	d.Valid, _ = s.Lease(in.Cluster)
	d.Keep, d.Moves = disksOn(t, s.Config.Node), true
	d.All, d.Wait, d.ExpireDisks = idsIn(t), waitingFor(t, s.Config.Node), d.Valid && !s.inMaintenance(s.Config.Node)
	home := homeOf(s.Config.Node, s.Config.Own().ID, in.Cluster)
	if fenced && home != nil {
		d.Stay = rightOf(home)
	}
	if several {
		d.Right = d.Stay
	}
	has := t.Home(s.Config.Node)
	if has == nil || home == nil || *has != *home || len(s.Config.Virtual.Hosts) == 0 { // or they were an earlier stay's
		return d, nil
	}
	for i := range t.Clusters {
		c := &t.Clusters[i]
		machines := tellMachines(c, s.Config.Virtual.Addresses, nil)
		var here, coming []string
		for j := range machines {
			switch m := &machines[j]; {
			case m.Host == s.Config.Node && !m.Stopped:
				here, m.Anew = append(here, m.Name), whyElsewhere(t, in.Cluster.Top, &c.Machines[j])
				if m.Moving {
					s.showWay(&d, m.Next)
				}
			case m.Moving && m.Next == s.Config.Node:
				coming = append(coming, m.Name)
			}
		}
		hosted := publish.HostedCluster{VirtualSpec: publish.VirtualSpec(c.Spec), Key: c.Key, Machines: machines, Here: here}
		if len(here) > 0 {
			d.Clusters = append(d.Clusters, hosted)
		}
		if hosted.Here = coming; len(coming) > 0 {
			d.Coming = append(d.Coming, hosted)
		}
	}
	return d, nil
}

// idsIn are those of all machines.
func idsIn(t *virtual.Table) *publish.VirtualIDs {
	var ids []uint64
	for _, m := range each(t) {
		ids = append(ids, m.ID)
	}
	slices.Sort(ids)
	all := &publish.VirtualIDs{Last: t.Made, Are: [][2]uint64{}}
	for _, id := range ids {
		if n := len(all.Are); n > 0 && all.Are[n-1][1]+1 == id {
			all.Are[n-1][1] = id
		} else {
			all.Are = append(all.Are, [2]uint64{id, id})
		}
	}
	return all
}

// rightOf is the right to run machines that a host has by its stay in the view.
func rightOf(home *virtual.Home) *publish.Right {
	return &publish.Right{Incarnation: publish.Hex(home.Incarnation), Generation: home.Generation}
}

// disksOn are the machines whose disks a host keeps, and which it does not run: they were stopped, or nobody said yet
// that they run elsewhere.
func disksOn(t *virtual.Table, host string) (ids []uint64) {
	for c, m := range each(t) {
		if c.Image != "" && cmp.Or(m.Disk, m.Host) == host && (m.Stopped || m.Host != host) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// tellMachines describes the machines of a cluster, and how they fare as far as that is known.
func tellMachines(c *virtual.Cluster, network netip.Prefix, fares map[uint64]publish.MachineReport) []publish.VirtualMachine {
	told := make([]publish.VirtualMachine, len(c.Machines))
	for i := range c.Machines {
		m := &c.Machines[i]
		told[i] = publish.VirtualMachine{
			ID: m.ID, Name: c.MachineName(m), Address: netip.PrefixFrom(virtual.AddressOf(m.ID, network), network.Bits()).String(),
			Host: m.Host, Next: m.Next, Disk: m.Disk, Moving: m.Moving, Stopped: m.Stopped, Ordered: m.Since, State: publish.MachineWaits,
		}
		if m.Failed.Hosts > 0 {
			told[i].Why = m.Failed.Last + " gave up: " + m.Failed.Reason()
		}
		if r, runs := fares[m.ID]; runs && r.State != "" && m.Host != "" {
			told[i].State, told[i].Since, told[i].Starts, told[i].Why, told[i].Strange = r.State, r.Since, r.Starts, r.Why, r.Frames["strange"]
			told[i].Anew = r.Anew
			tellMove(&told[i], r.Move)
		} else if m.Stopped && m.Failed.Hosts > 0 {
			told[i].State = publish.MachineFailed
		} else if m.Stopped {
			told[i].State = publish.MachineStopped
		} else if fares != nil && m.Host != "" {
			told[i].State, told[i].Why = publish.MachineUnknown, "the rollcalld of "+m.Host+" does not say"
		} else if fares != nil && c.Wait != 0 && m.Disk != "" {
			told[i].Why = "it waits for " + m.Disk + ", which is gone, or has no room; rollcall vc move has another host start it"
		} else if fares != nil && told[i].Why == "" {
			told[i].Why = "no host that may run it has room"
		}
	}
	return told
}

// Amiss says which virtual machines should run and do not, and why, so that of each one node tells: its host, and of
// those that no host has whoever leads the cluster. One that was stopped or paused by order is as it should be.
func (s *Hosting) Amiss() (list []string) {
	if len(s.Config.Virtual.Hosts) == 0 {
		return nil
	}
	in, t := s.Installed(), s.Table()
	fares := s.faresHere(t)
	leads := in != nil && in.Cluster.Leader == s.Config.Node
	for i := range t.Clusters {
		c := t.Clusters[i]
		var own []virtual.Machine // of thousands only these are described
		for _, m := range c.Machines {
			if (!m.Stopped || m.Failed.Hosts > 0) && (m.Host == s.Config.Node || m.Host == "" && leads) {
				own = append(own, m)
			}
		}
		c.Machines = own
		described := tellMachines(&c, s.Config.Virtual.Addresses, fares)
		s.explainWaits(&c, described)
		for _, m := range described {
			if m.State != publish.MachineRuns && m.State != publish.MachineMigrates && m.Why != "" {
				list = append(list, m.Name+": "+shortWhy(m.Why))
			}
		}
	}
	return list
}

// States counts by cluster and state the machines of which this host tells: its own, and for the root those without a
// host.
func (s *Hosting) States(root bool) map[string]map[publish.MachineState]int {
	t := s.Table()
	fares, all := s.faresHere(t), map[string]map[publish.MachineState]int{}
	for i := range t.Clusters {
		c := &t.Clusters[i]
		all[c.Name] = map[publish.MachineState]int{}
		for _, one := range tellMachines(c, s.Config.Virtual.Addresses, fares) {
			if one.Host == s.Config.Node || one.Host == "" && root {
				all[c.Name][one.State]++
			}
		}
	}
	return all
}

// Alone counts by cluster the machines of this host that no other one has room for; nil where there is no other.
func (s *Hosting) Alone() map[string]int {
	if len(s.Config.Virtual.Hosts) < 2 {
		return nil
	}
	alone, t := map[string]int{}, s.withStandbys(s.Table())
	for i := range t.Clusters {
		c := &t.Clusters[i]
		for _, m := range c.Machines {
			if m.Host == s.Config.Node && !m.Stopped {
				alone[c.Name] += 0
				if m.Next == "" && c.Wait == 0 {
					alone[c.Name]++
				}
			}
		}
	}
	return alone
}

// Room is what this host has left for machines; nil where it is to run none.
func (s *Hosting) Room() *publish.VirtualHost {
	in := s.Installed()
	if in == nil || !s.Config.VirtualHost() {
		return nil
	}
	rooms := s.rooms(s.withStandbys(s.Table()), in.Cluster.Top)
	i := slices.IndexFunc(rooms, func(h publish.VirtualHost) bool { return h.Name == s.Config.Node })
	if i < 0 {
		return nil
	}
	return &rooms[i]
}

// rooms are the hosts of a view, by name, with what they have left for virtual machines.
func (s *Hosting) rooms(t *virtual.Table, in *view.Group) (list []publish.VirtualHost) {
	v := &s.Config.Virtual
	runs, keeps := map[string]int{}, map[string]int{}
	for _, m := range each(t) {
		runs[m.Host]++
		keeps[m.Next]++
	}
	for _, h := range t.Left(hostsIn(v, in, t)) {
		list = append(list, publish.VirtualHost{
			Name: h.Name, Machines: runs[h.Name], Keeps: keeps[h.Name], CPUs: v.CPUs, Memory: v.Memory, CPUsLeft: max(0, h.CPUs), MemoryLeft: h.Memory,
		})
	}
	slices.SortFunc(list, func(a, b publish.VirtualHost) int { return cmp.Compare(a.Name, b.Name) })
	return list
}
