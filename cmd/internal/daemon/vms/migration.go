package vms

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/control/virtual"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// checkMigration returns an error if a drain or move order is impossible with this configuration.
func checkMigration(v *config.Virtual, t *virtual.Table, o *virtual.Order) error {
	names, _ := hostlist.Expand(o.Names) // Table.Give reports a malformed list.
	switch {
	case o.Kind == virtual.OrderDrain:
		for _, name := range names {
			if !slices.Contains(v.Hosts, name) {
				return fmt.Errorf("drain %.80s: it is not listed in hosts in the [virtual] section", name)
			}
		}
		return nil
	case o.Kind != virtual.OrderMove || o.To == "":
		return nil
	case v.Driver != config.DriverQEMU:
		return fmt.Errorf("move VMs to %.80s: live migration requires driver = \"qemu\", but the VMs run under libvirt", o.To)
	}
	for _, name := range names {
		c, m := t.Machine(name)
		if c == nil {
			c = t.Cluster(name)
		}
		if c != nil && hasLocalDisks(v, c) && (m == nil || m.Host != o.To) {
			return fmt.Errorf("%s cannot be live-migrated because it has a local disk: set disks in [virtual] to a directory that all hosts share", name)
		}
	}
	return nil
}

// hasLocalDisks reports whether the VMs of a cluster have disks that only their own host can access.
func hasLocalDisks(v *config.Virtual, c *virtual.Cluster) bool { return c.Image != "" && v.Disks == "" }

// addMigrationAddress records in d the address at which a host's rollcall-vmd accepts live migrations.
func (s *Hosting) addMigrationAddress(d *publish.HostedDocument, host string) {
	if d.Ways == nil {
		d.Ways = map[string]string{}
	}
	if at, _, err := net.SplitHostPort(s.DaemonOf(host).RPC); err == nil {
		d.Ways[host] = net.JoinHostPort(at, strconv.Itoa(s.Config.Virtual.Port))
	}
}

// describeMigration adds the current migration, or the reason why the last one failed, to the description of a VM.
func describeMigration(m *publish.VirtualMachine, last *publish.MachineMove) {
	switch {
	case m.Moving && (m.State == publish.MachineRuns || m.State == publish.MachinePaused):
		m.State, m.Why = publish.MachineMigrates, "to "+m.Next
	case last != nil:
		m.Stays = last.Why
	}
}

// explainUndrainable adds to each VM that remains on a drained host the reason why it cannot be migrated.
func (s *Hosting) explainUndrainable(c *virtual.Cluster, t *virtual.Table, described []publish.VirtualMachine) {
	in := s.Installed()
	for i := range described {
		m := &described[i]
		if _, drained := slices.BinarySearch(t.Drained, m.Host); !drained || in == nil || m.Stopped || m.Moving || m.Disk != "" {
			continue
		}
		if s.Config.Virtual.Driver == config.DriverLibvirt {
			m.Stays = "VMs that run under libvirt cannot be live-migrated"
			continue
		}
		if hasLocalDisks(&s.Config.Virtual, c) {
			m.Stays = "it has a local disk"
			continue
		}
		o := &virtual.Order{Kind: virtual.OrderMove, Names: m.Name, Host: m.Host}
		if next, err := t.Give(o); err == nil {
			if err := next.Stays(o, hostsIn(&s.Config.Virtual, in.Cluster.Top, t)); err != nil {
				m.Stays = "no other eligible host has capacity"
			}
		}
	}
}

// A drained host migrates up to drainConcurrency VMs at a time, and retries a failed migration after drainRetryDelay.
const (
	drainConcurrency = 2
	drainRetryDelay  = time.Minute
)

// drainOrders returns the orders with which a drained host requests the migration of its next VMs.
func drainOrders(v *config.Virtual, t *virtual.Table, node string, reports map[uint64]publish.MachineReport) (orders []virtual.Order) {
	if _, drained := slices.BinarySearch(t.Drained, node); !drained || v.Driver != config.DriverQEMU {
		return nil
	}
	leaving := 0
	for _, m := range allVMs(t) {
		if m.Host == node && m.Moving {
			leaving++
		}
	}
	for c, m := range allVMs(t) {
		r, reported := reports[m.ID]
		failedRecently := r.Move != nil && r.Move.Why != "" && time.Since(r.Move.Over) < drainRetryDelay
		if m.Host == node && !m.Stopped && !m.Moving && m.Disk == "" && reported && !failedRecently && !hasLocalDisks(v, c) && leaving < drainConcurrency {
			orders = append(orders, virtual.Order{Kind: virtual.OrderMove, Names: c.MachineName(m), Host: node})
			leaving++
		}
	}
	return orders
}
