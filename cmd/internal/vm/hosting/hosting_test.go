package hosting

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"rollcall/cmd/internal/daemon/snapshot/snapshottest"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// newTestHosting returns the Hosting of cn001. The VM mpi1 is assigned to cn001, and mpi2 to cn002.
func newTestHosting(t *testing.T) *Hosting {
	t.Helper()
	b, _, _ := snapshottest.OneGroup()
	s := &Hosting{Survey: &survey.Survey{State: b}, Local: &fakeLocalState{vmdRunning: true}, fenced: func() bool { return true }}
	v, _ := testConfig(t)
	v.Hosts = []string{"cn001", "cn002"}
	s.Config.Virtual = *v
	o := create(v, "mpi", 2)
	o.Key = "secret"
	s.AskForgotten = func(context.Context, string) ([]publish.VirtualDescription, error) { return nil, nil }
	s.LocalDisks, s.RemoteDisks = &fakeDisks{}, fakeRemote{&fakeDisks{}}
	in := s.Installed().Cluster.Top
	s.SetTable(applyCommand(t, v, in, &virtual.Table{}, o))
	return s
}

// TestHostedListsVMsAndToken checks the desired state and the fencing token that rollcall-vmd receives.
func TestHostedListsVMsAndToken(t *testing.T) {
	s := newTestHosting(t)
	d, err := s.Hosted()
	if err != nil || !d.Valid || d.Right == nil || d.Right.Incarnation != publish.Hex(1) || *d.Stay != *d.Right || len(d.Clusters) != 1 ||
		strings.Join(d.Clusters[0].Here, " ") != "mpi1" || len(d.Clusters[0].Machines) != 2 || d.Clusters[0].Key != "secret" {
		t.Errorf("got %+v, %v", d, err)
	}
	s.Config.Virtual.Hosts = []string{"cn001"}
	if d, err := s.Hosted(); err != nil || d.Stay == nil || d.Stay.Incarnation != publish.Hex(1) {
		t.Errorf("a single host needs a fencing token too, because hosts may be added later: %+v, %v", d, err)
	}
	s.Config.Virtual.Hosts = []string{"cn001", "cn002"}
	s.fenced = func() bool { return false }
	if problem := s.VMDProblem(); !strings.Contains(problem, "require the kernel data plane") {
		t.Errorf("one of several hosts cannot fence its VMs, and reports %q", problem)
	}
	if d, err := s.Hosted(); err == nil {
		t.Errorf("a host that cannot fence its VMs received the desired state %+v", d)
	}
	s.fenced = func() bool { return true }
	s.Install(nil)
	if d, err := s.Hosted(); err != nil || d.Valid {
		t.Errorf("the desired state must not be valid without a view: %+v, %v", d, err)
	}
}

// TestDiskIsKeptUntilVMRunsElsewhere checks that a host keeps the disk of a VM that is stopped or not yet running on
// its new host, and checks when the new host reports the VM as running.
func TestDiskIsKeptUntilVMRunsElsewhere(t *testing.T) {
	s := newTestHosting(t)
	t1 := *s.Table()
	t1.Clusters = slices.Clone(t1.Clusters)
	t1.Clusters[0].Image = "/images/disk.qcow2"
	s.SetTable(&t1)
	with := func(change func(m *virtual.Machine)) *virtual.Table {
		t2 := t1
		t2.Clusters = slices.Clone(t1.Clusters)
		t2.Clusters[0].Machines = slices.Clone(t1.Clusters[0].Machines)
		change(&t2.Clusters[0].Machines[0])
		s.SetTable(&t2)
		return &t2
	}
	kept := func() int {
		d, err := s.Hosted()
		must.Do(t, err)
		return len(d.Keep)
	}
	if n := kept(); n != 0 {
		t.Errorf("a running VM: Keep lists %d disks, want 0", n)
	}
	with(func(m *virtual.Machine) { m.Stopped = true })
	if n := kept(); n != 1 {
		t.Errorf("a stopped VM: Keep lists %d disks, want 1", n)
	}
	with(func(m *virtual.Machine) { m.Host, m.Disk = "cn002", "cn001" })
	if n := kept(); n != 1 {
		t.Errorf("before cn002 runs the VM: Keep lists %d disks, want 1", n)
	}
	with(func(m *virtual.Machine) { m.Host = "cn002" })
	if n := kept(); n != 0 {
		t.Errorf("after cn002 runs the VM: Keep lists %d disks, want 0", n)
	}

	moved := with(func(m *virtual.Machine) { m.Disk = "cn002" })
	right := fencingToken(moved.Home("cn001"))
	runs := publish.MachineReport{ID: 1, State: publish.MachineRuns, Right: right}
	reportedRunning := func(r publish.MachineReport) string {
		for _, o := range commandsFromReports("cn001", moved, map[uint64]publish.MachineReport{1: r}) {
			if o.Kind == virtual.CommandRun {
				return o.Names
			}
		}
		return ""
	}
	if got := reportedRunning(runs); got != "mpi1" {
		t.Errorf("reported %q as running, want mpi1", got)
	}
	runs.Right = &publish.Right{Incarnation: publish.Hex(99)}
	if got := reportedRunning(runs); got != "" {
		t.Errorf("reported %q as running under a stale fencing token", got)
	}
	runs.Right, runs.Since = right, time.Now()
	moved.Clusters[0].Machines[0].Failed = virtual.Failure{Hosts: 1, Last: "cn002", Why: "panic"}
	if got := reportedRunning(runs); got != "" {
		t.Errorf("reported %q as running immediately after cn002 gave up", got)
	}
}

