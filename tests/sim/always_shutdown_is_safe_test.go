package sim

import (
	"fmt"
	"testing"
	"time"

	"rollcall/control/protocol"
)

// This file checks that a shutdown ends an instance permanently, and that a partial shutdown starts no second instance
// (G3).

func TestShutdown(t *testing.T) {
	s := startGroup(t, 4, 3)
	s.hosts[3].command(protocol.CommandShutdown, 0)
	s.expect("all nodes have left", func() bool { return s.vacant(s.hosts) })
	s.expectNoDecision(1000)
	for _, h := range s.hosts {
		powerCycle(h)
	}
	s.expect("all nodes agree on the next instance", func() bool { return s.agreed(s.hosts) && s.ledger.head.instance > 1 })
}

// TestNextInstanceWaitsForLeasesAfterShutdown shuts down a cluster of five. The shutdown reaches all nodes but
// one, which has just been cut off, and the operator runs join one interval later.
func TestNextInstanceWaitsForLeasesAfterShutdown(t *testing.T) {
	for _, interval := range []time.Duration{100 * time.Millisecond, 2 * time.Second} {
		t.Run(fmt.Sprint(interval), func(t *testing.T) {
			o := defaults(1)
			o.setTiming(interval, 5*time.Millisecond)
			o.Kernel, o.FoundWait, o.Latency = true, max(10*time.Second, 12*interval), 100*time.Microsecond
			s := startGroupWith(t, o)
			cut := s.hosts[4]
			heartbeat := cut.reg.HeartbeatAt
			s.within(2*interval, func() bool { return cut.reg.HeartbeatAt != heartbeat })
			s.partition(cut)
			s.hosts[0].command(protocol.CommandShutdown, 0)
			s.Run(interval)
			command(protocol.CommandJoin, s.except(cut)...)
			s.agree(s.except(cut), time.Minute)
		})
	}
}

// TestHiddenShutdownStartsNoSecondInstance cuts two founders of three off. An operator shuts the cluster down on one
// of them, and their daemons are restarted later.
func TestHiddenShutdownStartsNoSecondInstance(t *testing.T) {
	s := startGroupWith(t, withThreeFounders(9))
	few, many := s.hosts[1:3], s.except(s.hosts[1:3]...)
	s.partition(few...)
	s.Run(time.Minute)
	few[0].stepCommand(protocol.CommandShutdown)
	s.Run(time.Minute)
	restartDaemons(few...)
	s.Run(time.Minute)
	if few[0].hasValidView() || !many[0].hasValidView() {
		t.Errorf("only the side of the running cluster may have a view:\n%s", s.Describe())
	}
	s.partition()
	s.expectInstanceWithin(RecoveryTime, 1)
}

// TestShutdownClosesInstanceOnlyWithQuorumOrForce shuts down a cluster of seven, some of whose nodes have just lost
// power. The founders may begin the next instance alone only if a quorum has acknowledged the shutdown, or if the
// operator has forced it.
func TestShutdownClosesInstanceOnlyWithQuorumOrForce(t *testing.T) {
	for _, sizes := range [][]int{{7}, {3, 2, 2}} {
		for _, c := range []struct {
			off            int
			forced, closes bool
		}{{3, false, true}, {4, false, false}, {4, true, true}} {
			o := layout(sizes...)
			o.Founders, o.Contacts = 3, 3
			s := startCluster(t, o)
			each(s.ranked[7-c.off:], (*host).powerOff)
			s.ranked[0].mustAccept(protocol.HostInput{Command: protocol.CommandShutdown, Force: c.forced})
			s.Run(time.Second)
			each(s.hosts, (*host).powerOff)
			each(s.ranked[1:3], (*host).powerOn)
			if got := s.Until(RecoveryTime, func() bool { return s.agreed(s.ranked[1:3]) }); got != c.closes {
				t.Errorf("groups %v, %+v: two founders have a view: %v", sizes, c, got)
			}
		}
	}
}

// TestMinorityShutdownStartsNoSecondInstance cuts the founders off from the majority and forces a shutdown there by
// mistake. The instance continues without them. They must wait for its leader before they bootstrap another one,
// although all of them have recorded it as closed.
func TestMinorityShutdownStartsNoSecondInstance(t *testing.T) {
	s := startGroup(t, 8, 3)
	founders, rest := s.hosts[:3], s.hosts[3:]
	s.partition(founders...)
	s.expectAgreement("the other nodes agree", rest)
	founders[0].mustAccept(protocol.HostInput{Command: protocol.CommandShutdown, Force: true})
	s.expect("the founders have left", func() bool { return s.vacant(founders) })
	restartDaemons(founders...)
	s.expectNoDecision(float64(s.FoundWait/s.Interval) / 2)
	s.partition()
	s.expectInstanceWithin(s.FoundWait, 1)
}

