package hosting

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/view/publish"
)

// localReports returns the status of this host's VMs by ID. It uses the last reports of rollcall-vmd if that is
// running and responsive, and otherwise checks which VM processes exist.
func (s *Hosting) localReports(t *virtual.Table) map[uint64]publish.MachineReport {
	reports, hang := s.copyReports(), s.VMDProblem()
	vmdRunning := hang == "" && s.Local.VMDRunning()
	if reports == nil {
		reports = map[uint64]publish.MachineReport{}
	}
	for _, m := range allVMs(t) {
		if isOnlyReady(reports[m.ID]) {
			delete(reports, m.ID)
		}
		r, reported := reports[m.ID]
		switch {
		case m.Host != s.Config.Node || vmdRunning && reported:
			continue
		case (!vmdRunning || m.Stopped) && s.Local.VMRunning(m.ID):
			if r.State != publish.MachineRuns && r.State != publish.MachinePaused {
				r = publish.MachineReport{ID: m.ID, State: publish.MachineRuns}
			}
		case m.Stopped:
			delete(reports, m.ID)
			continue
		default:
			r = publish.MachineReport{ID: m.ID, State: publish.MachineWaits}
			if !vmdRunning {
				r.Why = cmp.Or(hang, "rollcall-vmd is not running on "+m.Host)
			}
		}
		reports[m.ID] = r
	}
	for _, m := range allVMs(t) {
		if r, reported := reports[m.ID]; reported && m.Host == s.Config.Node && !m.Stopped {
			s.explainStays(t, m, &r, vmdRunning)
			reports[m.ID] = r
		}
	}
	return reports
}

// gatherTimeouts is how long to wait for a daemon that is asked about the given scope. It includes the time that a host
// waits for the daemons inside its VMs.
var gatherTimeouts = map[rpc.Scope]time.Duration{
	rpc.ScopeNode:    survey.Timeouts[rpc.ScopeGroup].One,
	rpc.ScopeGroup:   survey.Timeouts[rpc.ScopeGroup].All,
	rpc.ScopeCluster: survey.Timeouts[rpc.ScopeCluster].One,
}

// gatherReports collects the status of the VMs in a scope of the cluster, by ID. The queries follow the hierarchy of
// groups. The VMs of a host that does not answer are missing from the result.
func (s *Hosting) gatherReports(ctx context.Context, scope rpc.Scope) map[uint64]publish.MachineReport {
	route := s.routeOf(scope)
	ask := func(ctx context.Context, daemon rules.Peer) (*[]publish.MachineReport, error) {
		if daemon.Name == s.Config.Node {
			return new(s.Machines(ctx, route.Part)), nil
		}
		machines, err := s.AskMachines(ctx, daemon.RPC, route.Part)
		return &machines, err
	}
	reports := map[uint64]publish.MachineReport{}
	timeout := survey.Timeout{One: gatherTimeouts[route.Part], All: gatherTimeouts[route.Part]}
	survey.Gather(ctx, s.Survey, route, timeout, ask, func(_ rules.Entry, machines *[]publish.MachineReport) {
		if machines == nil {
			return
		}
		for _, m := range *machines {
			reports[m.ID] = m
		}
	})
	return reports
}

// routeOf returns the daemons to query about a scope. If this node cannot route the query, it asks only itself.
func (s *Hosting) routeOf(scope rpc.Scope) survey.Route {
	if scope != rpc.ScopeNode {
		if route, err := s.Route(scope, s.hostsInGroup); err == nil {
			return route
		}
	}
	return survey.Route{Daemons: []rules.Entry{{Peer: rules.Peer{Name: s.Config.Node}}}, Part: rpc.ScopeNode}
}

// hostsInGroup returns the nodes of this node's group that have VMs assigned, even if they are out of the view.
func (s *Hosting) hostsInGroup(own *snapshot.Host) []rules.Entry {
	hosts := hostsOf(s.Table())
	return slices.DeleteFunc(slices.Clone(own.Status.Group.Roster.Entries), func(e rules.Entry) bool { return !hosts[e.Name] })
}

// Machines returns the status of the VMs in a scope of the cluster. It serves the queries of other daemons.
func (s *Hosting) Machines(ctx context.Context, scope rpc.Scope) []publish.MachineReport {
	if scope == rpc.ScopeNode {
		return s.machinesHere(ctx)
	}
	all := []publish.MachineReport{}
	for _, m := range s.gatherReports(ctx, scope) {
		all = append(all, m)
	}
	return all
}

// DaemonsAskedForVMs returns how many daemons Virtual queries at most: the group leaders, which pass the query on, the
// hosts that have VMs assigned, and the VMs that should run there.
func (s *Hosting) DaemonsAskedForVMs() (n int) {
	if len(s.Config.Virtual.Hosts) == 0 {
		return 0
	}
	if len(s.Config.Groups) > 1 {
		n = len(s.Config.Groups)
	}
	t := s.Table()
	for _, m := range allVMs(t) {
		if m.Host != "" && !m.Stopped {
			n++
		}
	}
	hosts := hostsOf(t)
	delete(hosts, "")
	return n + len(hosts)
}

// hostsOf returns the set of hosts that have VMs assigned.
func hostsOf(t *virtual.Table) map[string]bool {
	hosts := map[string]bool{}
	for _, m := range allVMs(t) {
		hosts[m.Host] = true
	}
	return hosts
}

// machinesHere returns the status of this host's VMs, including the view that the rollcalld inside each VM holds.
func (s *Hosting) machinesHere(ctx context.Context) []publish.MachineReport {
	t := s.Table()
	reports := s.localReports(t)
	longWait, cancel := context.WithTimeout(ctx, survey.Timeouts[rpc.ScopeNode].All)
	defer cancel()
	shortWait, cancel := context.WithTimeout(longWait, silentGuestWait)
	defer cancel()
	guests := map[*guestQuery]context.Context{} // The context limits the wait for each query.
	for i := range t.Clusters {
		c := &t.Clusters[i]
		for _, m := range describeVMs(t, c, s.Config.Virtual.Addresses, reports) {
			if m.State == publish.MachineRuns && m.Host == s.Config.Node {
				g, repeated := s.queryGuest(c, &m)
				guests[g] = longWait
				if repeated && g.view.Load() == nil {
					guests[g] = shortWait
				}
			}
		}
	}
	for g, wait := range guests {
		select {
		case <-g.done:
		case <-wait.Done():
		}
	}
	for g := range guests {
		r := reports[g.id]
		r.Holds = g.view.Load()
		r.Why = explainSilence(&r)
		reports[g.id] = r
	}
	return slices.Collect(maps.Values(reports))
}
