package virtual

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// adoptionOf returns the command that adopts the named VMs from their hosts.
func adoptionOf(t *testing.T, table *Table, names ...string) Command {
	var claims []Claim
	for _, name := range names {
		c, m := table.Machine(name)
		stored, err := Parse(table.Excerpt(c, m).Encode())
		if err != nil {
			t.Fatal(err)
		}
		claims = append(claims, Claim{m.DiskHost(), stored})
	}
	return *NewAdoption("head", claims)
}

func TestAdoptionRestoresVMs(t *testing.T) {
	lost := recordedTable(t, hostsOf(2, 2, 8, 64<<30))
	lost = mustApply(t, lost, reportDisk(lost, "db1", 1, false), Command{Kind: CommandStop, Names: "db2"})
	empty := new(Table).WithRecords(smallNetwork.Addresses)
	got := mustApply(t, empty, adoptionOf(t, lost, "db3", "db2"), adoptionOf(t, lost, "db1", "db3"))

	want, wantRecords, gotRecords := lost.Clusters[0], map[string]Record{}, map[string]Record{}
	want.Machines = nil
	for _, m := range lost.Clusters[0].Machines {
		want.Machines = append(want.Machines, Machine{ID: m.ID, Number: m.Number, Stopped: m.Stopped, Disk: m.Host})
		name := want.MachineName(&m)
		wantRecords[name], gotRecords[name] = recordNamed(lost, name), recordNamed(got, name)
	}
	if diff := cmp.Diff([]Cluster{want}, got.Clusters) + cmp.Diff(wantRecords, gotRecords, cmp.AllowUnexported(Record{})); diff != "" {
		t.Errorf("the adopted VMs differ (-want +got):\n%s", diff)
	}
	if _, m := mustApply(t, got, Command{Kind: CommandScale, Names: "db", Count: 4}).Machine("db4"); m.ID != 4 {
		t.Errorf("the next VM gets the ID %d", m.ID)
	}
}

func TestAdoptionRevivesNoDeletedVM(t *testing.T) {
	table := recordedTable(t, hostsOf(2, 2, 8, 64<<30))
	delayed := adoptionOf(t, table, "db1", "db2")
	table = mustApply(t, table, Command{Kind: CommandDelete, Names: "db"})
	if next, err := table.Give(&delayed); next != table || err != nil {
		t.Errorf("a deleted VM is back: %+v, %v", next, err)
	}
}

func TestAdoptionReplacesOnlyReleasedVMWithOlderDisk(t *testing.T) {
	snapshot := recordedTable(t, hostsOf(2, 2, 8, 64<<30))
	snapshot = mustApply(t, snapshot, reportDisk(snapshot, "db1", 1, false))
	lost := mustApply(t, snapshot, reportDisk(snapshot, "db1", 2, false))
	c, m := lost.Machine("db1")
	adoption := *NewAdoption("head", []Claim{{"other", lost.Excerpt(c, m)}})
	if mustApply(t, snapshot, adoption) != snapshot {
		t.Fatal("the VM is taken from a host that may run it")
	}
	stopped := mustApply(t, snapshot, Command{Kind: CommandStop, Names: "db1"})
	adopted := mustApply(t, stopped, Command{Kind: CommandRelease, Names: "db1", Host: m.Host, Version: stopped.Version}, adoption)
	_, got := adopted.Machine("db1")
	diff := cmp.Diff(Machine{ID: m.ID, Number: 1, Disk: "other"}, *got) + cmp.Diff(recordNamed(lost, "db1").Disk, recordNamed(adopted, "db1").Disk)
	if diff != "" {
		t.Errorf("the adopted VM differs (-want +got):\n%s", diff)
	}
	if stopped = mustApply(t, adopted, Command{Kind: CommandStop, Names: "db1"}); mustApply(t, stopped, adoption) != stopped {
		t.Error("a delayed duplicate undoes a later command")
	}
}

func TestAdoptionReplacesNoOtherVM(t *testing.T) {
	adoption := adoptionOf(t, recordedTable(t, hostsOf(2, 2, 8, 64<<30)), "db1")
	empty := new(Table).WithRecords(smallNetwork.Addresses)
	for name, want := range map[string]string{"db": "has that name", "web": "duplicate ID"} {
		table := mustApply(t, empty, Command{Kind: CommandCreate, Spec: spec(name, 1), Key: "another key"})
		if _, err := table.Give(&adoption); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("with a new cluster %s, the adoption gives %v, want %s", name, err, want)
		}
		if _, m := mustApply(t, table, Command{Kind: CommandDelete, Names: name}, adoption).Machine("db1"); m == nil {
			t.Errorf("db1 is not adopted after the deletion of %s", name)
		}
	}
	for _, key := range []string{"", "not base64", adoption.Key[:20]} {
		if _, err := empty.Give(&Command{Kind: CommandAdopt, Key: key}); err == nil {
			t.Errorf("the description %q is accepted", key)
		}
	}
}
