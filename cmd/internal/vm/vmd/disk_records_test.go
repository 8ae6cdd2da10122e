package vmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/vm/vmd/qemu"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

const otherIdentity publish.VirtualIdentity = "0123456789abcdef00000002"

// TestDiskExpiresOnlyOnARecord retains a disk with the serial number 1, and lets ten years pass.
func TestDiskExpiresOnlyOnARecord(t *testing.T) {
	for name, c := range map[string]struct {
		record publish.VirtualRecord
		want   publish.RetentionReason
	}{
		"a newer disk has run": {publish.VirtualRecord{Identity: testIdentity, Cluster: "mpi", Number: 2, Serial: 2}, publish.RetainedReplaced},
		"the VM was removed":   {publish.VirtualRecord{Identity: testIdentity}, publish.RetainedRemoved},
		"its data is lost": {
			publish.VirtualRecord{Identity: testIdentity, Cluster: "mpi", Number: 2, Serial: 2, Lost: 1}, publish.RetainedLost,
		},
		"its data was lost before the removal": {
			publish.VirtualRecord{Identity: testIdentity, Lost: 1}, publish.RetainedLost,
		},
		"a later disk is lost": {
			publish.VirtualRecord{Identity: testIdentity, Cluster: "mpi", Number: 2, Serial: 3, Lost: 2}, publish.RetainedReplaced,
		},
		"the newer disk is missing": {
			publish.VirtualRecord{Identity: testIdentity, Cluster: "mpi", Number: 2, Serial: 2, Unusable: true}, publish.RetainedUnused,
		},
		"it is the newest disk":    {publish.VirtualRecord{Identity: testIdentity, Cluster: "mpi", Number: 2, Serial: 1}, publish.RetainedUnused},
		"no disk is recorded":      {publish.VirtualRecord{Identity: testIdentity, Cluster: "mpi", Number: 2}, publish.RetainedUnused},
		"another VM has the ID":    {publish.VirtualRecord{Identity: otherIdentity, Cluster: "mpi", Number: 2, Serial: 2}, publish.RetainedUnknown},
		"another VM was deleted":   {publish.VirtualRecord{Identity: otherIdentity, Deleted: true}, publish.RetainedUnknown},
		"the table lacks a record": {publish.VirtualRecord{First: 1, Last: 1, Identity: testIdentity, Deleted: true}, publish.RetainedUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			h := newDiskHost(t)
			h.retention.period = time.Hour
			desired := unassigned(2)
			if c.record.First == 0 {
				c.record.First, c.record.Last = 8, 8
			}
			desired.Records, desired.ExpireDisks = publish.VirtualRecords{c.record}, true
			h.apply(desired)
			expires := isObsolete(c.want) && c.record.Lost == 0
			if d := h.expectRetained("data")[0]; d.Reason != c.want || d.Expires.IsZero() == expires {
				t.Errorf("the disk is listed as %+v, want the reason %s", d, c.want)
			}
			if h.expireDisks(desired, time.Now().AddDate(10, 0, 0)); expires {
				h.expectRetained()
			} else {
				h.expectRetained("data")
			}
		})
	}
}

func TestRetentionPeriodBeginsWhenLossIsDismissed(t *testing.T) {
	h, desired := newDiskHost(t), unassigned(2)
	h.retention.period, desired.ExpireDisks = time.Hour, true
	desired.Records[0].Serial, desired.Records[0].Lost = 3, 2
	h.apply(desired)
	h.expireDisks(desired, time.Now())
	desired.Records[0].Lost = 0
	nextYear := time.Now().AddDate(1, 0, 0)
	h.expireDisks(desired, nextYear)
	h.expireDisks(desired, nextYear.Add(59*time.Minute))
	h.expectRetained("data")
	h.expireDisks(desired, nextYear.Add(time.Hour))
	h.expectRetained()
}

