package leader

import (
	"slices"
	"time"

	"rollcall/control/awaiting"
	"rollcall/control/internal/member"
	"rollcall/control/internal/placement"
	"rollcall/control/internal/protocol"
	"rollcall/control/internal/quarantine"
	"rollcall/control/internal/record"
	"rollcall/control/rules"
)

// admitter is the part of a leader that answers join requests, assigns slots and proposes views with new members.
type admitter struct {
	proposer   *proposer
	failures   *failures
	scheduler  *placement.Scheduler
	departures *quarantine.Tracker

	// batch is the admission in progress, together with the queue for the next one.
	batch  batch
	delay  delay
	pushes rosterPushes
	// inquiries holds, by slot, the challenges that ask whether a member's host has rebooted.
	inquiries map[uint16]rebootChallenge

	// surplus is the set of seats to take back, as computed for the view surplusOf. This field and the following ones
	// are used only above level 0.
	surplus   rules.Bitmap
	surplusOf uint64
	spent     rules.Bitmap // spent is the set of child groups that have been reported as having no generation left.
	// firstRoster is the roster with which the term began.
	firstRoster *rules.Roster

	// supersededBy holds, by the slot of a group, the highest generation that this leader has named in a notice that
	// the group's earlier generations have ended. It is zero if this leader has sent no such notice.
	supersededBy map[uint16]uint16
}

// batch is one round of admissions. The leader collects requests for a while and sends a roster with the new slots
// to the daemons. Once a quorum and the founders hold that roster, a single view admits all nodes.
type batch struct {
	// queue lists the nodes that wait for the next roster.
	queue []applicant
	since rules.Time // since is when the oldest node in queue asked.
	// roster is the roster being distributed, or nil if there is none.
	roster  *rules.Roster
	version uint64
	table   bool // table is set if roster contains a new VM table.
	// startedAt is when roster was drawn up.
	startedAt   rules.Time
	joiners     rules.Bitmap
	holders     rules.Bitmap          // holders is the set of slots whose daemons have confirmed roster.
	confirmedAt map[uint16]rules.Time // confirmedAt holds, by slot, when each joining node last confirmed roster.
	pushAt      rules.Time
	// urgent is set if a child group waits for its leader, or if VMs wait for hosts. An urgent view ignores the rate
	// limit for epochs.
	urgent bool

	probeRounds int        // probeRounds counts the rounds of probes that liveJoiners has sent.
	probedAt    rules.Time // probedAt is the time of the last such round.

	probations []quarantine.Probation
}

// applicant is a node that waits for a slot.
type applicant struct {
	rules.Peer
	// slot is the slot of the child group that the node represents, or rules.Slots if any free slot will do.
	slot uint16
	// childBallot is the ballot under which the node leads, or will form, the child group.
	childBallot rules.Ballot
}

