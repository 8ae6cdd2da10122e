package hierarchy

import (
	"slices"
	"time"

	"rollcall/control/internal/groupstate"
	"rollcall/control/internal/member"
	"rollcall/control/internal/node"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// Whoever leads above hears one node of each group, its leader. When that one falls silent, the others are well as a
// rule, and elect another, whose word may be late: it comes from a daemon, by a message. So no group is taken for gone
// before its members were asked themselves. The leader above has a connection opened to each of them (a knock), which
// the kernel of a host answers whatever becomes of its daemon. Rounds of knocks are judged like beats: only those count
// that somebody answered who is known to be well. If so many answer that they can elect a leader, there is time. If k
// rounds found fewer, the group is out, with whoever is left of it.
//
// The addresses come from the leader of the group while it lives, to all who vote above, since each of them may lead.
// Those of its own group a host has by that group's roster.

// visits are a host's part in this: where it may knock, and what it heard.
type visits struct {
	doors   map[uint16]*doors // of the groups below, by slot, where this host votes above them
	doorsOf *view.Group       // the epoch for which they were looked through
	doorsAt rules.Time        // when to do so again; 0: with the next epoch
	knocks  *knocks           // nil: none

	successors *[rules.FirstSeat]successor // by slot; nil until Callees needs them
}

// doors are the addresses of the members of a group below.
type doors struct {
	of    []door
	askAt rules.Time // for them, not before
	own   uint64     // version of the roster that has them, where the group is this host's

	// incomplete counts the rosters that arrived since the addresses were last complete. Each of them doubles the
	// wait before the next request.
	incomplete int
}

type door struct {
	slot        uint16
	incarnation uint64
	rpc         string
}

// knocking holds the results of the TCP probes to a group whose leader is silent. A stall can start or end at any time,
// so no result is final: probing continues until the group has a leader again or is removed.
type knocking struct {
	members  rules.Bitmap // of the group
	answered rules.Bitmap // members that answered in the current series of rounds
	lost     rules.Bitmap // members that have no register any more
	rounds   int          // rounds of the current series that a witness answered
	limit    int          // the group is gone after this many rounds without a quorum
	at       rules.Time   // when the last round left
	well     []string     // the witnesses of the last round
	heard    bool         // a witness answered the last round
	blind    bool         // no witness answered some round, so this host may be unable to send probes
	complete bool         // the addresses of all members are known, so silence is evidence
	hopeless bool         // the members' own requests show that they cannot elect a leader

	// electableSince is the time since which a quorum of the members has been reachable without interruption. It is
	// zero if no quorum has answered yet.
	electableSince rules.Time
}

// electable reports whether enough members answered in the current series to elect a leader.
func (k *knocking) electable() bool { return rules.Decides(0, k.answered.Minus(k.lost), k.members) }

// gone reports whether the group cannot elect a leader.
func (k *knocking) gone() bool {
	return k.hopeless || k.complete && k.rounds >= k.limit && !k.electable()
}

// knocks are those at silent groups, by slot.
type knocks [rules.FirstSeat]*knocking

func (k *knocks) at(slot uint16) *knocking {
	if k == nil {
		return nil
	}
	return k[slot]
}

const (

	// requestsLagFor is how long after a stall TCP may still deliver requests that were sent during it.
	requestsLagFor = 5 * time.Second
)

// learnDoors asks the leaders of the groups below for the addresses of members that came in by the epoch c.
func (v *visits) learnDoors(h *places, c *view.ClusterView) {
	n := h.nodes[rules.SeatAt(1)]
	if n == nil || c == nil || h.memberIn(c.Instance, rules.SeatAt(1)) == nil {
		v.doors = nil
		return
	}
	if v.doors == nil {
		v.doors = map[uint16]*doors{}
	}
	v.learnOwnDoors(h)
	if c.Top == v.doorsOf && (v.doorsAt == 0 || h.now.Before(v.doorsAt)) {
		if v.doorsAt != 0 {
			h.wakeAt(v.doorsAt)
		}
		return
	}
	var complete *view.Group // an epoch for which all addresses are known
	if v.doorsAt == 0 {
		complete = v.doorsOf
	}
	v.doorsOf, v.doorsAt = c.Top, 0
	groups := c.Top.Find(1, n.Config().Group)
	if groups == nil {
		return
	}
	pace := groupstate.PaceAfter(c.Top.Len()) // a group that grows is left alone for so long
	for _, g := range groups.Below {
		if g.Number == h.cfg.Group {
			continue
		}
		_, slot := rules.Parent(g.Number)
		d := v.doors[slot]
		if d == nil {
			d = &doors{askAt: h.now.Add(pace)}
			v.doors[slot] = d
		} else if complete.Find(0, g.Number) == g {
			continue
		}
		if d.leadTo(g) {
			d.incomplete = 0
			continue
		}
		if !h.now.Before(d.askAt) {
			d.askAt = h.now.Add(protocol.LeaderlessGroupTimeout)
			h.sendMessage(n.AddressAt(slot), 0, g.Number, protocol.Message{Kind: protocol.MessageFetch, Instance: c.Instance})
		}
		if v.doorsAt == 0 || d.askAt < v.doorsAt {
			v.doorsAt = d.askAt
		}
		h.wakeAt(d.askAt)
	}
}

// learnOwnDoors takes those of this host's group from its newest roster.
func (v *visits) learnOwnDoors(h *places) {
	_, slot := rules.Parent(h.cfg.Group)
	if held, d := h.nodes[0].Rosters(), v.doors[slot]; len(held) > 0 && (d == nil || d.own != held[0].Hash) {
		v.doors[slot] = &doors{of: doorsIn(held[0].Roster), own: held[0].Hash}
	}
}

func doorsIn(r *rules.Roster) (all []door) {
	for _, s := range r.Seats {
		all = append(all, door{s.Slot, s.Incarnation, s.RPC})
	}
	return all
}

// known are the doors as far as they are; there may be none.
func (d *doors) known() []door {
	if d == nil {
		return nil
	}
	return d.of
}

// leadTo reports whether these are the doors of all members. Both lists are in slot order.
func (d *doors) leadTo(g *view.Group) bool {
	missing := g.Members
	for _, o := range d.of {
		if len(missing) > 0 && o.slot == missing[0].Slot && o.incarnation == missing[0].Incarnation {
			missing = missing[1:]
		}
	}
	return len(missing) == 0
}

// doorsArrived takes the addresses of a group below from its roster.
func (v *visits) doorsArrived(h *places, m *protocol.Message) {
	parent, slot := rules.Parent(m.Group)
	d := v.doors[slot]
	if d == nil || m.Instance != h.instance() || parent != h.groupAt(1) {
		return
	}
	d.of = doorsIn(m.Roster)
	// checked again
	v.doorsOf, d.askAt = nil, h.now.Add(protocol.Backoff(groupstate.PaceAfter(len(d.of)), protocol.LeaderlessGroupTimeout, d.incomplete))
	d.incomplete++
}

// knock asks the members of groups whose leaders fell silent, or gave their slots up.
func (v *visits) knock(h *places) {
	n := h.leads(1)
	if n == nil {
		v.knocks = nil
		return
	}
	v.takeAnswers(h)
	silent := n.Leader().Headless().And(n.Leader().Proposal().New)
	for s := uint16(0); v.knocks != nil && s < rules.FirstSeat; s++ {
		if !silent.Has(s) {
			v.knocks[s] = nil
		}
	}
	for s := silent.First(); s < rules.FirstSeat; s = silent.Next(s + 1) {
		if !n.Leader().SuccessorIsDue(s) {
			if k := v.at(h, s); k != nil {
				k.goOn(h, n, v.doors[s].known())
			}
		}
	}
	if len(h.out.Knocks) > 0 { // last: who hears these had the answers of the others before
		h.out.Knocks = append(h.out.Knocks, well(h, n)...)
	}
}

// takeAnswers notes whose hosts answered.
func (v *visits) takeAnswers(h *places) {
	for _, rpc := range h.in.Answered {
		for s := uint16(0); s < rules.FirstSeat; s++ {
			k := v.knocks.at(s)
			if k == nil {
				continue
			}
			k.heard = k.heard || slices.Contains(k.well, rpc)
			for _, d := range v.doors[s].known() {
				if d.rpc == rpc && k.members.Has(d.slot) {
					k.answered.Set(d.slot)
				}
			}
		}
	}
}

// well are the addresses of some others that are: they lead groups or vote here, or are of this host's own group.
func well(h *places, n *node.Handle) (l []string) {
	add := func(of rules.Bitmap, n *node.Handle) {
		for s := of.First(); s < rules.Slots && len(l) < protocol.Witnesses; s = of.Next(s + 1) {
			if rpc := n.AddressAt(s); rpc != "" && rpc != h.cfg.Self.RPC && !slices.Contains(l, rpc) {
				l = append(l, rpc)
			}
		}
	}
	add(n.Leader().Proposal().New.Minus(n.Leader().Suspects()).Minus(h.tally(1).Doubtful), n)
	add(h.in.Registers[0].Heard, h.nodes[0])
	return l
}

// at returns the probes to a silent group and starts them if necessary. It returns nil if no address is known. If only
// some addresses are known, the probes can show that the group is there, but not that it is gone.
func (v *visits) at(h *places, slot uint16) *knocking {
	k := v.knocks.at(slot)
	if k != nil && k.complete {
		return k
	}
	g, d := h.branches[1].At(slot), v.doors[slot]
	if g == nil || len(d.known()) == 0 {
		return k
	}
	if v.knocks == nil {
		v.knocks = new(knocks)
	}
	if k == nil {
		k = &knocking{limit: h.cfg.Rounds}
		for _, m := range g.Members {
			k.members.Set(m.Slot)
		}
		v.knocks[slot] = k
	}
	if k.complete = d.leadTo(g); k.complete {
		k.rounds, k.heard = 0, false // Earlier rounds did not reach all members.
	}
	return k
}

// goOn continues the probes to one group. A series of rounds ends when a quorum has answered, and the next series
// starts a second later.
func (k *knocking) goOn(h *places, n *node.Handle, doors []door) {
	next := k.at.Add(rules.MissedAfter(h.cfg.Interval))
	if k.electable() {
		if k.electableSince == 0 || k.rounds >= rules.SuspectAfter(k.limit) {
			k.electableSince = h.now
		}
		k.rounds, next = 0, k.at.Add(protocol.GroupSlotRetryInterval)
	}
	if k.at != 0 && h.now.Before(next) {
		h.wakeAt(next)
		return
	}
	switch {
	case k.electable():
		k.pointOut(h, doors)
		k.answered = rules.Bitmap{}
	case k.heard:
		if k.rounds++; k.rounds == k.limit {
			h.wakeAt(h.now) // to remove the group
		}
	case len(k.well) > 0:
		k.blind = true
	}
	k.at, k.heard, k.well = h.now, false, well(h, n)
	for _, d := range doors {
		if k.members.Has(d.slot) && !k.answered.Has(d.slot) {
			h.out.Knocks = append(h.out.Knocks, d.rpc)
		}
	}
	h.wakeAt(h.now.Add(rules.MissedAfter(h.cfg.Interval)))
}

// pointOut tells the members of a group whose leader is silent who leads above. Their next leader asks by itself, as a
// rule; but if it never had a seat it knows the contacts alone, and these may be lost as well.
func (k *knocking) pointOut(h *places, doors []door) {
	for _, d := range doors {
		if k.answered.Has(d.slot) {
			h.redirect(d.rpc, 1, h.groupAt(1), h.cfg.Self.RPC)
		}
	}
}

// leaderless notes that a member of a group whose leader is silent asks to be admitted.
//
// If the request comes from a new incarnation, the member has lost its register. Its host answers probes, but it cannot
// vote. If the member still has its register, it has heard no leader for a long time. That shows that the group cannot
// elect one, unless the request comes from the last leader, whose own link may be the cause, or dates from a stall.
func (v *visits) leaderless(h *places, slot uint16, m *protocol.Message, led bool) {
	k := v.knocks.at(slot)
	if k == nil || k.hopeless {
		return
	}
	for _, d := range v.doors[slot].known() {
		if d.rpc == m.From.RPC && !m.Holds && d.incarnation != m.From.Incarnation {
			k.lost.Set(d.slot)
		}
	}
	current := k.electable() && k.electableSince != 0 && h.now.Since(k.electableSince) >= requestsLagFor
	if current && m.Holds && !led || !rules.Decides(0, k.members.Minus(k.lost), k.members) {
		k.hopeless = true
		h.wakeAt(h.now)
	}
}

// Result returns what the probes have shown about the group in a slot.
func (k *knocks) Result(slot uint16) member.ProbeResult {
	g := k.at(slot)
	if g == nil {
		return member.ProbeResult{}
	}
	return member.ProbeResult{Gone: g.gone(), Blind: g.blind, ElectableSince: g.electableSince}
}
