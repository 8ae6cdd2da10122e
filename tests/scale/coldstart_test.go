package scale

import (
	"flag"
	"os"
	"regexp"
	"testing"
	"time"

	"rollcall/tests/must"
)

var (
	groups = flag.Int("groups", 5, "groups of 256 nodes in TestColdStart and TestRejoinDespiteUnreachableNodes, from 5 to 248")
	starts = flag.String("starts", "", "only the cold starts whose name matches this regular expression")
)

// TestColdStart checks G15. For every way of switching a cluster on, it must form in time, and founders and the root
// must get requests from only a few nodes of each group. If node names do not resolve, the remaining nodes may send
// requests at a limited rate.
func TestColdStart(t *testing.T) {
	must.Suite(t, "long")
	shape, limit := Shape{*groups, 256}, 30*time.Second
	if shape.Nodes() > 10_240 {
		limit = time.Minute
	}
	chosen, err := regexp.Compile(*starts)
	must.Do(t, err)
	printVerbose(StartHeader)
	for i := range ColdStarts {
		c := &ColdStarts[i]
		if !chosen.MatchString(c.Name) {
			continue
		}
		r, err := c.Run(Options{Shape: shape, Seed: *seed}, 2*limit)
		must.Do(t, err)
		printVerbose(r.Row(shape, c))
		fallback := time.Duration(0)
		if c.NoNames {
			fallback = time.Duration(shape.Nodes()) * time.Millisecond
		} else if most := 16 * shape.Groups; r.Callers > most {
			t.Errorf("%s: %d nodes asked outside their group, want at most %d", c.Name, r.Callers, most)
		}
		if r.Took < 0 || r.Took > limit+fallback {
			t.Errorf("%s: the cluster formed after %v, want at most %v (negative: never)", c.Name, r.Took, limit+fallback)
		}
	}
}

func printVerbose(text string) {
	if testing.Verbose() {
		os.Stdout.WriteString(text)
	}
}

// TestFoundersBootLast boots 1,100 nodes before the founders. By the rules of release 0.3 the waiting nodes take
// all connections of each founder, so the founders cannot reach each other.
func TestFoundersBootLast(t *testing.T) {
	o := Options{Shape: Shape{5, 220}, Seed: *seed}
	current := ColdStart{FoundersAfter: 5 * time.Second, FoundersApart: 5 * time.Second}
	released := current
	released.OldRelease = func(int) bool { return true }
	r, err := released.Run(o, 30*time.Second)
	must.Do(t, err)
	if r.Took >= 0 || r.Connections != releasedConnections {
		t.Errorf("released rules: %+v, want no cluster and %d connections", r, releasedConnections)
	}
	r, err = current.Run(o, time.Minute)
	must.Do(t, err)
	if r.Took < 0 || r.Took > 5*time.Second || r.Connections > 2*o.PerGroup {
		t.Errorf("current rules: %+v, want a cluster within 5s and at most %d connections", r, 2*o.PerGroup)
	}
}

// TestRejoinDespiteUnreachableNodes reboots a healthy node while all racks but three ask to join from behind a
// firewall. By the rules of release 0.3 the answers to those racks occupy all sending slots of the founders.
func TestRejoinDespiteUnreachableNodes(t *testing.T) {
	if took := rejoinDespiteFirewall(t, true); took >= 0 {
		t.Errorf("released rules: the node rejoined after %v, want it to stay out", took)
	}
	if took := rejoinDespiteFirewall(t, false); took < 0 || took > 2*time.Second {
		t.Errorf("current rules: the node rejoined after %v, want at most 2s (negative: never)", took)
	}
}

// rejoinDespiteFirewall returns how long the healthy node stays out of the view, or -1 if that is more than 20 s.
func rejoinDespiteFirewall(t *testing.T, released bool) time.Duration {
	t.Helper()
	w := New(Options{Shape: Shape{*groups, 256}, Seed: *seed})
	healthy, unreachable := w.hosts[:3*256], w.hosts[3*256:]
	for i := range w.hosts {
		w.hosts[i].oldRelease = released
	}
	for i := range healthy {
		healthy[i].boot()
	}
	converged := func() bool { return w.watch.converged }
	if !w.Run(time.Minute, converged) {
		t.Fatalf("the healthy racks formed no cluster: %v\n%s", w.failure, w.describe())
	}
	node := &healthy[300]
	node.crash()
	for i := range unreachable {
		h := &unreachable[i]
		h.firewalled, h.out = true, true
		h.boot()
	}
	w.Run(10*time.Second, nil)
	w.meter.start()
	w.Run(10*time.Second, nil)
	if most := 4 * len(unreachable); w.meter.outsideRequests > most {
		t.Errorf("%d unreachable nodes sent %d requests to founders and the root in 10s, want at most %d",
			len(unreachable), w.meter.outsideRequests, most)
	}
	node.boot()
	began, took := w.Now, time.Duration(-1)
	if w.Run(20*time.Second, converged) {
		took = w.Now - began
	}
	must.Do(t, w.failure)
	t.Logf("released rules %v: rejoined after %v; %d requests", released, took, w.meter.outsideRequests)
	return took
}
