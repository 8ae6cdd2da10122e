package control

import (
	"slices"
	"strings"
	"time"

	"rollcall/control/rules"
	"rollcall/view"
)

// leadership is what a leader knows beyond its register and tally. It has four layers, of which each embeds the one
// below, and none knows those above:
//
//   - A proposer puts views under vote, and says what beats tell of them.
//   - A scheduler (leader_virtual.go) has the table of virtual clusters drawn up, for the next view to come under.
//   - An admitter (leader_admit.go) gives slots, and proposes views with those that come in.
//   - A leadership (leader_detect.go) judges the members, and proposes views without those that failed.
type leadership struct {
	admitter
	accusing uint64 // rounds that accuse, as the last sweep saw them
	link     ownLink
	withheld withholding

	// cutOff is set if no quorum answered the last round that is over. The leader then proposes no removal for silence,
	// because the proposal would outlast the stall and remove members that may be back by then.
	cutOff bool

	successors      Bitmap // members that should lead rather than this node, and can
	successorsSince Time   // so long all of them could
}

// leadFrom begins a leadership with a view.
func leadFrom(p proposer) (l leadership) {
	l.proposer = p
	return l
}

// proposer is the part of a leader that knows which view stands, and which is under vote.
type proposer struct {
	ballot    Ballot
	elected   Time
	calmUntil Time   // no removal before: elected by hand-over, nobody's lease was waited for
	former    uint16 // slot of the leader that fell silent; Slots: none did
	began     uint64 // seq of the first view of an instance or generation, where this node began it
	took      uint64 // seq of the view that this lead began with
	newcomers Bitmap // members of that first view that have yet to take a register

	view      Proposal // proposed, or decided and beaten on; Old is its anchor
	decided   bool
	committed uint64   // seq of the last view that is known to be decided
	roster    *Roster  // names the slots of view
	before    Proposal // the view that was decided before it; after an election not known
	previous  Bitmap   // its members, or those of the anchor where they are not known
	written   written
	change    Event  // what the proposal changes, and why
	told      Event  // … the last that was decided: the next may be proposed in the same step
	silent    Bitmap // members that the proposal leaves out for their silence, until it was ordered
	stale     Bitmap // … for their daemons'

	trouble
	tenures map[uint16]tenure // of slots that were given to somebody since this node leads

	order      bool   // beats are to be ordered anew by this step
	atOnce     bool   // … and one leaves at once
	parted     Bitmap // removed of late, and still sent beats that tell them so
	tell       uint64 // … until this round
	toldEpoch  uint64 // of the level above, as beats tell it
	announceAt Time   // to contacts that are not in the view
}

// ownProposal is the last view that a node proposed, with the reason. It outlives the leadership, because a leader can
// be elected again while its own proposal is under vote.
type ownProposal struct {
	digest uint64
	change Event
}

// changeOf returns what is known about the reason for the view with the given digest.
func (p *ownProposal) changeOf(digest uint64) Event {
	if p.digest == digest {
		return p.change
	}
	return Event{Why: "proposed before the last election"}
}

// tenure is when a slot was given to somebody.
type tenure struct {
	round uint64 // the last before
	at    Time
	view  uint64 // seq of the one since which the slot is somebody's, this one's or whom it succeeded
}

// settled reports whether the tally can be left alone until it wakes this node.
func (l *leadership) settled(n *member) bool {
	if !l.decided || !l.caughtUp(n) || n.leaving || l.roundsInDoubt(n) > 0 || n.reg.Newest != n.reg.Key || n.tally.Outbid > l.ballot || l.adm.roster != nil || len(l.adm.asked) > 0 {
		return false
	}
	for s := l.view.New.First(); s < Slots; s = l.view.New.Next(s + 1) {
		if l.missedBefore[s] != 0 {
			return false
		}
	}
	return l.any().Or(l.withheld.from).And(l.view.New).Empty()
}

// inView is every slot that a view which may still be decided on names.
func (l *proposer) inView() Bitmap {
	if l.decided {
		return l.view.New
	}
	return l.view.New.Or(l.view.Old).Or(l.previous)
}

// withdrawProposal goes back to the view before when the tally refused the order to propose: a member, or a daemon,
// was heard that the proposal left out for its silence. The proposal never left.
func (l *proposer) withdrawProposal(n *member) {
	l.order, l.atOnce = true, true
	if l.silent.Or(l.stale).Empty() {
		return
	}
	for s := l.silent.First(); s < Slots; s = l.silent.Next(s + 1) {
		if l.heardFrom(n, s) && !l.rebooted.Has(s) {
			l.clear(s)
		}
	}
	l.view, l.decided, l.silent, l.stale = l.before, true, Bitmap{}, Bitmap{}
	l.previous = l.view.New
	if n.branch != nil {
		n.branch.next = nil
	}
}

