package hosting

import (
	"slices"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/control/virtual"
	"rollcall/view"
	"rollcall/view/publish"
)

// A host that rejoins has no VMs, while the other hosts have more than before. If balance is configured, each host then
// migrates VMs to better hosts, one at a time. Balancing starts only after the set of hosts has been stable for the
// configured time, so that a flapping host gets no VMs. It runs once for each change of that set, so it does not undo
// later moves by an operator.

// balancer is a host's state for balancing.
type balancer struct {
	view  *view.ClusterView // view and table are the latest ones that the balancer has seen.
	table *virtual.Table
	hosts []virtual.Host // hosts lists the VM hosts in view.

	candidates []virtual.Home // candidates lists the hosts that accept VMs.
	since      time.Time      // since is when candidates last changed.
	done       bool           // done is set when this host has nothing left to migrate for the current candidates.
}

// balanceCommands returns the command for this host's next balancing migration, if one is due.
func (s *Hosting) balanceCommands(b *balancer, t *virtual.Table, reports map[uint64]publish.MachineReport) []virtual.Command {
	v, in := &s.Config.Virtual, s.Installed()
	if v.Balance == 0 || v.Driver != config.DriverQEMU || in == nil {
		return nil
	}
	if b.view != in.Cluster || b.table != t {
		b.view, b.table = in.Cluster, t
		b.setHosts(hostsIn(v, in.Cluster.Top, t), time.Now())
	}
	if o := b.next(v, s.Config.Node, reports, time.Now()); o != nil {
		return []virtual.Command{*o}
	}
	return nil
}

// setHosts updates the hosts, and restarts the waiting period if the candidates have changed.
func (b *balancer) setHosts(hosts []virtual.Host, now time.Time) {
	var candidates []virtual.Home
	for _, h := range hosts {
		if h.CPUs > 0 {
			candidates = append(candidates, h.Home)
		}
	}
	if !slices.Equal(candidates, b.candidates) {
		b.done = b.candidates == nil // The first set that a daemon sees after its start is not a change.
		b.candidates, b.since = candidates, now
	}
	b.hosts = hosts
}

// next returns the command that migrates one VM from node to a better host, or nil if no migration is due.
func (b *balancer) next(v *config.Virtual, node string, reports map[uint64]publish.MachineReport, now time.Time) *virtual.Command {
	if b.done || now.Sub(b.since) < v.Balance {
		return nil
	}
	busy := map[string]bool{} // busy contains the source and the destination of each migration in progress.
	for _, m := range allVMs(b.table) {
		if m.Moving {
			busy[m.Host], busy[m.Next] = true, true
		}
	}
	b.done = len(busy) == 0
	for c, m := range allVMs(b.table) {
		r := reports[m.ID]
		failedRecently := r.Move != nil && r.Move.Why != "" && now.Sub(r.Move.Over) < v.Balance
		if busy[node] || m.Host != node || hasLocalDisks(v, c) || r.State != publish.MachineRuns || failedRecently {
			continue
		}
		name := c.MachineName(m)
		if to := b.table.Better(name, b.hosts); to != "" {
			b.done = false
			if !busy[to] {
				return &virtual.Command{Kind: virtual.CommandMove, Names: name, Host: node, To: to}
			}
		}
	}
	return nil
}
