package control_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/view"
)

// quarantineHarness is a group of eight nodes with the default limit of three removals. n0 leads at first.
func quarantineHarness(t *testing.T, prefer ...string) *harness {
	s := newHarness(t, 8, 3)
	s.quarantine, s.kernelPacing, s.prefer = 3, true, prefer
	s.formGroup(s.hosts)
	return s
}

func (s *harness) wait(d time.Duration) { s.run(s.Now+d, nil) }

// setLinks cuts or restores the links of some hosts.
func setLinks(up bool, hosts ...*host) {
	for _, h := range hosts {
		h.mute, h.deaf = !up, !up
	}
}

// settles waits until the hosts agree on a view of exactly themselves, and reports whether they did within 20 s.
func (s *harness) settles(hosts []*host) bool {
	return s.run(s.Now+20*time.Second, func() bool { return agreed(hosts) })
}

// showingQuarantined lists the running hosts that show the given host as quarantined.
func (s *harness) showingQuarantined(victim *host) (names []string) {
	for _, h := range s.hosts {
		if h.node == nil {
			continue
		}
		for _, p := range h.node.Status(h.Clock(), h.reg).Past {
			if p.Name == victim.name && p.State == view.Quarantined {
				names = append(names, h.name)
			}
		}
	}
	return names
}

func (s *harness) leader() *host { return s.named(s.hosts[3].view.Leader) }

func (s *harness) except(some ...*host) []*host {
	return slices.DeleteFunc(slices.Clone(s.hosts), func(h *host) bool { return slices.Contains(some, h) })
}

// TestSharedFailuresAreNotCounted repeats a fault of the switch four times. Each time some nodes are removed, and each
// time all of them must return.
func TestSharedFailuresAreNotCounted(t *testing.T) {
	// latePorts stalls the whole switch, and restores some ports 1.5 s later than the leader waits for them.
	latePorts := func(stall time.Duration, late ...int) func(*harness) {
		return func(s *harness) {
			setLinks(false, s.hosts...)
			s.wait(stall)
			for i, h := range s.hosts {
				setLinks(!slices.Contains(late, i), h)
			}
			if stall >= s.hosts[3].reg.LostAfter() && len(late) > 0 {
				s.wait(foundWait)
			}
			s.wait(1500 * time.Millisecond)
		}
	}
	faults := map[string]func(*harness){
		"three ports stall": func(s *harness) {
			setLinks(false, s.hosts[5:]...)
			s.wait(3 * time.Second)
		},
		"three ports stall one after the other": func(s *harness) {
			for _, h := range s.hosts[5:] {
				setLinks(false, h)
				s.wait(900 * time.Millisecond)
			}
		},
		"one port stalls before the whole switch": func(s *harness) {
			setLinks(false, s.hosts[7])
			s.wait(time.Second)
			latePorts(3 * time.Second)(s)
		},
		"three ports return late": latePorts(3*time.Second, 5, 6, 7),
		"the preferred leader's port returns late": func(s *harness) {
			s.wait(70 * time.Second) // n0 takes the leadership back.
			latePorts(3*time.Second, 0)(s)
		},
	}
	for _, ms := range []time.Duration{300, 450, 700, 3000, 20000} {
		stall := ms * time.Millisecond
		faults[fmt.Sprintf("one port returns late from a stall of %v", stall)] = latePorts(stall, 7)
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			s := quarantineHarness(t, "n0")
			for i := 1; i <= 4; i++ {
				before := s.hosts[3].view.Epoch
				fault(s)
				s.wait(500 * time.Millisecond)
				if s.hosts[3].view.Epoch == before {
					t.Fatalf("fault %d removed no node, so it tests nothing", i)
				}
				for _, h := range s.hosts {
					if by := s.showingQuarantined(h); by != nil {
						t.Fatalf("G13: after fault %d, %v show %s as quarantined", i, by, h.name)
					}
				}
				setLinks(true, s.hosts...)
				if !s.settles(s.hosts) {
					t.Fatalf("G13: after fault %d, some nodes stay out\n%s", i, s.transcript())
				}
				s.wait(5 * time.Second)
			}
		})
	}
}

// TestFlappingNodeIsQuarantined cuts one node's link three times, with other faults in between. All other nodes must
// quarantine that node at its third removal and not before.
func TestFlappingNodeIsQuarantined(t *testing.T) {
	for name, c := range map[string]struct {
		victim  int
		between func(*harness)
	}{
		"nothing else happens": {7, func(*harness) {}},
		"the node leads":       {0, func(s *harness) { s.wait(70 * time.Second) }},
		"the leadership moves": {7, func(s *harness) {
			s.leader().stopped = true // Its kernel gives the leadership up when the daemon's grace ends.
			old := s.leader()
			s.wait(s.daemonGrace() + 5*time.Second)
			if s.leader() == old {
				s.t.Fatal("the leadership did not move")
			}
			old.stopped = false
			old.poke()
		}},
		"the switch stalls": {7, func(s *harness) {
			setLinks(false, s.hosts...)
			s.wait(3 * time.Second)
			setLinks(true, s.hosts...)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			var prefer []string
			if c.victim == 0 {
				prefer = []string{"n0"}
			}
			s := quarantineHarness(t, prefer...)
			victim := s.hosts[c.victim]
			for removal := 1; removal <= 3; removal++ {
				if !s.settles(s.hosts) {
					t.Fatalf("%s is kept out before removal %d", victim.name, removal)
				}
				c.between(s)
				s.wait(5 * time.Second)
				setLinks(false, victim)
				s.wait(3 * time.Second)
				setLinks(true, victim)
			}
			s.wait(time.Minute)
			if by := s.showingQuarantined(victim); len(by) != len(s.hosts)-1 || !agreed(s.except(victim)) {
				t.Errorf("G13: %s flaps, but only %v show it as quarantined", victim.name, by)
			}
		})
	}
}

// TestIndependentFlappersAreQuarantined has two nodes flap in turn. They must not excuse each other.
func TestIndependentFlappersAreQuarantined(t *testing.T) {
	s := quarantineHarness(t)
	flappers := s.hosts[6:]
	for range 3 {
		for _, h := range flappers {
			setLinks(false, h)
			s.wait(3 * time.Second)
			setLinks(true, h)
		}
		s.wait(5 * time.Second)
	}
	for _, h := range flappers {
		if !slices.Contains(s.showingQuarantined(h), "n0") {
			t.Errorf("G13: %s flaps, but the leader does not quarantine it", h.name)
		}
	}
}
