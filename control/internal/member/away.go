package member

import (
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// Outage is a time in which a voter of the top level had long heard no leader. The zero value means that there was none.
type Outage struct {
	// LastSeenAt is the last evidence of the outage, and ReturnBy is the end of the nodes' time to come back after it.
	LastSeenAt, ReturnBy rules.Time
}

// NoteAway records that the top level has long had no leader. Only a campaign without a quorum shows an outage, because
// a quorum may merely be waiting for a candidate whose turn is late or whose daemon gets no CPU time.
func (n *State) NoteAway() {
	n.Away = Outage{LastSeenAt: n.UnansweredAt, ReturnBy: n.UnansweredAt.Add(protocol.ReconnectTime(n.Cfg.FoundWait))}
}
