package protocol

import "rollcall/view"

// Leaver identifies a member of a level 0 group that was removed at its own request. The incarnation ties the fact to
// one period of membership, so it can be repeated or delayed without describing a later failure as graceful.
type Leaver struct {
	Group       uint16 `json:"group"`
	Slot        uint16 `json:"slot"`
	Incarnation uint64 `json:"incarnation"`
}

// LeaversMax is the largest number of leavers that a message names and that a host remembers.
const LeaversMax = 8192

// LeaverOf returns the Leaver that stands for a member.
func LeaverOf(m view.Identity) Leaver {
	return Leaver{Group: m.Group, Slot: m.Slot, Incarnation: m.Incarnation}
}
