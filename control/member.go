package control

import (
	"slices"
	"time"

	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/view"
)

// member is what a node is in its group, whatever its role: what all its parts go by, and where they put what is to be
// done.
type member struct {
	cfg     Config
	place   Place
	role    role
	since   Time // when it got its register, or lost it
	leaving bool // by order

	rosters []heldRoster // the newest first, at most HeldRosters
	record  keeper
	branch  *branch            // above level 0, of a voter: what its group decides about
	states  *[Slots]view.State // a leader's judgement, of its last round; nil: it never led
	gone    departed
	given   givenOrders // about virtual clusters, on this host

	proposed ownProposal

	yieldedAt Time // when it last handed the lead to one who should have it rather; 0: never
	blamedAt  Time // when it last handed the lead over for its own link; 0: never

	briefing

	// The step in progress.
	now      Time
	reg      Register
	tally    *Tally
	upper    *Register
	out      Output
	deadline Time
	read     struct { // the last table of virtual clusters that was looked at
		of    *byte
		table *virtual.Table
		hash  uint64
	}
}

// briefing is what the host tells a node of its other nodes before each step.
type briefing struct {
	claim            *Standing // what the node says of itself when it asks to be let in
	elsewhere        uint32    // the highest instance of the host's other registers
	followsElsewhere string    // the leader that the host follows by another register, if its lease runs
	heardBelow       Time      // when a member of a group of level 0 was heard
	leaderHere       bool      // above level 0: another node of this host leads its group
	topVoters        []Voter   // of the top, as this host's node there recorded them
	above            above     // at level 0: what the host knows of the rest of the cluster
	lacksWitness     bool      // at level 0: the cluster has other groups, and no witnessCheck has passed
	knocks           *knocks   // at level 1: of the host
}

// command orders the register and tally, and lets the rest of this step see the register
// as it will be.
func (n *member) command(c Command) {
	c.Level, c.Seat = n.cfg.Level, n.place.Seat()
	if t := &n.above.trusted; c.Kind == CommandJoin && n.place == 0 && c.Instance == t.instance {
		c.Seq = t.epoch + 1
	}
	n.reg.Apply(&c)
	if c.Kind == CommandJoin && n.branch != nil {
		n.branch.enter(c.Instance)
	}
	n.out.Commands = append(n.out.Commands, c)
}

// sendFrame asks the slots in to. The plane fills in Sent.
func (n *member) sendFrame(to Bitmap, f Frame) {
	f.Cluster, f.Instance, f.Level, f.Group = n.cfg.ClusterID, n.reg.Instance, n.cfg.Level, n.cfg.Group
	f.From, f.Key = n.reg.Slot, n.reg.Key
	n.out.Frames = append(n.out.Frames, Outgoing{Place: n.place, To: to, Frame: f})
}

func (n *member) sendMessage(to string, m Message) {
	if to == "" || to == n.cfg.Self.RPC && n.cfg.Level == 0 && m.Kind != MessageVirtual {
		return
	}
	m.Cluster, m.Level, m.Group = n.cfg.Cluster, n.cfg.Level, n.cfg.Group
	if m.Kind != MessageAnswer {
		m.Seat = n.place.Seat() == 1
	}
	m.From = n.self()
	n.out.Messages = append(n.out.Messages, Envelope{To: to, Message: m})
}

// self is this node as others should know it.
func (n *member) self() Peer {
	p := n.cfg.Self
	p.Incarnation = n.reg.Incarnation
	return p
}

func (n *member) event(e Event) {
	e.At = n.now
	e.Instance, e.Level, e.Group = n.reg.Instance, n.cfg.Level, n.cfg.Group
	if e.Ballot == 0 {
		e.Ballot = n.reg.Promised
	}
	n.out.Events = append(n.out.Events, e)
}

// wakeAt brings the deadline forward.
func (n *member) wakeAt(t Time) {
	if t.Before(n.deadline) {
		n.deadline = t
	}
}

