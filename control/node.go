package control

import (
	"fmt"
	"time"

	"rollcall/control/rules"
	"rollcall/view"
)

// role is what a node is to its group at the moment.
type role uint8

const (
	roleAbsent    role = iota // no register: asks to be let in, or founds
	roleFollower              // has a register; somebody else leads, or nobody
	roleCandidate             // collects promises
	roleLeader
	roleLeft // by the operator's order; comes back only by order
)

var roleNames = [...]string{"absent", "follower", "candidate", "leader", "left"}

// housekeeping is the longest a node waits between two steps. What must be noticed sooner has an event or a deadline.
const housekeeping = 10 * time.Second

// Nap is how long a driver sleeps at most, whatever the deadlines: it shows twice within Config.AgentGrace that it
// lives.
func Nap(grace time.Duration) time.Duration { return min(housekeeping, grace/2) }

// Node is one node's part in one group. It decides what to do, and its driver does it.
type Node struct {
	*member
	handOverAt Time   // a leaving leader stays until then, so that others who leave can say so
	stays      uint32 // the instance in which it was told to join: that this one is over sends it away no more
	started    bool
	wake       Wake       // of the step in progress
	current    *view.View // installed; nil before the first

	join    joining
	watch   watch
	foreign foreignHeartbeats
	cand    candidacy
	lead    leadership
	found   founding
	rails   *railWatch // nil: never more than one
	claims  []claimed  // above level 0, of a voter: requests for groups' slots while it did not lead
}

// New returns a node that belongs to no group yet, or, when its register says otherwise at
// the first Step, goes on where an earlier daemon stopped.
func New(c Config) *Node {
	if c.Contents == nil {
		c.Contents = new(ownContents)
	}
	if c.preferences == nil {
		c.preferences = newPreferences(c.Prefer, c.Avoid, nil)
	}
	if c.allFounders == nil {
		c.allFounders = c.Founders
	}
	n := &Node{member: &member{cfg: c, place: SeatAt(c.Level), record: keeper{InstanceRecord: c.Record}}}
	if c.Represents {
		n.place = Place(c.Level * 2)
	}
	for _, r := range c.Rosters {
		if validTable(r.Virtual) == nil { // else it is as good as not held
			n.rosters = append(n.rosters, held(r))
		}
	}
	n.gone.remember(c.Departures)
	return n
}

// Step takes what happened and says what to do.
func (n *Node) Step(now Time, in Input) Output {
	n.now, n.reg, n.tally, n.upper, n.wake = now, *in.Register, in.Tally, in.Upper, in.Wake
	n.out, n.record.saving = Output{}, in.Unsaved
	n.deadline = now.Add(housekeeping)
	n.watch.probesSent(in.Sent)
	n.cand.seen.probesSent(in.Sent)
	n.cand.outbid = max(n.cand.outbid, in.Tally.Outbid)
	if !n.started {
		n.started, n.since = true, now
	}
	if n.branch != nil && n.reg.Instance != 0 {
		n.branch.enter(n.reg.Instance)
	}
	n.settleRole()
	if in.Order != OrderNone {
		n.order(in)
	}
	if in.Virtual != nil {
		n.orderVirtual(*in.Virtual)
	}
	if in.Message != nil {
		n.receive(in.Message)
	}
	if m := n.join.roster; m != nil && !n.record.unsaved(n.member) {
		n.join.roster = nil
		n.rosterArrived(m)
	}
	if m := n.found.asked; m != nil {
		n.found.asked = nil
		n.foundProposed(m)
	}
	n.pursueOrders()
	switch n.role {
	case roleAbsent:
		n.absent()
	case roleFollower:
		n.follow()
	case roleCandidate:
		n.campaign()
	case roleLeader:
		n.leadGroup()
	}
	n.lead.orderBeats(n.member)
	n.watchRails()
	n.install()
	n.tellWritten()
	n.tellOutcomes()
	n.tally, n.upper = nil, nil
	return n.out
}

// Deadline is when to call Step next if nothing happens before.
func (n *Node) Deadline() Time { return n.deadline }

// Watch names the slots whose tally Step wants to see; empty while the node asks nothing.
func (n *Node) Watch() Bitmap {
	switch {
	case n.role == roleLeader:
		return n.lead.inView().Or(n.lead.adm.joiners)
	case n.role == roleCandidate:
		return n.cand.asked
	case n.watch.on:
		return n.watch.asked
	}
	return Bitmap{}
}

