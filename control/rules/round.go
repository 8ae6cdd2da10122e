package rules

import "time"

// Heartbeats holds the contents of a leader's heartbeats and the parameters for failure detection. It has the layout of
// struct rc_beats in bpf/state/maps.h.
type Heartbeats struct {
	Committed   uint64 // the highest sequence number known to be decided; Asking.Seq once that view is decided
	Digest      uint64 // the digest of the proposed view
	Roster      uint64 // the version of the proposal's roster
	Epoch       uint64 // the cluster's epoch, if this is the top group
	EpochDigest uint64 // the digest of that epoch; 0 if unknown
	GraceNS     uint64 // the age of the daemon's stamp beyond which heartbeats stop
	Tell        uint64 // the last round in which heartbeats also go to Parted
	Parted      Bitmap // the recently removed nodes, which need to learn of their removal
	Withheld    Bitmap // the members whose leases must not be extended, even if they reply
	OwnSlots    Bitmap `layout:"Kin"` // the leader host's own slots, which need no retries and serve as no relays
	CalmUntil   Time   // the time by which all leases from earlier leaders have expired
	Began       uint64 // the number of the group's first view, if this leader proposed it; otherwise 0
	IntervalUS  uint32 // the heartbeat interval in microseconds
	LeaseUS     uint32
	Rounds      uint32 // k, the number of missed rounds that leads to removal
	StaleMS     uint32 // how long a member's daemon may be overdue before it is reported as stale
	Patience    uint32 // the number of rounds for which work may wait for the daemon before the tally resigns
	Upper       uint32 // 1 if the epoch and the upper lease come from the level above; 0 in the top group
	Key         uint8  // the index of the key that signs heartbeats
	_           [7]uint8
}

// Interval returns the heartbeat interval.
func (b *Heartbeats) Interval() time.Duration { return time.Duration(b.IntervalUS) * time.Microsecond }

// decided reports whether the daemon has declared the proposed view to be decided.
func (t *Tally) decided() bool { return t.Committed == t.Seq }

// starting reports whether the proposed view is the group's first, and is not decided yet.
func (t *Tally) starting() bool { return t.Seq == t.Began && !t.decided() }

// Due returns the time at which the next heartbeat should be sent. It returns 0 if the daemon has requested an
// immediate heartbeat, and MaxTime if heartbeats are stopped.
func (t *Tally) Due() Time { return t.Asking.Due() }

// Due is like Tally.Due, for a caller that stores no more than the request.
func (t *Asking) Due() Time {
	switch {
	case t.Heartbeating == 0:
		return MaxTime
	case t.Requested != 0:
		return 0
	}
	return t.DueAt
}

