package control

import (
	"cmp"
	"slices"
	"time"

	"rollcall/control/awaiting"
)

// joining is a node's way into the group, or back.
type joining struct {
	next       Time
	asked      int             // requests since it heard of somebody new to ask
	askedAt    Time            // when the last of them left
	pending    []string        // who were asked then, and have not said that they cannot help
	pendingFor time.Duration   // … for so long
	hops       int             // redirects followed at once since one that was due
	turn       int             // which contact to ask next
	pointed    bool            // to the newest of hints: ask there before it is another's turn
	hints      []string        // addresses of members heard of by the way, the newest first
	why        awaiting.Reason // what the last answer said
	refused    Time            // when that was a refusal
	mismatch   uint64          // seq of a view whose content did not fit, told once
	fetchAt    Time            // when a missing roster may be requested again
	fetches    int             // requests for a roster since the last one arrived
	lacks      uint64          // version of a roster that it needs to form its group
	lacksSince Time
	generation uint16 // of the group whose roster gave this node its slot
	goodbyeAt  Time
	roster     *Message // to be held once the record is on disk
	invited    bool     // above level 0: the leader wants it to have a seat
	relay      relaying // used at level 0 of a large cluster
}

// A node asks every askEvery at first. In a cluster with many nodes or several groups the pause doubles with each
// request, up to the limit that longestPause returns.
const (
	askEvery    = 250 * time.Millisecond
	askMost     = 4 * time.Second
	askPromptly = time.Second               // the longest pause of a node that must notice soon that the network is back
	askForGroup = time.Second               // … for the slot of a group, which is out until its leader has it
	askTaken    = inviteAfter - time.Second // for a seat while there is none: before others are invited to it
	askAgain    = 5 * time.Second           // after a refusal
)

// askMostAmong is the longest pause between requests in a cluster of so many nodes, 0 where that is not known. It
// leaves contacts a millisecond for each node.
func askMostAmong(nodes int) time.Duration {
	if nodes == 0 {
		return askMost
	}
	return min(max(time.Duration(nodes)*time.Millisecond, 2*askEvery), askMost)
}

// hopsMost is how many redirects are followed at once. A host that is about to form a group redirects to the leader
// above, which redirects back; a joiner goes between the two no faster than others ask.
const hopsMost = 4

// answerWithin is how long a request that has no answer yet is taken to be on its way.
const answerWithin = 4 * messageTakes

// mayAsk reports whether the node has a reason to ask for a slot: above level 0, that it leads a
// group below, or that it founds or was invited to have a seat.
func (j *joining) mayAsk(n *member) bool {
	switch {
	case n.cfg.Level == 0:
		return true
	case n.place.Votes():
		return j.invited || n.founder()
	}
	return n.claim != nil
}

// askToJoin asks the next daemon that may know the group.
func (j *joining) askToJoin(n *member, holds bool) {
	if j.next != 0 && n.now.Before(j.next) {
		n.wakeAt(j.next)
		return
	}
	if n.now.Since(j.askedAt) >= askEvery {
		j.hops = 0
	}
	j.askedAt = n.now
	pause := doubled(askEvery, j.longestPause(n, holds), j.asked)
	if n.isCrowded() {
		pause = n.jitter(pause)
	}
	j.next = n.now.Add(pause)
	j.asked++
	m := j.request(n)
	m.Holds = holds
	j.pending, j.pendingFor = j.whomToAsk(n, holds), answerWithin
	if n.cfg.relayed && !holds {
		j.relay.report(n).addTo(&m)
		if due := j.relay.fallbackDue(n); n.now.Before(due) && !j.relay.speaksForGroup(n) {
			j.next = min(j.next, due)
		}
	}
	n.wakeAt(j.next)
	for _, to := range j.pending {
		n.sendMessage(to, m)
	}
}

