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
)

var outageSeed = flag.Uint64("outages", uint64(time.Now().UnixNano()), "seed of random outages")

// TestOutages: whichever hosts lose their power or leave by order, and in whatever order they come back, those that are
// there agree on one valid view without an order by anybody, and who kept its power keeps its incarnation, as long as
// its group has a quorum or is the only one.
func TestOutages(t *testing.T) {
	type story struct {
		name  string
		parts []string // after each those agree that are there
	}
	for _, tc := range []struct {
		groups, perGroup int
		random           int // stories more
		stories          []story
	}{
		{1, 5, 2, []story{
			{"three founders", []string{"off n[01-03]; 1s; on n[01-03]"}},
			{"one founder and all others", []string{"off n01,n04,n05; 500ms; on n05; 500ms; on n01,n04"}},
			{"all but two founders", []string{"off n03; off n04; off n05; on n04; on n03; on n05"}},
			{"a join before the leave is through", []string{"cut n01; leave n01; join n01; heal n01"}},
			{"all leave", []string{"leave n[01-05]; 2s; join n[01-05]"}},
		}},
		{1, 16, 0, []story{
			// The founders write the first view down a moment after it stands. If most of them are lost before, the rest waits.
			{"two founders at once", []string{"500ms; off n01,n02", "on n01,n02"}},
			{"two founders 3 s apart", []string{"off n02; 3s; off n03", "on n02,n03"}},
		}},
		{2, 8, 0, []story{{"a host is rebooted", []string{"off n01; 2s; on n01"}}}},
		{3, 3, 1, []story{
			{"three founders leave", []string{"leave n01,n04,n07", "join n01,n04,n07"}},
			{"all leave", []string{"leave n[01-09]; 2s; join n[01-09]"}},
		}},
		{4, 4, 2, []story{
			{"one after another", []string{"off MEMBER; 300ms; on MEMBER; 1200ms; off LEADER; 300ms; on LEADER; 1100ms; off ROOT", "on ROOT"}},
		}},
	} {
		t.Run(fmt.Sprintf("%dx%d", tc.groups, tc.perGroup), func(t *testing.T) {
			t.Parallel()
			r := stand(t, cluster.Options{Groups: tc.groups, PerGroup: tc.perGroup, Interval: 50 * time.Millisecond, Quarantine: manyRemovals})
			defer r.epochs()
			if tc.groups > 1 {
				r.seated()
			}
			random := rand.New(rand.NewPCG(*outageSeed, uint64(r.Options().Nodes)))
			for range tc.random {
				tc.stories = append(tc.stories, story{fmt.Sprintf("by chance, -outages %d", *outageSeed), []string{scenarios.Random(random, r.Names()).String()}})
			}
			for _, s := range tc.stories {
				began := time.Now()
				r.liveThrough(s.parts...)
				t.Logf("%s: %s (%.1f s)", s.name, strings.Join(s.parts, "; all agree; "), time.Since(began).Seconds())
				if t.Failed() {
					return
				}
			}
		})
	}
}

// liveThrough has a story happen. After each part those agree that are there, at the end all.
func (r *rig) liveThrough(parts ...string) {
	r.Helper()
	before := incarnations(r.agreed(r.Names()...))
	text := strings.Join(parts, "|")
	if strings.Contains(text, "ROOT") {
		group := r.away()
		_, root := r.seats()
		text = strings.NewReplacer("ROOT", root, "LEADER", group[0], "MEMBER", group[1]).Replace(text)
	}
	var told scenarios.Scenario
	for part := range strings.SplitSeq(text, "|") {
		story, err := scenarios.Parse(part)
		r.must(err)
		for _, step := range story {
			if err := r.ApplyStep(r.bounded(), step); err != nil {
				r.Fatalf("%s: %v", text, err)
			}
		}
		told = append(told, story...)
		_, still := told.Away()
		if _, err := r.watch.Agreed(r.bounded(), r.without(still...)...); err != nil {
			r.Fatalf("%s: %v", told, err)
		}
	}
	after := incarnations(r.agreed(r.Names()...))
	gone, _ := told.Away()
	for _, group := range r.Groups() {
		stayed := slices.DeleteFunc(slices.Clone(group), func(name string) bool { return slices.Contains(gone, name) })
		if r.Options().Groups > 1 && 2*len(stayed) <= len(group) {
			continue // whoever is left may have to ask a new generation to be let in
		}
		for _, name := range stayed {
			if after[name] != before[name] {
				r.Errorf("%s: %s was never away, and is %s after %s", told, name, after[name], before[name])
			}
		}
	}
}
