package hierarchy

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"rollcall/control/internal/node"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// orphans are the nodes that ask to be let into groups that have no leader in the group above
// which this host leads.
//
// A node that knows no leader of its group asks everybody that it knows: members of the group, contacts, founders.
// Each redirects it to its own leader, up to the group in which the orphan's group would have its slot. If the slot
// is taken, the group has a leader, and the orphan asks there. If the slot is free, one of the orphans is appointed
// (appoint) and forms the group in a new generation. The slot is free when the group was never formed, or when
// its leader was removed, with its quorum or with the whole group lost, so that its lease is over.
type orphans struct {
	list      []orphan   // by level, group and name
	next      rules.Time // when to look after them again
	askSelfAt rules.Time // when this host is to ask itself again
}

type orphan struct {
	level    uint8
	group    uint16 // that lacks a leader
	peer     rules.Peer
	standing protocol.Standing
	asked    *protocol.Message // by which it did last
	since    rules.Time        // when it asked first
	at       rules.Time        // when it asked last
	tried    bool              // it was appointed since
}

const (
	orphanFor   = 5 * time.Second // how long one is taken to be where it was
	orphansMax  = 4096
	gatherEvery = 10 * time.Millisecond // thousands ask within an instant while a cluster boots
	lostWait    = time.Second           // for others of a group that lost its leader at the same time
)

// answer answers a node that asks for a group below one that this host leads, and reports whether it did.
func (l *orphans) answer(h *places, v *visits, m *protocol.Message) bool {
	group := m.Group
	for level := m.Level; level < h.cfg.Top; level++ {
		parent, slot := rules.Parent(group)
		n := h.leads(level + 1)
		if n == nil || parent != h.groupAt(level+1) {
			group = parent
			continue
		}
		r := n.Leader().NewestRoster()
		if n.Leader().InView().Or(n.Leader().Joiners()).Has(slot) {
			leader := r.At(slot)
			if level == 0 {
				v.leaderless(h, slot, m, leader != nil && leader.RPC == m.From.RPC)
			}
			switch {
			case leader == nil:
			case leader.RPC == m.From.RPC: // it is about to lead
				if n.Leader().Joiners().Has(slot) && leader.Incarnation != m.Standing.Slots[level+1] { // by a register that is gone
					n.Leader().AbandonAdmission()
					l.add(h, m, level, group)
				}
			case leader.RPC == h.cfg.Self.RPC && h.leads(level) == nil: // this host is about to
			case n.Leader().Headless().Has(slot): // the next leader will be there soon, or the group is formed anew
				l.add(h, m, level, group)
			default:
				h.redirect(m.From.RPC, m.Level, m.Group, leader.RPC)
			}
			return true
		}
		why := l.whySpent(h, n, slot)
		if why == "" {
			why = cmp.Or(n.Leader().WhyDelayed(h.tally(n.Config().Level)), "its group is about to be formed")
			l.add(h, m, level, group)
		}
		h.sendMessage(m.From.RPC, m.Level, m.Group, protocol.Message{
			Kind: protocol.MessageAnswer, Instance: n.Register().Instance, Seat: m.Seat, Answer: &protocol.Answer{Status: protocol.AnswerWaiting, Why: why},
		})
		return true
	}
	return false
}

// add notes who asks as an orphan of a group.
func (l *orphans) add(h *places, m *protocol.Message, level uint8, group uint16) {
	o := orphan{level: level, group: group, peer: m.From, standing: *m.Standing, asked: m, since: h.now, at: h.now}
	i, known := slices.BinarySearchFunc(l.list, o, orphan.compare)
	if known {
		o.since = l.list[i].since
		l.list[i] = o
	} else if len(l.list) < orphansMax {
		l.list = slices.Insert(l.list, i, o)
		h.wakeAt(h.now.Add(h.cfg.JoinWindow))
	}
}

func (o orphan) compare(p orphan) int {
	return cmp.Or(cmp.Compare(o.level, p.level), cmp.Compare(o.group, p.group), cmp.Compare(o.peer.Name, p.peer.Name))
}