// longestPause returns the limit of the pause between two requests. In a large cluster only a node that has never been
// a member, and that no daemon answers, reaches askMost: each of its requests costs the site a name lookup.
func (j *joining) longestPause(n *member, holds bool) time.Duration {
	most := max(n.cfg.AskMost, askEvery)
	switch {
	case !n.place.Votes():
		return min(most, askForGroup)
	case n.cfg.relayed && (holds || len(n.rosters) > 0 || j.relay.isKept(n) || j.relay.speaksForGroup(n)):
		return min(most, askPromptly)
	case n.cfg.AskMost == 0 && n.cfg.Level == 0 && n.isCrowded():
		return askPromptly
	}
	return most
}

// whomToAsk are the daemons whose turn it is.
func (j *joining) whomToAsk(n *member, holds bool) []string {
	if n.cfg.relayed && !holds {
		return j.relay.targets(n, j)
	}
	switch l := j.askable(n); {
	case n.leaderHere:
		return []string{n.cfg.Self.RPC}
	case j.pointed && len(j.hints) > 0:
		j.pointed = false
		return []string{j.hints[0]}
	case !n.place.Votes() && !holds: // a group waits for it: whoever leads above, or will, is to know
		if near := j.near(n); j.asked == 1 && len(near) > 1 { // with the others no connection stands
			l = near
		}
		return l[:min(len(l), SeatsMax)]
	case len(l) > 0:
		j.turn++
		return []string{l[(j.turn-1)%len(l)]}
	}
	return nil
}

// answeredBy notes whether a daemon that was asked keeps the request.
func (j *joining) answeredBy(rpc string, status AnswerStatus) {
	if status != AnswerWaiting {
		j.pending = slices.DeleteFunc(j.pending, func(other string) bool { return other == rpc })
	} else if slices.Contains(j.pending, rpc) {
		j.pending, j.pendingFor = []string{rpc}, askEvery
	}
}

// redirected notes that a daemon sends this node to another, and has that one asked at once. Where several were asked,
// most name one that has the request already.
func (j *joining) redirected(n *member, to string) {
	if j.hint(n, to) {
		j.asked = 0
	}
	if slices.Contains(j.pending, to) && n.now.Since(j.askedAt) < j.pendingFor {
		return
	}
	// not by a member of the group below, to this very node
	if j.pointed = len(j.hints) > 0 && to == j.hints[0]; j.pointed && j.hops < hopsMost {
		j.next = n.now
		j.hops++
	}
}

// request asks to be let in.
func (j *joining) request(n *member) Message {
	return Message{Kind: MessageJoin, Instance: max(n.reg.Instance, n.elsewhere), Keys: n.reg.Keys, Standing: n.claim}
}

// near lists the daemons that are asked first: hints, then contacts.
func (j *joining) near(n *member) (l []string) {
	for _, a := range slices.Concat(j.hints, n.cfg.Contacts) {
		l = n.withOther(l, a)
	}
	return l
}

// withOther adds the address of another daemon to a list that lacks it.
func (n *member) withOther(l []string, rpc string) []string {
	if rpc == "" || rpc == n.cfg.Self.RPC || slices.Contains(l, rpc) {
		return l
	}
	return append(l, rpc)
}

// upward lists the daemons that may know the root: the near ones, and the voters of the last record.
func (j *joining) upward(n *member) []string {
	l := j.near(n)
	add := func(a string) { l = n.withOther(l, a) }
	for _, v := range n.record.Voters {
		add(v.RPC)
	}
	for _, v := range n.topVoters {
		add(v.RPC)
	}
	return l
}

// askable lists the daemons that may know the group: those of upward, and the members of the last roster.
func (j *joining) askable(n *member) []string {
	l := j.upward(n)
	if len(n.rosters) == 0 {
		return l
	}
	listed := map[string]bool{"": true, n.cfg.Self.RPC: true}
	for _, rpc := range l {
		listed[rpc] = true
	}
	for i := range n.rosters[0].Seats {
		if rpc := n.rosters[0].Seats[i].RPC; !listed[rpc] {
			listed[rpc], l = true, append(l, rpc)
		}
	}
	return l
}

