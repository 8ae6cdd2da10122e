package vmd

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/tests/must"
	"rollcall/view/publish"
)

// hideLock makes a host's lock invisible to the other hosts, as a file system with local locks does.
func hideLock(t *testing.T, d *sharedDisks) {
	t.Helper()
	must.Do(t, unix.FcntlFlock(d.locks.file.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_UNLCK}))
}

// restarted returns the state of a host after its rollcall-vmd has restarted.
func restarted(d *sharedDisks) *sharedDisks {
	d.locks.release()
	return &sharedDisks{dir: d.dir, local: d.local, node: d.node, others: d.others}
}

// untestedPair returns two hosts that have confirmed the storage, and have not seen each other's locks.
func untestedPair(t *testing.T) (first, second *sharedDisks) {
	mount := t.TempDir()
	first, second = confirmedPair(t, "n1", mount, "n2", mount)
	first, second = restarted(first), restarted(second)
	for _, d := range []*sharedDisks{first, second} {
		expectVerdict(t, "after a restart", d, "confirmed")
		hideLock(t, d)
	}
	return first, second
}

func TestStorageWithLocalLocksIsRefused(t *testing.T) {
	const refused = "do not reach other hosts"
	n1, n2 := untestedPair(t)
	if _, err := n1.isGuarded("db1.7", ""); !errors.Is(err, errTestingLocks) {
		t.Errorf("a start during the test gives %v", err)
	}
	for range lockChangesMin {
		_, _ = n2.verify()
		_, _ = n1.verify()
	}
	expectVerdict(t, "the other host works without a visible lock", n1, refused)
	expectVerdict(t, "the other host works without a visible lock", n2, refused)
	n1 = restarted(n1)
	expectVerdict(t, "after a restart, while the other host is silent", n1, refused)
	n2 = restarted(n2)
	expectVerdict(t, "after the mounts have been fixed", n2, "confirmed")
	expectVerdict(t, "after the mounts have been fixed", n1, "confirmed")
}

func TestHostThatExitsIsNoSignOfLocalLocks(t *testing.T) {
	n1, n2 := untestedPair(t)
	expectVerdict(t, "the first look", n1, "confirmed")
	n2.locks.writeStamp()
	n2.locks.release()
	for range 2 * lockChangesMin {
		expectVerdict(t, "the other host wrote once more and exited", n1, "confirmed")
	}
	n1.locks.began.Store(new(time.Now().Add(-lockTestTime)))
	if guarded, err := n1.isGuarded("db1.7", ""); !guarded {
		t.Errorf("the only remaining host cannot start a VM: %v", err)
	}
}

func TestWorkingLocksAllowImmediateTakeover(t *testing.T) {
	mount := t.TempDir()
	n1, n2 := confirmedPair(t, "n1", mount, "n2", mount)
	expectVerdict(t, "the next probe", n2, "confirmed")
	n1.locks.release() // The host crashes.
	for previous, want := range map[string]bool{"": true, "n1": true, "n3": false} {
		if guarded, err := n2.isGuarded("db1.7", previous); guarded != want || err != nil {
			t.Errorf("a takeover from %q is guarded: %v, %v, want %v", previous, guarded, err, want)
		}
	}
}

// TestOldCopyStopsWithoutLocks uses VMs that take no locks. The old host must stop its copy whether it looks at the
// storage before or after the new copy has started.
func TestOldCopyStopsWithoutLocks(t *testing.T) {
	for _, late := range []bool{false, true} {
		n1, n2 := untestedPair(t)
		n1.locks.release()
		n1 = &sharedDisks{dir: n1.dir, local: n1.local, node: n1.node} // The old host takes no part in the test.
		newHost := func(disks *sharedDisks) (*reconciler, *fakeDriver) {
			d := &fakeDriver{runs: map[string]*fakeVM{}}
			d.onStart = func() { must.Do(t, os.WriteFile(disks.local+"/mpi2.8/"+seedFile, nil, 0o600)) }
			rec := newTestReconciler(t, disks.local, d)
			rec.disks = disks
			return rec, d
		}
		desired := func(valid bool, previous string) *publish.HostedDocument {
			c := twoVMCluster()
			c.Image, c.Machines[1].Disk = "image", previous
			return &publish.HostedDocument{Valid: valid, Clusters: []publish.HostedCluster{*c}}
		}
		old, oldDriver := newHost(n1)
		old.reconcile(t.Context(), desired(true, ""), false)
		if old.reconcile(t.Context(), desired(false, ""), false); len(oldDriver.runs) != 1 {
			t.Fatalf("the VM does not run on a host that has merely lost its lease: %+v", old.vms[8].report)
		}

		next, nextDriver := newHost(n2)
		next.reconcile(t.Context(), desired(true, "n1"), false)
		m := next.vms[8]
		if nextDriver.started != 0 || !strings.Contains(m.report.Why, "given time to stop") {
			t.Fatalf("after %d starts on the new host: %+v", nextDriver.started, m.report)
		}
		if late {
			m.claimed, m.retryAt = m.claimed.Add(-claimWait), time.Time{}
			if next.reconcile(t.Context(), desired(true, "n1"), false); nextDriver.started != 1 {
				t.Fatalf("the VM has not started after the wait: %+v", m.report)
			}
		}
		if old.reconcile(t.Context(), desired(false, ""), false); len(oldDriver.runs) != 0 {
			t.Errorf("the old copy still runs; the new one has started: %v", late)
		}
	}
}

// TestUpgradeKeepsVMThatAReleaseStarted covers a rolling upgrade. The VM ran on an upgraded host, and then moved to
// this host, whose release 9159206a did not record itself as the owner. A rollcalld that starts has no lease at first.
func TestUpgradeKeepsVMThatAReleaseStarted(t *testing.T) {
	mount := t.TempDir()
	disks, _ := confirmedPair(t, "n1", mount, "n2", mount)
	vmDir, d := vmDirPath(disks.local, "mpi2", 8), &fakeDriver{runs: map[string]*fakeVM{}}
	writeDir(t, vmDir, dirMode, seedFile)
	writeFile(t, vmDir+"/"+tokenFile, "null")
	writeFile(t, disks.recordPath(vmDir), "n2")
	d.runs[vmDir] = &fakeVM{d, vmDir, make(chan struct{})}
	rec := newTestReconciler(t, disks.local, d)
	rec.disks = disks
	if rec.reconcile(t.Context(), &publish.HostedDocument{}, true); len(d.runs) != 1 {
		t.Fatal("the upgrade stopped the VM")
	}
	rec.reconcile(t.Context(), &publish.HostedDocument{Valid: true, Clusters: []publish.HostedCluster{*twoVMCluster()}}, false)
	writeFile(t, disks.recordPath(vmDir), "n2")
	if rec.reconcile(t.Context(), &publish.HostedDocument{}, false); len(d.runs) != 0 {
		t.Error("the VM still runs after a real takeover")
	}
}
