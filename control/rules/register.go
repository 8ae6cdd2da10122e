package rules

import (
	"slices"
	"time"
)

// RegisterState is the relationship of a register to its group.
type RegisterState uint32

// These are the states of a register. A joining register becomes a member when it learns of a decided view that
// contains it, and ignores views that do not. A member is out permanently when it learns of a later view that does not
// contain it.
const (
	RegisterVacant  RegisterState = 0 // belongs to no group and answers nothing
	RegisterJoining RegisterState = 1
	RegisterMember  RegisterState = 2
	RegisterOut     RegisterState = 3 // was removed; answers only prepares, probes and heartbeats of old ballots
	RegisterFrozen  RegisterState = 4 // is being migrated to a new layout and answers nothing
)

// HeldRosters is the number of roster versions that a register holds at the same time. It needs several because a new
// leader may have to propose a view again whose roster is not the latest.
const HeldRosters = 4

// Commit is the latest view that a register knows to be decided. It has the layout of struct rc_commit in
// bpf/state/maps.h.
//
// Ballot belongs to the leader that announced the decision, and its generation is that of the view. Digest and Roster
// are zero if the register learned of the decision without having accepted the proposal.
type Commit struct {
	Ballot  Ballot `layout:"Ballot"`
	Seq     uint64 `layout:"Seq"`
	Digest  uint64 `layout:"Digest"`
	Roster  uint64 `layout:"Roster"`
	Members Bitmap `layout:"Members"`
}

// Replied records the round and the send time of a heartbeat reply.
type Replied struct {
	Round uint64 `layout:"Round"`
	At    Time   `layout:"At"`
}

// Register is a member's Paxos acceptor state for one group, together with its lease. It has the layout of struct
// rc_group in bpf/state/maps.h. The kernel data plane keeps it in a BPF map, and the socket data plane and the
// simulators keep it in ordinary memory. It is never written to disk. Receive is the specification that the C code must
// match.
//
// The layout tags name the fields in the socket data plane's register file, through which the next daemon takes over
// the register. A field whose tag has changed would lose its value at an upgrade.
type Register struct {
	Version     uint32        `layout:"Version"` // a sequence lock that is odd during a write; used only in the kernel
	State       RegisterState `layout:"State"`
	Cluster     uint64        `layout:"Cluster"`
	Incarnation uint64        `layout:"Incarnation"`
	Instance    uint32        `layout:"Instance"`
	Group       uint16        `layout:"Group"`
	Slot        uint16        `layout:"Slot"`
	Level       uint8         `layout:"Level"`
	Key         uint8         `layout:"Key"`    // the index of the key that signs this node's requests
	Newest      uint8         `layout:"Newest"` // the index of the newest key in this host's key file
	_           [5]uint8
	Keys        KeyIDs              `layout:"Keys"`    // the IDs of the keys that the host holds
	Rosters     [HeldRosters]uint64 `layout:"Rosters"` // the roster versions that the daemon holds, newest first

	// Promised is the highest ballot that the register has promised. It never decreases within an incarnation, and the
	// register votes for no proposal of a lower ballot.
	Promised Ballot `layout:"Promised"`
	// Accepted is the last proposal for which the register has voted. Its ballot never exceeds Promised.
	Accepted Proposal `layout:"Accepted"`
	// Committed is the newest view that is known to be decided. Its number never decreases within a generation.
	Committed   Commit `layout:"Committed"`
	Epoch       uint64 `layout:"Epoch"`       // the cluster's epoch according to the last heartbeat
	EpochDigest uint64 `layout:"EpochDigest"` // the digest of that epoch; 0 if unknown

	HeartbeatBallot Ballot           `layout:"BeatBallot"` // the ballot of the last accepted heartbeat
	HeartbeatRound  uint64           `layout:"BeatRound"`
	HeartbeatAt     Time             `layout:"BeatAt"`    // the arrival time of that heartbeat; zero before the first
	HeartbeatRails  [RailsMax]uint64 `layout:"BeatRails"` // the last round that arrived on each rail
	Replied         [2]Replied       `layout:"Echoed"`    // the last two replies under HeartbeatBallot, newest first
	// LeaseUntil is when the lease ends. It counts from a reply that the leader has acknowledged, so it passes before a
	// view without this node is decided (G4).
	LeaseUntil Time   `layout:"LeaseUntil"`
	UpperUntil Time   `layout:"UpperUntil"` // the expiry time of the upper lease; MaxTime if no level is above
	Below      Report `layout:"Below"`      // the report on the child group that this member leads, sent in its replies

	IntervalUS uint32 `layout:"IntervalUS"` // the interval from the last heartbeat, which also sets LeaseUS and Rounds
	LeaseUS    uint32 `layout:"LeaseUS"`
	Rounds     uint32 `layout:"Rounds"`
	SilenceUS  uint32 `layout:"SilenceUS"` // the gap between the last two heartbeats
	Heard      Bitmap `layout:"Heard"`     // the members whose replies the leader received in the last two rounds
	Stale      Bitmap `layout:"Stale"`     // the members that the leader considers stale or frozen
	Accused    Bitmap `layout:"Accused"`   // the members that the final heartbeat accused, if Away is 1
	Away       uint32 `layout:"Away"`      // 1 if the leader resigned with the last heartbeat (FlagAway)
	Frozen     uint32 `layout:"Frozen"`    // 1 if the members in Stale but not in Heard are frozen (FlagFrozen)

	DaemonAt Time   `layout:"AgentAt"` // the daemon's last liveness stamp; only the daemon writes it
	Health   uint32 `layout:"Health"`  // the value from DaemonHealth; only the daemon writes it

	Orphaned uint32 `layout:"Orphaned"` // 1 if the daemon had exited when the last frame arrived; the data plane sets it
}

