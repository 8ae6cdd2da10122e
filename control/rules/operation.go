package rules

import "time"

// OperationKind identifies an operation that the daemon performs on its register or tally.
type OperationKind uint32

// These are the operations. Each comment lists the fields of Operation that the operation uses. The owner of the
// register (the BPF program, the socket data plane or a simulator) executes each operation atomically.
const (
	// OperationVacate leaves the group. The register discards its protocol state and takes the new Incarnation, which the
	// data plane generates.
	OperationVacate OperationKind = 1
	// OperationJoin assigns a vacant register to Cluster, Instance, Level, Group and Slot, and promises Ballot. If the
	// group has a level above it, the register accepts an upper lease only for epoch Seq or later.
	OperationJoin OperationKind = 2
	// OperationHold sets the roster versions that the register holds to Rosters.
	OperationHold OperationKind = 3
	// OperationAsk stops heartbeats and tells the tally which replies to collect, using Ballot, Preparing, Seq, New, Old
	// and WindowNS. A new ballot discards all replies. A new phase keeps only their arrival times. A new Seq discards
	// only the votes. Ballot zero stops collecting.
	OperationAsk OperationKind = 4
	// OperationKeys sets Keys and Newest. It also sets the signing key to Key, unless the register has already received a
	// heartbeat.
	OperationKeys OperationKind = 5
	// OperationReport sets Below, with which the register's heartbeat replies report on the group that this host leads
	// one level down.
	OperationReport OperationKind = 6
	// OperationHeartbeat is like OperationAsk, but starts one heartbeat per interval (see Tally.Heartbeat) with the
	// parameters in Heartbeats. If Now is 1, the first heartbeat is sent immediately.
	//
	// The operation is ignored if the daemon acted on outdated information: if a member in Silent has replied after
	// Since or may have had a lease then, or if a member in Stale has reported a daemon that was active within
	// Heartbeats.GraceNS. It is also ignored under a ballot whose leader has resigned (FlagAway).
	OperationHeartbeat OperationKind = 7
)

// Operation is one request from the daemon to its register and tally. It has the layout of struct rc_command in
// bpf/daemon/operation.h.
type Operation struct {
	Kind        OperationKind
	Preparing   uint32
	Now         uint32 // 1 sends a heartbeat immediately
	_           uint32
	Cluster     uint64
	Incarnation uint64
	Instance    uint32
	Group       uint16
	Slot        uint16
	Level       uint8
	Seat        uint8 // selects the register together with Level; see Place
	Key         uint8
	Newest      uint8
	_           [4]uint8
	Keys        KeyIDs
	Ballot      Ballot
	Seq         uint64
	WindowNS    uint64
	New         Bitmap
	Old         Bitmap
	Rosters     [HeldRosters]uint64
	Below       Report
	Heartbeats  Heartbeats `layout:"Beats"`
	Silent      Bitmap     // the members that the proposal removes because they did not reply
	Stale       Bitmap     // the members that the proposal removes because their daemons are unresponsive
	Since       Time
}

// Place returns the place of the register that the operation addresses. The tally is that of the same level.
func (c *Operation) Place() Place { return Place(c.Level*2 + c.Seat) }

// Apply executes one operation on a register and its tally.
func Apply(c *Operation, r *Register, t *Tally) {
	switch c.Kind {
	case OperationVacate:
		r.Apply(c)
		if t != nil && c.Place().Votes() { // A non-voting place does not own the tally.
			t.apply(&Operation{})
		}
	case OperationAsk, OperationHeartbeat:
		t.apply(c)
	default:
		r.Apply(c)
	}
}

// Apply executes the part of an operation that concerns only the register.
func (r *Register) Apply(c *Operation) {
	switch c.Kind {
	case OperationVacate:
		*r = Register{
			Version: r.Version, Incarnation: c.Incarnation, Key: r.Key, Newest: r.Newest, Keys: r.Keys,
			DaemonAt: r.DaemonAt, Health: r.Health, Orphaned: r.Orphaned,
		}
	case OperationJoin:
		if r.State != RegisterVacant {
			return
		}
		r.State = RegisterJoining
		r.Cluster, r.Instance = c.Cluster, c.Instance
		r.Level, r.Group, r.Slot = c.Level, c.Group, c.Slot
		r.Promised, r.Epoch = c.Ballot, c.Seq
	case OperationHold:
		r.Rosters = c.Rosters
	case OperationReport:
		r.Below = c.Below
	case OperationKeys:
		r.Keys, r.Newest = c.Keys, c.Newest
		if r.HeartbeatBallot == 0 {
			r.Key = c.Key
		}
	}
}

