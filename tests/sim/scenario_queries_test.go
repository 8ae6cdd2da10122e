package sim

import (
	"slices"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file contains the helpers that select hosts and read their state.

func (s scenario) root() *host { return s.leaderOf(s.Top, 0) }

// except returns all hosts except the given ones.
func (s scenario) except(gone ...*host) []*host { return without(s.hosts, gone...) }

func without(l []*host, gone ...*host) []*host {
	return slices.DeleteFunc(slices.Clone(l), func(h *host) bool { return slices.Contains(gone, h) })
}

// followers returns n hosts that do not lead.
func (s scenario) followers(n int) []*host { return s.except(s.leader())[:n] }

// hostsIn returns the hosts of a group.
func (s scenario) hostsIn(group uint16) (l []*host) {
	for _, h := range s.hosts {
		if h.group == group {
			l = append(l, h)
		}
	}
	return l
}

// followerIn returns a host of the group that is not its leader.
func (s scenario) followerIn(group uint16) *host {
	for _, h := range s.hostsIn(group) {
		if h != s.leaderOf(0, group) {
			return h
		}
	}
	return nil
}

// ordinaryMemberOf returns a running host of a group that neither leads it nor has a seat.
func (s scenario) ordinaryMemberOf(group uint16) *host {
	s.t.Helper()
	for _, h := range s.hostsIn(group) {
		if h.up && h.reg.State == rules.RegisterMember && h != s.leaderOf(0, group) && !slices.Contains(s.voters(), h) {
			return h
		}
	}
	s.t.Fatalf("group %d has no ordinary member", group)
	return nil
}

// bystander returns a host that leads nothing.
func (s scenario) bystander() *host {
	for _, h := range s.except(s.root()) {
		if s.leaderOf(0, h.group) != h {
			return h
		}
	}
	return nil
}

// successor returns the follower that is first in line to replace the leader.
func (s scenario) successor() *host {
	old := s.leader()
	next := s.followers(1)[0]
	for _, h := range s.except(old) {
		// The order is by slot, starting after the leader's and wrapping around.
		if h.reg.Slot-old.reg.Slot < next.reg.Slot-old.reg.Slot {
			next = h
		}
	}
	return next
}

// voters returns the hosts that have seats in the root's committed view.
func (s scenario) voters() (l []*host) {
	seats := s.voterSlots()
	for _, h := range s.hosts {
		if r := h.kernel.Registers[rules.SeatAt(s.Top)]; r.State == rules.RegisterMember && seats.Has(r.Slot) {
			l = append(l, h)
		}
	}
	return l
}

// voterSlots returns the slots of the voters at the top level, according to the root.
func (s scenario) voterSlots() (seats rules.Bitmap) {
	if root := s.leaderOf(s.Top, 0); root != nil {
		seats = rules.Voters(s.Top, root.kernel.Registers[rules.SeatAt(s.Top)].Committed.Members)
	}
	return seats
}

func (s scenario) seats() int { return s.voterSlots().Len() }

func slotsOf(hosts ...*host) (b rules.Bitmap) {
	for _, h := range hosts {
		b.Set(h.reg.Slot)
	}
	return b
}

// removals returns a function that lists the removals decided since the call of removals.
func (s scenario) removals() func() []removal {
	n := len(s.ledger.removals)
	return func() []removal { return s.ledger.removals[n:] }
}

func (s scenario) topGeneration() uint16 {
	return s.hosts[0].kernel.Registers[rules.SeatAt(s.Top)].Promised.Generation()
}

// vacant reports whether the registers of all the hosts are vacant.
func (s scenario) vacant(hosts []*host) bool {
	for _, h := range hosts {
		if h.reg.State != rules.RegisterVacant {
			return false
		}
	}
	return true
}

// writing returns the number of hosts that are writing a record.
func (s scenario) writing() (n int) {
	for _, h := range s.hosts {
		if h.daemon.writing != nil {
			n++
		}
	}
	return n
}

// hasVotes returns a condition that holds once the voters' votes for a generation have reached the proposer.
func hasVotes(proposer *host, generation uint64, voters ...*host) func() bool {
	return func() bool {
		for _, m := range proposer.daemon.inbox {
			voters = slices.DeleteFunc(voters, func(h *host) bool {
				return m.Kind == protocol.MessageVote && m.Version == generation && m.From.Name == h.name
			})
		}
		return len(voters) == 0
	}
}

// hasEvent reports whether an output contains an event of the given kind.
func hasEvent(out *protocol.HostOutput, kind protocol.EventKind) bool {
	return slices.ContainsFunc(out.Events, func(e protocol.Event) bool { return e.Kind == kind })
}

// allShowSize reports whether all the hosts publish a view with the given number of members.
func allShowSize(by []*host, members int) bool {
	return !slices.ContainsFunc(by, func(h *host) bool { return h.daemon.view == nil || h.daemon.view.Top.Len() != members })
}
