package election

import (
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/rules"
)

// Follower holds a follower's observations of a leader that has fallen silent. The first few successors (see Deputies)
// probe the whole group once per interval, so that the next leader already knows which members answer. If the leader's
// kernel answers these probes, the leader is short of CPU time and has not failed.
type Follower struct {
	// Active is set while the leader is silent.
	Active bool
	// Leader is the slot of the silent leader.
	Leader uint16
	// Since is the time of the leader's last heartbeat.
	Since rules.Time
	// Probed is the set of members that are probed.
	Probed rules.Bitmap
	// Rounds holds the latest rounds of probes, newest first.
	Rounds      [8]probeRound
	sendPending bool // sendPending is set until the driver reports that the newest round of probes has left the host.
	// NextProbeAt is when the next round of probes is due.
	NextProbeAt rules.Time
	// CampaignAt is the earliest time for this node's next campaign. It is set after a failed campaign, and while
	// another candidate may succeed.
	CampaignAt rules.Time
	// rivalBallot is the highest ballot that this daemon has seen its register promise to another candidate.
	rivalBallot rules.Ballot
}

// probeRound describes one round of probes. StartedAt is when the node decided to send them, and sentAt is when the
// last probe had left the host. Answers to the first probes can arrive between these times.
type probeRound struct {
	StartedAt, sentAt rules.Time
	stalled           bool // stalled is set if no quorum had answered when the next round began.
}

// Deputies is the number of followers that probe the group while the leader is silent.
const Deputies = 3

// WatchLeader tracks the silence of the leader, and probes the group if this node is one of the Deputies.
func (f *Follower) WatchLeader(n *member.State, i time.Duration) {
	if !f.Active || f.Since != n.Reg.HeartbeatAt { // A new period of silence begins.
		*f = Follower{Active: true, Leader: n.Reg.Leader(), Since: n.Reg.HeartbeatAt, NextProbeAt: n.Now, CampaignAt: f.CampaignAt}
		f.Probed = n.Reg.Accepted.New.Or(n.Reg.Accepted.Old).Or(n.Reg.Committed.Members)
		n.Operate(rules.Operation{Kind: rules.OperationAsk, WindowNS: uint64(n.Reg.Rounds) * uint64(i)})
	}
	if n.Rank() >= Deputies {
		return
	}
	if !n.Now.Before(f.NextProbeAt) {
		f.Rounds[0].stalled = !f.quorumAnswered(n)
		copy(f.Rounds[1:], f.Rounds[:])
		f.Rounds[0], f.sendPending = probeRound{StartedAt: n.Now, sentAt: n.Now}, true
		// Keep to the original schedule, so that a late wake-up does not delay later rounds.
		f.NextProbeAt = n.Now.Add(i - n.Now.Since(f.Since)%i)
		others := f.Probed
		others.Clear(n.Reg.Slot)
		// The round is the current time, because members forward indirect probes only if their rounds increase.
		probe := rules.Frame{Kind: rules.KindProbe, To: rules.ToAll, Ballot: n.Reg.Promised, Round: uint64(n.Now)}
		n.SendFrame(others, probe)
		f.probeIndirectly(n, others, probe)
	}
	n.WakeAt(f.NextProbeAt)
}

// probeIndirectly probes the members that missed the previous round through members that answered it, as in SWIM.
func (f *Follower) probeIndirectly(n *member.State, others rules.Bitmap, probe rules.Frame) {
	before := f.Rounds[1].StartedAt
	if before == 0 || n.Tally == nil {
		return
	}
	a := rules.Asking{Doubtful: others}
	for s := range others.All() {
		if before.Before(n.Tally.Heard[s].AnswerAt) {
			a.Doubtful.Clear(s)
			a.Helpers.Set(s)
		}
	}
	for _, retry := range a.Retries(probe) {
		if retry.Flags&rules.FlagRelay != 0 {
			n.SendFrame(rules.Of(retry.Via), retry)
		}
	}
}

// quorumAnswered reports whether a joint quorum has answered since the newest round of probes began.
func (f *Follower) quorumAnswered(n *member.State) bool {
	answered := rules.Of(n.Reg.Slot)
	for s := f.Probed.First(); s < rules.Slots && n.Tally != nil; s = f.Probed.Next(s + 1) {
		if n.Tally.Heard[s].AnswerAt >= f.Rounds[0].StartedAt {
			answered.Set(s)
		}
	}
	return n.IsQuorum(answered, n.Reg.Accepted.New) && n.IsQuorum(answered, n.Reg.Accepted.Old)
}

// SinceQuorumAnswered returns the age of the newest round of probes that a quorum answered.
func (f *Follower) SinceQuorumAnswered(n *member.State) time.Duration {
	for i, p := range f.Rounds {
		answersNow := i == 0 && f.quorumAnswered(n)
		if answersNow || i > 0 && !p.stalled {
			return n.Now.Since(p.sentAt)
		}
	}
	return n.Now.Since(0)
}

// Unanswered counts the probes that a member has missed since its last answer. It counts only probes that a quorum
// answered and that are old enough.
func (f *Follower) Unanswered(n *member.State, slot uint16) int {
	t, now, i := n.Tally, n.Now, n.Reg.Interval()
	var latestAnswer rules.Time
	for s := range f.Probed.All() {
		if s != slot {
			latestAnswer = max(latestAnswer, t.Heard[s].AnswerAt)
		}
	}
	missed := 0
	for _, p := range f.Rounds {
		if !p.stalled && p.StartedAt > t.Heard[slot].AnswerAt && p.sentAt < latestAnswer && now.Since(p.sentAt) >= rules.MissedAfter(i) {
			missed++
		}
	}
	return missed
}

// NoteProbesSent records when the last round of probes actually left the host.
func (f *Follower) NoteProbesSent(at rules.Time) {
	if f.sendPending {
		f.Rounds[0].sentAt, f.sendPending = max(f.Rounds[0].sentAt, at), false
	}
}

// DeferToCandidate delays this node's campaign by two intervals after it has promised another candidate. Otherwise,
// if an interval is as short as a daemon's wake-up time, the next in line would outbid the candidate that has just
// won.
func (f *Follower) DeferToCandidate(n *member.State) {
	p := n.Reg.Promised
	if p <= n.Reg.HeartbeatBallot || p.Slot() == n.Reg.Slot || p <= f.rivalBallot {
		return
	}
	f.rivalBallot, f.CampaignAt = p, max(f.CampaignAt, n.Now.Add(2*n.Reg.Interval()))
}

// DeferAfterDelay restores the order of succession if this daemon has missed its turn by an interval or more. The
// cause, such as a parallel job or a paused hypervisor, may have delayed the earlier successors equally. If all of them
// campaigned on waking, each would depose the one before it. A follower defers only once for each campaign.
func (f *Follower) DeferAfterDelay(n *member.State, turn rules.Time) {
	if i := n.Reg.Interval(); f.CampaignAt < turn && n.Now.Since(turn) >= i {
		f.CampaignAt = n.Now.Add(time.Duration(min(n.Rank(), Deputies)) * i)
	}
}
