package member

import (
	"slices"

	"rollcall/control/internal/protocol"
	"rollcall/control/internal/record"
	"rollcall/control/rules"
	"rollcall/control/virtual"
)

// RecordKeeper maintains a node's InstanceRecord and tracks whether it has reached the disk. Only founders write it
// to disk.
type RecordKeeper struct {
	record.InstanceRecord
	node *State // the node that owns the record
	// Saving is a copy of Input.Unsaved.
	Saving bool
}

// VoteFor commits this node to a proposed lifetime. A node that is not a founder remembers the vote only while its
// daemon runs, or through the promise in its register.
func (k *RecordKeeper) VoteFor(l record.Lifetime, proposer string, r *rules.Roster) {
	if record.HasVote(&k.InstanceRecord, l, proposer) || len(k.Votes) >= record.MaxVotes {
		return
	}
	v := record.FoundVote{Instance: l.Instance, Generation: l.Generation, Proposer: proposer}
	for i := range r.Seats {
		v.Voters = append(v.Voters, record.Voter{Name: r.Seats[i].Name, RPC: r.Seats[i].RPC})
	}
	k.Votes = append(k.Votes[:len(k.Votes):len(k.Votes)], v)
	record.NoteAttempt(&k.InstanceRecord, l)
	k.Write()
	k.node.Out.RecordFirst = true
}

// DropVotes removes the votes that the function selects, and reports whether there were any.
func (k *RecordKeeper) DropVotes(drop func(*record.FoundVote) bool) bool {
	kept := slices.DeleteFunc(slices.Clone(k.Votes), func(v record.FoundVote) bool { return drop(&v) })
	if len(kept) == len(k.Votes) {
		return false
	}
	k.Votes = kept
	k.Write()
	k.node.Out.RecordFirst = true
	return true
}

// NoteDecided records the voters of a decided view.
func (k *RecordKeeper) NoteDecided(epoch uint64, members rules.Bitmap, rosters ...*rules.Roster) {
	generation := k.node.Reg.Committed.Ballot.Generation()
	if k.node.Role == Leader {
		generation = k.node.Reg.Promised.Generation()
	}
	k.recordVoters(generation, epoch, members, rosters)
}

// NoteAnnounced records the voters that a message with a roster names.
func (k *RecordKeeper) NoteAnnounced(m *protocol.Message) {
	k.recordVoters(uint16(m.Version), m.Epoch, m.Voters, []*rules.Roster{m.Roster})
}

// recordVoters records the voters of a decided view, unless the record already has a later view. It looks their names
// up in the given rosters first, and then in those that the node holds.
//
// A founder has the record on disk before it confirms the roster, and before it leaves. Other nodes keep the record in
// memory, so that a removed node can report that the instance continued without it.
func (k *RecordKeeper) recordVoters(generation uint16, epoch uint64, members rules.Bitmap, rosters []*rules.Roster) {
	members = rules.Voters(k.node.Cfg.Level, members)
	if len(k.node.Cfg.Founders) == 0 { // The root forms this group, so it needs no record.
		return
	}
	if members.Empty() || k.Instance == k.node.Reg.Instance && epoch < k.Epoch {
		return
	}
	rosters = slices.Grow(rosters, len(k.node.Rosters))
	for _, h := range k.node.Rosters {
		rosters = append(rosters, h.Roster)
	}
	r := record.InstanceRecord{
		Instance: k.node.Reg.Instance, Generation: generation, Epoch: epoch,
		Tried: k.Tried, TriedGeneration: k.TriedGeneration, Virtual: k.Virtual,
	}
	if k.Instance == r.Instance {
		r.Generation = max(r.Generation, k.Generation)
	}
	record.NoteAttempt(&r, record.Current(&r))
	var named bool
	if r.Voters, named = lookUpVoters(members, rosters); !named {
		return // A partial list would be unsafe, because a majority of it need not be a majority of the voters.
	}
	r.Anchor, r.Settled = k.anchorOf(&r, members, rosters)
	if record.Same(&r, &k.InstanceRecord) {
		return
	}
	k.InstanceRecord = r
	k.Write()
}