// Admit decides on a join request and answers it. An accepted node waits in a queue for the next roster.
func (ad *admitter) Admit(n *member.State, m *protocol.Message) {
	var inquiry protocol.Inquiry
	answer := func(status protocol.AnswerStatus, why string) {
		n.AnswerJoin(m, protocol.Answer{Status: status, Why: why}, inquiry)
	}
	switch {
	case !ad.IsAllowed(n, m.From.Name):
		answer(protocol.AnswerRefused, protocol.EncodeReason(awaiting.Inventory.Reason("the group leader's configuration does not list this node")))
		return
	case m.Keys[n.Reg.Key%rules.KeySlots] != n.Reg.Keys[n.Reg.Key%rules.KeySlots]:
		why := awaiting.Key.Reasonf("this node's key file does not contain key %08x, which signs the group's frames",
			n.Reg.Keys[n.Reg.Key%rules.KeySlots])
		answer(protocol.AnswerRefused, protocol.EncodeReason(why))
		return
	}
	if p := ad.proposer; slices.Contains(n.Cfg.Founders, m.From.Name) && !n.SameVoters(p.view.New, p.view.Old) {
		p.announceAt = 0 // The anchor may wait for this founder's record, and holds its previous slot.
	}
	if n.Cfg.Level > 0 {
		ad.AdmitAbove(n, m, answer)
		return
	}
	entry := ad.proposer.roster.Named(m.From.Name)
	isMember := entry != nil && ad.proposer.InView().Has(entry.Slot)
	whyQuarantined := ad.departures.WhyQuarantined(n, m.From.Name)
	switch {
	case isMember && entry.Incarnation == m.From.Incarnation:
		answer(protocol.AnswerMember, "")
		if !m.Holds && ad.proposer.isStarting(n, entry.Slot) && ad.mayPush(n, m.From.RPC, ad.proposer.view.Roster) {
			// The node is in the bootstrapped view but has not received the roster.
			n.SendMessage(m.From.RPC, ad.RosterMessage(n, ad.proposer.roster))
		}
	case isMember && ad.provesReboot(entry, m):
		ad.failures.failRebooted(entry.Slot, ad.proposer.removalDeadline(n))
		answer(protocol.AnswerWaiting, "the node's previous incarnation is being removed")
	case isMember:
		if inquiry = ad.challenge(n, entry, &m.From); inquiry == (protocol.Inquiry{}) && ad.proposer.heardRecently(n, entry.Slot) {
			why := awaiting.NameTaken.Reason("a member with the same name is still answering; if it is a different node, rename one of the two")
			answer(protocol.AnswerWaiting, protocol.EncodeReason(why))
			return
		}
		answer(protocol.AnswerWaiting, "the node's previous incarnation must be removed first")
	case m.Holds && ad.batch.admits(&m.From):
		answer(protocol.AnswerWaiting, ad.WhyDelayed(n))
	case m.Holds:
		ad.answerRemoved(n, m)
	case whyQuarantined != "":
		answer(protocol.AnswerQuarantined, protocol.EncodeReason(awaiting.Quarantine.Reason(whyQuarantined)))
	case ad.departures.WhyProbationPaused(n, m.From.Name) != "":
		answer(protocol.AnswerWaiting, protocol.EncodeReason(awaiting.Link.Reason(ad.departures.WhyProbationPaused(n, m.From.Name))))
	case !ad.batch.isPending(&m.From) && !ad.isRecent(m):
		inquiry = ad.newInquiry(n)
		answer(protocol.AnswerWaiting, ad.WhyDelayed(n))
	default:
		ad.enqueue(n, applicant{Peer: m.From, slot: rules.Slots})
		answer(protocol.AnswerWaiting, ad.WhyDelayed(n))
	}
}

// isRecent reports whether a join request proves that its sender has never been a member. A request may have been
// delayed since before its sender was admitted and removed, and a removed incarnation must not return (G4). Only a node
// without a register echoes an inquiry, so an echo from after the last decision is such a proof.
func (ad *admitter) isRecent(m *protocol.Message) bool {
	return m.Inquiry.Ballot == ad.proposer.ballot && m.Inquiry.At >= ad.proposer.lastChange.Commit
}

// isPending reports whether this incarnation of a node is in the queue or in the roster in progress.
func (b *batch) isPending(p *rules.Peer) bool {
	return b.admits(p) || slices.ContainsFunc(b.queue, func(a applicant) bool { return a.Name == p.Name && a.Incarnation == p.Incarnation })
}

// newInquiry returns a nonce that the node must echo to prove that its request is recent.
func (ad *admitter) newInquiry(n *member.State) protocol.Inquiry {
	return protocol.Inquiry{Ballot: ad.proposer.ballot, At: n.Now}
}

// answerRemoved notifies a node that still holds a register that the group has removed it.
func (ad *admitter) answerRemoved(n *member.State, m *protocol.Message) {
	r, _ := ad.NewestRoster()
	n.SendMessage(m.From.RPC, ad.withDecided(n, protocol.Message{
		Kind: protocol.MessageAnswer, Seat: m.Seat, Roster: r,
		Answer: &protocol.Answer{Status: protocol.AnswerRemoved, Why: "the group has removed this node"},
	}))
}

