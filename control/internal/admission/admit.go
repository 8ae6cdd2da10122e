package admission

import (
	"slices"
	"time"

	"rollcall/control/awaiting"
	"rollcall/control/internal/consensus"
	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/internal/quarantine"
	"rollcall/control/rules"
)

// Admitter is the part of a leader that answers join requests, assigns slots and proposes views with new members.
type Admitter struct {
	proposer  *consensus.Proposer
	failures  *consensus.Failures
	scheduler Scheduler
	gone      *quarantine.Tracker

	// Batch is the admission in progress, together with the queue for the next one.
	Batch     Batch
	delay     delay
	pushes    rosterPushes
	inquiries map[uint16]inquired // of members, whether their hosts were rebooted

	// Surplus is the set of seats to take back, as computed for the view surplusOf. This field and the following ones
	// are used only above level 0.
	Surplus   rules.Bitmap
	surplusOf uint64
	spent     rules.Bitmap // groups of which it was told that they can not be formed any more

	// supersededBy holds, by the slot of a group, the highest generation that this leader has named in a notice that
	// the group's earlier generations have ended. It is zero if this leader has sent no such notice.
	supersededBy map[uint16]uint16
}

// Scheduler is what admission needs from VM placement. The table of VMs is part of the roster, so a new table takes
// the same path as a joining node: the leader distributes the next roster and then proposes a view under it.
type Scheduler interface {
	// TableDue reports whether the table may need to change, even if no node asks to join.
	TableDue(n *member.State) bool
	// NextTable returns the encoded table for a view of the given members, or nil if the current table still serves.
	// The table is urgent if it assigns hosts to VMs that have none.
	NextTable(n *member.State, r *rules.Roster, members rules.Bitmap) (table []byte, urgent bool)
	// RequestsDurable reports whether the requests in the next table survive a power failure once holders have stored it.
	RequestsDurable(n *member.State, holders rules.Bitmap) bool
	// MayFollow reports whether a view of the given members under r may directly follow the decided view.
	MayFollow(n *member.State, members rules.Bitmap, r *rules.Roster) bool
	// DiscardTable notes that the next roster was abandoned, so that the table must be drawn up again.
	DiscardTable()
}

// New returns an admitter that adds nodes to the views of p, unless gone holds them in quarantine.
func New(p *consensus.Proposer, s Scheduler, gone *quarantine.Tracker) Admitter {
	return Admitter{proposer: p, failures: p.Failures, scheduler: s, gone: gone}
}

// Batch is one round of admissions. The leader collects requests for a while and sends a roster with the new slots
// to the daemons. Once a quorum and the founders hold that roster, a single view admits all nodes.
type Batch struct {
	// Queue lists the nodes that wait for the next roster.
	Queue []Applicant
	since rules.Time // of the oldest of them
	// Roster is the roster being distributed, or nil if there is none.
	Roster  *rules.Roster
	version uint64
	table   bool // the roster has another table of virtual clusters than the one before
	// StartedAt is when Roster was drawn up.
	StartedAt rules.Time
	joiners   rules.Bitmap
	holders   rules.Bitmap          // daemons that said they hold it
	saidAt    map[uint16]rules.Time // when joiners did
	pushAt    rules.Time
	urgent    bool // see awaitsLeader

	calls    int        // rounds of probes to those who are about to come in
	calledAt rules.Time // the last of them

	probations []quarantine.Probation
}

// Applicant is a node that waits for a slot.
type Applicant struct {
	rules.Peer
	// Slot is the slot of the child group that the node represents, or rules.Slots if any free slot will do.
	Slot uint16
	// ChildBallot is the ballot under which the node leads, or will form, the child group.
	ChildBallot rules.Ballot
}

