package leader

import (
	"cmp"
	"fmt"
	"time"

	"rollcall/control/internal/handover"
	"rollcall/control/internal/member"
	"rollcall/control/rules"
	"rollcall/view"
)

// considerTransfer lets another node lead if this one is leaving, if its link is failing, or if the other is preferred.
// The node transfers leadership to itself if it must change its interval.
func (l *Leader) considerTransfer(n *member.State) Ending {
	if n.Leaving && l.proposer.decided && !n.Now.Before(l.leaveAt) {
		if e := l.leave(n); e.Next != Continue {
			return e
		}
	}
	if n.WantedInterval() != n.Cfg.Interval && l.proposer.decided {
		return Ending{Campaign, "the interval of the cluster's heartbeats has changed"}
	}
	if l.isOwnLinkFailing(n) {
		// If the uplink is at fault, the voters with gaps are those of other groups, and one of them should lead.
		reachable := l.reachableVoters(n)
		l.offer(n, cmp.Or(lossy(n, reachable), reachable), "a majority of the members does not answer this node reliably")
	}
	if OnlyFoundersVote(n) && !n.IsNamedFounder(n.Cfg.Self.Name) {
		l.offer(n, founders(n, l.reachableVoters(n)), "only founders may hold seats")
	}
	if l.shouldYield(n) {
		n.YieldedAt = n.Now
		return l.transfer(n, l.preferred, "that node is preferred as the leader")
	}
	return Ending{}
}

// founders returns the members of a set that are founders.
func founders(n *member.State, of rules.Bitmap) (b rules.Bitmap) {
	for s := range of.All() {
		if n.Cfg.IsClusterFounder(n.NameOf(s)) {
			b.Set(s)
		}
	}
	return b
}

// lossyGaps is the number of gaps (rules.Tally.Gaps) that shows a lossy or flapping path.
const lossyGaps = 3

// lossy returns the members of a set to which the path loses frames or flaps.
func lossy(n *member.State, of rules.Bitmap) (b rules.Bitmap) {
	for s := range of.All() {
		if n.Tally.Gaps(s) >= lossyGaps {
			b.Set(s)
		}
	}
	return b
}

// bestConnected returns the responsive members of a set that are not lossy, or the whole set if there are none.
func (l *Leader) bestConnected(n *member.State, of rules.Bitmap) rules.Bitmap {
	return cmp.Or(l.responsive(n, of.Minus(lossy(n, of))), of)
}

// isOwnLinkFailing reports whether the leader's own link is probably at fault. That takes a majority of at least two
// other voters. Each of them must answer only through relays, or must be lossy while the leader lacks witnesses.
//
// If a leader is given the role and finds the same fault at once, all links are probably bad. It then keeps the role
// for yieldInterval, because each new leader would have to start counting missed rounds again.
func (l *Leader) isOwnLinkFailing(n *member.State) bool {
	others := l.proposer.OtherVoters(n)
	troubled := others.And(n.Tally.Relayed)
	if !l.witnessed {
		troubled = troubled.Or(lossy(n, others))
	}
	if troubled.Len() < 2 || 2*troubled.Len() <= others.Len() {
		return false
	}
	if l.inherited && n.Now.Since(l.proposer.electedAt) < max(time.Second, 2*rules.RoundsMax*n.Cfg.Interval) {
		l.keepUntil = n.Now.Add(yieldInterval)
	}
	return !n.Now.Before(l.keepUntil)
}

// reachableVoters returns the voters on other hosts that answered the last round directly.
func (l *Leader) reachableVoters(n *member.State) rules.Bitmap {
	return l.proposer.OtherVoters(n).Minus(n.Tally.Doubtful).Minus(l.failures.suspects)
}

// LeaveNow ends the term of a leader that the operator has asked to leave, as soon as that is possible.
func (l *Leader) LeaveNow(n *member.State) Ending {
	l.leaveAt = n.Now
	return l.leave(n)
}

// leave transfers leadership to a voter that stays. The last voter closes the instance instead.
func (l *Leader) leave(n *member.State) Ending {
	others := rules.Voters(n.Cfg.Level, l.proposer.view.New)
	others.Clear(n.Reg.Slot)
	switch stay := l.answering(n, others.Minus(l.failures.leaving)); {
	case !stay.Empty():
		return l.transfer(n, l.bestConnected(n, stay), "this node is leaving")
	case !others.Empty(): // All other voters are leaving too or are silent, and the leader removes them first.
	case !l.proposer.decided: // Their removal is still under vote.
	// Keep sending heartbeats, because no other node is left to notify the removed members.
	case n.Tally.Round < l.proposer.notifyUntil && !l.proposer.recentlyRemoved.Empty():
	case OnlyFoundersVote(n), !l.childGroupsHaveOthers(n): // Otherwise it stays until another node has a seat.
		return Ending{Next: Close}
	}
	return Ending{}
}

// childGroupsHaveOthers reports whether the child groups have any member besides this leader's host.
func (l *Leader) childGroupsHaveOthers(n *member.State) bool {
	if n.Children == nil {
		return false
	}
	for _, g := range n.Children.Groups(l.proposer.view.New) {
		for m := range g.All() {
			if m.Name != n.Cfg.Self.Name {
				return true
			}
		}
	}
	return false
}

