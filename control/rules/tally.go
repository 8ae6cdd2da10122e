package rules

// Asking is the part of a Tally that describes the current request of a leader, a candidate, or a follower that is
// probing its leader. Together with the Heard array that follows it, it has the layout of struct rc_tally in
// bpf/state/maps.h.
type Asking struct {
	Version   uint32 // a sequence lock that is odd while the kernel writes
	Preparing uint32 // 1 while collecting promises, 0 while collecting heartbeat replies
	Ballot    Ballot // the ballot of the requests; zero if the tally is inactive
	Seq       uint64 // the sequence number of the proposed view
	New       Bitmap
	Old       Bitmap
	WindowNS  uint64 // the longest round-trip time at which a reply is on time
	Round     uint64 // the last round sent
	Outbid    Ballot // the highest ballot above Ballot that any member has promised
	Votes     Bitmap // the members that have accepted Seq under Ballot
	Promises  Bitmap // the members that have promised Ballot
	Proposed  uint64 // the first round that carried the proposal
	Latest    uint64 // the highest round in which a member first voted for the proposal
	Quorate   uint64 // the value of Latest when the quorum was reached; 0 until then

	Heartbeats   `layout:"Beats"`
	Heartbeating uint32 `layout:"Beating"` // 1 while heartbeats are being sent
	Requested    uint32 `layout:"Ordered"` // 1 if the daemon has requested an immediate heartbeat
	Away         uint32 // 1 if the tally has resigned (FlagAway), which is final for Ballot
	_            uint32
	DueAt        Time     // when the next heartbeat is due
	Suspects     Bitmap   // Sweep.Suspects at the last heartbeat
	Failed       Bitmap   `layout:"Fallen"` // Sweep.Failed at the last heartbeat
	QuorumAt     uint64   // the last round that a quorum answered
	Attended     uint64   // the last round at which no work was waiting, or after which the daemon ran
	ReportAt     Time     // when the daemon was last woken for a child group's report
	Relayed      Bitmap   // the members whose latest reply arrived only through a relay
	Doubtful     Bitmap   // the members that get retries of the last round (see Retries)
	Helpers      Bitmap   // the members that can serve as relays for those retries
	Frozen       Bitmap   // the paused VMs, whose latest reply came from their host
	Counted      uint64   // the rounds that count for failure detection; bit i is round Round-i
	CountedAt    Time     // the send time of the last counted round
	SentAt       [64]Time // the send time of each round, indexed by its number modulo 64
}

// Heard is the reply history of one slot under Asking.Ballot, which the leader uses for failure detection. It has the
// layout of struct rc_heard in bpf/state/maps.h.
type Heard struct {
	Round       uint64           // the highest round answered
	Answered    uint64           // the answered rounds; bit i is round Round-i
	InTime      uint64           // the rounds answered within WindowNS and without a higher promise
	Entered     uint64           // the last round before the member entered the view
	Rails       [RailsMax]uint64 // the highest round answered on each rail
	ReplyAt     Time             `layout:"EchoAt"` // the arrival time of the last heartbeat reply or promise
	AnswerAt    Time             // the arrival time of the last timely probe reply, under any ballot
	DaemonAgeMS uint32           `layout:"AgentAgeMS"` // the daemon's age in the latest reply; NoDaemon if the daemon has exited
	Strayed     uint32           // 1 if the latest reply shows a promise to a higher ballot
}

// Aligned shifts history, which is Answered or InTime, so that bit i stands for round newest-i.
func (h *Heard) Aligned(history, newest uint64) uint64 {
	if newest-h.Round > 63 {
		return 0
	}
	return history << (newest - h.Round)
}

// Member holds the latest reply from one slot under any ballot. Most fields are copied from Reply. It has the layout of
// struct rc_member in bpf/state/maps.h. Only the daemon writes Expected, State and Name.
type Member struct {
	Version     uint32 // a sequence lock that is odd while the kernel writes
	State       uint32 // a view.State, for tools that read the BPF map
	Expected    uint64 // the slot's incarnation in the roster; zero if the slot is empty
	Round       uint64 // the round of the latest reply
	ReplyAt     Time   `layout:"EchoAt"` // the arrival time of the latest reply
	Promised    Ballot
	Accepted    Proposal
	Committed   uint64
	Roster      uint64
	RTTNS       uint64 // the round-trip time of the latest reply
	SilenceUS   uint32
	DaemonAgeMS uint32 `layout:"AgentAgeMS"`
	Health      uint16
	WireMin     uint8
	WireMax     uint8
	_           uint32
	Below       Report
	Keys        KeyIDs
	Name        [64]byte // the node's name, padded with zeros
}

// Tally tracks the votes, promises and liveness of a group's members on the node that sends requests to them. Receive
// and Heartbeat are the specification that the C code must match.
type Tally struct {
	Asking
	Heard   [Slots]Heard
	Members [Slots]Member
}

// Receive handles one reply that is addressed to this node. The caller must have checked the frame's format,
// authentication tag, cluster, instance, level, group and destination.
func (t *Tally) Receive(now Time, f *Frame) Outcome {
	if f.From >= Slots {
		return Outcome{Reason: ReasonBadSlot}
	}
	m, h := &t.Members[f.From], &t.Heard[f.From]
	if m.Expected == 0 {
		return Outcome{Reason: ReasonBadSlot}
	}
	if f.Reply.Health&HealthFrozen != 0 {
		return t.recordPausedReply(now, f, h)
	}
	switch f.Kind {
	case KindReply:
		if t.Ballot == 0 || t.Preparing != 0 {
			return Outcome{Reason: ReasonNotAsking}
		}
		return t.countHeartbeatReply(now, f, m, h)
	case KindPromise:
		if t.Ballot == 0 || t.Preparing == 0 {
			return Outcome{Reason: ReasonNotAsking}
		}
		return t.countPromise(now, f, m, h)
	case KindAnswer:
		return t.recordProbeReply(now, f, m, h)
	}
	return Outcome{Reason: ReasonBadKind}
}

