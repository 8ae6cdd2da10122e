package bootstrap

import (
	"slices"

	"rollcall/control/protocol"
	"rollcall/control/record"
)

// Every argument about the founders rests on the overlap of two majorities: a founder that stored a view or a vote is
// asked again later. A founder whose disk was replaced has forgotten both, and cannot tell that from never having had a
// record. A founder whose record names no instance is therefore called blank. So is one whose record is a copy, such
// as a restored backup. Once an instance is known, at least half of the founders must vote and have records, unless all
// founders vote or an operator has abandoned that instance.
//
// The record of another founder may be outdated, so a blank founder gets a record only in these ways:
//   - A view is decided with it as a member.
//   - It copies the record of a leader that has a lease.
//   - It copies a record of a lifetime for which it has voted. Its disk is older than that lifetime, so it has
//     forgotten nothing of it. Its own proposal does not count, because another founder has begun that lifetime.

// Learn merges the record in a MessageState into this node's record, unless that would end a blank founder's wait too
// early.
func Learn(n Node, m *protocol.Message) {
	leads := m.Standing != nil && m.Answer != nil && m.Answer.Why == m.From.Name
	voted := slices.ContainsFunc(n.Record().Votes, func(v record.BootstrapVote) bool {
		return record.VotedFor(&v) == record.Current(&m.State.Record) && v.Proposer != n.Config().Self.Name
	})
	if leads {
		n.Record().Merge(&m.State.Record)
		n.Record().Vouch()
	} else if voted || n.Record().Instance != 0 || !n.Config().IsFounder() {
		n.Record().Merge(&m.State.Record)
	}
}

// NoteFirstRoster lets a blank founder vote for an instance after all, if m is the first roster of that instance and
// gives the founder a slot. The founder has had no register since the proposal, so it has confirmed nothing yet.
// Without the vote, it could get no record if the proposer failed before the first view was decided.
//
// The founder's own proposal may have crossed the roster, or its record may be a copy with votes for earlier lifetimes.
// It drops those votes, because Learn would accept an outdated record for them, and then counts as an empty disk.
func (f *Founder) NoteFirstRoster(n Node, l record.Lifetime, m *protocol.Message) {
	r := n.Record()
	if isFirst := m.Epoch == 0; !isFirst || !n.Config().IsFounder() || r.Instance != 0 {
		return
	}
	f.WithdrawProposal(n)
	r.DropVotes(func(v *record.BootstrapVote) bool { return record.VotedFor(v).Before(l) })
	r.Vouch()
	if len(r.Votes) == 0 {
		r.VoteFor(l, m.From.Name, m.Roster)
	}
}

// isBlank reports whether the named founder is not known to have a record of any instance.
func (f *Founder) isBlank(n Node, name string) bool {
	if name == n.Config().Self.Name {
		return record.IsBlank(&n.Record().InstanceRecord)
	}
	s := f.answerOf(name)
	return s.state.Volatile || record.IsBlank(&s.state.Record)
}

// coversLastMajority reports whether the founders that vote include one that remembers what the last majority stored.
func (f *Founder) coversLastMajority(n Node, known *record.InstanceRecord, votes func(name string) bool) bool {
	voting := f.holders(n, votes)
	recorded := slices.DeleteFunc(slices.Clone(voting), func(h record.Holder) bool { return f.isBlank(n, h.Name) })
	return known.Instance == 0 || !slices.ContainsFunc(f.recordedQuorums(n, known), func(all []string) bool {
		return record.Count(all, voting) < len(all) && 2*record.Count(all, recorded) < len(all)
	})
}

// withRecords returns those of the named founders that are not blank.
func (f *Founder) withRecords(n Node, names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return f.isBlank(n, name) })
}

// lacksOnlyRecord reports whether this node is the only founder and the only voter, and is blank. No other node can
// then lead the last instance, and no record tells which of its generations have begun.
func lacksOnlyRecord(n Node) bool {
	return n.Record().IsOnlyHead() && record.IsBlank(&n.Record().InstanceRecord)
}

// abandonIfOnlyRecordIsLost lets such a founder abandon the instance of its groups without an operator. It first waits
// for FoundWait without news of a valid view, because the other nodes' files may have given seats to more nodes.
func (f *Founder) abandonIfOnlyRecordIsLost(n Node) {
	if !lacksOnlyRecord(n) {
		return
	}
	if f.Abandoned = 0; !n.WaitsUntil(n.Host().RunningAt.Add(n.Config().FoundWait)) {
		f.Abandoned = max(f.joinersInstance, n.Host().HostInstance, lastInstance(&n.Record().InstanceRecord))
	}
}