// proposeContents proposes the next view when groups below have changed.
func (l *proposer) proposeContents(n *member) {
	if n.branch == nil || !l.decided {
		return
	}
	changed, less := n.branch.changed(l.view.New)
	if !changed {
		return
	}
	pace := n.branch.pace
	switch {
	case less && n.branch.shrank:
		pace = n.cfg.Interval
	case less:
		pace = 0
	case n.branch.empty():
		pace = min(pace, 2*n.cfg.JoinWindow)
	}
	if l.keepsPace(n, pace) {
		l.propose(n, l.view.New, l.roster, Event{})
	}
}

// keepsPace reports whether the last view was decided that long ago. If not, this node looks again when it was.
func (l *proposer) keepsPace(n *member, pace time.Duration) bool {
	due := n.branch.decidedAt.Add(pace)
	if n.branch.decidedAt == 0 || !n.now.Before(due) {
		return true
	}
	n.wakeAt(due)
	return false
}

// caughtUp reports whether nothing is left to learn of the groups below: their leaders answered under
// this lead, tell of the generations for which they have their slots, and the last view holds what is known.
func (l *proposer) caughtUp(n *member) bool {
	if n.branch == nil {
		return true
	}
	t := n.tally
	for s := l.view.New.First(); s < FirstSeat; s = l.view.New.Next(s + 1) {
		entry := l.roster.At(s)
		if entry == nil || t.Heard[s].Answered == 0 || t.Members[s].Below.Generation < entry.Below.Generation() {
			return false
		}
	}
	changed, _ := n.branch.changed(l.view.New)
	return !changed
}

// propose puts a view under vote; the next beat carries it.
func (l *proposer) propose(n *member, members Bitmap, r *Roster, why Event) {
	if l.awaitsFounders(n, members) {
		return
	}
	seq, anchor := l.nextAnchor(n)
	digest, ok := l.digest(n, seq, members, r)
	if !ok {
		return
	}
	for s := members.First(); s < Slots; s = members.Next(s + 1) {
		if !l.view.New.Has(s) {
			l.missedBefore[s] = 0
		}
	}
	l.before, l.previous = l.view, l.view.New
	l.view = Proposal{Ballot: l.ballot, Seq: seq, Digest: digest, Roster: r.Version(), New: members, Old: anchor}
	l.decided, l.roster = false, r
	l.order, l.atOnce = true, true
	l.change = why
	l.change.From, l.change.To, l.change.Ballot, l.change.Verdict = l.committed, seq, l.ballot, n.now
	n.proposed = ownProposal{digest, l.change}
}

// digest is that of a view to be proposed; false where it cannot be yet. At level 0 it is the hash of the view's
// content (package view), which every member compares with what it installs.
func (l *proposer) digest(n *member, seq uint64, members Bitmap, r *Roster) (uint64, bool) {
	generation := l.ballot.Generation()
	if n.branch != nil {
		_, table := n.tableOf(r)
		return n.branch.compose(n.reg.Instance, generation, seq, members, table, n.reported)
	}
	v := n.viewOf(n.reg.Instance, generation, seq, members, r)
	if v == nil { // a member that no roster names: a broken invariant, and no reason to decide it
		return 0, false
	}
	return v.Hash(), true
}

// reported is what the leader of a group below told under this leader's ballot, or nil.
func (n *member) reported(slot uint16) *Report {
	if m := &n.tally.Members[slot]; n.tally.Heard[slot].Answered != 0 && m.Below.Seq != 0 {
		return &m.Below
	}
	return nil
}

