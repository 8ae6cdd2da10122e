package protocol

import (
	"hash/fnv"

	"rollcall/control/rules"
)

// GroupReport is what a node of a large cluster says about its group in each request to join. It lets founders count
// waiting nodes by group. The report travels in fields of Message that all releases accept and ignore in a join.
type GroupReport struct {
	// Group is the number of the sender's group.
	Group uint16
	// RPC is the sender's address.
	RPC string
	// Rank is the sender's rank in its group.
	Rank int
	// Waiting counts the nodes that the sender speaks for, including itself and excluding founders.
	Waiting int
	// Complete is the HashNames of the group if all of its nodes wait and none holds a register, and otherwise 0.
	Complete uint64
	// ReceivedAt is when a founder received the report.
	ReceivedAt rules.Time
}

// AddTo writes the report into a join request.
func (g GroupReport) AddTo(m *Message) {
	m.Epoch, m.Version, m.Answer = uint64(g.Rank), g.Complete, &Answer{Status: AnswerRelayed, Waiting: g.Waiting}
}

// GroupReportIn returns the report in a join request, and whether there is one.
func GroupReportIn(m *Message) (GroupReport, bool) {
	if m.Level != 0 || m.Answer == nil || m.Answer.Status != AnswerRelayed || m.Epoch >= rules.Slots {
		return GroupReport{}, false
	}
	return GroupReport{Group: m.Group, RPC: m.From.RPC, Rank: int(m.Epoch), Waiting: min(m.Answer.Waiting, rules.Slots), Complete: m.Version}, true
}

// HashNames returns a hash of a list of node names. It is never 0.
func HashNames(names []string) uint64 {
	h := fnv.New64a()
	for _, name := range names {
		_, _ = h.Write(append([]byte(name), 0)) // a hash accepts every write
	}
	return h.Sum64() | 1
}