// tend looks after the orphans: it forgets those that did not ask again, and appoints one of
// each group when it is time.
func (l *orphans) tend(h *places, v *visits) {
	l.addOwn(h, v)
	if len(l.list) == 0 {
		return
	}
	if h.now.Before(l.next) {
		h.wakeAt(l.next)
		return
	}
	l.next = h.now.Add(gatherEvery)
	l.list = slices.DeleteFunc(l.list, func(o orphan) bool {
		leader := l.formed(h, o.level, o.group)
		switch leader { // it would ask again, later and later
		case "", o.peer.RPC:
		case h.cfg.Self.RPC:
			h.inbox = append(h.inbox, o.asked)
		default:
			h.redirect(o.peer.RPC, o.level, o.group, leader)
		}
		return leader != "" || h.now.Since(o.at) > orphanFor
	})
	for rest := l.list; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].level == rest[0].level && rest[n].group == rest[0].group {
			n++
		}
		l.appoint(h, rest[:n])
		rest = rest[n:]
	}
}

// formed is the address of a group's leader, where this host leads the group above and was told of what that group
// decided; else "". Orphans that asked before can turn to that leader. If they were kept, one of them would be
// appointed as soon as the leader is out of reach.
func (l *orphans) formed(h *places, level uint8, group uint16) string {
	n := h.leads(level + 1)
	if n == nil {
		return ""
	}
	_, slot := rules.Parent(group)
	entry, g := n.Leader().Roster().At(slot), h.branches[level+1].At(slot)
	if !n.Leader().InView().Has(slot) || n.Leader().Headless().Has(slot) || entry == nil || g == nil || g.Generation < entry.Below.Generation() {
		return ""
	}
	return entry.RPC
}

// addOwn notes this host's own groups where they have no leader. It asks itself no more often than others
// ask it: each answer is one more message to read, before those that came since.
func (l *orphans) addOwn(h *places, v *visits) {
	waits := h.now.Before(l.askSelfAt)
	for level := range h.cfg.Top {
		p := rules.LeaderAt(level)
		r, n := &h.in.Registers[p], h.nodes[p]
		if n == nil || r.Incarnation == 0 || h.leads(level) != nil || !n.IsLeaderless(r) {
			continue
		}
		claim := h.claim(p)
		switch {
		case claim == nil:
		case waits:
			h.wakeAt(l.askSelfAt)
		default:
			if to := h.leaderAbove(); to != "" { // the leader that another node of this host follows
				n.Hint(to)
			}
			self := h.cfg.Self
			self.Incarnation = r.Incarnation
			if l.answer(h, v, &protocol.Message{Level: level, Group: h.groupAt(level), From: self, Standing: claim}) {
				l.askSelfAt = h.now.Add(protocol.JoinRetryInterval)
			}
		}
	}
}

// appoint has one of a group's orphans form it, where its slot is free.
func (l *orphans) appoint(h *places, those []orphan) {
	level, group := those[0].level, those[0].group
	n := h.leads(level + 1)
	_, slot := rules.Parent(group)
	if n == nil || !n.Leader().Decided() || n.Leader().IsAdmitting() || n.Leader().InView().Has(slot) {
		return
	}
	best, since, lost := -1, h.now, false
	for i := range those {
		o := &those[i]
		since = min(since, o.since)
		lost = lost || o.standing.Ballot != 0
		if best < 0 || o.leadsBefore(h, &those[best]) {
			best = i
		}
	}
	if n.Leader().IsRequested(slot) {
		return
	}
	wait, formed := h.cfg.JoinWindow, n.Leader().NextGeneration(slot) > 1
	if lost {
		wait = max(wait, lostWait)
	} else if formed { // some of it may live, unknown to those who were rebooted, and are about to ask
		wait = max(wait, n.Register().LostAfter())
	}
	until := since.Add(wait)
	if formed { // its leader may live, and has yet to hear who leads here now
		until = max(until, n.Leader().ElectedAt().Add(2*protocol.GroupSlotRetryInterval))
	}
	if h.now.Before(until) {
		h.wakeAt(until)
		return
	}
	those[best].tried = true
	o := those[best]
	o.peer.Incarnation = o.standing.Slots[level+1]
	n.Leader().Appoint(o.peer, slot)
	h.wakeAt(h.now.Add(n.Leader().JoinWindow()))
}

