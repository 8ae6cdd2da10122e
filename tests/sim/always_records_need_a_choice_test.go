package sim

import (
	"fmt"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/record"
)

// This file checks that a founder gives up its record only for a cluster that an operator has chosen.

// TestAbandonReleasesRecordOnlyForKnownCluster gives two founders the number of an earlier instance, before and after
// the third founder has been reinstalled and runs a cluster of its own. Only the second command chooses that cluster.
func TestAbandonReleasesRecordOnlyForKnownCluster(t *testing.T) {
	o := realisticGroup(7)
	o.Only = "none" // The checkers know no identities.
	s := startGroupWith(t, o)
	reinstalled, others := s.hosts[0], s.hosts[1:3]
	powerCycle(s.hosts...)
	s.agree(s.hosts, time.Minute)
	s.Run(10 * time.Second)
	s.require("instance 2", others[0].record().Instance == 2)
	old := others[0].identity()
	abandon := func(h *host) { h.command(protocol.CommandAbandon, 1) }
	expect := func(want record.Identity) {
		s.Run(time.Minute)
		for _, h := range others {
			if h.identity() != want {
				t.Fatalf("%s has the identity %v, want %v", h.name, h.identity(), want)
			}
		}
	}
	each(s.hosts, (*host).powerOff)
	each(others, (*host).powerOn)
	s.Run(30 * time.Second)
	each(others, abandon)

	reinstalled.emptyStateDir()
	reinstalled.oldFile = s.hosts[:1]
	s.partition(reinstalled)
	reinstalled.powerOn()
	s.agree(s.hosts[:1], time.Minute)
	s.partition()
	expect(old)
	each(others, abandon)
	expect(reinstalled.identity())
}

// TestAbandonIgnoresClusterThatStatusNoLongerShows switches off a founder that ran a cluster of its own. In a later
// outage, the operator gives the other founders an earlier instance's number, and then boots the missing founder.
func TestAbandonIgnoresClusterThatStatusNoLongerShows(t *testing.T) {
	for name, abandons := range map[string]bool{"no command": false, "abandon 1": true} {
		t.Run(name, func(t *testing.T) {
			o := realisticGroup(7)
			o.Only = "none" // The checkers know no identities.
			s := startGroupWith(t, o)
			stray, founders := s.hosts[0], s.hosts[1:3]
			powerCycle(s.hosts...)
			s.agree(s.hosts, time.Minute)
			s.Run(10 * time.Second)
			old := founders[0].identity()
			stray.powerOff()
			stray.emptyStateDir()
			stray.oldFile = s.hosts[:1]
			s.partition(stray)
			stray.powerOn()
			s.agree(s.hosts[:1], time.Minute)
			s.partition()
			s.Run(time.Minute)
			stray.powerOff()
			s.Run(10 * time.Minute)
			s.agree(s.hosts[1:], time.Second)

			each(s.hosts[3:], (*host).powerOff)
			s.Run(time.Minute)
			for _, h := range founders {
				s.require("instance 2", h.record().Instance == 2)
				s.require("no other cluster", h.daemon.Status(h.Clock(), h.registers()).Other.Identity == 0)
				if abandons {
					h.command(protocol.CommandAbandon, 1)
				}
			}
			s.Run(time.Minute)
			stray.powerOn()
			s.Run(time.Minute)
			for _, h := range founders {
				if h.identity() != old {
					t.Errorf("%s lost its record of %v to %v", h.name, old, h.identity())
				}
			}
		})
	}
}

// TestAbandonReleasesDifferentLeftovers reuses two founders of different clusters, and follows step 4 of "Two clusters
// have one name" on one of them.
func TestAbandonReleasesDifferentLeftovers(t *testing.T) {
	for delay := range 20 {
		o := realisticGroup(7)
		o.Founders, o.Contacts = 5, 5
		s := startGroupWith(t, o)
		reused := s.hosts[3:5]
		for i, h := range reused {
			h.powerOff()
			h.emptyStateDir()
			h.disk = leftoverRecord(h, 2, true, record.Identity(7+i))
			h.powerOn()
			s.Run(130 * time.Millisecond)
		}
		s.Run(20*time.Second + time.Duration(delay)*110*time.Millisecond)
		other := reused[0].daemon.Status(reused[0].Clock(), reused[0].registers()).Other
		reused[0].command(protocol.CommandAbandon, 1)
		if s.Run(RecoveryTime); reused[0].identity() != s.hosts[0].identity() {
			t.Errorf("delay %d: the founder keeps its leftover record; its status showed %+v", delay, other)
		}
	}
}

// TestManualUnitesClusters follows "Two clusters have one name" when the cluster that must end is in instance 2.
func TestManualUnitesClusters(t *testing.T) {
	for _, sizes := range [][]int{{7}, {4, 4, 4}} {
		for _, founders := range []int{1, 3} {
			for _, instance := range []uint32{1, 2} {
				for _, pause := range []time.Duration{time.Second, 5 * time.Second, time.Minute} {
					t.Run(fmt.Sprintf("groups %v, %d founders, abandon %d, pauses of %v", sizes, founders, instance, pause), func(t *testing.T) {
						o := defaultTiming(withThreeFounders(sizes...))
						o.Founders, o.Contacts, o.Only, o.Aliases = founders, founders, "none", NameAliases
						startCluster(t, o).splitAndUnite(instance, pause)
					})
				}
			}
		}
	}
}

// splitAndUnite lets a reinstalled majority of the founders run a cluster of its own, and then ends that cluster.
func (s scenario) splitAndUnite(abandon uint32, pause time.Duration) {
	lost, kept := s.ranked[:s.Founders/2+1], s.ranked[0].identity()
	each(lost, func(h *host) { h.powerOff(); h.emptyStateDir(); s.Run(10 * time.Second) })
	s.partition(lost...)
	each(lost, (*host).powerOn)
	s.agree(lost, time.Minute)
	s.Run(5 * time.Second)
	powerCycle(lost...)
	s.agree(lost, time.Minute)
	s.partition()
	s.Run(time.Minute)
	s.require("two clusters", lost[0].record().Instance == 2 && lost[0].identity() != kept)

	lost[0].command(protocol.CommandShutdown, 0)
	s.Run(pause)
	command(protocol.CommandJoin, lost...)
	each(lost, func(h *host) { s.Run(pause); h.command(protocol.CommandAbandon, abandon) })
	s.agree(s.hosts, RecoveryTime)
	s.require("the kept cluster", lost[0].identity() == kept)
}
