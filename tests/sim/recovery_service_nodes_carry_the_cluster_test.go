package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/tests/must"
)

// This file checks clusters whose founders hold all seats (G18).

// withEachServiceLayout runs a test on a started cluster with one, two and three service nodes in their own group.
func withEachServiceLayout(t *testing.T, test func(s scenario, service, compute []*host)) {
	for founders := 1; founders <= 3; founders++ {
		t.Run(fmt.Sprint(founders), func(t *testing.T) {
			s := boot(t, defaultTiming(withServiceNodes(founders, founders, 5, 4)))
			s.agree(s.hosts, RecoveryTime)
			s.Run(5 * time.Second)
			test(s, s.hosts[:founders], s.hosts[founders:])
		})
	}
}

func TestServiceNodesOutlastAllComputeNodes(t *testing.T) {
	withEachServiceLayout(t, func(s scenario, service, compute []*host) {
		s.SparesServiceNodes = true
		s.watchServiceNodes()
		each(compute, (*host).powerOff)
		s.agree(service, RecoveryTime)
		compute[3].powerOn()
		s.agree(append(slices.Clone(service), compute[3]), RecoveryTime)
	})
}

// TestServiceNodesRestartAlone cuts all power. No compute node returns.
func TestServiceNodesRestartAlone(t *testing.T) {
	withEachServiceLayout(t, func(s scenario, service, compute []*host) {
		each(compute, (*host).powerOff)
		powerCycle(service...)
		s.agree(service, RecoveryTime)
	})
}

// TestServiceNodesRebootBesideComputeNodes reboots all service nodes gracefully. The last one has no successor for its
// seat, and must leave nonetheless.
func TestServiceNodesRebootBesideComputeNodes(t *testing.T) {
	withEachServiceLayout(t, func(s scenario, service, _ []*host) {
		command(protocol.CommandLeave, service...)
		s.Run(15 * time.Second)
		for _, h := range service {
			if role := h.status().Role; role != "left" {
				s.t.Errorf("%s has not left, and is %s", h.name, role)
			}
		}
		powerCycle(service...)
		s.agree(s.hosts, RecoveryTime)
	})
}

// TestComputeNodesOutlastCrashOfServiceNodes checks that the groups keep their incarnations. The founders find them
// through rosters.json, and so restart the top level instead of beginning another instance.
func TestComputeNodesOutlastCrashOfServiceNodes(t *testing.T) {
	withEachServiceLayout(t, func(s scenario, service, compute []*host) {
		before := compute[0].reg.Incarnation
		each(service, (*host).powerOff)
		s.Run(time.Minute)
		each(service, (*host).powerOn)
		if s.agree(s.hosts, RecoveryTime); compute[0].reg.Incarnation != before {
			s.t.Errorf("%s has a new incarnation", compute[0].name)
		}
	})
}

// TestFoundersTakeOverAllSeats changes the setting in a running cluster whose root is a compute node.
func TestFoundersTakeOverAllSeats(t *testing.T) {
	for founders := 1; founders <= 3; founders++ {
		o := defaultTiming(withServiceNodes(founders, founders, 5, 4))
		o.Prefer = []string{"g1n0"}
		s := newScenario(t, o)
		each(s.hosts, func(h *host) { h.setSeats(true); h.powerOn() })
		s.Run(time.Minute)
		s.require("a root that is no founder", s.root().name == "g1n0" && s.seats() == protocol.SeatsWanted)
		removals := s.Removals
		incarnations := map[*host]uint64{}
		each(s.hosts, func(h *host) { incarnations[h] = h.reg.Incarnation; h.setSeats(false); s.Run(time.Second) })
		if !s.Until(RecoveryTime, s.foundersHoldAllSeats) {
			t.Errorf("%d founders do not hold all seats after %d removals\n%s", founders, s.Removals-removals, s.Describe())
		}
		s.agree(s.hosts, time.Second)
		for h, before := range incarnations {
			if h.reg.Incarnation != before {
				t.Errorf("%d founders: %s has rejoined", founders, h.name)
			}
		}
	}
}

// TestSeatsStayWhileMostFoundersAreOff changes the setting too early. The other seats must not go before the founders
// can take over.
func TestSeatsStayWhileMostFoundersAreOff(t *testing.T) {
	s := newScenario(t, defaultTiming(withServiceNodes(3, 3, 5, 4)))
	each(s.hosts, func(h *host) { h.setSeats(true); h.powerOn() })
	s.Run(time.Minute)
	for _, h := range s.hosts[1:3] {
		h.powerOff()
		s.Run(20 * time.Second)
	}
	before := s.seats()
	each(s.hosts, func(h *host) { h.setSeats(false); s.Run(time.Second) })
	if s.Run(time.Minute); s.seats() != before {
		t.Errorf("%d of %d seats remain", s.seats(), before)
	}
}

// TestServiceNodesWaitForLeasesOfGroups closes the instance without the knowledge of the other groups, and starts the
// cluster again immediately. The checker of G3 verifies that their leases have ended by then.
func TestServiceNodesWaitForLeasesOfGroups(t *testing.T) {
	for _, order := range []protocol.Command{protocol.CommandLeave, protocol.CommandShutdown} {
		withEachServiceLayout(t, func(s scenario, service, compute []*host) {
			command(order, service...)
			s.until(s.Now+15*time.Second, func() bool {
				each(compute, func(h *host) { h.dropReceived(protocol.MessageShutdown) })
				return !slices.ContainsFunc(service, func(h *host) bool { return h.reg.State != rules.RegisterVacant })
			})
			for range 10 {
				s.Run(5 * time.Millisecond)
				s.rejoinAll()
			}
			s.awaitSteadyView(s.hosts, s.Now+RecoveryTime)
			s.agree(s.hosts, time.Second)
		})
	}
}

// TestReinstalledHeadNodeWaitsOnlyOnce lets the compute nodes of its group admit the head node to the old instance. It
// must not wait for FoundWait again after it has given up that register.
func TestReinstalledHeadNodeWaitsOnlyOnce(t *testing.T) {
	o := defaultTiming(withServiceNodes(1, 4, 3))
	o.Relays, o.Aliases = true, NameAliases
	s := boot(t, o)
	s.agree(s.hosts, time.Minute)
	head, began := s.ranked[0], s.Now
	head.powerOff()
	head.emptyStateDir()
	head.powerOn()
	s.expect("the old group admits the head node", func() bool { return head.reg.Instance == 1 })
	s.require("the next instance", s.within(began+2*s.FoundWait-s.Now, func() bool { return head.record().Instance == 2 }))
	s.agree(s.hosts, s.FoundWait)
}

// TestComputeNodeAbandonsNoInstance replays a run in which a compute node votes for a restart, while its file names a
// single founder with the only seat. Only that founder may conclude that the record is lost.
func TestComputeNodeAbandonsNoInstance(t *testing.T) {
	must.Suite(t, "long")
	replayPlan(t, drawServiceNodes(73101862763301))
}

// TestFounderGetsASeatIfAllAreTaken replays a run in which the setting changes while an extra seat is taken, and one of
// two founders has none.
func TestFounderGetsASeatIfAllAreTaken(t *testing.T) {
	must.Suite(t, "long")
	replayPlan(t, drawServiceNodes(73101862763313))
}

// replayPlan plays the faults of a run with its own seed and the following ones, like a stored run.
func replayPlan(t *testing.T, o Options) {
	if r := (&Stored{Options: o}).Replay(nil); r.Violation != nil {
		t.Errorf("seed %d: %v\n%s", r.Seed, r.Violation, r.Final)
	}
}