// Admit decides on a join request and answers it. An accepted node waits in a queue for the next roster.
func (l *Admitter) Admit(n *member.State, m *protocol.Message) {
	var inquiry protocol.Inquiry
	answer := func(status protocol.AnswerStatus, why string) {
		n.AnswerJoin(m, protocol.Answer{Status: status, Why: why}, inquiry)
	}
	switch {
	case !l.IsAllowed(n, m.From.Name):
		answer(protocol.AnswerRefused, protocol.EncodeReason(awaiting.Inventory.Reason("the group leader's configuration does not list this node")))
		return
	case m.Keys[n.Reg.Key%rules.KeySlots] != n.Reg.Keys[n.Reg.Key%rules.KeySlots]:
		why := awaiting.Key.Reasonf("this node's key file does not contain key %08x, which signs the group's frames", n.Reg.Keys[n.Reg.Key%rules.KeySlots])
		answer(protocol.AnswerRefused, protocol.EncodeReason(why))
		return
	}
	if n.Cfg.Level > 0 {
		l.AdmitAbove(n, m, answer)
		return
	}
	entry := l.proposer.Roster.Named(m.From.Name)
	member := entry != nil && l.proposer.InView().Has(entry.Slot)
	flaps := l.gone.WhyQuarantined(n, m.From.Name)
	switch {
	case member && entry.Incarnation == m.From.Incarnation:
		answer(protocol.AnswerMember, "")
		if !m.Holds && l.proposer.IsStarting(n, entry.Slot) && l.mayPush(n, m.From.RPC, l.proposer.View.Roster) {
			// it did not get the roster
			n.SendMessage(m.From.RPC, l.RosterMessage(n, l.proposer.Roster))
		}
	case member && l.provesReboot(entry, m):
		l.failures.FailRebooted(entry.Slot, l.proposer.RemovalDeadline(n))
		answer(protocol.AnswerWaiting, "the node's earlier incarnation is being removed")
	case member:
		if inquiry = l.inquire(n, entry, &m.From); inquiry == (protocol.Inquiry{}) && l.proposer.HeardRecently(n, entry.Slot) {
			why := awaiting.NameTaken.Reason("a member with the same name is still answering; if it is a different node, rename one of the two")
			answer(protocol.AnswerWaiting, protocol.EncodeReason(why))
			return
		}
		answer(protocol.AnswerWaiting, "the node's earlier incarnation has to be removed first")
	case m.Holds && l.Batch.admits(&m.From):
		answer(protocol.AnswerWaiting, l.WhyDelayed(n))
	case m.Holds:
		l.tellRemoved(n, m)
	case flaps != "":
		answer(protocol.AnswerQuarantined, protocol.EncodeReason(awaiting.Quarantine.Reason(flaps)))
	case l.gone.WhyProbationPaused(n, m.From.Name) != "":
		answer(protocol.AnswerWaiting, protocol.EncodeReason(awaiting.Link.Reason(l.gone.WhyProbationPaused(n, m.From.Name))))
	default:
		l.Enqueue(n, Applicant{Peer: m.From, Slot: rules.Slots})
		answer(protocol.AnswerWaiting, l.WhyDelayed(n))
	}
}

// tellRemoved answers one that holds a register of a view that went on without it.
func (l *Admitter) tellRemoved(n *member.State, m *protocol.Message) {
	r, _ := l.NewestRoster()
	n.SendMessage(m.From.RPC, l.withDecided(n, protocol.Message{
		Kind: protocol.MessageAnswer, Seat: m.Seat, Roster: r,
		Answer: &protocol.Answer{Status: protocol.AnswerRemoved, Why: "the group goes on without this node"},
	}))
}

// IsAllowed reports whether the configuration lets the named node join this group.
func (l *Admitter) IsAllowed(n *member.State, name string) bool {
	return len(n.Cfg.Allowed) == 0 || slices.Contains(n.Cfg.Allowed, name)
}

// Enqueue adds a node to the queue for the next roster.
func (l *Admitter) Enqueue(n *member.State, p Applicant) {
	a := &l.Batch
	if p.Incarnation == 0 {
		return
	}
	if a.admits(&p.Peer) {
		l.pushAgain(n, p.RPC)
		return
	}
	for i := range a.Queue {
		switch o := &a.Queue[i]; {
		case o.Slot != p.Slot && (o.Slot < rules.Slots || p.Slot < rules.Slots):
		case p.Slot < rules.Slots && o.ChildBallot > p.ChildBallot: // another leads that group now
			return
		case p.Slot < rules.Slots || o.Name == p.Name:
			*o = p
			return
		}
	}
	if len(a.Queue) >= rules.Slots {
		return
	}
	if len(a.Queue) == 0 {
		a.since = n.Now
	}
	a.Queue = append(a.Queue, p)
}

