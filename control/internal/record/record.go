package record

import (
	"bytes"
	"cmp"
	"slices"

	"rollcall/control/rules"
	"rollcall/control/virtual"
)

// InstanceRecord is what a founder keeps on disk.
//
// A disk may take a second, and a leader may be silent for a few rounds only. So little waits for the disk: what the
// founders' rule depends on (Output.RecordFirst), which is to vote for an instance, to begin or close one, and to
// leave; and to say that a roster is held, with the orders about virtual clusters that it has (unsaved). Views wait for
// no disk. Their members' registers decide them, and the record follows.
type InstanceRecord struct {
	Instance   uint32  `json:"instance"`
	Generation uint16  `json:"generation,omitempty"` // of the top level
	Epoch      uint64  `json:"epoch"`
	Voters     []Voter `json:"voters"` // of the top level, in the view of that epoch, by slot
	// Anchor are the voters of that view's anchor, as long as somebody may go on from it (see consensus.Proposer); empty:
	// it is its own, and Settled then says that nobody goes on from an earlier one.
	Anchor  []Voter `json:"anchor,omitempty"`
	Settled bool    `json:"settled,omitempty"`
	// Joiners may have been let in by the next view, where the leader was of the first releases, which know no anchor.
	Joiners []Voter `json:"joiners,omitempty"`
	Closed  bool    `json:"closed"`
	// Votes are those to begin later lives of the cluster, ascending, as far as they are not known to be void. Tried is
	// the highest instance that this founder ever voted for, and TriedGeneration the highest generation of it.
	Votes           []FoundVote `json:"votes,omitempty"`
	Tried           uint32      `json:"tried,omitempty"`
	TriedGeneration uint16      `json:"tried_generation,omitempty"`
	// Virtual is the newest table of virtual clusters that a roster had, of whichever instance.
	Virtual []byte `json:"virtual,omitempty"`
}

// FoundVote binds a founder to a proposed life of the cluster: it takes part in no earlier one unless the proposer says
// that it gave up.
type FoundVote struct {
	Instance   uint32  `json:"instance"`
	Generation uint16  `json:"generation,omitempty"`
	Proposer   string  `json:"proposer"`
	Voters     []Voter `json:"voters"` // by slot
}

// Lifetime identifies one lifetime of the cluster. A later lifetime always supersedes an earlier one.
type Lifetime struct {
	// Instance counts how often the cluster has been bootstrapped, starting at 1.
	Instance uint32
	// Generation counts the restarts of the top level within the instance, starting at 1.
	Generation uint16
}

// NewLifetime returns a lifetime. It treats generation 0, which releases 79ca8ad and a77cee4 send and store, as
// generation 1.
func NewLifetime(instance uint32, generation uint16) Lifetime {
	return Lifetime{instance, max(generation, 1)}
}

// Before reports whether l is earlier than o.
func (l Lifetime) Before(o Lifetime) bool {
	return l.Instance < o.Instance || l.Instance == o.Instance && l.Generation < o.Generation
}

// VotedFor returns the lifetime that a vote is for.
func VotedFor(v *FoundVote) Lifetime { return NewLifetime(v.Instance, v.Generation) }

// Current returns the lifetime whose voters r lists.
func Current(r *InstanceRecord) Lifetime { return NewLifetime(r.Instance, r.Generation) }

// LastAttempt returns the latest lifetime that the owner of r has ever voted for.
func LastAttempt(r *InstanceRecord) Lifetime { return NewLifetime(r.Tried, r.TriedGeneration) }

// NoteAttempt records that l was voted for, so that no later proposal reuses its number.
func NoteAttempt(r *InstanceRecord, l Lifetime) {
	if r.Tried == 0 || LastAttempt(r).Before(l) {
		r.Tried, r.TriedGeneration = l.Instance, l.Generation
	}
}

// Voter is a voter of the top level as a record names it.
type Voter struct {
	Name string `json:"name"`
	RPC  string `json:"rpc"`
}

// Withdrew reports whether s, the state of the vote's proposer, shows that the proposal can no longer succeed.
func Withdrew(s *FoundState, v *FoundVote) bool {
	r, l := &s.Record, VotedFor(v)
	begun := s.Register == v.Instance && l.Generation == 1 || Current(r) == l
	return !begun && !LastAttempt(r).Before(l) && !HasVote(r, l, v.Proposer)
}

// HasVote reports whether r contains a vote for the proposer's proposal of l.
func HasVote(r *InstanceRecord, l Lifetime, proposer string) bool {
	for i := range r.Votes {
		if v := &r.Votes[i]; VotedFor(v) == l && v.Proposer == proposer {
			return true
		}
	}
	return false
}