// TestVirtualMergesReportsOfHosts checks that Virtual combines the local reports with those of another host.
func TestVirtualMergesReportsOfHosts(t *testing.T) {
	s := newTestHosting(t)
	holds := func(name string, epoch uint64) *publish.Verdict {
		return &publish.Verdict{Instance: 1, Epoch: epoch, Hash: publish.Hex(epoch), Valid: true, Nodes: []string{name}}
	}
	s.AskMachines = func(context.Context, string, rpc.Scope) ([]publish.MachineReport, error) {
		return []publish.MachineReport{{ID: 2, State: publish.MachineRuns, Holds: holds("mpi2", 4)}}, nil
	}
	must.Do(t, s.Report([]publish.MachineReport{{ID: 1, State: publish.MachineFailed, Why: "no bridge"}}))
	d, err := s.Virtual(t.Context())
	if err != nil || len(d.Clusters) != 1 {
		t.Fatalf("got %+v, %v", d, err)
	}
	c := d.Clusters[0]
	if m := c.Machines; m[0].State != publish.MachineFailed || m[0].Why != "no bridge" || m[1].State != publish.MachineRuns || m[1].Host != "cn002" {
		t.Errorf("unexpected VMs: %+v", m)
	}
	if len(c.Views) != 1 || c.Views[0].Epoch != 4 || strings.Join(c.Views[0].Nodes, " ") != "mpi2" || len(c.Silent) != 0 {
		t.Errorf("unexpected views %+v or silent VMs %v", c.Views, c.Silent)
	}
}

// TestVMsAvoidHostAddresses checks that a new VM does not get the bridge address of a host in the view.
func TestVMsAvoidHostAddresses(t *testing.T) {
	s := newTestHosting(t)
	s.AskBridge = func(_ context.Context, daemon string) ([]netip.Addr, error) {
		return []netip.Addr{netip.MustParseAddr("10.78.0.3")}, nil
	}
	taken := s.hostAddresses(t.Context(), s.Installed().Cluster.Top)
	o := create(&s.Config.Virtual, "test", 1)
	o.Taken = taken
	must.Do(t, validateCommand(&s.Config.Virtual, true, s.Table(), s.Installed().Cluster.Top, o))
	o.Network = s.Config.Virtual.Network()
	next, err := s.Table().Give(o)
	must.Do(t, err)
	if m := describeVMs(new(virtual.Table), next.Cluster("test"), s.Config.Virtual.Addresses, nil)[0]; m.Address != "10.78.0.4/29" {
		t.Errorf("the hosts have %v, and the VM got %s", taken, m.Address)
	}
}

// TestMachinesWithoutGroup checks that a daemon reports its own VMs even before it knows its group.
func TestMachinesWithoutGroup(t *testing.T) {
	s := newTestHosting(t)
	s.SetHost(nil)
	must.Do(t, s.Report([]publish.MachineReport{{ID: 1, State: publish.MachineFailed}}))
	if described := s.Machines(t.Context(), rpc.ScopeGroup); len(described) != 1 || described[0].ID != 1 {
		t.Errorf("got %+v", described)
	}
}

