package vmd

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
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
	must.Do(t, os.RemoveAll(filepath.Join(first.dir, locksDir)))
	for _, d := range []*sharedDisks{first, second} {
		expectVerdict(t, "after a restart", d, "confirmed")
		hideLock(t, d)
	}
	return first, second
}

func TestStorageWithLocalLocksIsRefused(t *testing.T) {
	const refused = "do not reach other hosts"
	n1, n2 := untestedPair(t)
	if err := n1.checkExclusive("db1.7", ""); !errors.Is(err, errTestingLocks) {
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
}

// endLockTest lets the time pass for which a host waits for a result.
func endLockTest(d *sharedDisks) { d.locks.began.Store(new(time.Now().Add(-lockTestTime))) }

func expectStart(t *testing.T, what string, d *sharedDisks, previous string, want error) {
	t.Helper()
	if err := d.checkExclusive(filepath.Join(d.local, "db1.7"), previous); !errors.Is(err, want) {
		t.Errorf("%s: a start gives %v, want %v", what, err, want)
	}
}

func TestHostWithUntestedLocksTakesNoVMOver(t *testing.T) {
	n1, _ := untestedPair(t)
	endLockTest(n1)
	expectStart(t, "a new VM, or its own", n1, "", nil)
	expectStart(t, "a VM that has run elsewhere", n1, "n2", errUntestedLocks)
	writeFile(t, n1.recordPath("db1.7"), "n2")
	expectStart(t, "a VM whose start elsewhere was never reported", n1, "", errUntestedLocks)
}

func TestWorkingLocksAllowImmediateTakeover(t *testing.T) {
	mount := t.TempDir()
	n1, n2 := confirmedPair(t, "n1", mount, "n2", mount)
	expectVerdict(t, "the next probe", n2, "confirmed")
	n1.locks.release() // The host crashes.
	expectStart(t, "a new VM", n2, "", nil)
	writeFile(t, n2.lockFile("n3"), `{"works":false}`)
	expectStart(t, "a host with local locks has passed a new VM on", n2, "n3", nil)
	writeFile(t, n2.path("db1.7"), "data")
	expectStart(t, "a takeover from a host with local locks", n2, "n3", errMayStillRun)
	expectStart(t, "a takeover", n2, "n1", nil)
}

// After a power failure, one of two hosts may return alone.
func TestResultOfLockTestStandsUntilItIsRefuted(t *testing.T) {
	mount := t.TempDir()
	n1, n2 := confirmedPair(t, "n1", mount, "n2", mount)
	expectVerdict(t, "the next probe", n2, "confirmed")
	writeFile(t, n2.path("db1.7"), "data")
	n1, n2 = restarted(n1), restarted(n2)
	expectStart(t, "while the other host may still return", n2, "n1", errTestingLocks)
	endLockTest(n2)
	expectStart(t, "the other host stays off", n2, "n1", nil)

	hideLock(t, n2)
	expectVerdict(t, "the other host returns", n1, "confirmed")
	hideLock(t, n1)
	for range lockChangesMin + 1 {
		_, _ = n2.verify()
		_, _ = n1.verify()
	}
	if stamp, _, err := readLockFile(n2.lockFile("n2")); err != nil || stamp.Works {
		t.Errorf("with local locks, the stamp is %+v, %v", stamp, err)
	}
}

// newLocklessHost returns a reconciler whose VMs take no locks.
func newLocklessHost(t *testing.T, disks *sharedDisks) (*reconciler, *fakeDriver) {
	d := &fakeDriver{runs: map[string]*fakeVM{}}
	d.onStart = func() { must.Do(t, os.WriteFile(disks.local+"/mpi2.8/"+seedFile, nil, 0o600)) }
	rec := newTestReconciler(t, disks.local, d)
	rec.disks = disks
	return rec, d
}

// desiredWithDisk assigns the VM mpi2, with a disk, to a host.
func desiredWithDisk(valid bool, previous string) *publish.HostedDocument {
	c := twoVMCluster()
	c.Image, c.Machines[1].Disk = "image", previous
	return &publish.HostedDocument{Valid: valid, Clusters: []publish.HostedCluster{*c}}
}

// TestNoTakeoverFromHostWithoutWorkingLocks cuts off a host whose VM holds no lock that others can see. The VM must not
// start elsewhere until an operator has intervened. The old host must stop its copy whether it looks at the storage
// before or after that.
func TestNoTakeoverFromHostWithoutWorkingLocks(t *testing.T) {
	for _, late := range []bool{false, true} {
		mount := t.TempDir()
		n2, _ := confirmedPair(t, "n2", mount, "n3", mount)
		n1 := &sharedDisks{dir: n2.dir, local: t.TempDir(), node: "n1"}
		writeFile(t, n1.lockFile("n1"), `{"works":false}`)
		writeFile(t, n1.path("mpi2.8"), "data")
		old, oldDriver := newLocklessHost(t, n1)
		old.reconcile(t.Context(), desiredWithDisk(true, ""), false)
		if old.reconcile(t.Context(), desiredWithDisk(false, ""), false); len(oldDriver.runs) != 1 {
			t.Fatalf("the VM does not run on a host that has merely lost its lease: %+v", old.vms[8].report)
		}

		next, nextDriver := newLocklessHost(t, n2)
		synctest.Test(t, func(t *testing.T) {
			m, a := next.track("mpi2", 8), (&pass{desired: desiredWithDisk(true, "n1")}).assignments()[0]
			for range 3 {
				next.start(t.Context(), &pass{desired: &publish.HostedDocument{}}, m, a)
				time.Sleep(time.Hour)
			}
			if nextDriver.started != 0 || !strings.Contains(m.report.Why, "delete "+n1.lockFile("n1")) {
				t.Fatalf("after %d starts on the new host: %+v", nextDriver.started, m.report)
			}
		})
		if late {
			must.Do(t, os.Remove(n1.lockFile("n1")))
			if next.reconcile(t.Context(), desiredWithDisk(true, "n1"), false); nextDriver.started != 1 {
				t.Fatalf("the VM has not started after the remedy: %+v", next.vms[8].report)
			}
		}
		if old.reconcile(t.Context(), desiredWithDisk(false, ""), false); len(oldDriver.runs) != 0 {
			t.Errorf("the old copy still runs; the new one has started: %v", late)
		}
	}
}

func TestClaimStopsVMWhileDaemonHasNeverAnswered(t *testing.T) {
	mount := t.TempDir()
	disks, _ := confirmedPair(t, "n1", mount, "n2", mount)
	rec, d := newLocklessHost(t, disks)
	rec.reconcile(t.Context(), desiredWithDisk(true, ""), false)
	vmDir := rec.vms[8].dir
	writeFile(t, disks.path(vmDir)+claimSuffix, "")

	rec = newTestReconciler(t, disks.local, d) // rollcall-vmd restarts.
	rec.disks = disks
	rec.daemonLost.Store(true)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	ended := rec.vms[8].guest.Ended()
	go func() {
		select {
		case <-ended:
			cancel()
		case <-ctx.Done():
		}
	}()
	must.Do(t, rec.loop(ctx, nil))
	if rec.awaitSteps(time.Minute); len(d.runs) != 0 {
		t.Error("the claimed VM still runs")
	}
}

// TestUpgradeKeepsVMThatAReleaseStarted covers a rolling upgrade. The VM ran on an upgraded host, and then moved to
// this host, whose release 0.4 did not record itself as the owner. A rollcalld that starts has no lease at first.
func TestUpgradeKeepsVMThatAReleaseStarted(t *testing.T) {
	mount := t.TempDir()
	disks, _ := confirmedPair(t, "n1", mount, "n2", mount)
	vmDir, d := vmDirPath(disks.local, "mpi2", 8), &fakeDriver{runs: map[string]*fakeVM{}}
	writeDir(t, vmDir, dirMode, seedFile)
	writeFile(t, vmDir+"/"+tokenFile, "null")
	writeFile(t, disks.recordPath(vmDir), "n2")
	d.runs[vmDir] = &fakeVM{d, vmDir, make(chan struct{})}
	newTestReconciler(t, disks.local, d) // This process ends before the host has a lease.
	rec := newTestReconciler(t, disks.local, d)
	rec.disks = disks
	if rec.reconcile(t.Context(), &publish.HostedDocument{}, true); len(d.runs) != 1 {
		t.Fatal("the upgrade stopped the VM")
	}
	rec.reconcile(t.Context(), &publish.HostedDocument{Valid: true, Clusters: []publish.HostedCluster{*twoVMCluster()}}, false)
	writeFile(t, disks.recordPath(vmDir), "n2")
	rec = newTestReconciler(t, disks.local, d)
	rec.disks = disks
	if rec.reconcile(t.Context(), &publish.HostedDocument{}, false); len(d.runs) != 0 {
		t.Error("the VM still runs after a real takeover")
	}
}

// TestHostWithoutLockFileStartsNoVM covers storage that is full. Other hosts would take such a host for a release.
func TestHostWithoutLockFileStartsNoVM(t *testing.T) {
	n1, _ := untestedPair(t)
	n1 = restarted(n1)
	must.Do(t, os.Remove(n1.lockFile("n1")))
	must.Do(t, os.Symlink("missing", n1.lockFile("n1"))) // The file can be neither created nor found.
	endLockTest(n1)
	if err := n1.checkExclusive("db1.7", ""); !isStorageFault(err) {
		t.Errorf("a start gives %v", err)
	}
	must.Do(t, os.Remove(n1.lockFile("n1")))
	expectVerdict(t, "the storage has room again", n1, "confirmed")
	endLockTest(n1)
	expectStart(t, "a new VM", n1, "", nil)
}

// Other hosts rely on the locks of a host that has no lock file, so such a host must not receive a VM either.
func TestDestinationChecksItsLocks(t *testing.T) {
	mount := t.TempDir()
	_, tested := confirmedPair(t, "n1", mount, "n2", mount)
	writeFile(t, tested.path("db1.7"), "data")
	must.Do(t, tested.requireDisk("db1.7"))

	lockFile := tested.lockFile(tested.node) // A dangling link makes the creation of the file fail, as a full disk does.
	must.Do(t, errors.Join(os.Remove(lockFile), os.Symlink("nowhere", lockFile)))
	if err := tested.requireDisk("db1.7"); !isStorageFault(err) {
		t.Errorf("a destination without a lock file gives %v", err)
	}

	untested, _ := untestedPair(t)
	writeFile(t, untested.path("db1.7"), "data")
	endLockTest(untested)
	if err := untested.requireDisk("db1.7"); !errors.Is(err, errUntestedLocks) {
		t.Errorf("a destination with untested locks gives %v", err)
	}
}