// MaxTime is later than every other time.
const MaxTime = Time(1<<64 - 1)

// Wake is a set of reasons for the daemon to read its register and tally.
type Wake uint32

// These are the reasons to wake the daemon.
const (
	WakeCommitted Wake = 1 << iota // the register learned of a newly decided view
	WakeRemoved                    // the node was removed from its group
	WakeRoster                     // a heartbeat refers to a roster that the register does not hold
	WakeQuorum                     // the proposal has reached its quorum
	WakePromise                    // a promise or refusal arrived
	WakeOutbid                     // a member has promised a higher ballot than the tally's
	WakeSilent                     // no heartbeat has arrived for ceil(k/2) intervals
	WakeHandOver                   // the leader has asked this node to campaign
	WakeInstance                   // a frame from a later instance arrived
	WakeReport                     // a member reported a new view of the child group that it leads
	WakeRounds                     // the suspected or failed members changed, witnesses are lacking, or heartbeats stopped
	WakeAway                       // the leader resigned with a final heartbeat
	WakeNews                       // the leader, interval, epoch, upper lease or stale members changed
)

// Outcome is the result of handling a frame.
type Outcome struct {
	Reply  bool // whether the frame was rewritten into a reply, which the caller must send
	PassOn bool // whether the caller must forward the frame to slot Frame.To
	Reason Reason
	Wake   Wake
}

// Receive applies one request to the register. If it sets Outcome.Reply, it has rewritten f into the reply. The caller
// must have checked the frame's format, authentication tag, cluster and destination address.
func (r *Register) Receive(now Time, f *Frame) Outcome {
	if o, ok := r.addressed(f); !ok {
		return o
	}
	switch f.Kind {
	case KindHeartbeat:
		return r.handleHeartbeat(now, f)
	case KindPrepare:
		return r.handlePrepare(now, f)
	case KindProbe:
		r.reply(now, f, KindAnswer)
		return Outcome{Reply: true, Reason: ReasonProbeAnswered}
	case KindHandOver:
		if r.State != RegisterMember || f.Ballot != r.Promised || f.From != f.Ballot.Slot() {
			return Outcome{Reason: ReasonOldBallot}
		}
		return Outcome{Reason: ReasonHandOverTaken, Wake: WakeHandOver}
	}
	return Outcome{Reason: ReasonBadKind}
}

// addressed reports whether the frame is for this register.
func (r *Register) addressed(f *Frame) (Outcome, bool) {
	switch {
	case r.State == RegisterVacant:
		return Outcome{Reason: ReasonNotMember}, false
	case r.State == RegisterFrozen:
		return Outcome{Reason: ReasonFrozen}, false
	case f.Cluster != r.Cluster:
		return Outcome{Reason: ReasonBadCluster}, false
	case f.Instance > r.Instance:
		return Outcome{Reason: ReasonHigherInstance, Wake: WakeInstance}, false
	case f.Instance < r.Instance:
		return Outcome{Reason: ReasonBadInstance}, false
	case f.Level != r.Level || f.Group != r.Group:
		return Outcome{Reason: ReasonNotMember}, false
	case f.To != r.Slot && f.To != ToAll:
		return Outcome{Reason: ReasonBadSlot}, false
	}
	return Outcome{}, true
}

