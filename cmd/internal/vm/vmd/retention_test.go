package vmd

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"rollcall/tests/must"
	"rollcall/view/publish"
)

// diskHost is a host on which the VM mpi2, with the ID 8, runs and has written "data" to its disk.
type diskHost struct {
	*reconciler
	t    *testing.T
	fake *fakeDriver
	disk string
}

func newDiskHost(t *testing.T) *diskHost {
	d := &fakeDriver{runs: map[string]*fakeVM{}}
	h := &diskHost{reconciler: newTestReconciler(t, t.TempDir(), d), t: t, fake: d}
	h.apply(assigned(1, ""))
	h.disk = filepath.Join(h.vms[8].dir, diskFile)
	must.Do(t, os.WriteFile(h.disk, []byte("data"), 0o600))
	h.apply(assigned(1, "")) // This labels the disk.
	return h
}

// testIdentity is the identity of all VMs in tests, unless a test needs a second one.
const testIdentity publish.VirtualIdentity = "0123456789abcdef00000001"

// existingVM returns the record of a VM whose name ends with a single digit.
func existingVM(name string, id uint64) publish.VirtualRecord {
	last := len(name) - 1
	return publish.VirtualRecord{First: id, Last: id, Identity: testIdentity, Cluster: name[:last], Number: int(name[last] - '0')}
}

func deletedVM(id uint64) publish.VirtualRecord {
	return publish.VirtualRecord{First: id, Last: id, Identity: testIdentity, Deleted: true}
}

func (h *diskHost) apply(d *publish.HostedDocument) { h.reconcile(h.t.Context(), d, false) }

// unassigned says that the host, in the given incarnation, should run nothing.
func unassigned(incarnation uint64) *publish.HostedDocument {
	return &publish.HostedDocument{
		Valid: true, Stay: &publish.Right{Incarnation: publish.Hex(incarnation)}, All: &publish.VirtualIDs{Last: 8, Are: [][2]uint64{{7, 8}}},
		Records: publish.VirtualRecords{existingVM("mpi2", 8)},
	}
}

// assigned says that the host should run mpi2, which last ran on the host ranOn if that is not empty.
func assigned(incarnation uint64, ranOn string) *publish.HostedDocument {
	d := unassigned(incarnation)
	d.Clusters = []publish.HostedCluster{*twoVMCluster()}
	d.Clusters[0].Machines[1].Disk = ranOn
	return d
}

// expectRetained checks the contents of the retained disks, and returns the disks.
func (h *diskHost) expectRetained(want ...string) []retainedDisk {
	h.t.Helper()
	disks, err := h.retention.list(h.records())
	must.Do(h.t, err)
	var got []string
	for _, d := range disks {
		content, err := os.ReadFile(d.Path)
		must.Do(h.t, err)
		got = append(got, string(content))
	}
	if !slices.Equal(got, want) {
		h.t.Fatalf("the retained disks contain %q, want %q", got, want)
	}
	return disks
}

func (h *diskHost) expectDisk(want string) {
	h.t.Helper()
	if got, err := os.ReadFile(h.disk); string(got) != want {
		h.t.Fatalf("the VM's disk contains %q, want %q: %v", got, want, err)
	}
}

