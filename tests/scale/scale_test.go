package scale

import (
	"flag"
	"math"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"rollcall/control/rules"
	"rollcall/tests/must"
)

var (
	nodes             = flag.String("nodes", "1950", "comma-separated cluster sizes for the table: 1000, 1950, 2000, 9408, 10240 or 63488")
	eachHeartbeat     = flag.Bool("each", false, "simulate every heartbeat of idle groups instead of computing them")
	faultPattern      = flag.String("faults", "", "run only the faults whose name matches this regular expression")
	heartbeatInterval = flag.Duration("interval", 0, "heartbeat interval; if 0, that of the profile safe")
	seed              = flag.Uint64("seed", 1, "seed of the run")
)

// TestTable prints the table of faults for each size, and checks the bounds that must hold for all sizes.
func TestTable(t *testing.T) {
	must.Suite(t, "long")
	row := func(string) {}
	if testing.Verbose() {
		row = func(line string) { os.Stdout.WriteString(line) }
	}
	chosen, err := regexp.Compile(*faultPattern)
	if err != nil {
		t.Fatal(err)
	}
	matched := slices.DeleteFunc(slices.Clone(Faults), func(f Fault) bool { return !chosen.MatchString(f.Name) })
	row(Header)
	for n := range strings.SplitSeq(*nodes, ",") {
		known := false
		for _, s := range Shapes {
			if strconv.Itoa(s.Nodes()) != n {
				continue
			}
			known = true
			o := Options{Shape: s, Seed: *seed, EveryHeartbeat: *eachHeartbeat, Interval: *heartbeatInterval}
			table, err := Measure(o, matched, row)
			if err != nil {
				t.Fatalf("%s nodes: %v", n, err)
			}
			t.Log(table.Cost())
			table.checkBounds(t)
			if comparison := table.Comparison(); comparison != "" {
				row("\n" + comparison + "\n" + Header)
			}
			if testing.Verbose() && s.Nodes() <= maxNodesWithVMs {
				row("\n" + VMFailoverHeader)
				if _, err := MeasureVMFailover(Options{Shape: s, Seed: *seed, Interval: *heartbeatInterval, VMsPerHost: 8}, row); err != nil {
					t.Fatalf("%s nodes with VMs: %v", n, err)
				}
				row("\n" + Header)
			}
		}
		if !known {
			t.Errorf("unsupported cluster size %q: see Shapes", n)
		}
	}
}

// checkBounds checks the bounds that must hold for a cluster of any size.
func (t *Table) checkBounds(tt *testing.T) {
	tt.Helper()
	for i := range t.Faults {
		r := &t.Faults[i]
		if r.Partial {
			// Each affected node is removed at most once, and affected leaders also transfer the leadership.
			if most := r.Affected + r.Affected/4 + 2; r.Views > most {
				tt.Errorf("%d nodes, %s: %d views for %d nodes, want at most %d", t.Nodes(), r.Fault, r.Views, r.Affected, most)
			}
		} else if r.Took < 0 {
			tt.Errorf("%d nodes, %s: the view did not reach all nodes in time", t.Nodes(), r.Fault)
		} else if most := t.timeLimit(r); r.Took > most {
			tt.Errorf("%d nodes, %s: the view reached all nodes after %v, want at most %v", t.Nodes(), r.Fault, r.Took, most)
		}
		if r.HealthyRemoved > 0 {
			tt.Errorf("%d nodes, %s: %d healthy nodes were missing from a view", t.Nodes(), r.Fault, r.HealthyRemoved)
		}
	}
	// The busiest node leads at both levels, and exchanges two frames per round with each member of each level.
	most := 2 * float64(t.PerGroup+t.Groups+9) * float64(time.Second) / float64(t.Interval)
	if rest := float64(t.Idle.Largest.messages) / t.Idle.Window.Seconds(); rest > most {
		tt.Errorf("%d nodes: the busiest idle node sends and receives %.0f messages per second, want at most %.0f", t.Nodes(), rest, most)
	}
	if m, _ := t.Rate(&t.Idle); m > 2.2*float64(time.Second)/float64(t.Interval) {
		tt.Errorf("%d nodes: the average idle node sends %.1f messages per second", t.Nodes(), m)
	}
}