func TestRetentionPeriodBeginsWithTheRecord(t *testing.T) {
	h, desired := newDiskHost(t), unassigned(2)
	h.retention.period, desired.ExpireDisks = time.Hour, true
	h.apply(desired)
	desired.Records[0].Serial = 2
	nextYear := time.Now().AddDate(1, 0, 0)
	h.expireDisks(desired, nextYear)
	h.expireDisks(desired, nextYear.Add(59*time.Minute))
	h.expectRetained("data")
	h.expireDisks(desired, nextYear.Add(time.Hour))
	h.expectRetained()
}

func TestRenamedHostOffersAndReclaimsItsDisk(t *testing.T) {
	h := newDiskHost(t)
	restart := func(name string, desired *publish.HostedDocument) {
		h.reconciler = newTestReconciler(t, h.dir, h.fake)
		h.node, desired.Records[0].Serial = name, 1
		h.apply(desired)
	}
	restart("old", assigned(1, ""))
	restart("new", unassigned(2))
	h.expectRetained("data")
	if r := h.reclaimDisks(h.pass); len(r) != 1 || r[0].State != "" || !r[0].Disk.Retained || r[0].Disk.Serial != 1 {
		t.Fatalf("the host offers %+v", r)
	}
	followed := unassigned(2)
	followed.Keep = []uint64{8}
	restart("new", followed)
	h.expectDisk("data")
	if l, err := readLabel(h.disk); err != nil || !l.Recorded || l.Serial != 1 {
		t.Errorf("the label is %+v: %v", l, err)
	}
}

// TestForgottenVMMakesWay gives the ID of a running VM to another VM, as a cluster does that has lost its table.
func TestForgottenVMMakesWay(t *testing.T) {
	for _, name := range []string{"mpi2", "mpi1", "web1"} {
		h, desired := newDiskHost(t), assigned(2, "")
		c := &desired.Clusters[0]
		c.Name, c.Machines, c.Here = name[:3], []publish.VirtualMachine{{ID: 8, Name: name}}, []string{name}
		desired.Records[0] = existingVM(name, 8)
		desired.Records[0].Identity = otherIdentity
		h.apply(desired)
		h.expectDisk("")
		if d := h.expectRetained("data")[0]; d.Reason != publish.RetainedUnknown || !d.MachineDeleted {
			t.Errorf("%s: the old disk is listed as %+v", name, d)
		}
		if h.fake.started != 2 || len(h.fake.runs) != 1 || h.fake.runs[vmDirPath(h.dir, name, 8)] == nil {
			t.Errorf("%s: after %d starts, these VMs run: %v", name, h.fake.started, h.fake.runs)
		}
	}
}

// recordedAssignment returns the assignment of db1, whose newest disk is the given one, with a new image.
func recordedAssignment(t *testing.T, newest *publish.VirtualDisk) *assignment {
	must.NeedRoot(t, "to change the owner of files and to mount")
	_, err := exec.LookPath("qemu-img")
	if err != nil {
		t.Skip("needs qemu-img")
	}
	image := filepath.Join(t.TempDir(), "image")
	writeFile(t, image, strings.Repeat("a", 512))
	spec := &publish.VirtualMachine{ID: 7, Name: "db1", Host: "n1", Identity: testIdentity, NewestDisk: newest}
	cluster := &publish.HostedCluster{VirtualSpec: publish.VirtualSpec{Name: "db", Image: image}}
	return &assignment{cluster: cluster, spec: spec, images: filepath.Dir(image)}
}

