package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/record"
)

// This file checks that a new founder finds the recorded founders, although its file no longer names them (G8).

// startWithDisks starts a cluster with the default timing, in which all hosts have disks and announce IP addresses.
func startWithDisks(t *testing.T, o Options) (scenario, []*host) {
	o.Aliases = NameAliases
	s := boot(t, defaultTiming(o))
	each(s.hosts, func(h *host) { h.isInMemory = false })
	s.agree(s.hosts, time.Minute)
	s.Run(5 * time.Second)
	return s, s.hosts
}

// TestNewFounderFindsFoundersAtNewAddresses names a founder that has kept its register, while most hosts are off. Its
// roster lists only their former addresses.
func TestNewFounderFindsFoundersAtNewAddresses(t *testing.T) {
	s, h := startWithDisks(t, withThreeFounders(7))
	s.readdress(h[:5], false)
	s.nameFounders(h[6])
	each(h, (*host).updateFile)
	each(h, (*host).powerOn)
	s.agree(h, RecoveryTime)
	s.expectFounders(h)
}

// TestNewFounderFindsAHeadNodeWithAnOldFile lets the recorded head node start the next instance alone. No other host's
// file names it as a contact.
func TestNewFounderFindsAHeadNodeWithAnOldFile(t *testing.T) {
	s, h := startWithDisks(t, withServiceNodes(1, 1, 3, 3))
	s.seatsWereSpread = true // The head node keeps its seat, although the newest file does not name it.
	s.partition(h[2], h[3])
	h[0].command(protocol.CommandShutdown, 0)
	s.Run(5 * time.Second)
	each(s.except(h[2], h[3]), (*host).powerOff)
	s.nameFounders(h[6])
	each(h[1:], (*host).updateFile)
	each(h, (*host).powerOn)
	s.net.heal()
	s.agree(h, RecoveryTime)
}

// TestNewHeadRedirectsWhileItWaitsForItsSlot replaces the only head node. The groups elect new leaders just before all
// daemons restart. The root needs the state of each group before it can give the new head node its group's slot. The
// other leader knows only that head node, because it has not stored the present founders.
func TestNewHeadRedirectsWhileItWaitsForItsSlot(t *testing.T) {
	o := defaultTiming(withServiceNodes(1, 2, 2))
	o.Aliases = NameAliases
	s := startCluster(t, o)
	spare, before := s.hosts[1], incarnations(s.hosts)
	spare.isInMemory = false
	s.nameFounders(spare)
	for _, leader := range []*host{s.leaderOf(0, 0), s.leaderOf(0, 1)} {
		leader.try(protocol.CommandResign)
		s.After(s.Latency, leader.killDaemon)
	}
	s.Run(4 * s.Latency)
	for _, h := range s.hosts {
		if h.killDaemon(); h.group == 1 {
			h.lastFounders = record.FounderList{}
		}
		s.After(300*time.Millisecond, h.updateFile)
	}
	s.Run(time.Second)
	s.agree(s.hosts, replacementTime)
	if after := incarnations(s.hosts); !slices.Equal(after, before) {
		t.Errorf("the incarnations have changed from %x to %x", before, after)
	}
}
