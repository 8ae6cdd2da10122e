package bootstrap

import (
	"slices"

	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// Registers are kept in memory, so a host that loses power loses its vote. If too many registers are lost, the
// remaining ones can never form a quorum again. The founders then restart the top level in its next generation. That
// needs the votes of a majority of the founders. In addition, in every view from which the old generation may continue,
// so many voters must give up that generation that the rest is no quorum.
//
// A rebooted voter gives it up simply by voting. A voter that still has its register must first make the register
// promise the new generation, which the register refuses while it receives heartbeats. Such a voter keeps its slot and
// its incarnation.
//
// The first view contains the voters that answered. The groups below keep their leaders and registers, and report to
// the new root.

// registersSurvive reports whether some node holds a register of the last instance, that instance is not abandoned, and
// no node has voted for a later one.
func (f *Founder) registersSurvive(n Node, known *record.InstanceRecord) bool {
	if known.Instance <= f.Abandoned || lacksOnlyRecord(n) ||
		slices.ContainsFunc(known.Votes, func(v record.BootstrapVote) bool { return v.Instance > known.Instance }) {
		return false
	}
	return max(n.Register().Instance, n.Host().HostInstance) == known.Instance || slices.ContainsFunc(f.States, func(s PeerState) bool {
		return s.holdsRegister(n, known.Instance)
	})
}

// holdsRegister reports whether the peer has recently answered that it holds a register of the instance.
func (s *PeerState) holdsRegister(n Node, instance uint32) bool {
	return s.state.Register == instance && n.Now().Since(s.at) <= answerTTL(n)
}

// canElectLeader reports whether the voters that hold registers are a quorum in every view that may still be running,
// so that a normal election can succeed. A register that has promised a later generation does not count. One of the
// registers must have accepted a view, because no node campaigns without one.
func (f *Founder) canElectLeader(n Node, known *record.InstanceRecord) bool {
	if n.Register().Accepted.Seq == 0 &&
		!slices.ContainsFunc(f.States, func(s PeerState) bool {
			return s.Standing != nil && s.Standing.Seq != 0 && !f.missesProbes(n, s.From.Name)
		}) {
		return false
	}
	holds := func(name string) bool {
		promised := n.Register().Promised
		if name != n.Config().Self.Name {
			s := f.freshAnswer(n, name, answerTTL(n))
			if s.Standing == nil || s.state.Register != known.Instance {
				return false
			}
			promised = s.Standing.Ballot
		} else if !n.Register().Serves() {
			return false
		}
		return promised.Generation() <= record.Current(known).Generation
	}
	return !slices.ContainsFunc(record.PossiblyRunning(known, f.Abandoned),
		func(old record.BootstrapVote) bool { return !record.IsQuorum(&old, holds) })
}

// missesProbes reports whether the named node holds a register that answers queries, but no frames.
func (f *Founder) missesProbes(n Node, name string) bool {
	s := f.freshAnswer(n, name, answerTTL(n))
	return s.Standing != nil && n.MissesProbes(&s.From, s.Standing.Slot, s.at.Add(-answerTTL(n)))
}

// awaitsElection reports whether the voters that hold registers should still be left to elect a leader. They may fail
// to, for example because they lack the roster, so they get about FoundWait. That time runs only while a quorum
// answers queries and frames. Otherwise a long stall would use it up, and the top level would restart when the network
// returns.
//
// The wait has no end while a quorum of the last view misses probes. No first view could be decided then, so a restart
// would only use up a generation. After one such attempt all of its members have registers, so an outage of any length
// costs at most one for each founder that had none.
func (f *Founder) awaitsElection(n Node, known *record.InstanceRecord) bool {
	e := &f.election
	lacksFrames := record.IsQuorum(&record.BootstrapVote{Voters: known.Voters}, func(name string) bool { return f.missesProbes(n, name) })
	if lacksFrames || !f.Restarts || !f.canElectLeader(n, known) {
		e.since = 0
		return lacksFrames
	}
	if e.since == 0 || e.since < n.Register().HeartbeatAt || n.Now().Since(e.checkedAt) > answerTTL(n) {
		e.since = n.Now()
	}
	e.checkedAt = n.Now()
	return min(f.quietTime(n), n.Now().Since(e.since)) < n.Config().FoundWait+n.Register().Calm()
}

// nextGeneration returns the generation after all those that are known to have been started, voted for, promised or
// reserved, or that a running node has seen.
func (f *Founder) nextGeneration(n Node, known *record.InstanceRecord) record.Lifetime {
	last := max(n.Register().Promised.Generation(), heardGeneration(n, known.Instance))
	for i := range f.States {
		if s := &f.States[i]; s.Standing != nil && s.holdsRegister(n, known.Instance) {
			last = max(last, s.Standing.Ballot.Generation())
		}
	}
	return record.Lifetime{Instance: known.Instance, Generation: record.NextGeneration(known, last)}
}

// rosterOfAnswers returns the first roster of the next generation. A node that holds a register keeps its slot, and
// rebooted founders and voters get free slots. If two registers claim one slot, the one with the newer view wins,
// because the other must have been removed. A register that was removed gets no slot (G4). The proposer always keeps
// its slot, because it must lead from it.
func (f *Founder) rosterOfAnswers(n Node, founders []rules.Peer) *rules.Roster {
	r, seqs := new(rules.Roster), map[uint16]uint64{}
	hold := func(p rules.Peer, s *protocol.Standing) {
		if before := r.At(s.Slot); rules.PlaceOf(n.Config().Level, s.Slot) == n.Config().Place() && (before == nil || seqs[s.Slot] < s.Seq) {
			r, seqs[s.Slot] = r.With(rules.Entry{Slot: s.Slot, Peer: p}), s.Seq
		}
	}
	var others []rules.Peer
	for i := range f.States {
		switch s := &f.States[i]; {
		case !f.mayVote(n, s.From.Name, answerTTL(n)) || s.state.Register != 0 && s.state.Register != f.Evidence.Instance:
		case f.isOmitted(s.From.Name):
		case s.Standing != nil:
			hold(s.From, s.Standing)
		default:
			others = append(others, s.From)
		}
	}
	if n.Register().Serves() {
		r = r.With(rules.Entry{Slot: n.Register().Slot, Peer: n.Self()})
	}
	for _, p := range slices.Concat(founders, others) {
		belongs := slices.Contains(n.Config().Founders, p.Name) ||
			slices.ContainsFunc(f.Evidence.Voters, func(v record.Voter) bool { return v.Name == p.Name })
		if r.Named(p.Name) != nil || f.isOmitted(p.Name) || !belongs {
			continue
		}
		if slot := member.FreeSlot(r, n.Config().FirstVoterSlot(), rules.Bitmap{}); slot < rules.Slots && r.At(slot) == nil {
			r = r.With(rules.Entry{Slot: slot, Peer: p})
		}
	}
	return r
}

// isOmitted reports whether a node that answered may vote, but gets no slot in the next generation. That is the case if
// it has left, or if the evidence shows that its register has been removed.
func (f *Founder) isOmitted(name string) bool {
	s := f.answerOf(name)
	removed := s.Standing != nil && record.ShowsRemoval(&f.Evidence, name, s.Standing.Seq)
	return removed || s.state.Left
}

// Newcomers returns the slots of a roster whose nodes have no register yet.
func (f *Founder) Newcomers(n Node, r *rules.Roster) (b rules.Bitmap) {
	for _, e := range r.Entries {
		if e.Name != n.Config().Self.Name && f.answerOf(e.Name).Standing == nil {
			b.Set(e.Slot)
		}
	}
	return b
}

// MayTakePart reports whether this node may take part in a lifetime. It must follow no leader, and hold no register
// of a later lifetime or of an earlier instance.
func (f *Founder) MayTakePart(n Node, l record.Lifetime) bool {
	held := max(n.Register().Instance, n.Host().HostInstance)
	switch {
	case n.Role() == member.Leader || n.FollowedLeader() != "":
		return false
	case n.Register().Promised.Generation() > l.Generation && held == l.Instance:
		return false
	case held == l.Instance:
		return n.Register().State == rules.RegisterVacant || n.HasLostLeader()
	}
	return held == 0
}

// Promise makes a surviving register promise the generation of l, and reports whether it has done so.
func (f *Founder) Promise(n Node, l record.Lifetime) bool {
	if n.Register().State == rules.RegisterVacant {
		return true
	}
	if n.Register().Promised.Generation() < l.Generation {
		n.SendFrame(rules.Of(n.Register().Slot),
			rules.Frame{Kind: rules.KindPrepare, To: n.Register().Slot, Ballot: rules.NewBallot(l.Generation, 0, 0)})
		n.WakeAt(n.Now())
		return false
	}
	return n.Register().Instance == l.Instance
}
