package softirqd

import (
	"maps"
	"os"
	"path/filepath"
	"testing"

	"rollcall/cmd/internal/schedule"
	"rollcall/cmd/internal/schedule/cpuset"
	"rollcall/tests/must"
)

func TestNeeded(t *testing.T) {
	for release, want := range map[string]bool{
		"5.14.0-427.el9.x86_64": true, "6.1.0-59-cloud-amd64": true, "6.4.16": true,
		"6.5.0-14-generic": false, "6.12.121+deb12-cloud-amd64": false, "7.0.0-rc1": false, "unheard of": false,
	} {
		if got := Needed(release); got != want {
			t.Errorf("%s: %v, want %v", release, got, want)
		}
	}
}

// TestKernelThread checks that a process cannot pass as a kernel thread by choosing its name, even with parentheses.
func TestKernelThread(t *testing.T) {
	for stat, want := range map[string]string{
		"15 (ksoftirqd/0) S 2 0 0 0 -1":             "ksoftirqd/0",
		"915 (ksoftirqd/0) S 914 0 0 0 -1":          "",
		"915 (ksoftirqd/0) S 2 ) R 914 0 0 0 -1":    "",
		"16 (napi/eth0-8193) S 2 0 0 0 -1 69238848": "napi/eth0-8193",
		"": "", "15 (ksoftirqd/0": "", "15 (ksoftirqd/0)": "",
	} {
		if got := kernelThread(stat); got != want {
			t.Errorf("%q: %q, want %q", stat, got, want)
		}
	}
}

// TestRestoreUndoesRaise checks that Restore brings back the original policies, even after a second Raise.
func TestRestoreUndoesRaise(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root to raise priorities")
	}
	before, err := policies()
	if err != nil {
		t.Skip("this host hides its kernel threads: ", err)
	}
	record := filepath.Join(t.TempDir(), "run", "ksoftirqd.json")
	t.Cleanup(func() { Restore(record) })
	if done, err := Restore(record); done || err != nil {
		t.Errorf("restored without a record: %v, %v", done, err)
	}
	var first cpuset.Set
	first.Add(0)
	must.Do(t, Raise(record, first))
	if now, err := policies(); now[Prefix+"0"] != before[Prefix+"0"] || err != nil {
		t.Errorf("the thread of a spared CPU has changed: %v, %v", now, err)
	}
	for range 2 { // The second call stands for a second daemon.
		must.Do(t, Raise(record, cpuset.Set{}))
		if lowest, err := Lowest(Prefix); lowest != Priority || err != nil {
			t.Errorf("the lowest has priority %d, %v", lowest, err)
		}
	}
	if done, err := Restore(record); !done || err != nil {
		t.Errorf("not restored: %v, %v", done, err)
	}
	if after, err := policies(); !maps.Equal(before, after) || err != nil {
		t.Errorf("%v before, %v after, %v", before, after, err)
	}
	must.Do(t, os.WriteFile(record, []byte("{"), 0o644))
	if err := Raise(record, cpuset.Set{}); err == nil {
		t.Error("Raise succeeded although the record is unreadable")
	}
}

func policies() (map[string]schedule.Policy, error) {
	all := map[string]schedule.Policy{}
	return all, forEachThread(Prefix, func(name string, thread int) (err error) {
		all[name], err = schedule.PolicyOf(thread)
		return err
	})
}
