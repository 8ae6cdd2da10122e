package sim

import (
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// maxChain is the longest allowed chain of messages in which each one causes the next without a pause. A longer chain
// is a loop (G15). It keeps daemons with real-time priority busy, although every view may be correct.
const maxChain = 64

// chains tracks the lengths of the message chains that reach one daemon.
type chains struct {
	waiting map[*protocol.Message]int // waiting holds the length of the chain that ends with each message in the inbox.
	current int                       // current is the length of the chain that the output of the last step continues.
	// continues is set if the last step asked for an immediate step, as it does for a message to its own host.
	continues bool
}

// receive records that a message has entered the inbox at the end of a chain of the given length.
func (c *chains) receive(m *protocol.Message, length int) {
	if c.waiting == nil {
		c.waiting = map[*protocol.Message]int{}
	}
	c.waiting[m] = length
}

// checkChain checks the chain that caused the step which the daemon has just taken. The message m may be nil.
func (h *host) checkChain(now rules.Time, m *protocol.Message) {
	c := &h.daemon.chains
	if m != nil || !c.continues {
		c.current = c.waiting[m]
		delete(c.waiting, m)
	}
	c.continues = h.daemon.Deadline() <= now
	if m != nil && c.current > maxChain {
		h.w.fail("G15", "%s receives %s from %s in a loop of more than %d messages", h.name, describeMessage(m), m.From.Name, maxChain)
	}
}
