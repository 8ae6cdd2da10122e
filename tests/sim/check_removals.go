package sim

import (
	"fmt"
	"slices"
	"time"

	"rollcall/control/rules"
	"rollcall/tests/world"
)

// roundsKept is the number of a leader's rounds that the removal checker keeps.
const roundsKept = 128

// round records one heartbeat that a leader sent, and the replies that reached the leader.
type round struct {
	number uint64
	sent   rules.Time
	// counted is false for an extra heartbeat that only announces a decision between two regular rounds.
	counted bool
	pair    bool // pair is set if the group had only two members then.
	early   bool // early is set if this leader had proposed the group's first view, and it was not decided yet.
	asked   rules.Bitmap
	heard   rules.Bitmap
	vouched rules.Bitmap // vouched holds the paused VMs whose physical hosts answered on their behalf.
}

// probeRound records one round of probes that a follower sent after its leader fell silent. Indirect probes to members
// that missed the previous round count as part of it.
type probeRound struct {
	sent  rules.Time
	asked rules.Bitmap
}

// ballotRecord records what really happened under one ballot of a leader or candidate, and to the probes that preceded
// it. It is built independently of the tally, so that the checker can verify the daemon's evidence for a removal (G5).
type ballotRecord struct {
	ballot          rules.Ballot
	previous        rules.Ballot // previous is the ballot of the leader that this host followed before.
	lastHeartbeatAt rules.Time   // lastHeartbeatAt is when this host accepted the last heartbeat of that leader.
	lastRound       uint64       // lastRound is the number of the latest round.
	lastCountedAt   rules.Time   // lastCountedAt is when the latest counted round was sent.
	rounds          [roundsKept]round
	promised        rules.Bitmap // promised holds the slots whose promise or refusal has arrived.
	seq             uint64       // seq is the sequence number of the current proposal.
	carried         int          // carried is the number of rounds that have carried that proposal.

	probes   [16]probeRound // probes holds the latest probe rounds, newest first.
	answered [rules.Slots]rules.Time
}

// begin resets the record for a new ballot. It keeps the history of probes.
func (r *ballotRecord) begin(ballot rules.Ballot, g *rules.Register) {
	*r = ballotRecord{ballot: ballot, previous: g.HeartbeatBallot, lastHeartbeatAt: g.HeartbeatAt, probes: r.probes, answered: r.answered}
}

// campaign starts the record of a campaign, unless that campaign is already running. A new campaign can reuse the
// ballot of an earlier one that no peer heard of, if this host followed another leader in between.
func (r *ballotRecord) campaign(ballot rules.Ballot, g *rules.Register) {
	if ballot != r.ballot || g.HeartbeatAt > r.lastHeartbeatAt {
		r.begin(ballot, g)
	}
}

// sent records an outgoing request frame.
func (r *ballotRecord) sent(f *rules.Frame, to rules.Bitmap, g *rules.Register, now rules.Time, interval time.Duration) {
	switch f.Kind {
	case rules.KindProbe:
		if f.Flags&rules.FlagRelay == 0 {
			copy(r.probes[1:], r.probes[:])
			r.probes[0] = probeRound{now, to}
		}
	case rules.KindHeartbeat:
		if f.Ballot != r.ballot {
			r.begin(f.Ballot, g)
		}
		if f.Round > r.lastRound {
			x := round{number: f.Round, sent: now, asked: to, counted: r.lastCountedAt == 0 || now.Since(r.lastCountedAt) >= interval-interval/4}
			x.pair, x.early = f.Ask.New.Len() == 2, f.Ask.Committed == 0 && f.Ballot.Term() == 1
			if x.counted {
				r.lastCountedAt = now
			}
			if r.lastRound = f.Round; f.Ask.Seq != r.seq {
				r.seq, r.carried = f.Ask.Seq, 0
			}
			r.carried++
			r.rounds[f.Round%roundsKept] = x
		}
	}
}

// carried returns the number of heartbeats that have carried a proposal so far.
func (w *World) carried(p *rules.Proposal) int {
	for _, h := range w.hosts {
		if h.led.ballot == p.Ballot && h.led.seq == p.Seq {
			return h.led.carried
		}
	}
	return 0
}

