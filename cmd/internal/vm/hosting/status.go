package hosting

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

var errNoVMs = errors.New("this cluster provides no virtual machines: its configuration has no [virtual] section")

// Virtual describes the virtual clusters. It queries the hosts for the status of their VMs.
func (s *Hosting) Virtual(ctx context.Context) (publish.VirtualDocument, error) {
	d := publish.VirtualDocument{Schema: publish.Schema, Clusters: []publish.VirtualCluster{}}
	if len(s.Config.Virtual.Hosts) == 0 {
		return d, errNoVMs
	}
	t := s.withStandbys(s.Table())
	if in := s.Installed(); in != nil {
		valid, _ := s.Lease(in.Cluster)
		d.Outdated, d.Hosts = !valid, s.capacities(t, in.Cluster.Top)
	}
	d.Drained, d.Images, d.SharedDisks = t.Drained, s.Config.Virtual.Images, s.Config.Virtual.Disks != ""
	d.GracePeriod = s.Config.VirtualGracePeriod().Seconds()
	reports := s.gatherReports(ctx, rpc.ScopeCluster)
	for i := range t.Clusters {
		c := publish.VirtualCluster{VirtualSpec: publish.VirtualSpec(t.Clusters[i].Spec)}
		c.Machines = describeVMs(t, &t.Clusters[i], s.Config.Virtual.Addresses, reports)
		s.explainUndrainable(&t.Clusters[i], t, c.Machines)
		s.explainWaits(t, &t.Clusters[i], c.Machines)
		held := &publish.VerifyDocument{}
		for _, m := range c.Machines {
			if v := reports[m.ID].Holds; v != nil {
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

// describeVMs describes the VMs of a cluster, with their status from reports. If reports is nil, no host was asked, and
// a missing report is not treated as a problem.
func describeVMs(t *virtual.Table, c *virtual.Cluster, network netip.Prefix, reports map[uint64]publish.MachineReport) []publish.VirtualMachine {
	described := make([]publish.VirtualMachine, len(c.Machines))
	for i := range c.Machines {
		m := &c.Machines[i]
		described[i] = publish.VirtualMachine{
			ID: m.ID, Name: c.MachineName(m),
			Host: m.Host, Next: m.Next, Disk: m.Disk, Moving: m.Moving, Stopped: m.Stopped, Ordered: m.Since, State: publish.MachineWaits,
		}
		describeRecord(&described[i], c, new(t.RecordOf(c, m)), network)
		described[i].LostData = t.HasLostData(c, m)
		describeState(&described[i], c, m, reports)
	}
	return described
}

// describeState fills in the state of a VM and the reason for that state.
func describeState(d *publish.VirtualMachine, c *virtual.Cluster, m *virtual.Machine, reports map[uint64]publish.MachineReport) {
	if m.Failed.Hosts > 0 {
		d.Why = m.Failed.Last + " gave up: " + m.Failed.Reason()
	}
	switch r := reports[m.ID]; {
	case r.State != "" && m.Host != "":
		d.State, d.Since, d.Starts, d.Why, d.Anew, d.Strange = r.State, r.Since, r.Starts, r.Why, r.Anew, r.Frames["strange"]
		d.Migration, d.Offline = r.Migration, r.Offline
		describeMigration(d, r.Move)
	case m.Stopped && m.Failed.Hosts > 0:
		d.State = publish.MachineFailed
	case m.Stopped:
		d.State = publish.MachineStopped
	case reports == nil:
	case m.Host != "":
		d.State, d.Why = publish.MachineUnknown, "rollcalld on "+m.Host+" did not report its status"
	case d.Why == "":
		d.Why = "no eligible host has capacity"
	}
}

// Problems lists the VMs that should be running but are not, with the reasons. Exactly one node reports each VM: its
// host, or the cluster leader if it has none. A VM that an operator has stopped or paused is not a problem.
func (s *Hosting) Problems() (list []string) {
	if len(s.Config.Virtual.Hosts) == 0 {
		return nil
	}
	in, t := s.Installed(), s.Table()
	reports := s.localReports(t)
	leads := in != nil && in.Cluster.Leader == s.Config.Node
	for i := range t.Clusters {
		c := t.Clusters[i]
		var own []virtual.Machine // Describe only these, because there may be thousands of VMs.
		for _, m := range c.Machines {
			if (!m.Stopped || m.Failed.Hosts > 0) && (m.Host == s.Config.Node || m.Host == "" && leads) {
				own = append(own, m)
			}
		}
		c.Machines = own
		described := describeVMs(t, &c, s.Config.Virtual.Addresses, reports)
		s.explainWaits(t, &c, described)
		for _, m := range described {
			if m.State != publish.MachineRuns && m.State != publish.MachineMigrates && m.Why != "" {
				list = append(list, m.Name+": "+shortReason(m.Why))
			}
		}
	}
	return list
}

// Offline lists the VMs that run on this host but are not connected to its bridge, with the reasons.
func (s *Hosting) Offline() (list []string) {
	reports := s.copyReports()
	if len(reports) == 0 {
		return nil
	}
	for c, m := range allVMs(s.Table()) {
		if why := reports[m.ID].Offline; why != "" && m.Host == s.Config.Node {
			list = append(list, c.MachineName(m)+": "+shortReason(why))
		}
	}
	return list
}

// CountStates counts this host's VMs by cluster and state. On the cluster leader (root), it includes the VMs without a
// host.
func (s *Hosting) CountStates(root bool) map[string]map[publish.MachineState]int {
	t := s.Table()
	reports, all := s.localReports(t), map[string]map[publish.MachineState]int{}
	for i := range t.Clusters {
		c := &t.Clusters[i]
		all[c.Name] = map[publish.MachineState]int{}
		for _, one := range describeVMs(t, c, s.Config.Virtual.Addresses, reports) {
			if one.Host == s.Config.Node || one.Host == "" && root {
				all[c.Name][one.State]++
			}
		}
	}
	return all
}

// CountWithoutStandby counts, by cluster, this host's VMs that no other host has the capacity to take over. It returns
// nil if only one host is configured.
func (s *Hosting) CountWithoutStandby() map[string]int {
	if len(s.Config.Virtual.Hosts) < 2 {
		return nil
	}
	alone, t := map[string]int{}, s.withStandbys(s.Table())
	for i := range t.Clusters {
		c := &t.Clusters[i]
		for _, m := range c.Machines {
			if m.Host == s.Config.Node && !m.Stopped {
				alone[c.Name] += 0
				if m.Next == "" && c.Wait == 0 && !new(t.RecordOf(c, &m)).IsTied(c) {
					alone[c.Name]++
				}
			}
		}
	}
	return alone
}

// Capacity returns this host's total and remaining capacity for VMs, or nil if it is not a VM host in the view.
func (s *Hosting) Capacity() *publish.VirtualHost {
	in := s.Installed()
	if in == nil || !s.Config.VirtualHost() {
		return nil
	}
	all := s.capacities(s.withStandbys(s.Table()), in.Cluster.Top)
	i := slices.IndexFunc(all, func(h publish.VirtualHost) bool { return h.Name == s.Config.Node })
	if i < 0 {
		return nil
	}
	return &all[i]
}

// capacities returns the capacity of each VM host in a view, sorted by name.
func (s *Hosting) capacities(t *virtual.Table, top *view.Group) (list []publish.VirtualHost) {
	v := &s.Config.Virtual
	runs, keeps := map[string]int{}, map[string]int{}
	for _, m := range allVMs(t) {
		runs[m.Host]++
		keeps[m.Next]++
	}
	for _, h := range t.Left(hostsIn(v, top, t)) {
		list = append(list, publish.VirtualHost{
			Name: h.Name, Machines: runs[h.Name], Keeps: keeps[h.Name], CPUs: v.CPUs,
			Memory: v.Memory, CPUsLeft: max(0, h.CPUs), MemoryLeft: h.Memory,
			Drained: isDrained(t, h.Name),
		})
	}
	for _, name := range t.Drained { // The placement omits a drained host once it has no VMs.
		if slices.Contains(v.Hosts, name) && isMember(top, name) &&
			!slices.ContainsFunc(list, func(h publish.VirtualHost) bool { return h.Name == name }) {
			list = append(list, publish.VirtualHost{Name: name, CPUs: v.CPUs, Memory: v.Memory, Drained: true})
		}
	}
	slices.SortFunc(list, func(a, b publish.VirtualHost) int { return cmp.Compare(a.Name, b.Name) })
	return list
}
