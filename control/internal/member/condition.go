package member

import "rollcall/view"

// Condition is what heartbeats show about a member. The leader reads it from the replies, and the other members from
// the leader's heartbeats.
type Condition struct {
	Silent bool // Silent is set if the member has missed recent rounds.
	Paused bool // Paused is set if the member is a paused VM whose host answers for it.
	Stale  bool // Stale is set if the member's daemon has exited or is unresponsive.
}

// State returns the state of a member in this condition. The most serious finding wins.
func (c Condition) State() view.State {
	switch {
	case c.Silent:
		return view.Suspect
	case c.Paused:
		return view.Frozen
	case c.Stale:
		return view.Stale
	}
	return view.Alive
}