// leadsBefore reports whether this one is appointed rather than another: the holder of a register of the group's latest
// generation, else the one of lower rank, else the first by name. Who was appointed in vain comes last: it may be gone.
func (o *orphan) leadsBefore(h *places, p *orphan) bool {
	if o.tried != p.tried {
		return p.tried
	}
	ga, gb := o.standing.Ballot.Generation(), p.standing.Ballot.Generation()
	if held := o.standing.Ballot != 0; held != (p.standing.Ballot != 0) {
		return held
	}
	if ga != gb {
		return ga > gb
	}
	if ra, rb := h.candidateRank(o.peer.Name), h.candidateRank(p.peer.Name); ra != rb {
		return ra < rb
	}
	return o.peer.Name < p.peer.Name
}

// whySpent says why a group below can not be formed any more, and once in the events; empty: it can.
func (l *orphans) whySpent(h *places, n *node.Handle, slot uint16) string {
	if n.Leader().NextGeneration(slot) != 0 {
		return ""
	}
	level, group, until := n.Config().Level-1, n.Config().Group*rules.PerBranch+slot, "the group above it is itself formed anew"
	if n.Children().IsTop {
		until = "the cluster is founded anew"
	}
	why := fmt.Sprintf("group %d of level %d can not be formed again: all generations that it can be given are used up until %s", group, level, until)
	if n.Leader().MarkSpent(slot) {
		h.out.Events = append(h.out.Events, protocol.Event{
			Kind: protocol.EventSpent, At: h.now, Instance: n.Register().Instance, Level: level, Group: group,
			Ballot: n.Leader().Ballot(), Why: why,
		})
	}
	return why
}

// decree tells hosts that were appointed to form a group, and have not told of it yet, to begin.
func (l *orphans) decree(h *places, level uint8, n *node.Handle) (told bool) {
	t := h.tally(level)
	for s := n.Leader().Proposal().New.First(); s < rules.FirstSeat; s = n.Leader().Proposal().New.Next(s + 1) {
		entry := n.Leader().Roster().At(s)
		if entry == nil || entry.Below.Term() != 0 || t.Heard[s].Answered == 0 || t.Members[s].Below.Generation >= entry.Below.Generation() {
			continue
		}
		group := n.Config().Group*rules.PerBranch + s
		with, seq := &rules.Roster{}, uint64(0)
		for i := range l.list {
			o := &l.list[i]
			if o.level != level-1 || o.group != group {
				continue
			}
			seq = max(seq, o.standing.Seq)
			if o.carriesOver(n.Leader().OldestGeneration(s), entry.Below.Generation()) {
				with = with.With(rules.Entry{Slot: o.standing.Slot, Peer: o.peer})
			}
		}
		h.sendMessage(entry.RPC, level-1, group, protocol.Message{
			Kind: protocol.MessageDecree, Instance: n.Register().Instance, Version: uint64(entry.Below.Generation()), Epoch: seq, Roster: with,
		})
		told = true
	}
	return told
}

// carriesOver reports whether the node keeps its slot and incarnation in the first view of the next generation. It does
// not if its own generation is lower than oldest, because such nodes were told to discard their registers. The node's
// last request may be older than that notice, and the new group would start with an incarnation that no longer exists.
func (o *orphan) carriesOver(oldest, next uint16) bool {
	s := &o.standing
	return s.Ballot != 0 && s.Slot < rules.Slots && oldest <= s.Ballot.Generation() && s.Ballot.Generation() < next
}
