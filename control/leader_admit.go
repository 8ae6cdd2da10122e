package control

import (
	"fmt"
	"slices"
	"time"

	"rollcall/control/awaiting"
	"rollcall/control/rules"
)

// admitter is the part of a leader that gives slots.
type admitter struct {
	scheduler
	adm       admission
	delay     delay
	pushes    rosterPushes
	inquiries map[uint16]inquired // of members, whether their hosts were rebooted

	// Above level 0.
	surplus   Bitmap // seats to be taken back, in the view of seq surplusOf
	surplusOf uint64
	spent     Bitmap // groups of which it was told that they can not be formed any more

	// supersededBy holds, by the slot of a group, the highest generation that this leader has named in a notice that
	// the group's earlier generations have ended. It is zero if this leader has sent no such notice.
	supersededBy map[uint16]uint16
}

// admission is the slow path by which nodes come in: requests are gathered for a while, a roster that gives them
// slots goes to the daemons, and when a quorum and the founders hold it, one view lets all of them in.
type admission struct {
	asked   []applicant // waiting for the next roster
	since   Time        // of the oldest of them
	roster  *Roster
	version uint64
	table   bool // the roster has another table of virtual clusters than the one before
	started Time
	joiners Bitmap
	holders Bitmap          // daemons that said they hold it
	saidAt  map[uint16]Time // when joiners did
	pushAt  Time
	urgent  bool // see awaitsLeader

	calls    int  // rounds of probes to those who are about to come in
	calledAt Time // the last of them

	probations []probation
}

// applicant is who waits for a slot: any that is free, or above level 0 that of the group that
// it leads, or is to form, by the ballot below.
type applicant struct {
	Peer
	slot  uint16 // Slots: any
	below Ballot
}

const (
	pushEvery     = 250 * time.Millisecond // rosters again to those that do not hold them
	admitPatience = 2 * time.Second        // for joiners that do not hold the roster
	admitGiveUp   = 10 * time.Second
)

// admit answers a node that asks to be let in, where this one leads.
func (l *admitter) admit(n *member, m *Message) {
	var inquiry Inquiry
	answer := func(status AnswerStatus, why string) { n.answerJoin(m, Answer{Status: status, Why: why}, inquiry) }
	switch {
	case !l.allowed(n, m.From.Name):
		answer(AnswerRefused, encodeReason(awaiting.Inventory.Reason("the group leader's configuration does not list this node")))
		return
	case m.Keys[n.reg.Key%KeySlots] != n.reg.Keys[n.reg.Key%KeySlots]:
		why := awaiting.Key.Reasonf("this node's key file does not contain key %08x, which signs the group's frames", n.reg.Keys[n.reg.Key%KeySlots])
		answer(AnswerRefused, encodeReason(why))
		return
	}
	if n.cfg.Level > 0 {
		l.admitAbove(n, m, answer)
		return
	}
	entry := l.roster.Named(m.From.Name)
	member := entry != nil && l.inView().Has(entry.Slot)
	flaps := n.gone.quarantined(n, m.From.Name)
	switch {
	case member && entry.Incarnation == m.From.Incarnation:
		answer(AnswerMember, "")
		if !m.Holds && l.settingUp(n, entry.Slot) && l.mayPush(n, m.From.RPC, l.view.Roster) { // it did not get the roster
			n.sendMessage(m.From.RPC, l.rosterMessage(n, l.roster))
		}
	case member && l.provesReboot(entry, m):
		l.failRebooted(entry.Slot, l.lastWait(n))
		answer(AnswerWaiting, "the node's earlier incarnation is being removed")
	case member:
		if inquiry = l.inquire(n, entry, &m.From); inquiry == (Inquiry{}) && l.heardLately(n, entry.Slot) {
			why := awaiting.NameTaken.Reason("a member with the same name is still answering; if it is a different node, rename one of the two")
			answer(AnswerWaiting, encodeReason(why))
			return
		}
		answer(AnswerWaiting, "the node's earlier incarnation has to be removed first")
	case m.Holds && l.adm.admits(&m.From):
		answer(AnswerWaiting, l.whyDelayed(n))
	case m.Holds:
		l.tellRemoved(n, m)
	case flaps != "":
		answer(AnswerQuarantined, encodeReason(awaiting.Quarantine.Reason(flaps)))
	case n.gone.whyProbationPaused(n, m.From.Name) != "":
		answer(AnswerWaiting, encodeReason(awaiting.Link.Reason(n.gone.whyProbationPaused(n, m.From.Name))))
	default:
		l.enqueue(n, applicant{Peer: m.From, slot: Slots})
		answer(AnswerWaiting, l.whyDelayed(n))
	}
}

