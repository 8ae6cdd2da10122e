package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"rollcall/control"
	"rollcall/tests/lab/scenarios"
)

// verbs are what the steps of a story do to a host.
var verbs = map[string]func(*host){
	"off":   (*host).powerOff,
	"on":    (*host).powerOn,
	"leave": func(h *host) { h.command(control.OrderLeave, 0) },
	"join":  func(h *host) { h.command(control.OrderJoin, 0) },
}

// befall has a story happen. Soon all agree, and who was not away has the same incarnation, if its group had a quorum
// all the time.
func (s stage) befall(story scenarios.Scenario) {
	s.t.Helper()
	was := map[*host]uint64{}
	for _, h := range s.hosts {
		was[h] = h.reg.Incarnation
	}
	for _, step := range story {
		for _, name := range step.Names {
			verbs[step.Verb](s.named(name))
		}
		s.Run(step.Pause)
	}
	s.agree(s.hosts, 12*time.Second)
	ever, _ := story.Away()
	away := func(h *host) bool { return slices.Contains(ever, h.name) }
	for _, h := range s.hosts {
		group := s.in(h.group)
		size := len(group)
		stayed := len(slices.DeleteFunc(group, away))
		if !away(h) && 2*stayed > size && h.reg.Incarnation != was[h] {
			s.t.Fatalf("%s was not away, and has another incarnation", h.name)
		}
	}
}

// TestOutages: whichever hosts are away and come back, in whatever order, all are in one valid view within seconds, and
// nobody lost its place because others were away.
func TestOutages(t *testing.T) {
	for seed := uint64(1); seed <= 20; seed++ {
		o := several(4, 4)
		o.Seed, o.Kernel = seed, true
		interval := []time.Duration{time.Millisecond, 10 * time.Millisecond, 50 * time.Millisecond}[seed%3]
		o.timed(interval, interval/20)
		w := set(t, o)
		each(w.hosts, (*host).powerOn)
		w.agree(w.hosts, time.Minute)
		w.Run(time.Duration(w.rng.Int64N(int64(8 * time.Second))))
		var names []string
		for _, h := range w.hosts {
			names = append(names, h.name)
		}
		for range 4 {
			story := scenarios.Random(w.rng, names)
			t.Logf("seed %d: %s", seed, story)
			w.befall(story)
		}
	}
}

// TestSeedsOfOutages: hosts go and come back again and again, at any moments. While some stay away, nobody goes on
// trusting a view that has a dead one, and who left is not needed; when all are back, they agree within seconds.
func TestSeedsOfOutages(t *testing.T) {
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
	const soon = 20 * time.Second // founders wait, and then a leader for somebody who is gone
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("replay: go test ./tests/sim -run TestSeedsOfOutages -args -seed %d -trace", seed)
		}
	})
	r := rand.New(rand.NewPCG(seed, 0x6f757461676573))
	o := several(1+r.IntN(4), 3+r.IntN(2))
	if len(o.Groups) == 1 {
		o.Hosts, o.Groups, o.Top, o.Founders, o.Contacts = 5+r.IntN(3), nil, 0, 3, 3
	}
	o.Seed, o.Kernel, o.Multicast = seed, true, seed%2 == 0
	o.timed(50*time.Millisecond, time.Duration(1+r.IntN(40))*time.Millisecond)
	w := set(t, o)
	each(w.hosts, (*host).powerOn)
	w.agree(w.hosts, time.Minute)
	w.Run(time.Duration(r.Int64N(int64(3 * time.Second))))
	for range 3 {
		pause, leaves := time.Duration(1+r.IntN(30))*w.Interval, 0.7*r.Float64()
		for range 1 + r.IntN(3*len(w.hosts)) {
			switch h := w.hosts[r.IntN(len(w.hosts))]; {
			case !h.up || h.leaves:
				h.comeBack()
			case r.Float64() < leaves:
				h.command(control.OrderLeave, 0)
			default:
				h.powerOff()
			}
			w.Run(time.Duration(r.Int64N(int64(pause))))
		}
		if r.IntN(2) == 0 {
			there := slices.DeleteFunc(w.but(), func(h *host) bool { return !h.up || h.leaves })
			if !w.Until(soon, func() bool { return w.agreed(there) }) && slices.ContainsFunc(w.hosts, (*host).trustsTheDead) {
				t.Fatalf("at %v: a view is trusted that has a dead host\n%s", w.Now, w.Describe())
			}
		}
		if r.IntN(2) == 0 {
			w.goesOnWithoutThoseWhoLeft(soon)
		}
		for _, i := range r.Perm(len(w.hosts)) {
			w.hosts[i].comeBack()
			w.Run(time.Duration(r.Int64N(int64(pause / 2))))
		}
		w.agree(w.hosts, soon)
	}
	if o.Top > 0 {
		w.spread()
	}
	w.Run(soon) // and nothing of all that keeps anybody busy for good
	w.noMessages(5 * time.Second)
}

// goesOnWithoutThoseWhoLeft gives all hosts their power back. If most founders stay, all who stay have a cluster soon.
func (s stage) goesOnWithoutThoseWhoLeft(within time.Duration) {
	s.t.Helper()
	each(s.hosts, (*host).powerOn)
	leaves := func(h *host) bool { return h.leaves }
	if founders := slices.DeleteFunc(slices.Clone(s.ranked[:s.Founders]), leaves); 2*len(founders) <= s.Founders {
		return
	}
	without := func(h *host) bool { return !h.leaves && !h.trusts() }
	if !s.Until(within, func() bool { return !slices.ContainsFunc(s.hosts, without) }) && s.failure == nil {
		s.t.Fatalf("at %v: those who stay have no cluster\n%s", s.Now, s.Describe())
	}
}

// comeBack ends a host's power cut, or its leave.
func (h *host) comeBack() {
	if h.powerOn(); h.leaves {
		h.command(control.OrderJoin, 0)
	}
}

// trustsTheDead reports whether the view that this host trusts has one that is switched off.
func (h *host) trustsTheDead() bool {
	if !h.trusts() {
		return false
	}
	for m := range h.daemon.view.Top.All() {
		if !h.w.named(m.Name).up {
			return true
		}
	}
	return false
}
