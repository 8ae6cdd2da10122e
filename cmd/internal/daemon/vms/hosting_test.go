package vms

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
	"rollcall/control"
	"rollcall/control/virtual"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// hostingSource is cn001, where mpi1 runs; mpi2 runs on cn002.
func hostingSource(t *testing.T) *Hosting {
	t.Helper()
	b, _, _ := snapshottest.OneGroup()
	s := &Hosting{Survey: &survey.Survey{State: b}, Hands: &fakeHands{attended: true}, fenced: func() bool { return true }}
	v, _ := providing(t)
	v.Hosts = []string{"cn001", "cn002"}
	s.Config.Virtual = *v
	o := create(v, "mpi", 2)
	o.Key = "secret"
	in := s.Installed().Cluster.Top
	s.Know(carriedOut(t, v, in, &virtual.Table{}, o))
	return s
}

// TestHosted: a host is told what to run, and under which right.
func TestHosted(t *testing.T) {
	s := hostingSource(t)
	d, err := s.Hosted()
	if err != nil || !d.Valid || d.Right == nil || d.Right.Incarnation != publish.Hex(1) || *d.Stay != *d.Right || len(d.Clusters) != 1 ||
		strings.Join(d.Clusters[0].Here, " ") != "mpi1" || len(d.Clusters[0].Machines) != 2 || d.Clusters[0].Key != "secret" {
		t.Errorf("told %+v, %v", d, err)
	}
	s.Config.Virtual.Hosts = []string{"cn001"}
	if d, err := s.Hosted(); err != nil || d.Stay == nil || d.Stay.Incarnation != publish.Hex(1) {
		t.Errorf("the only host, which may have others beside it soon, is to leave its machines open for good: %+v, %v", d, err)
	}
	s.Config.Virtual.Hosts = []string{"cn001", "cn002"}
	s.fenced = func() bool { return false }
	if d, err := s.Hosted(); err == nil {
		t.Errorf("a host whose kernel closes nothing is told to run %+v", d)
	}
	s.fenced = func() bool { return true }
	s.Install(nil)
	if d, err := s.Hosted(); err != nil || d.Valid {
		t.Errorf("a daemon that knows of no view says what should not run: %+v, %v", d, err)
	}
}

// TestDisksOn: a host keeps the disk of a machine that was stopped there, or that another one should run by now, and
// says when it runs one whose disk is elsewhere.
func TestDisksOn(t *testing.T) {
	s := hostingSource(t)
	t1 := *s.Table()
	t1.Clusters = slices.Clone(t1.Clusters)
	t1.Clusters[0].Image = "/images/disk.qcow2"
	s.Know(&t1)
	with := func(change func(m *virtual.Machine)) *virtual.Table {
		t2 := t1
		t2.Clusters = slices.Clone(t1.Clusters)
		t2.Clusters[0].Machines = slices.Clone(t1.Clusters[0].Machines)
		change(&t2.Clusters[0].Machines[0])
		s.Know(&t2)
		return &t2
	}
	kept := func() int {
		d, err := s.Hosted()
		must.Do(t, err)
		return len(d.Keep)
	}
	if n := kept(); n != 0 {
		t.Errorf("of what it runs it keeps %d disks apart", n)
	}
	with(func(m *virtual.Machine) { m.Stopped = true })
	if n := kept(); n != 1 {
		t.Errorf("of a stopped machine it keeps %d disks", n)
	}
	with(func(m *virtual.Machine) { m.Host, m.Disk = "cn002", "cn001" })
	if n := kept(); n != 1 {
		t.Errorf("before cn002 runs it, it keeps %d disks", n)
	}
	with(func(m *virtual.Machine) { m.Host = "cn002" })
	if n := kept(); n != 0 {
		t.Errorf("when cn002 runs it, it keeps %d disks", n)
	}

	moved := with(func(m *virtual.Machine) { m.Disk = "cn002" })
	right := rightOf(moved.Home("cn001"))
	runs := publish.MachineReport{ID: 1, State: publish.MachineRuns, Right: right}
	says := func(r publish.MachineReport) string {
		for _, o := range ordersOf("cn001", moved, map[uint64]publish.MachineReport{1: r}) {
			if o.Kind == virtual.OrderRun {
				return o.Names
			}
		}
		return ""
	}
	if said := says(runs); said != "mpi1" {
		t.Errorf("it says that it runs %q", said)
	}
	runs.Right = &publish.Right{Incarnation: publish.Hex(99)}
	if said := says(runs); said != "" {
		t.Errorf("by an earlier stay, it says that it runs %q", said)
	}
	runs.Right, runs.Since = right, time.Now()
	moved.Clusters[0].Machines[0].Failed = virtual.Failure{Hosts: 1, Last: "cn002", Why: "panic"}
	if said := says(runs); said != "" {
		t.Errorf("at once after cn002 gave up, it says that it runs %q", said)
	}
}