func TestNewDiskNeedsAReason(t *testing.T) {
	local, shared := &publish.VirtualDisk{Serial: 3}, &publish.VirtualDisk{Serial: 3, Shared: true}
	for name, c := range map[string]struct {
		newest  *publish.VirtualDisk
		ranOn   string
		replace bool
		want    string
	}{
		"a new VM":                       {nil, "", false, "serial 1, blank false"},
		"a reinstalled host":             {local, "", false, "is missing"},
		"the operator's consent":         {local, "", true, "serial 4, blank true"},
		"a failover":                     {local, "n2", false, "serial 4, blank true"},
		"a host without shared storage":  {shared, "n2", false, "is not set"},
		"the same with consent":          {shared, "n2", true, "serial 4, blank true"},
		"a failover before the VM's run": {nil, "n2", false, "serial 1, blank false"},
	} {
		a, vmDir := recordedAssignment(t, c.newest), filepath.Join(t.TempDir(), "db1.7")
		a.spec.Disk, a.spec.ReplaceDisk = c.ranOn, c.replace
		must.Do(t, makeVMDir(vmDir))
		_, err := provideDisk(t.Context(), vmDir, a, nil)
		got := fmt.Sprint(err)
		if l, _ := readLabel(filepath.Join(vmDir, diskFile)); l != nil {
			got = fmt.Sprintf("serial %d, blank %v", l.Serial, l.Blank)
		}
		if !strings.Contains(got, c.want) || hasLocalDisk(vmDir) != (err == nil) {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestStartChecksImageAndSerial(t *testing.T) {
	a, vmDir := recordedAssignment(t, nil), filepath.Join(t.TempDir(), "db1.7")
	must.Do(t, makeVMDir(vmDir))
	expect := func(after, want string, retained int) {
		t.Helper()
		_, err := provideDisk(t.Context(), vmDir, a, nil)
		disks, _ := retainedDisks{dir: filepath.Dir(vmDir)}.list(nil)
		if !strings.Contains(fmt.Sprint(err), want) || len(disks) != retained {
			t.Fatalf("after %s: %v with %d retained disks, want %s with %d", after, err, len(disks), want, retained)
		}
	}
	expect("the creation", "<nil>", 0)
	image := a.cluster.Image
	a.spec.NewestDisk, a.cluster.Image = &publish.VirtualDisk{Serial: 1}, image+".new"
	writeFile(t, a.cluster.Image, strings.Repeat("b", 512))
	expect("a change of the cluster's image", "<nil>", 0)
	must.Do(t, os.Remove(image))
	expect("the image's removal", "<nil>", 0)
	store := filepath.Join(filepath.Dir(vmDir), storeDir)
	must.Do(t, os.RemoveAll(store))
	expect("the loss of the kept image too", image+" is missing", 0)
	writeFile(t, image, strings.Repeat("a", 512))
	expect("the return of an equal image", "<nil>", 0)
	must.Do(t, os.RemoveAll(store))
	before, err := os.Stat(image)
	must.Do(t, err)
	time.Sleep(20 * time.Millisecond) // The clock of file times is coarse.
	writeFile(t, image, strings.Repeat("a", 511)+"c")
	must.Do(t, os.Chtimes(image, time.Time{}, before.ModTime()))
	expect("a change that keeps the size and the time", image+" has changed", 0)
	a.spec.ReplaceDisk = true
	expect("the operator's consent", "<nil>", 1)
	a.spec.NewestDisk.Serial, a.spec.ReplaceDisk = 3, false
	expect("a restore of dir from a backup", "is older than", 1)
}

func TestSharedDiskOfForgottenVMIsKeptAndRestored(t *testing.T) {
	a, d := recordedAssignment(t, nil), &sharedDisks{dir: t.TempDir(), local: t.TempDir(), node: "n1"}
	vmDir := filepath.Join(d.local, "db1.7")
	must.Do(t, d.provide(t.Context(), vmDir, a))
	old, err := os.Stat(d.path(vmDir))
	must.Do(t, err)
	expect := func(records publish.VirtualRecords, want publish.RetentionReason) *retainedDisk {
		t.Helper()
		d.period = time.Nanosecond
		must.Do(t, errors.Join(d.sweep(records, true), d.sweep(records, true)))
		disks, err := d.listRetained(records)
		if err != nil || len(disks) != 1 || disks[0].Reason != want || !disks[0].Shared {
			t.Fatalf("the retained disks are %+v, want one that is %s: %v", disks, want, err)
		}
		return &disks[0]
	}
	other := publish.VirtualRecords{{First: 7, Last: 7, Identity: otherIdentity, Deleted: true, Number: 1}}
	expect(publish.VirtualRecords{}, publish.RetainedUnknown)

	a.spec.Identity, other[0].Cluster, other[0].Deleted = otherIdentity, "db", false
	lock, err := lockDisk(d.path(vmDir))
	must.Do(t, err)
	if err := d.provide(t.Context(), vmDir, a); !errors.Is(err, errDiskInUse) {
		t.Errorf("while the forgotten VM runs, a start gives %v", err)
	}
	must.Do(t, errors.Join(lock.Close(), d.provide(t.Context(), vmDir, a)))
	other[0].Serial, other[0].Shared = 1, true
	must.Do(t, d.restore(expect(other, publish.RetainedUnknown), "db1", 7, &other[0]))
	expect(other, publish.RetainedUnused)
	must.Do(t, d.provide(t.Context(), vmDir, a))
	if now, err := os.Stat(d.path(vmDir)); err != nil || !os.SameFile(old, now) {
		t.Errorf("the new VM does not have the old disk: %v", err)
	}
	other[0].Serial = 2
	must.Do(t, errors.Join(d.sweep(other, true), d.sweep(other, true)))
	if disks, err := d.listRetained(other); len(disks) != 0 || err != nil {
		t.Errorf("the replaced disk has not expired: %+v, %v", disks, err)
	}
}

func TestRenamedHostKeepsItsSharedStorage(t *testing.T) {
	mount := t.TempDir()
	n1, n2 := sharedAt(t, "n1", mount), sharedAt(t, "n2", mount)
	for _, d := range []*sharedDisks{n1, n2, n1} {
		_, _ = d.verify()
	}
	for name, d := range map[string]*sharedDisks{"n2": n1, "n1": n2} {
		swapped := sharedAt(t, name, mount)
		swapped.local = d.local
		if confirmed, err := swapped.verify(); !confirmed || err != nil {
			t.Errorf("%s as %s: %v", d.node, name, err)
		}
	}
}

type failingDriver struct {
	fakeDriver
	err error
}

func (d *failingDriver) Start(context.Context, string, *assignment) (runningVM, error) {
	return nil, d.err
}

func TestFaultOfHostDoesNotCountAgainstVM(t *testing.T) {
	for _, c := range []struct {
		err                error
		hasData            bool
		givenUp, hostFault bool
	}{
		{fmt.Errorf("write seed: %w", syscall.ENOSPC), true, false, false},
		{errors.New("QEMU is not installed"), true, false, false},
		{errors.New("Failed to lock byte 100"), false, false, false},
		{errors.New("qemu-img: No space left on device"), false, true, true},
		{fmt.Errorf("no bridge: %w", qemu.ErrNetwork), false, true, true},
		{errors.New("invalid kernel header"), false, true, false},
	} {
		m, a := newVM(t.TempDir(), 7), diskAssignment("image", "")
		if c.hasData {
			a.spec.NewestDisk = &publish.VirtualDisk{Serial: 1}
		}
		for range startsMax {
			_ = m.start(t.Context(), &failingDriver{err: c.err}, a)
		}
		if r := m.report; r.GivenUp != c.givenUp || r.HostFault != c.hostFault || r.Why == "" {
			t.Errorf("%v: the report is %+v", c.err, r)
		}
	}
}

func TestVMStaysInFormerDir(t *testing.T) {
	h, state, next := newDiskHost(t), t.TempDir(), t.TempDir()
	_, unlock := lockFormerDirs(state, h.dir, zerolog.Nop())
	unlock()
	former, unlock := lockFormerDirs(state, next, zerolog.Nop())
	defer unlock()
	restart := func(desired *publish.HostedDocument) {
		h.reconciler = &reconciler{dir: next, driver: h.fake, client: h.client, node: "n1", log: zerolog.Nop(), stepWait: time.Minute}
		h.retention.former = former
		must.Do(t, h.adopt(t.Context()))
		h.resumeControl(t.Context())
		h.apply(desired)
	}
	if restart(assigned(1, "")); h.fake.started != 1 || len(h.fake.runs) != 1 {
		t.Fatalf("%d VMs run after %d starts", len(h.fake.runs), h.fake.started)
	}
	stopped := unassigned(1)
	stopped.Keep = []uint64{8}
	h.apply(stopped)
	must.Do(t, exec.CommandContext(t.Context(), "cp", "-a", filepath.Dir(h.disk), next).Run())
	must.Do(t, os.Chtimes(h.disk, time.Time{}, time.Now().Add(time.Minute)))
	if restart(stopped); h.vms[8].dir != filepath.Dir(h.disk) {
		t.Errorf("the VM uses the outdated copy %s", h.vms[8].dir)
	}
	must.Do(t, h.expectRetained("data")[0].remove())
	must.Do(t, exec.CommandContext(t.Context(), "cp", "-a", filepath.Dir(h.disk), next).Run())
	must.Do(t, os.Chtimes(h.disk, time.Time{}, time.Now().Add(-time.Minute)))
	if restart(stopped); filepath.Dir(h.vms[8].dir) != next {
		t.Errorf("the VM uses %s instead of its current copy", h.vms[8].dir)
	}
	must.Do(t, os.RemoveAll(h.vms[8].dir)) // The new file system is not mounted.
	stopped.Records[0].Serial = 1
	restart(stopped)
	h.expectRetained("data")
}

// TestUnrecordedOwnerIsNoTakeover covers a VM that has arrived while the storage was too full to record its new host.
func TestUnrecordedOwnerIsNoTakeover(t *testing.T) {
	fake := &fakeDriver{runs: map[string]*fakeVM{}}
	rec := newTestReconciler(t, t.TempDir(), fake)
	shared, vmDir := &sharedDisks{dir: t.TempDir(), local: rec.dir, node: "n2"}, filepath.Join(rec.dir, "mpi2.8")
	must.Do(t, makeVMDir(vmDir))
	writeFile(t, filepath.Join(vmDir, seedFile), `{"instance-id":"rollcall-8","local-hostname":"mpi2"}`)
	writeFile(t, shared.recordPath(vmDir), "n1")
	must.NeedRoot(t, "to change the owner of files and to mount")
	created := filepath.Dir(shared.recordPath(vmDir))
	if err := syscall.Mount(created, created, "", syscall.MS_BIND, ""); err != nil {
		t.Skip("needs bind mounts: ", err)
	}
	defer func() { must.Do(t, syscall.Unmount(created, syscall.MNT_DETACH)) }()
	must.Do(t, syscall.Mount("", created, "", syscall.MS_REMOUNT|syscall.MS_BIND|syscall.MS_RDONLY, ""))
	rec.disks = shared
	rec.reconcile(t.Context(), assigned(1, ""), false)
	cutOff := assigned(1, "")
	cutOff.Valid = false
	for _, when := range []string{"before", "after"} {
		if rec.reconcile(t.Context(), cutOff, false); len(fake.runs) != 1 {
			t.Fatalf("the guest was killed %s a restart of rollcall-vmd", when)
		}
		rec = newTestReconciler(t, rec.dir, fake)
		rec.disks = shared
	}
}

func FuzzParseLabel(f *testing.F) {
	f.Add([]byte(`{"identity":"0123456789abcdef00000001","serial":1,"image":"/i","obsolete":"2027-01-01T00:00:00Z"}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		if l, err := parseLabel(text); err == nil && (l.Serial == 0 || l.belongsTo(nil)) {
			t.Errorf("%q gives %+v", text, l)
		}
	})
}
