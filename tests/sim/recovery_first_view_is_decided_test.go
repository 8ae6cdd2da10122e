package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// This file checks that a cluster gets a valid view although a fault interrupts its first view (G8).

// TestLostFirstRosterIsResent drops the messages that carry the first roster to the voters. No voter can vote without
// that roster, so the founder must send it again instead of abandoning the instance.
func TestLostFirstRosterIsResent(t *testing.T) {
	o := multiGroup(5, 2)
	o.Founders = 5
	s := newScenario(t, o)
	founded, lost := 0, 0
	s.afterStep = func(_ *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		for i := range out.Events {
			if e := &out.Events[i]; e.Kind == protocol.EventBootstrapped && e.Level == 1 {
				founded++
			}
		}
		if founded > 0 && lost == 0 {
			before := len(out.Messages)
			out.Messages = slices.DeleteFunc(out.Messages, func(l protocol.Envelope) bool {
				return l.Message.Kind == protocol.MessageRoster && l.Message.Level == 1
			})
			lost = before - len(out.Messages)
		}
		if founded == 1 && s.Epochs == 0 { // A request for a seat would also make the founder send the roster.
			out.Messages = slices.DeleteFunc(out.Messages, func(l protocol.Envelope) bool {
				return l.Message.Kind == protocol.MessageJoin && l.Message.Level == 1
			})
		}
	}
	each(s.hosts, (*host).powerOn)
	s.agree(s.hosts, 60*time.Second)
	if lost < 2 {
		t.Fatalf("invalid test setup: only %d messages were dropped, so the founder can decide alone", lost)
	}
	if founded != 1 {
		t.Errorf("%d instances were bootstrapped, want 1", founded)
	}
}

// TestInstanceBeginsAlthoughItsProposerDies crashes the proposer of an instance just after it has sent the first
// roster. The other two founders are a majority, so they must start the cluster without it.
func TestInstanceBeginsAlthoughItsProposerDies(t *testing.T) {
	for name, afterPowerFailure := range map[string]bool{"first bootstrap": false, "after a power failure": true} {
		t.Run(name, func(t *testing.T) {
			s := boot(t, realisticGroup(5))
			if afterPowerFailure {
				s.agree(s.hosts, time.Minute)
				s.Run(5 * time.Second)
				powerCycle(s.hosts...)
			}
			s.awaitFirstRoster()
			s.ranked[0].powerOff()
			s.agree(s.except(s.ranked[0]), 5*time.Minute)
		})
	}
}

// TestFirstViewSurvivesLongStall stalls the whole network for 15 s just after the first roster has arrived. No register
// is lost, so the cluster must not need three times FoundWait to start.
func TestFirstViewSurvivesLongStall(t *testing.T) {
	s := boot(t, realisticGroup(5))
	s.awaitFirstRoster()
	each(s.hosts, func(h *host) { s.isolate(h.id, true) })
	s.Run(15 * time.Second)
	s.partition()
	s.agree(s.hosts, s.FoundWait)
}

// TestGroupFormsAlthoughItsDaemonRestarts restarts the daemon of a host after it has proposed the first view of its
// group, and before it knows the decision. The group must be formed again, also if that host is the root.
func TestGroupFormsAlthoughItsDaemonRestarts(t *testing.T) {
	for i := range 3 {
		s := boot(t, kernelPaced(multiGroup(3, 1)))
		h := s.hosts[i]
		joining := func() bool { return h.kernel.Registers[rules.SeatAt(0)].State == rules.RegisterJoining }
		if s.until(s.Now+time.Minute, joining); !joining() {
			t.Fatalf("%s never began to form its group", h.name)
		}
		restartDaemons(h)
		s.agree(s.hosts, time.Minute)
	}
}

// TestRecoveryIfProposerDiesAfterFirstRoster cuts the proposer's power when the other founders have taken their slots,
// at the first boot and after a shutdown. They are a majority, so they must start the cluster in time.
func TestRecoveryIfProposerDiesAfterFirstRoster(t *testing.T) {
	for _, sizes := range [][]int{{7}, {3, 3, 3}} {
		for _, shutdown := range []bool{false, true} {
			t.Run(fmt.Sprint(sizes, " shutdown ", shutdown), func(t *testing.T) {
				o := layout(sizes...)
				o.Founders, o.Contacts, o.Kernel, o.FoundWait, o.Disk = 3, 3, true, 10*time.Second, 20*time.Millisecond
				s := boot(t, o)
				if shutdown {
					s.agree(s.hosts, time.Minute)
					s.Run(5 * time.Second)
					s.ranked[1].command(protocol.CommandShutdown, 0)
					s.Run(3 * time.Second)
					s.rejoinAll()
				}
				s.awaitFirstRoster()
				s.ranked[0].powerOff()
				s.agree(s.except(s.ranked[0]), RecoveryTime)
			})
		}
	}
}

