package bootstrap

import (
	"fmt"
	"slices"
	"time"

	"rollcall/control/awaiting"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
	"rollcall/view/hostlist"
)

// waitingNodes counts the nodes that ask a founder to join while there is no cluster. It divides time into periods of
// Settings.ContactCycle. A node counts as waiting if it asked in the current period or in the previous one.
type waitingNodes struct {
	periodStart rules.Time // periodStart is when the current period began.
	// Current and previous are the sets of nodes that asked in the current and in the previous period.
	Current, previous map[string]bool
	count             int // count is the size of the union of both sets.

	groups []protocol.GroupReport // the newest report of each group whose nodes use a relay, and are not counted by name
}

// NoClusterAnswer returns a founder's answer to a join request while there is no cluster: the encoded reason, and
// the number of waiting nodes.
func (f *Founder) NoClusterAnswer(n Node, now rules.Time) (why string, waiting int) {
	return protocol.EncodeReason(f.Awaiting(n)), f.WaitingAt(n, now)
}

// CountWaiting counts a node that has asked to join while there is no cluster.
func (f *Founder) CountWaiting(n Node, now rules.Time, name string) {
	if slices.Contains(n.Config().Founders, name) {
		return
	}
	w := &f.Waiting
	if age, period := now.Since(w.periodStart), n.Config().ContactCycle(); w.Current == nil || age >= period {
		if w.previous = w.Current; age >= 2*period {
			w.previous = nil
		}
		w.periodStart, w.Current, w.count = now, map[string]bool{}, len(w.previous)
	}
	if !w.Current[name] && len(w.Current) < protocol.MaxWaiting {
		w.Current[name] = true
		if !w.previous[name] {
			w.count++
		}
	}
}

// KeepRequest stores the newest join request of a node that the inventory lists in this group, so that the node is
// admitted as soon as there is a cluster.
func (f *Founder) KeepRequest(n Node, m *protocol.Message) {
	if !slices.Contains(n.Config().Allowed, m.From.Name) {
		return
	}
	f.Requests = slices.DeleteFunc(f.Requests, func(r protocol.PendingJoin) bool { return r.Message.From.Name == m.From.Name })
	f.Requests = append(f.Requests, protocol.PendingJoin{ReceivedAt: n.Now(), Message: m})
}

// WaitingAt returns how many nodes besides the founders are waiting at the given time.
func (f *Founder) WaitingAt(n Node, now rules.Time) int {
	w := &f.Waiting
	count := w.inGroups(n, now)
	switch age, period := now.Since(w.periodStart), n.Config().ContactCycle(); {
	case age < period:
		count += w.count
	case age < 2*period:
		count += len(w.Current)
	}
	return min(count, 2*protocol.MaxWaiting)
}

// WasAnswered reports whether a member of a cluster has recently answered this node's join request.
func (f *Founder) WasAnswered(n Node, now rules.Time) bool {
	why, refusedAt := n.LastAnswer()
	// A refused node asks less often, so the answer stays current for longer.
	refused := refusedAt != 0 && now.Since(refusedAt) < 2*protocol.RefusedRetryInterval
	return !why.IsZero() && (refused || now.Since(f.MemberHeardAt) < protocol.FreshFor)
}

// Awaiting returns what a node that belongs to no group is waiting for.
func (f *Founder) Awaiting(n Node) awaiting.Reason {
	switch running := f.DescribeRunningInstance(n.Now(), f.LeaderReports); {
	case f.WasAnswered(n, n.Now()):
		return n.LeadersReason()
	case running != "":
		return awaiting.LeaderUnreachable.Reason(running)
	}
	founders := n.Config().Founders
	if !n.Config().IsFounder() {
		return awaiting.Founders.Reasonf(
			"a group member or a founder: the cluster has not started, or this node cannot reach it; the founders are %s",
			hostlist.Fold(founders))
	}
	if n.Role() == member.Left { // This node queries no other founder, so it cannot count them.
		return awaiting.FounderLeft.Reasonf("a group member, or a founder that has not left; if no cluster runs, run `rollcall join` on %s",
			n.Config().Self.Name)
	}
	silent, left := f.missingFounders(n, founders)
	r := awaiting.Founders.Reasonf("no cluster yet: %d of %d founders have answered", len(founders)-len(silent), len(founders))
	if len(silent) > 0 {
		r = r.Append(fmt.Sprintf(", %d missing: %s", len(silent), hostlist.Fold(silent)))
	}
	if len(left) > 0 {
		r = awaiting.FounderLeft.Reasonf("%s, %d left: run `rollcall join` on %s", r.Text, len(left), hostlist.Fold(left))
	}
	if 2*(len(silent)+len(left)) >= len(founders) {
		return r
	}
	if f.Duplicate.IsDetected(n.Now()) {
		return r.Append("; " + whyDuplicate(n))
	}
	if running := f.describeUnendedInstance(n); running != "" {
		return awaiting.InstanceNotOver.Reason(r.Text + running)
	}
	return r.Append(fmt.Sprintf("; they will bootstrap it after detecting no other cluster for %v", n.Config().FoundWait))
}

