package member

import (
	"math"

	"rollcall/control/rules"
	"rollcall/view"
)

// Preferences ranks nodes by name for leadership. A lower rank is preferred, and unlisted nodes have rank 0.
type Preferences map[string]int

// RankDegraded is the rank of a degraded node.
const RankDegraded = 2

// NewPreferences ranks the preferred nodes first, then all unnamed nodes, then the nodes to avoid, then the
// degraded nodes, and last the nodes that are expected to be down.
func NewPreferences(prefer, avoid, degraded, down []string) Preferences {
	size := len(prefer) + len(avoid) + len(degraded) + len(down)
	if size == 0 {
		return nil
	}
	p := make(Preferences, size)
	for _, name := range avoid {
		p[name] = 1
	}
	for _, name := range prefer {
		p[name] = -1
	}
	for _, name := range degraded {
		p[name] = RankDegraded
	}
	for _, name := range down {
		p[name] = RankDegraded + 1
	}
	return p
}

// FirstSuccessor returns the member of a set that is first in line to succeed the leader, or rules.Slots if the set
// is empty.
func (n *State) FirstSuccessor(candidates rules.Bitmap, leader uint16) uint16 {
	first := candidates.First()
	for s := range candidates.All() {
		if n.succeedsBefore(s, first, leader) {
			first = s
		}
	}
	return first
}

// succeedsBefore reports whether the member in slot a comes before the member in slot b in the line of succession.
func (n *State) succeedsBefore(a, b, leader uint16) bool {
	p, x, y := n.Cfg.Preferences, "", ""
	if p != nil {
		x, y = n.NameOf(a), n.NameOf(b)
	}
	return p.successionKey(x, a, leader) < p.successionKey(y, b, leader)
}

// successionKey returns a member's sort key in the line of succession, where the lowest key comes first. The key orders
// members by preference and then by slot, starting at the leader's slot, so all members derive the same order.
func (p Preferences) successionKey(name string, slot, leader uint16) int {
	return p[name]*rules.Slots + int((slot-leader)%rules.Slots)
}

// SuccessorIn returns the slot that is first in line to succeed the leader of g, or rules.Slots if the leader is
// alone.
func (p Preferences) SuccessorIn(g *view.Group, leader uint16) uint16 {
	successor, first := uint16(rules.Slots), math.MaxInt
	for _, m := range g.Members {
		if at := p.successionKey(m.Name, m.Slot, leader); m.Slot != leader && at < first {
			successor, first = m.Slot, at
		}
	}
	return successor
}

// Successors returns the members that may succeed the leader: this node and the voters that the leader heard
// recently.
func (n *State) Successors() rules.Bitmap {
	members := rules.Voters(n.Cfg.Level, n.Reg.Accepted.New.Or(n.Reg.Committed.Members))
	members.Clear(n.Reg.Leader())
	heard := n.Reg.Heard
	// The leader resigned after a round without a quorum, so it listed no member as heard.
	if n.Reg.Away != 0 && heard.Empty() {
		heard = members.Minus(n.Reg.Accused)
	}
	heard.Set(n.Reg.Slot)
	return members.And(heard)
}

// Rank returns the node's position in the line of succession. The leader's successor has rank 0.
func (n *State) Rank() (r int) {
	for s := range n.Successors().All() {
		if n.succeedsBefore(s, n.Reg.Slot, n.Reg.Leader()) {
			r++
		}
	}
	return r
}

// SilentAmong returns those of the accused members that have not answered this candidate since the last heartbeat.
func (n *State) SilentAmong(accused rules.Bitmap) (b rules.Bitmap) {
	for s := range accused.All() {
		if h := &n.Tally.Heard[s]; h.ReplyAt == 0 && h.AnswerAt <= n.Reg.HeartbeatAt {
			b.Set(s)
		}
	}
	return b
}