// tellRemoved answers one that holds a register of a view that went on without it.
func (l *admitter) tellRemoved(n *member, m *Message) {
	r, _ := l.newest()
	n.sendMessage(m.From.RPC, l.withDecided(n, Message{Kind: MessageAnswer, Seat: m.Seat, Roster: r, Answer: &Answer{Status: AnswerRemoved, Why: "the group goes on without this node"}}))
}

func (l *admitter) allowed(n *member, name string) bool {
	return len(n.cfg.Allowed) == 0 || slices.Contains(n.cfg.Allowed, name)
}

func (l *admitter) enqueue(n *member, p applicant) {
	a := &l.adm
	if p.Incarnation == 0 {
		return
	}
	if a.admits(&p.Peer) {
		l.pushAgain(n, p.RPC)
		return
	}
	for i := range a.asked {
		switch o := &a.asked[i]; {
		case o.slot != p.slot && (o.slot < Slots || p.slot < Slots):
		case p.slot < Slots && o.below > p.below: // another leads that group now
			return
		case p.slot < Slots || o.Name == p.Name:
			*o = p
			return
		}
	}
	if len(a.asked) >= Slots {
		return
	}
	if len(a.asked) == 0 {
		a.since = n.now
	}
	a.asked = append(a.asked, p)
}

// allAsked reports whether everybody who may come in is in the view, or has asked.
func (l *admitter) allAsked(n *member) bool {
	return len(n.cfg.Allowed) > 0 && !slices.ContainsFunc(n.cfg.Allowed, func(name string) bool {
		e := l.roster.Named(name)
		return (e == nil || !l.inView().Has(e.Slot)) && !slices.ContainsFunc(l.adm.asked, func(p applicant) bool { return p.Name == name })
	})
}

// admits reports whether the roster under way names this very incarnation.
func (a *admission) admits(p *Peer) bool {
	if a.roster == nil {
		return false
	}
	s := a.roster.Held(p)
	return s != nil && a.joiners.Has(s.Slot)
}

// admitJoiners moves the joiners on by what the present state allows.
func (l *admitter) admitJoiners(n *member) {
	a := &l.adm
	if !l.decided { // a member that lacks the roster can not vote
		l.pushRosters(n)
		return
	}
	if a.roster == nil && (l.tableDue(n) || len(a.asked) > 0 && n.now.Since(a.since) >= l.joinWindow(n) && l.mayAdd(n, l.awaitsLeader())) {
		l.assignSlots(n)
	}
	if a.roster != nil {
		l.proposeJoiners(n)
	}
	l.pushRosters(n)
}

