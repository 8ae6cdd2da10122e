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
	// A leader without a witness cannot tell whether it or the only other member is cut off (see hierarchy/witness.go).
	unwitnessed := n.LacksWitness && others.Len() == 1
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
			l.declareFailed(n, s, fmt.Sprintf("%d rounds unanswered", missed))
		}
	}
	l.releaseRetired(n)
	l.withhold(n)
	n.MemberStates[n.Reg.Slot] = view.Alive
	// A late reply to an earlier round clears a failure, until the removal is proposed.
	l.Failures.KeepFailed(silent)
	if l.Failures.Suspects.Minus(before) != (rules.Bitmap{}) {
		n.Emit(protocol.Event{Kind: protocol.EventSuspect, From: l.Proposer.View.Seq, Ballot: l.Proposer.Ballot, Removed: n.NamesOf(l.Failures.Suspects)})
	}
	return sweep
}

// missed returns the number of rounds that count against a member, plus the probes that it missed before this node led.
// Rounds from before the member got its slot do not count.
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
		// The member must miss at least one round under this leader.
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
		l.declareFailed(n, w.Leader, "no answer to probes and prepare")
		l.Failures.FirstMissedAt = n.Reg.BeatAt.Add(n.Reg.Interval())
	// This daemon woke late and sent too few probes, so the former leader must miss the rest as rounds.
	case missed > 0 && n.Tally.Heard[w.Leader].AnswerAt <= w.Since:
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
		l.declareFailed(n, s, "declared failed by the previous leader")
	}
}

// firstMissed returns when the first heartbeat was sent that a member has missed since its last reply.
func (l *Leader) firstMissed(n *member.State, slot uint16) (at rules.Time) {
	t := n.Tally
	for b := range uint64(64) {
		if l.accusing>>b&1 == 1 && t.Missed(slot, 1<<b) == 1 {
			at = t.SentTime(t.Round - b)
		}
	}
	return at
}

// declareFailed marks a member for removal. Other suspects get half of k rounds to answer or to fail too, so that one
// view removes all of them (G7).
func (l *Leader) declareFailed(n *member.State, slot uint16, why string) {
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
	// Members that leave gracefully still vote, so they count towards the quorum.
	available := l.Proposer.View.New.Minus(l.Failures.Suspects).Minus(l.Failures.Failed)
	if out.And(l.Failures.Failed).Empty() {
		// No member to be removed has failed, so the removal can wait until a quorum is certain.
		available = l.answering(n, available)
	}
	if l.Proposer.AwaitsFounders(n, available.Minus(out)) {
		// Healthy voters stay until the founders have recorded the last view, so that they do not delay the removal of
		// failed members.
		out = out.Minus(rules.Voters(n.Cfg.Level, out).Minus(l.Failures.Failed))
	}
	remaining := l.Proposer.View.New.Minus(out)
	if out.Empty() || !n.IsQuorum(available.And(remaining), remaining) || !n.IsQuorum(available, l.Proposer.View.New) {
		return
	}
	e, displaced := protocol.Event{Missed: l.Failures.FirstMissedAt}, l.Admitter.Displaced()
	for s := out.First(); s < rules.Slots; s = out.Next(s + 1) {
		why := l.Failures.Reasons[s]
		switch {
		case l.Failures.Leaving.Has(s) && n.Cfg.Level > 0 && s < rules.FirstSeat:
			why = "no longer leads its group"
		case l.Failures.Leaving.Has(s):
			why = "left gracefully"
		case l.Admitter.Surplus.Has(s) && !l.Failures.Failed.Has(s):
			why = "its seat went to another node"
		case !l.Failures.Failed.Has(s) && displaced.Has(s):
			why = "replaced by a later generation of its group"
		case !l.Failures.Failed.Has(s):
			why = "daemon unresponsive for longer than agent_grace"
		}
		e.Evidence = append(e.Evidence, l.Evidence(n, s, why))
	}
	e.Why = reasonsOf(e.Evidence)
	l.Proposer.RemovedAsSilent = out.Minus(l.Failures.Rebooted).Minus(l.Failures.Leaving).Minus(withheld)
	// The other members in withheld are removed even if their daemons respond.
	l.Proposer.RemovedAsStale = out.And(withheld).And(l.daemonsSilentFor(n, n.Cfg.AgentGrace))
	if n.Children != nil && out.First() < rules.FirstSeat {
		n.Children.AcceptEarlyIfUnknown(remaining, l.Proposer.Roster)
	}
	l.Proposer.Propose(n, remaining, l.Proposer.Roster, e)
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

// answering returns the members of b that have replied recently, and can therefore be expected to vote. A member that
// crashed a moment ago is not a suspect yet. If the leader relied on its vote to let another member leave, the
// remaining members might never reach a quorum.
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
	if entry := l.Proposer.Roster.At(slot); entry != nil && min(len(entry.Rails), len(n.Cfg.Self.Rails)) > 1 {
		e.Rails = h.Rails
	}
	if t.Doubtful.Has(slot) {
		e.Through = n.NamesOf(t.AsksThrough())
	}
	return e
}