func (n *Node) order(in Input) {
	switch in.Order {
	case OrderLeave:
		if n.leaving && n.role == roleLeader { // the host says so in each step, and others who leave are to say so first
			break
		}
		n.handOverAt = n.now
		n.leave()
	case OrderJoin:
		n.leaving, n.stays = false, n.reg.Instance
		if n.role == roleLeft {
			n.role = roleAbsent
			n.becomeAbsent()
		}
	case OrderShutdown:
		n.shutdown()
	case OrderReadmit:
		n.readmit(in.Name)
	case OrderRecover:
		n.recover()
	case OrderResign:
		n.resign()
	case OrderAbandon:
		n.found.abandoned = max(n.found.abandoned, in.Abandon)
		n.record.voidVotes(n.member, func(v *FoundVote) bool { return v.Instance <= in.Abandon })
	}
}

// receive handles a message from another daemon.
func (n *Node) receive(m *Message) {
	here := m.Level == n.cfg.Level || m.Kind == MessageVirtual || m.Kind == MessageOrdered // any group's, for the root
	if m.Cluster != n.cfg.Cluster || !here || m.From.Name == n.cfg.Self.Name && !n.fromSelf(m) {
		return
	}
	switch m.Kind {
	case MessageJoin:
		n.found.heardHolder(m)
		n.joinAsked(m)
	case MessageAnswer:
		n.joinAnswered(m)
	case MessageRoster:
		n.rosterArrived(m)
	case MessageHeld:
		n.rosterHeld(m)
	case MessageFetch:
		n.fetched(m)
	case MessageLeave:
		n.goodbye(m)
	case MessageAsk:
		n.found.tellState(n.member, m)
	case MessageState:
		n.foundState(m)
	case MessagePropose:
		n.foundProposed(m)
	case MessageVote:
		n.foundVoted(m)
	case MessageShutdown:
		n.leaveClosed(m.Instance)
	case MessageDecree:
		n.decreed(m)
	case MessageReadmit:
		n.gone.readmitted(n.member, m.Name)
	case MessageVirtual:
		if n.role == roleLeader && m.Instance == n.reg.Instance {
			n.lead.takeOrder(n.member, m.From, m.Version, m.Epoch, m.Order)
		}
	case MessageOrdered:
		if m.Answer.Status == AnswerRedirect {
			n.orderRedirected(m.Version, m.Answer.Leader)
		} else {
			n.given.answered(m.Version, m.Answer.Why, m.Epoch)
		}
	case MessageInvite:
		n.join.invited = true
		n.join.hint(n.member, m.From.RPC)
	}
}

// fromSelf reports whether a message from this very host is one that its nodes send each other.
func (n *Node) fromSelf(m *Message) bool {
	switch m.Kind {
	case MessageDecree, MessageAnswer, MessageVirtual, MessageOrdered:
		return true
	case MessageJoin, MessageRoster, MessageHeld, MessageFetch, MessageLeave, MessageInvite:
		return n.cfg.Level > 0
	}
	return false
}

// settleRole brings the role in line with what the register became since the last step.
func (n *Node) settleRole() {
	switch n.reg.State {
	case RegisterVacant:
		if n.role != roleLeft && n.role != roleAbsent {
			n.becomeAbsent()
		}
	case RegisterOut:
		if n.role == roleAbsent {
			n.role = roleFollower
		}
		n.record.decided(n.member, n.reg.Committed.Seq, n.reg.Committed.Members, n.rosterFor(&n.reg.Committed))
		n.removed("the group's view no longer names this node")
	default:
		if n.role == roleAbsent {
			n.adopt()
		}
		if n.wake&WakeInstance != 0 {
			n.removed("a later instance of the cluster was heard")
		}
	}
}

// adopt goes on with the register that an earlier daemon of this node left behind. If that
// daemon led, nobody else has to be disturbed: it asks itself for a hand-over.
func (n *Node) adopt() {
	if n.founder() && n.record.Closed && n.record.Instance == n.reg.Instance {
		n.vacate() // as the daemon before was about to, when its record was on disk
		return
	}
	n.role = roleFollower
	n.since = n.now
	own := n.reg.BeatBallot != 0 && n.reg.Leader() == n.reg.Slot && n.reg.Promised == n.reg.BeatBallot
	if own && n.reg.State == RegisterMember && n.acceptedRoster() != nil {
		n.stand(n.reg.Promised, "its daemon was started anew")
	}
}

// absent asks to be let in. A founder founds the cluster when nobody is there.
func (n *Node) absent() {
	if n.reg.Incarnation == 0 { // the plane has yet to draw one
		n.wakeAt(n.now)
		return
	}
	if n.join.mayAsk(n.member) {
		n.join.askToJoin(n.member, false)
	}
	n.tryFounding()
}

