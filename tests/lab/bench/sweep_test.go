package bench

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/cost"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

func TestQuantile(t *testing.T) {
	var s sample
	for i := 30; i > 0; i-- {
		s = append(s, time.Duration(i))
	}
	for _, tc := range []struct {
		q    float64
		want time.Duration
	}{{0.5, 15}, {0.9, 27}, {1, 30}, {0, 1}} {
		if got := s.quantile(tc.q); got != tc.want {
			t.Errorf("quantile(%v) = %d, want %d", tc.q, got, tc.want)
		}
	}
	if got := sample(nil).quantile(0.5); got != 0 {
		t.Errorf("the median of an empty sample is %v, want 0", got)
	}
	if got := (sample{7}).quantile(0.9); got != 7 {
		t.Errorf("the quantile of a single value is %v, want 7", got)
	}
}

func TestReportListsOutliers(t *testing.T) {
	r := &result{
		options: cluster.Options{Nodes: 4, Interval: 5 * time.Millisecond, Rounds: 5},
		trials:  []trial{{victim: "n04", removal: exampleRemoval(), stall: 14 * time.Millisecond}},
		floor:   sample{200 * time.Microsecond}, stalls: sample{time.Millisecond},
		daemons: overhead{start: []cost.Usage{{CPU: 300 * time.Millisecond}}, idle: []cost.Usage{{CPU: time.Millisecond, Switches: 9}}},
		peer: &peerResult{
			program: "other", agreed: time.Second, detected: sample{600 * time.Millisecond},
			overhead: overhead{start: []cost.Usage{{}, {}}, idle: []cost.Usage{
				{CPU: 20 * time.Millisecond, Switches: 600}, {CPU: 10 * time.Millisecond, Switches: 500},
			}},
		},
	}
	var b bytes.Buffer
	must.Do(t, r.print(&b))
	for _, want := range []string{
		"4 nodes, interval 5ms, 5 rounds, 1 crashes",
		"rollcalld  300.00 ms / 300.00 ms    1.00 ms / 1.00 ms                    9 / 9",
		"other      0.00 ms / 0.00 ms  10.00 ms / 20.00 ms                500 / 600",
		"other: converged after 1000.00 ms; crash to first removal 600.00 ms at p50, 600.00 ms at most",
		"last node updated within 37.00 ms at p90: NO", "twice the floor at p50: yes",
		"outlier: crash 1 (n04): last node updated after 52.00 ms; longest host stall 14.00 ms",
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no %q in\n%s", want, &b)
		}
	}
}

func exampleRemoval() *cluster.Removal {
	r := &cluster.Removal{
		Fault: 1_000_000,
		Record: publish.EventDocument{
			Instance: 1, From: 3, To: 4, Hash: "00000000000000aa", Ballot: "0.1.0", Leader: "n01", Removed: []string{"n04"},
			Why: "5 rounds unanswered", RoundsUsed: 1, LastEvidenceNS: 4_000_000, VerdictNS: 52_000_000, CommitNS: 52_250_000,
		},
		Installs: []cluster.Install{{Node: "n01", At: 52_300_000}, {Node: "n02", At: 53_000_000}},
	}
	r.Epoch = r.Record
	return r
}