// allAsked reports whether everybody who may come in is in the view, or has asked.
func (l *Admitter) allAsked(n *member.State) bool {
	return len(n.Cfg.Allowed) > 0 && !slices.ContainsFunc(n.Cfg.Allowed, func(name string) bool {
		e := l.proposer.Roster.Named(name)
		return (e == nil || !l.proposer.InView().Has(e.Slot)) && !slices.ContainsFunc(l.Batch.Queue, func(p Applicant) bool { return p.Name == name })
	})
}

// admits reports whether the roster under way names this very incarnation.
func (a *Batch) admits(p *rules.Peer) bool {
	if a.Roster == nil {
		return false
	}
	s := a.Roster.Held(p)
	return s != nil && a.joiners.Has(s.Slot)
}

// Advance moves the admission forward: it assigns slots, distributes the roster and proposes the view, as far as
// each is possible now.
func (l *Admitter) Advance(n *member.State) {
	a := &l.Batch
	if !l.proposer.Decided { // a member that lacks the roster can not vote
		l.pushRosters(n)
		return
	}
	if a.Roster == nil && (l.scheduler.TableDue(n) || len(a.Queue) > 0 && n.Now.Since(a.since) >= l.JoinWindow(n) && l.mayAdd(n, l.awaitsLeader())) {
		l.AssignSlots(n)
	}
	if a.Roster != nil {
		l.ProposeJoiners(n)
	}
	l.pushRosters(n)
}

// AssignSlots draws up the next roster, including the next table of virtual clusters. A node gets its previous slot
// if that is free. Otherwise unused slots are preferred to vacated ones.
func (l *Admitter) AssignSlots(n *member.State) {
	a := &l.Batch
	busy := l.proposer.InView().Or(l.proposer.View.Old)
	r := l.proposer.Roster
	a.urgent = l.awaitsLeader()
	var later []Applicant
	for _, p := range a.Queue {
		slot := p.Slot
		switch s := n.Cfg.VoterNamed(r, p.Name); {
		case l.displaces(&p):
			later = append(later, p)
			continue
		case slot < rules.Slots: // the group's, whoever led it before
		case s != nil && l.proposer.InView().Or(a.joiners).Has(s.Slot):
			continue
		case s != nil && !busy.Has(s.Slot):
			slot = s.Slot
		default: // nobody gets a slot of the anchor, whose votes are another's
			slot = member.FreeSlot(r, n.Cfg.FirstVoterSlot(), busy)
			if s != nil && slot < rules.Slots {
				r = r.Without(s.Slot)
			}
		}
		if slot == rules.Slots {
			l.turnAway(n, &p.Peer)
			continue
		}
		busy.Set(slot)
		a.joiners.Set(slot)
		r = r.With(rules.Entry{Slot: slot, Peer: p.Peer, Below: p.ChildBallot})
	}
	a.Queue = later
	if !a.urgent { // a group that waits for its leader comes first
		if table, urgent := l.scheduler.NextTable(n, r, l.proposer.View.New.Or(a.joiners)); table != nil {
			r, a.table, a.urgent = &rules.Roster{Seats: r.Seats, Virtual: table}, true, urgent
		}
	}
	if a.joiners.Empty() && !a.table {
		return
	}
	a.Roster, a.version, a.StartedAt, a.pushAt = r, r.Version(), n.Now, n.Now
	a.holders = rules.Bitmap{}
	n.Record.StoreVMTable(r)
}

// turnAway answers one for whom no slot is left. Above level 0 that is a seat, which the anchor may hold for a moment.
func (l *Admitter) turnAway(n *member.State, p *rules.Peer) {
	m := protocol.Message{
		Kind: protocol.MessageAnswer, Instance: n.Reg.Instance,
		Answer: &protocol.Answer{Status: protocol.AnswerRefused, Why: "the group is full"},
	}
	switch {
	case n.Cfg.Level > 0:
		m.Seat, m.Answer = true, &protocol.Answer{Status: protocol.AnswerTaken, Why: "every seat is taken"}
	case l.proposer.InView().Or(l.Batch.joiners).Len() < rules.Slots:
		// a refusal would keep the node from asking for several seconds
		m.Answer = &protocol.Answer{Status: protocol.AnswerWaiting, Why: "a slot becomes free when the founders have recorded the last removal"}
	}
	n.SendMessage(p.RPC, m)
}