// bootstrapWithoutRoster advances time until the first roster is sent. It returns a founder that has voted, and that
// receives no roster of the top level for the given time.
func bootstrapWithoutRoster(t *testing.T, lostFor time.Duration, sizes ...int) (scenario, *host) {
	o := layout(sizes...)
	o.Kernel, o.Founders, o.Contacts = true, 3, 3
	s := newScenario(t, o)
	founder, first := s.ranked[2], time.Duration(0)
	s.afterStep = func(_ *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		out.Messages = slices.DeleteFunc(out.Messages, func(e protocol.Envelope) bool {
			if e.Message.Kind != protocol.MessageRoster || e.Message.Level != s.Top || s.hostOf(e.To) != founder {
				return false
			}
			if first == 0 {
				first = s.Now
			}
			return s.Now <= first+lostFor
		})
	}
	each(s.hosts, (*host).powerOn)
	s.until(time.Minute, func() bool { return first != 0 })
	return s, founder
}

// TestStartingFounderGetsItsSeat lets a founder miss the first roster in a cluster of several groups. It must get its
// seat soon, so that the cluster survives the crash of another founder.
func TestStartingFounderGetsItsSeat(t *testing.T) {
	for _, reboot := range []bool{false, true} {
		t.Run(fmt.Sprint("reboot ", reboot), func(t *testing.T) {
			s, founder := bootstrapWithoutRoster(t, time.Second, 2, 1)
			if reboot {
				powerCycle(founder)
			}
			s.Run(8 * time.Second)
			if founder.kernel.Registers[rules.SeatAt(1)].State != rules.RegisterMember {
				t.Error("the founder has no seat after 8 s")
			}
			if took, _ := s.crash(time.Minute, s.ranked[1]); took > 15 {
				t.Errorf("the removal of another founder took %.1f intervals", took)
			}
		})
	}
}

// TestBusyLeaderWaitsForStartingFounder starves the leader's daemon briefly in a later view, while a healthy founder
// still waits for the first roster.
func TestBusyLeaderWaitsForStartingFounder(t *testing.T) {
	for _, sizes := range [][]int{{6}, {2, 2, 2}} {
		for _, busy := range []float64{0, 3, 8} {
			t.Run(fmt.Sprint(sizes, busy), func(t *testing.T) {
				s, _ := bootstrapWithoutRoster(t, 6*time.Second, sizes...)
				s.Run(4 * time.Second)
				root, removals := s.root(), s.removals()
				root.starve(s.intervals(busy))
				s.Run(10 * time.Second)
				if s.root() != root || len(removals()) > 0 {
					t.Errorf("the leader was %s and is %s, after %d removals", root.name, s.root().name, len(removals()))
				}
			})
		}
	}
}

// TestRestartWaitsForVoterThatRebooted reboots a founder that has answered with a register, before it votes for a
// restart. Its roster is then late. The leader must wait for it like for any other node without a register.
func TestRestartWaitsForVoterThatRebooted(t *testing.T) {
	for name, delay := range map[string]func(scenario, *host){
		"link is cut":   func(s scenario, h *host) { s.isolate(h.id, true) },
		"daemon stalls": func(_ scenario, h *host) { h.stopDaemon() },
	} {
		t.Run(name, func(t *testing.T) {
			s := startGroup(t, 7, 3)
			s.Run(5 * time.Second)
			proposer, voter, absent := s.ranked[0], s.ranked[1], s.ranked[2]
			var rebooted, listed bool
			var voted uint64
			s.afterStep = func(h *host, in *protocol.HostInput, out *protocol.HostOutput) {
				for _, e := range out.Messages {
					if e.Message.Kind == protocol.MessagePropose && h != voter && !rebooted {
						rebooted = true
						powerCycle(voter)
					}
				}
				if m := in.Message; m != nil && m.Kind == protocol.MessageVote && m.From.Name == voter.name && voted == 0 {
					voted = m.From.Incarnation
					delay(s, voter)
				}
				if h == proposer && voted != 0 && out.Group != nil {
					lists := slices.ContainsFunc(out.Group.Members, func(m view.Identity) bool { return m.Incarnation == voted })
					if listed && !lists {
						t.Fatalf("epoch %d removes the incarnation that voted", out.Group.Epoch)
					}
					listed = lists
				}
			}
			each(s.except(proposer, voter), (*host).powerOff)
			s.Run(5 * time.Second)
			each(s.except(proposer, voter, absent), (*host).powerOn)
			s.expect("the rebooted founder has voted", func() bool { return voted != 0 })
			s.Run(s.intervals(30))
			s.partition()
			voter.contDaemon()
			s.agree(s.except(absent), time.Minute)
			if !rebooted || !listed {
				t.Errorf("the founder rebooted: %v; the view lists the incarnation that voted: %v", rebooted, listed)
			}
		})
	}
}