// assignSlots draws up the next roster: a node gets its old slot back where that is free,
// and a slot that was never used before one that was. The roster also has the next table of virtual clusters.
func (l *admitter) assignSlots(n *member) {
	a := &l.adm
	busy := l.inView().Or(l.view.Old)
	r := l.roster
	a.urgent = l.awaitsLeader()
	var later []applicant
	for _, p := range a.asked {
		slot := p.slot
		switch s := n.voterNamed(r, p.Name); {
		case l.displaces(&p):
			later = append(later, p)
			continue
		case slot < Slots: // the group's, whoever led it before
		case s != nil && l.inView().Or(a.joiners).Has(s.Slot):
			continue
		case s != nil && !busy.Has(s.Slot):
			slot = s.Slot
		default: // nobody gets a slot of the anchor, whose votes are another's
			slot = freeSlot(r, n.firstSlot(), busy)
			if s != nil && slot < Slots {
				r = r.Without(s.Slot)
			}
		}
		if slot == Slots {
			l.turnAway(n, &p.Peer)
			continue
		}
		busy.Set(slot)
		a.joiners.Set(slot)
		r = r.With(Entry{Slot: slot, Peer: p.Peer, Below: p.below})
	}
	a.asked = later
	if !a.urgent { // a group that waits for its leader comes first
		if table := l.drawTable(n, r, l.view.New.Or(a.joiners)); table != nil {
			r, a.table = &Roster{Seats: r.Seats, Virtual: table.Encode()}, true
			a.urgent = table.Waiting() < l.tableNow(n).Waiting()
		}
	}
	if a.joiners.Empty() && !a.table {
		return
	}
	a.roster, a.version, a.started, a.pushAt = r, r.Version(), n.now, n.now
	a.holders = Bitmap{}
	n.record.keepTable(n, r)
}

// turnAway answers one for whom no slot is left. Above level 0 that is a seat, which the anchor may hold for a moment.
func (l *admitter) turnAway(n *member, p *Peer) {
	m := Message{Kind: MessageAnswer, Instance: n.reg.Instance, Answer: &Answer{Status: AnswerRefused, Why: "the group is full"}}
	switch {
	case n.cfg.Level > 0:
		m.Seat, m.Answer = true, &Answer{Status: AnswerTaken, Why: "every seat is taken"}
	case l.inView().Or(l.adm.joiners).Len() < Slots: // a refusal would keep the node from asking for several seconds
		m.Answer = &Answer{Status: AnswerWaiting, Why: "a slot becomes free when the founders have recorded the last removal"}
	}
	n.sendMessage(p.RPC, m)
}

func freeSlot(r *Roster, first uint16, busy Bitmap) uint16 {
	reusable := uint16(Slots)
	for s := first; s < Slots; s++ {
		switch {
		case busy.Has(s):
		case r.At(s) == nil:
			return s
		case reusable == Slots:
			reusable = s
		}
	}
	return reusable
}

// proposeJoiners proposes the view with the joiners in it once a quorum holds the roster.
func (l *admitter) proposeJoiners(n *member) {
	a := &l.adm
	if !a.holders.Has(n.reg.Slot) {
		if n.record.unsaved(n) {
			return
		}
		n.holdRoster(a.roster)
		a.holders.Set(n.reg.Slot)
	}
	l.hearHolders(n)
	waited := n.now.Since(a.started)
	pending, patience := l.onProbation(n), admitPatience
	if !pending.Empty() {
		patience = admitPatience + probationProbes*probationEvery
	}
	ready := a.joiners.And(a.holders).Minus(pending)
	switch {
	case !l.ordersKept(n, l.view.New): // Too many founders were removed since, and this roster would delay their return.
		l.giveUpAdmission()
		return
	case !l.enoughHold(n, ready) || !l.ordersKept(n, a.holders):
		if waited < admitGiveUp && !(a.table && l.awaitsLeader()) {
			return
		}
		l.giveUpAdmission()
		return
	case !l.awaited(n).Minus(ready).Empty() && waited < patience:
		return
	case ready.Empty() && !a.table:
		l.giveUpAdmission()
		return
	case !l.mayAdd(n, a.urgent || l.awaitsLeader()): // whoever is urgent comes next
		return
	}
	ready, sure := l.stillThere(n, ready)
	if !sure {
		return
	}
	if n.branch == nil {
		l.proposeWith(n, ready)
		return
	}
	n.branch.outdate(ready.Minus(l.view.New), a.roster)
	held, gone := n.branch.held, n.branch.gone
	n.branch.fulfil(ready, a.roster)
	if l.proposeWith(n, ready); l.decided { // nobody has another slot yet
		n.branch.held, n.branch.gone = held, gone
		l.gatherSuccessors(n, ready)
	}
}