// decide notes that the proposal has its votes; the beat that follows at once tells. Members that it removed are told
// for k more rounds, whatever is proposed meanwhile, and the last member stays until then (Node.leave).
func (l *proposer) decide(n *member) {
	t := n.tally
	before := l.committed
	l.decided, l.committed = true, l.view.Seq
	l.order, l.atOnce = true, true
	l.anchorDecided(n)
	if n.branch != nil {
		n.branch.decide(n.now, l.view.New)
	}
	l.change.Commit = n.now
	l.change.Rounds = int(t.Quorate-t.Proposed) + 1
	if l.previous.Has(l.former) && !l.view.New.Has(l.former) {
		if t.Heard[l.former].EchoAt < l.elected { // else it came back, and fell silent again
			l.change.Rounds++ // the election: the first view without the former leader
		}
		l.former = Slots
	}
	if l.change.To != l.view.Seq { // The view was under vote when this node was elected.
		e := n.proposed.changeOf(l.view.Digest)
		e.From, e.To, e.Ballot, e.Commit, e.Rounds = before, l.view.Seq, l.ballot, n.now, l.change.Rounds
		l.change = e
	}
	l.told = l.change
	if t.Round > l.tell {
		l.parted = Bitmap{}
	}
	l.tell, l.parted = t.Round+uint64(n.cfg.Rounds), l.parted.Or(l.previous).Minus(l.view.New)
	l.remain(l.view.New)
}

// A view is decided by most of its members and most of its anchor: the newest view that the leader knows to be on the
// disks of most founders. So does a leader keep its lead, and its members their leases. When most founders say that
// nobody they know of is left to vote for an older view, and none of them goes on, nobody can: the cluster may begin
// again without giving up a part of it that lives (found.go).
//
// Founders write each decided view down, and no view waits for that. A moment later most of them have, and the view
// is its own anchor: beats say so under the same seq, and registers keep it. A view that is proposed before that has
// the anchor of the view before. It skips a seq, since a register takes the Old of a view for the members of the seq
// before.
//
// While most founders are away the group goes on, and shrinks as far as half of the anchor. A group whose founders
// nobody named is formed anew by the level above; there each decided view is its own anchor at once.

// written is which founders have written down who votes in the leader's view.
type written struct {
	since uint64 // seq of the first view with these voters
	by    []string
}

// nextAnchor is the seq of the next view, and the members of its anchor.
func (l *proposer) nextAnchor(n *member) (seq uint64, members Bitmap) {
	v := &l.view
	if n.sameVoters(v.New, v.Old) {
		return v.Seq + 1, v.New
	}
	return v.Seq + 2, v.Old
}

// awaitsFounders reports whether founders have to write the last view down before a view of these members may follow
// it. Members that left do not vote any more, and the rest may be no quorum of the anchor.
func (l *proposer) awaitsFounders(n *member, members Bitmap) bool {
	_, anchor := l.nextAnchor(n)
	return l.decided && !n.sameVoters(anchor, l.view.New) && !n.decides(members, anchor)
}

// anchorDecided notes that the leader's view is decided.
func (l *proposer) anchorDecided(n *member) {
	if !n.founded() || n.sameVoters(l.view.New, l.view.Old) {
		l.view.Old = l.view.New
	}
	if !n.sameVoters(l.view.New, l.previous) || l.written.since == 0 {
		l.written = written{since: l.view.Seq}
		l.announceAt = 0 // founders that left have it to write as well
	}
}

// founderWrote notes that a founder has the voters of that epoch on disk.
func (l *proposer) founderWrote(n *member, name string, epoch uint64) {
	w := &l.written
	if !l.decided || w.since == 0 || epoch < w.since || epoch > l.view.Seq || !slices.Contains(n.cfg.Founders, name) {
		return
	}
	if !slices.Contains(w.by, name) {
		w.by = append(w.by, name)
	}
	if 2*len(w.by) > len(n.cfg.Founders) && !n.sameVoters(l.view.New, l.view.Old) {
		l.view.Old, l.order = l.view.New, true
	}
}

// anchorSettled reports whether a quorum of the voters knows that the leader's view is its own anchor. Nobody will go
// on from an earlier one then.
func (l *proposer) anchorSettled(n *member) bool {
	know := Bitmap{}
	for s := l.view.New.First(); s < Slots; s = l.view.New.Next(s + 1) {
		if a := &n.tally.Members[s].Accepted; a.Ballot == l.ballot && a.Seq == l.view.Seq && n.sameVoters(a.New, a.Old) {
			know.Set(s)
		}
	}
	return l.decided && n.sameVoters(l.view.New, l.view.Old) && n.decides(know, l.view.New)
}

