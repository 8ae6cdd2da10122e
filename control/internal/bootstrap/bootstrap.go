package bootstrap

import (
	"slices"

	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// Founder is a node's part in starting a lifetime of the cluster. A lifetime is either a new instance or, if registers
// of the last instance survive, its next generation (see next_generation.go).
//
// The procedure resembles one round of Paxos, with votes that are stored on disk:
//   - Query. A founder that has no register, or has long lost its leader, asks for the state of the other founders and
//     of the voters that the newest record lists.
//   - Wait. The founder continues once a majority of the founders has heard from no member for FoundWait. It may
//     continue sooner if every node that could know of a running instance has answered, or if the votes will prove that
//     the last instance has ended (see hasWaitedEnough).
//   - Propose. The first eligible founder in the configured list proposes the next lifetime.
//   - Vote. A voter stores its vote before it sends it, and from then on takes part in no earlier lifetime.
//   - Start. The proposer needs the votes of a majority of the founders (see founders.go and blank.go). In addition, in
//     every view from which an earlier lifetime may continue (record.PossiblyRunning), the voters that have not voted
//     must be no quorum.
//
// The answers to the query cannot replace the votes. A node that reports that it has no register could still receive a
// delayed roster of the old lifetime and join it. A vote rules that out.
//
// The first view contains all nodes in the proposed roster, even those whose votes have not arrived. Its quorums
// therefore intersect every majority of those nodes.
//
// Votes can take long, because the proposal and each vote wait for a disk. The proposer therefore keeps its proposal
// and repeats its request, which uses up no number. It withdraws only on new evidence (see shouldKeepProposal).
type Founder struct {
	// MemberHeardAt is when this node last heard from a member of any instance.
	MemberHeardAt rules.Time
	// nextQueryAt is when the next round of queries is due.
	nextQueryAt rules.Time
	// queriedAt holds the times of the latest rounds of queries, oldest first. It has as many as fit into one turn.
	queriedAt []rules.Time
	// viableSince is the time since which the nodes that answer would have enough votes and no record has changed, or
	// zero if they would not have enough.
	viableSince      rules.Time
	everyoneAnswered bool // everyoneAnswered caches the result of allAnswered.
	// votesProveEnd is set if the last instance may still be running. The votes then prove that it has ended, so there
	// is no need to wait for FoundWait.
	votesProveEnd bool
	closed        bool // closed is set if the last instance was shut down.
	// joinersInstance is the highest instance in which a node that asked to join holds a register, or 0 if none does.
	joinersInstance uint32
	// States holds the newest answer of each founder or voter.
	States   []PeerState
	silent   []record.Voter                        // silent holds the result of silentVoters at the last query.
	election struct{ since, checkedAt rules.Time } // the period in which an election has been possible
	// LeaderReports holds each node's last answer that named a leader, without its record. These answers keep operators
	// from abandoning a running instance, so only their age invalidates them, and neither another answer nor Reset.
	LeaderReports []PeerState
	// Abandoned is the highest instance that the operator has declared dead in the present outage.
	Abandoned uint32
	// Waiting counts the nodes that wait for a cluster.
	Waiting waitingNodes
	// Duplicate watches for another cluster with the same name and key.
	Duplicate        duplicateWatch
	ignoresDuplicate bool // ignoresDuplicate is set if the operator has abandoned any instance.
	// Requests holds the join requests that KeepRequest has stored.
	Requests []protocol.PendingJoin

	// Proposed is the lifetime for which this founder awaits votes, or zero if there is none.
	Proposed record.Lifetime
	// Restarts is set if registers of the last instance survive, so that the proposal is for its next generation.
	Restarts bool
	// pausedUntil is the time before which this founder neither makes nor repeats a proposal.
	pausedUntil rules.Time
	// Roster names the members of the proposed first view.
	Roster *rules.Roster
	// Evidence is all that the founders and voters knew when the proposal was made.
	Evidence record.InstanceRecord
	// Votes lists the nodes that have voted for the proposal.
	Votes []string
	// votedAt is when this node last agreed to another node's proposal.
	votedAt rules.Time
	// DeferredProposal is a proposal that this node votes for once its register has promised the generation, its
	// host has given up its registers, or any old lease has ended.
	DeferredProposal *protocol.Message

	// Announcement is a leader's announcement that this founder must confirm once it is on disk.
	Announcement *protocol.Message
}

// Reset discards the proposal, the answers and the waiting nodes, once this node belongs to a group.
func (f *Founder) Reset() {
	*f = Founder{MemberHeardAt: f.MemberHeardAt, Abandoned: f.Abandoned, LeaderReports: f.LeaderReports}
}

// Poll queries the other founders and, when the rules allow it, proposes the next lifetime and asks for votes. It
// reports whether the proposal has enough votes.
func (f *Founder) Poll(n Node) bool {
	if !n.Config().IsFounder() && len(n.Record().Votes) == 0 {
		// Other nodes query only if they have voted, to learn the outcome.
		return false
	}
	if n.Host().HostLeader != "" {
		f.NoteMember(n, n.Host().HostInstance)
	}
	if !n.Now().Before(f.nextQueryAt) {
		f.nextQueryAt = n.Now().Add(PollInterval(n))
		f.query(n)
	}
	n.WakeAt(f.nextQueryAt)
	if !slices.Contains(n.Config().Founders, n.Config().Self.Name) || n.Role() == member.Left {
		f.WithdrawProposal(n) // The previous daemon's file may have named this node as a founder.
		return false
	}
	checkOnlyRecord(n)
	f.abandonIfOnlyRecordIsLost(n)
	if n.WaitsUntil(f.pausedUntil) {
		return false
	}
	if f.shouldKeepProposal(n) {
		f.pausedUntil = n.Now().Add(f.voteTimeout(n))
		n.WakeAt(f.pausedUntil)
		if f.votesSuffice(n) {
			return true
		}
		// A founder's vote lasts only as long as its disk, so the other founders must confirm theirs.
		founders := f.quorums(n, &f.Evidence).Names()
		f.Votes = slices.DeleteFunc(f.Votes, func(name string) bool { return name != n.Config().Self.Name && slices.Contains(founders, name) })
		f.askForVotes(n)
		return false
	}
	if f.WithdrawProposal(n) {
		f.pausedUntil, f.viableSince = n.Now().Add(answerTTL(n)), 0 // The other nodes must drop their votes first.
		n.WakeAt(f.pausedUntil)
		return false
	}
	return f.propose(n) && f.votesSuffice(n)
}