// memberLeaseEnded reports whether a member's lease has certainly ended. The lease of an accused member had ended when
// the previous leader accused it, and it cannot have been extended unless the member has answered since.
func (l *Leader) memberLeaseEnded(n *member.State, slot uint16) bool {
	return l.Failures.Accused.Has(slot) && !l.Proposer.HasHeardFrom(n, slot) || l.Proposer.HasLeaseEnded(n, n.Tally.Heard[slot].EchoAt)
}

// ownLink holds the evidence about the leader's own network link. If a majority of the members does not answer
// directly, the leader's link is the likely cause, and another member should lead.
type ownLink struct {
	inDoubt  uint64 // Bit i of inDoubt is set if a majority of the other voters was in doubt in round judged-i.
	judged   uint64
	doubtful rules.Bitmap // doubtful is the set of voters that were in doubt in round doubtfulIn.
	// doubtfulIn is the last round in which at least half of the other voters were in doubt.
	doubtfulIn uint64
}

// judgeOwnLink records whether at least half of the other voters are in doubt in the current round. A voter is in doubt
// if it has missed recent rounds or has answered only through other members. The leader keeps a history, because even a
// link that loses most frames has some good rounds by chance.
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

// roundsInDoubt returns in how many of the last 2(k-1) rounds a majority of the other voters was in doubt.
func (l *Leader) roundsInDoubt(n *member.State) int {
	return bits.OnesCount64(l.link.inDoubt & rules.LastRounds(uint64(2*(n.Cfg.Rounds-1))))
}

// linkBlameDelay is how long a new leader waits before it may conclude that its own link is failing.
const linkBlameDelay = time.Second

// IsOwnLinkFailing reports whether the leader's own link is probably at fault, because a majority of the other
// voters was in doubt in this round and in half of the recent ones. It is never true with only one other voter,
// shortly after an election, or shortly after this node last blamed its link. Otherwise, if all links were equally
// bad, leadership would keep moving and each new leader would restart its timeouts.
func (l *Leader) IsOwnLinkFailing(n *member.State) bool {
	if n.BlamedOwnLinkAt != 0 && n.Now.Since(n.BlamedOwnLinkAt) < yieldInterval {
		return false
	}
	return l.link.inDoubt&1 == 1 && l.roundsInDoubt(n) >= n.Cfg.Rounds-1 && l.Proposer.OtherVoters(n).Len() > 1 && l.Proposer.Decided &&
		n.Now.Since(max(l.Proposer.ElectedAt, l.Proposer.NoRemovalUntil)) >= linkBlameDelay
}

// ownLinkInDoubt reports whether the leader's own link may be the reason why members are silent. That is the case if
// half of the other voters were in doubt in one of the last k rounds, and not all of them have failed. The state is
// temporary: the leader transfers leadership, or those voters answer, or they fail too.
func (l *Leader) ownLinkInDoubt(n *member.State) bool {
	return n.Tally.Round-l.link.doubtfulIn < uint64(n.Cfg.Rounds) && !l.Proposer.OtherVoters(n).And(l.link.doubtful).Minus(l.Failures.Failed).Empty()
}

// staleAfter is how long a daemon may show no sign of life before it is reported as stale, not counting a sleep that it
// has announced. A daemon that does not announce its sleep updates its timestamp every second.
const staleAfter = 3 * time.Second

