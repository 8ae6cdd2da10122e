package member

import (
	"slices"
	"time"

	"rollcall/control/internal/groupstate"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// NodeCount returns the number of nodes in the inventory.
func (s *Settings) NodeCount() (n int) {
	for _, group := range s.Inventory {
		n += len(group)
	}
	return n
}

// Settings is a node's Config together with the values that its host derives from it or changes at run time.
type Settings struct {
	protocol.Config
	// ConfiguredInterval is the original value of Interval, which follows the root (see State.WantedInterval).
	ConfiguredInterval time.Duration
	// Preferences is derived from Prefer, Avoid, the degraded nodes and the announcements. All nodes of a host share
	// it.
	Preferences Preferences
	// AllFounders lists the cluster's founders, even for a node whose level has none and whose Founders is empty.
	AllFounders []string
	// KeepsRecord is set if the host is a founder (see Recall). It does not change while the daemon runs.
	KeepsRecord bool
	// UsesRelays is set if this node joins through a relay, which happens only at level 0.
	UsesRelays bool
	// Announced holds the operator's current announcements.
	Announced Announcements
}

// NewSettings fills in the defaults of c and derives the remaining settings from it.
func NewSettings(c protocol.Config) Settings {
	if c.GroupStateCodec == nil {
		c.GroupStateCodec = new(groupstate.Codec)
	}
	s := Settings{Config: c, ConfiguredInterval: c.Interval, Preferences: NewPreferences(c.Prefer, c.Avoid, nil, nil), AllFounders: c.Founders}
	s.Record, s.KeepsRecord = Recall(&c)
	return s
}

// Place returns the register that a node with these settings uses.
func (s *Settings) Place() rules.Place {
	if s.Represents {
		return rules.Place(s.Level * 2)
	}
	return rules.SeatAt(s.Level)
}

// ContactCycle returns the longest time that a waiting node needs to ask all of its contacts.
func (s *Settings) ContactCycle() time.Duration {
	return time.Duration(2+len(s.Contacts)) * protocol.MaxRetryInterval
}

// IsClusterFounder reports whether the named node is a founder of the cluster.
func (s *Settings) IsClusterFounder(name string) bool { return slices.Contains(s.AllFounders, name) }

// CountNonFounders counts the named nodes that are not founders.
func (s *Settings) CountNonFounders(names []string) (count int) {
	for _, name := range names {
		if !s.IsClusterFounder(name) {
			count++
		}
	}
	return count
}

// IsFounder reports whether this node is a founder of its own group.
func (s *Settings) IsFounder() bool { return s.KeepsRecord && len(s.Founders) > 0 }

// WantedFounders returns a hash of the founders for which this node's file asks. It is never 0.
func (s *Settings) WantedFounders() uint64 {
	return protocol.HashNames(record.Quorums{s.Founders}.Names())
}

// DelaysFailover reports whether a grace period or network maintenance applies to the VMs of a host.
func (s *Settings) DelaysFailover(host string) bool {
	return s.VirtualGrace > 0 || s.Announced.Maintenance[host]
}

// FirstVoterSlot returns the lowest slot that a voter can have at this level.
func (s *Settings) FirstVoterSlot() uint16 {
	if s.Level > 0 {
		return rules.FirstSeat
	}
	return 0
}

// VoterNamed returns the roster entry of the named voter, or nil. It skips the slot that the same host may have as
// the leader of a child group.
func (s *Settings) VoterNamed(r *rules.Roster, name string) *rules.Entry {
	for i := range r.Entries {
		if entry := &r.Entries[i]; entry.Name == name && rules.PlaceOf(s.Level, entry.Slot).Votes() {
			return entry
		}
	}
	return nil
}

// LeaseLength returns the length of a lease at this level.
func (s *Settings) LeaseLength() time.Duration { return rules.LeaseLength(s.Interval, s.Rounds) }

// CandidateRank ranks a node for forming a group or taking a seat. The order is preferred nodes, founders, other
// nodes, and nodes to avoid. The lowest rank wins.
func (s *Settings) CandidateRank(name string) int {
	rank := 2 * s.Preferences[name]
	if rank == 0 && s.IsClusterFounder(name) {
		return -1
	}
	return rank
}

// IsPeer reports whether an RPC address is neither empty nor this host's own.
func (s *Settings) IsPeer(rpc string) bool { return rpc != "" && rpc != s.Self.RPC }

// AppendPeer appends an RPC address to a list, unless the address is empty, is this host's own or is already listed.
func (s *Settings) AppendPeer(l []string, rpc string) []string {
	if !s.IsPeer(rpc) || slices.Contains(l, rpc) {
		return l
	}
	return append(l, rpc)
}

// Announcements holds what operators have announced about nodes. The sets are replaced as a whole and never modified,
// so all nodes of a host share them.
type Announcements struct {
	// Down is the set of nodes that are expected to be down.
	Down map[string]bool
	// Maintenance is the set of nodes that are under network maintenance.
	Maintenance map[string]bool

	// MaintenanceVersion counts the replacements of Maintenance.
	MaintenanceVersion uint64
}

// NameSet converts a list of names to a set.
func NameSet(names []string) map[string]bool {
	set := make(map[string]bool, len(names))
	for _, name := range names {
		set[name] = true
	}
	return set
}

// WavePause returns the time between two waves of admissions. Every node processes every epoch, so the leaders of a
// crowded cluster admit nodes simultaneously. They need no message for that, because they all see the same epochs:
//
//   - An epoch that adds nodes starts a wave, unless the last wave started less than half a pause ago.
//   - A leader holds later requests until the pause is over or the next wave starts. A leader that is out of step
//     therefore falls in with the other leaders.
func (c *Settings) WavePause() time.Duration { return min(20*c.JoinWindow, maxWavePause) }

const maxWavePause = 5 * time.Second