// TestVirtual gathers what several hosts say of their machines.
func TestVirtual(t *testing.T) {
	s := hostingSource(t)
	holds := func(name string, epoch uint64) *publish.Verdict {
		return &publish.Verdict{Instance: 1, Epoch: epoch, Hash: publish.Hex(epoch), Valid: true, Nodes: []string{name}}
	}
	s.AskMachines = func(context.Context, string, rpc.Scope) ([]publish.MachineReport, error) {
		return []publish.MachineReport{{ID: 2, State: publish.MachineRuns, Holds: holds("mpi2", 4)}}, nil
	}
	must.Do(t, s.Report([]publish.MachineReport{{ID: 1, State: publish.MachineFailed, Why: "no bridge"}}))
	d, err := s.Virtual(t.Context())
	if err != nil || len(d.Clusters) != 1 {
		t.Fatalf("told %+v, %v", d, err)
	}
	c := d.Clusters[0]
	if m := c.Machines; m[0].State != publish.MachineFailed || m[0].Why != "no bridge" || m[1].State != publish.MachineRuns || m[1].Host != "cn002" {
		t.Errorf("its machines are %+v", m)
	}
	if len(c.Views) != 1 || c.Views[0].Epoch != 4 || strings.Join(c.Views[0].Nodes, " ") != "mpi2" || len(c.Silent) != 0 {
		t.Errorf("they hold %+v, silent are %v", c.Views, c.Silent)
	}
}

// TestTakenByHosts: no machine gets an address that a host of the view has.
func TestTakenByHosts(t *testing.T) {
	s := hostingSource(t)
	s.AskBridge = func(_ context.Context, daemon string) ([]netip.Addr, error) {
		return []netip.Addr{netip.MustParseAddr("10.78.0.3")}, nil
	}
	taken := s.takenByHosts(t.Context(), s.Installed().Cluster.Top)
	o := create(&s.Config.Virtual, "test", 1)
	o.Taken = taken
	must.Do(t, possible(&s.Config.Virtual, true, s.Table(), s.Installed().Cluster.Top, o))
	o.Network = NetworkOf(&s.Config.Virtual)
	next, err := s.Table().Give(o)
	must.Do(t, err)
	if m := tellMachines(next.Cluster("test"), s.Config.Virtual.Addresses, nil)[0]; m.Address != "10.78.0.4/29" {
		t.Errorf("hosts have %v, and a machine %s", taken, m.Address)
	}
}

// TestMachinesBeforeTheFirstLook: a daemon that knows of no group yet still tells of its own machines.
func TestMachinesBeforeTheFirstLook(t *testing.T) {
	s := hostingSource(t)
	s.SetHost(nil)
	must.Do(t, s.Report([]publish.MachineReport{{ID: 1, State: publish.MachineFailed}}))
	if told := s.Machines(t.Context(), rpc.OfGroup); len(told) != 1 || told[0].ID != 1 {
		t.Errorf("told %+v", told)
	}
}

