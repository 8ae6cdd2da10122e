package hosting

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"rollcall/cmd/internal/rpc"
	"rollcall/control/virtual"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// A migration is canceled with the order by which its source reports a failure. The command names the source and the
// migration, so it has no effect once the VM has been handed over. After the handover the table still marks the VM as
// moving, but its Host is the destination. The code in this file therefore first makes sure that Host is the source.

// cancelKind is the kind of the API request that cancels migrations.
const cancelKind = "cancel"

func cancelCommand(c *virtual.Cluster, m *virtual.Machine) virtual.Command {
	return virtual.Command{Kind: virtual.CommandStay, Names: c.MachineName(m), Host: m.Host, Version: m.Since}
}

// cancelMigrations cancels the migrations of the VMs in a hostlist, if their sources report them as running.
func (s *Hosting) cancelMigrations(ctx context.Context, list string) error {
	t := s.Table()
	_, unknown, err := t.Known(list)
	if err != nil {
		return fmt.Errorf("cancel migrations: %w", err)
	}
	if unknown != "" {
		return fmt.Errorf("cancel migrations: no such VM or virtual cluster: %.200s", unknown)
	}
	names, _ := hostlist.Expand(list)
	commands := cancelCommands(t, names, s.gatherReports(ctx, rpc.ScopeCluster))
	for batch := range slices.Chunk(commands, cancelConcurrency) {
		errs := make([]error, len(batch))
		var submits sync.WaitGroup
		for i := range batch {
			submits.Go(func() { errs[i] = s.client.submit(ctx, &batch[i]) })
		}
		submits.Wait()
		if err := errors.Join(errs...); err != nil {
			return fmt.Errorf("cancel migrations: %w", err)
		}
	}
	return nil
}

// cancelConcurrency is the number of cancellations that a daemon submits at a time.
const cancelConcurrency = 16

// cancelCommands returns the commands that cancel the migrations of the named VMs and clusters.
func cancelCommands(t *virtual.Table, names []string, reports map[uint64]publish.MachineReport) (commands []virtual.Command) {
	for c, m := range allVMs(t) {
		if !m.Moving || !slices.Contains(names, c.Name) && !slices.Contains(names, c.MachineName(m)) {
			continue
		}
		r := reports[m.ID]
		fromSource := r.Migration != nil && r.Migration.Ordered == m.Since && r.Migration.Phase != publish.MigrationResuming
		// A source that has not begun yet reports no migration, whereas a destination always does.
		isAboutToBegin := r.Migration == nil && r.Move == nil && r.Handover == nil && r.State == publish.MachineRuns
		if fromSource || isAboutToBegin {
			commands = append(commands, cancelCommand(c, m))
		}
	}
	return commands
}

// blockedLimit is how long a migration may wait for a source that cannot send the VM. It is longer than a restart of
// rollcall-vmd takes.
const blockedLimit = 5 * time.Second

// whyBlocked explains why a host cannot migrate a VM to any destination. It returns "" if the host can try.
func whyBlocked(host string, vmdRunning bool, r *publish.MachineReport) string {
	switch {
	case !vmdRunning:
		return "rollcall-vmd is not running on " + host
	case r.State == publish.MachineFailed, r.State == publish.MachineWaits && r.Why != "":
		return "it is not running: " + shortReason(r.Why)
	}
	return ""
}

// blockedMigrations finds the migrations that this host cannot carry out, which would otherwise never end. It has an
// entry for each VM that has been on this host outside a migration, so this host is the source if that VM migrates. The
// value is the last time at which the VM was not waiting in a blocked migration.
type blockedMigrations map[uint64]time.Time

// cancelCommands updates b, and returns the commands that cancel the migrations that have been blocked for
// blockedLimit.
func (b *blockedMigrations) cancelCommands(
	t *virtual.Table, node string, vmdRunning bool, reports map[uint64]publish.MachineReport, now time.Time,
) (commands []virtual.Command) {
	next := blockedMigrations{}
	for c, m := range allVMs(t) {
		since, isSource := (*b)[m.ID]
		if m.Host != node || m.Moving && !isSource {
			continue
		}
		if r := reports[m.ID]; !m.Moving || whyBlocked(node, vmdRunning, &r) == "" {
			since = now
		}
		if next[m.ID] = since; now.Sub(since) > blockedLimit {
			commands = append(commands, cancelCommand(c, m))
		}
	}
	*b = next
	return commands
}
