package sim

import (
	"maps"
	"slices"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// Each message costs CPU time in two daemons, and a group that has no leader at level 1 must wait for several messages.
// The tests in this file count those messages, and check which nodes take part in a failover (G6).

// countUpperMessages counts the messages between groups by kind.
func countUpperMessages(all []sentMessage) map[protocol.MessageKind]int {
	n := map[protocol.MessageKind]int{}
	for _, m := range all {
		if m.Message.Level == 1 || m.Message.Kind == protocol.MessageGroupState {
			n[m.Message.Kind]++
		}
	}
	return n
}

// TestSuccessorMessageCount checks the messages that a group's new leader needs to take over its slot. It asks each
// contact once, and each contact except the root redirects it. All members of level 1 get the roster, but only the
// successor confirms it by message, because the kernels of the other members confirm it in their heartbeat replies.
func TestSuccessorMessageCount(t *testing.T) {
	s := startWithLeaders(t, 4, time.Millisecond, "g0n0")
	for range 4 { // Cover leaders with and without a seat.
		gone, epochs := s.leaderOf(0, 3), s.Epochs
		all := s.messagesDuring(func() {
			gone.powerOff()
			s.awaitRemoval(s.Now, []*host{s.leaderOf(1, 0)})
		})
		// The messages that distribute the new epoch are not part of the change of leader.
		got := countUpperMessages(slices.DeleteFunc(all, func(m sentMessage) bool {
			return m.Message.Level == 1 && (m.Message.Kind == protocol.MessageGroupState || m.Message.Kind == protocol.MessageWant)
		}))
		delete(got, protocol.MessageRoster)
		delete(got, protocol.MessageFetch)
		if s.Epochs > epochs+1 { // A heartbeat reply overtook the content, so the first epoch removed no node.
			delete(got, protocol.MessageInvite)
		}
		want := map[protocol.MessageKind]int{protocol.MessageJoin: 3, protocol.MessageAnswer: 2, protocol.MessageGroupState: 1,
			protocol.MessageHeld: 1}
		if !maps.Equal(got, want) {
			t.Errorf("after the crash of %s the messages were %v, want %v", gone.name, got, want)
		}
		gone.powerOn()
		s.agree(s.hosts, 20*time.Second)
		s.Run(5 * time.Second)
	}
}

// TestOneEpochReplacesGroupLeader crashes a group's leader that has no seat. The epoch that removes it must also give
// the group's slot to its successor, because every node processes every epoch.
func TestOneEpochReplacesGroupLeader(t *testing.T) {
	s := startCluster(t, kernelPaced(multiGroup(9, 4)))
	victim := s.leaderOf(0, 8)
	if slices.Contains(s.voters(), victim) {
		t.Fatal("invalid test setup: the leader has a seat")
	}
	before := s.Epochs
	s.crash(time.Minute, victim)
	s.Run(time.Second)
	if epochs := s.Epochs - before; epochs != 1 {
		t.Errorf("the change of leader took %d epochs, want 1", epochs)
	}
}

// TestMessagesToNewRoot checks that groups do not send a new root the state that the current epoch already contains,
// and that a successor does not repeat its request after the root has answered that it must wait.
// It tries many intervals, because a repeated request needs a particular order of the election and the redirects.
func TestMessagesToNewRoot(t *testing.T) {
	for interval := 14 * time.Millisecond; interval <= 26*time.Millisecond; interval += time.Millisecond / 2 {
		t.Run(interval.String(), func(t *testing.T) { checkMessagesToNewRoot(t, interval) })
	}
}

// messagesAfterCrash crashes a host and returns the messages that are sent until all other hosts publish a view without
// it.
func (s scenario) messagesAfterCrash(gone *host) []sentMessage {
	return s.messagesDuring(func() {
		gone.powerOff()
		s.awaitRemoval(s.Now, s.except(gone))
	})
}

func checkMessagesToNewRoot(t *testing.T, interval time.Duration) {
	s := startWithLeaders(t, 4, interval, "g0n0", "g1n0")
	root, next := s.hostsIn(0)[0], s.hostsIn(1)[0]
	asked := 0
	for _, m := range s.messagesAfterCrash(root) {
		switch {
		case m.Message.Kind == protocol.MessageGroupState && m.Message.Level == 0 && m.by.group != 0:
			t.Errorf("%s resends old state of its group", m.by.name)
		case m.Message.Kind == protocol.MessageJoin && m.To == next.peer.RPC:
			asked++
		}
	}
	if s.leaderOf(1, 0) != next || asked != 1 {
		t.Errorf("%s leads, and %s was asked %d times for the slot; want the latter to lead and to be asked once",
			s.leaderOf(1, 0).name, next.name, asked)
	}
}

// TestRootSendsStateOncePerHost checks that a host gets the new group state only once, even if it is both a group
// leader and a voter.
func TestRootSendsStateOncePerHost(t *testing.T) {
	s := startWithLeaders(t, 4, time.Millisecond, "g0n0")
	root, gone := s.leaderOf(1, 0), s.followerIn(3)
	var to []string
	for _, m := range append(s.messagesAfterCrash(gone), s.messagesDuring(func() { s.Run(time.Second) })...) {
		if m.by == root && m.Message.Kind == protocol.MessageGroupState && m.To[:2] != "g0" {
			to = append(to, m.To)
		}
	}
	if slices.Sort(to); len(to) == 0 || len(slices.Compact(slices.Clone(to))) != len(to) {
		t.Errorf("the root sent the group state to %v, want each address once", to)
	}
}

// TestStateDistributionWaitsForSlot delays a group's new leader while it asks for its slot at level 1. The root must
// not distribute group state meanwhile, because each of these optional messages costs a TLS handshake and takes CPU
// time from the messages that the group waits for.
func TestStateDistributionWaitsForSlot(t *testing.T) {
	o := multiGroup(3, 4)
	o.setTiming(10*time.Millisecond, time.Millisecond/2)
	s := startCluster(t, o)
	root := s.leaderOf(1, 0)
	var heldUp bool
	var early, late int
	s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		out.Messages = slices.DeleteFunc(out.Messages, func(e protocol.Envelope) bool {
			switch m := &e.Message; {
			case m.Kind == protocol.MessageGroupState && m.Level == 1 && heldUp:
				early++
			case m.Kind == protocol.MessageGroupState && m.Level == 1:
				late++
			}
			return heldUp && e.Message.Kind == protocol.MessageJoin
		})
	}
	heldUp = true
	root.powerOff()
	s.Run(200 * time.Millisecond)
	heldUp = false
	s.agree(s.except(root), time.Second)
	s.Run(time.Second)
	if early > 0 || late == 0 {
		t.Errorf("%d group states were distributed while a group waited, and %d afterward", early, late)
	}
	for _, h := range s.except(root) {
		if got, want := h.daemon.view.Leader, s.leaderOf(1, 0).name; got != want {
			t.Errorf("%s reports %q as the leader, want %s", h.name, got, want)
		}
	}
}