// TestSilence: a machine that runs and whose daemon does not answer says why, as far as its console knows.
func TestSilence(t *testing.T) {
	for want, r := range map[string]publish.MachineReport{
		"":                                      {Why: "mpi1 login:", Holds: &publish.Verdict{Epoch: 4}},
		"its own rollcalld does not answer yet": {},
		"its own rollcalld does not answer yet; its console says:\nNo bootable device.": {Why: "No bootable device."},
	} {
		if got := silence(&r); got != want {
			t.Errorf("%+v: %q, want %q", r, got, want)
		}
	}
}

// TestVirtualOutside: a node that is out of the view says that others may know better, and takes no order.
func TestVirtualOutside(t *testing.T) {
	s := hostingSource(t)
	s.AskMachines = func(context.Context, string, rpc.Scope) ([]publish.MachineReport, error) { return nil, nil }
	if d, err := s.Virtual(t.Context()); err != nil || d.Outdated {
		t.Errorf("a member is told to be outdated: %+v, %v", d, err)
	}
	s.Host().Status.Group.Role = "left"
	s.Now = func() control.Time { return control.MaxTime }
	if d, err := s.Virtual(t.Context()); err != nil || !d.Outdated {
		t.Errorf("told %+v, %v", d, err)
	}
	if err := s.Provide(t.Context(), publish.VirtualOrder{Kind: "stop", Names: "mpi"}); err == nil || !strings.Contains(err.Error(), "has left") {
		t.Errorf("an order there: %v", err)
	}
}

// TestAmiss: of each machine that should run and does not one node tells, and says why.
func TestAmiss(t *testing.T) {
	s := hostingSource(t) // cn001, which leads
	report := func(r publish.MachineReport) {
		t.Helper()
		must.Do(t, s.Report([]publish.MachineReport{r}))
	}
	expect := func(when string, want ...string) {
		t.Helper()
		if got := s.Amiss(); !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", when, got, want)
		}
	}
	expect("before its host says anything")
	report(publish.MachineReport{ID: 1, State: publish.MachineRuns})
	expect("when all run")
	report(publish.MachineReport{ID: 1, State: publish.MachinePaused})
	expect("when somebody paused one")
	report(publish.MachineReport{ID: 1, State: publish.MachinePaused, Why: "no room for its disk"})
	expect("when one stands still", "mpi1: no room for its disk")

	table := *s.Table()
	table.Clusters = slices.Clone(table.Clusters)
	table.Clusters[0].Machines = slices.Clone(table.Clusters[0].Machines)
	table.Clusters[0].Machines[0].Stopped = true
	table.Clusters[0].Machines[1].Host = ""
	s.Know(&table)
	expect("when one is stopped by order, and one has no host", "mpi2: no host that may run it has room")
	s.Installed().Cluster.Leader = "cn002"
	expect("when another node leads")
}

// fakeHands are beside a daemon without machines.
type fakeHands struct {
	attended bool
	runs     map[uint64]bool
}

func (h *fakeHands) Attended() bool { return h.attended }

func (h *fakeHands) Runs(id uint64) bool { return h.runs[id] }

// askedHands counts how often it was looked whether rollcall-vmd is there.
type askedHands struct {
	fakeHands
	asked atomic.Int32
}

func (h *askedHands) Attended() bool {
	h.asked.Add(1)
	return h.fakeHands.Attended()
}

// TestAttendsOnceThereAreClusters: until there are virtual clusters, nothing is looked after.
func TestAttendsOnceThereAreClusters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := hostingSource(t)
		hands, table := &askedHands{fakeHands: fakeHands{attended: true}}, s.Table()
		s.Hands = hands
		s.agreed.table.Store(nil)
		go s.Attend(t.Context())
		time.Sleep(time.Hour)
		if n := hands.asked.Load(); n != 0 {
			t.Errorf("it looked %d times with nothing to look after", n)
		}
		s.Know(table)
		time.Sleep(10*attendEvery + attendEvery/2)
		if n := hands.asked.Load(); n != 10 {
			t.Errorf("it looked %d times in ten turns", n)
		}
	})
}

