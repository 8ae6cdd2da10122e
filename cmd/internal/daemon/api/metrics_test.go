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
	"rollcall/cmd/internal/packaging/version"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/dataplane/plane"
	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

// vmHostSource returns the API of cn001, which hosts the VM mpi1. The VM mpi2 is on cn002.
func vmHostSource(t *testing.T) *Source {
	t.Helper()
	s, _, _ := newSource()
	s.Config.Virtual = config.Virtual{Hosts: []string{"cn001", "cn002"}, Addresses: netip.MustParsePrefix("10.78.0.0/29")}
	table, err := (&virtual.Table{}).Give(&virtual.Command{
		Kind: virtual.CommandCreate, Spec: &virtual.Spec{Name: "mpi", Count: 2, Image: "/debian.qcow2", CPUs: 2, Memory: 1 << 30},
		Network: virtual.Network{Addresses: s.Config.Virtual.Addresses},
	})
	must.Do(t, err)
	for i, host := range s.Config.Virtual.Hosts {
		table.Clusters[0].Machines[i].Host = host
	}
	hostingOf(s).SetTable(table)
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

// busyLeader returns the API of a leader that has a value for every metric.
func busyLeader(t *testing.T) *Source {
	t.Helper()
	s := vmHostSource(t)
	s.Config.Interfaces = []string{"hsn0", "eth1"}
	s.Config.Seats, s.Config.Founders = config.SeatsFounders, []string{"cn001"}
	s.Config.NormallyOff = map[string]bool{"cn003": true, "cn004": true, "cn005": true, "cn006": true}
	s.Daemon.(*fakeDaemon).health.Plane = plane.Description{Plane: "kernel", Transport: "udp", Rails: []plane.OnRail{
		{Interface: "hsn0", Attach: "native"}, {Interface: "eth1", Attach: "tc"},
	}}
	s.Host().Members[0].RTTNS = 150_000
	for _, passed := range []uint64{5, 7, 1} { // The counter drops because the VM restarted.
		if err := hostingOf(s).Report([]publish.MachineReport{{ID: 8, Frames: map[string]uint64{"passed": passed, "strange": 2}}}); err != nil {
			t.Error(err)
		}
	}
	hostingOf(s).ReportStorage(publish.StorageReport{})
	s.Host().Status.Group.LostRails[1] = rules.Of(2)
	s.Maintenance = planned(s.Survey, "cn002")
	s.Instruments.ObserveFindings(s.SetFindings([]publish.Finding{
		{Code: publish.CodeLoss, Scope: publish.ScopeNode, Nodes: []string{"cn002"}, Rail: "hsn0", Loss: 0.05},
		{Code: publish.CodeCheckHung, Scope: publish.ScopeNode, Nodes: []string{"cn002"}, Check: "/lustre"},
	}, 0))
	at := func(ms int) rules.Time { return rules.Time(time.Duration(ms) * time.Millisecond) }
	s.Instruments.ObserveEvent(&protocol.Event{Kind: protocol.EventInstalled, Missed: at(100), Verdict: at(150), Commit: at(151)})
	s.Instruments.ObserveEvent(&protocol.Event{Kind: protocol.EventInstalled}) // Another node led this change.
	return s
}

// TestMetrics compares a leader's metrics with testdata/metrics. Run it with -rewrite to update the file.
func TestMetrics(t *testing.T) {
	text := scrape(t, busyLeader(t))
	problems, err := promlint.New(strings.NewReader(text)).Lint()
	if err != nil || len(problems) > 0 {
		t.Errorf("%v, %v", problems, err)
	}
	ofProcess := regexp.MustCompile(`(?m)^(# \w+ )?process_.*\n`)
	if !ofProcess.MatchString(text) {
		t.Error("the process metrics are missing")
	}
	text = strings.Replace(ofProcess.ReplaceAllString(text, ""), version.String(), "VERSION", 1)
	text = regexp.MustCompile(`(rollcall_expected_down_timestamp_seconds\{.*\}) .*`).ReplaceAllString(text, "$1 TIME")
	datadriven.RunTest(t, "testdata/metrics", func(*testing.T, *datadriven.TestData) string { return text })
}

// A follower counts no lost rail, because the fault may be its leader's.
func TestFollowerCountsNoLostRail(t *testing.T) {
	s := busyLeader(t)
	s.Host().Status.Group.Role = "follower"
	if text := scrape(t, s); !strings.Contains(text, `rollcall_rail_lost_members{cluster="tofu",interface="eth1"} 0`) {
		t.Errorf("metrics of a follower:\n%s", text)
	}
}

// Only a leader reports the nodes of its group. A daemon that is waiting to start reports that it has no valid view.
func TestMetricsOfFollowerAndWaitingDaemon(t *testing.T) {
	s, _, _ := newSource()
	s.Host().Status.Group.Role = "follower"
	if text := scrape(t, s); strings.Contains(text, "\nrollcall_member") || !strings.Contains(text, `rollcall_view_members{cluster="tofu"} 3`) {
		t.Errorf("metrics of a follower:\n%s", text)
	}
	waits := waitingFor(s.Config, "an interface")
	text := scrape(t, waits.Source)
	if !strings.Contains(text, `rollcall_view_valid{cluster="tofu"} 0`) || !strings.Contains(text, `rollcall_awaiting{cluster="tofu"} 1`) {
		t.Errorf("metrics of a waiting daemon:\n%s", text)
	}
	scrape(t, waitingFor(&config.Config{Cluster: "a\xff", Node: "\xff\"\n"}, "a valid configuration").Source)
}

// The root reports the groups that have no leader, such as a rack without power. It leaves the other groups to their
// leaders.
func TestRootReportsGroupsWithoutLeader(t *testing.T) {
	s := sourceFor(snapshottest.TwoGroups())
	snapshottest.MakeVoter(s.State)
	s.Config.Groups = append(s.Config.Groups, config.Group{ID: 6, Name: "rack6", Nodes: []string{"en001", "en002", "en003"}})
	snapshottest.SetGone(s.State, snapshot.Departed{Identity: view.Identity{Name: "en001", Group: 6}},
		snapshot.Departed{Identity: view.Identity{Name: "en002", Group: 6}})
	s.Maintenance = planned(s.Survey, "en002")
	groups := func() string {
		return strings.Join(regexp.MustCompile(`(?m)^rollcall_members\{.*group="(\w+)",state="alive"\}`).FindAllString(scrape(t, s), -1), "\n")
	}
	if reported := groups(); !strings.Contains(reported, "group4") || strings.Contains(reported, "rack6") || strings.Contains(reported, "group5") {
		t.Errorf("a group leader that is not the root reports\n%s", reported)
	}
	s.Host().Status.Places[rules.SeatAt(1)].Leader = "cn001"
	s.Host().Status.Group.Role = "follower"
	if reported := groups(); strings.Contains(reported, "group4") || !strings.Contains(reported, "rack6") || strings.Contains(reported, "group5") {
		t.Errorf("a root that leads no group reports\n%s", reported)
	}
	text := scrape(t, s)
	for _, want := range []string{
		`rollcall_members{cluster="tofu",group="rack6",state="gone"} 1`,
		`rollcall_members{cluster="tofu",group="rack6",state="planned"} 1`,
		`rollcall_members{cluster="tofu",group="rack6",state="joining"} 0`,
		`rollcall_members{cluster="tofu",group="rack6",state="absent"} 1`,
		`rollcall_member_state{cluster="tofu",node="en001",state="gone"} 1`,
		`rollcall_expected_down{cluster="tofu",group="rack6",node="en002",state="planned"} 1`,
		fmt.Sprint(`rollcall_expected_down_timestamp_seconds{cluster="tofu",node="en002"} `,
			float64(s.Maintenance.Snapshot().Down["en002"].Until.Unix())),
	} {
		if !strings.Contains(text, want+"\n") {
			t.Errorf("missing series %s", want)
		}
	}
}

// A VM is reported by its assigned host, or by the root if it has none.
func TestVMsAreReportedOnce(t *testing.T) {
	s := vmHostSource(t)
	must.Do(t, hostingOf(s).Report([]publish.MachineReport{{ID: 1, State: publish.MachineRuns}}))
	table := *hostingOf(s).Table()
	table.Clusters = slices.Clone(table.Clusters)
	c := &table.Clusters[0]
	// No host has capacity for this VM.
	c.Machines = append(slices.Clone(c.Machines), virtual.Machine{ID: 3, Number: 3})
	hostingOf(s).SetTable(&table)
	reported := func() []string {
		return regexp.MustCompile(`(?m)^rollcall_machines\{.*`).FindAllString(scrape(t, s), -1)
	}
	runs, waits := `rollcall_machines{cluster="tofu",state="runs",virtual="mpi"} 1`, `rollcall_machines{cluster="tofu",state="waits",virtual="mpi"} 1`
	if diff := cmp.Diff([]string{runs, waits}, reported()); diff != "" {
		t.Errorf("by the root, -want +got:\n%s", diff)
	}
	s.Host().Status.Group.Role = "follower"
	if diff := cmp.Diff([]string{runs}, reported()); diff != "" {
		t.Errorf("by another host, -want +got:\n%s", diff)
	}
}

// The alert rules and the dashboard use only metrics that the daemon exports.
func TestMonitoringUsesOnlyExistingMetrics(t *testing.T) {
	golden, err := os.ReadFile("testdata/metrics")
	must.Do(t, err)
	for _, path := range []string{"../../packaging/monitoring/alerts.yml", "../../packaging/monitoring/dashboard.json"} {
		text, err := os.ReadFile(path)
		must.Do(t, err)
		names := regexp.MustCompile(`\brollcall_\w+`).FindAllString(string(text), -1)
		if len(names) == 0 {
			t.Errorf("%s uses no metric", path)
		}
		for _, name := range names {
			if !regexp.MustCompile(`(?m)^` + name + `[{ ]`).Match(golden) {
				t.Errorf("%s uses %s, which does not exist", path, name)
			}
		}
	}
}

// Each alert that a faulty link can raise names the network among its causes.
func TestAlertsNameNetworkFaults(t *testing.T) {
	text, err := os.ReadFile("../../packaging/monitoring/alerts.yml")
	must.Do(t, err)
	for _, alert := range []string{"RollcallForeignFrames", "RollcallNodeCutOff", "RollcallDaemonUnreachable"} {
		description := regexp.MustCompile(`(?s)alert: ` + alert + `\n.*?description: ([^\n]*)`).FindSubmatch(text)
		if description == nil || !regexp.MustCompile(`(loses|corrupts) packets`).Match(description[1]) {
			t.Errorf("the description of %s does not name a faulty link", alert)
		}
	}
}

func TestAcknowledgedRailCountsAsNotLost(t *testing.T) {
	s := busyLeader(t)
	member := s.rails(s.Daemon.Health().Plane.Rails)[1].LostTo[0]
	for _, c := range []struct {
		node, rail   string
		acknowledged *publish.Expected
		want         string
	}{
		{member, "eth1", nil, "1"}, {member, "hsn0", &publish.Expected{}, "1"}, {"another", "eth1", &publish.Expected{}, "1"},
		{member, "eth1", &publish.Expected{}, "0"}, {s.Config.Node, "eth1", &publish.Expected{}, "0"},
	} {
		s.SetFindings([]publish.Finding{
			{Code: publish.CodeNoInterface, Scope: publish.ScopeNode, Nodes: []string{c.node}, Check: c.rail, Acknowledged: c.acknowledged},
		}, 0)
		if !strings.Contains(scrape(t, s), `rollcall_rail_lost_members{cluster="tofu",interface="eth1"} `+c.want) {
			t.Errorf("%+v: the metric has another value", c)
		}
	}
}
