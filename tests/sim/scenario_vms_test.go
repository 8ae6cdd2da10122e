package sim

import (
	"testing"

	"rollcall/tests/world/vms"
)

// This file contains the helpers for scenarios with VMs.

// startGroupWithVMs starts a group of five that runs a virtual cluster with the given number of VMs.
func startGroupWithVMs(t *testing.T, count int) scenario {
	t.Helper()
	o := defaults(11)
	o.Virtual = true
	s := startGroupWith(t, o)
	s.vmChecker.Create(s.hosts[4].machines, "vc", count, "")
	s.expect("the VMs run", func() bool { return s.vmsRun(s.hosts, count) })
	if s.vmChecker.Fate("vc") != vms.Exists {
		s.expect("the command is confirmed", func() bool { return s.vmChecker.Fate("vc") == vms.Exists })
	}
	return s
}

// startClusterWithVMs starts a cluster of groups of three that runs a virtual cluster with the given number of VMs.
func startClusterWithVMs(t *testing.T, groups, count int) scenario {
	t.Helper()
	o := multiGroup(groups, 3)
	o.Virtual = true
	w := startCluster(t, o)
	w.vmChecker.Create(w.hosts[len(w.hosts)-1].machines, "vc", count, "")
	w.expect("the command is confirmed", func() bool { return w.vmChecker.Fate("vc") == vms.Exists })
	w.awaitVMs(count, w.hosts...)
	return w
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