// ProposeJoiners proposes the view with the joining nodes once a quorum holds the roster.
func (l *Admitter) ProposeJoiners(n *member.State) {
	a := &l.Batch
	if !a.holders.Has(n.Reg.Slot) {
		if n.Record.IsUnsaved() {
			return
		}
		n.HoldRoster(a.Roster)
		a.holders.Set(n.Reg.Slot)
	}
	l.hearHolders(n)
	waited := n.Now.Since(a.StartedAt)
	pending, patience := l.onProbation(n), protocol.JoinerTimeout
	if !pending.Empty() {
		patience = protocol.JoinerTimeout + quarantine.Probes*quarantine.ProbeInterval
	}
	ready := a.joiners.And(a.holders).Minus(pending)
	switch {
	case !l.ordersKept(n, l.proposer.View.New):
		// Too many founders were removed since, and this roster would delay their return.
		l.Abandon()
		return
	case !l.enoughHold(n, ready) || !l.ordersKept(n, a.holders):
		if waited < protocol.AdmissionTimeout && !(a.table && l.awaitsLeader()) {
			return
		}
		l.Abandon()
		return
	case !l.awaited(n).Minus(ready).Empty() && waited < patience:
		return
	case ready.Empty() && !a.table:
		l.Abandon()
		return
	case !l.mayAdd(n, a.urgent || l.awaitsLeader()): // whoever is urgent comes next
		return
	}
	ready, sure := l.stillThere(n, ready)
	if !sure {
		return
	}
	if n.Children == nil {
		l.proposeWith(n, ready)
		return
	}
	n.Children.DropSuperseded(ready.Minus(l.proposer.View.New), a.Roster)
	held, gone := n.Children.States, n.Children.Gone
	n.Children.AcceptEarly(ready, a.Roster)
	if l.proposeWith(n, ready); l.proposer.Decided { // nobody has another slot yet
		n.Children.States, n.Children.Gone = held, gone
		l.gatherSuccessors(n, ready)
	}
}

// proposeWith proposes the view with those of the joiners that are ready, if it can be had.
func (l *Admitter) proposeWith(n *member.State, ready rules.Bitmap) {
	a := &l.Batch
	switch {
	case ready.Empty() && !a.table:
		l.Abandon()
		return
	case !l.scheduler.MayFollow(n, l.proposer.View.New.Or(ready), a.Roster):
		l.Abandon() // who was about to come in asks again
		return
	}
	why := "asked to join"
	if ready.Empty() {
		why = "virtual clusters changed"
	}
	if l.proposer.Propose(n, l.proposer.View.New.Or(ready), a.Roster, protocol.Event{Why: why}); l.proposer.Decided && n.Now.Since(a.StartedAt) >= protocol.AdmissionTimeout {
		l.Abandon() // nobody tells what its group decided: another may lead it since
	} else if !l.proposer.Decided {
		l.failures.Reassign(ready)
		if l.proposer.Tenures == nil {
			l.proposer.Tenures = map[uint16]consensus.Tenure{}
		}
		for s := ready.First(); s < rules.Slots; s = ready.Next(s + 1) {
			since := l.proposer.View.Seq
			if l.proposer.PreviousMembers.Has(s) {
				since = l.proposer.SlotHeldSince(s)
			}
			l.proposer.Tenures[s] = consensus.Tenure{Round: n.Tally.Round, At: n.Now, Seq: since}
		}
	}
}

// Abandon discards the roster in progress. Nodes that have asked since it was drawn up stay in the queue.
func (l *Admitter) Abandon() {
	l.Batch = Batch{Queue: l.Batch.Queue, since: l.Batch.since}
	l.scheduler.DiscardTable()
}

// Finish ends the admission if its view has been decided.
func (l *Admitter) Finish() {
	if a := &l.Batch; a.Roster != nil && a.version == l.proposer.View.Roster {
		l.Batch, l.delay = Batch{Queue: a.Queue, since: a.since}, delay{}
	}
}

