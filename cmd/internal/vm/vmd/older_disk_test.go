package vmd

import (
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/tests/must"
	"rollcall/view/publish"
)

// The tests in this file put a disk in the VM's place whose label is older than the record. Release 0.6 leaves that
// state after a restore. If the host reported the disk as missing, the VM would follow the recorded disk to another
// host, and the disk with which it ran last would expire.

func TestOlderDiskOfStoppedVMIsNotMissing(t *testing.T) {
	h, stopped := newDiskHost(t), unassigned(1)
	stopped.Keep, stopped.Records[0].Serial = []uint64{8}, 2
	expect := func(want publish.MachineDisk) {
		t.Helper()
		h.apply(stopped)
		if diff := cmp.Diff([]publish.MachineReport{{ID: 8, Disk: &want}}, h.reclaimDisks(h.pass)); diff != "" {
			t.Errorf("the host's reports differ (-want +got):\n%s", diff)
		}
	}
	expect(publish.MachineDisk{Identity: testIdentity, Unusable: true})
	h.expectDisk("data")
	must.Do(t, os.Remove(h.disk))
	expect(publish.MachineDisk{Identity: testIdentity, Missing: true})
}

func TestOlderDiskOfStartingVMIsNotMissing(t *testing.T) {
	h := newDiskHost(t)
	desired := assigned(1, "")
	c := &desired.Clusters[0]
	c.Image, desired.Records[0].Serial = "image", 2
	c.Machines[1].Identity, c.Machines[1].NewestDisk = testIdentity, &publish.VirtualDisk{Serial: 2}
	_, refusal := provideDisk(t.Context(), h.vms[8].dir, &assignment{cluster: c, spec: &c.Machines[1]}, nil)
	must.Do(t, h.vms[8].stop())
	h.driver = &failingDriver{err: refusal}
	h.apply(desired)
	want := &publish.MachineDisk{Identity: testIdentity, Unusable: true}
	if diff := cmp.Diff(want, h.vms[8].steps.result.disk); diff != "" {
		t.Errorf("after the error %q, the host's report differs (-want +got):\n%s", refusal, diff)
	}
	h.expectDisk("data")
}