// IsAllowed reports whether the configuration lets the named node join this group.
func (ad *admitter) IsAllowed(n *member.State, name string) bool {
	return len(n.Cfg.Allowed) == 0 || slices.Contains(n.Cfg.Allowed, name)
}

// enqueue adds a node to the queue for the next roster. The request replaces a queued one from the same node. If it is
// for a child group's slot, it instead replaces the queued request for that slot, unless that has a higher ballot.
func (ad *admitter) enqueue(n *member.State, p applicant) {
	b := &ad.batch
	if p.Incarnation == 0 {
		return
	}
	if b.admits(&p.Peer) {
		ad.pushAgain(n, p.RPC)
		return
	}
	for i := range b.queue {
		switch o := &b.queue[i]; {
		case o.slot != p.slot && (o.slot < rules.Slots || p.slot < rules.Slots): // The requests do not compete.
		// A node with a higher ballot has already asked for this group's slot.
		case p.slot < rules.Slots && o.childBallot > p.childBallot:
			return
		case p.slot < rules.Slots || o.Name == p.Name:
			*o = p
			return
		}
	}
	if len(b.queue) >= rules.Slots {
		return
	}
	if len(b.queue) == 0 {
		b.since = n.Now
	}
	b.queue = append(b.queue, p)
}

// allAsked reports whether every allowed node is in the view or in the queue.
func (ad *admitter) allAsked(n *member.State) bool {
	return len(n.Cfg.Allowed) > 0 && !slices.ContainsFunc(n.Cfg.Allowed, func(name string) bool {
		e := ad.proposer.roster.Named(name)
		return (e == nil || !ad.proposer.InView().Has(e.Slot)) &&
			!slices.ContainsFunc(ad.batch.queue, func(p applicant) bool { return p.Name == name })
	})
}

// admits reports whether the roster in progress admits this incarnation of the node.
func (b *batch) admits(p *rules.Peer) bool {
	if b.roster == nil {
		return false
	}
	s := b.roster.Held(p)
	return s != nil && b.joiners.Has(s.Slot)
}

// advance moves the admission forward: it assigns slots, distributes the roster and proposes the view, as far as
// each is possible now.
func (ad *admitter) advance(n *member.State) {
	b := &ad.batch
	if !ad.proposer.decided { // Keep sending the roster, because a member that lacks it may be unable to vote.
		ad.pushRosters(n)
		return
	}
	if b.roster == nil &&
		(ad.scheduler.TableDue(n) || len(b.queue) > 0 && n.Now.Since(b.since) >= ad.JoinWindow(n) && ad.mayAdd(n, ad.awaitsLeader())) {
		ad.AssignSlots(n)
	}
	if b.roster != nil {
		ad.proposeJoiners(n)
	}
	// The newest held roster directs the heartbeats. That of an abandoned batch may give a group's slot to another
	// host.
	if n.Cfg.Level > 0 && b.roster == nil && n.Reg.Rosters[0] != ad.proposer.view.Roster {
		n.HoldRoster(ad.proposer.roster)
	}
	ad.pushRosters(n)
}