// DescribeRunningInstance describes an instance that is running without this node, and names the leader that this node
// cannot reach. It returns "" if the answers show no such instance.
func (f *Founder) DescribeRunningInstance(now rules.Time, answers []PeerState) string {
	leader, instance := "", uint32(0)
	var followers []string
	for i := range answers {
		if s := &answers[i]; s.leader != "" && now.Since(s.at) <= protocol.FreshFor && s.state.Register > f.Abandoned {
			followers = append(followers, s.From.Name)
			leader, instance = s.leader, max(instance, s.state.Register)
		}
	}
	if len(followers) == 0 {
		return ""
	}
	return fmt.Sprintf("an answer from %s, the leader of instance %d, followed by %s", leader, instance, hostlist.Fold(followers))
}

// missingFounders returns those of the named founders that have not answered recently, and those that have left at the
// operator's request.
func (f *Founder) missingFounders(n Node, names []string) (silent, left []string) {
	for _, name := range names {
		switch s := f.freshState(n, name, protocol.FreshFor); {
		case name == n.Config().Self.Name:
		case s == nil:
			silent = append(silent, name)
		case s.state.Left:
			left = append(left, name)
		}
	}
	return silent, left
}

// describeUnendedInstance returns a clause for the status that names an instance that may still be running, and the
// voters that must answer before another can start. It returns "" if there is no such instance.
func (f *Founder) describeUnendedInstance(n Node) string {
	known := f.asEvidence(n, f.mergedRecord(n, protocol.FreshFor))
	answers, last := func(name string) bool { return f.mayVote(n, name, protocol.FreshFor) }, lastInstance(&known)
	if recorded := f.recordedQuorums(n, &known); !recorded.AreMetBy(f.holders(n, answers)) {
		return fmt.Sprintf("; the recorded founders are %s, and a majority of them must answer too; "+
			"start them, or if they are lost permanently, run `rollcall found --abandon %d`", hostlist.Fold(recorded.Names()), last)
	}
	if !f.coversLastMajority(n, &known, answers) {
		return fmt.Sprintf("; too few of them have a record, so a missing founder may know of a later instance than %d; "+
			"start it, or if it is lost permanently, run `rollcall found --abandon %d`", last, last)
	}
	for _, old := range record.PossiblyRunning(&known, f.Abandoned) {
		silent := func(name string) bool { return name != "" && !f.mayVote(n, name, protocol.FreshFor) }
		if !record.IsQuorum(&old, silent) {
			continue
		}
		var names []string
		for _, v := range old.Voters {
			if silent(v.Name) {
				names = append(names, v.Name)
			}
		}
		return fmt.Sprintf("; instance %d may still be running: of its %d voters, these have not answered: %s; "+
			"if a majority of them is lost permanently, run `rollcall found --abandon %d`",
			old.Instance, len(old.Voters), hostlist.Fold(names), old.Instance)
	}
	return ""
}

// reportFor is how long a founder redirects a group's nodes to the relay that reported last. A relay asks its contacts
// in turn, about one a second.
const reportFor = 10 * time.Second

// CountGroup stores a report unless a node of lower rank speaks for the group. In that case it returns that node's
// address.
func (w *waitingNodes) CountGroup(n Node, now rules.Time, g protocol.GroupReport) (relay string) {
	g.ReceivedAt = now
	switch i := slices.IndexFunc(w.groups, func(o protocol.GroupReport) bool { return o.Group == g.Group }); {
	case i < 0 && len(w.groups) < len(n.Config().Inventory):
		w.groups = append(w.groups, g)
	case i < 0:
	case w.groups[i].Rank < g.Rank && w.groups[i].RPC != g.RPC && now.Since(w.groups[i].ReceivedAt) < reportFor:
		return w.groups[i].RPC
	default:
		w.groups[i] = g
	}
	return ""
}

// inGroups returns how many nodes wait according to recent reports.
func (w *waitingNodes) inGroups(n Node, now rules.Time) (count int) {
	for i := range w.groups {
		if g := &w.groups[i]; now.Since(g.ReceivedAt) < n.Config().ContactCycle() {
			count += g.Waiting
		}
	}
	return count
}

// WholeGroupWaits reports whether all the named nodes except founders have recently asked to join, either directly or
// through a relay whose configuration lists the same nodes.
func (w *waitingNodes) WholeGroupWaits(n Node, names []string) bool {
	if !slices.ContainsFunc(names, func(name string) bool {
		return !w.Current[name] && !w.previous[name] && !n.Config().IsClusterFounder(name)
	}) {
		return true
	}
	hash := protocol.HashNames(names)
	return slices.ContainsFunc(w.groups, func(g protocol.GroupReport) bool {
		return g.Complete == hash && n.Now().Since(g.ReceivedAt) < n.Config().ContactCycle()
	})
}