// TestCallees checks that a daemon lists the peers that it would have to contact if a node failed, and that daemons
// without such a role list none.
func TestCallees(t *testing.T) {
	s := startCluster(t, multiGroup(3, 5))
	root := s.leaderOf(1, 0)
	var above []string // above holds the addresses of the members of level 1.
	for _, h := range s.hosts {
		if h.kernel.Registers[2].State != 0 || h.kernel.Registers[3].State != 0 {
			above = append(above, h.name+":7746")
		}
	}
	var successors []string
	for _, g := range s.Groups {
		leader := s.leaderOf(0, g)
		followers := without(s.hostsIn(g), leader)
		successors = append(successors, slices.MinFunc(followers, func(a, b *host) int {
			return int((a.reg.Slot-leader.reg.Slot)%rules.Slots) - int((b.reg.Slot-leader.reg.Slot)%rules.Slots)
		}).peer.RPC)
	}
	quiet := 0
	for _, h := range s.hosts {
		var own []string
		for _, member := range s.hostsIn(h.reg.Group) {
			own = append(own, member.peer.RPC)
		}
		callees := h.daemon.Callees()
		self := h.name + ":7746"
		lacks := func(rpc string) bool { return rpc != self && !slices.Contains(callees, rpc) }
		switch {
		case h == root && slices.ContainsFunc(above, lacks):
			t.Errorf("the root %s lists %v, want all other members of %v", h.name, callees, above)
		case h == root && slices.ContainsFunc(callees, func(rpc string) bool { return !slices.Contains(slices.Concat(above, successors, own), rpc) }):
			t.Errorf("the root %s lists %v, want only %v, %v and %v", h.name, callees, above, successors, own)
		case (h == s.leaderOf(0, h.reg.Group) || slices.Contains(successors, self)) && slices.ContainsFunc(own, lacks):
			t.Errorf("%s leads its group or is next in line, and lists %v; want it to include %v", h.name, callees, own)
		case slices.Contains(s.voters(), h) && slices.ContainsFunc(successors, lacks):
			t.Errorf("the voter %s lists %v, want it to include the successors of the group leaders, %v", h.name, callees, successors)
		case h != root && slices.Contains(above, self) && !slices.Contains(callees, root.peer.RPC):
			t.Errorf("%s lists %v, want it to include the root", h.name, callees)
		case len(callees) == 0:
			quiet++
		}
		if slices.Contains(callees, self) {
			t.Errorf("%s lists itself", h.name)
		}
		status := h.daemon.Status(0, new([rules.Places]rules.Register))
		both := slices.Compact(slices.Sorted(slices.Values(slices.Concat(status.Partners, status.Recipients))))
		if !slices.Equal(both, slices.Sorted(slices.Values(callees))) {
			t.Errorf("%s has the partners %v and the recipients %v, want %v together", h.name, status.Partners, status.Recipients, callees)
		}
		for _, rpc := range status.Partners {
			if !slices.Contains(slices.Concat(above, successors), rpc) {
				t.Errorf("%s lists %s as a partner, but would send it only epochs", h.name, rpc)
			}
		}
	}
	if want := len(s.hosts) - len(above); quiet < want-3 || quiet == 0 {
		t.Errorf("%d hosts list no peer, want all %d hosts outside level 1 except the successors", quiet, want)
	}
}

