package bootstrap

import (
	"slices"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// quietTime returns how long this node has heard from no member of any instance. For a restart of the top level it
// ignores the members of the groups below, because those groups keep running without a top level.
func (f *Founder) quietTime(n Node) time.Duration {
	heard := max(f.MemberHeardAt, n.Since())
	if !f.Restarts {
		heard = max(heard, n.Host().HeardBelowAt)
	}
	return n.Now().Since(heard)
}

// NoteMember records that a member of the given instance has just been heard, unless that instance is abandoned,
// or the host knows of a vote to replace it.
func (f *Founder) NoteMember(n Node, instance uint32) {
	if instance >= max(f.Abandoned+1, n.Host().Abandoned+1, n.Host().VotedInstance) {
		f.MemberHeardAt = n.Now()
	}
}

// hasWaitedEnough reports whether a founder that has heard from no member for the given time may stop waiting.
//
// FoundWait protects against nodes that do not answer. An instance may be running among them, and the wait gives its
// leader time to announce itself to the founders (see package leader). The wait is unnecessary if every node
// that could know of such an instance has answered. It shrinks to two rounds of queries if the votes will prove that
// the last instance has ended. In every case, any old lease must have ended too (see oldLeaseMayRun).
func (f *Founder) hasWaitedEnough(n Node, quiet time.Duration) bool {
	allIdle := f.everyoneAnswered && f.hasHeardNoMember(n)
	provenOver := f.votesProveEnd && quiet >= 2*PollInterval(n)
	return !f.oldLeaseMayRun(n, &n.Record().InstanceRecord) && (quiet >= n.Config().FoundWait || allIdle || provenOver)
}

// hasHeardNoMember reports whether this node has heard from no member of any instance since it started or lost its
// register. Another cluster counts for FoundWait after it was last heard, because it may still run.
func (f *Founder) hasHeardNoMember(n Node) bool {
	return max(f.MemberHeardAt, n.Host().HeardBelowAt, n.Host().OtherRunsUntil) <= n.Since()
}

// allAnswered reports whether the answers show that no instance is running, so that FoundWait can be skipped. All
// founders must have answered that they hold no register, and one of these cases must apply:
//   - No founder knows of any instance, and all other nodes of the inventory are waiting without a register. The
//     founders' records alone prove nothing, because all their disks may have been replaced while other nodes kept
//     running.
//   - The last instance was closed, and a quorum of its voters holds no register. The record alone is not enough,
//     because an operator may have forced the shutdown by mistake.
func (f *Founder) allAnswered(n Node, known *record.InstanceRecord) bool {
	if !f.hasHeardNoMember(n) || len(known.Votes) > 0 {
		return false
	}
	vacant := func(name string) bool {
		s := f.freshAnswer(n, name, answerTTL(n))
		answeredVacant := s.state.Register == 0 && s.From.Incarnation != 0
		return name == n.Config().Self.Name || answeredVacant
	}
	if slices.ContainsFunc(n.Config().Founders, func(name string) bool { return !vacant(name) }) {
		return false
	}
	if known.Instance == 0 {
		return f.allNodesWait(n)
	}
	last := *known
	last.Closed = false
	mayRun := func(old record.BootstrapVote) bool { return !record.IsQuorum(&old, vacant) }
	return known.Closed && !slices.ContainsFunc(record.PossiblyRunning(&last, 0), mayRun)
}

// SkipInstance keeps this founder from beginning an instance up to the given one, which another node has named.
func (f *Founder) SkipInstance(instance uint32) { f.joinersInstance = max(f.joinersInstance, instance) }

// NoteJoinRequest records whether the sender of a join request holds a register.
func (f *Founder) NoteJoinRequest(m *protocol.Message) {
	if m.Instance != 0 {
		f.joinersInstance, f.Duplicate.memberAskedAt = max(f.joinersInstance, m.Instance), f.Duplicate.polledAt
	}
}

// allNodesWait reports whether all nodes of the inventory except the founders have recently asked to join, and none of
// them holds a register.
func (f *Founder) allNodesWait(n Node) bool {
	w, nodes := &f.Waiting, n.Config().NodeCount()
	if f.joinersInstance != 0 || nodes == 0 || f.WaitingAt(n, n.Now())+len(n.Config().Founders) < nodes {
		return false
	}
	return !slices.ContainsFunc(n.Config().Inventory, func(group []string) bool { return !w.WholeGroupWaits(n, group) })
}

// includesAllFounders reports whether a proposal rests on the answers of all founders in this node's configuration, and
// nothing suggests that an instance is running. This founder may then vote without waiting for FoundWait. The caller
// needs the result only if the proposal's record shows no running instance.
func (f *Founder) includesAllFounders(n Node, m *protocol.Message) bool {
	return f.hasHeardNoMember(n) && len(m.State.Record.Votes) == 0 &&
		!slices.ContainsFunc(n.Config().Founders, func(name string) bool { return m.Roster.Named(name) == nil })
}

// oldLeaseMayRun reports whether a leader of the last instance may still hold a lease that this node's previous
// register helped to extend. A host can reboot within the length of a lease, and its vote does not end that lease, so
// it must wait for leaseWait. If the wait is not over, oldLeaseMayRun requests a step at its end.
func (f *Founder) oldLeaseMayRun(n Node, known *record.InstanceRecord) bool {
	return record.MayBeRunning(known) && n.Register().State == rules.RegisterVacant && n.WaitsUntil(n.Since().Add(leaseWait(n)))
}

// leaseWait returns the time after which a lease has ended by every host's clock.
func leaseWait(n Node) time.Duration { return n.Config().LeaseLength() * 5 / 4 }