// proposeWith proposes the view with those of the joiners that are ready, if it can be had.
func (l *admitter) proposeWith(n *member, ready Bitmap) {
	a := &l.adm
	switch {
	case ready.Empty() && !a.table:
		l.giveUpAdmission()
		return
	case !l.mayFollow(n, l.view.New.Or(ready), a.roster):
		l.giveUpAdmission() // who was about to come in asks again
		return
	}
	why := "asked to join"
	if ready.Empty() {
		why = "virtual clusters changed"
	}
	if l.propose(n, l.view.New.Or(ready), a.roster, Event{Why: why}); l.decided && n.now.Since(a.started) >= admitGiveUp {
		l.giveUpAdmission() // nobody tells what its group decided: another may lead it since
	} else if !l.decided {
		l.replace(ready)
		if l.tenures == nil {
			l.tenures = map[uint16]tenure{}
		}
		for s := ready.First(); s < Slots; s = ready.Next(s + 1) {
			since := l.view.Seq
			if l.previous.Has(s) {
				since = l.slotHeldSince(s)
			}
			l.tenures[s] = tenure{n.tally.Round, n.now, since}
		}
	}
}

// giveUpAdmission begins anew with those who asked since.
func (l *admitter) giveUpAdmission() {
	l.adm = admission{asked: l.adm.asked, since: l.adm.since}
	l.virtual.placed = 0
}

// admitted ends an admission whose view is decided.
func (l *admitter) admitted() {
	if a := &l.adm; a.roster != nil && a.version == l.view.Roster {
		l.adm, l.delay = admission{asked: a.asked, since: a.since}, delay{}
	}
}

// goodbye notes that a member leaves by its own will, and takes it out where this node leads.
func (n *Node) goodbye(m *Message) {
	n.gone.heardGoodbye(n.member, m)
	if n.role != roleLeader {
		return
	}
	l := &n.lead
	switch s := l.roster.Held(&m.From); {
	case s == nil || !l.view.New.Has(s.Slot):
	case n.cfg.Level == 1 && s.Slot < FirstSeat:
		l.noteRetired(n.member, s.Slot)
	default:
		l.goodbyes.Set(s.Slot)
	}
}

// pushRosters sends the newest roster to the daemons that lack it, first to those whom the next view waits for.
func (l *admitter) pushRosters(n *member) {
	a := &l.adm
	if n.now.Before(a.pushAt) {
		return
	}
	a.pushAt = n.now.Add(pushEvery)
	r, version := l.newest()
	m := l.rosterMessage(n, r)
	all := l.view.New
	if version == a.version { // an earlier one says that their slots are another's
		all = all.Or(a.joiners)
	}
	all.Clear(n.reg.Slot)
	awaited := Voters(n.cfg.Level, all).Or(all.And(a.joiners))
	var told []string // above level 0 a host may have two slots, and one message is for both
	for _, some := range []Bitmap{awaited, all.Minus(awaited)} {
		for s := some.First(); s < Slots; s = some.Next(s + 1) {
			if entry := r.At(s); entry != nil && l.lacksRoster(n, s, version) && !slices.Contains(told, entry.RPC) && l.mayPush(n, entry.RPC, version) {
				told = append(told, entry.RPC)
				n.sendMessage(entry.RPC, m)
			}
		}
	}
}

// lacksRoster reports whether the daemon in a slot is to be sent the roster of that version.
func (l *admitter) lacksRoster(n *member, slot uint16, version uint64) bool {
	switch a := &l.adm; {
	case l.view.New.Has(slot) && l.suspects.Has(slot) && !a.joiners.Has(slot):
		return false // it is gone
	case a.roster != nil && version == a.version: // a daemon is to say so, and anew where it was asked again
		return !a.holders.Has(slot)
	}
	return n.tally.Members[slot].Roster != version
}

// pushAgain is for a joiner that asks again: it did not get the roster. Others have it on the way, and where many ask
// again, all would get it as many times.
func (l *admitter) pushAgain(n *member, to string) {
	if r, version := l.newest(); version == l.adm.version && l.mayPush(n, to, version) {
		n.sendMessage(to, l.rosterMessage(n, r))
	}
}

// rosterMessage has a daemon hold a roster.
func (l *admitter) rosterMessage(n *member, r *Roster) Message {
	return l.withDecided(n, Message{Kind: MessageRoster, Roster: r})
}

