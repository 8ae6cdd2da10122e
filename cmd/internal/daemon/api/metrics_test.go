package api

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus/testutil/promlint"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/snapshot/snapshottest"
	"rollcall/cmd/internal/version"
	"rollcall/control"
	"rollcall/control/virtual"
	"rollcall/dataplane"
	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

// hostingMachines is cn001, where mpi1 runs; mpi2 runs on cn002.
func hostingMachines(t *testing.T) *Source {
	t.Helper()
	s, _, _ := newSource()
	s.Config.Virtual = config.Virtual{Hosts: []string{"cn001", "cn002"}, Addresses: netip.MustParsePrefix("10.78.0.0/29")}
	table, err := (&virtual.Table{}).Give(&virtual.Order{
		Kind: virtual.OrderCreate, Spec: &virtual.Spec{Name: "mpi", Count: 2, Kernel: "/vmlinuz", CPUs: 2, Memory: 1 << 30}, Network: virtual.Network{Addresses: s.Config.Virtual.Addresses},
	})
	must.Do(t, err)
	for i, host := range s.Config.Virtual.Hosts {
		table.Clusters[0].Machines[i].Host = host
	}
	s.Know(table)
	return s
}

func scrape(t *testing.T, s *Source) string {
	t.Helper()
	w := httptest.NewRecorder()
	metricsHandler(s).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if w.Code != http.StatusOK {
		t.Fatalf("%d: %s", w.Code, w.Body)
	}
	return w.Body.String()
}

// TestMetrics compares what a leader tells with testdata/metrics.
// go test ./cmd/internal/daemon/api -run TestMetrics -rewrite writes it as it is now.
func TestMetrics(t *testing.T) {
	s := hostingMachines(t)
	s.Daemon.(*still).is.Plane = dataplane.Description{Plane: "kernel", Transport: "udp", Rails: []dataplane.OnRail{
		{Interface: "hsn0", Attach: "native"}, {Interface: "eth1", Attach: "tc"},
	}}
	s.Host().Members[0].RTTNS = 150_000
	for _, passed := range []uint64{5, 7, 1} { // it was started anew
		if err := s.Report([]publish.MachineReport{{ID: 8, Frames: map[string]uint64{"passed": passed, "strange": 2}}}); err != nil {
			t.Error(err)
		}
	}
	s.Host().Status.Group.LostRails[1] = control.Of(1)
	s.Down = planned(s.Survey, "cn002")
	at := func(ms int) control.Time { return control.Time(time.Duration(ms) * time.Millisecond) }
	s.Measured.Note(&control.Event{Kind: control.EventInstalled, Missed: at(100), Verdict: at(150), Commit: at(151)})
	s.Measured.Note(&control.Event{Kind: control.EventInstalled}) // another led
	text := scrape(t, s)
	problems, err := promlint.New(strings.NewReader(text)).Lint()
	if err != nil || len(problems) > 0 {
		t.Errorf("%v, %v", problems, err)
	}
	ofProcess := regexp.MustCompile(`(?m)^(# \w+ )?process_.*\n`)
	if !ofProcess.MatchString(text) {
		t.Error("nothing is told of the process")
	}
	text = strings.Replace(ofProcess.ReplaceAllString(text, ""), version.String(), "VERSION", 1)
	datadriven.RunTest(t, "testdata/metrics", func(*testing.T, *datadriven.TestData) string { return text })
	inManual(t, text)
}

// inManual holds the manual's table to the metrics: their names, labels and what they say of themselves.
func inManual(t *testing.T, metrics string) {
	page, err := os.ReadFile("../../monitoring/README.md")
	must.Do(t, err)
	rows := map[string]bool{}
	for line := range strings.Lines(string(page)) {
		if strings.HasPrefix(line, "| `rollcall_") {
			rows[strings.TrimSpace(line)] = true
		}
	}
	for _, help := range regexp.MustCompile(`(?m)^# HELP (\w+) (.*)$`).FindAllStringSubmatch(metrics, -1) {
		name := help[1]
		series := regexp.MustCompile(`(?m)^` + name + `(?:_count)?\{(.*)\}`).FindStringSubmatch(metrics)
		var labels []string
		for _, label := range regexp.MustCompile(`(\w+)="`).FindAllStringSubmatch(series[1], -1) {
			if label[1] != "cluster" {
				labels = append(labels, "`"+label[1]+"`")
			}
		}
		row := strings.ReplaceAll(fmt.Sprintf("| `%s` | %s | %s |", name, strings.Join(labels, ", "), help[2]), "  ", " ")
		if !rows[row] {
			t.Errorf("the manual lacks\n%s", row)
		}
		delete(rows, row)
	}
	for row := range rows {
		t.Errorf("the manual tells of what is not there:\n%s", row)
	}
}

