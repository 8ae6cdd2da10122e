package sim

import (
	"fmt"
	"slices"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file contains the helpers that inject faults and give commands.

// command delivers an operator command to several hosts simultaneously.
func command(o protocol.Command, hosts ...*host) {
	for _, h := range hosts {
		h.command(o, 0)
	}
}

// leaveUntilJoin runs `rollcall leave`, which creates left.json.
func (h *host) leaveUntilJoin() { h.tryLeave(false) }

// stepCommand passes a command to the protocol although the daemon's API would refuse it. The API checks a snapshot
// that may be outdated, and other drivers need not check at all, so the protocol must stay safe by itself.
func (h *host) stepCommand(o protocol.Command) { h.deliverCommand(protocol.HostInput{Command: o}) }

// powerCycle powers all the hosts off, and then on again.
func powerCycle(hosts ...*host) {
	each(hosts, (*host).powerOff)
	each(hosts, (*host).powerOn)
}

// restartDaemons kills the daemons of all the hosts, and then starts them again.
func restartDaemons(hosts ...*host) {
	each(hosts, (*host).killDaemon)
	each(hosts, (*host).startDaemon)
}

// inject passes messages to the host's daemon, regardless of the state of the network.
func (h *host) inject(messages ...*protocol.Message) {
	h.daemon.inbox = append(h.daemon.inbox, messages...)
	h.scheduleStep()
}

// dropReceived discards the messages of one kind that the host's daemon has yet to read.
func (h *host) dropReceived(kind protocol.MessageKind) {
	h.daemon.inbox = slices.DeleteFunc(h.daemon.inbox, func(m *protocol.Message) bool { return m.Kind == kind })
}

// crash powers off the hosts simultaneously and waits for the epoch without them. It returns the number of intervals
// and of epochs that this took.
func (s scenario) crash(within time.Duration, gone ...*host) (intervals float64, epochs int) {
	s.t.Helper()
	clear(s.ledger.epochs.liveRemoved)
	before, at := s.Epochs, s.Now
	each(gone, (*host).powerOff)
	s.agree(s.except(gone...), within)
	return float64(s.Now-at) / float64(s.Interval), s.Epochs - before
}

// mute cuts or restores all outgoing links of a host.
func (s scenario) mute(h *host, cut bool) {
	for _, other := range s.except(h) {
		s.cut(h.id, other.id, cut)
	}
}

// cutOff separates hosts from the others, and returns when they are out of the view.
func (s scenario) cutOff(hosts ...*host) {
	s.t.Helper()
	s.partition(hosts...)
	s.agree(s.except(hosts...), time.Minute)
}

func (s scenario) cutBoth(a, b *host) {
	s.cut(a.id, b.id, true)
	s.cut(b.id, a.id, true)
}

// cutBetween cuts all links between two sets of hosts, and leaves the other links as they are.
func (s scenario) cutBetween(these, those []*host) {
	for _, a := range these {
		each(those, func(b *host) { s.cutBoth(a, b) })
	}
}

// stallLinks stalls the links of some hosts, starting now.
func (s scenario) stallLinks(length time.Duration, hosts ...*host) {
	each(hosts, func(h *host) { s.stall(h, Stall{Scope: ScopeLink, Length: length}) })
}

// transferRootTo sends the frame by which the root asks another seat to lead.
func (h *host) transferRootTo(next *host) {
	seat := h.kernel.Registers[rules.SeatAt(1)]
	h.w.net.send(h, next, rules.Frame{
		Kind: rules.KindHandOver, Cluster: seat.Cluster, Instance: seat.Instance, Level: 1, Ballot: seat.Promised,
		From: seat.Slot, To: next.kernel.Registers[rules.SeatAt(1)].Slot,
	})
}

// askToLeadGroup sends the frame by which a group's leader asks another member to lead.
func (h *host) askToLeadGroup(next *host) {
	h.w.net.send(h, next, rules.Frame{
		Kind: rules.KindHandOver, Cluster: h.reg.Cluster, Instance: h.reg.Instance, Group: h.group,
		Ballot: h.reg.Promised, From: h.reg.Slot, To: next.reg.Slot,
	})
}

// transferGroupTo transfers the leadership of a group from h to next, and waits until next leads.
func (s scenario) transferGroupTo(h, next *host) {
	s.t.Helper()
	h.askToLeadGroup(next)
	s.expect("the leadership has moved", func() bool { return s.leaderOf(0, h.group) == next })
}

// rename reboots a host under another name.
func (s scenario) rename(h *host, number int) {
	h.powerOff()
	h.name = fmt.Sprintf("n%03d", number)
	h.peer.Name = h.name
	h.powerOn()
}

// powerOnAndRejoin powers the host on, and tells it to rejoin if it has left.
func (h *host) powerOnAndRejoin() {
	if h.powerOn(); h.leaving {
		h.command(protocol.CommandJoin, 0)
	}
}

// restartTopLevel power-cycles the hosts outside the group that have a seat.
func (s scenario) restartTopLevel(group []*host) {
	for _, h := range s.except(group...) {
		if h.kernel.Registers[rules.SeatAt(1)].State != rules.RegisterVacant && h != s.leaderOf(1, 0) {
			defer h.powerOn()
			defer h.powerOff()
		}
	}
}

// dropProposalsTo discards the requests for votes that wait for the hosts. It returns false, for use in a condition.
func dropProposalsTo(hosts ...*host) bool {
	for _, h := range hosts {
		h.dropReceived(protocol.MessagePropose)
	}
	return false
}

// onProposal calls do once, as the leader hands its next proposal to its kernel.
func (s scenario) onProposal(leader *host, do func()) {
	done, before := false, s.afterStep
	s.afterStep = func(h *host, in *protocol.HostInput, out *protocol.HostOutput) {
		if before != nil {
			before(h, in, out)
		}
		for _, c := range out.Operations {
			if !done && h == leader && c.Level == 0 && c.Kind == rules.OperationHeartbeat && c.Seq > leader.reg.Committed.Seq {
				done = true
				do()
			}
		}
	}
	s.until(s.Now+time.Minute, func() bool { return done })
	if s.afterStep = before; !done {
		s.t.Fatal("the scenario needs a proposal")
	}
}

// restartWithInterval restarts one daemon with another heartbeat interval. Its kernel keeps the registers.
func (s scenario) restartWithInterval(h *host, interval time.Duration) {
	others := s.Interval
	s.Interval = interval
	restartDaemons(h)
	s.Interval = others
}
