package hosting

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/control/virtual"
	"rollcall/view"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// checkMigration returns an error if a drain or move command is impossible with this configuration.
func checkMigration(v *config.Virtual, t *virtual.Table, o *virtual.Command) error {
	names, _ := hostlist.Expand(o.Names) // Table.Give reports a malformed list.
	switch {
	case o.Kind == virtual.CommandDrain, o.Kind == virtual.CommandUndrain:
		for _, name := range names {
			// A host may have been removed from the configuration while it was drained.
			if !slices.Contains(v.Hosts, name) && !isDrained(t, name) {
				return fmt.Errorf("%s %.80s: it is not listed in hosts in the [virtual] section", o.Kind, name)
			}
		}
		return nil
	case o.Kind != virtual.CommandMove || o.To == "":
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
			return fmt.Errorf("%s cannot be live-migrated because it has a local disk: set disks in [virtual] to a directory that all hosts share",
				name)
		}
	}
	return nil
}

// hasLocalDisks reports whether the VMs of a cluster have disks that only their own host can access.
func hasLocalDisks(v *config.Virtual, c *virtual.Cluster) bool { return c.Image != "" && v.Disks == "" }

// migrationAddresses returns the addresses at which a host's rollcall-vmd accepts live migrations. They are those of
// the host's daemon, with another port.
func (s *Hosting) migrationAddresses(host string) []string {
	peer, port := s.DaemonOf(host), strconv.Itoa(s.Config.Virtual.Port)
	first, _, err := net.SplitHostPort(peer.RPC)
	if err != nil {
		return nil
	}
	addresses := []string{net.JoinHostPort(first, port)}
	if len(peer.Rails) == 0 || peer.Rails[0].UDP.Addr().String() != first {
		return addresses // The daemon listens only at an address from its configuration.
	}
	for _, rail := range peer.Rails[1:] {
		if addr := rail.UDP.Addr(); addr.IsValid() {
			addresses = append(addresses, net.JoinHostPort(addr.String(), port))
		}
	}
	return addresses
}

// addDestination records in d the addresses of a host to which a VM is migrating.
func (s *Hosting) addDestination(d *publish.HostedDocument, host string) {
	if d.Ways == nil {
		d.Ways, d.Destinations = map[string]string{}, map[string][]string{}
	}
	if addresses := s.migrationAddresses(host); addresses != nil {
		d.Ways[host], d.Destinations[host] = addresses[0], addresses
	}
}

// describeMigration adds the current migration, or the reason why the last one failed, to the description of a VM.
func describeMigration(m *publish.VirtualMachine, last *publish.MachineMove) {
	switch {
	case m.Moving && (m.State == publish.MachineRuns || m.State == publish.MachinePaused):
		m.State, m.Why = publish.MachineMigrates, "to "+m.Next
		if m.Migration != nil && m.Migration.Phase == publish.MigrationResuming {
			m.Why = "from " + m.Next
		}
	case last != nil:
		m.Stays = last.Why
	}
}

// explainUndrainable adds to each VM that remains on a drained host the reason why it cannot be migrated.
func (s *Hosting) explainUndrainable(c *virtual.Cluster, t *virtual.Table, described []publish.VirtualMachine) {
	in := s.Installed()
	for i := range described {
		m := &described[i]
		if !isDrained(t, m.Host) || in == nil || m.Stopped || m.Moving || m.Disk != "" {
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
		o := &virtual.Command{Kind: virtual.CommandMove, Names: m.Name, Host: m.Host}
		if next, err := t.Give(o); err == nil {
			if err := next.Stays(o, hostsIn(&s.Config.Virtual, in.Cluster.Top, t)); err != nil {
				m.Stays = "no other eligible host has capacity" + describeUnusableHosts(&s.Config.Virtual, t, in.Cluster.Top, m.Host)
			}
		}
	}
}

// describeUnusableHosts lists the VM hosts other than source that accept no VMs whatever their capacity, with the
// reasons. The result begins with a separator, or is empty.
func describeUnusableHosts(v *config.Virtual, t *virtual.Table, top *view.Group, source string) (text string) {
	members := map[string]bool{}
	for _, g := range snapshot.Leaves(top) {
		for i := range g.Members {
			members[g.Members[i].Name] = true
		}
	}
	for _, reason := range []struct {
		label   string
		applies func(host string) bool
	}{
		{"not in the view", func(host string) bool { return !members[host] }},
		{"drained", func(host string) bool { return isDrained(t, host) }},
		{"without rollcall-vmd", func(host string) bool { _, away := slices.BinarySearch(t.Away, host); return away }},
		{"without the shared storage", t.LacksStorage},
	} {
		hosts := slices.DeleteFunc(slices.Clone(v.Hosts), func(host string) bool { return host == source || !reason.applies(host) })
		if len(hosts) > 0 {
			text += fmt.Sprintf("; %s: %.200s", reason.label, hostlist.Fold(hosts))
		}
	}
	return text
}

// explainStays replaces the result of a VM's last migration in its host's report with the current reason why the VM
// cannot leave. During a drain, a failed migration is no such reason as long as other hosts remain to be tried.
func (s *Hosting) explainStays(t *virtual.Table, m *virtual.Machine, r *publish.MachineReport, vmdRunning bool) {
	if vmdRunning && !isDrained(t, m.Host) {
		return
	}
	if !vmdRunning && r.Migration != nil && r.Migration.Outcome == "" {
		r.Migration = nil // The progress is out of date.
	}
	r.Move = nil
	if why := cmp.Or(s.VMDProblem(), whyBlocked(m.Host, vmdRunning, r), s.drainer.reason(m)); why != "" {
		r.Move = &publish.MachineMove{Ordered: m.Since, Over: time.Now(), Why: why}
	}
}
