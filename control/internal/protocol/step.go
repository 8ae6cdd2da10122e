package protocol

import (
	"rollcall/control/internal/record"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/view"
)

// Order is what an operator asks of this node.
type Order uint8

// The orders.
const (
	OrderNone     Order = iota
	OrderLeave          // leave the cluster, handing over first
	OrderJoin           // come back after having left
	OrderShutdown       // end the instance everywhere
	OrderAbandon        // decree: Input.Abandon is dead, found the next instance
	OrderReadmit        // Input.Name may come back from quarantine
	OrderRecover        // decree: the voters of the top that do not answer are dead, go on without them
	OrderResign         // the daemon is about to stop: have others lead that can
)

// Input is what happened. Register and Tally are the state at the time of the step; Node
// keeps neither pointer.
type Input struct {
	Register *rules.Register
	Tally    *rules.Tally
	Upper    *rules.Register // of the group's slot above, whose epoch and lease a leader hands down; nil: this is the top
	Wake     rules.Wake
	Sent     rules.Time // when the last frame of an earlier Output had left; 0: none was sent
	Unsaved  bool       // the record of an earlier Output is not on disk yet; a step comes as soon as it is
	Message  *Message   // from another daemon, nil for none; already Validated
	Order    Order
	Abandon  uint32 // with OrderAbandon: the instance that is declared dead
	Name     string // with OrderReadmit: of the node

	Virtual *VirtualOrder // that was given on this host; nil: none
}

// Output is what to do about it, in the order that Carry keeps. Slices are valid until the
// next Step.
type Output struct {
	Record      *record.InstanceRecord // to be written and synced, before anything else happens unless Config.WriteBehind
	RecordFirst bool                   // nothing else happens before this record, and all before it, are on disk
	Rosters     []*rules.Roster        // when they changed: all held, for the next daemon; the first names the slots now
	Commands    []rules.Command        // to the register and tally
	Frames      []rules.Outgoing       // each delivered to the own register first where To has the own slot
	Messages    []Envelope
	View        *view.View // newly installed
	Events      []Event

	// Virtual tells which host runs which virtual machine in View; nil: there are none, or View is not new. Each host may
	// run its own while its register is Valid and still has the incarnation and generation that View has it with.
	Virtual  *virtual.Table
	Outcomes []VirtualOutcome // of orders that were given on this host
}

// VirtualOrder is an order about virtual clusters that was given on this host.
type VirtualOrder struct {
	ID uint64 // unlike that of any order before, given to an earlier daemon too
	*virtual.Order
}

// VirtualOutcome tells what became of a VirtualOrder.
type VirtualOutcome struct {
	ID  uint64
	Why string // it was not carried out, or is not known to be; empty: whatever fails now, it is kept
}

// HostInput is what happened. Registers and tallies are those of the moment; a Host keeps no
// pointer to them. The incarnation of every register is drawn before the first step.
type HostInput struct {
	Registers *[rules.Places]rules.Register
	Tallies   *[rules.Levels]*rules.Tally // of the slots in Watch; nil is an empty one
	Wakes     [rules.Places]rules.Wake
	Sent      rules.Time // when the last frame of an earlier output had left; 0: none was sent
	Unsaved   bool       // the record of an earlier output is not on disk yet; a step comes as soon as it is
	Message   *Message   // from another daemon, nil for none; already Validated
	Order     Order
	Abandon   uint32 // with OrderAbandon: the instance that is declared dead
	Force     bool   // … though members follow a leader in it
	Name      string // with OrderReadmit: of the node

	Virtual *VirtualOrder // that was given on this host; nil: none

	Answered []string // of the addresses in Knocks, those whose hosts answered since the last step
}

// HostOutput is what to do about it, in the order that Carry keeps. Slices are valid until the
// next Step.
type HostOutput struct {
	Record      *record.InstanceRecord // as in Output
	RecordFirst bool
	Rosters     []PlaceRosters  // of places where they changed
	Commands    []rules.Command // each to the register and tally of its Place
	Frames      []rules.Outgoing
	Messages    []Envelope
	Departures  []Departure // of the group at level 0, where they changed; to be kept for the next daemon
	Group       *view.View  // newly installed: the view of this host's group at level 0

	// View is the newly installed epoch. It may be trusted while the register of place 0 is Valid
	// and knows of no later epoch: a beat that extends a lease names the epoch that it is for.
	View   *view.ClusterView
	Events []Event

	Virtual  *virtual.Table   // as in Output
	Outcomes []VirtualOutcome // likewise

	// Knocks are RPC addresses at which a connection is to be opened, in that order, and closed: to see whether the host's
	// kernel answers, be it that nobody listens. Nobody need wait for that longer than a few intervals.
	Knocks []string
}

// PlaceRosters are all rosters held for a place, to be kept for the next daemon. Where Place.Votes,
// the first names the slots of the level from now on.
type PlaceRosters struct {
	Place   rules.Place
	Rosters []*rules.Roster
}

// Witnesses is the largest number of addresses at the end of HostOutput.Knocks that belong to hosts known to be
// alive. A round of probes counts only if one of them answers. If any probe did not leave this host, the driver
// must withhold their answers.
const Witnesses = 3

// Alone is what a host decides that runs nothing but the node which decided this.
func (out *Output) Alone() HostOutput {
	all := HostOutput{
		Record: out.Record, RecordFirst: out.RecordFirst, Commands: out.Commands, Frames: out.Frames, Messages: out.Messages,
		Group: out.View, Events: out.Events, Virtual: out.Virtual, Outcomes: out.Outcomes,
	}
	if len(out.Rosters) > 0 {
		all.Rosters = []PlaceRosters{{Rosters: out.Rosters}}
	}
	return all
}