// withDecided adds to a message who votes in the last decided view.
func (l *admitter) withDecided(n *member, m Message) Message {
	epoch, members := l.committed, l.previous
	switch c := &n.reg.Committed; {
	case l.decided:
		epoch, members = l.view.Seq, l.view.New
	case l.before.Seq == 0 && c.Ballot.Generation() == l.ballot.Generation(): // previous is the anchor
		epoch, members = c.Seq, c.Members
	}
	return n.withVoters(m, epoch, members, l.view.New.Or(l.adm.joiners))
}

// newest is the roster that every daemon should hold by now, and its version: that of the view
// under vote before that of the next joiners.
func (l *admitter) newest() (*Roster, uint64) {
	if l.adm.roster != nil && l.decided {
		return l.adm.roster, l.adm.version
	}
	return l.roster, l.view.Roster
}

// rosterHeld notes that a daemon holds a roster, and what a founder has on disk.
func (n *Node) rosterHeld(m *Message) {
	if m.Instance != n.reg.Instance {
		return
	}
	if m.Holds && n.role != roleLeader && m.From.Name == n.nameOf(n.reg.Leader()) {
		n.record.settle(n.member, m.Epoch)
	}
	if n.role != roleLeader {
		return
	}
	if m.Epoch != 0 {
		if n.lead.founderWrote(n.member, m.From.Name, m.Epoch); m.Epoch >= n.lead.written.since && n.lead.anchorSettled(n.member) {
			n.sendMessage(m.From.RPC, Message{Kind: MessageHeld, Instance: m.Instance, Version: m.Version, Epoch: m.Epoch, Holds: true})
		}
	}
	a := &n.lead.adm
	if a.roster == nil || m.Version != a.version {
		return
	}
	if s := a.roster.Held(&m.From); s != nil {
		a.recordHolder(s.Slot, n.now)
		if n.lead.decided {
			n.lead.proposeJoiners(n.member) // joining need not wait for the next round
		}
	}
}

// hearHolders adds members whose kernels answer that they hold the roster: the daemon's own message may be lost, and
// the kernel of a founder holds no roster before it is written down.
func (l *admitter) hearHolders(n *member) {
	a := &l.adm
	all := l.view.New.Or(a.joiners)
	for s := all.First(); s < Slots; s = all.Next(s + 1) {
		if n.tally.Members[s].Roster == a.version && l.heardLately(n, s) {
			a.recordHolder(s, n.now)
		}
	}
}

// enoughHold reports whether enough daemons hold the roster for the view with the joiners: a quorum. Daemons that are
// away are waited for no longer than admitPatience, where their kernels vote all the same (HealthStaysIn) and a quorum
// of the view to come holds the roster, so that each later leader finds it.
func (l *admitter) enoughHold(n *member, ready Bitmap) bool {
	a := &l.adm
	if n.decides(a.holders, l.view.New) {
		return true
	}
	if n.now.Since(a.started) < admitPatience {
		return false
	}
	vote := a.holders
	for s := l.view.New.First(); s < Slots; s = l.view.New.Next(s + 1) {
		if n.tally.Members[s].Health&HealthStaysIn != 0 && l.heardLately(n, s) {
			vote.Set(s)
		}
	}
	return n.cfg.Level == 0 && n.decides(vote, l.view.New) && n.decides(a.holders, l.view.New.Or(ready))
}

// How long a joiner's word counts; after that, how many probes it may leave unanswered, and the least time between
// two.
const (
	wordFor    = time.Second
	callsMost  = 3
	callsEvery = 50 * time.Millisecond
)