// AssignSlots draws up the next roster, including the next table of virtual clusters. A node gets its previous slot
// if that is free. Otherwise unused slots are preferred to vacated ones.
func (ad *admitter) AssignSlots(n *member.State) {
	b := &ad.batch
	busy := ad.proposer.InView().Or(ad.proposer.view.Old)
	r := ad.proposer.roster
	b.urgent = ad.awaitsLeader()
	var later []applicant
	for _, p := range b.queue {
		slot := p.slot
		switch s := n.Cfg.VoterNamed(r, p.Name); {
		case ad.displaces(&p):
			later = append(later, p)
			continue
		case slot < rules.Slots: // A group's leader always gets the slot of its group.
		case s != nil && ad.proposer.InView().Or(b.joiners).Has(s.Slot):
			continue
		case s != nil && !busy.Has(s.Slot):
			slot = s.Slot
		default: // Slots of the anchor are not reassigned, because their votes belong to the previous holders.
			slot = member.FreeSlot(r, n.Cfg.FirstVoterSlot(), busy)
			if s != nil && slot < rules.Slots {
				r = r.Without(s.Slot)
			}
		}
		if slot == rules.Slots {
			ad.answerNoSlot(n, &p.Peer)
			continue
		}
		busy.Set(slot)
		b.joiners.Set(slot)
		r = r.With(rules.Entry{Slot: slot, Peer: p.Peer, Below: p.childBallot})
	}
	b.queue = later
	if !b.urgent { // A new table must not delay a group that waits for its leader.
		if table, urgent := ad.scheduler.NextTable(n, r, ad.proposer.view.New.Or(b.joiners)); table != nil {
			r, b.table, b.urgent = &rules.Roster{Seats: r.Seats, Virtual: table}, true, urgent
		}
	}
	if b.joiners.Empty() && !b.table {
		return
	}
	b.roster, b.version, b.startedAt, b.pushAt = r, r.Version(), n.Now, n.Now
	b.holders = rules.Bitmap{}
	n.Record.StoreRoster(r)
}

// answerNoSlot answers a node for which no slot is free. Above level 0 the node asked for a seat, and the anchor may
// hold the free seats for a moment longer.
func (ad *admitter) answerNoSlot(n *member.State, p *rules.Peer) {
	m := protocol.Message{
		Kind: protocol.MessageAnswer, Instance: n.Reg.Instance,
		Answer: &protocol.Answer{Status: protocol.AnswerRefused, Why: "the group is full"},
	}
	switch {
	case n.Cfg.Level > 0:
		m.Seat, m.Answer = true, &protocol.Answer{Status: protocol.AnswerTaken, Why: "every seat is taken"}
	case ad.proposer.InView().Or(ad.batch.joiners).Len() < rules.Slots:
		// A refusal would keep the node from asking again for several seconds.
		m.Answer = &protocol.Answer{Status: protocol.AnswerWaiting, Why: "a slot becomes free when the founders have recorded the last removal"}
	}
	n.SendMessage(p.RPC, m)
}

// proposeJoiners proposes the view with the joining nodes once a quorum holds the roster.
func (ad *admitter) proposeJoiners(n *member.State) {
	b := &ad.batch
	if !b.holders.Has(n.Reg.Slot) {
		if n.Record.IsUnsaved() {
			return
		}
		n.HoldRoster(b.roster)
		b.holders.Set(n.Reg.Slot)
	}
	ad.collectHolders(n)
	waited := n.Now.Since(b.startedAt)
	pending, timeout := ad.advanceProbations(n), protocol.JoinerTimeout
	if !pending.Empty() {
		timeout = protocol.JoinerTimeout + quarantine.Probes*quarantine.ProbeInterval
	}
	ready := b.joiners.And(b.holders).Minus(pending)
	switch {
	case !ad.isDurable(n, ad.proposer.view.New):
		// Too many founders were removed since, and this roster would delay their return.
		ad.Abandon()
		return
	case !ad.enoughHold(n, ready) || !ad.isDurable(n, b.holders):
		if waited < protocol.AdmissionTimeout && !(b.table && ad.awaitsLeader()) {
			return
		}
		ad.Abandon()
		return
	case !ad.awaited(n).Minus(ready).Empty() && waited < timeout:
		return
	case ready.Empty() && !b.table:
		ad.Abandon()
		return
	// Do not hold up an urgent request that is queued behind this batch.
	case !ad.mayAdd(n, b.urgent || ad.awaitsLeader()):
		return
	}
	ready, sure := ad.liveJoiners(n, ready)
	if !sure {
		return
	}
	if n.Children == nil {
		ad.proposeWith(n, ready)
		return
	}
	n.Children.DropSuperseded(ready.Minus(ad.proposer.view.New), b.roster)
	held, gone := n.Children.States, n.Children.Gone
	n.Children.AcceptEarly(ready, b.roster)
	// Nothing was proposed, so no slot has changed hands. Undo AcceptEarly.
	if ad.proposeWith(n, ready); ad.proposer.decided {
		n.Children.States, n.Children.Gone = held, gone
		ad.gatherSuccessors(n, ready)
	}
}

