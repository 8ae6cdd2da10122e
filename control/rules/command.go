package rules

import "time"

// CommandKind identifies an operation that the daemon performs on its register or tally.
type CommandKind uint32

// These are the commands. Each comment lists the fields of Command that the command uses. The owner of the register
// (the BPF program, the socket data plane or a simulator) executes each command atomically.
const (
	// CommandVacate leaves the group. The register discards its protocol state and takes the new Incarnation, which the
	// data plane generates.
	CommandVacate CommandKind = 1
	// CommandJoin assigns a vacant register to Cluster, Instance, Level, Group and Slot, and promises Ballot. If the
	// group has a level above it, the register accepts an upper lease only for epoch Seq or later.
	CommandJoin CommandKind = 2
	// CommandHold sets the roster versions that the register holds to Rosters.
	CommandHold CommandKind = 3
	// CommandAsk stops heartbeats and tells the tally which replies to collect, using Ballot, Preparing, Seq, New, Old
	// and WindowNS. A new ballot discards all replies. A new phase keeps only their arrival times. A new Seq discards
	// only the votes. Ballot zero stops collecting.
	CommandAsk CommandKind = 4
	// CommandKeys sets Keys and Newest. It also sets the signing key to Key, unless the register has already received a
	// heartbeat.
	CommandKeys CommandKind = 5
	// CommandReport sets Below, with which the register's heartbeat replies report on the group that this host leads
	// one level down.
	CommandReport CommandKind = 6
	// CommandBeat is like CommandAsk, but starts one heartbeat per interval (see Tally.Beat) with the parameters in
	// Beats. If Now is 1, the first heartbeat is sent immediately.
	//
	// The command is ignored if the daemon acted on outdated information: if a member in Silent has replied after
	// Since or may have had a lease then, or if a member in Stale has reported a daemon that was active within
	// Beats.GraceNS. It is also ignored under a ballot whose leader has resigned (FlagAway).
	CommandBeat CommandKind = 7
)

// Command is one request from the daemon to its register and tally. It has the layout of struct rc_command in
// bpf/daemon/operation.h.
type Command struct {
	Kind        CommandKind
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
	Beats       Beats
	Silent      Bitmap // the members that the proposal removes because they did not reply
	Stale       Bitmap // the members that the proposal removes because their daemons are unresponsive
	Since       Time
}

// Place returns the place of the register that the command addresses. The tally is that of the same level.
func (c *Command) Place() Place { return Place(c.Level*2 + c.Seat) }

// Apply executes one command on a register and its tally.
func Apply(c *Command, r *Register, t *Tally) {
	switch c.Kind {
	case CommandVacate:
		r.Apply(c)
		if t != nil && c.Place().Votes() { // A non-voting place does not own the tally.
			t.apply(&Command{})
		}
	case CommandAsk, CommandBeat:
		t.apply(c)
	default:
		r.Apply(c)
	}
}

// Apply executes the part of a command that concerns only the register.
func (r *Register) Apply(c *Command) {
	switch c.Kind {
	case CommandVacate:
		*r = Register{
			Version: r.Version, Incarnation: c.Incarnation, Key: r.Key, Newest: r.Newest, Keys: r.Keys,
			AgentAt: r.AgentAt, Health: r.Health, Orphaned: r.Orphaned,
		}
	case CommandJoin:
		if r.State != RegisterVacant {
			return
		}
		r.State = RegisterJoining
		r.Cluster, r.Instance = c.Cluster, c.Instance
		r.Level, r.Group, r.Slot = c.Level, c.Group, c.Slot
		r.Promised, r.Epoch = c.Ballot, c.Seq
	case CommandHold:
		r.Rosters = c.Rosters
	case CommandReport:
		r.Below = c.Below
	case CommandKeys:
		r.Keys, r.Newest = c.Keys, c.Newest
		if r.BeatBallot == 0 {
			r.Key = c.Key
		}
	}
}

func (t *Tally) apply(c *Command) {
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
	if t.starting() && c.Beats.Committed == t.Seq {
		enter = c.New
	}
	for s := range enter.All() {
		t.Heard[s].Entered = t.Round
	}
	if c.Kind == CommandBeat && t.Beating == 0 { // Restarted heartbeats get k new rounds to reach a quorum.
		t.QuorumAt = t.Round
	}
	t.Ballot, t.Preparing, t.Seq = c.Ballot, c.Preparing, c.Seq
	t.New, t.Old, t.WindowNS, t.Beats = c.New, c.Old, c.WindowNS, c.Beats
	switch {
	case c.Kind != CommandBeat:
		t.Beating, t.Ordered = 0, 0
	case c.Now != 0:
		t.Beating, t.Ordered = 1, 1
	default:
		t.Beating = 1
	}
}

// disproves reports whether a member that c removes has shown a sign of life since the daemon decided on the removal.
// Rounds continue while the daemon decides, so its information can be outdated. A reply can also be older than the
// decision and still have been missing from the daemon's copy of the tally, so the tally checks the lease again.
// Guarantees G4 and G5 depend on this check.
func (t *Tally) disproves(c *Command) bool {
	lease := time.Duration(c.Beats.LeaseUS) * time.Microsecond
	for s := range c.Silent.All() {
		if h := &t.Heard[s]; c.Since.Before(h.AnswerAt) || !LeaseEnded(c.Since, c.Since, h.EchoAt, lease) {
			return true
		}
	}
	for s := range c.Stale.All() {
		if uint64(t.Heard[s].AgentAgeMS)*uint64(time.Millisecond) <= c.Beats.GraceNS {
			return true
		}
	}
	return false
}

// forget resets the tally for a new ballot or phase. Under the same ballot it keeps the arrival times of the promises,
// because they show that those members are alive.
func (t *Tally) forget(sameBallot bool) {
	t.Round, t.Outbid, t.Promises, t.Away = 0, 0, Bitmap{}, 0
	t.Suspects, t.Fallen, t.QuorumAt, t.Attended, t.ReportAt = Bitmap{}, Bitmap{}, 0, 0, 0
	t.DueAt, t.Counted, t.CountedAt = 0, 0, 0
	t.Relayed, t.Doubtful, t.Helpers, t.Frozen = Bitmap{}, Bitmap{}, Bitmap{}, Bitmap{}
	for i := range t.Heard {
		h := &t.Heard[i]
		kept := Heard{AnswerAt: h.AnswerAt}
		if sameBallot {
			kept.EchoAt = h.EchoAt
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
