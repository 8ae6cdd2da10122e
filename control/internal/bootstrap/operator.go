package bootstrap

import (
	"rollcall/control/awaiting"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// A node cannot tell whether a silent host is dead or cut off, so only an operator can release it from waiting for one.

// LatestInstance returns the highest instance that this node has heard of, including those that were only proposed.
func (f *Founder) LatestInstance(n Node) uint32 {
	known := max(lastInstance(&n.Record().InstanceRecord), f.joinersInstance, n.Record().Tried, n.Register().Instance, n.Host().HostInstance)
	for _, s := range f.States {
		known = max(known, s.state.Register, lastInstance(&s.state.Record), s.state.Record.Tried)
	}
	return known
}

// Abandon declares the instances up to the given one dead, until this node follows a leader again.
func (f *Founder) Abandon(n Node, instance uint32) {
	f.Abandoned, f.ignoresDuplicate = max(f.Abandoned, instance), true
	n.Record().DropVotes(func(v *record.BootstrapVote) bool { return v.Instance <= instance })
}

// WhyBound explains that a vote keeps this node out of a running cluster. It returns the zero value if none does. Only
// current answers count, because the leader in an older report may belong to the lifetime that the vote ends.
func (f *Founder) WhyBound(n Node, now rules.Time) awaiting.Reason {
	votes := n.Record().Votes
	if len(votes) == 0 || n.Register().State != rules.RegisterVacant || f.DescribeRunningInstance(now, f.States) == "" {
		return awaiting.Reason{}
	}
	return awaiting.Vote.Reasonf("%s to withdraw its restart of the cluster, for which this node has voted; start that founder, "+
		"or run `rollcall recover` if it is lost permanently", votes[len(votes)-1].Proposer)
}

// CancelVotes drops the votes for the proposer that WhyBound names, and reports whether it did. The rest of the record
// stays, because this founder may have the only copy of the last view.
func (f *Founder) CancelVotes(n Node) bool {
	if f.WhyBound(n, n.Now()).IsZero() {
		return false
	}
	proposer := n.Record().Votes[len(n.Record().Votes)-1].Proposer
	return n.Record().DropVotes(func(v *record.BootstrapVote) bool { return v.Proposer == proposer })
}
