package protocol

import (
	"rollcall/control/awaiting"
	"rollcall/control/record"
	"rollcall/control/rules"
	"rollcall/view"
)

// HostStatus is a snapshot of a host's state and of its knowledge of the cluster.
type HostStatus struct {
	// Group is the status of the node at level 0. Its Awaiting field speaks for the whole host, and is empty in a
	// healthy cluster.
	Group Status
	// Places holds the status of the nodes above level 0. Role is empty if the host has no node at that place.
	Places [rules.Places]Status

	// Waiting is the number of nodes, excluding founders, that wait for a cluster, as last reported by a founder. It is
	// 0 once a cluster exists.
	Waiting int

	RPC     string   // RPC is this host's RPC address.
	Callees []string // Callees is the result of Host.Callees.
	// Recipients lists the callees to which this host sends epochs, or would as the next leader. Partners lists the
	// callees with which it would exchange other messages. A callee can be in both lists.
	Recipients, Partners []string

	// Founders is the cluster's identity and list of founders, as far as the host knows them.
	Founders record.FounderList
	// Copied is set while the host's record is a copy that no running cluster has brought up to date.
	Copied bool
	// Other describes another cluster with the same name and key that the host has recently heard, or is zero.
	Other OtherCluster
}

// OtherCluster describes a message from a cluster with the same name and key, but another identity.
type OtherCluster struct {
	Identity record.Identity
	Node     string // Node is the sender's name.
	Running  bool   // Running is set if the sender had a valid view.
}

// At returns the status of the node at place p.
func (s *HostStatus) At(p rules.Place) *Status {
	if p == 0 {
		return &s.Group
	}
	return &s.Places[p]
}

// Role is what a node currently does in its group. The API shows these values.
type Role string

// These are the roles.
const (
	RoleAbsent    Role = "absent"    // The node has no register. It asks to join, or bootstraps the cluster.
	RoleFollower  Role = "follower"  // The node has a register, and another node or no node leads.
	RoleDeputy    Role = "deputy"    // The node is a follower whose leader is silent.
	RoleCandidate Role = "candidate" // The node collects promises.
	RoleLeader    Role = "leader"    // The node leads.
	RoleLeft      Role = "left"      // The node has left at the operator's request.
)

// Status is a snapshot of a node's state and of its knowledge of its group.
type Status struct {
	Role      Role // Role is empty if the host has no such node.
	Instance  uint32
	Level     uint8 // Level and Group identify the node's group.
	Group     uint16
	Leader    string // Leader is the leader's name, or empty if no leader is known.
	LeaderRPC string
	Slot      uint16
	Ballot    rules.Ballot
	Awaiting  string // Awaiting describes what the node is waiting for. It is empty in a healthy group.
	Roster    *rules.Roster
	Members   rules.Bitmap            // Members is the set of slots in the current view.
	States    [rules.Slots]view.State // States holds the state of each slot in the current view.
	Past      []Past                  // Past lists the former members, each with its latest state.
	// LostRails holds, by rail, the members that are unreachable on it. Only the leader knows this for all members. A
	// follower reports only the leader.
	LostRails [rules.RailsMax]rules.Bitmap

	// AwaitingCode identifies the reason that Awaiting describes. It is empty if and only if Awaiting is empty.
	AwaitingCode awaiting.Code
}

// Reason returns Awaiting together with its code.
func (s *Status) Reason() awaiting.Reason { return s.AwaitingCode.Reason(s.Awaiting) }

// SetReason sets Awaiting and AwaitingCode.
func (s *Status) SetReason(r awaiting.Reason) { s.Awaiting, s.AwaitingCode = r.Text, r.Code }

// Past is a former member.
type Past struct {
	Name  string
	State view.State // Gone, Left or Quarantined
}