func (n *Node) follow() {
	if n.leaving {
		n.join.sayGoodbye(n.member)
	}
	if n.reg.State == RegisterJoining {
		if n.place.Votes() && n.lostLeader() { // nobody is left to let it in, be it the founder that is to begin again
			n.tryFounding()
		}
		if n.role == roleFollower {
			n.keepJoining()
		}
		return
	}
	if n.wake&WakeRoster != 0 {
		n.join.fetch(n.member, 0)
	}
	if n.surrendered() {
		n.tryFounding()
		n.keepJoining()
		return
	}
	if n.wake&WakeHandOver != 0 && !n.leaving && n.acceptedRoster() != nil {
		n.stand(n.reg.Promised, "the leader handed over")
		return
	}
	if !n.place.Votes() { // it has no say in who leads
		n.keepJoining()
		return
	}
	n.passClaimsOn()
	if n.succeedLeader() {
		return
	}
	if n.lostLeader() {
		n.tryFounding()
		if n.role == roleLeader {
			return
		}
	}
	silent := n.now.Since(n.reg.BeatAt)
	i := n.reg.Interval()
	if n.reg.BeatAt == 0 || silent < n.reg.SilentAfter() {
		if n.watch.on {
			n.watch = watch{}
		}
		n.keepJoining()
		return
	}
	n.watch.deputize(n.member, i)
	if n.mayStandAt(n.reg.BeatAt.Add(n.reg.Calm() + i/8 + time.Duration(n.rank())*i)) {
		n.stand(0, fmt.Sprintf("no beat of %s for %.1f intervals", n.nameOf(n.reg.Leader()), float64(silent)/float64(i)))
		return
	}
	n.keepJoining()
}

func (n *Node) campaign() {
	c := &n.cand
	t := n.tally
	if n.lostLeader() {
		if n.tryFounding(); n.role != roleCandidate {
			return
		}
	}
	switch {
	case t == nil || t.Ballot != c.ballot || t.Preparing == 0:
		// The command that starts the collection was given in this very step, or failed.
		if !n.now.Before(c.next) {
			n.standDown()
			return
		}
		n.wakeAt(c.next)
		return
	case n.reg.Promised > c.ballot:
		n.standDown()
		return
	case t.Outbid > c.ballot:
		c.refused++
		n.standDown()
		return
	case n.reg.BeatAt > c.began && (c.prior == 0 || c.prepares > 4):
		// somebody leads after all; the first prepares may cross beats of the leader that handed over
		n.standDown()
		return
	}
	if n.leftBehind() {
		n.removed("the others decided on a view without this node")
		return
	}
	a, known := n.cand.highest(n.member)
	c.asked = Voters(n.cfg.Level, c.asked.Or(a.New).Or(a.Old))
	promises := n.cand.promisesFor(n.member, &a)
	if promises != t.Promises && a.Roster != c.roster {
		n.standWith(a.Roster, c.prior, c.why)
		return
	}
	if n.decides(promises, a.New) && (known && !n.founded() || n.decides(promises, a.Old)) {
		from := c.began
		if !n.accusedSilent(c.accused).Empty() { // time for the accused to answer
			from = c.began.Add(n.reg.Interval() / 4)
		}
		if !known && c.revivesRemoval(&a) {
			from = c.began.Add(n.reg.Calm())
		}
		if !n.now.Before(from) {
			n.elect(a, known)
			return
		}
		n.wakeAt(from)
	}
	if n.recovers() {
		return
	}
	leaderless := n.now.Since(max(n.reg.BeatAt, n.since)) // candidates may outbid each other for ever
	if !c.lost && (c.prepares > hurried || leaderless > 3*n.reg.Calm()) {
		c.lost = true
		n.event(Event{Kind: EventLost, Ballot: c.ballot, Why: "no leader, and no quorum answers"})
	}
	if !n.now.Before(c.next) {
		c.ask(n.member, c.asked.Minus(t.Promises))
	}
	n.wakeAt(c.next)
	n.keepJoining()
}

