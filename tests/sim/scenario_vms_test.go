package sim

import (
	"testing"

	"rollcall/tests/world/vms"
)

// This file contains the helpers for scenarios with VMs.

// startVMHosts starts one group whose hosts can run VMs, but run none yet.
func startVMHosts(t *testing.T, hosts int) scenario {
	t.Helper()
	o := groupWithDisks(hosts)
	o.Virtual = true
	return startGroupWith(t, o)
}

// startGroupWithVMs starts a group of five that runs a virtual cluster with the given number of VMs.
func startGroupWithVMs(t *testing.T, count int) scenario {
	t.Helper()
	o := defaults(11)
	o.Virtual = true
	s := startGroupWith(t, o)
	s.vmChecker.Create(s.hosts[4].machines, "vc", count, "")
	s.expect("the VMs run", func() bool { return s.vmsRun(s.hosts, count) })
	s.awaitConfirmation("vc")
	return s
}

// startClusterWithVMs starts a cluster of groups of three that runs a virtual cluster with the given number of VMs.
func startClusterWithVMs(t *testing.T, groups, count int) scenario {
	t.Helper()
	o := multiGroup(groups, 3)
	o.Virtual = true
	s := startCluster(t, o)
	s.vmChecker.Create(s.hosts[len(s.hosts)-1].machines, "vc", count, "")
	s.awaitConfirmation("vc")
	s.awaitVMs(count, s.hosts...)
	return s
}

// vmsRun reports whether the hosts run exactly count distinct VMs.
func (s scenario) vmsRun(hosts []*host, count int) bool {
	run := map[uint64]bool{}
	for _, h := range hosts {
		for id := range h.machines.Running() {
			run[id] = true
		}
	}
	return len(run) == count
}

// awaitVMs waits until the hosts run count VMs.
func (s scenario) awaitVMs(count int, hosts ...*host) {
	s.t.Helper()
	s.expect("all VMs run", func() bool { return s.vmsRun(hosts, count) })
}

// awaitConfirmation waits until the command that creates the named virtual cluster is confirmed.
func (s scenario) awaitConfirmation(name string) {
	s.t.Helper()
	s.expect("the command is confirmed", func() bool { return s.vmChecker.Fate(name) == vms.Exists })
}

// placement maps the name of each VM to its host, according to the table of h.
func (s scenario) placement(h *host) map[string]string {
	at := map[string]string{}
	t := h.machines.Table()
	for i := range t.Clusters {
		c := &t.Clusters[i]
		for j := range c.Machines {
			at[c.MachineName(&c.Machines[j])] = c.Machines[j].Host
		}
	}
	return at
}

// stopTwoFounders stops the daemons of two founders that do not lead, and returns a function that resumes them.
func (s scenario) stopTwoFounders() (resume func()) {
	var stopped []*host
	for _, h := range s.hosts[:s.Founders] {
		if h != s.leader() && len(stopped) < 2 {
			h.stopDaemon()
			stopped = append(stopped, h)
		}
	}
	return func() {
		each(stopped, (*host).contDaemon)
	}
}
