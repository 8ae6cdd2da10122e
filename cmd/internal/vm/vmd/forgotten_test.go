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

// described adds the description of mpi2 to a desired state.
func described(d *publish.HostedDocument) *publish.HostedDocument {
	d.Descriptions = []publish.VirtualDescription{{ID: 8, Identity: testIdentity, Table: []byte("table")}}
	return d
}

// newForgettingHost returns a host that has restarted its service after the cluster has forgotten the running mpi2.
func newForgettingHost(t *testing.T) (*diskHost, *publish.HostedDocument) {
	h, empty := newDiskHost(t), unassigned(2)
	h.apply(described(assigned(1, "")))
	empty.Records, empty.Descriptions = publish.VirtualRecords{}, []publish.VirtualDescription{}
	h.reconciler = newTestReconciler(t, h.dir, h.fake)
	h.apply(empty)
	return h, empty
}

func (h *diskHost) expectGuests(running, started, fenced int) {
	h.t.Helper()
	if f := h.fake; len(f.runs) != running || f.started != started || len(f.fenced) != fenced {
		h.t.Fatalf("%d guests run after %d starts and %d new fences, want %d, %d and %d",
			len(f.runs), f.started, len(f.fenced), running, started, fenced)
	}
}

func TestForgottenGuestContinuesAfterRecovery(t *testing.T) {
	h, _ := newForgettingHost(t)
	h.expectGuests(1, 1, 0)
	if r := h.vms[8].steps.result; r.report != nil || r.description == nil || !r.description.Runs {
		t.Errorf("the host reports %+v", r)
	}
	h.apply(described(assigned(2, "")))
	h.expectGuests(1, 1, 1)
	h.expectDisk("data")
}

// bridgeDriver is a fakeDriver whose VMs are on a bridge unless they were unplugged.
type bridgeDriver struct {
	*fakeDriver
	isUnplugged bool
}

func (d *bridgeDriver) Connect(uint64) (bool, error) { d.isUnplugged = false; return false, nil }
func (d *bridgeDriver) Unplug(uint64) error          { d.isUnplugged = true; return nil }

// TestForgottenGuestIsOffTheNetwork matters for tied VMs, whose fences stay open.
func TestForgottenGuestIsOffTheNetwork(t *testing.T) {
	h, forgotten := newForgettingHost(t)
	bridge := &bridgeDriver{fakeDriver: h.fake}
	h.driver = bridge
	if h.apply(forgotten); !bridge.isUnplugged {
		t.Error("the forgotten guest is still on its bridge")
	}
	if h.apply(described(assigned(2, ""))); bridge.isUnplugged {
		t.Error("the recovered guest is not on its bridge")
	}
}

func TestForgottenGuestEndsIfAnotherClaimWins(t *testing.T) {
	h, desired := newForgettingHost(t)
	desired.Records = unassigned(2).Records
	h.apply(desired)
	h.expectGuests(0, 1, 0)
	h.expectRetained("data")
}

// newHostAheadOfTable returns a host that runs mpi2, and has stored a description with revision 2 of its disk.
func newHostAheadOfTable(t *testing.T) *diskHost {
	h, desired := newDiskHost(t), described(assigned(1, ""))
	desired.Descriptions[0].Serial, desired.Descriptions[0].Revision = 1, 2
	h.apply(desired)
	return h
}

// withRevision records that revision of the disk of mpi2, on another host.
func withRevision(revision uint32, d *publish.HostedDocument) *publish.HostedDocument {
	d.Records[0].Serial, d.Records[0].Revision, d.Descriptions = 1, revision, []publish.VirtualDescription{}
	return d
}

func TestGuestOutlastsEarlierTable(t *testing.T) {
	stoppedHere := withRevision(1, unassigned(2))
	stoppedHere.Keep = []uint64{8}
	for name, desired := range map[string]*publish.HostedDocument{"elsewhere": withRevision(1, unassigned(2)), "stopped": stoppedHere} {
		t.Run(name, func(t *testing.T) {
			h := newHostAheadOfTable(t)
			h.apply(desired)
			h.expectGuests(1, 1, 0)
			if r := h.vms[8].steps.result; r.report != nil || r.disk != nil || !r.description.Ahead {
				t.Errorf("the host reports %+v", r)
			}
			h.apply(withRevision(2, assigned(2, "")))
			h.expectGuests(1, 1, 1)
			h.expectDisk("data")
		})
	}
}

func TestGuestContinuesIfEarlierTableFailsOverToItsHost(t *testing.T) {
	h := newHostAheadOfTable(t)
	h.apply(withRevision(1, assigned(2, "n3")))
	h.expectGuests(1, 1, 1)
	h.expectDisk("data")
}

func TestGuestEndsIfTableIsAsNew(t *testing.T) {
	deleted := withRevision(1, unassigned(2))
	deleted.Records[0] = deletedVM(8)
	for _, desired := range []*publish.HostedDocument{withRevision(2, unassigned(2)), deleted} {
		h := newHostAheadOfTable(t)
		h.apply(desired)
		h.expectGuests(0, 1, 0)
	}
}