// pushRosters sends the newest roster to the daemons that lack it, first to those whom the next view waits for.
func (l *Admitter) pushRosters(n *member.State) {
	a := &l.Batch
	if n.Now.Before(a.pushAt) {
		return
	}
	a.pushAt = n.Now.Add(protocol.RosterResendInterval)
	r, version := l.NewestRoster()
	m := l.RosterMessage(n, r)
	all := l.proposer.View.New
	if version == a.version { // an earlier one says that their slots are another's
		all = all.Or(a.joiners)
	}
	all.Clear(n.Reg.Slot)
	awaited := rules.Voters(n.Cfg.Level, all).Or(all.And(a.joiners))
	var told []string // above level 0 a host may have two slots, and one message is for both
	for _, some := range []rules.Bitmap{awaited, all.Minus(awaited)} {
		for s := some.First(); s < rules.Slots; s = some.Next(s + 1) {
			if entry := r.At(s); entry != nil && l.lacksRoster(n, s, version) && !slices.Contains(told, entry.RPC) && l.mayPush(n, entry.RPC, version) {
				told = append(told, entry.RPC)
				n.SendMessage(entry.RPC, m)
			}
		}
	}
}

// lacksRoster reports whether the daemon in a slot is to be sent the roster of that version.
func (l *Admitter) lacksRoster(n *member.State, slot uint16, version uint64) bool {
	switch a := &l.Batch; {
	case l.proposer.View.New.Has(slot) && l.failures.Suspects.Has(slot) && !a.joiners.Has(slot):
		return false // it is gone
	case a.Roster != nil && version == a.version: // a daemon is to say so, and anew where it was asked again
		return !a.holders.Has(slot)
	}
	return n.Tally.Members[slot].Roster != version
}

// pushAgain is for a joiner that asks again: it did not get the roster. Others have it on the way, and where many ask
// again, all would get it as many times.
func (l *Admitter) pushAgain(n *member.State, to string) {
	if r, version := l.NewestRoster(); version == l.Batch.version && l.mayPush(n, to, version) {
		n.SendMessage(to, l.RosterMessage(n, r))
	}
}

// RosterMessage returns the message that asks a daemon to hold r.
func (l *Admitter) RosterMessage(n *member.State, r *rules.Roster) protocol.Message {
	return l.withDecided(n, protocol.Message{Kind: protocol.MessageRoster, Roster: r})
}

// withDecided adds to a message who votes in the last decided view.
func (l *Admitter) withDecided(n *member.State, m protocol.Message) protocol.Message {
	epoch, members := l.proposer.Committed, l.proposer.PreviousMembers
	switch c := &n.Reg.Committed; {
	case l.proposer.Decided:
		epoch, members = l.proposer.View.Seq, l.proposer.View.New
	case l.proposer.Before.Seq == 0 && c.Ballot.Generation() == l.proposer.Ballot.Generation(): // previous is the anchor
		epoch, members = c.Seq, c.Members
	}
	return n.WithVoters(m, epoch, members, l.proposer.View.New.Or(l.Batch.joiners))
}

// NewestRoster returns the roster that every daemon should hold by now, and its hash. The roster of a view under
// vote takes precedence over that of the next admission.
func (l *Admitter) NewestRoster() (*rules.Roster, uint64) {
	if l.Batch.Roster != nil && l.proposer.Decided {
		return l.Batch.Roster, l.Batch.version
	}
	return l.proposer.Roster, l.proposer.View.Roster
}

// hearHolders adds members whose kernels answer that they hold the roster: the daemon's own message may be lost, and
// the kernel of a founder holds no roster before it is written down.
func (l *Admitter) hearHolders(n *member.State) {
	a := &l.Batch
	all := l.proposer.View.New.Or(a.joiners)
	for s := all.First(); s < rules.Slots; s = all.Next(s + 1) {
		if n.Tally.Members[s].Roster == a.version && l.proposer.HeardRecently(n, s) {
			a.NoteHolder(s, n.Now)
		}
	}
}

