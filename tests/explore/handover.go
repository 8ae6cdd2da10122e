package explore

import (
	"rollcall/control/virtual"
	"rollcall/tests/world/vms"
)

// In a world with handovers, the destination of a migration reports the transfer, and the source keeps its paused copy
// until the destination has taken or returned the guest. In other worlds the source reports the transfer, as the
// rollcall-vmd of release 0.3 does.

// handover is a host's state in such a migration.
type handover struct {
	enabled bool
	copy    vms.Copy
	// taken and returned hold the Since of the VM at which the host last took a guest over or gave one back.
	taken, returned uint64
}

// canAdvanceHandover reports whether the host has a step of a handover to take or a report to repeat.
func (h *host) canAdvanceHandover() bool {
	if !h.up || h.runs == nil || !h.migration.handover.enabled {
		return false
	}
	_, outgoing := h.outgoingVM()
	return outgoing != nil || h.migration.handover.copy.Machine != 0
}

// advanceHandover makes a host take its next step. If fails is set, the source's deadline expires or the destination's
// QEMU exits instead.
func (w *World) advanceHandover(h *host, fails bool) {
	state, name := &h.migration.handover, h.peer.Name
	c, m := h.outgoingVM()
	if state.copy.Machine != 0 {
		c, m = vms.Find(h.runs, state.copy.Machine)
	}
	if m == nil {
		return
	}
	report := func(kind virtual.CommandKind, to string) {
		w.sendMigrationCommand(h, &virtual.Command{Kind: kind, Names: c.MachineName(m), Host: m.Host, To: to, Version: m.Since})
	}
	switch action := state.copy.Action(name, h.runs); {
	case state.copy.Source:
		if fails && m.Host == name && action == virtual.KeepCopy {
			report(virtual.CommandStay, "")
		}
	case action == virtual.KeepCopy:
		report(virtual.CommandMoved, name)
	case action == virtual.ResumeCopy && fails && m.IsHandedOver(state.copy.Migration):
		state.copy, state.returned = vms.Copy{}, m.Since
	case action == virtual.ResumeCopy:
		state.taken = m.Since
		w.resumeCopy(h)
	case state.copy.Machine != 0:
	case state.returned == m.Since:
		report(virtual.CommandMoved, "")
	case state.taken == m.Since:
		report(virtual.CommandStay, "")
	default:
		w.transfer(h, m)
	}
}

// transfer pauses the VM on its source and gives a copy to its destination, if the destination expects it.
func (w *World) transfer(source *host, m *virtual.Machine) {
	to := w.own(hostIndex(m.Next))
	if !to.up || to.runs == nil || to.cut || source.cut {
		return
	}
	if _, expected := vms.Find(to.runs, m.ID); expected == nil || *expected != *m {
		return
	}
	w.tracef(source, "  transfers VM %d in migration %d", m.ID, m.Since)
	source.migration.handover.copy = vms.NewCopy(source.peer.Name, source.runs, m)
	to.migration.handover.copy = vms.NewCopy(to.peer.Name, to.runs, m)
}

// resumeCopy makes a host continue its paused copy, and checks that the copy is up to date (V7).
func (w *World) resumeCopy(h *host) {
	held := &h.migration.handover.copy
	w.tracef(h, "  resumes VM %d", held.Machine)
	if held.Outdated {
		w.ledger.fail("V7", "n%d resumes a copy of VM %d although the VM has run on another host since", h.id, held.Machine)
	}
	*held = vms.Copy{}
}

// settleCopies marks the paused copies of VMs that run on another host as outdated. It then makes each host follow its
// table, except that a destination resumes its copy only in advanceHandover.
func (w *World) settleCopies() {
	for i, h := range w.hosts {
		if h.migration.handover.copy.Machine == 0 || h.runs == nil {
			continue
		}
		h = w.own(i)
		held := &h.migration.handover.copy
		for _, other := range w.hosts {
			held.Outdated = held.Outdated || other != h && other.up && other.running()[held.Machine]
		}
		switch action := held.Action(h.peer.Name, h.runs); {
		case action == virtual.DiscardCopy:
			*held = vms.Copy{}
		case action == virtual.ResumeCopy && held.Source:
			w.resumeCopy(h)
		}
	}
}

// withholds reports whether a host does not run a VM that its table assigns to it, because of a handover.
func (h *host) withholds(id uint64) bool {
	state := &h.migration.handover
	_, m := vms.Find(h.runs, id)
	return state.copy.Machine == id || m.Moving && m.Since == state.returned
}

// transferred returns a world with handovers in which two hosts hold paused copies of a guest.
func transferred() *World {
	w := migrating()
	for i := range w.hosts {
		w.own(i).migration.handover.enabled = true
	}
	w.apply(finishMigration, 1)
	return w
}

// handedOver returns a world in which the destination knows that it may resume its copy.
func handedOver() *World {
	w := transferred()
	w.apply(finishMigration, 2)
	w.runUntil(func() bool { _, m := w.hosts[2].outgoingVM(); return m != nil && w.agreed(len(w.hosts)) })
	return w
}

// takenByIsolatedHost returns a world in which the destination has been cut off, and has then resumed its copy.
func takenByIsolatedHost() *World {
	w := handedOver()
	w.apply(cut, 2)
	w.apply(finishMigration, 2)
	w.settleCopies()
	return w
}
