package leader

import (
	"fmt"
	"math/bits"
	"slices"
	"strings"
	"time"

	"rollcall/control/internal/consensus"
	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// DetectFailures judges every member by the heartbeat rounds so far (Tally.Sweep), and by the probes that it missed
// before this node led.
func (l *Leader) DetectFailures(n *member.State) rules.Sweep {
	t := n.Tally
	k := n.Cfg.Rounds
	sweep := t.Sweep(n.Now, n.Cfg.Level, n.Reg.Slot)
	l.accusing, l.cutOff = sweep.Accusing, t.WithoutQuorum(&sweep) > 0
	l.judgeOwnLink(n)
	if n.MemberStates == nil {
		n.MemberStates = new([rules.Slots]view.State)
	}
	before, silent := l.Failures.Suspects, rules.Bitmap{}
	l.Failures.Suspects = rules.Bitmap{}
	others := l.Proposer.View.New
	others.Clear(n.Reg.Slot)
	unwitnessed := n.LacksWitness && others.Len() == 1 // see witnessCheck
	for s := others.First(); s < rules.Slots; s = others.Next(s + 1) {
		missed := l.missed(n, s)
		h := &t.Heard[s]
		n.MemberStates[s] = view.Alive
		if h.Answered != 0 && h.AgentAgeMS > uint32(staleAfter/time.Millisecond) {
			n.MemberStates[s] = view.Stale
		}
		if t.Frozen.Has(s) {
			n.MemberStates[s] = view.Frozen
		}
		if missed >= rules.SuspectAt(n.Cfg.Level, k) {
			l.Failures.Suspects.Set(s)
			n.MemberStates[s] = view.Suspect
		}
		if missed < k {
			continue
		}
		if unwitnessed {
			continue
		}
		silent.Set(s)
		if !l.Proposer.IsStarting(n, s) && !l.Failures.Rebooted.Has(s) {
			if first := l.firstMissed(n, s); first != 0 && (l.Failures.FirstMissedAt == 0 || first.Before(l.Failures.FirstMissedAt)) {
				l.Failures.FirstMissedAt = first
			}
			l.giveUp(n, s, fmt.Sprintf("%d rounds unanswered", missed))
		}
	}
	l.releaseRetired(n)
	l.withhold(n)
	n.MemberStates[n.Reg.Slot] = view.Alive
	l.Failures.KeepFailed(silent) // an answer to an earlier round counts, however late, until the next view is proposed
	if l.Failures.Suspects.Minus(before) != (rules.Bitmap{}) {
		n.Emit(protocol.Event{Kind: protocol.EventSuspect, From: l.Proposer.View.Seq, Ballot: l.Proposer.Ballot, Removed: n.NamesOf(l.Failures.Suspects)})
	}
	return sweep
}

// missed counts the rounds that accuse a member, and the probes that it missed before.
func (l *Leader) missed(n *member.State, slot uint16) int {
	if l.Proposer.HasHeardFrom(n, slot) {
		l.Failures.MissedBefore[slot] = 0
	}
	rounds := l.accusing
	if s, ok := l.Proposer.Tenures[slot]; ok {
		rounds &= rules.LastRounds(n.Tally.Round - s.Round)
	}
	return n.Tally.Missed(slot, rounds) + int(l.Failures.MissedBefore[slot])
}

// CountEarlierProbes counts the probes that members missed before the election as missed rounds, so that one view
// removes all nodes that failed with the previous leader. That leader is declared failed immediately if it missed
// enough probes and the prepare.
func (l *Leader) CountEarlierProbes(n *member.State, c *consensus.Candidate) {
	w := &c.Observed
	if !w.Active || c.Prior != 0 {
		return
	}
	l.Proposer.FormerLeader = w.Leader
	age := w.SinceQuorumAnswered(n)
	if age >= n.Reg.Calm() { // The probes date from before a stall.
		return
	}
	for s := w.Probed.First(); s < rules.Slots; s = w.Probed.Next(s + 1) {
		answered := n.Tally.Heard[s].EchoAt != 0
		if s == n.Reg.Slot || !l.Proposer.View.New.Has(s) || answered {
			continue
		}
		// One round at least has to be missed under this leader.
		l.Failures.MissedBefore[s] = uint8(min(w.Unanswered(n, s), n.Cfg.Rounds-1))
		if s != w.Leader && int(l.Failures.MissedBefore[s]) >= rules.SuspectAfter(n.Cfg.Rounds) {
			l.Failures.Suspects.Set(s)
		}
	}
	missed := int(l.Failures.MissedBefore[w.Leader])
	switch lacking := rules.SuspectAfter(n.Cfg.Rounds) - missed; {
	case lacking <= 0 && age >= 2*n.Reg.Interval(): // The election was held up, and the former leader may be back.
		l.Failures.MissedBefore[w.Leader] = uint8(n.Cfg.Rounds - 1)
	case lacking <= 0:
		l.Failures.MissedBefore[w.Leader] = uint8(n.Cfg.Rounds)
		l.giveUp(n, w.Leader, "no answer to probes and prepare")
		l.Failures.FirstMissedAt = n.Reg.BeatAt.Add(n.Reg.Interval())
	case missed > 0 && n.Tally.Heard[w.Leader].AnswerAt <= w.Since: // this daemon woke late
		l.Failures.MissedBefore[w.Leader] = uint8(n.Cfg.Rounds - lacking)
	}
}

// FailAccused declares failed the members that the previous leader accused and that have not answered since. Their
// leases ended before that leader's last heartbeat, so they are exempt from the wait after a leadership transfer
// (lease rule 5).
func (l *Leader) FailAccused(n *member.State, accused rules.Bitmap) {
	if !n.Now.Before(n.Reg.BeatAt.Add(n.Reg.Calm())) {
		return
	}
	l.Failures.Accused = n.SilentAmong(accused).And(l.Proposer.View.New)
	for s := l.Failures.Accused.First(); s < rules.Slots; s = l.Failures.Accused.Next(s + 1) {
		l.Failures.MissedBefore[s] = uint8(n.Cfg.Rounds)
		l.Failures.Suspects.Set(s)
		l.giveUp(n, s, "given up by the last beat of the leader before")
	}
}

// firstMissed is when the first round left that a member missed since its last answer.
func (l *Leader) firstMissed(n *member.State, slot uint16) (at rules.Time) {
	t := n.Tally
	for b := range uint64(64) {
		if l.accusing>>b&1 == 1 && t.Missed(slot, 1<<b) == 1 {
			at = t.SentTime(t.Round - b)
		}
	}
	return at
}

// giveUp notes that a member is to be removed, and gives others that are in doubt half of k rounds to fail as well, or
// answer.
func (l *Leader) giveUp(n *member.State, slot uint16, why string) {
	l.Failures.Fail(slot, why, l.Proposer.RemovalDeadline(n))
}

// ProposeRemovals proposes one view without all failed members, once no other member is suspected or the wait for
// the suspects is over.
func (l *Leader) ProposeRemovals(n *member.State) {
	t := n.Tally
	withheld := l.withheldRemovable(n)
	out := withheld
	if !l.Proposer.Decided || l.Failures.Failed.Or(l.Failures.Leaving).Or(out).And(l.Proposer.View.New).Empty() {
		return
	}
	doubtful := l.Failures.Suspects.And(l.Proposer.View.New).Minus(l.Failures.Failed)
	if !l.Failures.Failed.Minus(l.Failures.Rebooted).Empty() && !doubtful.Empty() && t.Round+1 < l.Failures.RemoveBy {
		return
	}
	unsure := l.ownLinkInDoubt(n)
	gone := l.Failures.Failed.Or(l.Failures.Leaving).And(l.Proposer.View.New)
	for s := gone.First(); s < rules.Slots; s = gone.Next(s + 1) {
		if l.Admitter.HasSuccessor(s) {
			continue
		}
		if l.Failures.Rebooted.Has(s) || l.Failures.Leaving.Has(s) && !l.withheld.from.Has(s) ||
			l.memberLeaseEnded(n, s) && !l.KeepsSlot(n, s) && !l.cutOff && !unsure {
			out.Set(s)
		}
	}
	// those who leave by their own will still vote
	able := l.Proposer.View.New.Minus(l.Failures.Suspects).Minus(l.Failures.Failed)
	if out.And(l.Failures.Failed).Empty() {
		able = l.answering(n, able) // they can wait
	}
	if l.Proposer.AwaitsFounders(n, able.Minus(out)) {
		// voters that are well stay until then, and keep nobody in who is not
		out = out.Minus(rules.Voters(n.Cfg.Level, out).Minus(l.Failures.Failed))
	}
	left := l.Proposer.View.New.Minus(out)
	if out.Empty() || !n.IsQuorum(able.And(left), left) || !n.IsQuorum(able, l.Proposer.View.New) {
		return
	}
	e, displaced := protocol.Event{Missed: l.Failures.FirstMissedAt}, l.Admitter.Displaced()
	for s := out.First(); s < rules.Slots; s = out.Next(s + 1) {
		why := l.Failures.Reasons[s]
		switch {
		case l.Failures.Leaving.Has(s) && n.Cfg.Level > 0 && s < rules.FirstSeat:
			why = "no longer leads its group"
		case l.Failures.Leaving.Has(s):
			why = "said goodbye"
		case l.Admitter.Surplus.Has(s) && !l.Failures.Failed.Has(s):
			why = "another of its group has a seat"
		case !l.Failures.Failed.Has(s) && displaced.Has(s):
			why = "a later generation of its group asks for its slot"
		case !l.Failures.Failed.Has(s):
			why = "daemon silent beyond its grace"
		}
		e.Evidence = append(e.Evidence, l.Evidence(n, s, why))
	}
	e.Why = reasonsOf(e.Evidence)
	l.Proposer.RemovedAsSilent = out.Minus(l.Failures.Rebooted).Minus(l.Failures.Leaving).Minus(withheld)
	// the others go though their daemons live
	l.Proposer.RemovedAsStale = out.And(withheld).And(l.daemonsSilentFor(n, n.Cfg.AgentGrace))
	if n.Children != nil && out.First() < rules.FirstSeat {
		n.Children.AcceptEarlyIfUnknown(left, l.Proposer.Roster)
	}
	l.Proposer.Propose(n, left, l.Proposer.Roster, e)
}

// reasonsOf lists the distinct reasons for the removals of one view.
func reasonsOf(evidence []protocol.Evidence) string {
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
func (l *Leader) answering(n *member.State, b rules.Bitmap) rules.Bitmap {
	for s := b.First(); s < rules.Slots; s = b.Next(s + 1) {
		if s != n.Reg.Slot && !l.Proposer.HeardRecently(n, s) {
			b.Clear(s)
		}
	}
	return b
}

// Evidence returns what the leader has observed about a member that it removes.
func (l *Leader) Evidence(n *member.State, slot uint16, why string) protocol.Evidence {
	t, h := n.Tally, &n.Tally.Heard[slot]
	e := protocol.Evidence{
		Name: n.NameOf(slot), Slot: slot, LastEcho: h.EchoAt, Missed: l.missed(n, slot), Left: l.Failures.Leaving.Has(slot), Why: why,
		Round: t.Round, Answered: h.Round, Relayed: t.Relayed.Has(slot),
	}
	if seat := l.Proposer.Roster.At(slot); seat != nil && min(len(seat.Rails), len(n.Cfg.Self.Rails)) > 1 {
		e.Rails = h.Rails
	}
	if t.Doubtful.Has(slot) {
		e.Through = n.NamesOf(t.AsksThrough())
	}
	return e
}

// memberLeaseEnded reports whether a member's lease has surely ended. That of one who was given up had when
// the leader before said so, and nobody extended it since.
func (l *Leader) memberLeaseEnded(n *member.State, slot uint16) bool {
	return l.Failures.Accused.Has(slot) && !l.Proposer.HasHeardFrom(n, slot) || l.Proposer.HasLeaseEnded(n, n.Tally.Heard[slot].EchoAt)
}

// ownLink is what a leader knows of its own way to the others. Where most of them do not answer it directly, they are
// as well as ever, and another should lead.
type ownLink struct {
	inDoubt    uint64 // bit i: in round judged-i most of the others were in doubt
	judged     uint64
	doubtful   rules.Bitmap // those in doubt in the last round in which half of them were
	doubtfulIn uint64       // … that round
}

// judgeOwnLink notes in which rounds half of the others, and more, are in doubt: they missed rounds of late, or
// answered through some of them only. By chance they are not in every round, where this leader's own link loses most
// frames.
func (l *Leader) judgeOwnLink(n *member.State) {
	t := n.Tally
	l.link.inDoubt <<= t.Round - l.link.judged
	l.link.judged = t.Round
	others := l.Proposer.OtherVoters(n)
	doubtful := others.And(t.Doubtful)
	if 2*doubtful.Len() > others.Len() {
		l.link.inDoubt |= 1
	}
	if 2*doubtful.Len() >= others.Len() {
		l.link.doubtful, l.link.doubtfulIn = doubtful, t.Round
	}
}

// roundsInDoubt counts those of the last 2(k-1) rounds in which most of the others were in doubt.
func (l *Leader) roundsInDoubt(n *member.State) int {
	return bits.OnesCount64(l.link.inDoubt & rules.LastRounds(uint64(2*(n.Cfg.Rounds-1))))
}

// settleFor is how long a new leader waits before it takes its own link for broken.
const settleFor = time.Second

// IsOwnLinkFailing reports whether the leader's own link is probably at fault, because a majority of the other
// voters was in doubt in this round and in half of the recent ones. It is never true with only one other voter,
// shortly after an election, or shortly after this node last blamed its link. Otherwise, if all links were equally
// bad, leadership would keep moving and each new leader would restart its timeouts.
func (l *Leader) IsOwnLinkFailing(n *member.State) bool {
	if n.BlamedOwnLinkAt != 0 && n.Now.Since(n.BlamedOwnLinkAt) < yieldApart {
		return false
	}
	return l.link.inDoubt&1 == 1 && l.roundsInDoubt(n) >= n.Cfg.Rounds-1 && l.Proposer.OtherVoters(n).Len() > 1 && l.Proposer.Decided &&
		n.Now.Since(max(l.Proposer.ElectedAt, l.Proposer.NoRemovalUntil)) >= settleFor
}

// ownLinkInDoubt reports whether silent members may be well, and this leader's own link broken: half of the others
// were in doubt in one of the last k rounds, and not all of those have failed. Soon it hands over, or they answer, or
// they fail too.
func (l *Leader) ownLinkInDoubt(n *member.State) bool {
	return n.Tally.Round-l.link.doubtfulIn < uint64(n.Cfg.Rounds) && !l.Proposer.OtherVoters(n).And(l.link.doubtful).Minus(l.Failures.Failed).Empty()
}

// staleAfter is for how long a daemon may be silent that is not asleep. Daemons of earlier versions never say that they
// are, and show each second that they live.
const staleAfter = 3 * time.Second

// daemonsSilentFor are members whose daemons left no stamp for longer than age, by the last answers of their kernels.
// Only the stamp counts, not whether the process lives: one that ended has the grace to be started again.
func (l *Leader) daemonsSilentFor(n *member.State, age time.Duration) (b rules.Bitmap) {
	for s := l.Proposer.View.New.First(); s < rules.Slots; s = l.Proposer.View.New.Next(s + 1) {
		m := &n.Tally.Members[s]
		if n.Tally.Heard[s].Answered != 0 && time.Duration(m.AgentAgeMS)*time.Millisecond > age {
			b.Set(s)
		}
	}
	return b
}

// graceLeft is when the next daemon may have been silent for longer than its grace.
func (l *Leader) graceLeft(n *member.State) time.Duration {
	oldest, grace := time.Duration(0), n.Cfg.AgentGrace
	for s := l.Proposer.View.New.First(); s < rules.Slots; s = l.Proposer.View.New.Next(s + 1) {
		if age := time.Duration(n.Tally.Members[s].AgentAgeMS) * time.Millisecond; n.Tally.Heard[s].Answered != 0 && age <= grace {
			oldest = max(oldest, age)
		}
	}
	return grace - oldest + 2*n.Cfg.Interval // and its kernel has said so
}

// withholding is how a leader removes members whose kernels go on answering: their daemons were silent beyond the
// grace (on_stale = "remove") or, above level 0, they lead their groups no longer, or in an earlier generation, or
// another one has the seat of their group. Every echo that counts as heard extends a lease. So the leader first stops
// counting theirs; their leases end within L of the last that counted (lease rule 3), and then it removes them. A
// daemon that comes back before that is heard again.
type withholding struct {
	from  rules.Bitmap
	since map[uint16]rules.Time // when the tally was first seen to withhold; zero: it was not
}

// withhold orders whose echoes extend no lease, and notes whose do not.
func (l *Leader) withhold(n *member.State) {
	w := &l.withheld
	silent := l.leadersLeaving(n).Or(l.scheduler.LeavingHosts(n, l.Failures.Leaving)).Or(l.Admitter.Displaced()).Or(l.Admitter.SurplusSeats(n))
	if n.Cfg.RemoveStale {
		silent = silent.Or(l.daemonsSilentFor(n, n.Cfg.AgentGrace))
		n.WakeAt(n.Now.Add(l.graceLeft(n)))
	}
	silent.Clear(n.Reg.Slot)
	if w.since == nil && !silent.Empty() {
		w.since = map[uint16]rules.Time{}
	}
	for s := silent.First(); s < rules.Slots; s = silent.Next(s + 1) {
		switch {
		case !w.from.Has(s) || !n.Tally.Withheld.Has(s):
			w.since[s] = 0
		case w.since[s] == 0:
			w.since[s] = n.Now
		}
	}
	unvouched := l.Proposer.ReassignedSlots(n)
	if !unvouched.Empty() {
		n.WakeAt(n.Now.Add(n.Cfg.Interval))
	}
	l.Proposer.HeartbeatChanged = l.Proposer.HeartbeatChanged || silent.Or(unvouched) != n.Tally.Withheld
	w.from = silent
}

// leadersLeaving are the slots of groups below whose leaders said goodbye. They gave up their own leases, but those
// of their groups' members depend on the slot's. A slot that a successor asked for passes on to it.
func (l *Leader) leadersLeaving(n *member.State) (b rules.Bitmap) {
	if n.Cfg.Level > 0 {
		b = l.Failures.Leaving.And(l.Proposer.View.New)
		for s := b.First(); s < rules.Slots; s = b.Next(s + 1) {
			if s >= rules.FirstSeat || l.Admitter.HasSuccessor(s) {
				b.Clear(s)
			}
		}
	}
	return b
}

// withheldRemovable are members that may be removed though their kernels answer: all from whom leases are withheld,
// together, once the last of these leases has surely ended.
func (l *Leader) withheldRemovable(n *member.State) rules.Bitmap {
	w := &l.withheld
	for s := w.from.First(); s < rules.Slots; s = w.from.Next(s + 1) {
		if w.since[s] == 0 || !l.Proposer.HasLeaseEnded(n, w.since[s]) {
			return rules.Bitmap{}
		}
	}
	return w.from.And(l.Proposer.View.New)
}