// hint notes the address of a daemon that should know the group, and reports whether that is
// news.
func (j *joining) hint(n *member, rpc string) bool {
	if rpc == "" || rpc == n.cfg.Self.RPC || len(j.hints) > 0 && j.hints[0] == rpc {
		return false
	}
	hints := []string{rpc}
	for _, h := range j.hints {
		if h != rpc && len(hints) < 4 {
			hints = append(hints, h)
		}
	}
	j.hints = hints
	j.turn = 0
	return true
}

// keepJoining is for a node that has a register but hears no beats for long: the group may
// have gone on without it.
func (n *Node) keepJoining() {
	if n.reg.State == RegisterJoining && n.now.Since(n.since) > admitGiveUp {
		n.removed("no view with this node in it came in time")
		return
	}
	since := max(n.rememberedAt(), n.since)
	if n.reg.State == RegisterJoining && !n.place.Votes() { // the leader that gave it the slot leads no more
		if n.now.Since(since) < askEvery {
			n.wakeAt(since.Add(askEvery))
			return
		}
		n.join.askToJoin(n.member, false)
		return
	}
	if silent := n.now.Since(since); silent < n.forgottenAfter() {
		n.join.asked = 0
		if n.reg.State != RegisterMember || silent >= n.reg.SilentAfter() { // else the plane tells when it is
			n.wakeAt(since.Add(n.forgottenAfter()))
		}
		return
	}
	n.join.askToJoin(n.member, true)
}

// rememberedAt is when a beat last showed that the leader knows of this node; 0: none did. Who is about to come in
// hears those to the whole group, also of a next leader that knows nothing of its slot. Above level 0, a node that has
// accepted no view may be hearing heartbeats that are meant for an earlier incarnation on its host.
func (n *member) rememberedAt() Time {
	if n.reg.State == RegisterJoining && (n.cfg.Level == 0 || n.reg.Accepted.Seq == 0) {
		return 0
	}
	return n.reg.BeatAt
}

// forgottenAfter is how long a member hears no beat before it asks whether it still is one. The holder of a group's
// slot asks as soon as an election is over: nothing is valid in its group meanwhile, and the next leader above may know
// nothing of the view that gave it the slot.
func (n *member) forgottenAfter() time.Duration {
	if n.place.Votes() {
		return n.reg.LostAfter()
	}
	return n.reg.Calm() + askEvery
}

// joinAsked answers a node that asks to be let in.
func (n *Node) joinAsked(m *Message) {
	a := Answer{Status: AnswerIdle}
	switch {
	case m.Group != n.cfg.Group:
		a = Answer{Status: AnswerRefused, Why: "this daemon belongs to another group"}
	case n.role == roleLeader:
		n.lead.admit(n.member, m)
		return
	case n.reg.State == RegisterMember && n.reg.Leader() != n.reg.Slot && !n.lostLeader():
		n.rememberClaim(m)
		a = n.whomToAsk(m)
	case n.reg.State == RegisterMember:
		a.Why = "its members have none, and elect one when a quorum of them answers"
	case n.founder() && !slices.Contains(n.cfg.Founders, m.From.Name) && !n.found.answeredOfLate(n.now, &n.join):
		n.found.recordWaiting(n.member, n.now, m.From.Name)
		a.Why, a.Waiting = n.found.noCluster(n.member, n.now, &n.join)
		n.found.keepRequest(n.member, m)
	default:
		a.Why = "no group here yet"
	}
	n.answerJoin(m, a, Inquiry{})
}

// answerJoin tells who asked to be let in what becomes of that.
func (n *member) answerJoin(m *Message, a Answer, q Inquiry) {
	n.sendMessage(m.From.RPC, Message{Kind: MessageAnswer, Instance: n.reg.Instance, Seat: m.Seat, Answer: &a, Inquiry: q})
}

