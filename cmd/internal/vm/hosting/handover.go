package hosting

import (
	"rollcall/control/virtual"
	"rollcall/view/publish"
)

// migrationCommands returns the commands with which this host ends the migrations that it takes part in. handover.go in
// package virtual describes their sequence.
func migrationCommands(node string, t *virtual.Table, reports map[uint64]publish.MachineReport) (commands []virtual.Command) {
	for c, m := range allVMs(t) {
		if !m.Moving {
			continue
		}
		r, step := reports[m.ID], publish.HandoverStep("")
		if r.Handover != nil && r.Handover.Ordered == m.Since {
			step = r.Handover.Step
		}
		hasFailed := r.Move != nil && r.Move.Ordered == m.Since
		o := virtual.Command{Kind: virtual.CommandMoved, Names: c.MachineName(m), Host: m.Host, Version: m.Since}
		switch {
		case m.Next == node && step == publish.HandoverReady:
			o.To = node
		case m.Host != node:
			continue
		case step == publish.HandoverTaken, hasFailed:
			o.Kind = virtual.CommandStay
		case step != publish.HandoverReturned:
			continue
		}
		commands = append(commands, o)
	}
	return commands
}

// isOnlyReady reports whether r is about the paused copy on a migration's destination. Such a report says nothing about
// the VM's status.
func isOnlyReady(r publish.MachineReport) bool {
	return r.Handover != nil && r.Handover.Step == publish.HandoverReady
}

// arrivedByMigration reports whether the running guest came from another host instead of booting here.
func arrivedByMigration(r *publish.MachineReport) bool {
	return r.Migration != nil && (r.Migration.Phase == publish.MigrationResuming || r.Migration.Outcome == publish.MigrationMoved)
}