// received records a reply that the tally accepted.
func (r *ballotRecord) received(reason rules.Reason, from uint16, number uint64, now rules.Time) {
	x := &r.rounds[number%roundsKept]
	switch reason {
	case rules.ReasonReplyTaken, rules.ReasonRelayedReply:
		if x.number == number {
			x.heard.Set(from)
		}
	case rules.ReasonPromiseTaken:
		r.promised.Set(from)
	case rules.ReasonAnswerTaken:
		// The answer is to a heartbeat. The round field of a probe holds a time and matches no round.
		if r.answered[from] = now; number != 0 && x.number == number {
			x.vouched.Set(from)
		}
	}
}

// minRoundAge returns the age from which an unanswered round counts as missed. It is one interval minus the jitter that
// the leader's schedule may have.
func minRoundAge(interval time.Duration) time.Duration { return interval - interval/8 }

// missed returns the number of rounds that count against slot m since its last reply, and whether m ever replied under
// this ballot. A round counts if it followed the decision of the group's first view, addressed m, is old enough, and
// was answered by another member. The last condition is waived if the group has two members, or had two in that round.
// If m never replied, the probes that it missed before the election count too.
func (r *ballotRecord) missed(m, self uint16, two bool, now rules.Time, interval time.Duration) (n int, ever bool) {
	for i := r.lastRound; i > 0 && r.lastRound-i < roundsKept; i-- {
		x := &r.rounds[i%roundsKept]
		if x.number != i {
			break
		}
		if x.heard.Or(x.vouched).Has(m) {
			return n, true
		}
		others := x.heard
		others.Clear(self)
		if x.counted && !x.early && x.asked.Has(m) && now.Since(x.sent) >= minRoundAge(interval) && (two || x.pair || !others.Empty()) {
			n++
		}
	}
	if r.promised.Has(m) {
		return n, true
	}
	return n + r.missedProbes(m), false
}

// missedHistory reports whether slot m has answered none of the last 64 rounds, all of which followed the decision of
// the group's first view, and a quorum has answered one of the last k. Rounds continue while the daemon decides, so
// that need not be the very last.
func (r *ballotRecord) missedHistory(m, self uint16, k int) (quorate bool) {
	for age := range uint64(64) {
		x := &r.rounds[(r.lastRound-age)%roundsKept]
		if age >= r.lastRound || x.early || !x.asked.Has(m) || x.heard.Or(x.vouched).Has(m) {
			return false
		}
		quorate = quorate || age < uint64(k) && rules.Quorum(x.heard.Or(rules.Of(self)), x.asked.Or(rules.Of(self)))
	}
	return quorate
}

// answeredLast returns the slots that have replied in each of the last k rounds that count and are old enough.
func (r *ballotRecord) answeredLast(k int, now rules.Time, interval time.Duration) rules.Bitmap {
	all := r.rounds[r.lastRound%roundsKept].asked
	for i := r.lastRound; k > 0; i-- {
		x := &r.rounds[i%roundsKept]
		if i == 0 || x.number != i {
			return rules.Bitmap{}
		}
		if x.counted && now.Since(x.sent) >= minRoundAge(interval) {
			all, k = all.And(x.heard), k-1
		}
	}
	return all
}

// missedProbes returns the number of probe rounds since the previous leader fell silent that m left unanswered while
// another member answered.
func (r *ballotRecord) missedProbes(m uint16) (n int) {
	var last rules.Time
	for s, at := range r.answered {
		if s != int(m) && at > last {
			last = at
		}
	}
	for _, p := range r.probes {
		if p.asked.Has(m) && p.sent > r.lastHeartbeatAt && p.sent > r.answered[m] && p.sent < last {
			n++
		}
	}
	return n
}

// checkProposal checks G5 for a view that a daemon has just proposed: a member that answered one of the last k counted
// rounds must not be removed for silence.
func (h *host) checkProposal(c *rules.Operation) {
	if c.Level > 0 {
		return
	}
	gone := h.w.ledger.removedBy(viewKey{groupOf(h.reg), c.Ballot.Generation(), c.Seq}, &rules.Proposal{Ballot: c.Ballot, New: c.New, Old: c.Old})
	if t := h.tally; t.Away != 0 || t.Ballot != c.Ballot || t.Seq != c.Seq || t.New != c.New {
		return // The tally refused the command.
	}
	if c.Kind != rules.OperationHeartbeat || gone.Empty() || h.w.ledger.alreadyProposed(groupOf(h.reg), c) {
		return
	}
	h.noteChance(c, gone)
	for m := range gone.All() {
		h.checkRemoval(c, m, c.New.Or(gone).Len() == 2)
	}
}

