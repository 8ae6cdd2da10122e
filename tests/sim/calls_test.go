package sim

import (
	"maps"
	"slices"
	"testing"
	"time"

	"rollcall/control"
)

// Each message takes a daemon at both ends, and a group without a leader above waits for some. These tests count them.

// sent is a message with its sender.
type sent struct {
	by *host
	control.Envelope
}

// during lists the messages that leave while something is done.
func (s stage) during(do func()) (all []sent) {
	s.lie = func(h *host, _ *control.HostInput, out *control.HostOutput) {
		for _, e := range out.Messages {
			all = append(all, sent{h, e})
		}
	}
	defer func() { s.lie = nil }()
	do()
	return all
}

// untilOut lists the messages from the crash of a host until all others show a view without it.
func (s stage) untilOut(gone *host) []sent {
	return s.during(func() {
		gone.powerOff()
		s.told(s.Now, s.but(gone))
	})
}

// kindsAbove counts the messages between groups by their kind.
func kindsAbove(all []sent) map[control.MessageKind]int {
	n := map[control.MessageKind]int{}
	for _, m := range all {
		if m.Message.Level == 1 || m.Message.Kind == control.MessageContent {
			n[m.Message.Kind]++
		}
	}
	return n
}

// TestCallsOfASuccessor: it asks each contact once, and all but the root say whom to ask. Who has a place above gets
// the roster, and the successor alone answers that: kernels do for the others.
func TestCallsOfASuccessor(t *testing.T) {
	w := preferring(t, 4, time.Millisecond, "g0n0")
	for range 4 { // with a seat, and without
		gone, epochs := w.leaderOf(0, 3), w.Epochs
		all := w.during(func() {
			gone.powerOff()
			w.told(w.Now, []*host{w.leaderOf(1, 0)})
		})
		// The messages that distribute the new epoch are not part of the change of leader.
		got := kindsAbove(slices.DeleteFunc(all, func(m sent) bool { return m.Message.Kind == control.MessageContent && m.Message.Level == 1 }))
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

// TestCallsToANewRoot: groups do not tell it what the epoch has, and a successor that it told to wait asks no more.
func TestCallsToANewRoot(t *testing.T) {
	w := preferring(t, 4, 20*time.Millisecond, "g0n0", "g1n0")
	root, next := w.in(0)[0], w.in(1)[0]
	asked := 0
	for _, m := range w.untilOut(root) {
		switch {
		case m.Message.Kind == control.MessageContent && m.Message.Level == 0 && m.by.group != 0:
			t.Errorf("%s tells what its group decided long ago", m.by.name)
		case m.Message.Kind == control.MessageJoin && m.To == next.peer.RPC:
			asked++
		}
	}
	if w.leaderOf(1, 0) != next || asked != 1 {
		t.Errorf("%s leads, and %s was asked %d times for the slot; want it to lead, and once", w.leaderOf(1, 0).name, next.name, asked)
	}
}

// TestOneContentAHost: also where it leads a group and has a seat.
func TestOneContentAHost(t *testing.T) {
	w := preferring(t, 4, time.Millisecond, "g0n0")
	root, gone := w.leaderOf(1, 0), w.other(3)
	var to []string
	for _, m := range append(w.untilOut(gone), w.during(func() { w.Run(time.Second) })...) {
		if m.by == root && m.Message.Kind == control.MessageContent && m.To[:2] != "g0" {
			to = append(to, m.To)
		}
	}
	if slices.Sort(to); len(to) == 0 || len(slices.Compact(slices.Clone(to))) != len(to) {
		t.Errorf("the root sent the content to %v, want each once", to)
	}
}
