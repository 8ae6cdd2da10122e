package virtual

// After the transfer of a live migration, the source and the destination each hold a paused copy of the guest. The
// table decides which copy continues. For the migration with the number N (Machine.Since), it passes through these
// states:
//
//	State         Host         Next         Moving  Since  Order that leads to it
//	transferring  source       destination  yes     N      OrderMove
//	handed over   destination  source       yes     N+1    OrderMoved with To, from the destination
//	taken         destination  any          no      N+1    OrderStay from the destination, once the guest runs there
//	returned      source       any          no      N+1    OrderMoved from the destination, if the guest never ran there
//	canceled      source       any          no      N      OrderStay while transferring, or the loss of the destination
//
// The state "handed over" is a migration in the opposite direction whose transfer is already complete. Release 06af87a
// therefore reads it, and applies the same failover to it. A root of that release ignores To and omits this state, so
// the source then discards its copy as soon as the destination is the Host. It also advances Since in OrderStay.
//
// A copy must not continue if the VM has run elsewhere since the copy was paused (V7). A table shows that by Disk,
// because every host that loses a VM without reporting OrderMoved is recorded there. This includes a destination that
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
// new Since makes all reports about the transfer obsolete. No other order can use that number, because the table that
// started the migration already had a higher version than Since.
func (m *Machine) handOver() {
	m.Host, m.Next = m.Next, m.Host
	m.Since++
}

// IsHandedOver reports whether the migration with the given number is in the state "handed over".
func (m *Machine) IsHandedOver(migration uint64) bool { return m.Moving && m.Since == migration+1 }

// SourceAction returns what the source of the given migration must do with its paused copy. The host must have been a
// member of the view without interruption since the migration began.
func (m *Machine) SourceAction(host string, migration uint64) CopyAction {
	switch {
	case m.Stopped:
	case m.Host == host && m.Moving && m.Since == migration, m.Next == host && m.IsHandedOver(migration):
		return KeepCopy
	case m.Host == host && m.Disk == "":
		return ResumeCopy
	}
	return DiscardCopy
}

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

// returnsToDrainedHost reports whether Next is a drained host that holds the paused copy of a VM that it has handed
// over. No other established migration has a drained destination, because OrderDrain cancels those. A migration that
// the latest order started is not established yet.
func (t *Table) returnsToDrainedHost(m *Machine) bool {
	return m.Moving && m.Since != t.Version && t.isDrained(m.Next)
}
