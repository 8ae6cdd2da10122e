package leader

import (
	"time"

	"rollcall/control/internal/admission"
	"rollcall/control/internal/consensus"
	"rollcall/control/internal/member"
	"rollcall/control/internal/quarantine"
	"rollcall/control/rules"
	"rollcall/view"
)

// Leader is the state of a leader beyond its register and tally. It detects failures itself and combines that with
// its other parts:
//
//   - The proposer puts views to the vote.
//   - The admitter assigns slots to joining nodes, and uses the proposer to add them to the view.
//   - The scheduler places VMs. It belongs to the node, and a leader sees it only through an interface.
//
// The parts point to each other, so a leadership must not be copied. Reset prepares it for use.
type Leader struct {
	Proposer  consensus.Proposer
	Admitter  admission.Admitter
	Failures  consensus.Failures
	scheduler Scheduler

	accusing uint64 // accusing is the mask of the rounds that count against a silent member, as of the last sweep.
	link     ownLink
	withheld withholding

	// cutOff is set if no quorum answered the last completed round. The leader then proposes no removal for silence,
	// because the proposal would outlast the stall and remove members that may be back by then.
	cutOff bool

	// Preferred is the set of healthy members that the operator prefers to this node as the leader.
	Preferred      rules.Bitmap
	preferredSince rules.Time // preferredSince is the time since which all members of Preferred have been healthy.
}

// Scheduler is what a leader needs from VM placement.
type Scheduler interface {
	admission.Scheduler

	// LeavingHosts returns those of the leaving members that may run VMs. Their leases must end before their removal.
	LeavingHosts(n *member.State, leaving rules.Bitmap) rules.Bitmap
}

// Reset discards the state of the previous term and starts a new one from p. A node that does not lead passes the zero
// proposer.
func (l *Leader) Reset(p consensus.Proposer, s Scheduler, departures *quarantine.Tracker) {
	*l = Leader{Proposer: p, scheduler: s}
	l.Proposer.Failures = &l.Failures
	l.Admitter = admission.New(&l.Proposer, s, departures)
}

// IsIdle reports whether the leader has nothing to do until the tally wakes it.
func (l *Leader) IsIdle(n *member.State) bool {
	if !l.Proposer.Decided || !l.Proposer.HasCaughtUp(n) || n.Leaving || l.roundsInDoubt(n) > 0 ||
		n.Reg.Newest != n.Reg.Key || n.Tally.Outbid > l.Proposer.Ballot || l.Admitter.IsBusy() {
		return false
	}
	for s := l.Proposer.View.New.First(); s < rules.Slots; s = l.Proposer.View.New.Next(s + 1) {
		if l.Failures.MissedBefore[s] != 0 {
			return false
		}
	}
	return l.Failures.All().Or(l.withheld.from).And(l.Proposer.View.New).Empty()
}

// UpdateHeartbeats passes the contents of future heartbeats to the tally, if they have changed.
func (l *Leader) UpdateHeartbeats(n *member.State) {
	if n.Role != member.Leader || !l.Proposer.HeartbeatChanged {
		return
	}
	i := n.Cfg.Interval
	committed := l.Proposer.Committed
	// The first view of an instance or generation has no predecessor.
	if !l.Proposer.Decided && l.Proposer.FirstSeq == l.Proposer.View.Seq {
		committed = 0
	}
	c := rules.Command{
		Kind: rules.CommandBeat, Ballot: l.Proposer.Ballot, Seq: l.Proposer.View.Seq, New: l.Proposer.View.New, Old: l.Proposer.View.Old, WindowNS: uint64(i),
		Silent: l.Proposer.RemovedAsSilent, Stale: l.Proposer.RemovedAsStale, Since: n.Now,
		Beats: rules.Beats{
			Committed: committed, Digest: l.Proposer.View.Digest, Roster: l.Proposer.View.Roster, Epoch: l.Proposer.Committed, EpochDigest: l.Proposer.DecidedDigest(),
			Withheld: l.withheld.from.Or(l.Proposer.ReassignedSlots(n)), Key: l.Proposer.SigningKey(n), GraceNS: uint64(n.Cfg.AgentGrace), Tell: l.Proposer.NotifyUntil, Parted: l.Proposer.RecentlyRemoved,
			IntervalUS: uint32(i / time.Microsecond), LeaseUS: uint32(n.Cfg.LeaseLength() / time.Microsecond),
			Rounds: uint32(n.Cfg.Rounds), StaleMS: uint32(staleAfter / time.Millisecond), Kin: l.Proposer.OwnSlots(n), Began: l.Proposer.FirstSeq,
			Patience: l.Proposer.DaemonTimeout(n), CalmUntil: l.Proposer.NoRemovalUntil,
		},
	}
	if n.Upper != nil {
		c.Beats.Upper = 1
	}
	if l.Proposer.SendNow {
		c.Now = 1
		n.WakeAt(n.Now.Add(rules.MissedAfter(i)))
	}
	l.Proposer.HeartbeatChanged, l.Proposer.SendNow = false, false
	n.Command(c)
}

// A leader yields to a member that the operator prefers. A change of leader interrupts all leases for a few intervals,
// so the successor must have been healthy for yieldAfter. In case the successor cannot keep the leadership, a node
// yields at most once per yieldInterval.
const (
	yieldAfter    = 10 * time.Second
	yieldInterval = time.Minute
)

// ShouldYield reports whether the leader should transfer leadership to a preferred member now. It does not while any
// other change is in progress.
func (l *Leader) ShouldYield(n *member.State) bool {
	if n.Cfg.Preferences == nil {
		return false
	}
	healthy := l.preferredMembers(n)
	switch both := l.Preferred.And(healthy); {
	case both.Empty():
		l.Preferred, l.preferredSince = healthy, n.Now
		return false
	default:
		l.Preferred = both
	}
	if due := l.preferredSince.Add(yieldAfter); n.Now.Before(due) {
		n.WakeAt(due)
	}
	busy := !l.Proposer.Decided || n.Leaving || l.Admitter.IsBusy() || !l.Failures.All().And(l.Proposer.View.New).Empty()
	return !busy && n.Now.Since(l.preferredSince) >= yieldAfter && (n.YieldedAt == 0 || n.Now.Since(n.YieldedAt) >= yieldInterval)
}

// preferredMembers returns the healthy voters that the operator prefers to this leader. A voter is healthy if its
// kernel answers directly and its daemon is running.
func (l *Leader) preferredMembers(n *member.State) rules.Bitmap {
	own := n.Cfg.Preferences[n.Cfg.Self.Name]
	healthy := l.Proposer.OtherVoters(n).Minus(n.Tally.Relayed).Minus(l.withheld.from)
	for s := healthy.First(); s < rules.Slots; s = healthy.Next(s + 1) {
		if n.Cfg.Preferences[n.NameOf(s)] >= own || n.MemberStates[s] != view.Alive || !l.Proposer.HeardRecently(n, s) {
			healthy.Clear(s)
		}
	}
	return healthy
}
