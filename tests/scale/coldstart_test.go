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

// TestFoundersBootLast boots 1,100 nodes before the founders. The waiting nodes must not take so many connections of
// each founder that the founders cannot reach each other.
func TestFoundersBootLast(t *testing.T) {
	o := Options{Shape: Shape{5, 220}, Seed: *seed}
	start := ColdStart{FoundersAfter: 5 * time.Second, FoundersApart: 5 * time.Second}
	r, err := start.Run(o, time.Minute)
	must.Do(t, err)
	if r.Took < 0 || r.Took > 5*time.Second || r.Connections > 2*o.PerGroup {
		t.Errorf("got %+v, want a cluster within 5s and at most %d connections", r, 2*o.PerGroup)
	}
}

// TestRejoinDespiteUnreachableNodes reboots a healthy node while all racks but three ask to join from behind a
// firewall. The answers to those racks must not delay the founders' other messages.
func TestRejoinDespiteUnreachableNodes(t *testing.T) {
	w := New(Options{Shape: Shape{*groups, 256}, Seed: *seed})
	healthy, unreachable := w.hosts[:3*256], w.hosts[3*256:]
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
	rejoined := w.Run(2*time.Second, converged)
	must.Do(t, w.failure)
	if !rejoined {
		t.Errorf("the node did not rejoin within 2s\n%s", w.describe())
	}
}
