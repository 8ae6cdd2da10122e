package hosting

import (
	"cmp"
	"slices"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/vm/vmhost"
	"rollcall/control/protocol"
	"rollcall/control/virtual"
	"rollcall/view"
	"rollcall/view/publish"
)

// Hosted returns the desired state for this host's rollcall-vmd.
func (s *Hosting) Hosted() (publish.HostedDocument, error) {
	d := publish.HostedDocument{Schema: publish.Schema, Clusters: []publish.HostedCluster{}}
	if len(s.Config.Virtual.Hosts) == 0 && s.client.table.Load() == nil {
		return d, errNoVMs
	}
	if err := vmhost.CheckFence(s.Config, s.fenced()); err != nil {
		return d, err
	}
	several, fenced := len(s.Config.Virtual.Hosts) > 1, s.fenced()
	in := s.Installed()
	t := s.Table() // The table is never older than the view that was read above.
	// A table without records does not remember deleted VMs, so they would pass for forgotten ones.
	if t.Records != nil || t.Made == 0 {
		d.Descriptions = descriptionsFor(t, s.Config.Node)
	}
	if in == nil {
		return d, nil
	}
	d.Valid, _ = s.Lease(in.Cluster)
	d.Moves, d.Handovers, d.Storage = true, true, true // Without these, a rollcall-vmd of release 0.8 omits reports.
	d.ReturnTime = protocol.ReturnTime(s.Config.FoundWait)
	d.Keep = keptDisks(t, s.Config.Node)
	d.Records = recordsIn(t, &s.Config.Virtual)
	d.All, d.Wait = idsIn(t), waitingFor(t, s.Config.Node)
	d.ExpireDisks = d.Valid && !s.inMaintenance(s.Config.Node)
	if d.Valid {
		d.Listen = s.migrationAddresses(s.Config.Node)
	}
	home := homeOf(s.Config.Node, s.Config.OwnGroup().ID, in.Cluster)
	if fenced && home != nil {
		d.Stay = fencingToken(home)
	}
	if several {
		d.Right = d.Stay
	}
	assignedTo := t.Home(s.Config.Node)
	// Assignments to an earlier membership of this host do not count.
	if assignedTo == nil || home == nil || *assignedTo != *home || len(s.Config.Virtual.Hosts) == 0 {
		return d, nil
	}
	for i := range t.Clusters {
		c := &t.Clusters[i]
		machines := describeVMs(t, c, s.Config.Virtual.Addresses, nil)
		var here, coming, unavailable []string
		for j := range machines {
			switch m := &machines[j]; {
			case m.Host == s.Config.Node && s.isReturning(t, &c.Machines[j]):
			case m.Host == s.Config.Node && !m.Stopped:
				here, m.Anew = append(here, m.Name), relocationReason(t, in.Cluster.Top, &c.Machines[j])
				if m.Disk != "" && isUnavailable(t, m.Disk) {
					unavailable = append(unavailable, m.Disk)
				}
				if m.Moving {
					s.addDestination(&d, m.Next)
				}
			case m.Moving && m.Next == s.Config.Node:
				coming = append(coming, m.Name)
			}
		}
		hosted := publish.HostedCluster{
			VirtualSpec: publish.VirtualSpec(c.Spec), Key: c.Key, Machines: machines, Here: here, Unavailable: unavailable,
		}
		if len(here) > 0 {
			d.Clusters = append(d.Clusters, hosted)
		}
		if hosted.Here = coming; len(coming) > 0 {
			d.Coming = append(d.Coming, hosted)
		}
	}
	return d, nil
}

// idsIn returns the IDs of all VMs in a table as ranges.
func idsIn(t *virtual.Table) *publish.VirtualIDs {
	var ids []uint64
	for _, m := range allVMs(t) {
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

// fencingToken returns the token under which a host runs VMs during one membership in the view.
func fencingToken(home *virtual.Home) *publish.Right {
	return &publish.Right{Incarnation: publish.Hex(home.Incarnation), Generation: home.Generation}
}

// keptDisks returns the IDs of the VMs whose disks a host must keep in place although it does not run them. These VMs
// are stopped, or have not yet been reported as running on another host.
func keptDisks(t *virtual.Table, host string) (ids []uint64) {
	for c, m := range allVMs(t) {
		hasDiskHere := c.Image != "" && cmp.Or(m.Disk, m.Host) == host
		runsHere := !m.Stopped && m.Host == host
		if hasDiskHere && !runsHere {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// relocationReason returns why a VM is starting on a different host than last time. It returns "" if the host is the
// same or the VM has never run.
func relocationReason(t *virtual.Table, top *view.Group, m *virtual.Machine) string {
	_, away := slices.BinarySearch(t.Away, m.Disk)
	switch {
	case m.Disk == "" || m.Disk == m.Host:
		return ""
	case m.Failed.Last == m.Disk:
		return m.Disk + " gave up: " + m.Failed.Reason()
	case away:
		return m.Disk + ", its previous host, could not run VMs because rollcall-vmd was not running there, or hung"
	case !isMember(top, m.Disk):
		return m.Disk + ", its previous host, left the view: see rollcall why " + m.Disk
	}
	return m.Disk + " was its previous host"
}

// isMember reports whether a view contains the named node.
func isMember(top *view.Group, name string) bool {
	return slices.ContainsFunc(snapshot.Leaves(top), func(g *view.Group) bool {
		return slices.ContainsFunc(g.Members, func(m view.Identity) bool { return m.Name == name })
	})
}