// TestAbleOrders: a host says what it can not run, and hands over nothing that runs, nor before it has ended.
func TestAbleOrders(t *testing.T) {
	s := hostingSource(t)
	free := s.Table()
	stopped, err := free.Give(&virtual.Order{Kind: virtual.OrderStop, Names: "mpi"})
	must.Do(t, err)
	away, err := free.Give(&virtual.Order{Kind: virtual.OrderAway, Host: "cn001"})
	must.Do(t, err)
	for _, c := range []struct {
		what               string
		table              *virtual.Table
		named, there, runs bool
		want               string
	}{
		{"all is well", free, true, true, true, ""},
		{"rollcall-vmd is gone, the machine is not", free, true, false, true, "away "},
		{"both are gone", free, true, false, false, "away mpi1"},
		{"that is known", away, true, false, true, ""},
		{"a machine came before that was known", away, true, false, false, "away mpi1"},
		{"rollcall-vmd is back", away, true, true, true, "back "},
		{"it is no host any more", free, false, true, true, "away mpi1"},
		{"likewise, without rollcall-vmd", free, false, false, true, ""},
		{"a stopped machine still runs", stopped, true, false, true, "away "},
		{"it has ended", stopped, true, false, false, "release mpi1 away "},
		{"rollcall-vmd says when it has", stopped, true, true, false, ""},
	} {
		var said []string
		for _, o := range ableOrders(c.table, "cn001", c.named, c.there, &fakeHands{c.there, map[uint64]bool{1: c.runs}}) {
			said = append(said, fmt.Sprint(o.Kind, " ", o.Names))
		}
		if got := strings.Join(said, " "); got != c.want {
			t.Errorf("%s: it says %q, want %q", c.what, got, c.want)
		}
	}
}

// TestFaresUnattended: how a machine fares is what is there, not what rollcall-vmd said before it went; of a host whose
// daemon does not answer nothing is known.
func TestFaresUnattended(t *testing.T) {
	s := hostingSource(t)
	h := &fakeHands{attended: true}
	s.Hands = h
	s.AskMachines = func(context.Context, string, rpc.Scope) ([]publish.MachineReport, error) {
		return nil, errors.New("it is down")
	}
	state := func(machine int) string {
		d, err := s.Virtual(t.Context())
		must.Do(t, err)
		m := d.Clusters[0].Machines[machine]
		return string(m.State) + ": " + m.Why
	}
	if got := state(1); !strings.HasPrefix(got, "unknown: the rollcalld of cn002") {
		t.Errorf("on a host that is silent: %q", got)
	}
	if got := state(0); got != "waits: " {
		t.Errorf("before it is started: %q", got)
	}
	must.Do(t, s.Report([]publish.MachineReport{{ID: 1, State: publish.MachineRuns}}))
	h.attended = false
	if got := state(0); got != "waits: rollcall-vmd does not run on cn001" {
		t.Errorf("it ended with rollcall-vmd: %q", got)
	}
	h.runs = map[uint64]bool{1: true}
	if got := state(0); !strings.HasPrefix(got, "runs") {
		t.Errorf("it runs without rollcall-vmd: %q", got)
	}
	s.reports = nil // the daemon was restarted, too
	if got := state(0); !strings.HasPrefix(got, "runs") {
		t.Errorf("it runs, and nobody told this daemon: %q", got)
	}
}

