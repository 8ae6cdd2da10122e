package virtual

// After the transfer of a live migration, the source and the destination each hold a paused copy of the guest. The
// table decides which copy continues. For the migration with the number N (Machine.Since), it passes through these
// states:
//
//	State         Host         Next         Moving  Since  Command that leads to it
//	transferring  source       destination  yes     N      OrderMove
//	handed over   destination  source       yes     N+1    OrderMoved with To, from the destination
//	taken         destination  any          no      N+1    OrderStay from the destination, once the guest runs there
//	returned      source       any          no      N+1    OrderMoved from the destination, if the guest never ran there
//	canceled      source       any          no      N      OrderStay while transferring, or the loss of the destination
//
// The state "handed over" is a migration in the opposite direction whose transfer is already complete.
//
// N is even, so that the table alone shows whether a VM has been handed over. A table that release 0.3 has stored
// may have an odd N. Such a migration is still safe, but its transfer is protected instead of its handover.
//
// A copy must not continue if the VM has run elsewhere since the copy was paused (V7). A table shows that by Disk,
// because every host that loses a VM without reporting CommandMoved is recorded there. This includes a destination that
// fails in the state "handed over", because no other host can know whether it had started the guest.

// CopyAction is what a host must do with its paused copy of a guest.
type CopyAction uint8

// These are the actions.
const (
	DiscardCopy CopyAction = iota // The copy may be out of date. If the VM is assigned to the host, it must boot.
	KeepCopy                      // The outcome is open, so the copy must stay paused.
	ResumeCopy                    // The VM is assigned to the host, and has not run anywhere since the copy was paused.
)

// handOver assigns a migrating VM to its destination, and keeps the source's capacity for the source's paused copy. The
// new Since makes all reports about the transfer obsolete. No other command can use that number, because the table that
// started the migration already had a higher version than Since.
func (m *Machine) handOver() {
	m.Host, m.Next = m.Next, m.Host
	m.Since++
}

// IsHandedOver reports whether the migration with the given number is in the state "handed over".
func (m *Machine) IsHandedOver(migration uint64) bool { return m.Moving && m.Since == migration+1 }

// InHandover reports whether Next must keep a paused copy of the guest until Host has taken the VM or returned it.
func (m *Machine) InHandover() bool { return m.Moving && m.Next != "" && m.Since%2 == 1 }

// SourceAction returns what the source of the given migration must do with its paused copy. The host must have been a
// member of the view without interruption since the migration began. For a VM without an image, the host must also
// check MayHaveRestarted.
func (m *Machine) SourceAction(host string, migration uint64) CopyAction {
	migrating := m.Host == host && m.Moving && m.Since == migration
	switch {
	case m.Stopped:
	case migrating, m.Next == host && m.IsHandedOver(migration):
		return KeepCopy
	case m.Host == host && m.Disk == "":
		return ResumeCopy
	}
	return DiscardCopy
}

// MayHaveRestarted reports whether a VM without an image may have run elsewhere after the given migration, although
// Disk is empty. The table does not record where such a VM ran before a stop, so a source that has missed some tables
// can tell only by Since.
func (m *Machine) MayHaveRestarted(migration uint64) bool { return m.Since > migration+1 }

// DestinationAction is like SourceAction, for the destination of the migration.
func (m *Machine) DestinationAction(host string, migration uint64) CopyAction {
	switch {
	case m.Stopped || m.Disk != "":
	case m.Next == host && m.Moving && m.Since == migration:
		return KeepCopy
	case m.Host == host && (m.Since == migration || m.Since == migration+1):
		return ResumeCopy
	}
	return DiscardCopy
}
