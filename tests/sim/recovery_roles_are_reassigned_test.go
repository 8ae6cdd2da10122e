package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/protocol"
)

// This file checks that the seats are spread so that a quorum survives the next failure (G8), and that the leadership
// moves to preferred and healthy nodes.

// TestYoungClusterSurvivesLossOfFounders crashes all founders, including the root, a second after bootstrap. Other
// nodes must have seats by then, so that the cluster continues.
func TestYoungClusterSurvivesLossOfFounders(t *testing.T) {
	s := boot(t, multiGroup(4, 4))
	s.agree(s.hosts, 60*time.Second)
	s.Run(time.Second)
	gone := s.ranked[:s.Founders]
	each(gone, (*host).powerOff)
	s.agree(s.except(gone...), 5*time.Second)
}

// TestClusterSurvivesAnyThreeCrashes crashes three random voters, or a whole group, simultaneously. The other nodes
// must decide the next view. The cluster runs for a second first, because the voters do not know the addresses of all
// nodes until then.
func TestClusterSurvivesAnyThreeCrashes(t *testing.T) {
	for seed := range uint64(12) {
		o := multiGroup(2+int(seed)%4, 5)
		o.Seed = seed
		s := startCluster(t, o)
		s.awaitBalancedSeats()
		s.Run(time.Second)
		var gone []*host
		if seed%3 == 2 && len(o.Groups) > 2 {
			gone = s.hostsIn(o.Groups[s.rng.IntN(len(o.Groups))])
		} else {
			for _, i := range s.rng.Perm(len(s.voters()))[:3] {
				gone = append(gone, s.voters()[i])
			}
		}
		each(gone, (*host).powerOff)
		s.agree(s.except(gone...), 20*time.Second) // Some groups must be re-formed.
	}
}

// TestReturningFounderRegainsSeat checks that a founder regains its seat when it returns, and that the voter which
// gives up a seat for it stays in every view.
func TestReturningFounderRegainsSeat(t *testing.T) {
	s := startCluster(t, multiGroup(5, 3))
	s.awaitBalancedSeats()
	root := s.root()
	founder := s.ranked[:s.Founders][0]
	if founder == root {
		founder = s.ranked[:s.Founders][1]
	}
	founder.powerOff()
	s.agree(s.except(founder), 20*time.Second)
	s.awaitBalancedSeats()
	clear(s.ledger.epochs.liveRemoved)
	founder.powerOn()
	s.agree(s.hosts, 20*time.Second)
	s.Until(10*time.Second, func() bool { return slices.Contains(s.voters(), founder) && len(s.voters()) == 7 })
	s.awaitBalancedSeats()
	if !slices.Contains(s.voters(), founder) {
		t.Errorf("%s has no seat", founder.name)
	}
	s.expectNoLiveRemoved("")
}

// TestRebootedGroupRegainsSeats checks that a group which rebooted as a whole gets its share of seats again, although
// rosters still list the old seats of its nodes.
func TestRebootedGroupRegainsSeats(t *testing.T) {
	for _, group := range []uint16{0, 1, 2} {
		s := startCluster(t, multiGroup(3, 3))
		s.awaitBalancedSeats()
		gone := s.hostsIn(group)
		each(gone, (*host).powerOff)
		s.agree(s.except(gone...), 30*time.Second)
		each(gone, (*host).powerOn)
		s.agree(s.hosts, 30*time.Second)
		s.awaitBalancedSeats()
	}
}

// TestPreferredLeaderGetsSeatFirst runs more groups than there are seats. A free seat must go to the preferred node,
// although its group has the highest number, because only a voter can become the root. That node must then lead its
// group and the cluster.
func TestPreferredLeaderGetsSeatFirst(t *testing.T) {
	o := multiGroup(protocol.SeatsWanted+2, 2)
	preferred := "g8n1"
	o.Prefer = []string{preferred}
	s := boot(t, o)
	s.agree(s.hosts, 60*time.Second)
	if !s.Until(60*time.Second, func() bool { return len(s.voters()) == protocol.SeatsWanted }) {
		t.Fatalf("some seats are not filled:\n%s", s.Describe())
	}
	leads := func(level uint8, group uint16) bool {
		h := s.leaderOf(level, group)
		return h != nil && h.name == preferred
	}
	if !slices.ContainsFunc(s.voters(), func(h *host) bool { return h.name == preferred }) {
		t.Errorf("%s has no seat:\n%s", preferred, s.Describe())
	}
	if !s.within(60*time.Second, func() bool { return leads(0, 8) && leads(1, 0) }) {
		t.Errorf("%s does not lead its group and the cluster:\n%s", preferred, s.Describe())
	}
	s.agree(s.hosts, 10*time.Second)
}

// TestAvoidedLeadersStepDown configures the founders, which lead at first, as nodes to avoid. Other nodes must soon
// lead the groups and the cluster, and all nodes must agree.
func TestAvoidedLeadersStepDown(t *testing.T) {
	o := multiGroup(5, 3)
	o.Avoid = []string{"g0n0", "g1n0", "g2n0"}
	s := boot(t, o)
	s.agree(s.hosts, 60*time.Second)
	avoided := func(h *host) bool { return h == nil || slices.Contains(o.Avoid, h.name) }
	if !avoided(s.leaderOf(1, 0)) {
		t.Fatal("invalid test setup: the first root is not a founder")
	}
	yielded := s.within(60*time.Second, func() bool {
		for g := range o.Groups {
			if avoided(s.leaderOf(0, uint16(g))) {
				return false
			}
		}
		return !avoided(s.leaderOf(1, 0))
	})
	if !yielded {
		t.Errorf("avoided nodes still lead:\n%s", s.Describe())
	}
	s.agree(s.hosts, 10*time.Second)
}

// TestDegradedLeaderStepsDown marks a preferred root as degraded. Other nodes must soon lead its group and the cluster,
// and it must stay a member. It must lead again after it has recovered.
func TestDegradedLeaderStepsDown(t *testing.T) {
	o := multiGroup(3, 3)
	o.Prefer = []string{"g0n0"}
	s := boot(t, o)
	s.agree(s.hosts, 60*time.Second)
	sick := s.hosts[0]
	incarnation := sick.reg.Incarnation
	await := func(leads bool, degraded ...string) {
		t.Helper()
		for _, h := range s.hosts {
			h.daemon.Demote(degraded)
			h.daemon.stepRequested = true
			h.scheduleStep()
		}
		if !s.within(90*time.Second, func() bool {
			group, root := s.leaderOf(0, 0), s.leaderOf(1, 0)
			return group != nil && root != nil && (group == sick) == leads && (root == sick) == leads
		}) {
			t.Fatalf("degraded nodes %v: want %s to lead: %v\n%s", degraded, sick.name, leads, s.Describe())
		}
		s.agree(s.hosts, 10*time.Second)
	}
	await(true)
	await(false, sick.name)
	await(true)
	if sick.reg.Incarnation != incarnation {
		t.Errorf("%s was removed while it was degraded", sick.name)
	}
}
