package vmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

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

func TestForgottenGuestEndsIfAnotherClaimWins(t *testing.T) {
	h, desired := newForgettingHost(t)
	desired.Records = unassigned(2).Records
	h.apply(desired)
	h.expectGuests(0, 1, 0)
	h.expectRetained("data")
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