// leadGroup judges the rounds so far and orders what beats say from now on. The rounds
// themselves are the tally's (Tally.Beat).
func (n *Node) leadGroup() {
	l, t := &n.lead, n.tally
	switch {
	case n.reg.Promised > l.ballot:
		n.depose("another candidate was promised")
		return
	case t.Ballot == l.ballot && t.Away != 0:
		n.depose("its daemon did not respond in time, so its kernel asked other nodes to lead")
		return
	case l.order: // elected, or founded, by this very step
		return
	case t.Ballot != l.ballot || t.Preparing != 0 || t.Seq != l.view.Seq:
		l.withdrawProposal(n.member)
		if t.Ballot != l.ballot || t.Preparing != 0 {
			l.proposeRemovals(n.member)
			return
		}
	}
	l.silent, l.stale = Bitmap{}, Bitmap{}
	if knowing := n.acceptors(&l.view, t.Votes); !l.view.New.Has(n.reg.Slot) && !knowing.Empty() {
		n.handOver(knowing, "the next view is without it")
		return
	}
	if t.Outbid > l.ballot && n.answerOutbid() {
		return
	}
	if !l.decided && t.Quorate != 0 && t.Seq == l.view.Seq {
		l.decide(n.member)
		l.admitted()
		l.confirmDrawn(n.member)
	}
	l.trackAbsences(n.member)
	if sweep := l.detectFailures(n.member); !n.keepsQuorum(&sweep) {
		return
	}
	if n.leaving && l.decided && !n.now.Before(n.handOverAt) {
		n.leave()
		if n.role != roleLeader {
			return
		}
	}
	if heirs := l.otherVoters(n.member).Minus(t.Doubtful).Minus(l.suspects); l.ownLinkFailing(n.member) && !heirs.Empty() {
		n.blamedAt = n.now
		n.handOver(heirs, "most do not answer it directly")
		return
	}
	if l.yieldsLead(n.member) {
		n.yieldedAt = n.now
		n.handOver(l.successors, "it should lead rather")
		return
	}
	if t.Beating == 0 {
		l.order, l.atOnce = true, true
	}
	l.order = l.order || l.signingKey(n.member) != t.Key || l.patience(n.member) != t.Patience
	l.tellsEpoch(n.member)
	l.proposeRemovals(n.member)
	l.admitJoiners(n.member)
	l.proposeContents(n.member)
	l.announce(n.member)
	if !l.settled(n.member) {
		n.wakeAt(n.lead.nextRoundOver(n.member))
	}
}

// answerOutbid reacts to somebody who promised a higher ballot. While a quorum is loyal that was
// a straggler, and the leader overtakes it by handing over to itself; otherwise another
// leader is on the way. It reports whether the step ends here.
func (n *Node) answerOutbid() bool {
	l, t := &n.lead, n.tally
	loyal, strayed := Bitmap{}, false
	for s := l.view.New.First(); s < Slots; s = l.view.New.Next(s + 1) {
		h := &t.Heard[s]
		if h.Aligned(h.Answered, t.Round)&1 != 0 && h.Strayed == 0 {
			loyal.Set(s)
		}
		strayed = strayed || h.Strayed != 0
	}
	if !strayed {
		return false
	}
	if !n.decides(loyal, l.view.New) || !n.decides(loyal, l.view.Old) {
		if n.now.Since(t.SentTime(t.Round)) < rules.MissedAfter(n.cfg.Interval) {
			return false // its echoes are still on the way
		}
		n.depose(fmt.Sprintf("ballot %s was promised by others", t.Outbid))
		return true
	}
	n.stand(l.ballot, "others promised a higher ballot, and a quorum follows this one")
	return true
}

// keepsQuorum gives the lead up when no quorum answered for k rounds: whoever can be reached by
// one will be elected. It reports whether the node still leads.
func (n *Node) keepsQuorum(s *rules.Sweep) bool {
	l := &n.lead
	// the first members are still setting up
	if l.view.Seq == l.began && !l.decided && n.now.Since(n.since) > admitGiveUp {
		n.removed("the members of its first view did not answer in time")
		return false
	}
	if !s.Lost {
		return true
	}
	if l.decided && !n.decides(l.view.New, l.view.Old) { // others left: nobody has a quorum until founders wrote that down
		return true
	}
	n.event(Event{Kind: EventLost, Ballot: l.ballot, Why: fmt.Sprintf("no quorum answered for %d rounds", n.tally.WithoutQuorum(s))})
	n.depose("no quorum answers")
	return false
}

// handOver stops beating and asks the first successor that is well to stand for election.
func (n *Node) handOver(others Bitmap, why string) {
	to := n.lead.awake(n.member, others)
	if to.Empty() {
		to = others
	}
	n.depose(fmt.Sprintf("handed over to %s: %s", n.nameOf(n.lead.askToLead(n.member, to)), why))
}