// transfer ends the term, and asks the first responsive successor among the given members to campaign. If none is
// responsive, it asks the first of them all.
func (l *Leader) transfer(n *member.State, among rules.Bitmap, why string) Ending {
	to := l.proposer.askToLead(n, cmp.Or(l.responsive(n, among), among))
	return Ending{StepDown, transferred(n, to, why)}
}

// OfferLeadership asks another member to take over, because this leader's daemon is about to stop or cannot write to
// its disk. The kernel would keep sending heartbeats, but joining nodes would have to wait.
func (l *Leader) OfferLeadership(n *member.State) {
	l.offer(n, l.bestConnected(n, l.reachableVoters(n)), "its daemon is about to stop, or cannot write to state_dir")
}

// OfferLeadershipTo asks a member to take over, because the root reaches that member and not this leader.
//
// If this leader was given the role for the same reason and never got a lease from above, the fault is not that of one
// host. It then keeps the role until the root has had time to remove the group, because the root waits for each new
// leader.
func (l *Leader) OfferLeadershipTo(n *member.State, p *rules.Peer) {
	if hasVolunteered(n, 2*handover.LongestElection(n)) && l.inherited && n.Upper.LeaseUntil == 0 {
		return
	}
	if entry := l.proposer.roster.Held(p); entry != nil {
		l.offer(n, l.reachableVoters(n).And(rules.Of(entry.Slot)), "the cluster leader gets no replies from this node")
	}
}

// offer asks the first responsive successor among the given members to campaign.
//
// Unlike in transfer, the heartbeats continue until the register promises the successor's ballot. The group therefore
// keeps its leader if the request is lost, or if the successor's daemon is stopping, as all daemons do in an upgrade. A
// leader that was just elected makes no offer, because leases would expire if the leadership moved again before they
// are extended.
func (l *Leader) offer(n *member.State, among rules.Bitmap, why string) {
	if to := l.responsive(n, among); !to.Empty() && n.Now.Since(l.proposer.electedAt) >= n.Reg.Calm() {
		l.offered = transferred(n, l.proposer.askToLead(n, to), why)
	}
}

// transferred describes a transfer of leadership for the event that ends the term.
func transferred(n *member.State, to uint16, why string) string {
	return fmt.Sprintf("transferred leadership to %s: %s", n.NameOf(to), why)
}

// responsive returns the members of a set whose kernels answered recently and whose daemons are running.
func (l *Leader) responsive(n *member.State, of rules.Bitmap) (awake rules.Bitmap) {
	for s := range of.All() {
		if l.states[s] == view.Alive && l.proposer.heardRecently(n, s) {
			awake.Set(s)
		}
	}
	return awake
}

// askToLead asks the first successor in a set to start an election, and returns its slot.
func (p *proposer) askToLead(n *member.State, of rules.Bitmap) (successor uint16) {
	successor = n.FirstSuccessor(of, n.Reg.Slot)
	n.SendFrame(rules.Of(successor), rules.Frame{Kind: rules.KindHandOver, To: successor, Ballot: p.ballot})
	return successor
}

// A leader yields to a member that the operator prefers. A change of leader interrupts all leases for a few intervals,
// so the successor must have been healthy for yieldAfter. In case the successor cannot keep the leadership, a node
// yields at most once per yieldInterval. A node that has replaced a leader which the root did not hear waits for
// unheardPause, because it cannot see whether that fault has been repaired.
const (
	yieldAfter    = 10 * time.Second
	yieldInterval = time.Minute
	unheardPause  = time.Hour
)

// hasVolunteered reports whether the node has offered, within the given time, to replace a leader that the root did
// not hear.
func hasVolunteered(n *member.State, within time.Duration) bool {
	return n.VolunteeredAt != 0 && n.Now.Since(n.VolunteeredAt) < within
}

// shouldYield reports whether the leader should transfer leadership to a preferred member now. It does not while any
// other change is in progress.
func (l *Leader) shouldYield(n *member.State) bool {
	if n.Cfg.Preferences == nil || l.inherited && hasVolunteered(n, unheardPause) {
		return false
	}
	healthy := l.preferredMembers(n)
	if l.preferred = l.preferred.And(healthy); l.preferred.Empty() {
		l.preferred, l.preferredSince = healthy, n.Now
		return false
	}
	if n.WaitsUntil(l.preferredSince.Add(yieldAfter)) {
		return false
	}
	busy := !l.proposer.decided || n.Leaving || l.admitter.isBusy() || !l.failures.all().And(l.proposer.view.New).Empty()
	return !busy && (n.YieldedAt == 0 || n.Now.Since(n.YieldedAt) >= yieldInterval)
}

// preferredMembers returns the healthy voters that the operator prefers to this leader. A voter is healthy if its
// kernel answers directly and reliably, and its daemon is running.
func (l *Leader) preferredMembers(n *member.State) rules.Bitmap {
	own := n.Cfg.Preferences[n.Cfg.Self.Name]
	healthy := l.proposer.OtherVoters(n).Minus(n.Tally.Relayed).Minus(l.withheld.from)
	healthy = l.responsive(n, healthy.Minus(lossy(n, healthy)))
	for s := range healthy.All() {
		if n.Cfg.Preferences[n.NameOf(s)] >= own {
			healthy.Clear(s)
		}
	}
	return healthy
}
