package vmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rollcall/tests/must"
	"rollcall/view/publish"
)

// writeFile writes a file, and creates its directory if necessary.
func writeFile(t *testing.T, path, text string) {
	t.Helper()
	must.Do(t, os.MkdirAll(filepath.Dir(path), 0o755))
	must.Do(t, os.WriteFile(path, []byte(text), 0o644))
}

// TestLockedSharedDiskIsClaimed checks that a host waits for a locked disk and claims it, and that the current holder
// releases the disk only if it has no lease.
func TestLockedSharedDiskIsClaimed(t *testing.T) {
	shared := &sharedDisks{dir: t.TempDir()}
	newHost := func() (*reconciler, *fakeDriver) {
		d := &fakeDriver{runs: map[string]*fakeVM{}}
		rec := newTestReconciler(t, t.TempDir(), d)
		rec.disks = shared
		writeFile(t, filepath.Join(rec.dir, "mpi2.8", seedFile), "") // The VM has a disk.
		return rec, d
	}
	desired := &publish.HostedDocument{Valid: true, Clusters: []publish.HostedCluster{*twoVMCluster()}}
	cutOff := *desired
	cutOff.Valid = false
	first, firstDriver := newHost()
	first.reconcile(t.Context(), desired, false)
	second, secondDriver := newHost()
	secondDriver.startErr = `qemu: Failed to get "write" lock`
	for range startsMax + 1 {
		second.reconcile(t.Context(), desired, false)
		second.vms[8].retryAt = time.Time{}
	}
	if r := second.vms[8].report; r.GivenUp || r.State != publish.MachineWaits || !strings.Contains(r.Why, "locked") {
		t.Errorf("unexpected report while the other host holds the lock: %+v", r)
	}
	if first.reconcile(t.Context(), desired, false); len(firstDriver.runs) != 1 {
		t.Error("a host with a lease stopped the claimed VM")
	}
	if next := first.reconcile(t.Context(), &cutOff, false); len(firstDriver.runs) != 0 || next > retryMin {
		t.Errorf("without a lease, %d VMs are running and the next pass is in %v", len(firstDriver.runs), next)
	}
	secondDriver.startErr = ""
	if second.reconcile(t.Context(), desired, false); len(secondDriver.runs) != 1 {
		t.Error("the VM did not start after the disk was released")
	}
	if second.reconcile(t.Context(), &cutOff, false); len(secondDriver.runs) != 1 {
		t.Error("the claim was not removed when the VM started")
	}
}

// TestOnlyDeletedVMsLoseSharedDisks checks that sweep keeps the disks of existing and unknown VMs, and
// unrelated files.
func TestOnlyDeletedVMsLoseSharedDisks(t *testing.T) {
	shared := &sharedDisks{dir: t.TempDir()}
	for _, name := range []string{"mpi1.7.qcow2", "mpi2.8.qcow2", "mpi2.8.qcow2.claimed", "new1.12.qcow2", "notes.txt"} {
		must.Do(t, os.WriteFile(filepath.Join(shared.dir, name), nil, 0o600))
	}
	must.Do(t, shared.sweep(publish.VirtualRecords{existingVM("mpi1", 7), deletedVM(8)}, false))
	left, err := filepath.Glob(filepath.Join(shared.dir, "*"))
	for i := range left {
		left[i] = filepath.Base(left[i])
	}
	if got := strings.Join(left, " "); got != "mpi1.7.qcow2 new1.12.qcow2 notes.txt" || err != nil {
		t.Errorf("left: %s, %v", got, err)
	}
}
