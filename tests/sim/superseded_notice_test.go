package sim

import (
	"testing"
	"time"

	"rollcall/control"
)

// reformWithNotice cuts a group off from a cluster with VMs, and lets it return in a new generation. It returns the
// group's leader, and the notice with which the root told that host that the previous generation had ended.
func reformWithNotice(t *testing.T, size int) (s scenario, leader *host, notice *control.Message) {
	t.Helper()
	o := multiGroup(4, size)
	o.Virtual, o.Kernel = true, true
	s = startCluster(t, o)
	s.vmChecker.Create(s.hosts[0].machines, "vc", 4, "")
	s.awaitVMs(4, s.hosts...)
	notices := map[*host]*control.Message{}
	s.afterStep = func(h *host, in *control.HostInput, _ *control.HostOutput) {
		if m := in.Message; m != nil && m.Level == 1 && m.Answer != nil && m.Answer.Status == control.AnswerSuperseded {
			notices[h] = m
		}
	}
	s.cutOff(s.hostsIn(3)...)
	s.partition()
	s.agree(s.hosts, time.Minute)
	s.Run(2 * time.Second)
	leader = s.leaderOf(0, 3)
	if notices[leader] == nil {
		t.Fatal("the scenario needs the receiver of the notice to lead the next generation")
	}
	clear(s.ledger.epochs.liveRemoved)
	return s, leader, notices[leader]
}

// TestLateNoticeOfEndedGenerationSparesRepresentative delivers the notice that a generation has ended after its
// receiver has begun to represent the next generation. The host must keep its slot. It would otherwise depend on RPCs
// and on daemons to get the slot back, although the kernels of its group answer all the time.
func TestLateNoticeOfEndedGenerationSparesRepresentative(t *testing.T) {
	for name, fault := range map[string]func(s scenario, leader *host){
		"no other fault": func(scenario, *host) {},
		"its messages are lost for 3 s": func(s scenario, leader *host) {
			leader.dropMessages = true
			s.After(3*time.Second, func() { leader.dropMessages = false })
		},
		"its daemon stops for 3 s": func(s scenario, leader *host) {
			s.afterStep = func(h *host, in *control.HostInput, _ *control.HostOutput) {
				if m := in.Message; h == leader && m != nil && m.Level == 1 && m.Kind == control.MessageAnswer {
					s.afterStep = nil
					s.After(0, leader.stopDaemon)
					s.After(3*time.Second, leader.contDaemon)
				}
			}
		},
		"the root's daemon stops": func(s scenario, _ *host) { s.root().stopDaemon() },
	} {
		for group, size := range map[string]int{"one node": 1, "three nodes": 3} {
			t.Run(group+", "+name, func(t *testing.T) {
				s, leader, notice := reformWithNotice(t, size)
				slot := leader.kernel.Registers[control.LeaderAt(1)]
				incarnation := slot.Incarnation
				fault(s, leader)
				leader.daemon.inbox = append(leader.daemon.inbox, notice)
				leader.scheduleStep()
				var invalid time.Duration
				for range 80 {
					if s.Run(s.Interval); !leader.hasValidView() {
						invalid += s.Interval
					}
				}
				if slot.Incarnation != incarnation || invalid > 0 {
					t.Errorf("%s gave up its slot: %v; it had no valid view for %v", leader.name, slot.Incarnation != incarnation, invalid)
				}
				s.expectNoLiveRemoved("")
			})
		}
	}
}
