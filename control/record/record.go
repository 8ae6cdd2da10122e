package record

import (
	"bytes"
	"cmp"
	"slices"

	"rollcall/control/rules"
	"rollcall/control/virtual"
)

// InstanceRecord is what a founder keeps on disk: the voters of the newest decided view that it knows, and its votes to
// bootstrap the cluster again.
//
// A disk write can take a second, but a leader may be silent for only a few rounds. Views therefore never wait for the
// disk. The members' registers decide them, and the record is written afterward. Only these actions wait:
//   - Voting for a lifetime of the cluster, starting or closing one, and leaving the group. The safety of bootstrapping
//     depends on them (see Output.RecordFirst).
//   - Confirming a roster, because its VM table contains operator commands that must not be lost.
type InstanceRecord struct {
	Instance   uint32 `json:"instance"`
	Generation uint16 `json:"generation,omitempty"` // Generation is the generation of the top level.
	Epoch      uint64 `json:"epoch"`
	// Voters lists the voters of the top level in the view of Epoch, ordered by slot.
	Voters []Voter `json:"voters"`
	// Anchor lists the voters of that view's anchor, for as long as a leader may still continue from the anchor (see
	// package leader). If it is empty, the view is its own anchor. Settled is set once it is also certain that no
	// leader will continue from an earlier view.
	Anchor  []Voter `json:"anchor,omitempty"`
	Settled bool    `json:"settled,omitempty"`
	// Joiners lists the nodes that the next view may have admitted. Only a record that release 0.1 or 0.2 has stored
	// contains any, because those releases have no anchor.
	Joiners []Voter `json:"joiners,omitempty"`
	// Closed is set if the instance was shut down, or if its last member left gracefully.
	Closed bool `json:"closed"`
	// ClosedAt is the last epoch that the node which closed the instance knew to be decided. It may be later than Epoch.
	ClosedAt uint64 `json:"closed_at,omitempty"`
	// Votes lists the votes for later lifetimes of the cluster in ascending order, except those whose proposals are
	// known to be withdrawn. Tried is the highest instance that this founder has ever voted for, and TriedGeneration is
	// the highest generation of Instance that it has voted for. A proposer therefore uses no number twice.
	Votes           []BootstrapVote `json:"votes,omitempty"`
	Tried           uint32          `json:"tried,omitempty"`
	TriedGeneration uint16          `json:"tried_generation,omitempty"`
	// Reserved is the latest lifetime whose range of generations some group has entered early (see numbers.go). It is
	// zero unless it is later than the record's own lifetime.
	Reserved Lifetime `json:"reserved,omitzero"`
	// Virtual is the newest encoded VM table seen in any roster, of any instance.
	Virtual []byte `json:"virtual,omitempty"`
	// Founders says which cluster the record belongs to, and who its founders are.
	Founders FounderList `json:"founders,omitzero"`
	// Owner says which founder the record belongs to.
	Owner Owner `json:"owner,omitzero"`
}

// IsBlank reports whether the owner of r may have forgotten what it has confirmed (see package bootstrap).
func IsBlank(r *InstanceRecord) bool { return r.Instance == 0 || r.Owner.Copied }

// BootstrapVote is a vote for a proposed lifetime of the cluster. Like a Paxos promise, it binds the voter: the voter
// takes part in no earlier lifetime unless the proposer reports that it has withdrawn the proposal.
type BootstrapVote struct {
	Instance   uint32  `json:"instance"`
	Generation uint16  `json:"generation,omitempty"`
	Proposer   string  `json:"proposer"`
	Voters     []Voter `json:"voters"` // Voters lists the members of the proposed first view, ordered by slot.
}

// Lifetime identifies one lifetime of the cluster. A later lifetime always supersedes an earlier one.
type Lifetime struct {
	// Instance counts how often the cluster has been bootstrapped, starting at 1.
	Instance uint32 `json:"instance"`
	// Generation counts the restarts of the top level within the instance, starting at 1.
	Generation uint16 `json:"generation"`
}

