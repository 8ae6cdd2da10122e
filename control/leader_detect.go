package control

import (
	"fmt"
	"math/bits"
	"slices"
	"strings"
	"time"

	"rollcall/control/rules"
	"rollcall/view"
)

// detectFailures judges the members by the rounds so far (Tally.Sweep) and by what was seen of them
// before this node led.
func (l *leadership) detectFailures(n *member) rules.Sweep {
	t := n.tally
	k := n.cfg.Rounds
	sweep := t.Sweep(n.now, n.cfg.Level, n.reg.Slot)
	l.accusing, l.cutOff = sweep.Accusing, t.WithoutQuorum(&sweep) > 0
	l.judgeOwnLink(n)
	if n.states == nil {
		n.states = new([Slots]view.State)
	}
	before, silent := l.suspects, Bitmap{}
	l.suspects = Bitmap{}
	others := l.view.New
	others.Clear(n.reg.Slot)
	unwitnessed := n.lacksWitness && others.Len() == 1 // see witnessCheck
	for s := others.First(); s < Slots; s = others.Next(s + 1) {
		missed := l.missed(n, s)
		h := &t.Heard[s]
		n.states[s] = view.Alive
		if h.Answered != 0 && h.AgentAgeMS > uint32(staleAfter/time.Millisecond) {
			n.states[s] = view.Stale
		}
		if t.Frozen.Has(s) {
			n.states[s] = view.Frozen
		}
		if missed >= rules.SuspectAt(n.cfg.Level, k) {
			l.suspects.Set(s)
			n.states[s] = view.Suspect
		}
		if missed < k {
			continue
		}
		if unwitnessed {
			continue
		}
		silent.Set(s)
		if !l.settingUp(n, s) && !l.rebooted.Has(s) {
			if first := l.firstMissed(n, s); first != 0 && (l.firstMissedAt == 0 || first.Before(l.firstMissedAt)) {
				l.firstMissedAt = first
			}
			l.giveUp(n, s, fmt.Sprintf("%d rounds unanswered", missed))
		}
	}
	l.releaseRetired(n)
	l.withhold(n)
	n.states[n.reg.Slot] = view.Alive
	l.keepFailed(silent) // an answer to an earlier round counts, however late, until the next view is proposed
	if l.suspects.Minus(before) != (Bitmap{}) {
		n.event(Event{Kind: EventSuspect, From: l.view.Seq, Ballot: l.ballot, Removed: n.names(l.suspects)})
	}
	return sweep
}

// missed counts the rounds that accuse a member, and the probes that it missed before.
func (l *leadership) missed(n *member, slot uint16) int {
	if l.heardFrom(n, slot) {
		l.missedBefore[slot] = 0
	}
	rounds := l.accusing
	if s, ok := l.tenures[slot]; ok {
		rounds &= rules.LastRounds(n.tally.Round - s.round)
	}
	return n.tally.Missed(slot, rounds) + int(l.missedBefore[slot])
}

// judgeFormerLeader counts the probes that members missed before the election as rounds missed, so that what failed
// at the former leader's side goes in one view. The former leader is out of the first view if it answered neither
// probe nor prepare; where there were too few probes for that, rounds make up for them.
func (l *leadership) judgeFormerLeader(n *member, c *candidacy) {
	w := &c.seen
	if !w.on || c.prior != 0 {
		return
	}
	l.former = w.leader
	age := w.sinceQuorumAnswered(n)
	if age >= n.reg.Calm() { // The probes date from before a stall.
		return
	}
	for s := w.asked.First(); s < Slots; s = w.asked.Next(s + 1) {
		answered := n.tally.Heard[s].EchoAt != 0
		if s == n.reg.Slot || !l.view.New.Has(s) || answered {
			continue
		}
		// One round at least has to be missed under this leader.
		l.missedBefore[s] = uint8(min(w.unanswered(n, s), n.cfg.Rounds-1))
		if s != w.leader && int(l.missedBefore[s]) >= rules.SuspectAfter(n.cfg.Rounds) {
			l.suspects.Set(s)
		}
	}
	missed := int(l.missedBefore[w.leader])
	switch lacking := rules.SuspectAfter(n.cfg.Rounds) - missed; {
	case lacking <= 0 && age >= 2*n.reg.Interval(): // The election was held up, and the former leader may be back.
		l.missedBefore[w.leader] = uint8(n.cfg.Rounds - 1)
	case lacking <= 0:
		l.missedBefore[w.leader] = uint8(n.cfg.Rounds)
		l.giveUp(n, w.leader, "no answer to probes and prepare")
		l.firstMissedAt = n.reg.BeatAt.Add(n.reg.Interval())
	case missed > 0 && n.tally.Heard[w.leader].AnswerAt <= w.since: // this daemon woke late
		l.missedBefore[w.leader] = uint8(n.cfg.Rounds - lacking)
	}
}

