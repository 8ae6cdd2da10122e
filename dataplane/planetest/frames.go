package planetest

import (
	"rollcall/control/rules"
	"rollcall/dataplane/wire"
)

// Keys returns two fixed test keys.
func Keys() *wire.Keys {
	return &wire.Keys{Slots: [wire.KeySlots][16]byte{
		{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15},
		{15, 14, 13, 12, 11, 10, 9, 8, 7, 6, 5, 4, 3, 2, 1, 0},
	}}
}

// Heartbeat returns a sample heartbeat.
func Heartbeat() rules.Frame {
	return rules.Frame{
		Kind: rules.KindHeartbeat, Cluster: 0x1122334455667788, Instance: 3, Group: 0x0102, From: 7, To: rules.ToAll,
		Ballot: rules.NewBallot(1, 9, 7), Round: 42, Sent: 1234567890123,
		Ask: rules.Ask{
			Seq: 5, Committed: 4, Digest: 0xfeedfacecafebeef, Roster: 0xabcdef, Epoch: 5,
			IntervalUS: 10_000, Rounds: 5, LeaseUS: 35_000, UpperUS: rules.NoUpper,
			New: rules.Of(1, 2, 64, 255), Old: rules.Of(1, 2, 3), Heard1: rules.Of(1), Heard2: rules.Of(2), Stale: rules.Of(3),
		},
	}
}

// Reply returns a sample heartbeat reply.
func Reply() rules.Frame {
	return rules.Frame{
		Kind: rules.KindReply, Level: 1, Cluster: 0x1122334455667788, Instance: 3, Group: 0x0102, From: 12, To: 7,
		Ballot: rules.NewBallot(1, 9, 7), Round: 42, Sent: 1234567890123,
		Reply: rules.Reply{
			Incarnation: 0x0123456789abcdef, Promised: rules.NewBallot(1, 9, 7),
			Accepted: rules.Proposal{
				Ballot: rules.NewBallot(1, 9, 7), Seq: 5, Digest: 0xfeedfacecafebeef, Roster: 0xabcdef,
				New: rules.Of(1, 2, 64, 255), Old: rules.Of(1, 2, 3),
			},
			Committed: 4, Roster: 0xabcdef, SilenceUS: 10_007, DaemonAgeMS: 12, Health: 1,
			WireMin: 1, WireMax: 1,
			Below: rules.Report{Seq: 77, Digest: 0x99, Members: rules.Of(0, 200), Generation: 2, Group: 12},
		},
	}
}

// Seal gives a frame a valid tag, even if it is otherwise malformed. It does nothing if the length or the key slot is
// invalid.
func Seal(b []byte, keys *wire.Keys) {
	if len(b) == wire.FrameLen && keys.Has(b[wire.AtKey]) {
		keys.Seal((*[wire.FrameLen]byte)(b))
	}
}
