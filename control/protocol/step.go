package protocol

import (
	"rollcall/control/record"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/view"
)

// Command is an operator's command to a node.
type Command uint8

// The operator's commands.
const (
	CommandNone     Command = iota
	CommandLeave            // transfer any leadership, and then leave the cluster
	CommandJoin             // rejoin after CommandLeave
	CommandShutdown         // end the instance on all nodes
	CommandAbandon          // declare the instance Input.Abandon dead, so that the next can be bootstrapped
	CommandReadmit          // end the quarantine of the node Input.Name
	CommandRecover          // declare the unreachable top-level voters dead, and continue without them
	CommandResign           // transfer any leadership, because the daemon is about to stop or its disk has failed
)

// Input is the argument of Node.Step. Register and Tally must be current at the time of the step. The node keeps
// neither pointer.
type Input struct {
	Register *rules.Register
	Tally    *rules.Tally
	// Upper is the register of the group's slot in the level above. A leader passes its epoch and lease on to the
	// members. It is nil at the top level.
	Upper *rules.Register
	Wake  rules.Wake
	Sent  rules.Time // Sent is when the last frame of an earlier Output left the host, or 0 if none was sent.
	// Unsaved is set while the record of an earlier Output is not yet on disk. The driver must call Step as soon as it
	// is.
	Unsaved bool
	Message *Message // Message is a message from another daemon that has passed Validate, or nil.
	Command Command
	Abandon uint32 // Abandon is the instance that CommandAbandon declares dead.
	Force   bool   // Force makes CommandShutdown close the instance without the acknowledgment of a quorum.
	Name    string // Name is the node that CommandReadmit applies to.

	Virtual *VirtualCommand // Virtual is a VM command that was given on this host, or nil.
}

// Output is the result of Node.Step. The driver must perform its effects in the order that control.Carry implements.
// The slices are valid until the next Step.
type Output struct {
	// Record must be written and synced to disk. Unless Config.WriteBehind is set, that must precede all other effects.
	Record *record.InstanceRecord
	// RecordFirst requires this record and all earlier ones to be on disk before any other effect, even with
	// Config.WriteBehind.
	RecordFirst bool
	// Rosters lists all rosters that the node holds, and is set only if they have changed. The driver stores them for
	// the next daemon. The first roster maps slots to addresses from now on.
	Rosters    []*rules.Roster
	Operations []rules.Operation // Operations are operations on the register and the tally.
	// Frames are the frames to send. If To includes this node's slot, the frame must be delivered to the local register
	// first.
	Frames   []rules.Outgoing
	Messages []Envelope
	View     *view.View // View is the newly installed view, or nil.
	// Left lists the members that View lacks because they left gracefully. It names this node if it was the last member.
	Left   []Leaver
	Events []Event

	// Virtual is the placement of the VMs in View. It is nil if there are no VMs or View is nil. A host may run its VMs
	// while its register is Valid and still has the incarnation and generation that View lists for the host.
	Virtual  *virtual.Table
	Outcomes []VirtualOutcome // Outcomes are the results of VM commands that were given on this host.
}

// VirtualCommand is a VM command that was given on this host.
type VirtualCommand struct {
	ID uint64 // ID must differ from that of every earlier command, including those given to a previous daemon.
	*virtual.Command
}

// VirtualOutcome is the result of a VirtualCommand.
type VirtualOutcome struct {
	ID uint64
	// Why explains why the command failed or its result is unknown. If it is empty, the command succeeded and is
	// durable.
	Why string
}

// HostInput is the argument of Host.Step. The registers and tallies must be current at the time of the step, and the
// host keeps no pointer to them. The driver must give every register an incarnation before the first step.
type HostInput struct {
	Registers *[rules.Places]rules.Register
	// Tallies must be current for the slots in Host.Watch. A nil tally counts as empty.
	Tallies *[rules.Levels]*rules.Tally
	Wakes   [rules.Places]rules.Wake
	Sent    rules.Time // Sent is when the last frame of an earlier output left the host, or 0 if none was sent.
	// Unsaved is set while the record of an earlier output is not yet on disk. The driver must call Step as soon as it
	// is.
	Unsaved bool
	Message *Message // Message is a message from another daemon that has passed Validate, or nil.
	Command Command
	Abandon uint32 // Abandon is the instance that CommandAbandon declares dead.
	// Force applies CommandAbandon even if members of that instance still follow a leader. It makes CommandShutdown close
	// the instance without the acknowledgment of a quorum.
	Force bool
	Name  string // Name is the node that CommandReadmit applies to.

	Virtual *VirtualCommand // Virtual is a VM command that was given on this host, or nil.

	// Answered lists the addresses from HostOutput.TCPProbes that have answered a TCP probe since the last step.
	Answered []string
}

// HostOutput is the result of Host.Step. The driver must perform its effects in the order that control.Carry
// implements. The slices are valid until the next Step.
type HostOutput struct {
	Record      *record.InstanceRecord // Record and RecordFirst have the same meaning as in Output.
	RecordFirst bool
	Rosters     []PlaceRosters    // Rosters has an entry for each place whose rosters have changed.
	Operations  []rules.Operation // Operations are operations on registers and tallies. Each applies to its own Place.
	Frames      []rules.Outgoing
	Messages    []Envelope
	// Departures is the history of the group at level 0, and is set only if it has changed. The driver stores it for
	// the next daemon.
	Departures []Departure
	// Founders is the cluster's identity and list of founders. It is set only if that has changed and the host is no
	// founder. The driver stores it for the next daemon, also beyond a reboot if it can.
	Founders *record.FounderList
	Group    *view.View // Group is the newly installed view of this host's group at level 0, or nil.

	// View is the newly installed view of the cluster, or nil. Programs may trust it while the register of place 0 is
	// Valid and knows no later epoch, because each heartbeat extends the lease for one specific epoch.
	View *view.ClusterView
	// Withdrawn is set if the host has given up its cluster for one with another identity. The driver must withdraw the
	// last View, because the other cluster may use the same numbers.
	Withdrawn bool
	// Left lists former members that left gracefully. A node is normally listed together with the first View that lacks
	// it, and never earlier.
	Left   []Leaver
	Events []Event

	Virtual  *virtual.Table // Virtual and Outcomes have the same meaning as in Output.
	Outcomes []VirtualOutcome

	// TCPProbes lists the RPC addresses to which the driver must send TCP probes, in this order. A probe opens a
	// connection and closes it again. A refused connection counts as an answer, because it shows that the host's kernel
	// is alive. The driver may abandon a probe after a few intervals.
	TCPProbes []string
}

// PlaceRosters lists all rosters that the node at Place holds. The driver stores them for the next daemon. If
// Place.Votes is true, the first roster maps the level's slots to addresses from now on.
type PlaceRosters struct {
	Place   rules.Place
	Rosters []*rules.Roster
}

// Witnesses is the largest number of addresses at the end of HostOutput.TCPProbes that belong to hosts known to be
// alive. A round of probes counts only if one of them answers. If any probe did not leave this host, the driver
// must withhold their answers.
const Witnesses = 3

// Alone converts a node's output into the output of a host that runs only that node.
func (out *Output) Alone() HostOutput {
	all := HostOutput{
		Record: out.Record, RecordFirst: out.RecordFirst, Operations: out.Operations, Frames: out.Frames, Messages: out.Messages,
		Group: out.View, Left: out.Left, Events: out.Events, Virtual: out.Virtual, Outcomes: out.Outcomes,
	}
	if len(out.Rosters) > 0 {
		all.Rosters = []PlaceRosters{{Rosters: out.Rosters}}
	}
	return all
}