// proposeWith proposes the view that adds the ready nodes, if that is possible now.
func (ad *admitter) proposeWith(n *member.State, ready rules.Bitmap) {
	b := &ad.batch
	switch {
	case ready.Empty() && !b.table:
		ad.Abandon()
		return
	case !ad.scheduler.MayFollow(n, ad.proposer.view.New.Or(ready), b.roster):
		ad.Abandon() // The joining nodes will ask again.
		return
	}
	why := "asked to join"
	if ready.Empty() {
		why = "virtual clusters changed"
	}
	if ad.proposer.propose(n, ad.proposer.view.New.Or(ready), b.roster, protocol.Event{
		Why: why,
	}); ad.proposer.decided && n.Now.Since(b.startedAt) >= protocol.AdmissionTimeout {
		// A child group has not reported its state. It may have another leader by now, whose request is in the queue.
		ad.Abandon()
	} else if !ad.proposer.decided {
		ad.failures.reassign(ready)
		if ad.proposer.tenures == nil {
			ad.proposer.tenures = map[uint16]tenure{}
		}
		for s := range ready.All() {
			since := ad.proposer.view.Seq
			if ad.proposer.previousMembers.Has(s) {
				since = ad.proposer.slotHeldSince(s)
			}
			ad.proposer.tenures[s] = tenure{round: n.Tally.Round, at: n.Now, seq: since}
		}
	}
}

// Abandon discards the roster in progress. Nodes that have asked since it was drawn up stay in the queue.
func (ad *admitter) Abandon() {
	ad.batch = batch{queue: ad.batch.queue, since: ad.batch.since}
	ad.scheduler.DiscardTable()
}

// finish ends the admission if its view has been decided.
func (ad *admitter) finish() {
	if b := &ad.batch; b.roster != nil && b.version == ad.proposer.view.Roster {
		ad.batch, ad.delay = batch{queue: b.queue, since: b.since}, delay{}
	}
}

// pushRosters sends the newest roster to the daemons that lack it. Voters and joining nodes come first, because the
// next view waits for them.
func (ad *admitter) pushRosters(n *member.State) {
	b := &ad.batch
	if n.Now.Before(b.pushAt) {
		return
	}
	b.pushAt = n.Now.Add(protocol.RetryInterval)
	r, version := ad.NewestRoster()
	m := ad.RosterMessage(n, r)
	all := ad.proposer.view.New
	// Joining nodes get only the batch's roster, because an older one assigns their slots to other nodes.
	if version == b.version {
		all = all.Or(b.joiners)
	}
	all.Clear(n.Reg.Slot)
	awaited := rules.Voters(n.Cfg.Level, all).Or(all.And(b.joiners))
	var sentTo []string // Above level 0 a host may have two slots, and one message serves both.
	for _, some := range []rules.Bitmap{awaited, all.Minus(awaited)} {
		for s := range some.All() {
			if entry := r.At(s); entry != nil && ad.lacksRoster(n, s, version) &&
				!slices.Contains(sentTo, entry.RPC) && ad.mayPush(n, entry.RPC, version) {
				sentTo = append(sentTo, entry.RPC)
				n.SendMessage(entry.RPC, m)
			}
		}
	}
}

// lacksRoster reports whether the roster with the given hash must be sent to the daemon in a slot.
func (ad *admitter) lacksRoster(n *member.State, slot uint16, version uint64) bool {
	switch b := &ad.batch; {
	case ad.proposer.view.New.Has(slot) && ad.failures.suspects.Has(slot) && !b.joiners.Has(slot):
		return false // The member is probably down.
	// The batch needs a confirmation of its own, even if an abandoned batch had the same roster.
	case b.roster != nil && version == b.version:
		return !b.holders.Has(slot)
	}
	return n.Tally.Members[slot].Roster != version
}

