package bootstrap

import (
	"cmp"
	"slices"

	"rollcall/control/record"
	"rollcall/control/rules"
)

// A proposal needs a majority of the recorded founders, because one of them has stored whatever the last lifetime
// relied on. It also needs a majority of the founders in the proposer's file, so that a record from another cluster
// cannot start that cluster here. The new lifetime keeps the recorded list, and its root then changes the list as
// usual.

// lastInstance returns the latest instance that a record knows to have begun. A node that was never a founder knows
// one only through its list of founders.
func lastInstance(r *record.InstanceRecord) uint32 {
	if r.Founders.Identity() == 0 {
		return r.Instance
	}
	return max(r.Instance, r.Founders.Version.Instance)
}

// startsAfresh reports whether no earlier lifetime counts, because none is known or an operator has abandoned it.
func (f *Founder) startsAfresh(known *record.InstanceRecord) bool {
	return lastInstance(known) <= f.Abandoned
}

// recordedQuorums returns the lists of founders whose majorities may have stored something that still counts.
func (f *Founder) recordedQuorums(n Node, known *record.InstanceRecord) record.Quorums {
	if f.startsAfresh(known) {
		return nil
	}
	return known.Founders.Quorums(n.Config().Founders)
}

// quorums returns the lists of founders of which each must have a majority for a proposal.
func (f *Founder) quorums(n Node, known *record.InstanceRecord) record.Quorums {
	return append(f.recordedQuorums(n, known), n.Config().Founders)
}

// holders returns the selected nodes among those that keep a record, which are this founder and some that have
// answered.
func (f *Founder) holders(n Node, selected func(name string) bool) []record.Holder {
	all := []record.Holder{n.Record().Holder()}
	for i := range f.States {
		if s := &f.States[i]; !s.state.Volatile {
			all = append(all, record.Holder{Name: s.From.Name, Former: s.state.Record.Owner.Node})
		}
	}
	return slices.DeleteFunc(all, func(h record.Holder) bool { return !selected(h.Name) })
}

// outgoingFounders returns the nodes that have answered and count as recorded founders, although this node's file lacks
// them. A renamed founder is among them under its new name.
func (f *Founder) outgoingFounders(n Node, known *record.InstanceRecord) (peers []rules.Peer) {
	recorded := f.recordedQuorums(n, known).Names()
	for _, h := range f.holders(n, func(name string) bool { return !n.Config().IsClusterFounder(name) }) {
		if slices.Contains(recorded, h.In(recorded)) {
			peers = append(peers, f.answerOf(h.Name).From)
		}
	}
	return peers
}

// unlistedFounders returns the names of the other recorded founders that this node's file lacks. They are no contacts,
// and they send no queries if they have left or have a leader, so this node must ask them by name.
func (f *Founder) unlistedFounders(n Node, known *record.InstanceRecord) []string {
	listed := append([]string{n.Config().Self.Name}, n.Config().Founders...)
	return slices.DeleteFunc(f.recordedQuorums(n, known).Names(), func(name string) bool { return slices.Contains(listed, name) })
}

// proposeIdentity adds an identity to the evidence for a cluster's first instance. The voters store it, so a second
// attempt proposes the same one.
func (f *Founder) proposeIdentity(n Node) {
	if l := &f.Evidence.Founders; lastInstance(&f.Evidence) == 0 {
		l.Drawn, l.Version.Instance = cmp.Or(l.Drawn, drawIdentity(n)), f.Proposed.Instance
	}
}

// drawIdentity returns a random identity. The data plane has drawn the node's incarnation at random.
func drawIdentity(n Node) record.Identity { return record.Identity(n.Register().Incarnation) }

// FirstFounders returns the identity and the founders with which the proposed lifetime begins. If only blank founders
// have voted for a new instance, its number may have been used before, so it begins a cluster with a new identity.
func (f *Founder) FirstFounders(n Node) record.FounderList {
	known := &f.Evidence
	// A vote for the instance in which the list began is as good as a record, because the voter has forgotten nothing.
	isForFirst := func(v record.BootstrapVote) bool { return v.Instance == known.Founders.Version.Instance }
	switch isVouched := f.Restarts || len(f.withRecords(n, f.Votes)) > 0 || slices.ContainsFunc(known.Votes, isForFirst); {
	case !isVouched && known.Founders.Identity() != 0:
		return record.FirstList(drawIdentity(n), n.Config().Founders, f.Proposed)
	case f.startsAfresh(known):
		return record.FirstList(cmp.Or(known.Founders.Drawn, drawIdentity(n)), n.Config().Founders, f.Proposed)
	}
	return known.Founders
}
