package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control"
	"rollcall/tests/world/vms"
)

// TestFailingJoinersStarveNoTable lets a table time out, and resumes the founders while two nodes keep asking to join
// but never receive a roster. A new command must be confirmed, as it is if no table has timed out.
func TestFailingJoinersStarveNoTable(t *testing.T) {
	for name, stall := range map[string]time.Duration{"no table timed out": time.Second, "a table timed out": 11 * time.Second} {
		t.Run(name, func(t *testing.T) {
			o := defaults(1)
			o.Hosts, o.Kernel, o.Disk, o.Virtual = 8, true, time.Millisecond, true
			s := startGroupWith(t, o)
			n, joiners := s.hosts, s.hosts[6:]
			each(joiners, (*host).powerOff)
			s.agree(n[:6], time.Minute)
			s.Run(time.Second)
			run := func(d time.Duration) {
				s.until(s.Now+d, func() bool {
					for _, h := range joiners {
						h.daemon.inbox = slices.DeleteFunc(h.daemon.inbox, func(m *control.Message) bool { return m.Kind == control.MessageRoster })
					}
					return false
				})
			}
			resume := s.stopTwoFounders()
			s.vmChecker.Create(n[4].machines, "first", 1, "n03,n04")
			s.Run(stall)
			for _, h := range joiners {
				h.powerOn()
				run(time.Second)
			}
			resume()
			run(5 * time.Second)
			s.vmChecker.Create(n[4].machines, "second", 1, "n03,n04")
			run(time.Minute)
			if slices.ContainsFunc(joiners, (*host).hasValidView) {
				t.Fatal("the scenario needs nodes that cannot join")
			}
			if s.vmChecker.Fate("second") != vms.Exists {
				t.Errorf("all founders have worked for a minute, but the command is not confirmed: %s", s.vmChecker.Refused)
			}
		})
	}
}

// TestUnchangedRequestBlocksNoFailover submits a request that changes nothing while the daemons of two founders are
// stopped. The root must still assign new standby hosts, so that a VM survives the failure of two hosts in a row.
func TestUnchangedRequestBlocksNoFailover(t *testing.T) {
	for name, repeat := range map[string]bool{"no request": false, "unchanged request": true} {
		t.Run(name, func(t *testing.T) {
			o := defaults(1)
			o.Hosts, o.Kernel, o.Disk, o.Virtual = 11, true, time.Millisecond, true
			s := startGroupWith(t, o)
			create := func() { s.vmChecker.Create(s.hosts[3].machines, "vc", 1, "n05,n06,n07,n08") }
			failHost := func() {
				i := slices.IndexFunc(s.hosts, func(h *host) bool { return len(h.machines.Running()) > 0 })
				if i < 0 {
					t.Fatal("the scenario needs a running VM")
				}
				s.hosts[i].powerOff()
				s.Run(30 * time.Second)
			}
			create()
			s.Run(3 * time.Second)
			s.hosts[6].powerOff() // The root replaces this standby host in a table that contains no request.
			s.Run(3 * time.Second)
			s.stopTwoFounders()
			if repeat {
				create()
			}
			s.Run(time.Second)
			failHost()
			failHost()
			if !s.vmsRun(s.hosts, 1) {
				t.Errorf("the VM does not run although a host is free: %v", s.placement(s.hosts[3]))
			}
		})
	}
}
