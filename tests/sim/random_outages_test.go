package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/tests/lab/scenarios"
	"rollcall/tests/must"
)

// This file checks that a cluster recovers when random hosts crash, leave and return (G8).

// verbs maps the verb of an outage step to its effect on a host.
var verbs = map[string]func(*host){
	"off":   (*host).powerOff,
	"on":    (*host).powerOn,
	"leave": (*host).leaveUntilJoin,
	"join":  func(h *host) { h.command(protocol.CommandJoin, 0) },
}

// playOutage runs the steps of an outage and requires all hosts to agree soon afterward. An unaffected host must keep
// its incarnation if its group never lost its quorum.
func (s scenario) playOutage(outage scenarios.Scenario) {
	s.t.Helper()
	before := map[*host]uint64{}
	for _, h := range s.hosts {
		before[h] = h.reg.Incarnation
	}
	for _, step := range outage {
		for _, name := range step.Names {
			verbs[step.Verb](s.hostNamed(name))
		}
		s.Run(step.Pause)
	}
	s.agree(s.hosts, 12*time.Second)
	ever, _ := outage.Away()
	away := func(h *host) bool { return slices.Contains(ever, h.name) }
	for _, h := range s.hosts {
		group := s.hostsIn(h.group)
		size := len(group)
		stayed := len(slices.DeleteFunc(group, away))
		if !away(h) && 2*stayed > size && h.reg.Incarnation != before[h] {
			s.t.Fatalf("%s was not affected by the outage, but has a new incarnation", h.name)
		}
	}
}

// TestOutages takes random hosts away and brings them back in random order. All hosts must share a valid view within
// seconds, and no host may lose its membership because other hosts were away.
func TestOutages(t *testing.T) {
	must.Suite(t, "long")
	for seed := uint64(1); seed <= 20; seed++ {
		o := multiGroup(4, 4)
		o.Seed, o.Kernel = seed, true
		interval := []time.Duration{time.Millisecond, 10 * time.Millisecond, 50 * time.Millisecond}[seed%3]
		o.setTiming(interval, interval/20)
		w := boot(t, o)
		w.agree(w.hosts, time.Minute)
		w.Run(time.Duration(w.rng.Int64N(int64(8 * time.Second))))
		var names []string
		for _, h := range w.hosts {
			names = append(names, h.name)
		}
		for range 4 {
			outage := scenarios.Random(w.rng, names)
			t.Logf("seed %d: %s", seed, outage)
			w.playOutage(outage)
		}
	}
}

// TestSeedsOfOutages makes hosts crash, leave and return repeatedly at random times. While some hosts are away, no view
// that contains a dead host may stay valid, and the cluster must not depend on hosts that have left. When all hosts are
// back, they must agree within seconds.
func TestSeedsOfOutages(t *testing.T) {
	must.Suite(t, "long")
	if *flagSeed != 0 {
		playOutages(t, *flagSeed)
		return
	}
	next := seeds(*flagSeconds, *flagSeeds, 40)
	for seed, ok := next(); ok; seed, ok = next() {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { playOutages(t, seed) })
	}
}

func playOutages(t *testing.T, seed uint64) {
	const soon = 20 * time.Second // The founders wait first, and then a leader waits for a node that is gone.
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("replay: go test ./tests/sim -run TestSeedsOfOutages -args -seed %d -trace", seed)
		}
	})
	r := rand.New(rand.NewPCG(seed, 0x6f757461676573))
	o := multiGroup(1+r.IntN(4), 3+r.IntN(2))
	if len(o.Groups) == 1 {
		o.Hosts, o.Groups, o.Top, o.Founders, o.Contacts = 5+r.IntN(3), nil, 0, 3, 3
	}
	o.Seed, o.Kernel, o.Multicast = seed, true, seed%2 == 0
	o.setTiming(50*time.Millisecond, time.Duration(1+r.IntN(40))*time.Millisecond)
	w := boot(t, o)
	w.agree(w.hosts, time.Minute)
	w.Run(time.Duration(r.Int64N(int64(3 * time.Second))))
	for range 3 {
		pause, leaves := time.Duration(1+r.IntN(30))*w.Interval, 0.7*r.Float64()
		for range 1 + r.IntN(3*len(w.hosts)) {
			switch h := w.hosts[r.IntN(len(w.hosts))]; {
			case !h.up || h.leaving:
				h.powerOnAndRejoin()
			case r.Float64() < leaves:
				h.leaveUntilJoin()
			default:
				h.powerOff()
			}
			w.Run(time.Duration(r.Int64N(int64(pause))))
		}
		if r.IntN(2) == 0 {
			there := slices.DeleteFunc(w.except(), func(h *host) bool { return !h.up || h.leaving })
			if !w.Until(soon, func() bool { return w.agreed(there) }) && slices.ContainsFunc(w.hosts, (*host).validViewHasDeadHost) {
				t.Fatalf("at %v: a valid view contains a dead host\n%s", w.Now, w.Describe())
			}
		}
		if r.IntN(2) == 0 {
			w.expectProgressWithoutLeavers(soon)
		}
		for _, i := range r.Perm(len(w.hosts)) {
			w.hosts[i].powerOnAndRejoin()
			w.Run(time.Duration(r.Int64N(int64(pause / 2))))
		}
		w.agree(w.hosts, soon)
	}
	if o.Top > 0 {
		w.awaitBalancedSeats()
	}
	w.Run(soon) // The outages must leave no daemon permanently busy.
	w.expectNoMessages(5 * time.Second)
}

// expectProgressWithoutLeavers powers on all hosts. If a majority of the founders has not left, all hosts that have not
// left must get a valid view in time.
func (s scenario) expectProgressWithoutLeavers(within time.Duration) {
	s.t.Helper()
	each(s.hosts, (*host).powerOn)
	leaves := func(h *host) bool { return h.leaving }
	if founders := slices.DeleteFunc(slices.Clone(s.ranked[:s.Founders]), leaves); 2*len(founders) <= s.Founders {
		return
	}
	without := func(h *host) bool { return !h.leaving && !h.hasValidView() }
	if !s.Until(within, func() bool { return !slices.ContainsFunc(s.hosts, without) }) && s.failure == nil {
		s.t.Fatalf("at %v: the hosts that did not leave have no valid view\n%s", s.Now, s.Describe())
	}
}

// validViewHasDeadHost reports whether the host has a valid view that contains a powered-off host.
func (h *host) validViewHasDeadHost() bool {
	if !h.hasValidView() {
		return false
	}
	for m := range h.daemon.view.Top.All() {
		if !h.w.hostNamed(m.Name).up {
			return true
		}
	}
	return false
}
