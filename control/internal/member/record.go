package member

import (
	"cmp"
	"slices"

	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// RecordKeeper maintains a node's InstanceRecord and tracks whether it has reached the disk. Only founders write it
// to disk.
type RecordKeeper struct {
	record.InstanceRecord
	node *State // the node that owns the record
	// Saving is a copy of Input.Unsaved.
	Saving bool
}

// VoteFor commits this node to a proposal for which it has not voted yet. A node that is not a founder remembers the
// vote only while its daemon runs, or through the promise in its register. A vacant register cannot promise, so it
// notes the proposed roster instead (see HasForgottenVote).
func (k *RecordKeeper) VoteFor(l record.Lifetime, proposer string, r *rules.Roster) {
	if len(k.Votes) >= record.MaxVotes {
		return
	}
	v := record.BootstrapVote{Instance: l.Instance, Generation: l.Generation, Proposer: proposer}
	for i := range r.Entries {
		v.Voters = append(v.Voters, record.Voter{Name: r.Entries[i].Name, RPC: r.Entries[i].RPC})
	}
	k.Votes = append(k.Votes[:len(k.Votes):len(k.Votes)], v)
	record.NoteAttempt(&k.InstanceRecord, l)
	k.Write()
	k.node.Out.RecordFirst = true
	if !k.node.Cfg.IsFounder() && k.node.Reg.State == rules.RegisterVacant {
		k.node.Operate(rules.Operation{Kind: rules.OperationHold, Rosters: [rules.HeldRosters]uint64{r.Version()}})
	}
}

// HasForgottenVote reports whether the node's previous daemon voted for a lifetime while the register was vacant. A new
// daemon must then take a new incarnation. Otherwise the node could join an earlier lifetime whose first view names it,
// although that lifetime was ended with its vote (G3).
func (k *RecordKeeper) HasForgottenVote() bool {
	return k.node.Reg.State == rules.RegisterVacant && k.node.Reg.Rosters[0] != 0
}

// DropVotes removes the votes that the function selects, and reports whether there were any.
func (k *RecordKeeper) DropVotes(drop func(*record.BootstrapVote) bool) bool {
	kept := slices.DeleteFunc(slices.Clone(k.Votes), func(v record.BootstrapVote) bool { return drop(&v) })
	if len(kept) == len(k.Votes) {
		return false
	}
	k.Votes = kept
	k.Write()
	k.node.Out.RecordFirst = true
	return true
}

// A record must be complete, or a restart could overlook a quorum with which the old generation continues. A node
// therefore records a view in only two cases, and otherwise keeps its older record, which remains true:
//
//   - Its register holds the decided view together with an older anchor (FollowRegister).
//   - The leader confirms that no leader will continue from an earlier view (Settle).

// FollowRegister records the register's view if that is decided, and should replace an earlier view as the anchor.
func (k *RecordKeeper) FollowRegister() {
	if a := &k.node.Reg.Accepted; !k.node.SameVoters(a.New, a.Old) && !k.HasAcceptedView() && !k.node.LacksHeads(a) {
		k.learnView(k.votersIn(a.Old))
	}
}

// HasAcceptedView reports whether the recorded view is the one that the register has accepted.
func (k *RecordKeeper) HasAcceptedView() bool {
	return k.Instance == k.node.Reg.Instance && k.Epoch == k.node.Reg.Accepted.Seq
}

// Settle records that no leader will continue from a view before the given epoch.
func (k *RecordKeeper) Settle(epoch uint64) {
	switch {
	case k.Instance == k.node.Reg.Instance && k.Epoch == epoch:
		settled := k.InstanceRecord
		settled.Settled = true
		k.learn(&settled)
		k.Vouch()
	case k.node.Reg.Accepted.Seq == epoch:
		k.learnView(nil)
	}
}

// learnView records the register's view with the voters of its anchor, or as settled if there are none. It does nothing
// unless the view is decided and the node knows the names of all its voters.
func (k *RecordKeeper) learnView(anchor []record.Voter) {
	n := k.node
	if !n.HasFounders() || !n.IsAcceptedDecided() {
		return
	}
	a := &n.Reg.Accepted
	r := record.InstanceRecord{
		Instance: n.Reg.Instance, Generation: a.Ballot.Generation(), Epoch: a.Seq,
		Voters: k.votersIn(a.New), Anchor: anchor, Settled: anchor == nil,
	}
	if !slices.Contains(r.Voters, record.Voter{}) {
		record.NoteAttempt(&r, record.Current(&r))
		k.StoreRoster(n.AcceptedRoster()) // A founder that has lost its record has also lost the VM table.
		k.learn(&r)
		k.Vouch()
	}
}

// Vouch notes that the record is up to date, even if it began as a copy.
func (k *RecordKeeper) Vouch() {
	if k.Owner.Copied {
		k.Owner.Copied = false
		k.Write()
	}
}

// Distrust notes that the record has turned out to be a copy, because it lacks something that this founder has stored.
func (k *RecordKeeper) Distrust() {
	k.Owner.Copied = true
	k.Write()
	k.node.Emit(protocol.Event{
		Kind: protocol.EventRefused,
		Why:  "running nodes have seen later epochs than this founder's record allows, so it counts as a restored copy",
	})
}

// LearnFounders merges a list of founders into the record.
func (k *RecordKeeper) LearnFounders(l *record.FounderList) {
	k.learn(&record.InstanceRecord{Founders: *l})
}

// Holder returns this node as a founder. The result is zero if it is none.
func (k *RecordKeeper) Holder() record.Holder {
	if !k.node.Cfg.IsFounder() {
		return record.Holder{}
	}
	return record.Holder{Name: k.node.Cfg.Self.Name, Former: k.Owner.Node}
}

// votersIn returns the voters among the members of the register's view or of its anchor. A voter that the view's roster
// does not name gets an empty entry, which preserves the size of the set. In an anchor, such a voter has rebooted and
// has another slot now.
func (k *RecordKeeper) votersIn(members rules.Bitmap) (l []record.Voter) {
	r := cmp.Or(k.node.AcceptedRoster(), new(rules.Roster))
	members = rules.Voters(k.node.Cfg.Level, members)
	for s := range members.All() {
		entry := cmp.Or(r.At(s), new(rules.Entry))
		l = append(l, record.Voter{Name: entry.Name, RPC: entry.RPC})
	}
	return l
}

// IsSettled reports whether the record is settled, and lists the voters of the register's view.
func (k *RecordKeeper) IsSettled() bool {
	n, a := k.node, &k.node.Reg.Accepted
	voters := rules.Voters(n.Cfg.Level, a.New)
	isComplete, life := k.Settled && !k.Owner.Copied, record.NewLifetime(n.Reg.Instance, a.Ballot.Generation())
	if !isComplete || record.Current(&k.InstanceRecord) != life || len(k.Voters) != voters.Len() {
		return false
	}
	for i, s := 0, voters.First(); s < rules.Slots; i, s = i+1, voters.Next(s+1) {
		if k.Voters[i].Name != n.NameOf(s) {
			return false
		}
	}
	return true
}

// learn merges o into the record, and writes the result if it differs. A record loses a vote only if it learns of the
// lifetime that the vote is for, or of a later one.
func (k *RecordKeeper) learn(o *record.InstanceRecord) {
	r := k.InstanceRecord
	if r.Learn(o); !record.Same(&r, &k.InstanceRecord) {
		k.InstanceRecord = r
		k.Write()
	}
}

// Merge adds what another node knows about the voters of an instance that this node does not belong to, because that
// node may be unreachable when it matters. It ignores that the instance was closed, because members that missed the
// shutdown may continue, and this node may join them.
func (k *RecordKeeper) Merge(o *record.InstanceRecord) {
	heard := record.InstanceRecord{
		Instance: o.Instance, Tried: o.Instance, TriedGeneration: o.Generation, Reserved: o.Reserved, Virtual: o.Virtual, Founders: o.Founders,
	}
	record.CopyView(&heard, o)
	k.learn(&heard)
}

// IsUnsaved reports whether the record is still on its way to the disk. A group without founders stores nothing, so it
// does not wait for the record that its host writes for the top level.
func (k *RecordKeeper) IsUnsaved() bool {
	writing := k.Saving || k.node.Out.Record != nil
	return k.node.HasFounders() && k.node.Cfg.WriteBehind && writing
}

// Begin replaces the record with that of a lifetime that this node is about to begin with the nodes in r. The record
// must reach the disk before anything else happens.
func (k *RecordKeeper) Begin(l record.Lifetime, epoch uint64, r *rules.Roster, founders record.FounderList) {
	k.InstanceRecord = record.InstanceRecord{
		Instance: l.Instance, Generation: l.Generation, Epoch: epoch, Settled: true,
		Tried: k.Tried, TriedGeneration: l.Generation, Virtual: k.Virtual,
		Founders: founders, Owner: record.Owner{Node: k.Owner.Node},
	}
	for i := range r.Entries {
		k.Voters = append(k.Voters, record.Voter{Name: r.Entries[i].Name, RPC: r.Entries[i].RPC})
	}
	k.Write()
	k.node.Out.RecordFirst = true
}

// Write asks the driver to write the record to disk, if this node is a founder.
func (k *RecordKeeper) Write() {
	if k.node.Cfg.IsFounder() {
		k.Owner.Cluster, k.Owner.Node = k.node.Cfg.Cluster, k.Holder().In(k.Founders.Names)
		r := k.InstanceRecord
		k.node.Out.Record = &r
	}
}

// StoreRoster stores the parts of a roster that must survive a power failure: its table of virtual clusters, and the
// highest generation of any group. A founder must do that before it confirms the roster.
func (k *RecordKeeper) StoreRoster(r *rules.Roster) {
	if !k.node.HasFounders() {
		return
	}
	o := record.InstanceRecord{Virtual: r.Virtual}
	if owner := record.OwnerOfGenerations(r); owner > 1 {
		o.Reserved = record.NewLifetime(k.node.Reg.Instance, owner)
	}
	k.learn(&o)
}