// daemonsSilentFor returns the members whose daemons have not updated their timestamps for longer than age, according
// to their kernels' last replies. It does not matter whether the process exists, because a daemon that has exited gets
// the same time to restart.
func (l *Leader) daemonsSilentFor(n *member.State, age time.Duration) (b rules.Bitmap) {
	for s := l.Proposer.View.New.First(); s < rules.Slots; s = l.Proposer.View.New.Next(s + 1) {
		m := &n.Tally.Members[s]
		if n.Tally.Heard[s].Answered != 0 && time.Duration(m.AgentAgeMS)*time.Millisecond > age {
			b.Set(s)
		}
	}
	return b
}

// untilGraceExpires returns the time until the next daemon can have been silent for longer than Config.AgentGrace.
func (l *Leader) untilGraceExpires(n *member.State) time.Duration {
	oldest, grace := time.Duration(0), n.Cfg.AgentGrace
	for s := l.Proposer.View.New.First(); s < rules.Slots; s = l.Proposer.View.New.Next(s + 1) {
		if age := time.Duration(n.Tally.Members[s].AgentAgeMS) * time.Millisecond; n.Tally.Heard[s].Answered != 0 && age <= grace {
			oldest = max(oldest, age)
		}
	}
	return grace - oldest + 2*n.Cfg.Interval // Allow two intervals for the member's kernel to report it.
}

// withholding tracks the removal of members whose kernels still answer. These are:
//
//   - members whose daemons have been silent for longer than Config.AgentGrace, if on_stale is "remove";
//   - leaving members that may run VMs;
//   - above level 0, members that no longer lead their group, lead an outdated generation, or hold a surplus seat.
//
// Every reply that the leader lists as heard extends a lease. The leader therefore first stops listing these members.
// Their leases end within L of the last listed reply (lease rule 3), and then the leader removes them. If a silent
// daemon returns before that, its member is listed again.
type withholding struct {
	from rules.Bitmap
	// since holds, by slot, when the leader first saw the tally withhold the lease. It is zero if that has not
	// happened.
	since map[uint16]rules.Time
}

// withhold decides which members' leases must no longer be extended, and records when the tally has applied that
// decision.
func (l *Leader) withhold(n *member.State) {
	w := &l.withheld
	slots := l.leadersLeaving(n).Or(l.scheduler.LeavingHosts(n, l.Failures.Leaving)).Or(l.Admitter.Displaced()).Or(l.Admitter.SurplusSeats(n))
	if n.Cfg.RemoveStale {
		slots = slots.Or(l.daemonsSilentFor(n, n.Cfg.AgentGrace))
		n.WakeAt(n.Now.Add(l.untilGraceExpires(n)))
	}
	slots.Clear(n.Reg.Slot)
	if w.since == nil && !slots.Empty() {
		w.since = map[uint16]rules.Time{}
	}
	for s := slots.First(); s < rules.Slots; s = slots.Next(s + 1) {
		switch {
		case !w.from.Has(s) || !n.Tally.Withheld.Has(s):
			w.since[s] = 0
		case w.since[s] == 0:
			w.since[s] = n.Now
		}
	}
	reassigned := l.Proposer.ReassignedSlots(n)
	if !reassigned.Empty() {
		n.WakeAt(n.Now.Add(n.Cfg.Interval))
	}
	l.Proposer.HeartbeatChanged = l.Proposer.HeartbeatChanged || slots.Or(reassigned) != n.Tally.Withheld
	w.from = slots
}

// leadersLeaving returns the slots of child groups whose leaders have asked to leave. Such a leader has given up its
// own lease, but the leases of its group's members depend on the slot's lease and must expire first. A slot that a
// successor has requested is excluded, because it passes to that successor.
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

// withheldRemovable returns the members whose leases are withheld, once all of these leases have certainly ended. Until
// then it returns none, so that one view removes them all.
func (l *Leader) withheldRemovable(n *member.State) rules.Bitmap {
	w := &l.withheld
	for s := w.from.First(); s < rules.Slots; s = w.from.Next(s + 1) {
		if w.since[s] == 0 || !l.Proposer.HasLeaseEnded(n, w.since[s]) {
			return rules.Bitmap{}
		}
	}
	return w.from.And(l.Proposer.View.New)
}