// failAccused has the accused fail that did not answer. Nobody else is removed for k+1 intervals after a hand-over
// (lease rule 5); their leases had ended before the last beat left.
func (l *leadership) failAccused(n *member, accused Bitmap) {
	if !n.now.Before(n.reg.BeatAt.Add(n.reg.Calm())) {
		return
	}
	l.accused = n.accusedSilent(accused).And(l.view.New)
	for s := l.accused.First(); s < Slots; s = l.accused.Next(s + 1) {
		l.missedBefore[s] = uint8(n.cfg.Rounds)
		l.suspects.Set(s)
		l.giveUp(n, s, "given up by the last beat of the leader before")
	}
}

// settingUp reports whether a member of a life's first view may still be taking the roster and joining its
// register: it voted by message, and its host was never heard since.
func (l *proposer) settingUp(n *member, slot uint16) bool {
	return l.newcomers.Has(slot) && l.began == l.view.Seq && !l.heardFrom(n, slot) && n.now.Since(l.elected) < admitGiveUp
}

// ownSlots are the slots that this host has in its group: above level 0 it may also lead a group below. Its answers
// to itself say nothing about others.
func (l *proposer) ownSlots(n *member) Bitmap {
	b := Of(n.reg.Slot)
	if n.cfg.Level > 0 {
		for i := range l.roster.Seats {
			if s := &l.roster.Seats[i]; s.Name == n.cfg.Self.Name {
				b.Set(s.Slot)
			}
		}
	}
	return b
}

// otherVoters are the voters of the view that this leader hears from outside.
func (l *proposer) otherVoters(n *member) Bitmap {
	return Voters(n.cfg.Level, l.view.New).Minus(l.ownSlots(n))
}

// heardFrom reports whether a member answered the prepare, a beat or, late, a probe.
func (l *proposer) heardFrom(n *member, slot uint16) bool {
	h := &n.tally.Heard[slot]
	return h.EchoAt != 0 || h.AnswerAt > l.elected
}

// firstMissed is when the first round left that a member missed since its last answer.
func (l *leadership) firstMissed(n *member, slot uint16) (at Time) {
	t := n.tally
	for b := range uint64(64) {
		if l.accusing>>b&1 == 1 && t.Missed(slot, 1<<b) == 1 {
			at = t.SentTime(t.Round - b)
		}
	}
	return at
}

// giveUp notes that a member is to be removed, and gives others that are in doubt half of k rounds to fail as well, or
// answer.
func (l *leadership) giveUp(n *member, slot uint16, why string) { l.fail(slot, why, l.lastWait(n)) }

// lastWait is the last round in which others may still answer, or fail as well.
func (l *proposer) lastWait(n *member) uint64 {
	return n.tally.Round + 1 + uint64(rules.SuspectAfter(n.cfg.Rounds))
}

// proposeRemovals proposes one view without all members that failed, once nobody else is in doubt or the wait for the
// others is over.
func (l *leadership) proposeRemovals(n *member) {
	t := n.tally
	withheld := l.withheldRemovable(n)
	out := withheld
	if !l.decided || l.failed.Or(l.goodbyes).Or(out).And(l.view.New).Empty() {
		return
	}
	doubtful := l.suspects.And(l.view.New).Minus(l.failed)
	if !l.failed.Minus(l.rebooted).Empty() && !doubtful.Empty() && t.Round+1 < l.removeBy {
		return
	}
	unsure := l.ownLinkInDoubt(n)
	gone := l.failed.Or(l.goodbyes).And(l.view.New)
	for s := gone.First(); s < Slots; s = gone.Next(s + 1) {
		if l.hasSuccessor(s) {
			continue
		}
		if l.rebooted.Has(s) || l.goodbyes.Has(s) && !l.withheld.from.Has(s) || l.memberLeaseEnded(n, s) && !l.keepsSlot(n, s) && !l.cutOff && !unsure {
			out.Set(s)
		}
	}
	able := l.view.New.Minus(l.suspects).Minus(l.failed) // those who leave by their own will still vote
	if out.And(l.failed).Empty() {
		able = l.answering(n, able) // they can wait
	}
	if l.awaitsFounders(n, able.Minus(out)) { // voters that are well stay until then, and keep nobody in who is not
		out = out.Minus(Voters(n.cfg.Level, out).Minus(l.failed))
	}
	left := l.view.New.Minus(out)
	if out.Empty() || !n.decides(able.And(left), left) || !n.decides(able, l.view.New) {
		return
	}
	e, displaced := Event{Missed: l.firstMissedAt}, l.displaced()
	for s := out.First(); s < Slots; s = out.Next(s + 1) {
		why := l.reasons[s]
		switch {
		case l.goodbyes.Has(s) && n.cfg.Level > 0 && s < FirstSeat:
			why = "no longer leads its group"
		case l.goodbyes.Has(s):
			why = "said goodbye"
		case l.surplus.Has(s) && !l.failed.Has(s):
			why = "another of its group has a seat"
		case !l.failed.Has(s) && displaced.Has(s):
			why = "a later generation of its group asks for its slot"
		case !l.failed.Has(s):
			why = "daemon silent beyond its grace"
		}
		e.Evidence = append(e.Evidence, l.evidence(n, s, why))
	}
	e.Why = reasonsOf(e.Evidence)
	l.silent = out.Minus(l.rebooted).Minus(l.goodbyes).Minus(withheld)
	// the others go though their daemons live
	l.stale = out.And(withheld).And(l.daemonsSilentFor(n, n.cfg.AgentGrace))
	if n.branch != nil && out.First() < FirstSeat {
		n.branch.makeDo(left, l.roster)
	}
	l.propose(n, left, l.roster, e)
}