// TestBefell: events tell when a machine is started, and why anew, and when it fails; of one that fails again and again
// only the first times and the last.
func TestBefell(t *testing.T) {
	s := hostingSource(t)
	began := time.Now()
	before := map[uint64]publish.MachineReport(nil)
	for _, c := range []struct {
		now  publish.MachineReport
		want string
	}{
		{publish.MachineReport{State: publish.MachineRuns, Starts: 1, Since: began.Add(-time.Hour)}, ""}, // that was told
		{publish.MachineReport{State: publish.MachinePaused, Starts: 1}, ""},
		{publish.MachineReport{State: publish.MachineRuns, Starts: 1}, ""},
		{publish.MachineReport{State: publish.MachineFailed, Starts: 1, Why: "its last words: a\nKernel panic"}, "machine_failed mpi1 Kernel panic"},
		{publish.MachineReport{State: publish.MachineFailed, Starts: 1, Why: "likewise"}, ""},
		{publish.MachineReport{State: publish.MachineRuns, Starts: 2, Anew: "a\nKernel panic"}, "machine_started mpi1 Kernel panic"},
		{publish.MachineReport{State: publish.MachineFailed, Starts: 2, Why: "again"}, "machine_failed mpi1 again"},
		{publish.MachineReport{State: publish.MachineRuns, Starts: 3}, ""},
		{publish.MachineReport{State: publish.MachineFailed, Starts: 3}, ""},
		{publish.MachineReport{State: publish.MachineFailed, Starts: 8, GivenUp: true, Why: "no more"}, "machine_failed mpi1 no more"},
	} {
		c.now.ID = 1
		now := map[uint64]publish.MachineReport{1: c.now}
		said := ""
		for _, e := range befell(s.Table(), before, now, began) {
			said += fmt.Sprint(e.Kind, " ", strings.Join(e.Nodes, ","), " ", e.Why)
		}
		if said != c.want {
			t.Errorf("%+v: %q, want %q", c.now, said, c.want)
		}
		before = now
	}
	first := map[uint64]publish.MachineReport{1: {ID: 1, State: publish.MachineRuns, Starts: 1, Since: began.Add(time.Second)}}
	if e := befell(s.Table(), nil, first, began); len(e) != 1 {
		t.Errorf("a machine that was started with this daemon: %+v", e)
	}
}

// TestWhyElsewhere: a machine's new host knows why it is that.
func TestWhyElsewhere(t *testing.T) {
	s := hostingSource(t)
	table, in := *s.Table(), s.Installed().Cluster.Top
	m := table.Clusters[0].Machines[0]
	why := func() string { return whyElsewhere(&table, in, &m) }
	if got := why(); got != "" {
		t.Errorf("the first host: %q", got)
	}
	m.Disk = "cn009"
	if got := why(); !strings.HasPrefix(got, "cn009, which ran it, was gone") {
		t.Errorf("its host is not in the view: %q", got)
	}
	m.Disk = "cn002"
	if got := why(); got != "cn002 ran it before" {
		t.Errorf("it was moved by order: %q", got)
	}
	table.Away = []string{"cn002"}
	if got := why(); !strings.Contains(got, "rollcall-vmd did not run there") {
		t.Errorf("without rollcall-vmd: %q", got)
	}
	m.Failed.Last, m.Failed.Why = "cn002", "no bridge"
	if got := why(); got != "cn002 gave up: no bridge" {
		t.Errorf("after it gave up: %q", got)
	}
}

// TestConsole leads to the host of a machine, and ends when that is another one: of a host that died nobody hears.
func TestConsole(t *testing.T) {
	s := hostingSource(t)
	here, there := net.Pipe()
	defer there.Close()
	s.AskConsole = func(_ context.Context, _, machine string) (io.ReadWriteCloser, error) {
		if machine != "mpi2" {
			return nil, errors.New("another machine")
		}
		return here, nil
	}
	s.Config.Socket = t.TempDir() + "/rollcall.sock"
	for machine, why := range map[string]string{"mpi1": "rollcall-vmd does not run on cn001", "mpi3": "no such", "mpi": "mpi1"} {
		if _, err := s.Console(t.Context(), machine); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("%s: %v, want %s", machine, err, why)
		}
	}
	c, err := s.Console(t.Context(), "mpi2")
	if err != nil {
		t.Fatal(err)
	}
	s.Raise() // something else has changed
	go io.WriteString(there, "login:")
	b := make([]byte, 6)
	if _, err := io.ReadFull(c, b); err != nil || string(b) != "login:" {
		t.Fatalf("the machine says %q, %v", b, err)
	}
	moved := *s.Table()
	moved.Clusters = slices.Clone(moved.Clusters)
	moved.Clusters[0].Machines = []virtual.Machine{{ID: 1, Number: 1, Host: "cn001"}, {ID: 2, Number: 2, Host: "cn001"}}
	s.Know(&moved)
	s.Raise()
	if _, err := c.Read(b); err == nil {
		t.Error("the console goes on when the machine runs elsewhere")
	}
}
