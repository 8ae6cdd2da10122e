package scale

import (
	"time"

	"rollcall/control/rules"
)

// group holds the nodes of one group of level 0.
//
// A group is idle while nothing happens in it except heartbeats that all members answer. The heartbeats of an idle
// group are not simulated. Their effect on a host is computed when that host's daemon next steps. A group becomes idle
// when it has had no other activity for idleAfter intervals, and every member follows the leader, has committed the
// view and has answered the last two rounds. It stops being idle when one of its hosts fails or boots, when a daemon
// gives its kernel a command for level 0, or when its leader has lost its lease from above.
//
// The periodic housekeeping steps of daemons in an idle group are skipped too, because they would find nothing new.
// This does not apply to hosts that take part in a higher level. Messages are processed as usual.
type group struct {
	w       *World
	number  uint16
	hosts   []host
	names   []string      // names lists the names of the hosts.
	changed time.Duration // changed is the time of the last activity.

	idle    bool
	leader  *host
	due     time.Duration // due is the send time of the first heartbeat that was not simulated.
	round   uint64        // round is the last round that was simulated.
	metered uint64        // metered counts the skipped rounds that have been added to the meter.
	// epoch is the epoch that the leader's heartbeats announced before it learned of the next one.
	epoch   uint64
	epochAt time.Duration // epochAt is when the leader learned of the next epoch.
}

const idleAfter = 10 // in intervals

func (g *group) noteActivity() { g.changed = g.w.Now }

// skippedHeartbeats returns the number of rounds since the group became idle, and the send time of the last one.
func (g *group) skippedHeartbeats() (n uint64, at time.Duration) {
	if g.w.Now < g.due {
		return 0, g.due - g.w.Interval
	}
	n = uint64((g.w.Now-g.due)/g.w.Interval) + 1
	return n, g.due + time.Duration(n-1)*g.w.Interval
}

// tryIdle is called when the leader is about to send a heartbeat. It makes the group idle instead if possible, and
// reports whether it did.
func (g *group) tryIdle(leader *host) bool {
	t := leader.lead.tallies[0]
	if g.w.EveryHeartbeat || g.idle || g.w.Now-g.changed < idleAfter*g.w.Interval ||
		t.Heartbeating == 0 || t.Requested != 0 || t.DueAt != leader.Clock() {
		return false
	}
	if t.Committed != t.Seq || t.Round <= t.Tell || t.Preparing != 0 || t.Upper == 0 || t.Suspects.Or(t.Failed).Or(t.Withheld) != (rules.Bitmap{}) {
		return false
	}
	if g.number != leader.group.number {
		return false
	}
	for s := range t.New.All() {
		if h := leader.lead.routes[0][s]; h != leader && !g.isSteadyFollower(h, s, t) {
			return false
		}
	}
	g.idle, g.leader, g.due, g.round, g.metered = true, leader, g.w.Now, t.Round, 0
	g.epoch, g.epochAt = leader.reg.Epoch, 0
	return true
}

// isSteadyFollower reports whether a member is up to date and does nothing but answer heartbeats.
func (g *group) isSteadyFollower(h *host, slot uint16, t *rules.Tally) bool {
	if h == nil || h.group != g || !h.up || h.lossIn+h.lossOut > 0 || h.lead != nil && h.lead.tallies[0] != nil {
		return false
	}
	r, heard := &h.reg, &t.Heard[slot]
	return r.State == rules.RegisterMember && r.Slot == slot && r.Promised == t.Ballot && r.HeartbeatBallot == t.Ballot &&
		r.HeartbeatRound == t.Round &&
		r.Accepted.Ballot == t.Ballot && r.Accepted.Seq == t.Seq && r.Committed.Seq == t.Seq && heard.Round == t.Round && heard.InTime&3 == 3
}