// NewLifetime returns a lifetime. It treats generation 0, which releases 0.1 and 0.2 send and store, as
// generation 1.
func NewLifetime(instance uint32, generation uint16) Lifetime {
	return Lifetime{instance, max(generation, 1)}
}

// Before reports whether l is earlier than o.
func (l Lifetime) Before(o Lifetime) bool {
	return l.Instance < o.Instance || l.Instance == o.Instance && l.Generation < o.Generation
}

// VotedFor returns the lifetime that a vote is for.
func VotedFor(v *BootstrapVote) Lifetime { return NewLifetime(v.Instance, v.Generation) }

// Current returns the lifetime whose voters r lists.
func Current(r *InstanceRecord) Lifetime { return NewLifetime(r.Instance, r.Generation) }

// NoteAttempt records that l was voted for, so that no later proposal reuses its number.
func NoteAttempt(r *InstanceRecord, l Lifetime) {
	if r.Tried = max(r.Tried, l.Instance); l.Instance == r.Instance {
		r.TriedGeneration = max(r.TriedGeneration, l.Generation)
	}
}

// hasTried reports whether the owner of r has used up the number of l. If it has proposed l, then r is newer than that
// proposal. A withdrawn attempt at a later instance says nothing about the restarts of the current one.
func hasTried(r *InstanceRecord, l Lifetime) bool {
	if l.Generation == 1 {
		return r.Tried >= l.Instance
	}
	return !NewLifetime(r.Instance, r.TriedGeneration).Before(l)
}

// Voter identifies a voter of the top level by its name and RPC address.
type Voter struct {
	Name string `json:"name"`
	RPC  string `json:"rpc"`
}

// Withdrew reports whether s, the state of the vote's proposer, shows that the proposal can no longer succeed.
func Withdrew(s *BootstrapState, v *BootstrapVote) bool {
	r, l := &s.Record, VotedFor(v)
	started := s.Register == v.Instance && l.Generation == 1 || Current(r) == l
	return !started && hasTried(r, l) && !HasVote(r, l, v.Proposer)
}

// HasVote reports whether r contains a vote for the proposer's proposal of l.
func HasVote(r *InstanceRecord, l Lifetime, proposer string) bool {
	return slices.ContainsFunc(r.Votes, func(v BootstrapVote) bool { return VotedFor(&v) == l && v.Proposer == proposer })
}

// lacksVote reports whether v is a vote for a later lifetime that r does not contain.
func (r *InstanceRecord) lacksVote(v BootstrapVote) bool {
	return Current(r).Before(VotedFor(&v)) && !HasVote(r, VotedFor(&v), v.Proposer)
}

// Forbids reports whether the owner of r must not take part in lifetime l, because it knows of a later lifetime or
// has voted for one. A vote therefore still binds after Learn has replaced it by the lifetime itself (G3).
func Forbids(r *InstanceRecord, l Lifetime) bool {
	return l.Before(Current(r)) || len(r.Votes) > 0 && l.Before(VotedFor(&r.Votes[len(r.Votes)-1]))
}

// compareViews orders two records of one instance by the age of their views. Releases 0.3 and 0.4 may begin a
// generation below the epochs of the previous one, and the two releases before them report no generation.
func compareViews(a, b *InstanceRecord) int {
	if a.Generation != 0 && b.Generation != 0 && a.Generation != b.Generation {
		return cmp.Compare(a.Generation, b.Generation)
	}
	return cmp.Compare(a.Epoch, b.Epoch)
}