// stillThere returns those of the joiners that are still there, and whether that is known yet. They said that they
// hold the roster, but that may be long ago: others, the pace of epochs or this daemon itself may have taken their
// time. If joiners are gone by now, a view that needs their votes would never be decided. So their kernels are asked.
func (l *admitter) stillThere(n *member, ready Bitmap) (there Bitmap, known bool) {
	a := &l.adm
	every := max(n.cfg.Interval, callsEvery)
	since := n.now.Add(-wordFor)
	if a.calls == callsMost { // a daemon that always looks later than that goes by the last call
		since = min(since, a.calledAt)
	}
	for s := ready.First(); s < Slots; s = ready.Next(s + 1) {
		if !max(n.tally.Heard[s].AnswerAt, a.saidAt[s]).Before(since) {
			there.Set(s)
		}
	}
	switch over := n.now.Since(a.calledAt) >= every; {
	case there == ready, a.calls == callsMost && over:
		a.calls = 0 // to be asked anew, if nothing can be proposed now
		return there, true
	case a.calls == 0, over:
		a.calls++
		a.calledAt = n.now
		n.sendFrame(ready.Minus(there), Frame{Kind: KindProbe, To: ToAll, Ballot: n.reg.Promised, Round: uint64(n.now)})
	}
	n.wakeAt(n.now.Add(n.cfg.Interval))
	return Bitmap{}, false
}

// recordHolder notes that a daemon, or its kernel, said that it holds the roster.
func (a *admission) recordHolder(slot uint16, at Time) {
	a.holders.Set(slot)
	if a.joiners.Has(slot) {
		if a.saidAt == nil {
			a.saidAt = map[uint16]Time{}
		}
		a.saidAt[slot] = at
	}
}

// A node whose link loses most of what it sends is not removed while anything arrives from it (G5), but one day
// nothing does. Its messages bring it back at once, since TCP repeats what is lost, and soon its echoes are lost
// again: each time everybody's view changes twice. So a node that was removed of late is on probation when it comes
// back: it has its slot and its register, but is in no view yet. The leader probes that register as often as it
// beats, directly and without repeating a probe. A joiner that answered two in three of probationProbes comes in; one
// that no longer can is sent away for a while, longer each time.
//
// One that loses a tenth of what it sends and of what it is sent passes 14 times in 15, one that loses 80 % of what
// it sends twice in a million. The operator, who knows that a link was mended, readmits it at once. Only the leader
// knows of probations that failed. The next leader knows the removals, which everybody counts, and begins anew.
const (
	probationProbes = 20
	probationPasses = probationProbes - probationProbes/3
	probationEvery  = 100 * time.Millisecond // or the interval, if that is shorter
	probationPause  = 10 * time.Second       // after the first that failed; twice as long after each more
	probationPauses = 5                      // pauses grow no more after so many
	probationShown  = 2 * askMost            // since it asked last
)

// If a node's removal was shared or announced, the same outage may return and make the node fail its probation. So the
// first quickRetries failures cost such a node only quickRetryPause each. The same holds for a node that failed by an
// unbroken run of unanswered probes, because that looks like a stall and not like a lossy link.
const (
	quickRetries    = 5
	quickRetryPause = time.Second
)

// probation is that of a joiner.
type probation struct {
	slot             uint16
	probed, answered int
	lastAnswered     int  // the number of the last probe that was answered, counted from 1
	at               Time // when the last probe left
	open             bool // it has not been answered yet
}

// onProbation has the joiners that were removed of late answer probes first, and returns those that have yet to. One
// that fails is no joiner any more.
func (l *admitter) onProbation(n *member) (pending Bitmap) {
	a := &l.adm
	for s := a.joiners.First(); s < Slots; s = a.joiners.Next(s + 1) {
		r := n.gone.removedOf(n, a.roster.At(s).Name)
		if r == nil {
			continue
		}
		p := a.probationOf(s)
		if p.open && !n.tally.Heard[s].AnswerAt.Before(p.at) {
			p.answered++
			p.open, p.lastAnswered = false, p.probed
		}
		switch every := min(n.cfg.Interval, probationEvery); {
		case p.answered >= probationPasses:
			r.suspicion = suspicion{askedAt: r.suspicion.askedAt}
		case n.now.Since(p.at) < every && p.probed > 0:
			pending.Set(s)
			n.wakeAt(p.at.Add(every))
		case p.probed-p.answered > probationProbes-probationPasses:
			r.fail(n.now, p)
			n.event(Event{Kind: EventProbation, Nodes: []string{r.name}, Why: r.suspicion.why})
			a.joiners.Clear(s)
		default:
			pending.Set(s)
			if a.holders.Has(s) {
				p.probed++
				p.at, p.open = n.now, true
				n.sendFrame(Of(s), Frame{Kind: KindProbe, To: s, Ballot: n.reg.Promised, Round: uint64(n.now)})
				n.wakeAt(n.now.Add(every))
			}
		}
	}
	return pending
}

