package explore

import (
	"maps"
	"slices"

	"rollcall/control/protocol"
	"rollcall/control/virtual"
	"rollcall/tests/world/vms"
)

// migration is a host's state in the live migrations of VMs. The command that started a migration identifies it
// (virtual.Machine.Since).
type migration struct {
	commandsLeft uint8 // commandsLeft is the number of migrations that the host's user may still request.
	// pending is the migration that the host must complete and has not yet reported, or 0 if there is none.
	pending uint64
	stopped uint64 // stopped is the last migration for which the host stopped a VM.
	lastID  uint64 // lastID is the last command ID that the host used.

	handover handover
}

// migrationBit marks the IDs of migration commands, whose outcomes the ledger does not track.
const migrationBit = 1 << 63

// outgoingVM returns the VM that migrates away from the host according to its latest table, or nil.
func (h *host) outgoingVM() (*virtual.Cluster, *virtual.Machine) {
	for i := 0; h.runs != nil && i < len(h.runs.Clusters); i++ {
		c := &h.runs.Clusters[i]
		for j := range c.Machines {
			if m := &c.Machines[j]; m.Moving && m.Host == h.peer.Name {
				return c, m
			}
		}
	}
	return nil, nil
}

// updatePending records which migration the host must complete. A restarted daemon must report a completed migration
// again.
func (h *host) updatePending(restarted bool) {
	h.migration.pending = 0
	if _, m := h.outgoingVM(); m != nil && (restarted || m.Since != h.migration.stopped) {
		h.migration.pending = m.Since
	}
}

// completeMigration makes a host stop the migrating VM and report that to the leader.
func (w *World) completeMigration(h *host) {
	if h.migration.handover.enabled {
		w.advanceHandover(h, false)
		return
	}
	c, m := h.outgoingVM()
	h.migration.pending, h.migration.stopped = 0, m.Since
	w.sendMigrationCommand(h, &virtual.Command{Kind: virtual.CommandMoved, Names: c.MachineName(m), Host: h.peer.Name, Version: m.Since})
}

// requestMigration makes a host's user request the migration of the first VM to the next host.
func (w *World) requestMigration(h *host) {
	h.migration.commandsLeft--
	if h.runs == nil || len(h.runs.Clusters) == 0 {
		return
	}
	c := &h.runs.Clusters[0]
	if m := &c.Machines[0]; m.Host != "" {
		w.sendMigrationCommand(h, &virtual.Command{
			Kind: virtual.CommandMove, Names: c.MachineName(m), To: w.hosts[(hostIndex(m.Host)+1)%len(w.hosts)].peer.Name,
		})
	}
}

func (w *World) sendMigrationCommand(h *host, o *virtual.Command) {
	w.tracef(h, "  %s %s %s", o.Kind, o.Names, o.To)
	h.migration.lastID++
	w.step(h, protocol.HostInput{Virtual: &protocol.VirtualCommand{ID: migrationBit | uint64(h.id)<<32 | h.migration.lastID, Command: o}})
}

// running returns the VMs on a host that can reach the network. It excludes a VM that the host has stopped for a
// migration.
func (h *host) running() map[uint64]bool {
	run := vms.Running(h.peer.Name, h.runs, h.reg(0), h.clock)
	_, outgoing := h.outgoingVM()
	maps.DeleteFunc(run, func(id uint64, _ bool) bool {
		return outgoing != nil && outgoing.ID == id && outgoing.Since == h.migration.stopped || h.withholds(id)
	})
	return run
}

// migrating returns an idle cluster with VMs, in which n1 knows that it must complete a migration. A user may request
// further migrations.
func migrating() *World {
	w := clusterWithVMs(3, 1)
	for i := range w.hosts {
		w.own(i).user = vms.User{}
	}
	for w.migrationSource() != 1 {
		w.advanceMigration()
	}
	w.own(2).migration.commandsLeft = 3
	w.packets = nil
	return w
}

// migrationSource returns the host that must complete a migration, or -1 if there is none.
func (w *World) migrationSource() int {
	return slices.IndexFunc(w.hosts, func(h *host) bool { return h.migration.pending != 0 })
}

// advanceMigration completes the pending migration, or requests one if none is pending.
func (w *World) advanceMigration() {
	if i := w.migrationSource(); i >= 0 {
		w.apply(finishMigration, i)
		w.runUntil(func() bool { _, m := w.hosts[i].outgoingVM(); return m == nil && w.agreed(len(w.hosts)) })
		return
	}
	w.own(2).migration.commandsLeft = 1
	w.apply(VMCommand, 2)
	w.runUntil(func() bool { return w.migrationSource() >= 0 && w.agreed(len(w.hosts)) })
}

// lateMigrationReport returns a world in which n1 is about to complete a second migration, while a copy of its report
// of the first is still in transit.
func lateMigrationReport() *World {
	w := migrating()
	w.apply(finishMigration, 1)
	copies := slices.DeleteFunc(slices.Clone(w.packets), func(p packet) bool { return !p.isMessage(protocol.MessageVirtual) })
	w.runUntil(func() bool { _, m := w.hosts[1].outgoingVM(); return m == nil && w.agreed(len(w.hosts)) })
	for w.migrationSource() != 1 {
		w.advanceMigration()
	}
	w.own(2).migration.commandsLeft = 0
	w.packets = copies
	return w
}