// Learn merges o into r. The result has the highest instance, the voters of that instance's newest view, the newest VM
// table and list of founders, and all votes for later lifetimes. Learn ignores the record of another cluster.
func (r *InstanceRecord) Learn(o *InstanceRecord) {
	if r.Founders.Identity().Contradicts(o.Founders.Identity()) {
		return
	}
	r.Founders = r.Founders.Merge(&o.Founders)
	if virtual.Later(o.Virtual, r.Virtual) {
		r.Virtual = o.Virtual
	}
	switch {
	case o.Instance > r.Instance:
		r.Instance, r.Closed, r.ClosedAt, r.TriedGeneration = o.Instance, o.Closed, o.ClosedAt, 0
		CopyView(r, o)
	case o.Instance == r.Instance:
		r.Closed, r.ClosedAt = mergeShutdowns(r, o)
		if compareViews(o, r) > 0 {
			generation := max(r.Generation, o.Generation)
			CopyView(r, o)
			r.Generation = generation
		}
		if compareViews(o, r) == 0 {
			if len(r.Joiners) < len(o.Joiners) {
				r.Joiners = o.Joiners
			}
			r.Generation = max(r.Generation, o.Generation)
			if r.Settled = r.Settled || o.Settled; r.Settled {
				r.Anchor = nil
			} else if len(r.Anchor) == 0 {
				r.Anchor = o.Anchor
			}
		}
	}
	if r.Tried = max(r.Tried, o.Tried); o.Instance == r.Instance {
		r.TriedGeneration = max(r.TriedGeneration, o.TriedGeneration)
	}
	if r.Reserved.Before(o.Reserved) {
		r.Reserved = o.Reserved
	}
	if !Current(r).Before(r.Reserved) {
		r.Reserved = Lifetime{}
	}
	votes := slices.Concat(r.Votes, o.Votes)
	r.Votes = nil
	for _, v := range votes {
		if r.lacksVote(v) {
			r.Votes = append(r.Votes, v)
		}
	}
	slices.SortStableFunc(r.Votes, func(a, b BootstrapVote) int {
		return cmp.Or(cmp.Compare(a.Instance, b.Instance), cmp.Compare(a.Generation, b.Generation))
	})
}

// mergeShutdowns returns Closed and ClosedAt for the newer view in two records of one instance.
//
// A node that closed the instance with an older view may have been removed, while the other members continued. Its
// shutdown applies to the newer view only if that has the same voters, and was decided before the node left. That is
// common, because a founder records only the first view of each set of voters that it sees.
func mergeShutdowns(a, b *InstanceRecord) (closed bool, at uint64) {
	sameVoters := Current(a) == Current(b) && slices.Equal(a.Voters, b.Voters)
	for range 2 {
		if a.Closed && (compareViews(a, b) >= 0 || sameVoters && b.Epoch <= a.ClosedAt) {
			closed, at = true, max(at, a.ClosedAt)
		}
		a, b = b, a
	}
	return closed, at
}

// CopyView replaces the view in r, including its voters and its anchor, with the view in o.
func CopyView(r *InstanceRecord, o *InstanceRecord) {
	r.Generation, r.Epoch, r.Voters, r.Anchor, r.Settled, r.Joiners = o.Generation, o.Epoch, o.Voters, o.Anchor, o.Settled, o.Joiners
}

// Covers reports whether r contains everything that o contains. A record without a list of founders may come from an
// older release, which cannot know one.
func Covers(r *InstanceRecord, o *InstanceRecord) bool {
	laterList := r.Founders.Drawn != 0 && r.Founders.IsOlder(&o.Founders)
	laterView := o.Instance > r.Instance || o.Instance == r.Instance && compareViews(o, r) > 0
	laterRange := r.Reserved.Before(o.Reserved) && Current(r).Before(o.Reserved)
	if laterView || virtual.Later(o.Virtual, r.Virtual) || laterRange || laterList {
		return false
	}
	moreVoters := len(o.Joiners) > len(r.Joiners) || len(o.Anchor) > len(r.Anchor) && !r.Settled
	knowsMore := o.Closed && !r.Closed || moreVoters
	if o.Instance == r.Instance && compareViews(o, r) == 0 && knowsMore {
		return false
	}
	return !slices.ContainsFunc(o.Votes, r.lacksVote)
}

// ShowsRemoval reports whether r omits the named voter, although its view is at least as new as the view with number
// seq, which that voter's register has accepted. A register that has accepted no view may have been admitted and
// removed without its vote.
func ShowsRemoval(r *InstanceRecord, name string, seq uint64) bool {
	named := func(v Voter) bool { return v.Name == name }
	return r.Epoch >= max(seq, 1) && !slices.ContainsFunc(r.Voters, named) && !slices.ContainsFunc(r.Joiners, named)
}

