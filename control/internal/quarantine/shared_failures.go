package quarantine

import (
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/rules"
)

// sharedFailures distinguishes a node's own failures from those that it shares with its network (G13). Every member
// keeps this state from its own observations, so that a new leader has judged past removals as the old leader did.
//
// A failure is shared if another node of the group failed at about the same time, or if the whole group had just been
// interrupted. The second rule covers a switch that stalls and brings one port back later than the others.
type sharedFailures struct {
	// lastFailed is the node that failed last, or empty if several nodes failed in that view.
	lastFailed string
	// lastFailedAt is when the view without that node was installed. It is zero if no node has failed.
	lastFailedAt rules.Time

	interruption interruption
}

// interruption is the latest period in which this node received no heartbeats. Its zero value means that there was
// none.
type interruption struct {
	leader  string     // the leader whose heartbeats stopped
	began   rules.Time // when the last heartbeat arrived
	until   rules.Time // the first step at which heartbeats had resumed, or the latest step if they have not
	ongoing bool
}

// togetherWithin is the longest time between the removals of two nodes that failed together. It is short, because two
// nodes that flap independently would otherwise excuse each other.
func togetherWithin(r *rules.Register) time.Duration { return max(2*r.Calm(), time.Second) }

// aftermath is how long after an interruption a leader may take to remove the nodes that did not return with the
// others.
func aftermath(r *rules.Register) time.Duration { return max(3*r.Calm(), time.Second) }

// watchHeartbeats records interruptions. A member must call it in every step, and the data plane causes a step when
// heartbeats stop. If a long interruption turns out to have begun right after a node failed, watchHeartbeats returns
// the name of that node, whose port was probably the first to stall.
func (s *sharedFailures) watchHeartbeats(n *member.State) (earlier string) {
	r, i := &n.Reg, &s.interruption
	// A leader receives its own heartbeats, so it notices an interruption by the end of its lease. Its
	// tally wakes it in every round that lacks witnesses.
	unanswered := r.Leader() == r.Slot && r.LeaseUntil != 0 && !r.Leased(n.Now)
	silent := r.HeartbeatAt != 0 && (unanswered || n.Now.Since(r.HeartbeatAt) >= r.SilentAfter())
	if silent && !i.ongoing && !i.isRecent(n) {
		*i = interruption{leader: n.NameOf(r.Leader()), began: r.HeartbeatAt}
	}
	if silent || i.ongoing {
		i.until, i.ongoing = n.Now, silent
	}
	if silent && i.isLong(n) && i.began.Since(s.lastFailedAt) <= togetherWithin(r) {
		return s.lastFailed
	}
	return ""
}

// isLong reports whether the interruption lasted longer than an election after the failure of a leader.
func (i *interruption) isLong(n *member.State) bool { return i.until.Since(i.began) > 2*n.Reg.Calm() }

func (i *interruption) isRecent(n *member.State) bool {
	return i.until != 0 && n.Now.Since(i.until) <= aftermath(&n.Reg)
}

// explains reports whether the interruption explains the removal of a node. A leader that fails interrupts the
// heartbeats itself, so that leader is excused only if the interruption was long. After the cluster was away, the
// removals come only when the nodes' time to return is over.
func (i *interruption) explains(n *member.State, name string) bool {
	followsOutage := n.Now.Since(max(i.until, n.Away.ReturnBy)) <= aftermath(&n.Reg)
	return followsOutage && (name != i.leader || i.isLong(n))
}

// record notes the nodes that failed in the view that is being installed, and reports whether they failed together
// with each other or with an earlier node. If that earlier node had failed alone until now, record returns its name.
func (s *sharedFailures) record(n *member.State, failed []string) (together bool, earlier string) {
	if len(failed) == 0 {
		return false, ""
	}
	alone := ""
	if len(failed) == 1 {
		alone = failed[0]
	}
	if s.lastFailedAt != 0 && n.Now.Since(s.lastFailedAt) <= togetherWithin(&n.Reg) && s.lastFailed != alone {
		together, earlier = true, s.lastFailed
	}
	s.lastFailed, s.lastFailedAt = alone, n.Now
	return together || alone == "", earlier
}

// excuses reports whether the removal of a node was announced, or follows an interruption of the whole group.
func (s *sharedFailures) excuses(n *member.State, name string) bool {
	announced := n.Cfg.Announced.Down[name] || n.Cfg.Announced.Maintenance[name]
	return announced || s.interruption.explains(n, name)
}