// pushAgain resends the roster to a joining node that has repeated its request, and has therefore not received it. It
// does not send to the other nodes, which would otherwise get one copy for every repeated request.
func (ad *admitter) pushAgain(n *member.State, to string) {
	if r, version := ad.NewestRoster(); version == ad.batch.version && ad.mayPush(n, to, version) {
		n.SendMessage(to, ad.RosterMessage(n, r))
	}
}

// RosterMessage returns the message that asks a daemon to hold r.
func (ad *admitter) RosterMessage(n *member.State, r *rules.Roster) protocol.Message {
	return ad.withDecided(n, protocol.Message{Kind: protocol.MessageRoster, Roster: r})
}

// withDecided adds the voters of the last decided view to a message.
func (ad *admitter) withDecided(n *member.State, m protocol.Message) protocol.Message {
	epoch, members := ad.proposer.committed, ad.proposer.previousMembers
	switch c := &n.Reg.Committed; {
	case ad.proposer.decided:
		epoch, members = ad.proposer.view.Seq, ad.proposer.view.New
	// After an election, previousMembers holds the anchor, so use the register's last decided view.
	case ad.proposer.before.Seq == 0 && c.Ballot.Generation() == ad.proposer.ballot.Generation():
		epoch, members = c.Seq, c.Members
	}
	return n.WithVoters(m, ad.proposer.ballot.Generation(), epoch, members, ad.proposer.view.New.Or(ad.batch.joiners))
}

// NewestRoster returns the roster that every daemon should hold by now, and its hash. The roster of a view under
// vote takes precedence over that of the next admission.
func (ad *admitter) NewestRoster() (*rules.Roster, uint64) {
	if ad.batch.roster != nil && ad.proposer.decided {
		return ad.batch.roster, ad.batch.version
	}
	return ad.proposer.roster, ad.proposer.view.Roster
}

// collectHolders counts the members whose kernels report the roster as its holders, because a daemon's own confirmation
// may be lost. This is safe for founders, whose kernels get a roster only after it is on disk.
func (ad *admitter) collectHolders(n *member.State) {
	b := &ad.batch
	all := ad.proposer.view.New.Or(b.joiners)
	for s := range all.All() {
		if n.Tally.Members[s].Roster == b.version && ad.proposer.heardRecently(n, s) {
			b.noteHolder(s, n.Now)
		}
	}
}

// enoughHold reports whether enough daemons hold the roster to propose the view. Normally that takes a quorum of the
// current view.
//
// At level 0, unresponsive daemons delay the view by at most protocol.JoinerTimeout, if their kernels can vote without
// the roster (rules.HealthStaysIn). A quorum of the next view must still hold the roster, so that every later leader
// can find it.
func (ad *admitter) enoughHold(n *member.State, ready rules.Bitmap) bool {
	b := &ad.batch
	if n.IsQuorum(b.holders, ad.proposer.view.New) {
		return true
	}
	if n.Now.Since(b.startedAt) < protocol.JoinerTimeout {
		return false
	}
	vote := b.holders
	for s := range ad.proposer.view.New.All() {
		if n.Tally.Members[s].Health&rules.HealthStaysIn != 0 && ad.proposer.heardRecently(n, s) {
			vote.Set(s)
		}
	}
	return n.Cfg.Level == 0 && n.IsQuorum(vote, ad.proposer.view.New) && n.IsQuorum(b.holders, ad.proposer.view.New.Or(ready))
}

// A joining node's confirmation proves that it is alive for confirmationTTL. After that, the leader sends it up to
// maxJoinerProbes probes, at least minJoinerProbeInterval apart.
const (
	confirmationTTL        = time.Second
	maxJoinerProbes        = 3
	minJoinerProbeInterval = 50 * time.Millisecond
)

