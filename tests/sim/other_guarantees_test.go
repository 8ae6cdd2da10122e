package sim

import (
	"testing"
	"time"

	"rollcall/control"
	"rollcall/control/rules"
)

// TestStaggeredCrashesTakeOneView crashes two hosts less than an interval apart, at every phase of a round (G6, G7).
func TestStaggeredCrashesTakeOneView(t *testing.T) {
	for _, order := range []string{"two members", "leader first", "leader last"} {
		for i := range 32 {
			o := defaults(uint64(i))
			o.Hosts, o.Kernel, o.Disk = 7, true, 50*time.Millisecond
			s := startGroupWith(t, o)
			s.Run(time.Duration(i%8) * s.Interval / 8)
			others := s.except(s.leader())
			a, b := others[i%6], others[(i+1)%6]
			switch order {
			case "leader first":
				a = s.leader()
			case "leader last":
				b = s.leader()
			}
			removals, gap := s.removals(), time.Duration(1+i/8)*s.Interval/5
			a.powerOff()
			s.Run(gap)
			b.powerOff()
			s.agree(s.except(a, b), 10*time.Second)
			s.checkRemovalViews(removals(), 2, order != "two members")
			if v := s.takeViolation(); v != nil {
				t.Errorf("%s, seed %d, %v apart: %v", order, i, gap, v)
			}
		}
	}
}

// TestForeignFramesAndPingsChangeNothing precedes requests of random runs with a ping, and with frames of every kind
// from another cluster (G10, G14).
func TestForeignFramesAndPingsChangeNothing(t *testing.T) {
	for seed := range uint64(4) {
		o, requests := drawVotes(seed), 0
		o.beforeRequest = func(h *host, f *control.Frame) {
			if requests++; requests%7 != 0 {
				return
			}
			k := h.kernel
			registers, tally, relays, wakes := *h.registers(), *k.Tallies[f.Level], *k.Relays[f.Level], k.Wakes
			for kind := range control.Kind(9) {
				foreign := *f
				foreign.Kind, foreign.Cluster, foreign.Instance = kind, f.Cluster+1, f.Instance+uint32(requests%2)
				if _, got := k.Serve(h.Clock(), &foreign); got.Reply || got.PassOn {
					t.Fatalf("G10: %s answers a foreign frame of kind %d", h.name, kind)
				}
			}
			ping := rules.NewPing(f.Cluster, f.Key, f.Ballot+1, f.Round+1)
			if _, got := k.Serve(h.Clock(), &ping); !got.Reply {
				t.Fatalf("G14: %s does not answer a ping", h.name)
			}
			if registers != *h.registers() || tally != *k.Tallies[f.Level] || relays != *k.Relays[f.Level] || wakes != k.Wakes {
				t.Fatalf("the state of %s has changed", h.name)
			}
		}
		if r := Run(o, nil); r.Violation != nil || requests == 0 {
			t.Errorf("seed %d, %d requests: %v", seed, requests, r.Violation)
		}
	}
}

// TestFewNodesOfAGroupAskOutside counts the nodes of a large group that send requests to other groups (G15).
func TestFewNodesOfAGroupAskOutside(t *testing.T) {
	faults := map[string]func(s scenario, group []*host){
		"all daemons restart": func(s scenario, group []*host) {
			each(group, (*host).killDaemon)
			each(group, (*host).startDaemon)
		},
		"the lowest ranks stay off": func(s scenario, group []*host) {
			each(group, (*host).powerOff)
			s.Run(3 * time.Second)
			each(group[8:], (*host).powerOn)
		},
		"the uplink stalls": func(s scenario, group []*host) {
			s.partition(group...)
			s.Run(5 * time.Second)
			s.partition()
		},
	}
	for name, fault := range faults {
		o := multiGroup(4, 3)
		o.Hosts, o.Sizes, o.Kernel, o.Relays = 73, []int{3, 3, 3, 64}, true, true
		s := startCluster(t, o)
		callers := map[*host]bool{}
		for _, m := range s.messagesDuring(func() { fault(s, s.hostsIn(3)); s.Run(15 * time.Second) }) {
			if k := m.Message.Kind; m.by.group == 3 && s.hostOf(m.To).group != 3 && (k == control.MessageJoin || k == control.MessageWant) {
				callers[m.by] = true
			}
		}
		if t.Logf("%s: %d callers", name, len(callers)); len(callers) > 16 {
			t.Errorf("%s: %d of 64 nodes asked outside their group", name, len(callers))
		}
	}
}