// enoughHold reports whether enough daemons hold the roster for the view with the joiners: a quorum. Daemons that are
// away are waited for no longer than JoinerTimeout, where their kernels vote all the same (HealthStaysIn) and a quorum
// of the view to come holds the roster, so that each later leader finds it.
func (l *Admitter) enoughHold(n *member.State, ready rules.Bitmap) bool {
	a := &l.Batch
	if n.IsQuorum(a.holders, l.proposer.View.New) {
		return true
	}
	if n.Now.Since(a.StartedAt) < protocol.JoinerTimeout {
		return false
	}
	vote := a.holders
	for s := l.proposer.View.New.First(); s < rules.Slots; s = l.proposer.View.New.Next(s + 1) {
		if n.Tally.Members[s].Health&rules.HealthStaysIn != 0 && l.proposer.HeardRecently(n, s) {
			vote.Set(s)
		}
	}
	return n.Cfg.Level == 0 && n.IsQuorum(vote, l.proposer.View.New) && n.IsQuorum(a.holders, l.proposer.View.New.Or(ready))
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
func (l *Admitter) stillThere(n *member.State, ready rules.Bitmap) (there rules.Bitmap, known bool) {
	a := &l.Batch
	every := max(n.Cfg.Interval, callsEvery)
	since := n.Now.Add(-wordFor)
	if a.calls == callsMost { // a daemon that always looks later than that goes by the last call
		since = min(since, a.calledAt)
	}
	for s := ready.First(); s < rules.Slots; s = ready.Next(s + 1) {
		if !max(n.Tally.Heard[s].AnswerAt, a.saidAt[s]).Before(since) {
			there.Set(s)
		}
	}
	switch over := n.Now.Since(a.calledAt) >= every; {
	case there == ready, a.calls == callsMost && over:
		a.calls = 0 // to be asked anew, if nothing can be proposed now
		return there, true
	case a.calls == 0, over:
		a.calls++
		a.calledAt = n.Now
		n.SendFrame(ready.Minus(there), rules.Frame{Kind: rules.KindProbe, To: rules.ToAll, Ballot: n.Reg.Promised, Round: uint64(n.Now)})
	}
	n.WakeAt(n.Now.Add(n.Cfg.Interval))
	return rules.Bitmap{}, false
}

// NoteHolder records that a daemon or its kernel has confirmed the roster.
func (a *Batch) NoteHolder(slot uint16, at rules.Time) {
	a.holders.Set(slot)
	if a.joiners.Has(slot) {
		if a.saidAt == nil {
			a.saidAt = map[uint16]rules.Time{}
		}
		a.saidAt[slot] = at
	}
}

// IsBusy reports whether any node is being admitted or waits for the next roster.
func (l *Admitter) IsBusy() bool { return l.Batch.Roster != nil || len(l.Batch.Queue) > 0 }

// InProgress reports whether the leader is distributing a roster that no decided view uses yet.
func (l *Admitter) InProgress() bool { return l.Batch.Roster != nil }

// Joiners returns the slots that the roster in progress assigns to joining nodes.
func (l *Admitter) Joiners() rules.Bitmap { return l.Batch.joiners }

// IsRequested reports whether a node waits for the next roster to give it this slot.
func (l *Admitter) IsRequested(slot uint16) bool {
	return slices.ContainsFunc(l.Batch.Queue, func(p Applicant) bool { return p.Slot == slot })
}

// NoteHeld records that the sender of m holds the roster in progress, and proposes the view if that was all it needed.
func (l *Admitter) NoteHeld(n *member.State, m *protocol.Message) {
	a := &l.Batch
	if a.Roster == nil || m.Version != a.version {
		return
	}
	if s := a.Roster.Held(&m.From); s != nil {
		a.NoteHolder(s.Slot, n.Now)
		if l.proposer.Decided {
			l.ProposeJoiners(n) // Joining need not wait for the next round.
		}
	}
}

// SendFirstRoster sends the roster of a newly bootstrapped cluster to all of its nodes.
func (l *Admitter) SendFirstRoster(n *member.State, r *rules.Roster, ownSlot uint16) {
	l.Batch.holders.Set(ownSlot)
	m := l.RosterMessage(n, r)
	for i := range r.Seats {
		n.SendMessage(r.Seats[i].RPC, m)
	}
}

// MarkSpent records that a child group has used up its generations, and reports whether that is new.
func (l *Admitter) MarkSpent(slot uint16) bool {
	known := l.spent.Has(slot)
	l.spent.Set(slot)
	return !known
}

// OldestGeneration returns the lowest generation of a child group that this leader has not declared ended.
func (l *Admitter) OldestGeneration(slot uint16) uint16 { return l.supersededBy[slot] }

// ordersKept reports whether holders would keep the VM requests in the next roster across a power failure.
func (l *Admitter) ordersKept(n *member.State, holders rules.Bitmap) bool {
	return !l.Batch.table || l.scheduler.RequestsDurable(n, holders)
}
