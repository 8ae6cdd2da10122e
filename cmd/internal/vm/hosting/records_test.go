package hosting

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/virtual"
	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

// withRecords is cn001 with a table in which mpi1 and mpi2 have images and records. The former runs on cn001.
func withRecords(t *testing.T) *Hosting {
	s := newTestHosting(t)
	s.Table().Clusters[0].Image = "/images/disk.qcow2"
	s.SetTable(s.Table().WithRecords(s.Config.Virtual.Addresses))
	return s
}

func (s *Hosting) give(t *testing.T, commands ...virtual.Command) {
	t.Helper()
	for _, o := range commands {
		next, err := s.Table().Give(&o)
		must.Do(t, err)
		s.SetTable(next)
	}
}

func diskReport(s *Hosting, id uint64, d publish.MachineDisk) []publish.MachineReport {
	d.Identity = recordsIn(s.Table(), &s.Config.Virtual).Find(id).Identity
	return []publish.MachineReport{{ID: id, Disk: &d}}
}

func TestGuestThatItsHostGivesUpGetsTimeToShutDown(t *testing.T) {
	s := withRecords(t)
	s.Config.Virtual.ShutdownTimeout = time.Minute
	s.give(t, virtual.Command{Kind: virtual.CommandAway, Names: "mpi1", Host: "cn001", Version: s.Table().Version, Why: virtual.NotNamed},
		virtual.Command{Kind: virtual.CommandStop, Names: "mpi2"})
	records := recordsIn(s.Table(), &s.Config.Virtual)
	if got := []uint32{records.Find(1).Shutdown, records.Find(2).Shutdown}; !slices.Equal(got, []uint32{60, 0}) {
		t.Errorf("the guests get %v seconds, want 60, and the 0 that the operator asked for", got)
	}
}

func TestLostDataShowsUntilDismissed(t *testing.T) {
	s := withRecords(t)
	report := func(d publish.MachineDisk) (events []protocol.Event) {
		reports := diskReport(s, 1, d)
		events = vmEvents(s.Table(), map[uint64]publish.MachineReport{}, map[uint64]publish.MachineReport{1: reports[0]}, time.Time{})
		s.give(t, diskCommands(s.Table(), "cn001", nil, reports)...)
		if again := diskCommands(s.Table(), "cn001", nil, reports); len(again) > 0 {
			t.Errorf("the host repeats %+v", again)
		}
		return events
	}
	if events := report(publish.MachineDisk{VirtualDisk: publish.VirtualDisk{Serial: 1}}); len(events) > 0 || s.CountLostData()["mpi"] != 0 {
		t.Errorf("the first disk counts as a loss: %+v", events)
	}
	blank := publish.MachineDisk{VirtualDisk: publish.VirtualDisk{Serial: 2}, Ran: true, Blank: true}
	if events := report(blank); len(events) != 1 || events[0].Kind != protocol.EventVMLostData || s.CountLostData()["mpi"] != 1 {
		t.Errorf("the events are %+v, and the metric is %v", events, s.CountLostData())
	}
	s.give(t, virtual.Command{Kind: virtual.CommandDismiss, Names: "mpi"})
	if events := report(blank); len(events) > 0 || len(s.LostData()) > 0 {
		t.Errorf("after the dismissal, the events are %+v and %v lost data", events, s.LostData())
	}
}

func TestCloneDoesNotTakeTheDiskOfItsOriginal(t *testing.T) {
	s := withRecords(t)
	first := publish.MachineDisk{VirtualDisk: publish.VirtualDisk{Serial: 1}}
	s.give(t, diskCommands(s.Table(), "cn001", nil, diskReport(s, 1, first))...)
	first.Retained = true
	claims := func(hosts ...string) bool {
		commands := diskCommands(s.Table(), "clone", hosts, diskReport(s, 1, first))
		return len(commands) > 0 && commands[0].Kind == virtual.CommandFound
	}
	if claims("cn001", "clone") || !claims("clone") {
		t.Error("a host must claim a disk exactly if the disk's former host name is no longer configured")
	}
	s.give(t, diskCommands(s.Table(), "cn001", nil, diskReport(s, 1, publish.MachineDisk{Unusable: true}))...)
	if claims("cn001", "clone") {
		t.Error("a clone claims the disk because the image is missing")
	}
	s.give(t, diskCommands(s.Table(), "cn001", nil, diskReport(s, 1, publish.MachineDisk{Missing: true}))...)
	if !claims("cn001", "clone") {
		t.Error("a host does not claim a disk that the host with its former name misses")
	}
}

// tapsOnly is a host on which rollcall-vmd runs, and on which the listed VMs have tap devices.
type tapsOnly []uint64

func (tapsOnly) VMDRunning() bool           { return true }
func (l tapsOnly) VMRunning(id uint64) bool { return slices.Contains(l, id) }

func TestVMWithTapIsNotReleased(t *testing.T) {
	s := withRecords(t)
	s.give(t, virtual.Command{Kind: virtual.CommandStop, Names: "mpi1"})
	for _, taps := range []tapsOnly{{1}, nil} {
		s.Local = taps
		commands := commandsFromReports("cn001", s.Table(), s.withUnreportedTaps(s.Table(), map[uint64]publish.MachineReport{}, nil))
		if len(commands)+len(taps) != 1 {
			t.Errorf("with the taps %v, the host gives the orders %+v", taps, commands)
		}
	}
}

func TestHostReportsFaultsAndStableRuns(t *testing.T) {
	s := withRecords(t)
	_, m := s.Table().Machine("mpi1")
	m.Since, m.Failed = 1, virtual.Failure{Hosts: 1, Last: "cn002"}
	for want, r := range map[virtual.CommandKind]publish.MachineReport{
		"":                    {State: publish.MachineRuns, Since: time.Now()},
		virtual.CommandStable: {State: publish.MachineRuns, Since: time.Now().Add(-time.Hour)},
		virtual.CommandFail:   {State: publish.MachineFailed, GivenUp: true, Ordered: 1},
		virtual.CommandYield:  {State: publish.MachineFailed, GivenUp: true, Ordered: 1, HostFault: true},
	} {
		if got := append(failureCommands("cn001", s.Table(), map[uint64]publish.MachineReport{1: r}), virtual.Command{})[0].Kind; got != want {
			t.Errorf("%+v leads to %q, want %q", r, got, want)
		}
	}
}

func TestViewWithoutTableEndsTheFormerTable(t *testing.T) {
	s := withRecords(t)
	if s.BeforeView(&view.ClusterView{Top: &view.Group{Virtual: 1}}); len(s.Table().Clusters) == 0 {
		t.Fatal("a view with a table has cleared the table")
	}
	s.BeforeView(&view.ClusterView{Top: &view.Group{}})
	if d, err := s.Hosted(); err != nil || d.Records == nil || len(d.Records)+len(d.Clusters) > 0 {
		t.Errorf("in a cluster without VMs, the desired state is %+v: %v", d, err)
	}
}