// TestExplainSilence checks the note for a running VM whose rollcalld does not answer.
func TestExplainSilence(t *testing.T) {
	for want, r := range map[string]publish.MachineReport{
		"": {Why: "mpi1 login:", Holds: &publish.Verdict{Epoch: 4}},
		"rollcalld in the VM is not responding yet; see rollcall vc console": {Why: "No bootable device."},
	} {
		if got := explainSilence(&r); got != want {
			t.Errorf("%+v: %q, want %q", r, got, want)
		}
	}
}

// TestNodeOutsideViewIsOutdated checks that a node that has left the view marks its answer as outdated and rejects
// commands.
func TestNodeOutsideViewIsOutdated(t *testing.T) {
	s := newTestHosting(t)
	s.AskMachines = func(context.Context, string, rpc.Scope) ([]publish.MachineReport, error) { return nil, nil }
	if d, err := s.Virtual(t.Context()); err != nil || d.Outdated {
		t.Errorf("a member's answer is marked as outdated: %+v, %v", d, err)
	}
	s.Host().Status.Group.Role = "left"
	s.Now = func() rules.Time { return rules.MaxTime }
	if d, err := s.Virtual(t.Context()); err != nil || !d.Outdated {
		t.Errorf("got %+v, %v", d, err)
	}
	if err := s.Provide(t.Context(), publish.VirtualOrder{Kind: "stop", Names: "mpi"}); err == nil || !strings.Contains(err.Error(), "has left") {
		t.Errorf("command on a node that has left: %v, want a refusal", err)
	}
}

// TestProblemsAreReportedOnce checks that exactly one node reports each VM that should be running but is not.
func TestProblemsAreReportedOnce(t *testing.T) {
	s := newTestHosting(t) // cn001 is the cluster leader.
	report := func(r publish.MachineReport) {
		t.Helper()
		must.Do(t, s.Report([]publish.MachineReport{r}))
	}
	expect := func(when string, want ...string) {
		t.Helper()
		if got := s.Problems(); !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", when, got, want)
		}
	}
	expect("before the first report")
	report(publish.MachineReport{ID: 1, State: publish.MachineRuns})
	expect("all VMs are running")
	report(publish.MachineReport{ID: 1, State: publish.MachinePaused})
	expect("paused by an operator")
	report(publish.MachineReport{ID: 1, State: publish.MachinePaused, Why: "no space for its disk"})
	expect("paused by a full disk", "mpi1: no space for its disk")

	table := *s.Table()
	table.Clusters = slices.Clone(table.Clusters)
	table.Clusters[0].Machines = slices.Clone(table.Clusters[0].Machines)
	table.Clusters[0].Machines[0].Stopped = true
	table.Clusters[0].Machines[1].Host = ""
	s.SetTable(&table)
	expect("one VM is stopped and one has no host", "mpi2: no eligible host has capacity")
	s.Installed().Cluster.Leader = "cn002"
	expect("another node is the leader")
}

// fakeLocalState is a LocalState with fixed answers.
type fakeLocalState struct {
	vmdRunning bool
	runs       map[uint64]bool
}

func (h *fakeLocalState) VMDRunning() bool { return h.vmdRunning }

func (h *fakeLocalState) VMRunning(id uint64) bool { return h.runs[id] }

// countingLocalState counts the calls to VMDRunning.
type countingLocalState struct {
	fakeLocalState
	asked atomic.Int32
}

func (h *countingLocalState) VMDRunning() bool {
	h.asked.Add(1)
	return h.fakeLocalState.VMDRunning()
}

// TestHostChecksWaitForFirstCluster checks that no periodic checks run while there are no virtual clusters.
func TestHostChecksWaitForFirstCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestHosting(t)
		local, table := &countingLocalState{fakeLocalState: fakeLocalState{vmdRunning: true}}, s.Table()
		s.Local = local
		s.client.table.Store(nil)
		go s.RunHostChecks(t.Context())
		time.Sleep(time.Hour)
		if n := local.asked.Load(); n != 0 {
			t.Errorf("%d checks ran without a virtual cluster, want 0", n)
		}
		s.SetTable(table)
		time.Sleep(10*hostCheckInterval + hostCheckInterval/2)
		if n := local.asked.Load(); n != 10 {
			t.Errorf("%d checks ran in ten intervals, want 10", n)
		}
	})
}