// reasonsOf lists the distinct reasons for the removals of one view.
func reasonsOf(evidence []Evidence) string {
	var reasons []string
	for i := range evidence {
		if why := evidence[i].Why; !slices.Contains(reasons, why) {
			reasons = append(reasons, why)
		}
	}
	return strings.Join(reasons, ", ")
}

// answering are those that are surely there to vote. One that crashed a moment ago and is in no doubt yet would be
// counted on for ever, if another left meanwhile and too few were left without the two.
func (l *leadership) answering(n *member, b Bitmap) Bitmap {
	for s := b.First(); s < Slots; s = b.Next(s + 1) {
		if s != n.reg.Slot && !l.heardLately(n, s) {
			b.Clear(s)
		}
	}
	return b
}

// evidence is what the leader heard of a member that it removes.
func (l *leadership) evidence(n *member, slot uint16, why string) Evidence {
	t, h := n.tally, &n.tally.Heard[slot]
	e := Evidence{
		Name: n.nameOf(slot), Slot: slot, LastEcho: h.EchoAt, Missed: l.missed(n, slot), Left: l.goodbyes.Has(slot), Why: why,
		Round: t.Round, Answered: h.Round, Relayed: t.Relayed.Has(slot),
	}
	if seat := l.roster.At(slot); seat != nil && min(len(seat.Rails), len(n.cfg.Self.Rails)) > 1 {
		e.Rails = h.Rails
	}
	if t.Doubtful.Has(slot) {
		e.Through = n.names(t.AsksThrough())
	}
	return e
}

// memberLeaseEnded reports whether a member's lease has surely ended. That of one who was given up had when
// the leader before said so, and nobody extended it since.
func (l *leadership) memberLeaseEnded(n *member, slot uint16) bool {
	return l.accused.Has(slot) && !l.heardFrom(n, slot) || l.leaseEnded(n, n.tally.Heard[slot].EchoAt)
}

func (l *proposer) leaseEnded(n *member, at Time) bool {
	return rules.LeaseEnded(n.now, l.calmUntil, at, n.leaseLength())
}

// trouble is what a leader knows of the members that it may have to remove. Every round judges each of them anew
// (detectFailures):
//
//	      missed some rounds             missed k
//	well ───────────────────────▶ suspect ───────▶ failed ───▶ removed by the next view
//	  ◀──────────────────────────────┴───────────────┘
//	                    answered after all
//
// Two kinds of members fail by better evidence than missed rounds: those that were rebooted, whom no answer brings
// back, and those that the leader before accused when it gave the lead up. Whoever says goodbye is removed though it
// is well.
type trouble struct {
	suspects Bitmap // missed some rounds (rules.SuspectAt), those that failed so among them
	failed   Bitmap
	rebooted Bitmap // of the failed: their leases ended with their kernels
	accused  Bitmap // of the failed: their leases had ended under the leader before
	goodbyes Bitmap
	retired  Bitmap // slots of groups below whose holders said goodbye, and which are kept for the next leaders

	retiredAt     map[uint16]Time
	reasons       map[uint16]string // why each of the failed did
	firstMissedAt Time              // when the first round left that one of the failed missed
	removeBy      uint64            // the round by which they are removed, whoever is still in doubt; 0: nobody failed
	missedBefore  [Slots]uint8      // probes that members missed before this node led, until their first answer
}

