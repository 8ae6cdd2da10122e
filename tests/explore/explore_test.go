package explore

import (
	"flag"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/tests/must"
)

// These are the maximum numbers of walks with the default seed.
const (
	fixedWalks         = 20000
	fixedWalksOfGroups = 300
)

var (
	flagSeed    = flag.Uint64("seed", 1, "first seed of the walks; if 0, a fresh seed is drawn")
	flagSeconds = flag.Float64("seconds", 10, "time limit for the walks, in seconds")
)

// TestSearch runs all exhaustive searches.
func TestSearch(t *testing.T) {
	must.Suite(t, "long")
	for _, q := range Searches() {
		t.Run(q.Opening, func(t *testing.T) {
			t.Parallel()
			began := time.Now()
			r := q.Run()
			t.Logf("%v: depth %d (exhausted: %v), %d states, %d events, %v",
				&q, r.Depth, r.Exhausted, r.States, r.Events, time.Since(began).Round(time.Millisecond))
			if r.Violation != nil {
				t.Fatal(r.Trace)
			}
			if r.Exhausted != q.Exhausted {
				t.Errorf("state space exhausted: %v, want %v", r.Exhausted, q.Exhausted)
			}
		})
	}
}

// TestWalks takes random walks from the openings of a single group.
func TestWalks(t *testing.T) {
	must.Suite(t, "long")
	walk(t, Openings(), fixedWalks, "walks")
}

// TestWalksOfGroups takes random walks from the openings with several groups.
func TestWalksOfGroups(t *testing.T) {
	must.Suite(t, "long")
	walk(t, OpeningsOfGroups(), fixedWalksOfGroups, "group-walks")
}

func walk(t *testing.T, openings []*Opening, fixed uint64, check string) {
	t.Parallel()
	from, most := *flagSeed, uint64(1<<40)
	switch from {
	case 0:
		from = rand.Uint64() >> 20
	case 1:
		most = fixed // A fixed count makes the test independent of the computer's speed.
	}
	tried, r := Walks(openings, from, most, time.Duration(*flagSeconds*float64(time.Second)), "", nil)
	t.Logf("%d walks from seed %d: %d events, %d views decided", tried, from, r.Events, r.Views)
	if r.Violation != nil {
		t.Fatalf("seed %d: %v\nreplay: go run ./tests/mutants/oracle -check %s -from %d -seeds 1 -trace",
			from+tried-1, r.Violation, check, from+tried-1)
	}
}

// TestWalksMakeProgress checks that walks from each opening decide some views, because otherwise they would test
// nothing.
func TestWalksMakeProgress(t *testing.T) {
	must.Suite(t, "long")
	t.Parallel()
	for _, o := range append(Openings(), OpeningsOfGroups()...) {
		_, r := Walks([]*Opening{o}, 1, 40, time.Hour, "", nil)
		t.Logf("%s: %d views decided in 40 walks", o.Name, r.Views)
		if r.Views < 5 {
			t.Errorf("%s: only %d views were decided in 40 walks, want at least 5", o.Name, r.Views)
		}
	}
}

// TestClonesAreIndependent checks that events in a clone do not affect the original, and that the same events lead to
// equal worlds.
func TestClonesAreIndependent(t *testing.T) {
	must.Suite(t, "long")
	t.Parallel()
	for _, o := range append(Openings(), OpeningsOfGroups()...) {
		w := o.World()
		before := w.Digest()
		for seed := range uint64(20) {
			a, b := w.Clone(), w.Clone()
			a.walk(rand.New(rand.NewPCG(seed, 2)), 200)
			half := a.Clone()
			b.walk(rand.New(rand.NewPCG(seed, 2)), 200)
			if a.Digest() != b.Digest() {
				t.Fatalf("%s, seed %d: the same events led to different worlds", o.Name, seed)
			}
			before := a.Digest()
			half.walk(rand.New(rand.NewPCG(seed, 3)), 200)
			for _, h := range a.hosts {
				h.sum = 0
			}
			if a.Digest() != before {
				t.Fatalf("%s, seed %d: a clone changed the original", o.Name, seed)
			}
		}
		for _, h := range w.hosts {
			h.sum = 0
		}
		if w.Digest() != before {
			t.Fatalf("%s: the walks changed the opening", o.Name)
		}
	}
}

// TestDigestCoversHostState checks that each relevant part of a host's state affects its digest.
func TestDigestCoversHostState(t *testing.T) {
	w := Named("3 nodes, idle").World().Clone()
	before := w.hosts[0].Digest()
	for what, change := range map[string]func(h *host){
		"promise":    func(h *host) { h.reg(0).Promised++ },
		"accepted":   func(h *host) { h.reg(0).Accepted.Seq++ },
		"last reply": func(h *host) { h.levels[0].members[1].ReplyAt++ },
		"vote":       func(h *host) { h.levels[0].asking.Votes.Set(5) },
		"wake":       func(h *host) { h.wakes[0]++ },
		"record":     func(h *host) { h.record.Epoch++ },
		"lease":      func(h *host) { h.reg(0).LeaseUntil++ },
		"node": func(h *host) {
			h.daemon.Step(h.clock, protocol.HostInput{
				Registers: &[rules.Places]rules.Register{*h.reg(0)}, Tallies: new([rules.Levels]*rules.Tally), Command: protocol.CommandLeave,
			})
		},
	} {
		c := w.Clone()
		h := c.own(0)
		h.daemon = h.daemons.Copy(h.daemon)
		change(h)
		if h.Digest() == before {
			t.Errorf("changing the %s did not change the digest", what)
		}
	}
}

// TestSearchMatchesDirectExecution checks that the worlds which a search composes from cached host states equal those
// that result from applying the same events to one world.
func TestSearchMatchesDirectExecution(t *testing.T) {
	must.Suite(t, "long")
	t.Parallel()
	verify := func(o *Opening, l Limits, seed uint64) {
		if err := Verify(o.World(), l, rand.New(rand.NewPCG(seed, 4)), 25); err != nil {
			t.Fatalf("%s, seed %d, %v", o.Name, seed, err)
		}
	}
	for _, o := range Openings() {
		for seed := range uint64(5) {
			verify(o, []Limits{allEvents(), lazyDaemons()}[seed%2], seed)
		}
	}
	for _, o := range OpeningsOfGroups() {
		for seed := range uint64(2) {
			verify(o, allEvents(), seed)
		}
	}
}

// TestMemoryRulesMatchControl checks that every type and field that the rules in snapshot.go name still exists.
func TestMemoryRulesMatchControl(t *testing.T) {
	for _, name := range plain.Unmatched() {
		t.Errorf("no type or field is named %s", name)
	}
	for _, s := range []*shape{singleGroup, multiGroup} {
		for _, name := range s.rules.Unmatched() {
			if slices.Contains(s.copied.Unmatched(), name) {
				t.Errorf("no type or field is named %s", name)
			}
		}
	}
}