// Heartbeat runs one round on a leader, and is called by the heartbeat timer. If a heartbeat is due or was requested,
// Heartbeat evaluates the previous rounds, casts the leader's own vote, and returns the heartbeat and its destinations.
// The destinations include the leader's own slot.
//
// A heartbeat can be sent up to a quarter of an interval early, to tolerate timer jitter. A requested heartbeat between
// two regular ones does not shift the schedule. It counts for failure detection only if at least three quarters of an
// interval have passed since the last heartbeat that counted.
//
// Heartbeats stop until the next OperationHeartbeat in these cases:
//
//   - The register has promised a higher ballot or no longer takes part in the group.
//   - The daemon has been unresponsive for longer than GraceNS.
//   - No quorum has replied for k rounds.
//
// If work has been waiting for the daemon for too long, the tally resigns with a final heartbeat (see resign.go).
//
// The argument upper is the register that represents this group at the level above. If Heartbeats.Upper is set, the
// heartbeat passes down its epoch and lease. Otherwise upper may be nil.
func (t *Tally) Heartbeat(now Time, r, upper *Register) (f Frame, to Bitmap, wake Wake, sent bool) {
	if t.Heartbeating == 0 {
		return
	}
	i := t.Interval()
	late := now.Since(t.DueAt)
	due, ordered := late >= -(i/4), t.Requested != 0
	if !due && !ordered {
		return
	}
	t.Requested = 0
	s := t.Sweep(now, r.Level, r.Slot)
	if s.Suspects != t.Suspects || s.Failed != t.Failed || !s.Witnessed {
		wake = WakeRounds
	}
	t.Suspects, t.Failed, t.QuorumAt = s.Suspects, s.Failed, s.QuorumAt
	if s.Lost || !t.mayHeartbeat(now, r) {
		t.Heartbeating = 0
		return f, to, WakeRounds, false
	}
	frozen, flags := t.Frozen.And(t.New), Flags(0)
	stale := t.staleMembers().Or(frozen)
	if !frozen.Empty() {
		flags = FlagFrozen
	}
	if t.waitedTooLong(&s, r.DaemonAt) {
		t.Heartbeating, t.Away = 0, 1
		stale, flags, wake = s.Accused, FlagAway, wake|WakeRounds
	}
	last, before := t.repliedInTime()
	heard1, heard2 := t.leasesToExtend(r.Level, last, before)
	ownSlots := t.OwnSlots.Or(Of(r.Slot))
	t.Doubtful = s.Doubtful.Or(t.Relayed).And(t.New).Minus(ownSlots)
	t.Helpers = last.Or(before).And(t.New).Minus(ownSlots.Or(t.Doubtful))
	epoch, digest, upperUS := t.Epoch, t.EpochDigest, NoUpper
	if t.Upper != 0 && upper != nil {
		epoch, digest, upperUS = upper.Epoch, upper.EpochDigest, upper.RemainingUS(now)
	}
	t.recordSent(now)
	switch {
	case due && (late < 0 || late >= i):
		t.DueAt = now.Add(i)
	case due:
		t.DueAt = t.DueAt.Add(i)
	}
	f = Frame{
		Kind: KindHeartbeat, Level: r.Level, Cluster: r.Cluster, Instance: r.Instance, Group: r.Group, From: r.Slot, To: ToAll, Key: t.Key,
		Flags: flags, Ballot: t.Ballot, Round: t.Round, Sent: now,
		Ask: Ask{
			Seq: t.Seq, Committed: t.Committed, Digest: t.Digest, Roster: t.Roster, Epoch: epoch, EpochDigest: digest,
			IntervalUS: t.IntervalUS, Rounds: uint16(t.Rounds), LeaseUS: t.LeaseUS, UpperUS: upperUS,
			New: t.New, Old: t.Old, Heard1: heard1, Heard2: heard2, Stale: stale,
		},
	}
	to = t.New
	if !t.decided() {
		to = to.Or(t.Old)
	}
	if t.Round <= t.Tell {
		to = to.Or(t.Parted)
	}
	return f, to, wake | Deliver(now, r, t, f).Wake, true
}

// mayHeartbeat reports whether the register still allows this node to lead, and the daemon's stamp is recent enough.
func (t *Tally) mayHeartbeat(now Time, r *Register) bool {
	return r.Serves() && r.Promised <= t.Ballot &&
		now.Since(r.DaemonAt) <= time.Duration(t.GraceNS)
}

// recordSent starts the next round and records its send time.
func (t *Tally) recordSent(now Time) {
	i := t.Interval()
	t.Round++
	if t.Proposed == 0 {
		t.Proposed = t.Round
	}
	t.SentAt[t.Round%uint64(len(t.SentAt))] = now
	t.Counted <<= 1
	if t.CountedAt == 0 || now.Since(t.CountedAt) >= i-i/4 {
		t.Counted |= 1
		t.CountedAt = now
	}
}

// repliedInTime returns the members that replied in time to the last round, and to the round before it.
func (t *Tally) repliedInTime() (last, before Bitmap) {
	all := t.New.Or(t.Old)
	for s := range all.All() {
		in := t.Heard[s].Aligned(t.Heard[s].InTime, t.Round)
		if in&1 != 0 {
			last.Set(s)
		}
		if in&2 != 0 {
			before.Set(s)
		}
	}
	return last, before
}

// leasesToExtend returns the members whose leases the next heartbeat extends. It returns none unless a quorum replied
// in time to the last round (lease rule 2).
func (t *Tally) leasesToExtend(level uint8, last, before Bitmap) (heard1, heard2 Bitmap) {
	if !t.decides(level, last) {
		return
	}
	eligible := t.New.Minus(t.Withheld)
	return last.And(eligible), before.And(eligible)
}

func (t *Tally) staleMembers() (b Bitmap) {
	for s := range t.New.All() {
		if h := &t.Heard[s]; h.Answered != 0 && h.DaemonAgeMS > t.StaleMS {
			b.Set(s)
		}
	}
	return b
}