// resignedLeader identifies a leader whose kernel gave up the leadership because its daemon did not respond.
type resignedLeader struct {
	groupKey
	ballot rules.Ballot
}

// checkAccusations checks the final heartbeat of a resignedLeader. Each member that the heartbeat reports as failed
// must have missed k rounds.
func (h *host) checkAccusations(f *rules.Frame) {
	accused, k := f.Ask.Stale, int(f.Ask.Rounds)
	voters := f.Ask.New
	if f.Ask.Committed != f.Ask.Seq {
		voters = voters.Or(f.Ask.Old)
	}
	for m := range accused.All() {
		if n, _ := h.led.missed(m, h.reg.Slot, voters.Len() == 2, h.Clock(), h.tally.Interval()); n < k {
			h.w.fail("G5", "%s resigns and reports slot %d as failed after %d counted missed rounds, want %d", h.name, m, n, k)
		}
	}
	if h.w.accused == nil {
		h.w.accused = map[resignedLeader]rules.Bitmap{}
	}
	h.w.accused[resignedLeader{groupOf(h.reg), f.Ballot}] = accused
}

// alreadyProposed reports whether any leader has proposed the same members under this sequence number before.
func (l *ledger) alreadyProposed(of groupKey, c *rules.Operation) bool {
	for _, members := range l.proposed[viewKey{of, c.Ballot.Generation(), c.Seq}] {
		if members == c.New {
			return true
		}
	}
	return false
}

// checkRemoval checks the evidence for removing slot m. If pair is set, the group had only two members.
func (h *host) checkRemoval(c *rules.Operation, m uint16, pair bool) {
	if h.w.OnStale && time.Duration(h.tally.Heard[m].DaemonAgeMS)*time.Millisecond > h.w.DaemonGrace {
		return // The member's kernel reports that its daemon has been silent for longer than the configured limit.
	}
	name, isMember := "slot "+slots(rules.Of(m)), false
	if other := h.routes.To(0, m); other != nil {
		name = other.name
		if other.announcedLeave || other.newest != h.tally.Members[m].Expected {
			return // The member announced that it leaves, or it has a new incarnation.
		}
		isMember = other.reg.State == rules.RegisterMember && groupOf(other.reg) == groupOf(h.reg)
	}
	k, interval := int(c.Heartbeats.Rounds), c.Heartbeats.Interval()
	n, ever := h.led.missed(m, h.reg.Slot, pair, h.Clock(), interval)
	if at := h.led.answered[m]; !ever && at <= h.led.lastHeartbeatAt && h.w.accused[resignedLeader{groupOf(h.reg), h.led.previous}].Has(m) {
		n = max(n, k) // The member missed k rounds of the previous leader, as checkAccusations has verified.
	}
	if m == h.led.previous.Slot() && !ever {
		// Removing the previous leader takes this many rounds of probes or heartbeats. They may be closer than an
		// interval if the daemon was interrupted, or if the previous leader had a shorter interval.
		half := (k + 1) / 2
		at := h.led.answered[m]
		if at != 0 && h.Clock().Since(at) < time.Duration(half)*interval && n < half {
			h.w.fail("G5", "%s, now leading with ballot %v, removes the previous leader %s, whose kernel answered", h.name, c.Ballot, name)
		}
		return
	}
	// A member also fails if it has answered none of the last 64 rounds, and a quorum answered the last.
	if n < k && !h.led.missedHistory(m, h.reg.Slot, k) {
		guarantee := "G5"
		if h.tally.Frozen.Has(m) {
			guarantee = "V4"
		}
		h.w.fail(guarantee, "%s removes %s in %v/%d, round %d, after %d counted missed rounds, want %d",
			h.name, name, c.Ballot, c.Seq, h.led.lastRound, n, k)
	}
	if h.w.Class == Starve && isMember {
		h.w.fail("G5", "%s removes %s although only daemons were starved", h.name, name)
	}
}

// The rest of this file checks G6 and G7: a removal takes one heartbeat round, and hosts that fail together are removed
// in one view.