// fail notes that a member is to be removed. Whoever else fails until a round, the last to wait for, goes with it.
func (t *trouble) fail(slot uint16, why string, removeBy uint64) {
	if t.failed.Set(slot); t.removeBy == 0 {
		t.removeBy = removeBy
	}
	if t.reasons == nil {
		t.reasons = map[uint16]string{}
	}
	t.reasons[slot] = why
}

// failRebooted notes that a member's kernel is no more.
func (t *trouble) failRebooted(slot uint16, removeBy uint64) {
	t.fail(slot, "rebooted", removeBy)
	t.rebooted.Set(slot)
}

// keepFailed has all others be well again, but for those that were rebooted.
func (t *trouble) keepFailed(silent Bitmap) {
	t.failed = t.failed.And(silent.Or(t.rebooted))
	t.settle()
}

// clear is for a member that was heard before it was removed.
func (t *trouble) clear(slot uint16) {
	t.missedBefore[slot] = 0
	t.failed.Clear(slot)
	t.suspects.Clear(slot)
}

// replace is for slots that are given to others: nothing that was known of who had them is true of these.
func (t *trouble) replace(slots Bitmap) {
	t.failed, t.rebooted, t.goodbyes = t.failed.Minus(slots), t.rebooted.Minus(slots), t.goodbyes.Minus(slots)
	t.retired = t.retired.Minus(slots)
}

// remain forgets those that the decided view is without.
func (t *trouble) remain(members Bitmap) {
	t.failed, t.rebooted = t.failed.And(members), t.rebooted.And(members)
	t.accused, t.goodbyes, t.retired = t.accused.And(members), t.goodbyes.And(members), t.retired.And(members)
	t.settle()
}

// settle ends the wait for others once nobody is to be removed.
func (t *trouble) settle() {
	if t.failed.Empty() {
		t.removeBy, t.firstMissedAt = 0, 0
	}
}

// any is every member that is not well, or leaves.
func (t *trouble) any() Bitmap { return t.suspects.Or(t.failed).Or(t.goodbyes).Or(t.retired) }

// headless are, of the slots of groups below, those whose holders may lead them no longer.
func (t *trouble) headless() Bitmap { return t.suspects.Or(t.retired) }

// ownLink is what a leader knows of its own way to the others. Where most of them do not answer it directly, they are
// as well as ever, and another should lead.
type ownLink struct {
	inDoubt    uint64 // bit i: in round judged-i most of the others were in doubt
	judged     uint64
	doubtful   Bitmap // those in doubt in the last round in which half of them were
	doubtfulIn uint64 // … that round
}

// judgeOwnLink notes in which rounds half of the others, and more, are in doubt: they missed rounds of late, or
// answered through some of them only. By chance they are not in every round, where this leader's own link loses most
// frames.
func (l *leadership) judgeOwnLink(n *member) {
	t := n.tally
	l.link.inDoubt <<= t.Round - l.link.judged
	l.link.judged = t.Round
	others := l.otherVoters(n)
	doubtful := others.And(t.Doubtful)
	if 2*doubtful.Len() > others.Len() {
		l.link.inDoubt |= 1
	}
	if 2*doubtful.Len() >= others.Len() {
		l.link.doubtful, l.link.doubtfulIn = doubtful, t.Round
	}
}

// roundsInDoubt counts those of the last 2(k-1) rounds in which most of the others were in doubt.
func (l *leadership) roundsInDoubt(n *member) int {
	return bits.OnesCount64(l.link.inDoubt & rules.LastRounds(uint64(2*(n.cfg.Rounds-1))))
}

// settleFor is how long a new leader waits before it takes its own link for broken.
const settleFor = time.Second

// ownLinkFailing reports whether it is this leader's own way to the others that is broken: in this round and in half
// of those of late most of them were in doubt. Of two nodes neither is better off. A new leader waits a while, and
// until it may remove silent members; and one that has the lead back keeps it. Otherwise, where all are as badly off,
// the lead would go round, and each leader would begin anew to wait for the next leaders of groups that have lost too
// many.
func (l *leadership) ownLinkFailing(n *member) bool {
	if n.blamedAt != 0 && n.now.Since(n.blamedAt) < yieldApart {
		return false
	}
	return l.link.inDoubt&1 == 1 && l.roundsInDoubt(n) >= n.cfg.Rounds-1 && l.otherVoters(n).Len() > 1 && l.decided &&
		n.now.Since(max(l.elected, l.calmUntil)) >= settleFor
}

