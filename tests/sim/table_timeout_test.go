package sim

import (
	"testing"
	"time"

	"rollcall/tests/world/vms"
)

// TestCommandOutlastsStalledDaemons stops daemons until just after a table has timed out. The sender still waits for
// more than four seconds, so its command must be confirmed. A new command must not wait either.
func TestCommandOutlastsStalledDaemons(t *testing.T) {
	stalls := map[string]func(s scenario) (resume func()){
		"founders": scenario.stopTwoFounders,
		"other nodes": func(s scenario) func() {
			each(s.hosts[3:], (*host).stopDaemon)
			return func() { each(s.hosts[3:], (*host).contDaemon) }
		},
	}
	for name, stall := range stalls {
		start := func(t *testing.T) scenario {
			o := defaults(1)
			o.Hosts, o.Kernel, o.Disk, o.Virtual = 7, true, time.Millisecond, true
			s := startGroupWith(t, o)
			s.Run(time.Second)
			resume := stall(s)
			s.vmChecker.Create(s.leader().machines, "first", 1, "n03,n04")
			s.Run(10200 * time.Millisecond)
			if s.vmChecker.Fate("first") == vms.Exists {
				t.Fatal("the scenario needs a table that times out")
			}
			resume()
			return s
		}
		t.Run(name+"/waiting command", func(t *testing.T) {
			s := start(t)
			if s.Run(20 * time.Second); s.vmChecker.Fate("first") != vms.Exists {
				t.Errorf("all daemons ran for the last 4.8 s of the wait, but the command failed: %s", s.vmChecker.Refused)
			}
		})
		t.Run(name+"/new command", func(t *testing.T) {
			s := start(t)
			s.Run(200 * time.Millisecond)
			since := s.Now
			s.vmChecker.Create(s.hosts[4].machines, "second", 1, "n03,n04")
			s.within(20*time.Second, func() bool { return s.vmChecker.Fate("second") == vms.Exists })
			if t.Logf("the command took %v", s.Now-since); s.Now-since > time.Second {
				t.Error("the command took more than 1 s although all daemons run and no node waits to join")
			}
		})
	}
}

// TestStalledCommandsDelayJoinBriefly boots a host at various times while commands keep timing out. The commands may
// delay the join by 10 s, and the join itself may take 1 s besides the join window.
func TestStalledCommandsDelayJoinBriefly(t *testing.T) {
	for _, window := range []time.Duration{250 * time.Millisecond, 2 * time.Second, 6 * time.Second} {
		for _, boot := range []time.Duration{time.Second, 14900 * time.Millisecond} {
			t.Run(window.String()+"/"+boot.String(), func(t *testing.T) {
				o := defaults(1)
				o.Hosts, o.Kernel, o.Disk, o.Virtual, o.Interval = 7, true, time.Millisecond, true, 100*time.Millisecond
				o.JoinWindow, o.AgentGrace = window, time.Hour
				s := startGroupWith(t, o)
				n := s.hosts
				n[6].powerOff()
				s.agree(n[:6], time.Minute)
				s.stopTwoFounders()
				since := s.Now + boot
				s.After(boot, n[6].powerOn)
				for s.Now < since+2*time.Minute && !n[6].hasValidView() {
					s.vmChecker.Create(n[4].machines, "vc", 1, "n03,n04")
					s.within(5*time.Second, n[6].hasValidView)
				}
				if t.Logf("joined: %v after %v", n[6].hasValidView(), s.Now-since); s.Now-since > 11*time.Second+window {
					t.Error("the commands delayed the join by more than 10 s")
				}
			})
		}
	}
}