// joinAnswered reacts to what became of a request to join.
func (n *Node) joinAnswered(m *Message) {
	if m.Answer.Status == AnswerSuperseded {
		if over := max(n.reg.Promised.Generation(), n.join.generation) < uint16(m.Version) || !n.place.Votes(); over && m.Instance >= n.reg.Instance {
			n.removed(m.Answer.Why)
		}
		return
	}
	if n.role == roleLeader || n.role == roleLeft {
		return
	}
	a, j := m.Answer, &n.join
	kept := n.cfg.relayed && j.relay.noteAnswer(n.member, m)
	if a.Status == AnswerRelayed {
		if kept && n.role == roleAbsent {
			j.waitForRelay(n.member, m.From.RPC)
		}
		return
	}
	why := a.Reason()
	news := j.why != why
	// the sender has no group, or does not lead it, and knows nothing about it
	if (a.Status != AnswerIdle || m.Instance != 0) && a.Status != AnswerRedirect {
		j.why = why
	}
	if a.Status != AnswerIdle && a.Status != AnswerRefused && a.Status != AnswerRedirect { // that one may be gone
		n.found.heardOf(n.member, m.Instance)
	}
	j.answeredBy(m.From.RPC, a.Status)
	switch a.Status {
	case AnswerRedirect:
		j.redirected(n.member, a.Leader)
	case AnswerWaiting, AnswerMember:
		j.stayWith(n.member, m.From.RPC)
		if m.Inquiry != (Inquiry{}) && n.role == roleAbsent && n.reg.Incarnation != 0 {
			again := n.join.request(n.member)
			again.Inquiry = m.Inquiry
			n.sendMessage(m.From.RPC, again)
		}
	case AnswerTaken: // a founder asks again; others are invited
		j.hint(n.member, m.From.RPC)
		j.invited = false
		j.next = n.now.Add(askTaken)
	case AnswerQuarantined:
		j.stayWith(n.member, m.From.RPC)
		if news {
			n.event(Event{Kind: EventRefused, Leader: m.From.Name, Why: why.Text})
		}
	case AnswerRemoved: // unless it got another slot since it asked, or hears beats
		if n.role != roleAbsent && m.Instance >= n.reg.Instance && n.now.Since(cmp.Or(n.rememberedAt(), n.since)) >= n.forgottenAfter() {
			j.hint(n.member, m.From.RPC)
			if m.Roster != nil && m.Instance == n.reg.Instance {
				n.record.told(n.member, m)
			}
			n.removed("the group goes on without this node")
		}
	case AnswerRefused:
		n.event(Event{Kind: EventRefused, Leader: m.From.Name, Why: why.Text})
		j.refused, j.next = n.now, n.now.Add(askAgain)
	}
}

// stayWith notes the daemon that has this node's request. In a crowded cluster the next request goes there too, so that
// the contacts are not asked while that daemon answers.
func (j *joining) stayWith(n *member, rpc string) {
	j.hint(n, rpc)
	if n.cfg.relayed && n.role == roleAbsent && !(j.relay.isKept(n) && j.relay.keeper.rpc == rpc) {
		return // relaying.noteAnswer has decided not to rely on that daemon
	}
	if n.cfg.Level == 0 && n.isCrowded() && rpc != n.cfg.Self.RPC {
		j.pointed = true
	}
}

// waitForRelay postpones the next request, because the relay reports any progress by itself.
func (j *joining) waitForRelay(n *member, rpc string) {
	j.stayWith(n, rpc)
	j.pending, j.next = nil, n.now.Add(n.jitter(relayPollEvery))
	j.asked = 2 // a busy relay gets a second to answer the next request
}

