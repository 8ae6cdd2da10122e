package protocol

import (
	"errors"
	"fmt"
	"slices"

	"rollcall/control/awaiting"
	"rollcall/control/rules"
)

// CommandCheck decides whether a host accepts an operator's command. It reads only a snapshot of the host, so a driver
// can refuse a command without a step. Host.Step may still refuse CommandAbandon and CommandRecover, with EventRefused.
type CommandCheck struct {
	Status *HostStatus
	// Register is the register of place 0. It must be current at Now, because it holds the lease.
	Register *rules.Register
	Now      rules.Time
	// HasGroups is set if the cluster has several groups.
	HasGroups bool
	// Allowed lists the nodes of the host's group.
	Allowed []string
	// StaysOut is set if the driver repeats CommandLeave at each start, because an operator has told the node to stay
	// out.
	StaysOut bool
	// Unsaved is set while StaysOut differs from what is on disk. A leave or a join may then be repeated, so that the
	// operator learns whether it is saved now.
	Unsaved bool
	// UntilStart is set if the CommandLeave in question lasts only until the daemon starts again.
	UntilStart bool
}

var errNoMember = errors.New("this node is not a member; run the command on a member")

// Refusal returns why the command in the input does not apply to the host, or nil if the driver may pass it to Step.
func (c *CommandCheck) Refusal(in *HostInput) error {
	hasLeft, isValid, isMember := c.Status.Group.Role == RoleLeft, c.Register.Valid(c.Now), c.Register.State == rules.RegisterMember
	switch in.Command {
	case CommandLeave:
		changesNothing := c.UntilStart || c.StaysOut && !c.Unsaved
		if hasLeft && changesNothing {
			return errors.New("this node has already left")
		}
	case CommandJoin:
		mayStayOut := c.StaysOut || c.Unsaved
		if !hasLeft && !mayStayOut && isValid { // Without a valid lease, the node may be about to leave.
			return errors.New("this node has not left; it joins automatically")
		}
	case CommandShutdown:
		if !isMember {
			return errNoMember
		}
		if !isValid && !in.Force {
			return errors.New("this node has no valid view, so the cluster may still be running elsewhere; " +
				"run the command on a node with a valid view, or confirm it as docs/troubleshoot.md describes")
		}
	case CommandReadmit:
		if !slices.Contains(c.Allowed, in.Name) {
			return fmt.Errorf("%.80q is not in this node's group; run the command on a node of its group", in.Name)
		}
		if !isMember {
			return errNoMember
		}
	case CommandRecover:
		return c.recoveryRefusal()
	}
	return nil
}

// recoveryRefusal returns why the host can neither cancel a vote nor remove lost voters, or nil if it may try.
func (c *CommandCheck) recoveryRefusal() error {
	switch role := c.Status.At(rules.SeatAt(1)).Role; {
	case c.Status.Group.AwaitingCode == awaiting.Vote:
	case !c.HasGroups:
		return errors.New("this cluster has only one group, so it has no top-level voters to recover; " +
			"see docs/troubleshoot.md for how to restart it")
	case role == "" || role == RoleAbsent:
		return errors.New(
			"this node is not a top-level voter; run the command on a voter, such as a founder; `rollcall status` shows whether a node has a seat")
	}
	return nil
}
