package virtual

import (
	"slices"
	"testing"
)

// TestReportsChangeTheRecord applies reports to a VM whose newest disk is number 2 in revision 5 on the host a.
func TestReportsChangeTheRecord(t *testing.T) {
	start := Record{Disk: Disk{Serial: 2, Revision: 5, Checksum: "first"}}
	disk := func(serial, revision uint32) Disk { return Disk{Serial: serial, Revision: revision, Checksum: "first"} }
	blank := func(serial uint32) DiskReport { return DiskReport{Disk: disk(serial, 0), Ran: true, Blank: true} }
	restored := func(from uint32) DiskReport { return DiskReport{Disk: disk(5, 0), Ran: true, From: from} }
	for name, c := range map[string]struct {
		host    string
		reports []DiskReport
		want    Record
	}{
		"a disk that has not run":       {"a", []DiskReport{{Disk: disk(3, 0)}}, start},
		"an earlier revision":           {"a", []DiskReport{{Disk: disk(2, 4), Ran: true}}, start},
		"another checksum":              {"a", []DiskReport{{Disk: Disk{Serial: 2, Revision: 5, Checksum: "second"}, Ran: true}}, start},
		"a missing image":               {"a", []DiskReport{{Unusable: true}}, Record{Disk: start.Disk, Marks: MarkUnusable}},
		"a missing disk":                {"a", []DiskReport{{Missing: true}}, Record{Disk: start.Disk, Marks: MarkMissing}},
		"another host without the disk": {"b", []DiskReport{{Missing: true}}, start},
		"a disk that is put back":       {"a", []DiskReport{{Missing: true, Unusable: true}, {Disk: start.Disk}}, start},
		"a backup that is put back":     {"a", []DiskReport{{Missing: true}, {Unusable: true}}, Record{Disk: start.Disk, Marks: MarkUnusable}},
		"an equal copy":                 {"b", []DiskReport{{Disk: start.Disk, Retained: true}}, Record{Disk: start.Disk, Marks: MarkCopied}},
		"an outdated copy":              {"b", []DiskReport{{Disk: disk(2, 4), Retained: true}}, start},
		"proof of an older table":       {"b", []DiskReport{{Disk: disk(3, 0), Retained: true}}, Record{Disk: start.Disk, Lost: 3, highest: 3}},
		"two losses":                    {"a", []DiskReport{blank(3), blank(4)}, Record{Disk: disk(4, 0), Lost: 2}},
		"the interim disk restored":     {"a", []DiskReport{blank(3), blank(4), restored(3)}, Record{Disk: disk(5, 0), Lost: 2}},
		"the lost disk restored":        {"a", []DiskReport{blank(3), blank(4), restored(2)}, Record{Disk: disk(5, 0)}},
	} {
		r := start
		for i := range c.reports {
			r = r.WithReport(&c.reports[i], c.host, &Machine{Host: "a"})
		}
		if r != c.want {
			t.Errorf("after %s, the record is %+v, want %+v", name, r, c.want)
		}
	}
}

func TestLossShowsWithoutAnyReport(t *testing.T) {
	hosts := hostsOf(2, 2, 8, 64<<30)
	table := recordedTable(t, hosts)
	first := reportDisk(table, "db1", 1, false)
	table = mustApply(t, table, first).Place(slices.DeleteFunc(hosts, func(h Host) bool { return h.Name == first.Host }))
	if !table.HasLostData(table.Machine("db1")) {
		t.Error("the placement does not show the loss")
	}
	_, m := table.Machine("db1")
	table = mustApply(t, table, Command{Kind: CommandRun, Names: "db1", Host: m.Host, Version: table.Home(m.Host).Incarnation})
	if !table.HasLostData(table.Machine("db1")) {
		t.Error("the run does not show the loss")
	}
	first.Kind, first.To = CommandFound, m.Host
	if mustApply(t, table, first) != table {
		t.Error("the VM returns to a disk that it has left")
	}
}

func TestDiskIsNotMissingDuringItsRestore(t *testing.T) {
	hosts := hostsOf(2, 2, 8, 64<<30)
	table := recordedTable(t, hosts)
	report := reportDisk(table, "db1", 1, false)
	table = mustApply(t, table, report, Command{Kind: CommandRestore, Names: "db1", To: report.Host})
	report.Disk.Missing = true
	if mustApply(t, table, report) != table {
		t.Error("the disk counts as missing during the restore")
	}
	found := reportDisk(table, "db1", 1, false)
	found.Kind, found.To, found.Host = CommandFound, report.Host, "other"
	if mustApply(t, table, found) != table {
		t.Error("the VM follows its previous disk during the restore")
	}
	if r := recordNamed(mustApply(t, table, Command{Kind: CommandStart, Names: "db1"}, report), "db1"); r.Marks != MarkMissing {
		t.Errorf("after a failed restore and a start, the record is %+v", r)
	}
}

func TestOnlyHostOfDiskMarksStoppedVMAsUnusable(t *testing.T) {
	start, stopped := Record{Disk: Disk{Serial: 2}}, &Machine{Disk: "a", Stopped: true}
	for host, want := range map[string]Record{"a": {Disk: start.Disk, Marks: MarkUnusable}, "b": start} {
		if got := start.WithReport(&DiskReport{Unusable: true}, host, stopped); got != want {
			t.Errorf("after a report of %s, the record is %+v, want %+v", host, got, want)
		}
	}
}
