package softirqd

import (
	"maps"
	"os"
	"path/filepath"
	"testing"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/host/schedule"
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

// A process cannot pass as a kernel thread by choosing its name, even with parentheses.
func TestReadThread(t *testing.T) {
	_, h := newFake(t, config.KsoftirqdAuto)
	for _, want := range []thread{
		{id: 15, name: "ksoftirqd/3", kernel: true, cpu: 3, priority: 99},
		{id: 915, name: "ksoftirqd/0", runnable: true},
		{id: 915, name: "ksoftirqd/0) S 2 "},
	} {
		h.put(want)
		if got, ok := readThread(h.proc, want.id); got != want || !ok {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	if own, ok := readThread(localProc(), os.Getpid()); !ok || own.id != os.Getpid() || own.kernel {
		t.Errorf("this process is %+v", own)
	}
}

// TestRestoreUndoesRaise checks that Restore brings back the original policies, even after a second Raise.
func TestRestoreUndoesRaise(t *testing.T) {
	must.NeedRoot(t, "needs root to raise priorities")
	before, err := policies()
	if err != nil {
		must.SkipForHost(t, "this host hides its kernel threads: %v", err)
	}
	record := filepath.Join(t.TempDir(), "run", "ksoftirqd.json")
	t.Cleanup(func() { Restore(record) })
	if done, err := Restore(record); done || err != nil {
		t.Errorf("restored without a record: %v, %v", done, err)
	}
	threads, err := kernelThreads(localProc(), Prefix)
	must.Do(t, err)
	for range 2 { // The second call stands for a second daemon.
		must.Do(t, raise(record, threads))
		if now, err := kernelThreads(localProc(), Prefix); lowest(now) != Priority || err != nil {
			t.Errorf("the lowest has priority %d, %v", lowest(now), err)
		}
	}
	if done, err := Restore(record); !done || err != nil {
		t.Errorf("not restored: %v, %v", done, err)
	}
	if after, err := policies(); !maps.Equal(before, after) || err != nil {
		t.Errorf("%v before, %v after, %v", before, after, err)
	}
	must.Do(t, os.WriteFile(record, []byte("{"), 0o644))
	if err := raise(record, threads); err == nil {
		t.Error("Raise succeeded although the record is unreadable")
	}
}

func policies() (map[string]schedule.Policy, error) {
	all := map[string]schedule.Policy{}
	threads, err := kernelThreads(localProc(), Prefix)
	for _, t := range threads {
		if all[t.name], err = schedule.PolicyOf(t.id); err != nil {
			break
		}
	}
	return all, err
}