// union returns the voters in a, followed by those in b that are not in a. It does not modify a.
func union(a, b []Voter) []Voter {
	l := a[:len(a):len(a)]
	for _, v := range b {
		if !slices.Contains(l, v) {
			l = append(l, v)
		}
	}
	return l
}

// MayBeRunning reports whether r knows an instance that has not been closed. Only votes can show that such an
// instance has ended.
func MayBeRunning(r *InstanceRecord) bool { return r.Instance != 0 && !r.Closed }

// PossiblyRunning returns the voters of every view from which a cluster may still continue, ignoring instances up to
// abandoned. A new lifetime may begin only if the voters that do not support it are no quorum in any of these views.
func PossiblyRunning(r *InstanceRecord, abandoned uint32) (l []BootstrapVote) {
	if r.Instance > abandoned && !r.Closed {
		candidate := BootstrapVote{Instance: r.Instance, Generation: r.Generation, Voters: r.Voters}
		l = append(l, candidate)
		if candidate.Voters = r.Anchor; len(r.Anchor) > 0 {
			l = append(l, candidate)
		}
		if candidate.Voters = union(r.Voters, r.Joiners); len(r.Joiners) > 0 {
			l = append(l, candidate)
		}
	}
	for _, v := range r.Votes {
		if v.Instance > abandoned {
			l = append(l, v)
		}
	}
	return l
}

// Same reports whether two records are so alike that replacing one with the other needs no disk write.
func Same(a, b *InstanceRecord) bool {
	sameVoters := slices.Equal(a.Voters, b.Voters) && slices.Equal(a.Anchor, b.Anchor) && slices.Equal(a.Joiners, b.Joiners)
	return summarize(a) == summarize(b) && sameVoters && bytes.Equal(a.Virtual, b.Virtual)
}

// summary holds the fields of a record that Same can compare directly.
type summary struct {
	life, reserved          Lifetime
	epoch                   uint64
	votes                   int
	closed, settled, copied bool
	founders                listKey
}

func summarize(r *InstanceRecord) summary {
	return summary{Lifetime{r.Instance, r.Generation}, r.Reserved, r.Epoch, len(r.Votes), r.Closed, r.Settled, r.Owner.Copied, r.Founders.key()}
}

// These constants limit the size of a record.
const (
	// FoundersMax is the largest number of founders, and of voters in a record.
	FoundersMax = rules.Slots
	// MaxVotes is the largest number of votes in a record.
	MaxVotes = 16
)

// BootstrapState is a node's answer to a founder's query. The founder uses it to decide whether it may bootstrap the
// cluster.
type BootstrapState struct {
	// Register is the instance of the node's register, or 0 if it has none.
	Register uint32 `json:"register"`
	// QuietMS is the time since the node last heard from a member of any instance, in milliseconds.
	QuietMS uint64 `json:"quiet_ms"`
	// Left is set if the node has left at the operator's request. It then does not count toward a majority of the
	// founders.
	Left bool `json:"left,omitempty"`
	// Lost is set if the node holds a register but hears no leader that it could follow.
	Lost bool `json:"lost,omitempty"`
	// Volatile is set if the node does not keep its record on disk. It is then no founder, whichever list names it.
	Volatile bool           `json:"volatile,omitempty"`
	Record   InstanceRecord `json:"record"`
}

// LatestInstance returns the latest instance that the sender of s knows to have begun. All earlier ones have ended,
// even if no register of that instance is left.
func LatestInstance(s *BootstrapState) uint32 { return max(s.Register, s.Record.Instance) }

// IsQuorum reports whether the voters of v that the function selects are a quorum. Like rules.Quorum, it accepts
// exactly half of the voters if they include the one with the lowest slot.
func IsQuorum(v *BootstrapVote, selected func(name string) bool) bool {
	count := 0
	for i := range v.Voters {
		if selected(v.Voters[i].Name) {
			count++
		}
	}
	winsTie := 2*count == len(v.Voters) && count > 0 && selected(v.Voters[0].Name)
	return 2*count > len(v.Voters) || winsTie
}
