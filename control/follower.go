package control

import (
	"time"

	"rollcall/control/rules"
)

// watch is what a follower knows of a leader that fell silent. The first few in rank are its deputies: they probe the
// whole group once an interval, so that whoever is elected knows who answers. A leader whose kernel answers is
// starved, not dead.
type watch struct {
	on      bool
	leader  uint16
	since   Time // its last beat
	asked   Bitmap
	probes  [8]probing // the last rounds of them, the newest first
	leaving bool       // the newest may still be held up
	next    Time
	standAt Time   // not before, after a campaign that failed, or while another's may succeed
	other   Ballot // the highest that another candidate was promised, as far as this daemon saw
}

// probing is when a round of probes was decided on, and when the last of them had left. The first are answered in
// between.
type probing struct {
	began, left Time
	stalled     bool // no quorum had answered when the next round began
}

// deputies is how many followers probe.
const deputies = 3

// deputize watches the silent leader, and probes the group if this node is a deputy.
func (w *watch) deputize(n *member, i time.Duration) {
	if !w.on || w.since != n.reg.BeatAt { // another silence begins
		*w = watch{on: true, leader: n.reg.Leader(), since: n.reg.BeatAt, next: n.now, standAt: w.standAt}
		w.asked = n.reg.Accepted.New.Or(n.reg.Committed.Members)
		n.command(Command{Kind: CommandAsk, WindowNS: uint64(n.reg.Rounds) * uint64(i)})
	}
	if n.rank() >= deputies {
		return
	}
	if !n.now.Before(w.next) {
		w.probes[0].stalled = !w.quorumAnswered(n)
		copy(w.probes[1:], w.probes[:])
		w.probes[0], w.leaving = probing{began: n.now, left: n.now}, true
		w.next = n.now.Add(i - n.now.Since(w.since)%i) // whoever wakes late probes no later the next time
		others := w.asked
		others.Clear(n.reg.Slot)
		// relays accept only increasing rounds
		probe := Frame{Kind: KindProbe, To: ToAll, Ballot: n.reg.Promised, Round: uint64(n.now)}
		n.sendFrame(others, probe)
		w.probeAgain(n, others, probe)
	}
	n.wakeAt(w.next)
}

// probeAgain asks members that did not answer the probe before through some that did.
func (w *watch) probeAgain(n *member, others Bitmap, probe Frame) {
	before := w.probes[1].began
	if before == 0 || n.tally == nil {
		return
	}
	a := Asking{Doubtful: others}
	for s := others.First(); s < Slots; s = others.Next(s + 1) {
		if before.Before(n.tally.Heard[s].AnswerAt) {
			a.Doubtful.Clear(s)
			a.Helpers.Set(s)
		}
	}
	for _, f := range a.Retries(probe) {
		if f.Flags&FlagRelay != 0 {
			n.sendFrame(Of(f.Via), f)
		}
	}
}

// heirs are the members that may succeed the leader: the voters that it heard of late, and this one.
func (n *member) heirs() Bitmap {
	members := Voters(n.cfg.Level, n.reg.Accepted.New.Or(n.reg.Committed.Members))
	members.Clear(n.reg.Leader())
	heard := n.reg.Heard
	if n.reg.Away != 0 && heard.Empty() { // no quorum answered the round before
		heard = members.Minus(n.reg.Accused)
	}
	heard.Set(n.reg.Slot)
	return members.And(heard)
}

// rank is this node's place in the order in which they do.
func (n *member) rank() (r int) {
	heirs := n.heirs()
	for s := heirs.First(); s < Slots; s = heirs.Next(s + 1) {
		if n.succeedsBefore(s, n.reg.Slot, n.reg.Leader()) {
			r++
		}
	}
	return r
}

// quorumAnswered reports whether a quorum has answered since the newest round of probes began.
func (w *watch) quorumAnswered(n *member) bool {
	answered := Of(n.reg.Slot)
	for s := w.asked.First(); s < Slots && n.tally != nil; s = w.asked.Next(s + 1) {
		if n.tally.Heard[s].AnswerAt >= w.probes[0].began {
			answered.Set(s)
		}
	}
	return n.decides(answered, n.reg.Committed.Members)
}