// handleHeartbeat handles a heartbeat, which is also the Paxos accept request. It calls learnDecided both before and
// after it accepts the proposal, because the view that the heartbeat announces as decided may be known from either the
// old or the new value of Accepted.
func (r *Register) handleHeartbeat(now Time, f *Frame) Outcome {
	if f.Ballot < r.Promised {
		r.reply(now, f, KindReply)
		return Outcome{Reply: true, Reason: ReasonOldBallot}
	}
	if f.Ballot == r.HeartbeatBallot && f.Round <= r.HeartbeatRound {
		// The first reply may have been lost.
		repeated := f.Round == r.HeartbeatRound && r.State != RegisterOut
		if repeated && (r.newByRail(f) || f.To == r.Slot) {
			r.reply(now, f, KindReply)
			return Outcome{Reply: true, Reason: ReasonHeartbeatRepeated}
		}
		return Outcome{Reason: ReasonOldRound}
	}
	if r.State == RegisterOut {
		return Outcome{Reason: ReasonOut}
	}
	o := Outcome{Reply: true, Reason: ReasonHeartbeatTaken}
	a := &f.Ask
	known := r.Committed
	r.Promised = f.Ballot
	r.learnDecided(f)
	if r.Accepted.Less(f.Ballot, a.Seq) {
		holds := r.Holds(a.Roster)
		if holds || r.staysIn(f) {
			r.Accepted = Proposal{Ballot: f.Ballot, Seq: a.Seq, Digest: a.Digest, Roster: a.Roster, New: a.New, Old: a.Old}
		} else {
			o.Reason = ReasonRosterMissing
		}
		if !holds {
			o.Wake |= WakeRoster
		}
	}
	// The view may have become its own anchor since it was accepted.
	if r.Accepted.Ballot == f.Ballot && r.Accepted.Seq == a.Seq {
		r.Accepted.Old = a.Old
	}
	r.learnDecided(f)
	if r.Committed.Seq != known.Seq || r.Committed.Ballot.Generation() != known.Ballot.Generation() {
		o.Wake |= WakeCommitted
		if r.Committed.Members.Has(r.Slot) {
			r.State = RegisterMember
		} else if r.State == RegisterMember {
			r.State = RegisterOut
			r.LeaseUntil = 0
			return Outcome{Reason: ReasonOut, Wake: o.Wake | WakeRemoved}
		}
	}
	before := r.heartbeatStatus()
	r.recordTiming(now, f)
	if r.statusChanged(before) {
		o.Wake |= WakeNews
	}
	if r.Away != 0 {
		o.Wake |= WakeAway
	}
	r.reply(now, f, KindReply)
	return o
}

// staysIn reports whether the proposed view directly follows the last decided view, and this member is in both. Its
// slot is then still its own, whatever else the new roster changes, so it can vote before its daemon has fetched that
// roster. This holds only at level 0, because at higher levels a slot can pass to another host in a single view.
func (r *Register) staysIn(f *Frame) bool {
	return r.State == RegisterMember && r.Level == 0 && f.Ask.New.Has(r.Slot) &&
		r.Committed.Seq+1 == f.Ask.Seq && r.Committed.Ballot.Generation() == f.Ballot.Generation()
}

// learnDecided advances Committed to the view that the heartbeat announces as decided. It can do so only if the
// accepted proposal has the same ballot and reveals that view's members.
//
// A proposal also reveals the view with the previous sequence number, whose members are Old. This is safe because a
// leader skips a sequence number whenever the anchor is not the previous view. The first view of a new generation is an
// exception: it has no predecessor, and its Old contains its own members.
func (r *Register) learnDecided(f *Frame) {
	c, seq := &r.Committed, min(f.Ask.Committed, r.Accepted.Seq)
	same := c.Seq == 0 || c.Ballot.Generation() == f.Ballot.Generation()
	if r.Accepted.Ballot != f.Ballot || same && seq <= c.Seq {
		return
	}
	switch a := &r.Accepted; {
	case seq == a.Seq:
		*c = Commit{Ballot: f.Ballot, Seq: seq, Digest: a.Digest, Roster: a.Roster, Members: a.New}
	case seq == a.Seq-1 && same:
		*c = Commit{Ballot: f.Ballot, Seq: seq, Members: a.Old}
	}
}

