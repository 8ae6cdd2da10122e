package hosting

import (
	"rollcall/control/virtual"
	"rollcall/view/publish"
)

// migrationOrders returns the orders with which this host ends the migrations that it takes part in. handover.go in
// package virtual describes their sequence.
func migrationOrders(node string, t *virtual.Table, reports map[uint64]publish.MachineReport) (orders []virtual.Order) {
	for c, m := range allVMs(t) {
		if !m.Moving {
			continue
		}
		r, step := reports[m.ID], publish.HandoverStep("")
		if r.Handover != nil && r.Handover.Ordered == m.Since {
			step = r.Handover.Step
		}
		hasFailed := r.Move != nil && r.Move.Ordered == m.Since
		o := virtual.Order{Kind: virtual.OrderMoved, Names: c.MachineName(m), Host: m.Host, Version: m.Since}
		switch {
		case m.Next == node && step == publish.HandoverReady:
			o.To = node
		case m.Host != node:
			continue
		case step == publish.HandoverTaken, hasFailed:
			o.Kind = virtual.OrderStay
		case step != publish.HandoverReturned:
			continue
		}
		orders = append(orders, o)
	}
	return orders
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