// TestMetricsOfFew: only a leader tells of its group, and a daemon that waits tells that it has no view.
func TestMetricsOfFew(t *testing.T) {
	s, _, _ := newSource()
	s.Host().Status.Group.Role = "follower"
	if text := scrape(t, s); strings.Contains(text, "\nrollcall_member") || !strings.Contains(text, `rollcall_view_members{cluster="tofu"} 3`) {
		t.Errorf("of a follower:\n%s", text)
	}
	waits := NewWaiting(s.Config, "an interface", "other", time.Now())
	if text := scrape(t, waits.Source); !strings.Contains(text, `rollcall_view_valid{cluster="tofu"} 0`) || !strings.Contains(text, `rollcall_awaiting{cluster="tofu"} 1`) {
		t.Errorf("of a daemon that waits:\n%s", text)
	}
	scrape(t, NewWaiting(&config.Config{Cluster: "a\xff", Node: "\xff\"\n"}, "a better configuration", "other", time.Now()).Source)
}

// TestRootTellsOfGroupsWithoutLeader, such as a rack that has no power, and of no other: their leaders do.
func TestRootTellsOfGroupsWithoutLeader(t *testing.T) {
	s := answering(snapshottest.TwoGroups())
	snapshottest.MakeVoter(s.State)
	s.Config.Groups = append(s.Config.Groups, config.Group{ID: 6, Name: "rack6", Nodes: []string{"en001", "en002", "en003"}})
	snapshottest.SetGone(s.State, snapshot.Departed{Identity: view.Identity{Name: "en001", Group: 6}}, snapshot.Departed{Identity: view.Identity{Name: "en002", Group: 6}})
	s.Down = planned(s.Survey, "en002")
	groups := func() string {
		return strings.Join(regexp.MustCompile(`(?m)^rollcall_members\{.*group="(\w+)",state="alive"\}`).FindAllString(scrape(t, s), -1), "\n")
	}
	if told := groups(); !strings.Contains(told, "group4") || strings.Contains(told, "rack6") || strings.Contains(told, "group5") {
		t.Errorf("the leader of a group that is not the root tells of\n%s", told)
	}
	s.Host().Status.Places[control.SeatAt(1)].Leader = "cn001"
	s.Host().Status.Group.Role = "follower"
	if told := groups(); strings.Contains(told, "group4") || !strings.Contains(told, "rack6") || strings.Contains(told, "group5") {
		t.Errorf("the root, which leads no group, tells of\n%s", told)
	}
	text := scrape(t, s)
	for _, want := range []string{
		`rollcall_members{cluster="tofu",group="rack6",state="gone"} 1`,
		`rollcall_members{cluster="tofu",group="rack6",state="planned"} 1`,
		`rollcall_members{cluster="tofu",group="rack6",state="joining"} 0`,
		`rollcall_members{cluster="tofu",group="rack6",state="absent"} 1`,
		`rollcall_member_state{cluster="tofu",node="en001",state="gone"} 1`,
		`rollcall_expected_down{cluster="tofu",group="rack6",node="en002",state="planned"} 1`,
	} {
		if !strings.Contains(text, want+"\n") {
			t.Errorf("it does not tell %s", want)
		}
	}
}

// TestMachinesAreTold by the host that is to run them, and by the root where they have none.
func TestMachinesAreTold(t *testing.T) {
	s := hostingMachines(t)
	must.Do(t, s.Report([]publish.MachineReport{{ID: 1, State: publish.MachineRuns}}))
	table := *s.Table()
	table.Clusters = slices.Clone(table.Clusters)
	c := &table.Clusters[0]
	c.Machines = append(slices.Clone(c.Machines), virtual.Machine{ID: 3, Number: 3}) // nobody has room
	s.Know(&table)
	told := func() []string {
		return regexp.MustCompile(`(?m)^rollcall_machines\{.*`).FindAllString(scrape(t, s), -1)
	}
	runs, waits := `rollcall_machines{cluster="tofu",state="runs",virtual="mpi"} 1`, `rollcall_machines{cluster="tofu",state="waits",virtual="mpi"} 1`
	if diff := cmp.Diff([]string{runs, waits}, told()); diff != "" {
		t.Errorf("by the root, -want +got:\n%s", diff)
	}
	s.Host().Status.Group.Role = "follower"
	if diff := cmp.Diff([]string{runs}, told()); diff != "" {
		t.Errorf("by another host, -want +got:\n%s", diff)
	}
}

// TestMonitoringAsksWhatExists: alert rules and dashboard name no metric that the daemon does not have.
func TestMonitoringAsksWhatExists(t *testing.T) {
	golden, err := os.ReadFile("testdata/metrics")
	must.Do(t, err)
	for _, path := range []string{"../../monitoring/alerts.yml", "../../monitoring/dashboard.json"} {
		text, err := os.ReadFile(path)
		must.Do(t, err)
		names := regexp.MustCompile(`\brollcall_\w+`).FindAllString(string(text), -1)
		if len(names) == 0 {
			t.Errorf("%s asks for nothing", path)
		}
		for _, name := range names {
			if !regexp.MustCompile(`(?m)^` + name + `[{ ]`).Match(golden) {
				t.Errorf("%s asks for %s, which does not exist", path, name)
			}
		}
	}
}