// countHeartbeatReply counts a heartbeat reply. It adds the round to the member's reply history, and counts a
// vote if the member has accepted the current proposal. Replies may arrive out of order, but each round counts once.
func (t *Tally) countHeartbeatReply(now Time, f *Frame, m *Member, h *Heard) Outcome {
	if f.Ballot != t.Ballot || f.Round > t.Round {
		return Outcome{Reason: ReasonStale}
	}
	if f.Reply.Incarnation != m.Expected {
		return Outcome{Reason: ReasonStranger}
	}
	byRail := h.newByRail(f)
	t.recordPath(f, h)
	below := m.Below
	inTime := uint64(0)
	if uint64(now-f.Sent) <= t.WindowNS && f.Reply.Promised <= t.Ballot {
		inTime = 1
	}
	if f.Round > h.Round || h.Answered == 0 {
		shift := f.Round - h.Round
		if h.Answered == 0 || shift > 63 {
			h.Answered, h.InTime = 0, 0
		} else {
			h.Answered <<= shift
			h.InTime <<= shift
		}
		h.Round = f.Round
		h.Answered |= 1
		h.InTime |= inTime
		t.recordAnswer(now, f, m, h)
	} else {
		back := h.Round - f.Round
		if back > 63 {
			return Outcome{Reason: ReasonStale}
		}
		switch answered := h.Answered>>back&1 == 1; {
		case answered && byRail:
			return Outcome{Reason: ReasonReplyRepeated}
		case answered:
			return Outcome{Reason: ReasonReplayed}
		}
		h.Answered |= 1 << back
		h.InTime |= inTime << back
		h.ReplyAt = now
	}
	o := Outcome{Reason: ReasonReplyTaken}
	if f.Flags&FlagRelay != 0 {
		o.Reason = ReasonRelayedReply
	}
	if f.Reply.Promised > t.Ballot {
		o.Wake |= t.recordOutbid(f.Reply.Promised)
	}
	if !m.Below.Same(&below) {
		o.Wake |= WakeReport
		t.ReportAt = now
	}
	if a := &f.Reply.Accepted; a.Ballot == t.Ballot && a.Seq == t.Seq {
		if !t.Votes.Has(f.From) {
			t.Votes.Set(f.From)
			t.Latest = max(t.Latest, f.Round)
		}
		if t.Quorate == 0 && Decides(f.Level, t.Votes, t.Old) && Decides(f.Level, t.Votes, t.New) {
			t.Quorate = max(t.Latest, 1)
			o.Wake |= WakeQuorum
		}
	}
	return o
}

// recordPath records whether the member's latest reply was relayed. If it arrives both directly and through a relay, in
// either order, it counts as direct.
func (t *Tally) recordPath(f *Frame, h *Heard) {
	switch relayed := f.Flags&FlagRelay != 0; {
	case f.Round < h.Round:
	case !relayed:
		t.Relayed.Clear(f.From)
	case f.Round > h.Round:
		t.Relayed.Set(f.From)
	}
}

func (t *Tally) countPromise(now Time, f *Frame, m *Member, h *Heard) Outcome {
	if f.Ballot != t.Ballot {
		return Outcome{Reason: ReasonStale}
	}
	if f.Reply.Incarnation != m.Expected {
		return Outcome{Reason: ReasonStranger}
	}
	if t.Promises.Has(f.From) { // A delayed refusal must not overwrite the later promise.
		return Outcome{Reason: ReasonReplayed}
	}
	o := Outcome{Reason: ReasonPromiseTaken, Wake: WakePromise}
	t.recordAnswer(now, f, m, h)
	switch {
	case f.Reply.Promised == t.Ballot:
		t.Promises.Set(f.From)
	case f.Reply.Promised > t.Ballot:
		o.Wake |= t.recordOutbid(f.Reply.Promised)
	}
	return o
}

// recordProbeReply handles the reply to a probe. The time window rejects replayed replies.
func (t *Tally) recordProbeReply(now Time, f *Frame, m *Member, h *Heard) Outcome {
	if uint64(now-f.Sent) > t.WindowNS {
		return Outcome{Reason: ReasonStale}
	}
	if f.Reply.Incarnation != m.Expected {
		return Outcome{Reason: ReasonStranger}
	}
	h.AnswerAt = now
	return Outcome{Reason: ReasonAnswerTaken}
}

func (t *Tally) recordOutbid(by Ballot) Wake {
	if by <= t.Outbid {
		return 0
	}
	t.Outbid = by
	return WakeOutbid
}

// recordAnswer stores the contents of a member's latest reply.
func (t *Tally) recordAnswer(now Time, f *Frame, m *Member, h *Heard) {
	r := &f.Reply
	h.ReplyAt, h.DaemonAgeMS, h.Strayed = now, r.DaemonAgeMS, 0
	t.Frozen.Clear(f.From)
	if r.Health&HealthOrphaned != 0 {
		h.DaemonAgeMS = NoDaemon
	}
	if r.Promised > t.Ballot {
		h.Strayed = 1
	}
	m.Round, m.ReplyAt, m.RTTNS = f.Round, now, uint64(now-f.Sent)
	m.Promised, m.Accepted, m.Committed, m.Roster = r.Promised, r.Accepted, r.Committed, r.Roster
	m.SilenceUS, m.DaemonAgeMS = r.SilenceUS, r.DaemonAgeMS
	m.Health, m.WireMin, m.WireMax, m.Below, m.Keys = r.Health, r.WireMin, r.WireMax, r.Below, r.Keys
}