// TestShutdownOfRemovedFounderIsIgnored forces a shutdown on a founder that was cut off and removed, so no other
// node receives it. A second founder reboots and hears from the first that the instance is closed. It must still rejoin
// the running cluster.
func TestShutdownOfRemovedFounderIsIgnored(t *testing.T) {
	s := startGroup(t, 5, 3)
	closes, reboots := s.hosts[0], s.hosts[1]
	s.isolate(closes.id, true)
	s.expectAgreement("the first founder is removed", s.except(closes))
	closes.mustAccept(protocol.HostInput{Command: protocol.CommandShutdown, Force: true})
	s.expectNoDecision(10)
	s.isolate(closes.id, false)
	reboots.powerOff()
	s.expectAgreement("the second founder is removed", s.except(closes, reboots))
	reboots.powerOn()
	s.expectAgreement("the second founder has rejoined", s.except(closes))
}

// TestShutdownOfRemovedFounderStartsNoInstance checks that the record of such a founder is no evidence for a founder
// that was a member for longer. If the two are cut off from the running cluster, they must not bootstrap a second
// instance.
func TestShutdownOfRemovedFounderStartsNoInstance(t *testing.T) {
	s := startGroup(t, 5, 3)
	closes, other, rest := s.hosts[0], s.hosts[1], s.hosts[2:]
	s.isolate(closes.id, true)
	s.expectAgreement("the first founder is removed", s.except(closes))
	closes.mustAccept(protocol.HostInput{Command: protocol.CommandShutdown, Force: true})
	s.expectNoDecision(10)
	other.powerOff()
	s.expectAgreement("the second founder is removed", rest)
	s.isolate(closes.id, false)
	s.cutBetween(rest, []*host{closes, other})
	other.powerOn()
	s.expectNoDecision(3000)
	s.net.heal()
	s.expect("all nodes but the first founder agree", func() bool { return s.agreed(s.except(closes)) && s.ledger.head.instance == 1 })
	closes.command(protocol.CommandJoin, 0)
	s.expectAgreement("the first founder has rejoined", s.hosts)
}

// TestFounderThatLeftEarlierUndoesNoShutdown shuts a cluster down while the daemon of one founder restarts. Another
// founder has left before, so its record does not show the shutdown either.
func TestFounderThatLeftEarlierUndoesNoShutdown(t *testing.T) {
	s := startWithLeftFounders(t, 1)
	n := s.hosts
	n[0].killDaemon()
	n[3].command(protocol.CommandShutdown, 0)
	s.Run(time.Second)
	s.require("a shutdown", s.vacant(n[1:]) && n[2].record().Closed)
	n[0].startDaemon()
	if s.Until(time.Minute, n[0].hasValidView) {
		t.Errorf("the instance has a valid view after its shutdown:\n%s", s.Describe())
	}
}

// TestFounderThatLeftUndoesNoShutdownThatProposerRecorded shuts a cluster down while one member's daemon is down. Of
// the nodes that answer afterwards, only the proposer has a record of the shutdown.
func TestFounderThatLeftUndoesNoShutdownThatProposerRecorded(t *testing.T) {
	s := startWithLeftFounders(t, 1)
	n := s.hosts
	n[3].killDaemon()
	n[0].command(protocol.CommandShutdown, 0)
	s.Run(time.Second)
	s.require("a shutdown", n[0].record().Closed)
	each([]*host{n[2], n[4]}, (*host).powerOff)
	n[0].killDaemon()
	each([]*host{n[0], n[3]}, (*host).startDaemon)
	if s.Until(time.Minute, n[3].hasValidView) {
		t.Errorf("the instance has a valid view after its shutdown:\n%s", s.Describe())
	}
}

// TestEarlierJoinDoesNotUndoShutdown runs `rollcall join` on all nodes during an outage that ends by itself.
func TestEarlierJoinDoesNotUndoShutdown(t *testing.T) {
	for _, sizes := range [][]int{{5}, {3, 3, 3}} {
		s := startCluster(t, defaultTiming(withThreeFounders(sizes...)))
		each(s.hosts, func(h *host) { s.isolate(h.id, true) })
		s.Run(2 * time.Second)
		command(protocol.CommandJoin, s.hosts...)
		s.Run(time.Second)
		s.partition()
		s.agree(s.hosts, RecoveryTime)
		s.Run(20 * time.Second)
		s.hosts[0].command(protocol.CommandShutdown, 0)
		s.Run(time.Minute)
		for _, h := range s.hosts {
			if !h.wasShutDown() {
				t.Errorf("%v: %s has not stayed down, and awaits %q", sizes, h.name, h.status().Awaiting)
			}
		}
	}
}