// orderBeats tells the tally what beats say, if that changed.
func (l *leadership) orderBeats(n *member) {
	if n.role != roleLeader || !l.order {
		return
	}
	i := n.cfg.Interval
	committed := l.committed
	if !l.decided && l.began == l.view.Seq { // it follows none
		committed = 0
	}
	c := Command{
		Kind: CommandBeat, Ballot: l.ballot, Seq: l.view.Seq, New: l.view.New, Old: l.view.Old, WindowNS: uint64(i),
		Silent: l.silent, Stale: l.stale, Since: n.now,
		Beats: Beats{
			Committed: committed, Digest: l.view.Digest, Roster: l.view.Roster, Epoch: l.committed, EpochDigest: l.decidedDigest(),
			Withheld: l.withheld.from.Or(l.unvouched(n)), Key: l.signingKey(n), GraceNS: uint64(n.cfg.AgentGrace), Tell: l.tell, Parted: l.parted,
			IntervalUS: uint32(i / time.Microsecond), LeaseUS: uint32(n.leaseLength() / time.Microsecond),
			Rounds: uint32(n.cfg.Rounds), StaleMS: uint32(staleAfter / time.Millisecond), Kin: l.ownSlots(n), Began: l.began,
			Patience: l.patience(n), CalmUntil: l.calmUntil,
		},
	}
	if n.upper != nil {
		c.Beats.Upper = 1
	}
	if l.atOnce {
		c.Now = 1
		n.wakeAt(n.now.Add(rules.MissedAfter(i)))
	}
	l.order, l.atOnce = false, false
	n.command(c)
}

// decidedDigest is that of the last view that is known to be decided; 0: an earlier leader proposed it.
func (l *proposer) decidedDigest() uint64 {
	switch {
	case l.decided:
		return l.view.Digest
	case l.before.Seq == l.committed:
		return l.before.Digest
	}
	return 0
}

// signingKey is the number of the key that signs the leader's beats: the newest of its own file once every member has
// answered that it holds that very key, else the one before.
func (l *proposer) signingKey(n *member) uint8 {
	r := &n.reg
	id := r.Keys[r.Newest%KeySlots]
	if r.Newest == r.Key || id == 0 {
		return r.Key
	}
	all := l.view.New
	if !l.decided { // those of the view before still vote
		all = all.Or(l.view.Old)
	}
	all.Clear(r.Slot)
	for s := all.First(); s < Slots; s = all.Next(s + 1) {
		if n.tally.Heard[s].Answered == 0 || n.tally.Members[s].Keys[r.Newest%KeySlots] != id {
			return r.Key
		}
	}
	return r.Newest
}

const (
	// patienceLeast is for how long at least something may wait for a daemon, so that one whose CPU is busy for a few
	// milliseconds keeps its lead where rounds are as short as that.
	patienceLeast = 10 * time.Millisecond

	// patienceAtFirst is that for a leader's first newFor. Its daemon has just shown that it lives, and has calls to
	// make and to take. So would the next one: where processors are short, the lead would go round.
	patienceAtFirst = 3 * patienceLeast
	newFor          = 250 * time.Millisecond
)

// patience is for how many rounds something may wait for this leader's daemon. While members of the
// first view are still setting up it is not for their silence that the lead should move.
func (l *proposer) patience(n *member) uint32 {
	for s := l.view.New.First(); s < Slots; s = l.view.New.Next(s + 1) {
		if s != n.reg.Slot && l.settingUp(n, s) {
			return rules.RoundsMax
		}
	}
	least, i := patienceLeast, n.cfg.Interval
	if settled := l.elected.Add(newFor); n.now.Before(settled) && i < patienceAtFirst {
		least = patienceAtFirst
		n.wakeAt(settled)
	}
	return uint32(min((least+i-1)/i, rules.RoundsMax))
}

// tellsEpoch has the leader of a group below the top beat at once when it hears of another epoch, so that its members
// need not wait for the next round.
func (l *proposer) tellsEpoch(n *member) {
	if n.upper != nil && n.upper.Epoch != l.toldEpoch {
		l.toldEpoch = n.upper.Epoch
		l.order, l.atOnce = true, true
	}
}

// nextRoundOver is when the next round will be over.
func (l *proposer) nextRoundOver(n *member) Time {
	t, ripe := n.tally, rules.MissedAfter(n.cfg.Interval)
	at := max(t.DueAt, n.now).Add(ripe)
	for b := range uint64(64) {
		if over := t.SentTime(t.Round - b).Add(ripe); t.Counted>>b&1 == 1 && n.now.Before(over) {
			at = min(at, over)
		}
	}
	return at
}