// catchUp applies the skipped heartbeats of an idle group to one host.
func (g *group) catchUp(h *host) {
	if !g.idle || !h.up || h.reg.State != rules.RegisterMember {
		return
	}
	n, at := g.skippedHeartbeats()
	t := g.leader.lead.tallies[0]
	if !t.New.Has(h.reg.Slot) || h.reg.HeartbeatRound >= g.round+n {
		return
	}
	arrived, r := at+frameLatency, &h.reg
	if h == g.leader {
		arrived = at
		g.catchUpTally(n, at)
	}
	then := func(d time.Duration) rules.Time { return rules.Time(d) + 3600*second }
	r.SilenceUS = uint32(g.w.Interval / time.Microsecond)
	r.HeartbeatRound, r.HeartbeatAt, r.DaemonAt = g.round+n, then(arrived), then(at)
	r.Heard = t.New
	r.Replied = [2]rules.Replied{
		{Round: r.HeartbeatRound, At: r.HeartbeatAt}, {Round: r.HeartbeatRound - 1, At: r.HeartbeatAt - rules.Time(g.w.Interval)},
	}
	r.LeaseUntil = r.Replied[1].At + rules.Time(r.LeaseUS)*1000
	upper := g.leader.at(2)
	epoch, digest := upper.Epoch, upper.EpochDigest
	if g.epochAt > at {
		epoch, digest = g.epoch, 0
	}
	if epoch < r.Epoch { // A register accepts no lease for an epoch below its own.
		return
	}
	r.Epoch, r.EpochDigest = epoch, digest
	if left := upper.RemainingUS(then(at)); left == rules.NoUpper {
		r.UpperUntil = rules.MaxTime
	} else {
		r.UpperUntil = r.Replied[1].At + rules.Time(left)*1000
	}
}

// catchUpTally applies n skipped rounds to the leader's tally.
func (g *group) catchUpTally(n uint64, at time.Duration) {
	t := g.leader.lead.tallies[0]
	more := g.round + n - t.Round
	last := rules.Time(at) + 3600*second
	fill := func(history uint64) uint64 {
		if more > 63 {
			return ^uint64(0)
		}
		return history<<more | (1<<more - 1)
	}
	t.Round += more
	t.DueAt, t.Counted, t.CountedAt, t.QuorumAt = last.Add(g.w.Interval), fill(t.Counted), last, t.Round-1
	for b := range min(more, uint64(len(t.SentAt))) {
		t.SentAt[(t.Round-b)%uint64(len(t.SentAt))] = last - rules.Time(b)*rules.Time(g.w.Interval)
	}
	for s := range t.New.All() {
		m, h := &t.Members[s], &t.Heard[s]
		h.Round, h.Answered, h.InTime = t.Round, fill(h.Answered), fill(h.InTime)
		h.ReplyAt, h.DaemonAgeMS = last.Add(2*frameLatency), 0
		if s == g.leader.reg.Slot {
			h.ReplyAt = last
		}
		m.Round, m.ReplyAt, m.DaemonAgeMS = t.Round, h.ReplyAt, 0
	}
}

// noteEpoch records that the leader has learned of a new epoch at level 1. The argument is the previous epoch.
func (g *group) noteEpoch(h *host, epoch uint64) {
	if g.idle && h == g.leader {
		g.epoch, g.epochAt = epoch, g.w.Now
	}
}

// wakeIfIsolated ends the idle state if the leader's lease from above has ended. It must be called before a frame can
// renew that lease, because catchUp would apply the new lease to heartbeats that were sent without it.
func (g *group) wakeIfIsolated(h *host) {
	if g.idle && h == g.leader && !h.at(rules.LeaderAt(1)).Valid(h.Clock()) {
		g.wake()
	}
}

// wake ends the idle state, so that heartbeats are simulated again.
func (g *group) wake() {
	if !g.idle {
		return
	}
	g.account()
	for i := range g.hosts {
		if h := &g.hosts[i]; h != g.leader {
			g.catchUp(h)
		}
	}
	g.catchUp(g.leader)
	g.idle = false
	g.changed = g.w.Now
	g.leader.scheduleHeartbeat(0)
	for i := range g.hosts {
		h := &g.hosts[i]
		if !h.up {
			continue
		}
		if r := &h.reg; r.HeartbeatAt != 0 {
			h.watchLeader(0, h.until(r.HeartbeatAt.Add(r.SilentAfter())))
		}
		if h.stepAt == 0 { // Resume the housekeeping steps on their original schedule.
			h.schedule(maxSleep - (g.w.Now-h.lastStep)%maxSleep)
		}
	}
}

// account adds the skipped heartbeats and their replies to the meter.
func (g *group) account() {
	n, _ := g.skippedHeartbeats()
	if more := n - g.metered; g.idle && more > 0 {
		g.metered = n
		t := g.leader.lead.tallies[0]
		for s := range t.New.All() {
			if h := g.leader.lead.routes[0][s]; h != g.leader {
				g.w.meter.frames(g.leader, h, more)
				g.w.meter.frames(h, g.leader, more)
			}
		}
	}
}
