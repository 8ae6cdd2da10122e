package hosting

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/config"
	"rollcall/control/virtual"
	"rollcall/tests/must"
)

// tableWithDisks returns a table in which db1 has a shared disk on cn001, db2 a local one on cn002, and db3 an
// unrecorded one on cn003. The host cn004 has no VM.
func tableWithDisks(t *testing.T) (*virtual.Table, []virtual.Host) {
	var hosts []virtual.Host
	for i := range 4 {
		hosts = append(hosts, virtual.Host{Name: fmt.Sprintf("cn%03d", i+1), Incarnation: 1, CPUs: 1, Memory: 8 << 30})
	}
	spec := &virtual.Spec{Name: "db", Count: 3, Image: "/i", CPUs: 1, Memory: 1 << 30, Wait: virtual.WaitForever}
	table, err := new(virtual.Table).WithRecords(netip.Prefix{}).Give(&virtual.Command{Kind: virtual.CommandCreate, Spec: spec, Key: "key"})
	must.Do(t, err)
	table = withReport(t, table.Place(hosts), "db1", virtual.DiskReport{Disk: virtual.Disk{Serial: 1, Shared: true}})
	return withReport(t, table, "db2", virtual.DiskReport{Disk: virtual.Disk{Serial: 1}}), hosts
}

func withReport(t *testing.T, table *virtual.Table, name string, report virtual.DiskReport) *virtual.Table {
	c, m := table.Machine(name)
	report.Identity = table.RecordOf(c, m).Identity
	table, err := table.Give(&virtual.Command{Kind: virtual.CommandDisk, Names: name, Host: m.Host, Disk: &report})
	must.Do(t, err)
	return table
}

func TestMoveWithoutHostLosesNoDisk(t *testing.T) {
	running, hosts := tableWithDisks(t)
	waiting := running.Place(hosts[3:])
	for _, c := range []struct {
		table *virtual.Table
		hosts []virtual.Host
		names string
		want  []virtual.Command
		err   string
	}{
		{running, hosts, "db1", []virtual.Command{{Kind: virtual.CommandMove, Names: "db1", To: "cn004"}}, ""},
		{running, hosts[:3], "db1", nil, "no other eligible host has capacity"},
		{running, hosts, "db2", nil, "db2 cannot move"},
		{running, hosts, "db", nil, "db2 cannot move"},
		{waiting, hosts[3:], "db1", []virtual.Command{{Kind: virtual.CommandMove, Names: "db1"}}, ""},
		{waiting, hosts[3:], "db2", nil, "rollcall vc disks abandon db2"},
		{waiting, hosts[3:], "db3", nil, "rollcall vc disks abandon db3"},
	} {
		got, err := planMoves(&config.Virtual{Driver: config.DriverQEMU, Disks: "/shared"}, c.table, c.hosts, c.names)
		if (err == nil) != (c.err == "") || !strings.Contains(fmt.Sprint(err), c.err) {
			t.Errorf("moving %s gives the error %v, want %q", c.names, err, c.err)
		}
		if diff := cmp.Diff(c.want, got, cmp.Comparer(func(a, b virtual.Network) bool { return a.Addresses == b.Addresses })); diff != "" {
			t.Errorf("the orders for %s differ (-want +got):\n%s", c.names, diff)
		}
	}
}

func TestDecisionOnDiskNeedsWaitingVM(t *testing.T) {
	running, _ := tableWithDisks(t)
	for name, c := range map[string]struct {
		table           *virtual.Table
		abandon, accept bool
	}{
		"it runs":             {running, false, false},
		"its host is gone":    {running.Place(nil), true, false},
		"its disk is older":   {withReport(t, running, "db2", virtual.DiskReport{Unusable: true}), true, true},
		"its disk is missing": {withReport(t, running, "db2", virtual.DiskReport{Unusable: true, Missing: true}), true, false},
	} {
		for kind, want := range map[virtual.CommandKind]bool{virtual.CommandAbandon: c.abandon, virtual.CommandAccept: c.accept} {
			if err := checkDiskDecision(c.table, &virtual.Command{Kind: kind, Names: "db2"}); (err == nil) != want {
				t.Errorf("if %s, %s gives %v, want success: %v", name, kind, err, want)
			}
		}
	}
}