// TestEarlierTableLeavesSharedDiskToItsOwner lets n2 receive db1 from n1 by live migration. The cluster then returns to a
// table that has db1 on n1.
func TestEarlierTableLeavesSharedDiskToItsOwner(t *testing.T) {
	mount := t.TempDir()
	n1, n2 := confirmedPair(t, "n1", mount, "n2", mount)
	expectVerdict(t, "the next probe", n2, "confirmed")
	host := func(disks *sharedDisks) (*reconciler, *vm) {
		fake := &fakeDriver{runs: map[string]*fakeVM{}}
		rec := newTestReconciler(t, disks.local, fake)
		rec.disks, rec.driver = disks, &lockingDriver{fake, disks}
		m := rec.track("db1", 7)
		must.Do(t, makeVMDir(m.dir))
		writeFile(t, filepath.Join(m.dir, seedFile), "")
		return rec, m
	}
	source, old := host(n1)
	destination, arrived := host(n2)
	disk, record := newRecordedDisk(t, n1.path(old.dir)), existingVM("db1", 7)
	disk.spec.NewestDisk.Shared, record.Serial, record.Revision = true, 2, 5
	p := &pass{desired: &publish.HostedDocument{Valid: true, Records: publish.VirtualRecords{record}, Keep: []uint64{7}, ReturnTime: time.Minute}}
	source.recordOwnership(t.Context(), p, old)
	lock, err := lockDisk(disk.path)
	must.Do(t, err)
	defer lock.Close()
	destination.recordOwnership(t.Context(), p, arrived)
	if l, err := readLabel(disk.path); err != nil || l.Revision != 6 {
		t.Fatalf("after the migration, the label is %+v: %v", l, err)
	}

	isClaimed := func() bool {
		source.start(t.Context(), p, old, disk.assignment)
		return destination.isClaimed(t.Context(), arrived)
	}
	if isClaimed() || !strings.Contains(old.report.Why, "vc recover") {
		t.Errorf("the disk is claimed before its owner had time to return, or the reason is wrong: %s", old.report.Why)
	}
	if report := source.reportDisk(t.Context(), p, old); report != nil {
		t.Errorf("n1 reports the disk of a guest that runs on n2: %+v", report)
	}
	old.report.Since = time.Now().Add(-p.desired.ReturnTime)
	if !isClaimed() {
		t.Error("the VM still waits for an owner that may be cut off")
	}
}

func TestOperatorAbandonsForgottenVM(t *testing.T) {
	h, empty := newForgettingHost(t)
	must.Do(t, os.Remove(filepath.Join(h.vms[8].dir, descriptionFile)))
	h.apply(empty)
	h.expectGuests(0, 1, 0)
	h.expectRetained("data")
}

func TestNewVMWaitsForIDOfForgottenVM(t *testing.T) {
	h, _ := newForgettingHost(t)
	desired := described(assigned(2, ""))
	desired.Records[0].Identity, desired.Descriptions[0].Identity = otherIdentity, otherIdentity
	h.apply(desired)
	h.expectGuests(1, 1, 0)
	if r := h.vms[8].steps.result; r.report.State != publish.MachineWaits || !strings.Contains(r.report.Why, "vc recover") || !r.disk.Unusable {
		t.Errorf("the host reports %+v and %+v", r.report, r.disk)
	}
	desired.Clusters[0].Machines[1].ReplaceDisk = true
	h.apply(desired)
	h.expectGuests(1, 2, 0)
	h.expectRetained("data")
}

func TestNewVMWaitsForUnknownDiskWithItsName(t *testing.T) {
	for name, isUnknown := range map[string]bool{"unknown": true, "removed": false} {
		t.Run(name, func(t *testing.T) {
			h, desired := newDiskHost(t), assigned(2, "")
			h.apply(unassigned(2))
			desired.Clusters[0].Image, desired.Clusters[0].Machines[1].ID = "image", 9
			desired.Records = publish.VirtualRecords{existingVM("mpi2", 9)}
			if !isUnknown {
				desired.Records = publish.VirtualRecords{{First: 8, Last: 8, Identity: testIdentity}, existingVM("mpi2", 9)}
			}
			h.apply(desired)
			if why := h.vms[9].report.Why; strings.Contains(why, "unknown disk mpi2.") != isUnknown || (len(h.fake.runs) == 0) != isUnknown {
				t.Errorf("%d guests run, and the reason is %q", len(h.fake.runs), why)
			}
			desired.Clusters[0].Machines[1].ReplaceDisk, h.vms[9].retryAt = true, h.vms[9].report.Since
			h.apply(desired)
			h.expectGuests(1, 2, 0)
			h.expectRetained("data")
		})
	}
}

func TestMarkedVMWaitsForUnknownDiskOnOtherHost(t *testing.T) {
	disk := publish.RetainedDisk{Name: "mpi2.1", Machine: "mpi2", Host: "n3", Reason: publish.RetainedUnknown}
	for why, answer := range map[string]*publish.DisksDocument{
		"unknown disk mpi2.1 on n3": {Disks: []publish.RetainedDisk{disk}}, "n3 may have": {Silent: []string{"n3"}}, "failed to ask": nil, "": {},
	} {
		rec, desired := newTestReconciler(t, t.TempDir(), &fakeDriver{runs: map[string]*fakeVM{}}), assigned(1, "")
		desired.Clusters[0].Image, desired.Records[0].Unusable = "image", true
		if answer != nil {
			rec.clusterDisks.document, rec.clusterDisks.at = answer, time.Now().Add(time.Hour)
		}
		rec.reconcile(t.Context(), desired, false)
		if r := rec.vms[8].report; !strings.Contains(r.Why, why) || (r.State == publish.MachineRuns) != (why == "") {
			t.Errorf("the VM's state is %s with the reason %q, want the reason %q", r.State, r.Why, why)
		}
	}
}

func FuzzReadDescription(f *testing.F) {
	f.Add(`{"id":8,"identity":"0123456789abcdef00000001","table":"dGFibGU="}`)
	f.Fuzz(func(t *testing.T, text string) {
		vmDir := vmDirPath(t.TempDir(), "mpi2", 8)
		writeFile(t, filepath.Join(vmDir, descriptionFile), text)
		if d := readDescription(vmDir); d != nil && d.ID != 8 {
			t.Errorf("the description of VM %d is accepted", d.ID)
		}
	})
}
