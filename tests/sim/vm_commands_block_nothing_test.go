package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/tests/world/vms"
)

// This file checks that a pending VM command blocks neither joins nor failovers, and is confirmed once that is possible
// (G8).

// TestPendingVMCommandDelaysNoSuccessor crashes a group leader while a command waits for founders whose daemons are
// stopped. The successor must get the group's slot immediately.
func TestPendingVMCommandDelaysNoSuccessor(t *testing.T) {
	s := startClusterWithVMs(t, 7, 3)
	root, stopped := s.leaderOf(1, 0), 0
	for _, f := range s.ranked[:s.Founders] {
		if f != root && stopped < 2 {
			stopped++
			f.stopDaemon()
		}
	}
	s.vmChecker.Create(root.machines, "more", 1, "")
	s.Run(time.Second)
	victim := s.leaderOf(0, 5)
	victim.powerOff()
	allValid := func() bool {
		return !slices.ContainsFunc(s.hostsIn(5), func(h *host) bool { return h != victim && !h.reg.Valid(h.Clock()) })
	}
	if !s.within(time.Second, func() bool { return root.daemon.view.Top.Len() == len(s.hosts)-1 && allValid() }) {
		t.Error("the group is still waiting for its slot")
	}
	if s.vmChecker.Fate("more") != vms.Unclear {
		t.Error("invalid test setup: the command was confirmed although only one of three founders has it")
	}
}

// startWithStoppedFounders starts a group of seven VM hosts, crashes the last one, and stops two founders' daemons.
func startWithStoppedFounders(t *testing.T, o Options) (scenario, []*host) {
	o.Virtual, o.Interval = true, 100*time.Millisecond
	s := startGroupWith(t, o)
	s.crash(time.Minute, s.hosts[6])
	s.stopTwoFounders()
	return s, s.hosts
}

// TestStalledCommandsBlockNoJoin keeps submitting commands while the daemons of two founders are stopped, so that none
// can be confirmed. A host that boots must still join.
func TestStalledCommandsBlockNoJoin(t *testing.T) {
	s, n := startWithStoppedFounders(t, groupWithDisks(7))
	for i := range 40 {
		s.vmChecker.Create(n[4].machines, "vc", 1, "n03,n04")
		if s.Run(317 * time.Millisecond); i == 1 {
			n[6].powerOn()
		}
	}
	if !n[6].hasValidView() {
		t.Error("n06 has not joined")
	}
}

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
			s := startVMHosts(t, 7)
			s.Run(time.Second)
			resume := stall(s)
			s.vmChecker.Create(s.leader().machines, "first", 1, "n03,n04")
			s.Run(10200 * time.Millisecond)
			s.require("a table that times out", s.vmChecker.Fate("first") != vms.Exists)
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
				o := groupWithDisks(7)
				o.JoinWindow, o.DaemonGrace = window, time.Hour
				s, n := startWithStoppedFounders(t, o)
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

// TestFailingJoinersStarveNoTable lets a table time out, and resumes the founders while two nodes keep asking to join
// but never receive a roster. A new command must be confirmed, as it is if no table has timed out.
func TestFailingJoinersStarveNoTable(t *testing.T) {
	for name, stall := range map[string]time.Duration{"no table timed out": time.Second, "a table timed out": 11 * time.Second} {
		t.Run(name, func(t *testing.T) {
			s := startVMHosts(t, 8)
			n, joiners := s.hosts, s.hosts[6:]
			each(joiners, (*host).powerOff)
			s.agree(n[:6], time.Minute)
			s.Run(time.Second)
			run := func(d time.Duration) {
				s.until(s.Now+d, func() bool {
					for _, h := range joiners {
						h.dropReceived(protocol.MessageRoster)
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
			s.require("nodes that cannot join", !slices.ContainsFunc(joiners, (*host).hasValidView))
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
			s := startVMHosts(t, 11)
			create := func() { s.vmChecker.Create(s.hosts[3].machines, "vc", 1, "n05,n06,n07,n08") }
			failHost := func() {
				i := slices.IndexFunc(s.hosts, func(h *host) bool { return len(h.machines.Running()) > 0 })
				s.require("a running VM", i >= 0)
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

// TestRestartedRootRefusesNoValidCommand submits a command before the root's new daemon knows the last epoch.
func TestRestartedRootRefusesNoValidCommand(t *testing.T) {
	o := multiGroup(3, 4)
	o.Kernel, o.Virtual = true, true
	s := startCluster(t, o)
	s.vmChecker.Create(s.hosts[0].machines, "vc", 6, "")
	s.awaitVMs(6, s.hosts...)
	s.Run(2 * time.Second)
	s.afterStep = func(_ *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		for _, e := range out.Messages {
			if e.Message.Kind == protocol.MessageCommandResult && e.Message.Answer.Why != "" {
				t.Fatal("the root refuses the command: ", e.Message.Answer.Why)
			}
		}
	}
	root := s.root()
	restartDaemons(root)
	s.vmChecker.Create(s.hostsIn(1)[2].machines, "more", 2, "")
	s.awaitVMs(8, s.hosts...)
}

// TestFullVMTableBlocksNoJoin lets a host return that would become a VM's standby host, if the table had room for it.
func TestFullVMTableBlocksNoJoin(t *testing.T) {
	o := defaults(4)
	o.Virtual = true
	s := startGroupWith(t, o)
	first, late := s.hosts[0], s.hosts[3]
	s.crash(time.Minute, late)
	s.vmChecker.Create(first.machines, "vc", 1, first.name+","+late.name)
	s.awaitVMs(1, s.except(late)...)
	s.fillVMTable(first)
	late.powerOn()
	s.agree(s.hosts, time.Minute)
	hasStandby := func() bool { _, m := first.machines.Table().Machine("vc1"); return m.Next != "" }
	s.require("no room for the standby host", !hasStandby())
	s.vmChecker.SubmitCommand(first.machines, "f0x", virtual.Command{Kind: virtual.CommandDelete, Names: "f0x"})
	s.expect("the VM gets its standby host once the table has room", hasStandby)
}

// fillVMTable creates the empty virtual clusters f0x, f1x and so on, until the table has less than 8 bytes left.
func (s scenario) fillVMTable(via *host) {
	for i, left := 0, rules.VirtualMax; left >= 8; i++ {
		spec := &virtual.Spec{Name: fmt.Sprintf("f%dx", i), Kernel: "/k", CPUs: 1, Memory: 1 << 30}
		switch long := strings.Repeat("/a", 450); {
		case left > 5000:
			spec.Image, spec.Kernel, spec.Initrd, spec.UserData, spec.Append = long, long, long, long, long
		case left > 1000:
			spec.Append = long
		default:
			spec.Append = strings.Repeat("a", left-28)
		}
		s.vmChecker.SubmitCommand(via.machines, spec.Name, virtual.Command{Kind: virtual.CommandCreate, Spec: spec})
		s.expect(spec.Name+" exists", func() bool { return via.machines.Table().Cluster(spec.Name) != nil })
		left = rules.VirtualMax - len(via.machines.Table().Encode())
	}
}
