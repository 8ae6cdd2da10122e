package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/control"
)

// TestDaemonsStartWithoutDeadGroup restarts all daemons, and a group fails while they are down. No node then knows the
// last epoch, so no node has a view until the root has waited for the group's election and decided the next epoch.
func TestDaemonsStartWithoutDeadGroup(t *testing.T) {
	for _, down := range []time.Duration{0, time.Second, 5 * time.Second} {
		t.Run(fmt.Sprint("down for ", down), func(t *testing.T) {
			o := multiGroup(5, 3)
			o.Kernel = true
			s := startCluster(t, o)
			dead := s.hostsIn(4)
			rest := s.except(dead...)
			each(s.hosts, (*host).killDaemon)
			each(dead, (*host).powerOff)
			s.Run(down)
			each(rest, (*host).startDaemon)
			at := s.Now
			if !s.within(time.Minute, func() bool { return slices.ContainsFunc(rest, (*host).hasValidView) }) {
				t.Fatal("no node gets a valid view")
			}
			if took := s.Now - at; took > 11*time.Second {
				t.Errorf("the first node has a valid view after %v, want the documented 10 s", took)
			}
			s.agree(rest, time.Minute)
		})
	}
}

// TestLateEpochRemovesNoGroup restarts the root's daemon while the leader of its group crashes. The root receives the
// last epoch after three seconds, and the successor's request a second later. The group keeps its quorum throughout.
func TestLateEpochRemovesNoGroup(t *testing.T) {
	for _, late := range []time.Duration{time.Second, 3 * time.Second, 5 * time.Second} {
		t.Run(fmt.Sprint("epoch after ", late), func(t *testing.T) {
			o := multiGroup(3, 7)
			o.Kernel = true
			s := startCluster(t, o)
			i := slices.IndexFunc(s.hosts, func(h *host) bool {
				return h.kernel.Registers[control.SeatAt(1)].State == control.RegisterMember && h.reg.Slot > 1
			})
			if i < 0 {
				t.Fatal("invalid test setup: every seat is a leader or a first successor")
			}
			root := s.hosts[i]
			s.leaderOf(1, 0).transferRootTo(root)
			s.Run(3 * time.Second)
			victim, group := s.leaderOf(0, root.group), s.hostsIn(root.group)
			clear(s.ledger.epochs.liveRemoved)
			each(s.except(root), func(h *host) { h.dropMessages = true })
			root.killDaemon()
			root.startDaemon()
			s.Run(200 * time.Millisecond)
			victim.powerOff()
			s.Run(late)
			if s.leaderOf(1, 0) != root {
				t.Fatalf("invalid test setup: %s is not the root", root.name)
			}
			each(s.except(group...), func(h *host) { h.dropMessages = false })
			s.Run(max(0, 3*time.Second-late) + 3*time.Second)
			each(group, func(h *host) { h.dropMessages = false })
			s.agree(s.except(victim), time.Minute)
			s.expectNoLiveRemoved("")
		})
	}
}

// TestRootWithoutWitnessRemovesGroupOfOne crashes one of two hosts that each form a group. No witness remains, but the
// group has no other member that could be elected.
func TestRootWithoutWitnessRemovesGroupOfOne(t *testing.T) {
	o := layout(1, 1)
	o.Kernel = true
	s := startCluster(t, o)
	s.crash(3*time.Second, s.hosts[1])
}

// TestRestartedRootRefusesNoValidCommand submits a command before the root's new daemon knows the last epoch.
func TestRestartedRootRefusesNoValidCommand(t *testing.T) {
	o := multiGroup(3, 4)
	o.Kernel, o.Virtual = true, true
	s := startCluster(t, o)
	s.vmChecker.Create(s.hosts[0].machines, "vc", 6, "")
	s.awaitVMs(6, s.hosts...)
	s.Run(2 * time.Second)
	s.afterStep = func(_ *host, _ *control.HostInput, out *control.HostOutput) {
		for _, e := range out.Messages {
			if e.Message.Kind == control.MessageOrdered && e.Message.Answer.Why != "" {
				t.Fatal("the root refuses the command: ", e.Message.Answer.Why)
			}
		}
	}
	root := s.root()
	root.killDaemon()
	root.startDaemon()
	s.vmChecker.Create(s.hostsIn(1)[2].machines, "more", 2, "")
	s.awaitVMs(8, s.hosts...)
}
