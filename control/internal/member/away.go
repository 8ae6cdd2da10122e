package member

import (
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// Outage is a time in which a voter of the top level had long heard no leader. The zero value means that there was none.
type Outage struct {
	// LastSeenAt is the last step of the outage, and ReturnBy is the end of the nodes' time to come back after it.
	LastSeenAt, ReturnBy rules.Time
}

// NoteAway records that the top level has no quorum now, as far as this node can tell.
func (n *State) NoteAway() {
	n.Away = Outage{LastSeenAt: n.Now, ReturnBy: n.Now.Add(protocol.ReturnTime(n.Cfg.FoundWait))}
}