// sinceQuorumAnswered returns the age of the newest round of probes that a quorum answered.
func (w *watch) sinceQuorumAnswered(n *member) time.Duration {
	for i, p := range w.probes {
		if i == 0 && w.quorumAnswered(n) || i > 0 && !p.stalled {
			return n.now.Since(p.left)
		}
	}
	return n.now.Since(0)
}

// unanswered counts the probes that a slot left unanswered, while a quorum answered, since its last answer and until an
// interval ago.
func (w *watch) unanswered(n *member, slot uint16) int {
	t, now, i := n.tally, n.now, n.reg.Interval()
	var anybody Time
	for s := w.asked.First(); s < Slots; s = w.asked.Next(s + 1) {
		if s != slot && t.Heard[s].AnswerAt > anybody {
			anybody = t.Heard[s].AnswerAt
		}
	}
	missed := 0
	for _, p := range w.probes {
		if !p.stalled && p.began > t.Heard[slot].AnswerAt && p.left < anybody && now.Since(p.left) >= rules.MissedAfter(i) {
			missed++
		}
	}
	return missed
}

// probesSent notes when the last probes had actually left.
func (w *watch) probesSent(at Time) {
	if w.leaving {
		w.probes[0].left, w.leaving = max(w.probes[0].left, at), false
	}
}

// A leader whose daemon is away gives the lead up by a last beat (package rules, away.go). Its members note that beat
// in their registers. The first in rank stands for election at once, the others by turns, with the prepares of a
// hand-over: those are promised by whoever follows that ballot still, or has promised it away but heard nobody else
// lead.
//
// Whoever is elected believes the accusation, except of those who answer. Each of the accused was asked by the
// prepares, or by probes where it has no vote, and had a quarter of an interval; and the tally refuses the order to
// beat without somebody who was heard since. The leases of the others are waited for as after every hand-over, and
// their rounds are counted anew. The old leader answers the prepare like any member.

// succeedLeader stands for election when the leader gave the lead up, and reports whether it does.
func (n *Node) succeedLeader() bool {
	r := &n.reg
	if r.Away == 0 || n.leaving || r.Accused.Has(r.Slot) || !n.now.Before(r.BeatAt.Add(r.Calm())) {
		return false
	}
	if !n.mayStandAt(r.BeatAt.Add(time.Duration(n.rank()) * r.Interval())) {
		return false
	}
	n.stand(r.BeatBallot, "the leader gave the lead up: its daemon did not look in time")
	return true
}

// mayStandAt reports whether a follower may stand for election by now, whose turn comes at that time. After a campaign
// that failed it waits longer, and it needs the roster of the view from which it would go on.
func (n *Node) mayStandAt(turn Time) bool {
	n.watch.heedCandidate(n.member)
	turn = max(turn, n.watch.standAt)
	switch {
	case n.now.Before(turn):
		n.wakeAt(turn)
	case n.acceptedRoster() == nil:
		n.join.fetch(n.member, n.reg.Accepted.Roster)
	default:
		return true
	}
	return false
}

// heedCandidate leaves two intervals to whoever was promised to lead since the last beat. Where intervals are as short
// as a daemon takes to wake, those next in rank would outbid the one that has just won.
func (w *watch) heedCandidate(n *member) {
	p := n.reg.Promised
	if p <= n.reg.BeatBallot || p.Slot() == n.reg.Slot || p <= w.other {
		return
	}
	w.other, w.standAt = p, max(w.standAt, n.now.Add(2*n.reg.Interval()))
}

// accusedBy are the members that the last beat of the leader of that ballot accused.
func (n *Node) accusedBy(prior Ballot) (accused Bitmap) {
	if n.reg.Away != 0 && prior == n.reg.BeatBallot {
		accused = n.reg.Accused
		accused.Clear(n.reg.Slot)
	}
	return accused
}

// accusedSilent are those of the accused that gave this candidate no sign of life since.
func (n *member) accusedSilent(accused Bitmap) (b Bitmap) {
	for s := accused.First(); s < Slots; s = accused.Next(s + 1) {
		if h := &n.tally.Heard[s]; h.EchoAt == 0 && h.AnswerAt <= n.reg.BeatAt {
			b.Set(s)
		}
	}
	return b
}
