package main

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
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

func TestContextSwitchesGrow(t *testing.T) {
	before, err := contextSwitches(os.Getpid())
	must.Do(t, err)
	done := make(chan struct{})
	go func() {
		r, w, err := os.Pipe()
		if err == nil {
			w.Write([]byte("x"))
			r.Read(make([]byte, 1))
		}
		time.Sleep(time.Millisecond)
		close(done)
	}()
	<-done
	after, err := contextSwitches(os.Getpid())
	if err != nil || after <= before {
		t.Errorf("%d, then %d, %v", before, after, err)
	}
	if _, err := contextSwitches(1 << 30); err == nil {
		t.Error("contextSwitches succeeded for a process that does not exist")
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

func TestTimeline(t *testing.T) {
	var b bytes.Buffer
	must.Do(t, printTimeline(&b, exampleRemoval(), cluster.Exchange{Rounds: 1, Beats: 2, Echoes: 2}))
	const want = `  fault                 0.00 ms  link closed, daemon halted
  first missed round    3.00 ms  sent by n01
  verdict              51.00 ms  5 rounds unanswered
  committed            51.25 ms  view 1.4 after 1.3, ballot 0.1.0
  first survivor       51.30 ms  n01
  last survivor        52.00 ms  n02, of 2 with the same hash 00000000000000aa
  rounds used                 1  2 beats with the proposal, 2 echoes with a vote: 1 round
`
	if b.String() != want {
		t.Errorf("got\n%s\nwant\n%s", &b, want)
	}
}

func TestGroupsTimeline(t *testing.T) {
	r := exampleRemoval()
	r.Record.Group, r.Record.Top = 3, false
	r.Epoch = publish.EventDocument{
		Instance: 1, Level: 1, Top: true, From: 8, To: 9, Hash: "00000000000000bb", Ballot: "0.2.249", Leader: "n09",
		Removed: []string{"n04"}, Why: "group 3 removed members", RoundsUsed: 1, VerdictNS: 52_260_000, CommitNS: 52_290_000,
	}
	var b bytes.Buffer
	must.Do(t, printGroupsTimeline(&b, r))
	const want = `  fault                     0.00 ms  link closed, daemon halted
  first missed round        3.00 ms  sent by n01
  verdict                  51.00 ms  5 rounds unanswered
  committed in the group   51.25 ms  number 4 of group 3 after 3, ballot 0.1.0
  committed at the top     51.29 ms  epoch 1.9 after 1.8, ballot 0.2.249, by n09
  first survivor           51.30 ms  n01
  last survivor            52.00 ms  n02, of 2 with the same hash 00000000000000bb
  rounds used                     1  at the top, and 1 in the group
`
	if b.String() != want {
		t.Errorf("got\n%s\nwant\n%s", &b, want)
	}
	r.Record = r.Epoch // The whole group has failed.
	b.Reset()
	must.Do(t, printGroupsTimeline(&b, r))
	if got := b.String(); strings.Contains(got, "group view") || !strings.Contains(got, "1  at the top level\n") {
		t.Errorf("got\n%s", got)
	}
}

func TestBenchNamesOutliers(t *testing.T) {
	r := &result{
		options: cluster.Options{Nodes: 4, Interval: 5 * time.Millisecond, Rounds: 5},
		trials:  []trial{{victim: "n04", removal: exampleRemoval(), stall: 14 * time.Millisecond}},
		floor:   sample{200 * time.Microsecond}, stalls: sample{time.Millisecond},
		daemons: overhead{start: []Usage{{CPU: 300 * time.Millisecond}}, idle: []Usage{{time.Millisecond, 9}}},
		peer: &peerResult{
			program: "other", agreed: time.Second, detected: sample{600 * time.Millisecond},
			overhead: overhead{start: []Usage{{}, {}}, idle: []Usage{{20 * time.Millisecond, 600}, {10 * time.Millisecond, 500}}},
		},
	}
	var b bytes.Buffer
	must.Do(t, r.print(&b))
	for _, want := range []string{
		"4 nodes, interval 5ms, 5 rounds, 1 crashes",
		"rollcalld  300.00 ms / 300.00 ms    1.00 ms / 1.00 ms                      9 / 9",
		"other      0.00 ms / 0.00 ms  10.00 ms / 20.00 ms                  500 / 600",
		"other: converged after 1000.00 ms; crash to first removal 600.00 ms at p50, 600.00 ms at most",
		"last node updated within 37.00 ms at p90: NO", "twice the floor at p50: yes",
		"outlier: crash 1 (n04): last node updated after 52.00 ms; longest host stall 14.00 ms",
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no %q in\n%s", want, &b)
		}
	}
}

func TestInvalidArgumentsFail(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("without root, every command fails with the same error")
	}
	const lab = "wronguse"
	for _, args := range []string{
		"kill", "kill n01", "status", "status -o yaml", "cut n01 --one-way up", "loss n01 101", "loss n01 some", "flip n01 0s", "flip n01 often",
		"partition", "partition n[01-03 n04", "down --all n01", "up --nodes 0", "up --groups 2", "up --groups 249 --per-group 1", "up --nodes 100000", "up --name Wrong-Use",
		"bench --interval fast", "bench --trials 0", "bench --nodes 2 --trials 1", "run --nodes 2", "run --groups 2 --per-group 4", "switches --span 1ms",
		"nosuchcommand", "hog idle", "hog busy --cpus 0", "flood n01 garbage", "flood n01", "torture --seconds 0", "torture --nodes 3",
		"torture --scenario [", "torture --interval often",
	} {
		words := strings.Fields(args)
		if words[0] != "hog" && !slices.Contains(words, "--name") { // Do not touch another lab on this host.
			words = append(words, "--name", lab)
		}
		var out bytes.Buffer
		root := command(&out)
		root.SetArgs(words)
		root.SetErr(&out)
		if err := root.ExecuteContext(t.Context()); err == nil || strings.Contains(err.Error(), "unknown flag") {
			t.Errorf("rollcall-lab %s: %v", args, err)
		}
	}
	labs, err := cluster.Labs()
	must.Do(t, err)
	if slices.Contains(labs, lab) {
		t.Errorf("lab %s was not removed", lab)
	}
}

