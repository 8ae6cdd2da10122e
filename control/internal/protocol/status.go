package protocol

import (
	"rollcall/control/awaiting"
	"rollcall/control/rules"
	"rollcall/view"
)

// HostStatus is what a host knows of itself and the cluster at this moment.
type HostStatus struct {
	Group  Status               // at level 0; its Awaiting tells what the host waits for, empty in a healthy cluster
	Places [rules.Places]Status // of the places held above level 0; others have no Role

	// Waiting is how many nodes beside the founders wait for a cluster, as far as a founder told; 0 once there is one.
	Waiting int

	RPC     string   // where this host is called
	Callees []string // see Host.Callees
}

// At is the status of a place.
func (s *HostStatus) At(p rules.Place) *Status {
	if p == 0 {
		return &s.Group
	}
	return &s.Places[p]
}

// Status is what a node knows of itself and its group at this moment.
type Status struct {
	Role      string // absent | follower | deputy | candidate | leader | left
	Instance  uint32
	Level     uint8 // of the group, as Group
	Group     uint16
	Leader    string // name; empty: none known
	LeaderRPC string
	Slot      uint16
	Ballot    rules.Ballot
	Awaiting  string // in words: what this node waits for, empty in a healthy group
	Roster    *rules.Roster
	Members   rules.Bitmap                 // of the current view
	States    [rules.Slots]view.State      // of the slots of the current view
	Past      []Past                       // nodes that were members and are not: newest state
	LostRails [rules.RailsMax]rules.Bitmap // members that lost the rail, as the leader hears; elsewhere of this node alone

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
