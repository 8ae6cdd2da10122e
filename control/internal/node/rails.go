package node

import (
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// judgeRails is how often at most a node looks whether rails are lost: a rail that loses many
// frames, though not all, would else be told of with every round.
const judgeRails = time.Second

// railWatch is what a node last told of lost rails.
type railWatch struct {
	lost   [rules.RailsMax]rules.Bitmap // members that lost the rail
	led    bool                         // told as a leader
	judged rules.Time
}

// watchRails tells when rails are lost and when they are back: a leader of its members, whose echoes
// it hears, everybody else of itself, by the leader's beats.
func (n *Node) watchRails() {
	leads := n.Role == member.Leader
	if n.Cfg.Level > 0 || len(n.Cfg.Self.Rails) < 2 || !leads && n.Role != member.Follower {
		return
	}
	w := n.rails
	if w == nil || w.led != leads {
		w = &railWatch{led: leads}
	} else if n.Now.Since(w.judged) < judgeRails {
		return
	}
	lost, judged := n.lostByBeats()
	if leads {
		lost, judged = n.lostByEchoes()
	}
	for rail := range lost {
		before := w.lost[rail].And(judged) // former members have no rails to lose
		n.tellRail(protocol.EventRailLost, rail, lost[rail].Minus(before))
		n.tellRail(protocol.EventRailBack, rail, before.Minus(lost[rail]))
	}
	n.rails = &railWatch{lost: lost, led: leads, judged: n.Now}
}

func (n *Node) tellRail(kind protocol.EventKind, rail int, who rules.Bitmap) {
	if !who.Empty() {
		n.Emit(protocol.Event{Kind: kind, Rail: uint8(rail), Nodes: n.NamesOf(who)})
	}
}

// lostByEchoes is which of the leader's rails its members have lost, and who was judged.
func (n *Node) lostByEchoes() (lost [rules.RailsMax]rules.Bitmap, judged rules.Bitmap) {
	l, t := &n.Leader, n.Tally
	if t.Ballot != l.Proposer.Ballot || t.Preparing != 0 {
		return n.rails.last(), l.Proposer.View.New
	}
	for _, s := range l.Proposer.Roster.Seats {
		if s.Slot == n.Reg.Slot || !l.Proposer.View.New.Has(s.Slot) {
			continue
		}
		judged.Set(s.Slot)
		h := &t.Heard[s.Slot]
		n.addLost(&lost, s.Slot, s.Rails, &h.Rails, h.Entered, h.Round)
	}
	return lost, judged
}

// lostByBeats is which rails of the leader's bring this node no beats.
func (n *Node) lostByBeats() (lost [rules.RailsMax]rules.Bitmap, judged rules.Bitmap) {
	r := n.acceptedRoster()
	if r == nil || n.Reg.State != rules.RegisterMember {
		return n.rails.last(), rules.Of(n.Reg.Slot)
	}
	if leader := r.At(n.Reg.Leader()); leader != nil {
		n.addLost(&lost, n.Reg.Slot, leader.Rails, &n.Reg.BeatRails, 0, n.Reg.BeatRound)
	}
	return lost, rules.Of(n.Reg.Slot)
}

func (w *railWatch) last() (lost [rules.RailsMax]rules.Bitmap) {
	if w != nil {
		lost = w.lost
	}
	return lost
}

// addLost adds a slot to those who lost a rail, of the rails that the other end has as well: where k rounds
// came by others since the last by this one.
func (n *Node) addLost(lost *[rules.RailsMax]rules.Bitmap, slot uint16, other []rules.Endpoint, last *[rules.RailsMax]uint64, since, newest uint64) {
	for rail := range min(len(n.Cfg.Self.Rails), len(other)) {
		if from := max(last[rail], since); newest >= from+uint64(n.Cfg.Rounds) {
			lost[rail].Set(slot)
		}
	}
}
