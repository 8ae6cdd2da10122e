package hosting

import (
	"testing"
	"time"

	"rollcall/control/virtual"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

func TestStorageCommands(t *testing.T) {
	s := newTestHosting(t)
	healthy := s.Table()
	marked, err := healthy.Give(&virtual.Command{Kind: virtual.CommandAway, Host: virtual.StorageOf("cn001")})
	must.Do(t, err)
	now, earlier := time.Now(), time.Now().Add(-time.Hour)
	hung := publish.StorageReport{Problem: "it hangs", Since: earlier}
	for _, c := range []struct {
		what    string
		table   *virtual.Table
		status  storageStatus
		started time.Time
		waits   bool
		want    string
	}{
		{"the storage works", healthy, storageStatus{received: now}, earlier, false, ""},
		{"only the images hang", healthy, storageStatus{publish.StorageReport{ImageProblem: "it hangs", Since: earlier}, now}, earlier, false, ""},
		{"the problem is new", healthy, storageStatus{publish.StorageReport{Problem: "alone", Since: now.Add(time.Minute)}, now}, earlier, true, ""},
		{"a running VM stays", healthy, storageStatus{hung, now}, earlier, false, "away "},
		{"the cluster knows", marked, storageStatus{hung, now}, earlier, false, ""},
		{"a waiting VM is given up", marked, storageStatus{hung, now}, earlier, true, "away mpi1"},
		{"the storage has recovered", marked, storageStatus{received: now}, earlier, false, "back "},
		{"the daemon has just restarted", marked, storageStatus{}, now, false, ""},
		{"rollcall-vmd was downgraded", marked, storageStatus{hung, earlier}, earlier, false, "back "},
	} {
		s.storage, s.started, s.reports = c.status, c.started, map[uint64]publish.MachineReport{1: {ID: 1, NeedsStorage: c.waits}}
		got := ""
		for _, o := range s.storageCommands(c.table) {
			_, err := c.table.Give(&o)
			must.Do(t, err)
			got += string(o.Kind) + " " + o.Names
		}
		if got != c.want {
			t.Errorf("%s: the orders are %q, want %q", c.what, got, c.want)
		}
	}
}