// Forbids reports whether the owner of r must not take part in lifetime l, because it knows of a later instance or
// has voted for a later lifetime.
func Forbids(r *InstanceRecord, l Lifetime) bool {
	return l.Instance < r.Instance || len(r.Votes) > 0 && l.Before(VotedFor(&r.Votes[len(r.Votes)-1]))
}

// Learn adds what another record knows: the highest instance with its newest voters, closed if anybody who knew of
// them closed it, and all votes for later lives. Whoever closed it at an earlier epoch had been removed: the others
// went on. Epochs of a later generation are higher than any of an earlier one.
func (r *InstanceRecord) Learn(o *InstanceRecord) {
	if o.Tried != 0 {
		NoteAttempt(r, LastAttempt(o))
	}
	if virtual.Later(o.Virtual, r.Virtual) {
		r.Virtual = o.Virtual
	}
	switch {
	case o.Instance > r.Instance:
		r.Instance, r.Closed = o.Instance, o.Closed
		CopyView(r, o)
	case o.Instance == r.Instance:
		if o.Epoch > r.Epoch {
			r.Closed = false
			CopyView(r, o)
		}
		if o.Epoch == r.Epoch {
			r.Closed = r.Closed || o.Closed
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
	votes := append(append([]FoundVote(nil), r.Votes...), o.Votes...)
	r.Votes = nil
	for _, v := range votes {
		if Current(r).Before(VotedFor(&v)) && !HasVote(r, VotedFor(&v), v.Proposer) {
			r.Votes = append(r.Votes, v)
		}
	}
	slices.SortStableFunc(r.Votes, func(a, b FoundVote) int {
		return cmp.Or(cmp.Compare(a.Instance, b.Instance), cmp.Compare(a.Generation, b.Generation))
	})
}

// CopyView replaces the view in r, including its voters and its anchor, with the view in o.
func CopyView(r *InstanceRecord, o *InstanceRecord) {
	r.Generation, r.Epoch, r.Voters, r.Anchor, r.Settled, r.Joiners = o.Generation, o.Epoch, o.Voters, o.Anchor, o.Settled, o.Joiners
}

// Covers reports whether r contains everything that o contains.
func Covers(r *InstanceRecord, o *InstanceRecord) bool {
	if o.Instance > r.Instance || o.Instance == r.Instance && o.Epoch > r.Epoch || virtual.Later(o.Virtual, r.Virtual) {
		return false
	}
	if o.Instance == r.Instance && o.Epoch == r.Epoch &&
		(o.Closed && !r.Closed || len(o.Joiners) > len(r.Joiners) || len(o.Anchor) > len(r.Anchor) && !r.Settled) {
		return false
	}
	for _, v := range o.Votes {
		if Current(r).Before(VotedFor(&v)) && !HasVote(r, VotedFor(&v), v.Proposer) {
			return false
		}
	}
	return true
}

// union is the voters of both lists, those of the first before others.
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
func PossiblyRunning(r *InstanceRecord, abandoned uint32) (l []FoundVote) {
	if r.Instance > abandoned && !r.Closed {
		of := FoundVote{Instance: r.Instance, Generation: r.Generation, Voters: r.Voters}
		l = append(l, of)
		if of.Voters = r.Anchor; len(r.Anchor) > 0 {
			l = append(l, of)
		}
		if of.Voters = union(r.Voters, r.Joiners); len(r.Joiners) > 0 {
			l = append(l, of)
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
	return a.Instance == b.Instance && a.Epoch == b.Epoch && a.Closed == b.Closed && len(a.Votes) == len(b.Votes) &&
		slices.Equal(a.Voters, b.Voters) && slices.Equal(a.Joiners, b.Joiners) && bytes.Equal(a.Virtual, b.Virtual) &&
		a.Settled == b.Settled && slices.Equal(a.Anchor, b.Anchor) && a.Generation == b.Generation
}

// Limits of a record.
const (
	FoundersMax = rules.Slots
	// MaxVotes is the largest number of votes in a record.
	MaxVotes = 16
)

// FoundState is what a node answers to a founder.
type FoundState struct {
	Register uint32         `json:"register"`       // instance of the register it holds, 0: none
	QuietMS  uint64         `json:"quiet_ms"`       // since it last heard a member of any instance
	Left     bool           `json:"left,omitempty"` // by order: it founds nothing
	Lost     bool           `json:"lost,omitempty"` // it holds a register, and no leader that it could follow is heard
	Record   InstanceRecord `json:"record"`
}

// IsQuorum reports whether the voters of v that the function selects are a quorum. Like rules.Quorum, it accepts
// exactly half of the voters if they include the one with the lowest slot.
func IsQuorum(v *FoundVote, of func(name string) bool) bool {
	in := 0
	for i := range v.Voters {
		if of(v.Voters[i].Name) {
			in++
		}
	}
	return 2*in > len(v.Voters) || 2*in == len(v.Voters) && in > 0 && of(v.Voters[0].Name)
}
