package control

import (
	"slices"
	"time"
)

// A register is memory, and its votes end with its host's power. When too many are lost, those that are left are no
// quorum, and never will be. Then the top level begins again, in its next generation: most founders vote for that, and
// for each view from which the last generation may go on so many of its voters give it up that the rest is no quorum.
// Who was rebooted votes by its word. Who still has a register gives up what it holds: the register promises the next
// generation, which it does not while a leader beats. It keeps its slot and incarnation, and nothing else befell it.
//
// The first view has all that answered. Groups below keep their leaders and registers, and report to whoever leads
// next.

// seqLeap is how far the first seq of a generation is from any that is known. What the last one decided in its last
// moment may be known to nobody, and no seq may have two contents (G1). So the leap is longer than the number of views
// that come while most founders are away.
const seqLeap = 1_000_000

// registersLeft reports whether somebody holds a register of the last instance, and nobody voted for a later one.
func (f *founding) registersLeft(n *member, known *InstanceRecord, fresh time.Duration) bool {
	if known.Instance == 0 || known.Instance <= f.abandoned || slices.ContainsFunc(known.Votes, func(v FoundVote) bool { return v.Instance > known.Instance }) {
		return false
	}
	return max(n.reg.Instance, n.elsewhere) == known.Instance || slices.ContainsFunc(f.states, func(s foundState) bool {
		return s.state.Register == known.Instance && n.now.Since(s.at) <= fresh
	})
}

// electable reports whether those that hold registers can elect a leader by themselves, whatever the last view was.
func (f *founding) electable(n *member, known *InstanceRecord, fresh time.Duration) bool {
	holds := func(name string) bool {
		promised := n.reg.Promised
		if name != n.cfg.Self.Name {
			s := f.freshState(n, name, fresh)
			if s == nil || s.holds == nil || s.state.Register != known.Instance {
				return false
			}
			promised = s.holds.Ballot
		} else if !n.reg.Serves() {
			return false
		}
		return promised.Generation() <= known.life().generation
	}
	return !slices.ContainsFunc(known.living(f.abandoned), func(old FoundVote) bool { return !old.quorum(holds) })
}

// awaitsElection reports whether the voters that hold registers should still be left to elect a leader. They may fail
// to, for example because they lack the roster, so they get three times FoundWait. That time runs only while a quorum
// answers. Otherwise a long stall would use it up, and the top level would begin again as the network returns.
func (f *founding) awaitsElection(n *member, known *InstanceRecord, fresh time.Duration) bool {
	e := &f.election
	if !f.again || !f.electable(n, known, fresh) {
		e.since = 0
		return false
	}
	if e.since == 0 || e.since < n.reg.BeatAt || n.now.Since(e.checkedAt) > fresh {
		e.since = n.now
	}
	e.checkedAt = n.now
	return min(f.quiet(n), n.now.Since(e.since)) < 3*n.cfg.FoundWait
}

// nextGenerationOf is the life after all that were begun, voted for or promised.
func (f *founding) nextGenerationOf(n *member, known *InstanceRecord, fresh time.Duration) life {
	last := max(known.life().generation, n.reg.Promised.Generation())
	if known.Tried == known.Instance {
		last = max(last, known.tried().generation)
	}
	for i := range f.states {
		if s := &f.states[i]; s.holds != nil && s.state.Register == known.Instance && n.now.Since(s.at) <= fresh {
			last = max(last, s.holds.Ballot.Generation())
		}
	}
	return life{known.Instance, last + 1}
}

// rosterOfAnswers names all that answered: who holds a register has its slot, the founders and voters that were
// rebooted others. Of two that have one slot one was removed before.
func (f *founding) rosterOfAnswers(n *member, founders []Peer, fresh time.Duration) *Roster {
	r, seqs := new(Roster), map[uint16]uint64{}
	hold := func(p Peer, s *Standing) {
		if before := r.At(s.Slot); PlaceOf(n.cfg.Level, s.Slot) == n.place && (before == nil || seqs[s.Slot] < s.Seq) {
			r, seqs[s.Slot] = r.With(Entry{Slot: s.Slot, Peer: p}), s.Seq
		}
	}
	if n.reg.Serves() {
		hold(n.self(), &Standing{Slot: n.reg.Slot, Seq: n.reg.Accepted.Seq + seqLeap})
	}
	var others []Peer
	for i := range f.states {
		switch s := &f.states[i]; {
		case !f.mayVote(n, s.from.Name, fresh) || s.state.Left || s.state.Register != 0 && s.state.Register != f.knew.Instance:
		case s.holds != nil:
			hold(s.from, s.holds)
		default:
			others = append(others, s.from)
		}
	}
	voters := f.knew.Voters
	for _, p := range slices.Concat(founders, others) {
		if r.Named(p.Name) != nil || !slices.Contains(n.cfg.Founders, p.Name) && !slices.ContainsFunc(voters, func(v Voter) bool { return v.Name == p.Name }) {
			continue
		}
		if slot := freeSlot(r, n.firstSlot(), Bitmap{}); slot < Slots && r.At(slot) == nil {
			r = r.With(Entry{Slot: slot, Peer: p})
		}
	}
	return r
}

// newcomers are the slots of a roster whose nodes have no register yet.
func (f *founding) newcomers(n *member, r *Roster) (b Bitmap) {
	for _, e := range r.Seats {
		if s := f.stateOf(e.Name); e.Name != n.cfg.Self.Name && (s == nil || s.holds == nil) {
			b.Set(e.Slot)
		}
	}
	return b
}

// seqAfterAll is the seq with which the next generation begins.
func (f *founding) seqAfterAll(n *member) uint64 {
	last := max(f.knew.Epoch, n.reg.Accepted.Seq, n.reg.Committed.Seq)
	for i := range f.states {
		if s := &f.states[i]; s.holds != nil {
			last = max(last, s.holds.Seq)
		}
	}
	return last + seqLeap
}

// maySurrender reports whether this node may take part in that life: it follows no leader, and holds no register of a
// later one, nor of an earlier instance.
func (f *founding) maySurrender(n *member, l life) bool {
	held := max(n.reg.Instance, n.elsewhere)
	switch {
	case n.role == roleLeader || n.follows() != "":
		return false
	case n.reg.State != RegisterVacant && n.reg.Promised.Generation() > l.generation && held == l.instance:
		return false
	case held == l.instance && held != 0:
		return n.reg.State == RegisterVacant || n.lostLeader()
	}
	return held <= f.abandoned
}

// promiseLife has a register that is left promise the generation, and reports whether it has.
func (f *founding) promiseLife(n *member, l life) bool {
	if n.reg.State == RegisterVacant {
		return true
	}
	if n.reg.Promised.Generation() < l.generation {
		n.sendFrame(Of(n.reg.Slot), Frame{Kind: KindPrepare, To: n.reg.Slot, Ballot: NewBallot(l.generation, 0, 0)})
		n.wakeAt(n.now)
		return false
	}
	return n.reg.Instance == l.instance
}
