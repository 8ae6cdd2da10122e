package protocol

import (
	"cmp"

	"rollcall/control/internal/record"
	"rollcall/control/rules"
)

// A daemon rejects a message with a kind or a field that it does not know. The state machine always writes messages for
// rules.ProtocolVersion, and the transport converts them for an older receiver with the methods in this file.

// IsKnownIn reports whether daemons of a version know the kind of the message. If they do not, the message is dropped,
// so a new kind must not be needed for safety or progress in a mixed cluster.
func (m *Message) IsKnownIn(v rules.Version) bool {
	kind, _ := Describe(m.Kind)
	return v >= kind.Since
}

// ForVersion returns the message without the fields that daemons of a version do not know. It does not modify m.
func (m *Message) ForVersion(v rules.Version) Message {
	older, state := *m, *cmp.Or(m.State, new(record.FoundState))
	if m.State != nil {
		older.State = &state
	}
	if v < rules.VersionIdentities {
		older.Identity, older.Running, older.Founders, older.Wanted = 0, false, nil, 0
		state.Volatile, state.Record = false, state.Record.WithoutIdentity()
	}
	if v < rules.VersionLeavers {
		older.Left, older.Removed = nil, 0
		state.Record.Reserved = record.Lifetime{}
	}
	if v < rules.VersionIdentities && m.Order != nil { // The receiver then refuses the order's kind, and says so.
		order := *m.Order
		order.Disk, older.Order = nil, &order
	}
	if first, ok := older.InFirstForm(); ok && v < rules.VersionDisks {
		older = first
	}
	return older
}