// TestAvailabilityCommands checks which VMs an unavailable host gives up, and that it releases a VM only after the VM
// has exited.
func TestAvailabilityCommands(t *testing.T) {
	s := newTestHosting(t)
	free := s.Table()
	stopped, err := free.Give(&virtual.Command{Kind: virtual.CommandStop, Names: "mpi"})
	must.Do(t, err)
	away, err := free.Give(&virtual.Command{Kind: virtual.CommandAway, Host: "cn001"})
	must.Do(t, err)
	for _, c := range []struct {
		what               string
		table              *virtual.Table
		named, there, runs bool
		want               string
	}{
		{"available", free, true, true, true, ""},
		{"rollcall-vmd is down and the VM is running", free, true, false, true, "away "},
		{"rollcall-vmd and the VM are down", free, true, false, false, "away mpi1"},
		{"the host is already marked as away", away, true, false, true, ""},
		{"a VM was assigned before the host was marked as away", away, true, false, false, "away mpi1"},
		{"rollcall-vmd is back", away, true, true, true, "back "},
		{"the host is no longer listed", free, false, true, true, "away mpi1"},
		{"the host is no longer listed and rollcall-vmd is down", free, false, false, true, ""},
		{"a stopped VM is still running", stopped, true, false, true, "away "},
		{"a stopped VM has exited", stopped, true, false, false, "release mpi1 away "},
		{"a running rollcall-vmd reports the exit itself", stopped, true, true, false, ""},
	} {
		var kinds []string
		for _, o := range availabilityCommands(c.table, "cn001", c.named, c.there, &fakeLocalState{c.there, map[uint64]bool{1: c.runs}}) {
			kinds = append(kinds, fmt.Sprint(o.Kind, " ", o.Names))
		}
		if got := strings.Join(kinds, " "); got != c.want {
			t.Errorf("%s: got orders %q, want %q", c.what, got, c.want)
		}
	}
}

// TestStatusWithoutVMD checks that a VM's status follows its process instead of stale reports while rollcall-vmd is
// down, and that the status is unknown if the host's daemon does not answer.
func TestStatusWithoutVMD(t *testing.T) {
	s := newTestHosting(t)
	h := &fakeLocalState{vmdRunning: true}
	s.Local = h
	s.AskMachines = func(context.Context, string, rpc.Scope) ([]publish.MachineReport, error) {
		return nil, errors.New("host is down")
	}
	state := func(machine int) string {
		d, err := s.Virtual(t.Context())
		must.Do(t, err)
		m := d.Clusters[0].Machines[machine]
		return string(m.State) + ": " + m.Why
	}
	if got := state(1); !strings.HasPrefix(got, "unknown: rollcalld on cn002") {
		t.Errorf("on an unresponsive host: %q", got)
	}
	if got := state(0); got != "waits: " {
		t.Errorf("before the first start: %q", got)
	}
	must.Do(t, s.Report([]publish.MachineReport{{ID: 1, State: publish.MachineRuns}}))
	h.vmdRunning = false
	if got := state(0); got != "waits: rollcall-vmd is not running on cn001" {
		t.Errorf("after the VM and rollcall-vmd exited: %q", got)
	}
	h.runs = map[uint64]bool{1: true}
	if got := state(0); !strings.HasPrefix(got, "runs") {
		t.Errorf("running without rollcall-vmd: %q", got)
	}
	s.reports = nil // This simulates a restart of rollcalld.
	if got := state(0); !strings.HasPrefix(got, "runs") {
		t.Errorf("running without any report: %q", got)
	}
}