// TestDownRemovesOneLab checks that down removes only the named lab, and that its default name is the same as that of
// up.
func TestDownRemovesOneLab(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("root is required to create network namespaces")
	}
	self, err := os.Executable()
	must.Do(t, err)
	existing := func() []string {
		labs, err := cluster.Labs()
		must.Do(t, err)
		return labs
	}
	if slices.Contains(existing(), "lab") {
		t.Skip("a lab with the default name already exists on this host")
	}
	for _, lab := range []string{"lab", "downa", "downb"} {
		c, err := cluster.Build(cluster.Options{Lab: lab, Nodes: 2, Daemon: self})
		must.Do(t, err)
		c.Close()
		defer cluster.Down(lab)
	}
	for _, step := range []struct {
		args       []string
		output     string
		gone, left string
	}{
		{[]string{"down"}, "removed lab lab\n", "lab", "downa"},
		{[]string{"down"}, "lab lab not found; existing labs: ", "lab", "downa"},
		{[]string{"down", "--name", "downa"}, "removed lab downa\n", "downa", "downb"},
	} {
		var out bytes.Buffer
		root := command(&out)
		root.SetArgs(step.args)
		if err := root.ExecuteContext(t.Context()); err != nil || !strings.HasPrefix(out.String(), step.output) {
			t.Errorf("%v: %v, said %q", step.args, err, &out)
		}
		if labs := existing(); slices.Contains(labs, step.gone) || !slices.Contains(labs, step.left) {
			t.Errorf("after %v, the labs are %v", step.args, labs)
		}
	}
}

// TestTotalCountsOnlyWork checks that CPU time grows while a process computes but not while it sleeps, and that
// sleeping causes context switches.
func TestTotalCountsOnlyWork(t *testing.T) {
	busy := func(during time.Duration, what func()) Usage {
		before, err := total(os.Getpid())
		must.Do(t, err)
		for began := time.Now(); time.Since(began) < during; {
			what()
		}
		after, err := total(os.Getpid())
		must.Do(t, err)
		return Usage{after.CPU - before.CPU, after.Switches - before.Switches}
	}
	const span = 100 * time.Millisecond
	works := busy(span, func() {})
	waits := busy(span, func() { time.Sleep(time.Millisecond) })
	if works.CPU <= waits.CPU || waits.Switches < 20 {
		t.Errorf("usage while busy %v, while sleeping %v", works, waits)
	}
	if _, err := total(1 << 30); err == nil {
		t.Error("total succeeded for a process that does not exist")
	}
}
