package e2e

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/scenarios"
	"rollcall/tests/must"
)

var outageSeed = flag.Uint64("outages", uint64(time.Now().UnixNano()), "seed of random outages")

// TestOutages makes nodes lose power or leave, and return in various orders. The running nodes must agree on a valid
// view without an operator's help. A node that kept its power must keep its incarnation, provided that its group kept a
// quorum or is the only group.
func TestOutages(t *testing.T) {
	must.Suite(t, "stress")
	type outageCase struct {
		name  string
		parts []string // After each part, the running nodes must agree.
	}
	for _, tc := range []struct {
		groups, perGroup int
		random           int // random is the number of additional random scenarios.
		cases            []outageCase
	}{
		{1, 5, 2, []outageCase{
			{"three founders", []string{"off n[01-03]; 1s; on n[01-03]"}},
			{"one founder and all others", []string{"off n01,n04,n05; 500ms; on n05; 500ms; on n01,n04"}},
			{"all but two founders", []string{"off n03; off n04; off n05; on n04; on n03; on n05"}},
			{"join before the leave has completed", []string{"cut n01; leave n01; join n01; heal n01"}},
			{"all leave", []string{"leave n[01-05]; 2s; join n[01-05]"}},
		}},
		{1, 16, 0, []outageCase{
			// The founders write the first view to disk shortly after it is committed. If a majority of them fails
			// before that, the other nodes wait.
			{"two founders simultaneously", []string{"500ms; off n01,n02", "on n01,n02"}},
			{"two founders 3 s apart", []string{"off n02; 3s; off n03", "on n02,n03"}},
		}},
		{2, 8, 0, []outageCase{{"a host is rebooted", []string{"off n01; 2s; on n01"}}}},
		{3, 3, 1, []outageCase{
			{"three founders leave", []string{"leave n01,n04,n07", "join n01,n04,n07"}},
			{"all leave", []string{"leave n[01-09]; 2s; join n[01-09]"}},
		}},
		{4, 4, 2, []outageCase{
			{"one after another", []string{"off MEMBER; 300ms; on MEMBER; 1200ms; off LEADER; 300ms; on LEADER; 1100ms; off ROOT", "on ROOT"}},
		}},
	} {
		t.Run(fmt.Sprintf("%dx%d", tc.groups, tc.perGroup), func(t *testing.T) {
			t.Parallel()
			r := startCluster(t, cluster.Options{Groups: tc.groups, PerGroup: tc.perGroup, Interval: 50 * time.Millisecond, Quarantine: manyRemovals})
			defer r.checkNoConflictingViews()
			if tc.groups > 1 {
				r.waitForSeats()
			}
			random := rand.New(rand.NewPCG(*outageSeed, uint64(r.Options().Nodes)))
			for range tc.random {
				tc.cases = append(tc.cases, outageCase{
					fmt.Sprintf("random, -outages %d", *outageSeed), []string{scenarios.Random(random, r.Names()).String()},
				})
			}
			for _, s := range tc.cases {
				began := time.Now()
				r.runOutages(s.parts...)
				t.Logf("%s: %s (%.1f s)", s.name, strings.Join(s.parts, "; all agree; "), time.Since(began).Seconds())
				if t.Failed() {
					return
				}
			}
		})
	}
}

// runOutages applies the parts of a scenario. After each part the running nodes must agree, and at the end all nodes
// must.
func (r *rig) runOutages(parts ...string) {
	r.Helper()
	before := incarnations(r.agreed(r.Names()...))
	text := strings.Join(parts, "|")
	if strings.Contains(text, "ROOT") {
		group := r.otherGroup()
		_, root := r.seats()
		text = strings.NewReplacer("ROOT", root, "LEADER", group[0], "MEMBER", group[1]).Replace(text)
	}
	var applied scenarios.Scenario
	for part := range strings.SplitSeq(text, "|") {
		steps, err := scenarios.Parse(part)
		r.must(err)
		for _, step := range steps {
			if err := r.ApplyStep(r.waitContext(), step); err != nil {
				r.Fatalf("%s: %v", text, err)
			}
		}
		applied = append(applied, steps...)
		_, still := applied.Away()
		if _, err := r.watch.Agreed(r.waitContext(), r.without(still...)...); err != nil {
			r.Fatalf("%s: %v", applied, err)
		}
	}
	after := incarnations(r.agreed(r.Names()...))
	gone, _ := applied.Away()
	for _, group := range r.Groups() {
		stayed := slices.DeleteFunc(slices.Clone(group), func(name string) bool { return slices.Contains(gone, name) })
		if r.Options().Groups > 1 && 2*len(stayed) <= len(group) {
			continue // The remaining members may have to join a new generation of the group.
		}
		for _, name := range stayed {
			if after[name] != before[name] {
				r.Errorf("%s: %s never went down, but has incarnation %s instead of %s", applied, name, after[name], before[name])
			}
		}
	}
}
