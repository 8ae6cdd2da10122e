package sim

import (
	"maps"
	"slices"
	"testing"
	"time"

	"rollcall/control"
)

// Each message costs CPU time in two daemons, and a group that has no leader at level 1 must wait for several messages.
// The tests in this file count those messages.

// sentMessage is a message and its sender.
type sentMessage struct {
	by *host
	control.Envelope
}

// messagesDuring returns the messages that are sent while do runs.
func (s scenario) messagesDuring(do func()) (all []sentMessage) {
	s.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
		for _, e := range out.Messages {
			all = append(all, sentMessage{h, e})
		}
	}
	defer func() { s.afterStep = nil }()
	do()
	return all
}

// messagesAfterCrash crashes a host and returns the messages that are sent until all other hosts publish a view without
// it.
func (s scenario) messagesAfterCrash(gone *host) []sentMessage {
	return s.messagesDuring(func() {
		gone.powerOff()
		s.awaitRemoval(s.Now, s.except(gone))
	})
}

// countUpperMessages counts the messages between groups by kind.
func countUpperMessages(all []sentMessage) map[control.MessageKind]int {
	n := map[control.MessageKind]int{}
	for _, m := range all {
		if m.Message.Level == 1 || m.Message.Kind == control.MessageContent {
			n[m.Message.Kind]++
		}
	}
	return n
}

// TestSuccessorMessageCount checks the messages that a group's new leader needs to take over its slot. It asks each
// contact once, and each contact except the root redirects it. All members of level 1 get the roster, but only the
// successor confirms it by message, because the kernels of the other members confirm it in their heartbeat replies.
func TestSuccessorMessageCount(t *testing.T) {
	w := startWithLeaders(t, 4, time.Millisecond, "g0n0")
	for range 4 { // Cover leaders with and without a seat.
		gone, epochs := w.leaderOf(0, 3), w.Epochs
		all := w.messagesDuring(func() {
			gone.powerOff()
			w.awaitRemoval(w.Now, []*host{w.leaderOf(1, 0)})
		})
		// The messages that distribute the new epoch are not part of the change of leader.
		got := countUpperMessages(slices.DeleteFunc(all, func(m sentMessage) bool {
			return m.Message.Level == 1 && (m.Message.Kind == control.MessageContent || m.Message.Kind == control.MessageWant)
		}))
		delete(got, control.MessageRoster)
		delete(got, control.MessageFetch)
		if w.Epochs > epochs+1 { // A heartbeat reply overtook the content, so the first epoch removed no node.
			delete(got, control.MessageInvite)
		}
		want := map[control.MessageKind]int{control.MessageJoin: 3, control.MessageAnswer: 2, control.MessageContent: 1, control.MessageHeld: 1}
		if !maps.Equal(got, want) {
			t.Errorf("after the crash of %s the messages were %v, want %v", gone.name, got, want)
		}
		gone.powerOn()
		w.agree(w.hosts, 20*time.Second)
		w.Run(5 * time.Second)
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

func checkMessagesToNewRoot(t *testing.T, interval time.Duration) {
	w := startWithLeaders(t, 4, interval, "g0n0", "g1n0")
	root, next := w.hostsIn(0)[0], w.hostsIn(1)[0]
	asked := 0
	for _, m := range w.messagesAfterCrash(root) {
		switch {
		case m.Message.Kind == control.MessageContent && m.Message.Level == 0 && m.by.group != 0:
			t.Errorf("%s resends old state of its group", m.by.name)
		case m.Message.Kind == control.MessageJoin && m.To == next.peer.RPC:
			asked++
		}
	}
	if w.leaderOf(1, 0) != next || asked != 1 {
		t.Errorf("%s leads, and %s was asked %d times for the slot; want the latter to lead and to be asked once",
			w.leaderOf(1, 0).name, next.name, asked)
	}
}

// TestRootSendsStateOncePerHost checks that a host gets the new group state only once, even if it is both a group
// leader and a voter.
func TestRootSendsStateOncePerHost(t *testing.T) {
	w := startWithLeaders(t, 4, time.Millisecond, "g0n0")
	root, gone := w.leaderOf(1, 0), w.followerIn(3)
	var to []string
	for _, m := range append(w.messagesAfterCrash(gone), w.messagesDuring(func() { w.Run(time.Second) })...) {
		if m.by == root && m.Message.Kind == control.MessageContent && m.To[:2] != "g0" {
			to = append(to, m.To)
		}
	}
	if slices.Sort(to); len(to) == 0 || len(slices.Compact(slices.Clone(to))) != len(to) {
		t.Errorf("the root sent the group state to %v, want each address once", to)
	}
}