// In each group three followers probe all other members, and the next leader is one of them.
func TestElectionProbesComeFromSuccessors(t *testing.T) {
	s := startCluster(t, multiGroup(3, 6))
	probers := func(level uint8, among []*host) (found []*host) {
		for _, h := range among {
			for _, p := range h.daemon.ElectionProbes() {
				if p.Frame.Level != level {
					continue
				}
				r := h.kernel.Registers[p.Place]
				if want := r.Committed.Members.Minus(rules.Of(r.Slot)); p.To != want {
					t.Errorf("%s probes slots %v at level %d, want %v", h.name, p.To, level, want)
				}
				found = append(found, h)
			}
		}
		return found
	}
	if found := probers(1, s.hosts); len(found) != 3 {
		t.Errorf("%d hosts probe the top group, want 3", len(found))
	}
	group := s.Groups[1]
	leader, successors := s.leaderOf(0, group), probers(0, s.hostsIn(group))
	if len(successors) != 3 || slices.Contains(successors, leader) {
		t.Fatalf("%d hosts probe group %d, want 3 followers", len(successors), group)
	}
	leader.powerOff()
	s.agree(slices.DeleteFunc(slices.Clone(s.hosts), func(h *host) bool { return h == leader }), 60*time.Second)
	if next := s.leaderOf(0, group); !slices.Contains(successors, next) {
		t.Errorf("%s leads next, and sent no probes", next.name)
	}
}