func (t *Tally) apply(c *Operation) {
	if t.disproves(c) {
		return
	}
	newPhase := c.Ballot != t.Ballot || c.Preparing != t.Preparing
	if t.Away != 0 && !newPhase {
		return
	}
	if newPhase {
		t.forget(c.Ballot == t.Ballot)
	}
	if newPhase || c.Seq != t.Seq {
		t.Votes, t.Latest, t.Quorate, t.Proposed = Bitmap{}, 0, 0, 0
	}
	enter := c.New.Minus(t.New)
	// The rounds before a first view is decided may have had no quorum, so they are no evidence.
	if t.starting() && c.Heartbeats.Committed == t.Seq {
		enter = c.New
	}
	for s := range enter.All() {
		t.Heard[s].Entered = t.Round
	}
	if c.Kind == OperationHeartbeat && t.Heartbeating == 0 { // Restarted heartbeats get k new rounds to reach a quorum.
		t.QuorumAt = t.Round
	}
	t.Ballot, t.Preparing, t.Seq = c.Ballot, c.Preparing, c.Seq
	t.New, t.Old, t.WindowNS, t.Heartbeats = c.New, c.Old, c.WindowNS, c.Heartbeats
	switch {
	case c.Kind != OperationHeartbeat:
		t.Heartbeating, t.Requested = 0, 0
	case c.Now != 0:
		t.Heartbeating, t.Requested = 1, 1
	default:
		t.Heartbeating = 1
	}
}

// disproves reports whether a member that c removes has shown a sign of life since the daemon decided on the removal.
// Rounds continue while the daemon decides, so its information can be outdated. A reply can also be older than the
// decision and still have been missing from the daemon's copy of the tally, so the tally checks the lease again.
// Guarantees G4 and G5 depend on this check.
func (t *Tally) disproves(c *Operation) bool {
	lease := time.Duration(c.Heartbeats.LeaseUS) * time.Microsecond
	for s := range c.Silent.All() {
		if h := &t.Heard[s]; c.Since.Before(h.AnswerAt) || !LeaseEnded(c.Since, c.Since, h.ReplyAt, lease) {
			return true
		}
	}
	for s := range c.Stale.All() {
		if uint64(t.Heard[s].DaemonAgeMS)*uint64(time.Millisecond) <= c.Heartbeats.GraceNS {
			return true
		}
	}
	return false
}

// forget resets the tally for a new ballot or phase. Under the same ballot it keeps the arrival times of the promises,
// because they show that those members are alive.
func (t *Tally) forget(sameBallot bool) {
	t.Round, t.Outbid, t.Promises, t.Away = 0, 0, Bitmap{}, 0
	t.Suspects, t.Failed, t.QuorumAt, t.Attended, t.ReportAt = Bitmap{}, Bitmap{}, 0, 0, 0
	t.DueAt, t.Counted, t.CountedAt = 0, 0, 0
	t.Relayed, t.Doubtful, t.Helpers, t.Frozen = Bitmap{}, Bitmap{}, Bitmap{}, Bitmap{}
	for i := range t.Heard {
		h := &t.Heard[i]
		kept := Heard{AnswerAt: h.AnswerAt}
		if sameBallot {
			kept.ReplyAt = h.ReplyAt
		}
		*h = kept
	}
}

// Deliver passes a node's own request to its own register, and the reply to its own tally. A leader's vote and a
// candidate's promise therefore follow the same rules as those of any other member. The caller must call Deliver before
// it sends the request to other nodes, so that no reply can arrive first.
func Deliver(now Time, r *Register, t *Tally, f Frame) Outcome {
	f.Rail = noRail
	o := r.Receive(now, &f)
	if o.Reply {
		o.Wake |= t.Receive(now, &f).Wake
	}
	return o
}
