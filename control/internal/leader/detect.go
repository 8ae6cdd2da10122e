package leader

import (
	"fmt"
	"time"

	"rollcall/control/internal/election"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// detectFailures judges every member by the heartbeat rounds so far (Tally.Sweep), and by the probes that it missed
// before this node led.
func (l *Leader) detectFailures(n *member.State) rules.Sweep {
	t := n.Tally
	k := n.Cfg.Rounds
	sweep := t.Sweep(n.Now, n.Cfg.Level, n.Reg.Slot)
	l.accusing, l.witnessed = sweep.Accusing, sweep.Witnessed
	before, silent := l.failures.suspects, rules.Bitmap{}
	l.failures.suspects = rules.Bitmap{}
	others := l.proposer.view.New
	others.Clear(n.Reg.Slot)
	// A leader without a witness cannot tell whether it or the only other member is cut off (see hierarchy/witness.go).
	unwitnessed := n.LacksWitness && others.Len() == 1
	for s := range others.All() {
		missed := l.missed(n, s)
		h := &t.Heard[s]
		if missed >= rules.SuspectAt(n.Cfg.Level, k) {
			l.failures.suspects.Set(s)
		}
		l.states[s] = member.Condition{
			Silent: l.failures.suspects.Has(s), Paused: t.Frozen.Has(s),
			Stale: h.Answered != 0 && h.DaemonAgeMS > uint32(staleAfter/time.Millisecond),
		}.State()
		if missed < k || !sweep.Judged.Has(s) || unwitnessed {
			continue
		}
		silent.Set(s)
		if !l.proposer.isStarting(n, s) && !l.failures.rebooted.Has(s) {
			if first := l.firstMissed(n, s); first != 0 && (l.failures.firstMissedAt == 0 || first.Before(l.failures.firstMissedAt)) {
				l.failures.firstMissedAt = first
			}
			l.declareFailed(n, s, fmt.Sprintf("%d rounds unanswered", missed))
		}
	}
	l.releaseRetired(n)
	l.expireLeaveRequests(n)
	l.withhold(n)
	l.states[n.Reg.Slot] = view.Alive
	// A late reply to an earlier round clears a failure, until the removal is proposed.
	l.failures.keepFailed(silent)
	if l.failures.suspects.Minus(before) != (rules.Bitmap{}) {
		n.Emit(protocol.Event{
			Kind: protocol.EventSuspect, From: l.proposer.view.Seq, Ballot: l.proposer.ballot, Removed: n.NamesOf(l.failures.suspects),
		})
	}
	return sweep
}

// missed returns the number of rounds that count against a member, plus the probes that it missed before this node led.
// Rounds from before the member got its slot do not count.
func (l *Leader) missed(n *member.State, slot uint16) int {
	if l.proposer.hasHeardFrom(n, slot) {
		l.failures.missedBefore[slot] = 0
		delete(l.failures.returnBy, slot)
	}
	rounds := l.accusing
	if s, ok := l.proposer.tenures[slot]; ok {
		rounds &= rules.LastRounds(n.Tally.Round - s.round)
	}
	return n.Tally.Missed(slot, rounds) + int(l.failures.missedBefore[slot])
}

// countEarlierProbes counts the probes that members missed before the election as missed rounds, so that one view
// removes all nodes that failed with the previous leader. That leader is declared failed immediately if it missed
// enough probes and the prepare.
func (l *Leader) countEarlierProbes(n *member.State, c *election.Candidate) {
	w := &c.Observed
	if !w.Active || c.Prior != 0 {
		return
	}
	l.proposer.formerLeader = w.Leader
	age := w.SinceQuorumAnswered(n)
	if age >= n.Reg.Calm() { // The probes date from before a stall.
		return
	}
	for s := range w.Probed.And(l.proposer.view.New).All() {
		answered := n.Tally.Heard[s].ReplyAt != 0
		if s == n.Reg.Slot || answered {
			continue
		}
		// The member must miss at least one round under this leader.
		l.failures.missedBefore[s] = uint8(min(w.Unanswered(n, s), n.Cfg.Rounds-1))
		if s != w.Leader && int(l.failures.missedBefore[s]) >= rules.SuspectAfter(n.Cfg.Rounds) {
			l.failures.suspects.Set(s)
		}
	}
	missed := int(l.failures.missedBefore[w.Leader])
	switch lacking := rules.SuspectAfter(n.Cfg.Rounds) - missed; {
	case lacking <= 0 && age >= 2*n.Reg.Interval(): // The election was held up, and the former leader may be back.
		l.failures.missedBefore[w.Leader] = uint8(n.Cfg.Rounds - 1)
	case lacking <= 0:
		l.failures.missedBefore[w.Leader] = uint8(n.Cfg.Rounds)
		l.declareFailed(n, w.Leader, "no answer to probes and prepare")
		l.failures.firstMissedAt = n.Reg.HeartbeatAt.Add(n.Reg.Interval())
	// This daemon woke late and sent too few probes, so the former leader must miss the rest as rounds.
	case missed > 0 && n.Tally.Heard[w.Leader].AnswerAt <= w.Since:
		l.failures.missedBefore[w.Leader] = uint8(n.Cfg.Rounds - lacking)
	}
}

// failAccused declares failed the members that the previous leader accused and that have not answered since. Their
// leases ended before that leader's last heartbeat, so they are exempt from the wait after a leadership transfer
// (lease rule 5).
func (l *Leader) failAccused(n *member.State, accused rules.Bitmap) {
	if !n.Now.Before(n.Reg.HeartbeatAt.Add(n.Reg.Calm())) {
		return
	}
	l.failures.accused = n.SilentAmong(accused).And(l.proposer.view.New)
	for s := range l.failures.accused.All() {
		l.failures.missedBefore[s] = uint8(n.Cfg.Rounds)
		l.failures.suspects.Set(s)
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
	l.failures.fail(slot, why, l.proposer.removalDeadline(n))
}

// staleAfter is how long a daemon may show no sign of life before it is reported as stale, not counting a sleep that it
// has announced. A daemon that does not announce its sleep updates its timestamp every second.
const staleAfter = 3 * time.Second