// rosterArrived takes a roster, and with it the slot that it gives this node.
func (n *Node) rosterArrived(m *Message) {
	if n.role == roleLeft || m.Group != n.cfg.Group {
		return
	}
	n.join.hint(n.member, m.From.RPC)
	self := n.self()
	entry := m.Roster.Held(&self)
	mine := entry != nil && PlaceOf(n.cfg.Level, entry.Slot) == n.place && n.reg.Incarnation != 0
	if n.reg.State == RegisterVacant {
		if !mine || n.record.bars(lifeOf(m.Instance, uint16(m.Version))) || m.Instance < n.elsewhere {
			return
		}
		n.command(Command{Kind: CommandJoin, Cluster: n.cfg.ClusterID, Instance: m.Instance, Level: n.cfg.Level, Group: n.cfg.Group, Slot: entry.Slot})
		n.role, n.join.generation = roleFollower, uint16(m.Version)
		n.found.end()
		n.since = n.now
		n.rosters = nil
	}
	switch {
	case m.Instance > n.reg.Instance:
		n.removed("a later instance of the cluster was heard")
		return
	case m.Instance < n.reg.Instance || n.role == roleLeader:
		return
	}
	n.record.told(n.member, m)
	n.record.keepTable(n.member, m.Roster)
	switch {
	case n.reg.State == RegisterJoining && n.namesPredecessor(m.Roster):
		return
	case n.reg.State == RegisterJoining && (mine && entry.Slot != n.reg.Slot || !mine && m.Roster.At(n.reg.Slot) != nil):
		n.removed("its seat was given to another")
		return
	case n.reg.State == RegisterJoining && !mine:
		return // it may be for another node of this host, and older than the one that gave this one its slot
	case n.reg.State == RegisterMember && n.givenAway(m.Roster):
		if n.outdatedBy(m) { // a view without this node was decided
			n.removed("its slot was given to another")
		}
		return
	case n.record.unsaved(n.member):
		n.join.roster = m
		return
	}
	n.join.roster, n.join.fetches = nil, 0
	n.holdRoster(m.Roster)
	version := n.rosters[0].version
	if n.role == roleCandidate && !n.cand.holdCountingRoster(n.member) {
		n.standDown()
	}
	if !n.echoesInTime() {
		n.sendMessage(m.From.RPC, Message{Kind: MessageHeld, Instance: m.Instance, Version: version})
	}
}

// echoesInTime reports whether the leader loses nothing if it learns by the next echo which roster this node holds
// (hearHolders). It waits for voters; to the others it only sends the roster again.
func (n *member) echoesInTime() bool {
	within := pushEvery / 2
	if n.place.Votes() {
		within = messageTakes
	}
	return n.reg.State == RegisterMember && n.cfg.Interval < within
}

// namesPredecessor reports whether a roster has an earlier leader of this node's group in its slot. That is the roster
// of the last view, for another node of this host, and says nothing against the one by which this node comes in.
func (n *Node) namesPredecessor(r *Roster) bool {
	if len(n.rosters) == 0 {
		return false
	}
	other, own := r.At(n.reg.Slot), n.rosters[0].At(n.reg.Slot)
	return other != nil && own != nil && other.Below < own.Below
}

// outdatedBy reports whether a message tells of a later view than this node knows. A group that was formed anew numbers
// its views from the start, and beats to the group's multicast address reach those of the generation before as well.
func (n *Node) outdatedBy(m *Message) bool {
	c, heard := &n.reg.Committed, n.reg.BeatBallot.Generation()
	return m.Epoch > c.Seq || heard > c.Ballot.Generation() && m.Version == uint64(heard) && m.Epoch > 0
}

// givenAway reports whether a roster gives this node's slot to another node, earlier or later. A register that held
// it would take views with the other node for views with this one.
func (n *Node) givenAway(r *Roster) bool {
	entry := r.At(n.reg.Slot)
	return entry != nil && (entry.Name != n.cfg.Self.Name || entry.Incarnation != n.reg.Incarnation)
}

// sayGoodbye asks the leader to be taken out. The other members are told as well, so that nobody takes this node for
// dead, whoever leads next.
func (j *joining) sayGoodbye(n *member) {
	if j.goodbyeAt != 0 && n.now.Before(j.goodbyeAt) {
		n.wakeAt(j.goodbyeAt)
		return
	}
	j.goodbyeAt = n.now.Add(askEvery)
	n.wakeAt(j.goodbyeAt)
	to := Of(n.reg.Leader())
	if n.cfg.Level == 0 {
		to = to.Or(n.reg.Committed.Members)
		to.Clear(n.reg.Slot)
	}
	for s := to.First(); s < Slots; s = to.Next(s + 1) {
		n.sendMessage(n.rpcOf(s), Message{Kind: MessageLeave})
	}
}
