package node

import (
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// railCheckInterval is the shortest time between two checks for lost rails. Without it, a rail that drops many but not
// all frames would cause an event in every round.
const railCheckInterval = time.Second

// railWatch holds the result of the last check for lost rails.
type railWatch struct {
	lost      [rules.RailsMax]rules.Bitmap // lost holds, for each rail, the members that this node no longer hears on it.
	roster    *rules.Roster                // roster names those members.
	asLeader  bool                         // asLeader is set if the node was the leader at that check.
	checkedAt rules.Time
	// firstRound is the round of the first check under ballot. A new ballot resets the last round of each rail, so an
	// earlier round does not prove that a frame has arrived.
	firstRound uint64
	ballot     rules.Ballot
}

// watchRails emits an event when a rail is lost or restored. A leader checks the rails of all members by their
// heartbeat replies. A follower checks its path to the leader by the leader's heartbeats.
func (n *Node) watchRails() {
	leads := n.Role == member.Leader
	hasHeartbeats := leads || n.Role == member.Follower
	if n.Cfg.Level > 0 || len(n.Cfg.Self.Rails) < 2 || !hasHeartbeats {
		return
	}
	if n.rails == nil || n.rails.asLeader != leads {
		n.rails = &railWatch{asLeader: leads}
	} else if n.Now.Since(n.rails.checkedAt) < railCheckInterval {
		return
	}
	w, findLost := n.rails, n.lostByHeartbeats
	if leads {
		findLost = n.lostByReplies
	}
	if w.ballot != n.Reg.HeartbeatBallot {
		w.ballot, w.firstRound = n.Reg.HeartbeatBallot, n.Reg.HeartbeatRound
	}
	lost, checked := findLost()
	for rail := range lost {
		before := w.lost[rail].And(checked) // Report nothing about former members.
		n.emitRailEvent(protocol.EventRailLost, rail, lost[rail].Minus(before))
		n.emitRailEvent(protocol.EventRailBack, rail, before.Minus(lost[rail]))
	}
	w.lost, w.checkedAt = lost, n.Now
}

// useRoster forgets the lost rails of incarnations that no longer have their slots in r.
func (w *railWatch) useRoster(r *rules.Roster) {
	for rail, lost := range w.lost {
		for s := range lost.All() {
			if e := r.At(s); e == nil || e.Incarnation != w.roster.At(s).Incarnation {
				w.lost[rail].Clear(s)
			}
		}
	}
	w.roster = r
}

func (n *Node) emitRailEvent(kind protocol.EventKind, rail int, slots rules.Bitmap) {
	if !slots.Empty() {
		n.Emit(protocol.Event{Kind: kind, Rail: uint8(rail), Nodes: n.NamesOf(slots)})
	}
}

// lostByReplies returns, for each of the leader's rails, the members that no longer reply on it. It also returns the
// members that it checked.
func (n *Node) lostByReplies() (lost [rules.RailsMax]rules.Bitmap, checked rules.Bitmap) {
	l, t := &n.Leader, n.Tally
	if t.Ballot != l.Ballot() || t.Preparing != 0 {
		return n.rails.last(), l.Proposal().New
	}
	n.rails.useRoster(l.Roster())
	for _, s := range l.Roster().Entries {
		if s.Slot == n.Reg.Slot || !l.Proposal().New.Has(s.Slot) {
			continue
		}
		checked.Set(s.Slot)
		h := &t.Heard[s.Slot]
		n.addLost(&lost, s.Slot, s.Rails, &h.Rails, h.Entered, h.Round)
	}
	return lost, checked
}

// lostByHeartbeats is like lostByReplies for a follower. It finds the rails on which the leader's heartbeats no longer
// arrive. It names the leader, because it cannot tell at which end the fault is.
func (n *Node) lostByHeartbeats() (lost [rules.RailsMax]rules.Bitmap, checked rules.Bitmap) {
	r := n.AcceptedRoster()
	if r == nil || n.Reg.State != rules.RegisterMember {
		return n.rails.last(), rules.Of(n.Reg.Leader())
	}
	n.rails.useRoster(r)
	if leader := r.At(n.Reg.Leader()); leader != nil {
		n.addLost(&lost, leader.Slot, leader.Rails, &n.Reg.HeartbeatRails, 0, n.Reg.HeartbeatRound)
	}
	return lost, rules.Of(n.Reg.Leader())
}

// last returns the lost rails of the last check. The receiver may be nil.
func (w *railWatch) last() (lost [rules.RailsMax]rules.Bitmap) {
	if w != nil {
		lost = w.lost
	}
	return lost
}

// forgetRounds is called when the register is discarded. The next register resets the last round of each rail, even
// under the same ballot. The receiver may be nil.
func (w *railWatch) forgetRounds() {
	if w != nil {
		w.ballot = 0
	}
}

// addLost marks slot in lost for each rail that has been silent for k rounds while other rails delivered frames. It
// checks only the rails that both ends have. The array last holds the last round heard on each rail, and rounds before
// since do not count. A rail that is already lost stays lost until it has delivered one of the last k rounds.
func (n *Node) addLost(lost *[rules.RailsMax]rules.Bitmap, slot uint16, other []rules.Endpoint, last *[rules.RailsMax]uint64, since, newest uint64) {
	k := uint64(n.Cfg.Rounds)
	for rail := range min(len(n.Cfg.Self.Rails), len(other)) {
		works := last[rail] >= n.rails.firstRound && newest < last[rail]+k
		if newest >= max(last[rail], since)+k || n.rails.lost[rail].Has(slot) && !works {
			lost[rail].Set(slot)
		}
	}
}