// runCalm performs a run of class Calm. It repeatedly waits for a healthy cluster, crashes some hosts simultaneously,
// and checks G6 and G7.
func (w *World) runCalm() Outcome {
	for range 4 {
		if !w.Until(w.recoveryTime(), w.allHoldRoster) {
			return w.failToAgree("some hosts do not hold the roster of their view")
		}
		maxVictims := (len(w.hosts) - 1) / 2
		victims := w.rng.Perm(len(w.hosts))[:1+w.rng.IntN(maxVictims)]
		lead, withLeader := w.leader(), false
		var rest []*host
		before, elections := len(w.ledger.removals), w.Elections
		hit := make([]bool, len(w.hosts))
		for _, id := range victims {
			hit[id] = true
			withLeader = withLeader || w.hosts[id] == lead
		}
		if !w.quorate(hit) {
			continue
		}
		for id, h := range w.hosts {
			if hit[id] {
				h.powerOff()
			} else {
				rest = append(rest, h)
			}
		}
		if !w.Until(w.recoveryTime(), func() bool { return w.agreed(rest) }) {
			return w.failToAgree(fmt.Sprintf("the survivors did not agree after the crash of %v", victims))
		}
		if withLeader && w.Elections > elections+1 && w.turnsMayOverlap() && w.ledger.removals[before].rounds == 1 {
			w.ledger.removals[before].rounds = 0 // The last winner does not count the rounds of earlier terms.
		}
		if w.checkRemovalViews(w.ledger.removals[before:], len(victims), withLeader); w.failure != nil {
			return Safety
		}
		for _, h := range w.hosts {
			h.powerOn()
		}
		if !w.Until(w.recoveryTime(), func() bool { return w.agreed(w.hosts) }) {
			return w.failToAgree("the crashed hosts did not rejoin")
		}
	}
	if w.failure != nil {
		return Safety
	}
	return Passed
}

// turnsMayOverlap reports whether the clocks can differ so much that a leader's second successor campaigns before the
// first has won. Their turns are one interval apart, and the second comes after about k+2 intervals.
func (w *World) turnsMayOverlap() bool {
	drift := time.Duration(w.Rounds+2) * w.Interval * time.Duration(2*w.Drift) / world.ExactRate
	return drift+2*(w.Latency+w.Jitter) >= w.Interval
}

// allHoldRoster reports whether every host can vote for any next view. A founder installs a view at once, but holds its
// roster only when the founder's record is on disk.
func (w *World) allHoldRoster() bool {
	return !slices.ContainsFunc(w.hosts, func(h *host) bool { return !h.reg.Holds(h.reg.Committed.Roster) })
}

// checkRemovalViews checks the view changes that removed hosts which crashed simultaneously.
func (w *World) checkRemovalViews(removals []removal, victims int, withLeader bool) {
	minRounds, maxRounds := 1, 1
	if withLeader { // The successor needs one more round for the prepare phase.
		maxRounds = 2
		if victims == 1 {
			minRounds = 2
		}
	}
	if len(removals) > 1 {
		w.fail("G7", "%d hosts that crashed simultaneously were removed in %d views", victims, len(removals))
	}
	for i := range removals {
		if r := &removals[i]; r.carried != 1 {
			w.fail("G6", "%d heartbeats carried the removal of %s before it was decided, want 1", r.carried, slots(r.gone))
		}
	}
	// The count is 0 if one leader started the removal and another finished it.
	if r := removals[0].rounds; r != 0 && (r < minRounds || r > maxRounds) {
		w.fail("G6", "the leader reports that the removal of %s took %d rounds, want %d", slots(removals[0].gone), r, maxRounds)
	}
}

// leader returns the host that considers itself the leader of group 0, or nil.
func (w *World) leader() *host { return w.leaderOf(0, 0) }

// leaderOf returns the host that considers itself the leader of a group, or nil. If several do, it returns the one with
// the highest ballot.
func (w *World) leaderOf(level uint8, group uint16) *host {
	var best *host
	var ballot rules.Ballot
	p := rules.SeatAt(level)
	for _, h := range w.hosts {
		r := h.kernel.Registers[p]
		if !h.up || h.daemon.state == daemonDead || r.Group != group || r.Promised.Slot() != r.Slot || best != nil && r.Promised <= ballot {
			continue
		}
		if s := h.daemon.Status(h.Clock(), h.registers()); s.At(p).Role == "leader" {
			best, ballot = h, r.Promised
		}
	}
	return best
}
