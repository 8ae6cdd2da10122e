package publish

import (
	"cmp"
	"slices"
	"strconv"

	"rollcall/view"
)

// TreeDocument summarizes the cluster by group. It shows how many of the configured nodes are responding, and which
// nodes are leaders.
type TreeDocument struct {
	Schema   int    `json:"schema"`
	Cluster  string `json:"cluster"`
	Instance uint32 `json:"instance"`
	Epoch    uint64 `json:"epoch"`
	Hash     string `json:"hash"`
	Leader   string `json:"leader"` // the cluster leader
	// the voters above level 0; empty if there are none or they are unknown
	Seats  []string     `json:"seats,omitempty"`
	Valid  bool         `json:"valid"`
	State  BranchState  `json:"state"`
	Here   int          `json:"here"`  // the number of members that are alive or stale
	Nodes  int          `json:"nodes"` // the number of nodes in the configuration or the view
	Groups []TreeBranch `json:"groups"`

	UnansweredGroups []uint16 `json:"unanswered_groups,omitempty"` // see Document.UnansweredGroups
	OlderGroups      []uint16 `json:"older_groups,omitempty"`      // see Document.OlderGroups
}

// GroupLabel returns the label to display for a group. It is the group's name, or "group" and its number if it has no
// name.
func GroupLabel(name string, number uint16) string {
	if name != "" {
		return name
	}
	return "group" + strconv.Itoa(int(number))
}

// TreeBranch summarizes one group. Here and Nodes have the same meaning as in TreeDocument.
type TreeBranch struct {
	Group      uint16 `json:"group"`
	Name       string `json:"name,omitempty"`
	Generation uint16 `json:"generation"`
	// the number of the group's own view; 0 if the group is not in the cluster view
	Seq    uint64      `json:"seq"`
	Leader string      `json:"leader"` // the group leader; empty if there is none or it is unknown
	State  BranchState `json:"state"`
	Here   int         `json:"here"`
	Nodes  int         `json:"nodes"`
	Down   []Member    `json:"down"`            // the nodes that Here does not count
	Stale  []Member    `json:"stale,omitempty"` // the members whose kernel responds but whose daemon does not

	// Faulty lists the members that a finding blames. They do not affect State.
	Faulty []Member `json:"faulty,omitempty"`
}

// Structure lists the leaders and voters of a cluster as one node knows them. Root is the cluster leader.
type Structure struct {
	Root    string            `json:"root,omitempty"`
	Leaders map[uint16]string `json:"leaders"` // the group leaders, by group number
	Seats   []string          `json:"seats"`   // the voters above level 0, sorted by slot

	// Lost lists the groups that existed once and are not expected to be re-formed, because their nodes are gone.
	Lost []uint16 `json:"lost,omitempty"`
}

// BranchState summarizes how many nodes of a group or cluster are responding.
type BranchState string

// These are the values of BranchState.
const (
	Full     BranchState = "full"     // All nodes are responding.
	Degraded BranchState = "degraded" // Some nodes are responding.
	Lost     BranchState = "lost"     // No node is responding.
	Unseen   BranchState = "unknown"  // The local node has no valid view, or the group has no leader.
)

// NewTree builds a TreeDocument by distributing the nodes in d over groups. The slice groups must be sorted by number
// and have its names, generations and sequence numbers set. NewTree fills in the remaining fields in place, and skips
// nodes of any other group.
//
// The leaders and voters come from led, which is ignored if the view is invalid, because other nodes may have taken
// over. If led names no cluster leader, NewTree uses d.Leader, which can be out of date.
func NewTree(d *Document, groups []TreeBranch, led Structure) TreeDocument {
	if !d.Valid {
		led = Structure{}
	}
	t := TreeDocument{
		Schema: Schema, Cluster: d.Cluster, Instance: d.Instance, Epoch: d.Epoch, Hash: d.Hash, Leader: cmp.Or(led.Root, d.Leader), Valid: d.Valid,
		Seats: led.Seats, Groups: groups, UnansweredGroups: d.UnansweredGroups, OlderGroups: d.OlderGroups,
	}
	unknown := make([]int, len(groups))
	for _, m := range d.Members {
		i, found := slices.BinarySearchFunc(groups, m.Group, func(b TreeBranch, group uint16) int { return int(b.Group) - int(group) })
		if !found {
			continue
		}
		b := &groups[i]
		b.Nodes++
		switch {
		case m.State == view.Alive:
			b.Here++
		case m.State == view.Stale && m.Incarnation != "":
			b.Here++
			b.Stale = append(b.Stale, m)
		default:
			b.Down = append(b.Down, m)
		}
		if m.Degraded != nil {
			b.Faulty = append(b.Faulty, m)
		}
		if m.State == view.Unknown || d.Instance == 0 {
			unknown[i]++
		}
	}
	allUnknown := 0
	for i := range groups {
		b := &groups[i]
		b.Leader = led.Leaders[b.Group]
		b.State = branchState(b.Here, b.Nodes, unknown[i])
		t.Here, t.Nodes, allUnknown = t.Here+b.Here, t.Nodes+b.Nodes, allUnknown+unknown[i]
	}
	t.State = branchState(t.Here, t.Nodes, allUnknown)
	return t
}

func branchState(here, nodes, unknown int) BranchState {
	switch {
	case unknown > 0:
		return Unseen
	case here == nodes:
		return Full
	case here == 0:
		return Lost
	}
	return Degraded
}