func (n *member) founder() bool { return slices.Contains(n.cfg.Founders, n.cfg.Self.Name) }

// founded reports whether the group is begun by founders, and not by the level above.
func (n *member) founded() bool { return len(n.cfg.Founders) > 0 }

func (n *member) decides(have, members Bitmap) bool { return Decides(n.cfg.Level, have, members) }

func (n *member) sameVoters(a, b Bitmap) bool {
	return Voters(n.cfg.Level, a) == Voters(n.cfg.Level, b)
}

// firstSlot is the lowest that a voter has.
func (n *member) firstSlot() uint16 {
	if n.cfg.Level > 0 {
		return FirstSeat
	}
	return 0
}

// voterNamed returns the voter of that name, or nil. Above level 0 the node may also have the slot of
// a group that it leads.
func (n *member) voterNamed(r *Roster, name string) *Entry {
	for i := range r.Seats {
		if s := &r.Seats[i]; s.Name == name && PlaceOf(n.cfg.Level, s.Slot).Votes() {
			return s
		}
	}
	return nil
}

func (n *member) leaseLength() time.Duration { return rules.LeaseLength(n.cfg.Interval, n.cfg.Rounds) }

// follows is the leader that this host follows, with a lease that runs; empty: none.
func (n *member) follows() string {
	if n.reg.Valid(n.now) {
		return n.nameOf(n.reg.Leader())
	}
	return n.followsElsewhere
}

// lostLeader reports whether this node has a register, and has heard no leader for so long that its group may have none
// any more. Of a host that has no register of the top it tells whether others of its registers have such a leader.
func (n *member) lostLeader() bool {
	if n.reg.State == RegisterVacant {
		return (n.role == roleAbsent || n.role == roleLeft) && n.elsewhere != 0 && n.followsElsewhere == ""
	}
	return n.founded() && n.role != roleLeader && n.follows() == "" && n.now.Since(max(n.reg.BeatAt, n.since)) >= n.reg.LostAfter()
}

// surrendered reports whether the register promised a generation that has yet to begin: it takes part in none before.
func (n *member) surrendered() bool {
	a := &n.reg.Accepted
	return n.founded() && a.Seq != 0 && a.Ballot.Generation() < n.reg.Promised.Generation()
}

// preferences rank names by who should lead; the lowest leads. Others have rank 0.
type preferences map[string]int

// newPreferences ranks those that should lead before all others, those to avoid after them, and last those that are
// expected to be down.
func newPreferences(prefer, avoid, down []string) preferences {
	if len(prefer)+len(avoid)+len(down) == 0 {
		return nil
	}
	p := make(preferences, len(prefer)+len(avoid)+len(down))
	for _, name := range avoid {
		p[name] = 1
	}
	for _, name := range prefer {
		p[name] = -1
	}
	for _, name := range down {
		p[name] = 2
	}
	return p
}

// successor is the one of a set that succeeds a leader first; Slots: the set is empty.
func (n *member) successor(of Bitmap, leader uint16) uint16 {
	first := of.First()
	for s := first; s < Slots; s = of.Next(s + 1) {
		if n.succeedsBefore(s, first, leader) {
			first = s
		}
	}
	return first
}

// succeedsBefore reports whether the member in slot a succeeds a leader before the one in b.
func (n *member) succeedsBefore(a, b, leader uint16) bool {
	p, x, y := n.cfg.preferences, "", ""
	if p != nil {
		x, y = n.nameOf(a), n.nameOf(b)
	}
	return p.inLine(x, a, leader) < p.inLine(y, b, leader)
}

// inLine orders those who may succeed a leader, the lowest first: by preference, then by slot, from the leader's on.
// All members find the same order.
func (p preferences) inLine(name string, slot, leader uint16) int {
	return p[name]*Slots + int((slot-leader)%Slots)
}