// ownLinkInDoubt reports whether silent members may be well, and this leader's own link broken: half of the others
// were in doubt in one of the last k rounds, and not all of those have failed. Soon it hands over, or they answer, or
// they fail too.
func (l *leadership) ownLinkInDoubt(n *member) bool {
	return n.tally.Round-l.link.doubtfulIn < uint64(n.cfg.Rounds) && !l.otherVoters(n).And(l.link.doubtful).Minus(l.failed).Empty()
}

// staleAfter is for how long a daemon may be silent that is not asleep. Daemons of earlier versions never say that they
// are, and show each second that they live.
const staleAfter = 3 * time.Second

// daemonsSilentFor are members whose daemons left no stamp for longer than age, by the last answers of their kernels.
// Only the stamp counts, not whether the process lives: one that ended has the grace to be started again.
func (l *leadership) daemonsSilentFor(n *member, age time.Duration) (b Bitmap) {
	for s := l.view.New.First(); s < Slots; s = l.view.New.Next(s + 1) {
		m := &n.tally.Members[s]
		if n.tally.Heard[s].Answered != 0 && time.Duration(m.AgentAgeMS)*time.Millisecond > age {
			b.Set(s)
		}
	}
	return b
}

// graceLeft is when the next daemon may have been silent for longer than its grace.
func (l *leadership) graceLeft(n *member) time.Duration {
	oldest, grace := time.Duration(0), n.cfg.AgentGrace
	for s := l.view.New.First(); s < Slots; s = l.view.New.Next(s + 1) {
		if age := time.Duration(n.tally.Members[s].AgentAgeMS) * time.Millisecond; n.tally.Heard[s].Answered != 0 && age <= grace {
			oldest = max(oldest, age)
		}
	}
	return grace - oldest + 2*n.cfg.Interval // and its kernel has said so
}

// withholding is how a leader removes members whose kernels go on answering: their daemons were silent beyond the
// grace (on_stale = "remove") or, above level 0, they lead their groups no longer, or in an earlier generation, or
// another one has the seat of their group. Every echo that counts as heard extends a lease. So the leader first stops
// counting theirs; their leases end within L of the last that counted (lease rule 3), and then it removes them. A
// daemon that comes back before that is heard again.
type withholding struct {
	from  Bitmap
	since map[uint16]Time // when the tally was first seen to withhold; zero: it was not
}

// withhold orders whose echoes extend no lease, and notes whose do not.
func (l *leadership) withhold(n *member) {
	w := &l.withheld
	silent := l.leadersLeaving(n).Or(l.hostsLeaving(n)).Or(l.displaced()).Or(l.surplusSeats(n))
	if n.cfg.RemoveStale {
		silent = silent.Or(l.daemonsSilentFor(n, n.cfg.AgentGrace))
		n.wakeAt(n.now.Add(l.graceLeft(n)))
	}
	silent.Clear(n.reg.Slot)
	if w.since == nil && !silent.Empty() {
		w.since = map[uint16]Time{}
	}
	for s := silent.First(); s < Slots; s = silent.Next(s + 1) {
		switch {
		case !w.from.Has(s) || !n.tally.Withheld.Has(s):
			w.since[s] = 0
		case w.since[s] == 0:
			w.since[s] = n.now
		}
	}
	unvouched := l.unvouched(n)
	if !unvouched.Empty() {
		n.wakeAt(n.now.Add(n.cfg.Interval))
	}
	l.order = l.order || silent.Or(unvouched) != n.tally.Withheld
	w.from = silent
}

// leadersLeaving are the slots of groups below whose leaders said goodbye. They gave up their own leases, but those
// of their groups' members depend on the slot's. A slot that a successor asked for passes on to it.
func (l *leadership) leadersLeaving(n *member) (b Bitmap) {
	if n.cfg.Level > 0 {
		b = l.goodbyes.And(l.view.New)
		for s := b.First(); s < Slots; s = b.Next(s + 1) {
			if s >= FirstSeat || l.hasSuccessor(s) {
				b.Clear(s)
			}
		}
	}
	return b
}

// withheldRemovable are members that may be removed though their kernels answer: all from whom leases are withheld,
// together, once the last of these leases has surely ended.
func (l *leadership) withheldRemovable(n *member) Bitmap {
	w := &l.withheld
	for s := w.from.First(); s < Slots; s = w.from.Next(s + 1) {
		if w.since[s] == 0 || !l.leaseEnded(n, w.since[s]) {
			return Bitmap{}
		}
	}
	return w.from.And(l.view.New)
}