// Merge adds what another node knows about the voters of an instance that this node does not belong to, because that
// node may be unreachable when it matters. It ignores that the instance was closed, because members that missed the
// shutdown may continue, and this node may join them.
func (k *RecordKeeper) Merge(o *record.InstanceRecord) {
	r := k.InstanceRecord
	heard := record.InstanceRecord{Instance: o.Instance, Tried: o.Instance, TriedGeneration: o.Generation, Virtual: o.Virtual}
	record.CopyView(&heard, o)
	r.Learn(&heard)
	if !record.Same(&r, &k.InstanceRecord) {
		k.InstanceRecord = r
		k.Write()
	}
}

// lookUpVoters returns the nodes in a set of slots, each from the first roster that assigns the slot. It reports
// whether it found all of them.
func lookUpVoters(b rules.Bitmap, rosters []*rules.Roster) (l []record.Voter, all bool) {
	l = slices.Grow(l, b.Len())
	for s := b.First(); s < rules.Slots; s = b.Next(s + 1) {
		var entry *rules.Entry
		for i := 0; i < len(rosters) && entry == nil; i++ {
			if rosters[i] != nil {
				entry = rosters[i].At(s)
			}
		}
		if entry == nil {
			return nil, false
		}
		l = append(l, record.Voter{Name: entry.Name, RPC: entry.RPC})
	}
	return l, true
}

// IsUnsaved reports whether the record is still on its way to the disk.
func (k *RecordKeeper) IsUnsaved() bool {
	return k.node.Cfg.WriteBehind && (k.Saving || k.node.Out.Record != nil)
}

// Begin replaces the record with that of a lifetime that this node is about to begin with the nodes in r. The record
// must reach the disk before anything else happens.
func (k *RecordKeeper) Begin(l record.Lifetime, epoch uint64, r *rules.Roster) {
	k.InstanceRecord = record.InstanceRecord{
		Instance: l.Instance, Generation: l.Generation, Epoch: epoch, Settled: true,
		Tried: k.Tried, TriedGeneration: k.TriedGeneration, Virtual: k.Virtual,
	}
	for i := range r.Seats {
		k.Voters = append(k.Voters, record.Voter{Name: r.Seats[i].Name, RPC: r.Seats[i].RPC})
	}
	k.Write()
	k.node.Out.RecordFirst = true
}

// Write asks the driver to write the record to disk, if this node is a founder.
func (k *RecordKeeper) Write() {
	if r := k.InstanceRecord; k.node.Cfg.IsFounder() {
		k.node.Out.Record = &r
	}
}

// anchorOf returns the fields Anchor and Settled for r, which is the new record of a view with the given members.
//
// Founders record the voters of the anchor as well as those of the view, because the next leader may continue from
// either. That ends only when a quorum knows that the view is its own anchor (see Settle).
func (k *RecordKeeper) anchorOf(r *record.InstanceRecord, members rules.Bitmap, rosters []*rules.Roster) (anchor []record.Voter, settled bool) {
	previous, a := &k.InstanceRecord, &k.node.Reg.Accepted
	same := previous.Instance == r.Instance && slices.Equal(previous.Voters, r.Voters)
	switch {
	case same && (previous.Settled || len(previous.Anchor) > 0):
		return previous.Anchor, previous.Settled
	case a.Seq != r.Epoch || k.node.SameVoters(a.New, a.Old) || !k.node.SameVoters(a.New, members):
		return nil, false
	}
	old := rules.Voters(k.node.Cfg.Level, a.Old)
	for s := old.First(); s < rules.Slots; s = old.Next(s + 1) {
		l, _ := lookUpVoters(rules.Of(s), rosters)
		// The voter has rebooted and has another slot now. A nameless entry preserves the size of the anchor.
		if len(l) == 0 {
			l = []record.Voter{{}}
		}
		anchor = append(anchor, l...)
	}
	return anchor, false
}

// Settle records that no leader will continue from a view before the given epoch.
func (k *RecordKeeper) Settle(epoch uint64) {
	if r := &k.InstanceRecord; r.Epoch == epoch && !r.Settled {
		r.Anchor, r.Settled = nil, true
		k.Write()
	}
}

// StoreVMTable stores the roster's table of virtual clusters if it is newer. A founder must do that before it
// confirms the roster, because the next instance starts from the newest table that the founders know.
func (k *RecordKeeper) StoreVMTable(r *rules.Roster) {
	if len(k.node.Cfg.Founders) > 0 && virtual.Later(r.Virtual, k.Virtual) {
		k.Virtual = r.Virtual
		k.Write()
	}
}