// TestVMEvents checks the events for starts and failures. A VM in a crash loop produces events only for its first
// starts and its final failure.
func TestVMEvents(t *testing.T) {
	s := newTestHosting(t)
	began := time.Now()
	before := map[uint64]publish.MachineReport(nil)
	for _, c := range []struct {
		now  publish.MachineReport
		want string
	}{
		// The VM started before this daemon did.
		{publish.MachineReport{State: publish.MachineRuns, Starts: 1, Since: began.Add(-time.Hour)}, ""},
		{publish.MachineReport{State: publish.MachinePaused, Starts: 1}, ""},
		{publish.MachineReport{State: publish.MachineRuns, Starts: 1}, ""},
		{publish.MachineReport{State: publish.MachineFailed, Starts: 1, Why: "last console output: a\nKernel panic"},
			"machine_failed mpi1 Kernel panic"},
		{publish.MachineReport{State: publish.MachineFailed, Starts: 1, Why: "likewise"}, ""},
		{publish.MachineReport{State: publish.MachineRuns, Starts: 2, Anew: "a\nKernel panic"}, "machine_started mpi1 Kernel panic"},
		{publish.MachineReport{State: publish.MachineFailed, Starts: 2, Why: "again"}, "machine_failed mpi1 again"},
		{publish.MachineReport{State: publish.MachineRuns, Starts: 3}, ""},
		{publish.MachineReport{State: publish.MachineFailed, Starts: 3}, ""},
		{publish.MachineReport{State: publish.MachineFailed, Starts: 8, GivenUp: true, Why: "no more"}, "machine_failed mpi1 no more"},
	} {
		c.now.ID = 1
		now := map[uint64]publish.MachineReport{1: c.now}
		got := ""
		for _, e := range vmEvents(s.Table(), before, now, began) {
			got += fmt.Sprint(e.Kind, " ", strings.Join(e.Nodes, ","), " ", e.Why)
		}
		if got != c.want {
			t.Errorf("%+v: %q, want %q", c.now, got, c.want)
		}
		before = now
	}
	first := map[uint64]publish.MachineReport{1: {ID: 1, State: publish.MachineRuns, Starts: 1, Since: began.Add(time.Second)}}
	if e := vmEvents(s.Table(), nil, first, began); len(e) != 1 {
		t.Errorf("a VM that started after this daemon produced %+v, want one event", e)
	}
}

// TestRelocationReason checks each reason for which a VM starts on a different host.
func TestRelocationReason(t *testing.T) {
	s := newTestHosting(t)
	table, in := *s.Table(), s.Installed().Cluster.Top
	m := table.Clusters[0].Machines[0]
	why := func() string { return relocationReason(&table, in, &m) }
	if got := why(); got != "" {
		t.Errorf("first start: %q", got)
	}
	m.Disk = "cn009"
	if got := why(); !strings.HasPrefix(got, "cn009, its previous host, left the view") {
		t.Errorf("previous host outside the view: %q", got)
	}
	m.Disk = "cn002"
	if got := why(); got != "cn002 was its previous host" {
		t.Errorf("moved by an operator: %q", got)
	}
	table.Away = []string{"cn002"}
	if got := why(); !strings.Contains(got, "rollcall-vmd was not running there") {
		t.Errorf("without rollcall-vmd: %q", got)
	}
	m.Failed.Last, m.Failed.Why = "cn002", "no bridge"
	if got := why(); got != "cn002 gave up: no bridge" {
		t.Errorf("after the previous host gave up: %q", got)
	}
}

// TestConsoleClosesWhenVMMoves checks that a console is forwarded to the VM's host, and is closed when the VM is
// assigned to another host.
func TestConsoleClosesWhenVMMoves(t *testing.T) {
	s := newTestHosting(t)
	here, there := net.Pipe()
	defer there.Close()
	s.AskConsole = func(_ context.Context, _, machine string) (io.ReadWriteCloser, error) {
		if machine != "mpi2" {
			return nil, errors.New("unexpected VM")
		}
		return here, nil
	}
	s.Config.Socket = t.TempDir() + "/rollcall.sock"
	for machine, why := range map[string]string{"mpi1": "rollcall-vmd is not running on cn001", "mpi3": "no such", "mpi": "mpi1"} {
		if _, err := s.Console(t.Context(), machine); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("%s: %v, want %s", machine, err, why)
		}
	}
	c, err := s.Console(t.Context(), "mpi2")
	if err != nil {
		t.Fatal(err)
	}
	s.Raise() // An unrelated change must not close the console.
	go io.WriteString(there, "login:")
	b := make([]byte, 6)
	if _, err := io.ReadFull(c, b); err != nil || string(b) != "login:" {
		t.Fatalf("read %q, %v from the console", b, err)
	}
	moved := *s.Table()
	moved.Clusters = slices.Clone(moved.Clusters)
	moved.Clusters[0].Machines = []virtual.Machine{{ID: 1, Number: 1, Host: "cn001"}, {ID: 2, Number: 2, Host: "cn001"}}
	s.SetTable(&moved)
	s.Raise()
	if _, err := c.Read(b); err == nil {
		t.Error("the console stayed open after the VM moved")
	}
}