// announce tells the contacts that do not vote in the view that this group lives, and who does. Joiners ask them
// first, and they may know nobody who belongs to the group any more. A founder also learns in time not to found
// another instance.
func (l *proposer) announce(n *member) {
	if n.upper != nil || !l.decided { // the leader of the top does, for all
		return
	}
	if n.now.Before(l.announceAt) {
		n.wakeAt(l.announceAt)
		return
	}
	l.announceAt = 0
	voters := Voters(n.cfg.Level, l.view.New)
	for _, to := range n.cfg.Contacts[:min(len(n.cfg.Contacts), Slots)] {
		if slices.ContainsFunc(l.roster.Seats, func(s Entry) bool { return isContact(&s.Peer, to) && voters.Has(s.Slot) }) {
			continue
		}
		n.sendMessage(to, Message{Kind: MessageState, Instance: n.reg.Instance, State: &FoundState{Register: n.reg.Instance, Record: n.record.InstanceRecord}})
		l.announceAt = n.now.Add(n.cfg.FoundWait / 4)
		n.wakeAt(l.announceAt)
	}
}

// toldOfInstance handles such an announcement where this node holds a register, or left: it remembers whom to ask
// once it hears no beats for long, gives its register up for a later instance, and answers one from an earlier
// instance.
func (n *Node) toldOfInstance(m *Message) {
	switch heard := m.State.Register; {
	case n.role == roleLeft || heard == 0:
	case heard > n.reg.Instance:
		n.join.hint(n.member, m.From.RPC)
		n.removed("a later instance of the cluster was heard")
	case heard < n.reg.Instance:
		n.found.tellState(n.member, m)
	case n.role != roleLeader:
		n.join.hint(n.member, m.From.RPC)
	}
}

// isContact reports whether a contact is that peer, be it by its address or by its name.
func isContact(p *Peer, contact string) bool {
	name, _, _ := strings.Cut(contact, ":")
	return p.RPC == contact || p.Name == name
}

// A leader yields to a member that the operator prefers. A change of leader costs everybody's lease a few intervals,
// so the successor must have been well for a while; and if it cannot keep the lead, the lead changes at most once in
// yieldApart.
const (
	yieldAfter = 10 * time.Second
	yieldApart = time.Minute
)

// yieldsLead reports whether this leader is to hand over to a preferred successor. While anything else is under way
// the lead stays where it is.
func (l *leadership) yieldsLead(n *member) bool {
	if n.cfg.preferences == nil {
		return false
	}
	well := l.preferredMembers(n)
	switch both := l.successors.And(well); {
	case both.Empty():
		l.successors, l.successorsSince = well, n.now
		return false
	default:
		l.successors = both
	}
	if ripe := l.successorsSince.Add(yieldAfter); n.now.Before(ripe) {
		n.wakeAt(ripe)
	}
	busy := !l.decided || n.leaving || l.adm.roster != nil || len(l.adm.asked) > 0 || !l.any().And(l.view.New).Empty()
	return !busy && n.now.Since(l.successorsSince) >= yieldAfter && (n.yieldedAt == 0 || n.now.Since(n.yieldedAt) >= yieldApart)
}

// preferredMembers are those that should lead rather than this leader, and are well: their kernels answer directly,
// and their daemons are awake.
func (l *leadership) preferredMembers(n *member) Bitmap {
	own := n.cfg.preferences[n.cfg.Self.Name]
	well := l.otherVoters(n).Minus(n.tally.Relayed).Minus(l.withheld.from)
	for s := well.First(); s < Slots; s = well.Next(s + 1) {
		if n.cfg.preferences[n.nameOf(s)] >= own || n.states[s] != view.Alive || !l.heardLately(n, s) {
			well.Clear(s)
		}
	}
	return well
}

// awake are those of a set whose kernels answered a moment ago, and whose daemons live.
func (l *proposer) awake(n *member, of Bitmap) (awake Bitmap) {
	for s := of.First(); s < Slots; s = of.Next(s + 1) {
		if n.states != nil && n.states[s] == view.Alive && l.heardLately(n, s) {
			awake.Set(s)
		}
	}
	return awake
}

// askToLead asks the one of a set that comes first in succession to stand for election.
func (l *proposer) askToLead(n *member, of Bitmap) (successor uint16) {
	successor = n.successor(of, n.reg.Slot)
	n.sendFrame(Of(successor), Frame{Kind: KindHandOver, To: successor, Ballot: l.ballot})
	return successor
}

// heardLately reports whether the member answered a round within the last few.
func (l *proposer) heardLately(n *member, slot uint16) bool {
	at := n.tally.Heard[slot].EchoAt
	return at != 0 && n.now.Since(at) < 2*n.cfg.Interval
}