// timeLimit returns the longest allowed time from a fault until the last node publishes the new view. It depends on the
// timing options, but not on the number of nodes.
//
// The fault must be detected at level 1 if it affects a leader, and otherwise at level 0. With the k of that level, the
// limit allows 2k rounds: k for a member to be silent, and k more, because a removal may wait for half of k while other
// members are in doubt, and because a leader that receives nothing keeps sending heartbeats for k rounds. It adds one
// interval for the timing of the fault within a round and one for the vote. It also adds one interval per level,
// because a change that arrives within an interval after a view waits for the next view.
func (t *Table) timeLimit(r *Result) time.Duration {
	level := uint8(0)
	if r.Led[0]+r.Led[1] > 0 {
		level = 1
	}
	return time.Duration(2*rules.RoundsAt(level, rounds)+4) * t.Interval
}

// small returns the faults whose outcome does not depend on chance in a small cluster.
func small() []Fault { return Faults[:5] }

// TestCostsDoNotGrowWithGroups checks that costs and delays stay the same with four times the groups. It compares the
// worst of several runs.
func TestCostsDoNotGrowWithGroups(t *testing.T) {
	must.Suite(t, "long")
	few, many := Shape{8, 25}, Shape{32, 25}
	base, w := worst(t, Options{Shape: few}), worst(t, Options{Shape: many})
	if w.steps > 1.25*base.steps {
		t.Errorf("steps per daemon during the start: %d nodes take %.1f, %d nodes take %.1f", few.Nodes(), base.steps, many.Nodes(), w.steps)
	}
	if w.messages > 1.1*base.messages || w.bytes > 1.1*base.bytes {
		t.Errorf("idle traffic per node and second: %d nodes send %.2f messages and %.0f bytes, %d nodes send %.2f and %.0f",
			few.Nodes(), base.messages, base.bytes, many.Nodes(), w.messages, w.bytes)
	}
	for i, took := range w.took {
		// The heartbeats of different groups are not synchronized, so detection may vary by an interval.
		if took > base.took[i]+2*w.interval {
			t.Errorf("%s: the view reached all nodes after %v with %d nodes, but after %v with %d nodes",
				small()[i].Name, base.took[i], few.Nodes(), took, many.Nodes())
		}
	}
}

// worstCase holds the worst results of several runs of one cluster.
type worstCase struct {
	messages, bytes float64 // messages and bytes are per node and second, while idle.
	steps           float64 // steps is the number of steps per node during the start.
	interval        time.Duration
	took            []time.Duration
}

func worst(t *testing.T, o Options) (w worstCase) {
	t.Helper()
	w.took = make([]time.Duration, len(small()))
	for run := range uint64(3) {
		o.Seed = *seed + run
		table := measure(t, o, small())
		m, b := table.Rate(&table.Idle)
		w.steps = max(w.steps, float64(table.Start.Steps)/float64(o.Nodes()))
		w.messages, w.bytes, w.interval = max(w.messages, m), max(w.bytes, b), table.Interval
		for i := range table.Faults {
			w.took[i] = max(w.took[i], table.Faults[i].Took)
		}
	}
	return w
}

func measure(t *testing.T, o Options, faults []Fault) *Table {
	t.Helper()
	table, err := Measure(o, faults, func(string) {})
	if err != nil {
		t.Fatal(err)
	}
	table.checkBounds(t)
	return table
}