// resign is for a leader whose daemon is about to stop: it asks another member to lead, if one is well. Its kernel
// would beat on, but whoever asks to be let in would wait until that gives the lead up. It does beat on until it
// promises the successor. So the group keeps its leader where the successor's daemon stops as well, as all do in an
// upgrade. And the lead moves only once then: leases would end if it moved on before they are extended.
func (n *Node) resign() {
	if n.role != roleLeader || n.now.Since(n.lead.elected) < n.reg.Calm() {
		return
	}
	if well := n.lead.awake(n.member, n.lead.otherVoters(n.member).Minus(n.tally.Doubtful).Minus(n.lead.suspects)); !well.Empty() {
		n.lead.askToLead(n.member, well)
	}
}

// depose stops leading; the register goes on as a member's.
func (n *Node) depose(why string) {
	n.event(Event{Kind: EventDeposed, Ballot: n.lead.ballot, Why: why})
	n.lead = leadership{}
	n.role = roleFollower
	n.stopAsking()
	n.watch = watch{}
	if n.reg.BeatAt != 0 {
		n.wakeAt(n.reg.BeatAt.Add(n.reg.Calm()))
	}
}

// removed gives the register up; what was learnt with it is worthless to the group.
func (n *Node) removed(why string) {
	if n.role == roleAbsent || n.role == roleLeft {
		return
	}
	n.event(Event{Kind: EventRemoved, From: n.reg.Committed.Seq, Why: why})
	n.vacate()
}

func (n *Node) vacate() {
	n.stopAsking()
	n.out.RecordFirst = true // it should know the last members when it comes back
	n.command(Command{Kind: CommandVacate})
	n.becomeAbsent()
}

func (n *Node) becomeAbsent() {
	n.lead, n.cand, n.watch = leadership{}, candidacy{}, watch{}
	n.current, n.claims = nil, nil
	if n.branch != nil {
		n.branch.forget()
	}
	n.since, n.join = n.now, joining{hints: n.join.hints, invited: n.join.invited}
	n.found.heardAt = n.now
	n.role = roleAbsent
	if n.leaving {
		n.role, n.leaving = roleLeft, false
		n.found.giveUpProposal(n.member)
		n.event(Event{Kind: EventLeft})
	}
	n.wakeAt(n.now)
}

// leave is the operator's order to go: members say goodbye, a leader hands over first, and
// the last member ends the group.
func (n *Node) leave() {
	switch {
	case n.role == roleAbsent:
		n.role = roleLeft
		n.found.giveUpProposal(n.member)
		n.event(Event{Kind: EventLeft})
		return
	case n.role == roleLeft:
		return
	}
	n.leaving = true
	if n.role != roleLeader {
		return
	}
	l := &n.lead
	others := Voters(n.cfg.Level, l.view.New)
	others.Clear(n.reg.Slot)
	switch {
	case others.Empty() && n.tally.Round < l.tell && !l.parted.Empty():
		// nobody else is left to tell those that they are out
		return
	case others.Empty() && n.othersBelow():
		return // until one of them has a seat
	case others.Empty():
		n.leaveClosed(n.reg.Instance)
		return
	}
	if stay := others.Minus(l.goodbyes); !stay.Empty() { // else those go first
		n.handOver(stay, "it leaves")
	}
}

// othersBelow reports whether groups below have other members than this leader.
func (n *Node) othersBelow() bool {
	if n.branch == nil {
		return false
	}
	groups := n.lead.view.New
	for s := groups.First(); s < FirstSeat; s = groups.Next(s + 1) {
		if g := n.branch.at(s); g != nil {
			for m := range g.All() {
				if m.Name != n.cfg.Self.Name {
					return true
				}
			}
		}
	}
	return false
}

// shutdown ends the instance on every node this one knows.
func (n *Node) shutdown() {
	if n.reg.State == RegisterVacant || len(n.rosters) == 0 {
		return
	}
	for i := range n.rosters[0].Seats {
		n.sendMessage(n.rosters[0].Seats[i].RPC, Message{Kind: MessageShutdown, Instance: n.reg.Instance})
	}
	n.leaveClosed(n.reg.Instance)
}

// leaveClosed leaves an instance that is over.
func (n *Node) leaveClosed(instance uint32) {
	if instance != n.reg.Instance || n.reg.State == RegisterVacant {
		return
	}
	if instance == n.stays {
		n.removed("the instance was ended, and this node was told to join again")
		return
	}
	if len(n.cfg.Founders) > 0 {
		if n.record.Instance != instance { // it never heard who votes there
			n.record.Instance, n.record.Epoch, n.record.Voters, n.record.Joiners = instance, 0, nil, nil
		}
		n.record.Closed = true
		n.record.write(n.member)
	}
	n.leaving = true
	n.vacate()
}

func (n *Node) stopAsking() {
	if n.place.Votes() {
		n.command(Command{Kind: CommandAsk})
	}
}