func TestEveryPathRetainsTheDisk(t *testing.T) {
	for name, event := range map[string]func(h *diskHost){
		"the VM runs elsewhere":            func(h *diskHost) { h.apply(unassigned(2)) },
		"the daemon does not list the IDs": func(h *diskHost) { h.apply(&publish.HostedDocument{Valid: true}) },
		"the cluster lost its table":       func(h *diskHost) { h.apply(&publish.HostedDocument{Valid: true, Records: publish.VirtualRecords{}}) },
		"the ID of the VM is missing from the table": func(h *diskHost) {
			h.apply(&publish.HostedDocument{Valid: true, All: &publish.VirtualIDs{Last: 8}, Records: publish.VirtualRecords{}})
		},
		"another VM with its ID was deleted": func(h *diskHost) {
			other := deletedVM(8)
			other.Identity = otherIdentity
			h.apply(&publish.HostedDocument{Valid: true, Records: publish.VirtualRecords{other}})
		},
		"release 0.8 recorded a deletion": func(h *diskHost) {
			h.apply(&publish.HostedDocument{Valid: true, Records: publish.VirtualRecords{deletedVM(8)}})
		},
		"the VM was removed": func(h *diskHost) {
			h.apply(&publish.HostedDocument{Valid: true, Records: publish.VirtualRecords{{First: 8, Last: 8, Identity: testIdentity}}})
		},
		"the VM returns from another host": func(h *diskHost) { h.apply(assigned(2, "n3")) },
		"the VM returns after a power cut": func(h *diskHost) {
			clear(h.fake.runs)
			h.reconciler = newTestReconciler(h.t, h.dir, h.fake)
			h.apply(assigned(2, "n3"))
		},
		"a process without a fencing token is found": func(h *diskHost) {
			must.Do(h.t, os.Remove(filepath.Join(h.vms[8].dir, tokenFile)))
			h.reconciler = newTestReconciler(h.t, h.dir, h.fake)
		},
		"a live migration is canceled": func(h *diskHost) {
			must.Do(h.t, h.discardIncoming(&incomingMigration{
				migrationOffer: migrationOffer{ID: 8}, vmDir: h.vms[8].dir, ownsDir: true, cancel: func(error) {},
			}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := newDiskHost(t)
			event(h)
			h.expectDisk("")
			if d := h.expectRetained("data")[0]; d.Machine != "mpi2" || d.MachineID != 8 || time.Since(d.Since) > time.Minute {
				t.Errorf("the disk is listed as %+v", d)
			}
		})
	}
}

func TestEndKeepsDisks(t *testing.T) {
	h := newDiskHost(t)
	must.Do(t, h.stopAll(t.Context()))
	if len(h.fake.runs) != 0 {
		t.Error("the VM still runs")
	}
	h.expectDisk("data")
}

func TestDiskStaysIfItCannotBeRetained(t *testing.T) {
	h := newDiskHost(t)
	obstacle := filepath.Join(h.dir, retainedDir)
	must.Do(t, os.WriteFile(obstacle, nil, 0o600))
	h.apply(unassigned(2))
	h.apply(assigned(3, "n3"))
	h.expectDisk("data")
	if len(h.fake.runs) != 0 {
		t.Error("the VM runs with an outdated disk")
	}
	must.Do(t, os.Remove(obstacle))
	h.apply(unassigned(3))
	h.expectRetained("data")
}

func TestGuestContinuesWhileItsVMWaits(t *testing.T) {
	h := newDiskHost(t)
	waits := unassigned(2)
	waits.Keep, waits.Wait = []uint64{8}, []uint64{8}
	if h.apply(waits); len(h.fake.runs) != 1 || len(h.fake.fenced) != 0 {
		t.Fatalf("%d guests run, and the fence was opened for %v", len(h.fake.runs), h.fake.fenced)
	}
	if h.apply(assigned(2, "")); h.fake.started != 1 || len(h.fake.fenced) != 1 {
		t.Fatalf("the VM was started %d times, and the fence was opened for %v", h.fake.started, h.fake.fenced)
	}
	if h.apply(waits); len(h.fake.runs) != 0 {
		t.Error("an unassigned guest runs behind an open fence")
	}
	h.expectDisk("data")
}

func TestFenceFollowsWhetherVMIsTied(t *testing.T) {
	h := newDiskHost(t)
	for i, step := range []struct {
		tied   bool
		fences int
	}{{false, 0}, {true, 1}, {true, 1}, {false, 2}} {
		desired := assigned(1, "")
		desired.Clusters[0].Machines[1].Tied = step.tied
		if h.apply(desired); len(h.fake.fenced) != step.fences || h.fake.started != 1 {
			t.Errorf("step %d: %d new fences, want %d; %d starts", i, len(h.fake.fenced), step.fences, h.fake.started)
		}
	}
}

func TestRetainedDisksExpire(t *testing.T) {
	h := newDiskHost(t)
	h.apply(unassigned(2))
	replaced := publish.VirtualRecords{existingVM("mpi2", 8)}
	replaced[0].Serial = 2
	allowed, maintenance, now := &publish.HostedDocument{ExpireDisks: true, Records: replaced}, &publish.HostedDocument{Records: replaced}, time.Now()
	after := func(d time.Duration, desired *publish.HostedDocument) { now = now.Add(d); h.expireDisks(desired, now) }

	after(0, allowed)
	h.expireDisks(allowed, now.AddDate(10, 0, 0))
	h.expectRetained("data") // The period is 0, which means forever.
	h.retention.period = time.Hour
	after(59*time.Minute, allowed)
	after(time.Hour, maintenance)
	after(time.Hour, allowed)
	after(expiryDelay-time.Second, allowed)
	h.expectRetained("data")
	after(time.Second, allowed)
	if left, err := os.ReadDir(h.dir); len(left) != 0 || err != nil {
		t.Errorf("left after the expiry: %v, %v", left, err)
	}
}

func TestRestoreSwapsDisks(t *testing.T) {
	h := newDiskHost(t)
	running := assigned(2, "n3")
	h.apply(running)
	must.Do(t, os.WriteFile(h.disk, []byte("newer"), 0o600))
	restore := publish.DiskRequest{Kind: publish.DiskRestore, Disk: h.expectRetained("data")[0].Name}
	if err := h.applyDiskRequest(restore, running); !errors.Is(err, notStoppedError("mpi2")) {
		t.Errorf("a restore under a running VM gives %v", err)
	}
	stopped := unassigned(2)
	stopped.Keep = []uint64{8}
	h.apply(stopped)
	must.Do(t, h.applyDiskRequest(restore, stopped))
	h.apply(assigned(2, ""))
	h.expectDisk("data")
	if l, err := readLabel(h.disk); err != nil || l.Serial != 2 {
		t.Errorf("the restored disk has the label %+v, want the serial number 2: %v", l, err)
	}
	replaced := h.expectRetained("newer")[0]
	if err := h.applyDiskRequest(publish.DiskRequest{Kind: publish.DiskDelete, Disk: "../mpi2.8/" + diskFile}, stopped); err == nil {
		t.Error("a path is accepted as the name of a disk")
	}
	must.Do(t, h.applyDiskRequest(publish.DiskRequest{Kind: publish.DiskDelete, Disk: replaced.Name}, nil))
	h.expectRetained()
	h.expectDisk("data")
}

func FuzzParseRetained(f *testing.F) {
	f.Add("db1.7.1798300800.3f9a1c2e.qcow2")
	f.Add("db1.9999999999999999999.999999999999.00000000.qcow2")
	f.Fuzz(func(t *testing.T, file string) {
		if d, named := parseRetained(file); named && (!filepath.IsLocal(d.Machine) || filepath.Base(d.Machine) != d.Machine) {
			t.Errorf("%q names the VM %q", file, d.Machine)
		}
	})
}