// handlePrepare handles a Paxos prepare. It always replies, and the candidate reads from Reply.Promised whether the
// register has promised or refused.
func (r *Register) handlePrepare(now Time, f *Frame) Outcome {
	o := Outcome{Reply: true, Reason: ReasonPromised}
	switch {
	case f.Ballot < r.Promised:
		o.Reason = ReasonOldBallot
	case f.Ballot > r.Promised && r.refuses(now, f):
		o.Reason = ReasonRefused
	default: // A repeated prepare for the promised ballot gets the same promise.
		r.Promised = f.Ballot
	}
	r.reply(now, f, KindPromise)
	return o
}

// refuses reports whether a prepare must be refused because the last heartbeat is recent. This keeps a working leader
// from being disturbed, and all leases depend on it (lease rule 4). A prepare for a leadership transfer is exempt if it
// names the ballot that this register has promised, or the ballot whose final heartbeat was the last one that this
// register received.
func (r *Register) refuses(now Time, f *Frame) bool {
	succeedsLeader := f.Ask.Prior == r.Promised || r.Away != 0 && f.Ask.Prior == r.HeartbeatBallot
	if f.Flags&FlagHandOver != 0 && succeedsLeader {
		return false
	}
	return r.HeartbeatAt != 0 && now.Since(r.HeartbeatAt) < r.Calm()
}

// Leader returns the slot of the leader that sent the last heartbeat. The result is meaningless before the first
// heartbeat.
func (r *Register) Leader() uint16 { return r.HeartbeatBallot.Slot() }

// Interval returns the heartbeat interval, as given in the last heartbeat.
func (r *Register) Interval() time.Duration {
	return time.Duration(r.IntervalUS) * time.Microsecond
}

// Serves reports whether the register takes part in a group's rounds.
func (r *Register) Serves() bool { return r.State == RegisterJoining || r.State == RegisterMember }

// Holds reports whether the register holds the given roster version.
func (r *Register) Holds(roster uint64) bool {
	return roster != 0 && slices.Contains(r.Rosters[:], roster)
}

// reply rewrites f into a reply of the given kind that reports the register's state.
func (r *Register) reply(now Time, f *Frame, kind Kind) {
	f.Kind = kind
	if f.Flags &= FlagRelay; f.Flags == 0 {
		f.Via = 0
	}
	f.To, f.From = f.From, r.Slot
	f.Ask = Ask{}
	f.Reply = Reply{
		Incarnation: r.Incarnation,
		Promised:    r.Promised,
		Accepted:    r.Accepted,
		Committed:   r.decidedSeq(),
		Roster:      r.Rosters[0],
		SilenceUS:   r.SilenceUS,
		DaemonAgeMS: r.silentMS(now),
		Health:      r.health(),
		WireMin:     WireVersion,
		WireMax:     WireVersion,
		Below:       r.Below,
		Keys:        r.Keys,
	}
}

// decidedSeq returns the number of the last decided view in the generation of Accepted, or 0 if the register knows
// none. Each generation numbers its own views, so only this number may be compared with Accepted.Seq (G1).
func (r *Register) decidedSeq() uint64 {
	if r.Committed.Ballot.Generation() != r.Accepted.Ballot.Generation() {
		return 0
	}
	return r.Committed.Seq
}

func (r *Register) health() uint16 {
	h := uint16(r.Health) | HealthStaysIn
	if r.Orphaned != 0 {
		h |= HealthOrphaned
	}
	return h
}

// DaemonAgeMS returns the age of the daemon's last stamp in milliseconds, or NoDaemon if there is none.
func (r *Register) DaemonAgeMS(now Time) uint32 {
	if r.DaemonAt == 0 {
		return NoDaemon
	}
	age := now.Since(r.DaemonAt) / time.Millisecond
	return uint32(min(max(age, 0), time.Duration(NoDaemon-1)))
}

// DaemonHealth packs the value of Register.Health. The low 16 bits are the health flags for replies. The high 16 bits
// are the longest time, in milliseconds, for which the daemon may sleep before its next stamp.
func DaemonHealth(health uint16, maxSleep time.Duration) uint32 {
	return uint32(health) | uint32(min(maxSleep/time.Millisecond, 1<<16-1))<<16
}

// silentMS returns the number of milliseconds by which the daemon has overslept its announced maximum sleep.
func (r *Register) silentMS(now Time) uint32 {
	maxSleep := r.Health >> 16
	return max(r.DaemonAgeMS(now), maxSleep) - maxSleep
}

// WireVersion is the version of the frame format that this code uses.
const WireVersion = 1

func clampUS(d time.Duration) uint32 {
	return uint32(min(max(d/time.Microsecond, 0), 1<<32-1))
}