// liveJoiners returns the ready nodes that are still alive, and whether that is known yet. Their confirmations may be
// old, because other nodes, the rate limit for epochs or this daemon itself may have caused a delay. A view that needs
// the votes of dead nodes would never be decided, so the leader probes their kernels first.
func (ad *admitter) liveJoiners(n *member.State, ready rules.Bitmap) (alive rules.Bitmap, known bool) {
	b := &ad.batch
	every := max(n.Cfg.Interval, minJoinerProbeInterval)
	since := n.Now.Add(-confirmationTTL)
	// Accept answers to the last probe regardless of their age. Otherwise a daemon that always wakes late would never
	// see a fresh answer.
	if b.probeRounds == maxJoinerProbes {
		since = min(since, b.probedAt)
	}
	for s := range ready.All() {
		if !max(n.Tally.Heard[s].AnswerAt, b.confirmedAt[s]).Before(since) {
			alive.Set(s)
		}
	}
	switch over := n.Now.Since(b.probedAt) >= every; {
	case alive == ready, b.probeRounds == maxJoinerProbes && over:
		b.probeRounds = 0 // Start again next time, in case the view cannot be proposed now.
		return alive, true
	case b.probeRounds == 0, over:
		b.probeRounds++
		b.probedAt = n.Now
		n.SendFrame(ready.Minus(alive), rules.Frame{Kind: rules.KindProbe, To: rules.ToAll, Ballot: n.Reg.Promised, Round: uint64(n.Now)})
	}
	n.WakeAt(n.Now.Add(n.Cfg.Interval))
	return rules.Bitmap{}, false
}

// noteHolder records that a daemon or its kernel has confirmed the roster.
func (b *batch) noteHolder(slot uint16, at rules.Time) {
	b.holders.Set(slot)
	if b.joiners.Has(slot) {
		if b.confirmedAt == nil {
			b.confirmedAt = map[uint16]rules.Time{}
		}
		b.confirmedAt[slot] = at
	}
}

// isBusy reports whether any node is being admitted or waits for the next roster.
func (ad *admitter) isBusy() bool { return ad.batch.roster != nil || len(ad.batch.queue) > 0 }

// InProgress reports whether the leader is distributing a roster that no decided view uses yet.
func (ad *admitter) InProgress() bool { return ad.batch.roster != nil }

// Joiners returns the slots that the roster in progress assigns to joining nodes.
func (ad *admitter) Joiners() rules.Bitmap { return ad.batch.joiners }

// IsRequested reports whether a node waits for the next roster to give it this slot.
func (ad *admitter) IsRequested(slot uint16) bool {
	return slices.ContainsFunc(ad.batch.queue, func(p applicant) bool { return p.slot == slot })
}

// NoteHeld records that the sender of m holds the roster in progress, and proposes the view if that was all it needed.
func (ad *admitter) NoteHeld(n *member.State, m *protocol.Message) {
	b := &ad.batch
	if b.roster == nil || m.Version != b.version {
		return
	}
	if s := b.roster.Held(&m.From); s != nil {
		b.noteHolder(s.Slot, n.Now)
		if ad.proposer.decided {
			ad.proposeJoiners(n) // Joining need not wait for the next round.
		}
	}
}

// SendFirstRoster sends the roster of a newly bootstrapped cluster to all of its members.
func (ad *admitter) SendFirstRoster(n *member.State, ownSlot uint16) {
	ad.batch.holders.Set(ownSlot)
	r := ad.proposer.roster
	m := ad.RosterMessage(n, r)
	for i := range r.Seats {
		if ad.proposer.view.New.Has(r.Seats[i].Slot) {
			n.SendMessage(r.Seats[i].RPC, m)
		}
	}
}

// MarkSpent records that a child group has used up its generations, and reports whether that is new.
func (ad *admitter) MarkSpent(slot uint16) bool {
	known := ad.spent.Has(slot)
	ad.spent.Set(slot)
	return !known
}

// OldestGeneration returns the lowest generation of a child group that this leader has not declared ended.
func (ad *admitter) OldestGeneration(slot uint16) uint16 { return ad.supersededBy[slot] }

// isDurable reports whether the VM requests and the generations in the next roster survive a power failure once holders
// have stored it.
func (ad *admitter) isDurable(n *member.State, holders rules.Bitmap) bool {
	b := &ad.batch
	return (!b.table || ad.scheduler.RequestsDurable(n, holders)) && ad.isReserved(n, record.OwnerOfGenerations(b.roster), holders)
}