// TestIdleModelMatchesSimulation checks that computing the heartbeats of idle groups gives the same results as
// simulating them. Traffic may differ slightly, because a removal is reported both by a heartbeat reply and by a
// message. If both arrive at the same instant, their order determines which node asks for details.
func TestIdleModelMatchesSimulation(t *testing.T) {
	for _, s := range []Shape{{8, 16}, {9, 8}} {
		model, err := Measure(Options{Shape: s, Seed: *seed}, Faults, func(string) {})
		if err != nil {
			t.Fatal(err)
		}
		heartbeats, err := Measure(Options{Shape: s, Seed: *seed, EveryHeartbeat: true}, Faults, func(string) {})
		if err != nil {
			t.Fatal(err)
		}
		all := func(t *Table) []Result { return append([]Result{t.Start, t.Idle}, t.Faults...) }
		for i, m := range all(model) {
			b := all(heartbeats)[i]
			same := m
			same.Cost, same.Steps, same.All, same.Largest = b.Cost, b.Steps, b.All, b.Largest
			if same != b || !m.All.near(b.All) || !m.Largest.near(b.Largest) {
				t.Errorf("%d nodes, %s:\ncomputed:  %+v\nsimulated: %+v", s.Nodes(), m.Fault, m, b)
			}
		}
		if model.Idle.Steps >= heartbeats.Idle.Steps {
			t.Errorf("%d idle nodes: %d steps with computed heartbeats, want fewer than the %d with simulated ones",
				s.Nodes(), model.Idle.Steps, heartbeats.Idle.Steps)
		}
	}
}

// near reports whether two loads differ by at most 2%.
func (l load) near(o load) bool {
	near := func(a, b float64) bool { return math.Abs(a-b) <= max(a, b)/50 }
	return near(float64(l.messages), float64(o.messages)) && near(float64(l.bytes), float64(o.bytes))
}

// maxNodesWithVMs is the largest cluster for which the table includes eight VMs per host. The table of virtual clusters
// holds about 40,000 VMs.
const maxNodesWithVMs = 2000

// TestVMsFailOverQuickly checks that the VMs of a crashed host, or of a whole rack, get new hosts about as fast as the
// crash is detected.
func TestVMsFailOverQuickly(t *testing.T) {
	took, err := MeasureVMFailover(Options{Shape: Shape{6, 10}, Seed: *seed, VMsPerHost: 8}, func(line string) { t.Log(line) })
	if err != nil {
		t.Fatal(err)
	}
	for i, d := range took {
		if most := 2 * time.Second; d > most {
			t.Errorf("fault %d: all VMs have a new host after %v, want at most %v", i, d, most)
		}
	}
}

// TestLossyLeadersRemoveNoHealthyNode makes the root and a third of the group leaders lose most of the frames that they
// send. Each must conclude that its own link is faulty and transfer the leadership. Only these leaders may be removed.
func TestLossyLeadersRemoveNoHealthyNode(t *testing.T) {
	must.Suite(t, "long")
	lossy := Fault{Name: "leaders lose 80% of what they send", Lasts: time.Minute, Partial: true, Inject: dropMostOutbound, Repair: heal,
		Select: func(w *World) (affected []*host) {
			root := w.root()
			for i := range w.hosts {
				if h := &w.hosts[i]; h.leads(0) && (h == root || i%36 < 12) {
					affected = append(affected, h)
				}
			}
			return affected
		}}
	failedOnce := []uint64{39, 41, 42, 47, 50, 53, 54, 58, 59, 63, 111, 169, 219, 336, 442}
	for _, seed := range append(failedOnce, 1, 2, 3) {
		w := New(Options{Shape: Shape{12, 12}, Seed: seed})
		w.Start()
		r, _ := w.MeasureFault(&lossy)
		switch {
		case w.failure != nil:
			t.Fatalf("seed %d: %v", seed, w.failure)
		case r.Affected < 4 || r.Led[1] != 1:
			t.Errorf("invalid test setup: seed %d affects %d leaders, of which %d is the root", seed, r.Affected, r.Led[1])
		case r.HealthyRemoved > 0:
			t.Errorf("seed %d: %d healthy nodes were missing from a view", seed, r.HealthyRemoved)
		}
	}
}
