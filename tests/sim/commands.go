package sim

import (
	"errors"

	"rollcall/control/protocol"
)

// This file is the daemon's API. An operator's command reaches the protocol only if protocol.CommandCheck accepts it.

var errNoDaemon = errors.New("no daemon is running")

// submit checks a command as the daemon's API does. It passes the command on, or returns why it was refused.
// untilStart means that a leave command does not create left.json.
func (h *host) submit(in protocol.HostInput, untilStart bool) error {
	if h.daemon.state == daemonDead {
		return errNoDaemon
	}
	status := h.daemon.Status(h.Clock(), h.registers())
	check := protocol.CommandCheck{
		Status: &status, Register: h.reg, Now: h.Clock(), HasGroups: h.w.Top > 0, StaysOut: h.staysOut, UntilStart: untilStart,
	}
	if err := check.Refusal(&in); err != nil {
		h.w.tracef(h.id, "refused", "%d: %v", in.Command, err)
		return err
	}
	if in.Command == protocol.CommandLeave && !untilStart || in.Command == protocol.CommandJoin {
		h.staysOut = in.Command == protocol.CommandLeave
	}
	h.deliverCommand(in)
	return nil
}

// deliverCommand passes a command to the daemon's next step without a check.
func (h *host) deliverCommand(in protocol.HostInput) {
	h.w.tracef(h.id, "order", "%d", in.Command)
	switch in.Command {
	case protocol.CommandLeave:
		h.leaving, h.announcedLeave = true, true
	case protocol.CommandJoin:
		h.leaving = false
	case protocol.CommandShutdown:
		h.w.hadShutdown = true
	}
	a := &h.daemon
	a.command, a.abandon, a.force, a.stepRequested = in.Command, in.Abandon, in.Force, true
	h.scheduleStep()
}

// command gives a command that a running daemon must accept. A leave lasts until the daemon's next start.
func (h *host) command(o protocol.Command, abandon uint32) {
	h.mustAccept(protocol.HostInput{Command: o, Abandon: abandon})
}

// mustAccept fails the run if a running daemon refuses the command, because a script would then test nothing.
func (h *host) mustAccept(in protocol.HostInput) {
	if err := h.submit(in, true); err != nil && !errors.Is(err, errNoDaemon) {
		h.w.fail("contract", "%s refuses command %d: %v", h.name, in.Command, err)
	}
}

// tryCommand gives a command that the daemon may refuse. The trace shows a refusal.
func (h *host) tryCommand(in protocol.HostInput) { _ = h.submit(in, true) }

// try is tryCommand for a command without arguments.
func (h *host) try(o protocol.Command) { h.tryCommand(protocol.HostInput{Command: o}) }

// tryLeave asks the node to leave until its daemon starts again, or else until an operator tells it to join.
func (h *host) tryLeave(untilStart bool) {
	_ = h.submit(protocol.HostInput{Command: protocol.CommandLeave}, untilStart)
}