// probationOf is that of a joiner, begun if it is new.
func (a *admission) probationOf(slot uint16) *probation {
	for i := range a.probations {
		if p := &a.probations[i]; p.slot == slot {
			return p
		}
	}
	a.probations = append(a.probations, probation{slot: slot})
	return &a.probations[len(a.probations)-1]
}

// nextPause is how long the node must wait after the probation that it has just failed.
func (r *removals) nextPause(p *probation) time.Duration {
	failed := r.suspicion.failed
	if !r.lastCounts() || p.probed-p.lastAnswered > probationProbes-probationPasses {
		if failed < quickRetries {
			return quickRetryPause
		}
		failed -= quickRetries
	}
	return probationPause << min(failed, probationPauses)
}

// fail sends a node away whose link is not good enough.
func (r *removals) fail(now Time, p *probation) {
	pause := r.nextPause(p)
	r.suspicion = suspicion{
		failed: r.suspicion.failed + 1, until: now.Add(pause), askedAt: r.suspicion.askedAt,
		why: fmt.Sprintf("%s was removed and its link is still unreliable: %d of %d probes were answered; probing again in %v", r.name, p.answered, p.probed, pause),
	}
}

// A node that was rebooted asks to be let in while its earlier incarnation is a member. That one is removed at once,
// without waiting for a lease, when it is certain that its kernel is no more:
//
//   - The two incarnations name different boots. If the register was given up, or its pins were removed, under a
//     kernel that goes on, the member is missed for k rounds like any other.
//   - The leader asked back, and the answer names the other incarnation. The request alone proves nothing: it may be
//     older than the member, from an incarnation before it. The answer is younger than the question, which nobody can
//     guess, and the question is younger than the member. A host has one incarnation after the other, so the member
//     is no more.
//   - The question goes to the member's own address, as its roster has it: another node of the same name can accuse
//     nobody.
//
// A frame is no such proof. Nobody gets the slot of a member before that is removed, so whoever answers in it as
// another incarnation was about to be let in earlier, and given up. Above level 0 a rebooted voter is missed for k
// rounds like any other, and a group's slot passes to the next leader at once.

// Inquiry is a leader's question to a member's host: which incarnation are you? Ballot and time make it one that
// nobody can have answered before.
type Inquiry struct {
	Ballot Ballot `json:"ballot"`
	At     Time   `json:"at"` // by the leader's clock
}

// inquired is what a leader asked about the member in a slot.
type inquired struct {
	incarnation uint64 // of the member
	Inquiry
}

// inquire is the question for one that asks to be let in as another incarnation of a member; zero: its
// answer would prove nothing.
func (l *admitter) inquire(n *member, member *Entry, p *Peer) Inquiry {
	if p.RPC != member.RPC || !rules.OtherBoot(member.Incarnation, p.Incarnation) {
		return Inquiry{}
	}
	q := l.inquiries[member.Slot]
	if q.incarnation != member.Incarnation {
		q = inquired{member.Incarnation, Inquiry{Ballot: l.ballot, At: n.now}}
		if l.inquiries == nil {
			l.inquiries = map[uint16]inquired{}
		}
		l.inquiries[member.Slot] = q
	}
	return q.Inquiry
}

// provesReboot reports whether a request is the proof that the member is no more.
func (l *admitter) provesReboot(member *Entry, m *Message) bool {
	q := l.inquiries[member.Slot]
	return m.Inquiry != (Inquiry{}) && m.Inquiry == q.Inquiry && q.incarnation == member.Incarnation &&
		rules.OtherBoot(member.Incarnation, m.From.Incarnation)
}
