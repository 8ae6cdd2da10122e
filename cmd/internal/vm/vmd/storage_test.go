package vmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rollcall/cmd/internal/vm/vmd/qemu"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// expectVerdict calls verify, and compares the outcome with "confirmed", "usable" or a part of the error.
func expectVerdict(t *testing.T, what string, d *sharedDisks, want string) {
	t.Helper()
	got := "usable"
	if confirmed, err := d.verify(); err != nil {
		got = err.Error()
	} else if confirmed {
		got = "confirmed"
	}
	if !strings.Contains(got, want) {
		t.Fatalf("%s: %s: %s, want %s", what, d.node, got, want)
	}
}

// confirmedPair returns two hosts that have confirmed the storage, which they have mounted at the given paths.
func confirmedPair(t *testing.T, node1, mount1, node2, mount2 string) (first, second *sharedDisks) {
	t.Helper()
	first, second = sharedAt(t, node1, mount1), sharedAt(t, node2, mount2)
	expectVerdict(t, "the first host", first, "no other host")
	expectVerdict(t, "the second host", second, "confirmed")
	expectVerdict(t, "the first host, after the second", first, "confirmed")
	return first, second
}

func TestStorageIsConfirmedOnlyIfShared(t *testing.T) {
	server, bare := filepath.Join(t.TempDir(), "lab"), filepath.Join(t.TempDir(), "lab")
	n1, n2 := sharedAt(t, "n1", filepath.Dir(bare)), sharedAt(t, "n2", filepath.Dir(server))
	for range 2 {
		expectVerdict(t, "the very first host sees a bare mount point", n1, "no other host")
		expectVerdict(t, "the second host is alone on the storage", n2, "no other host")
	}
	n1.dir = server
	expectVerdict(t, "after the mount", n1, "confirmed")
	expectVerdict(t, "after the mount", n2, "confirmed")
	n1.dir = bare
	expectVerdict(t, "the mount point contains the host's earlier file", n1, "is not the storage")

	must.Do(t, os.RemoveAll(server)) // The server now exports an empty directory to all hosts.
	n1.dir = server
	for _, d := range []*sharedDisks{n1, n2, n1} {
		expectVerdict(t, "all hosts see empty storage", d, "is not the storage")
	}
	for _, d := range []*sharedDisks{n1, n2} {
		must.Do(t, os.Remove(filepath.Join(d.local, storageTokenFile)))
		_, _ = d.verify()
	}
	expectVerdict(t, "after the remedy", n1, "confirmed")
}

func TestOnlyHostRemembersStorageOnceItHasDisks(t *testing.T) {
	d := sharedAt(t, "n1", t.TempDir())
	d.others = nil
	expectVerdict(t, "before the mount", d, "confirmed")
	bare := d.dir
	d.dir = t.TempDir()
	writeFile(t, d.path("db1.7"), "data")
	expectVerdict(t, "after the mount", d, "confirmed")
	d.dir = bare
	expectVerdict(t, "without the mount", d, "is not the storage")
}

// TestStorageOfReleasedHostsIsAccepted covers the first host that starts on the storage of release 0.3, which has
// only disks.
func TestStorageOfReleasedHostsIsAccepted(t *testing.T) {
	d := sharedAt(t, "n1", t.TempDir())
	writeFile(t, d.path("db1.7"), "data")
	expectVerdict(t, "the disk may be a stray one below the mount point", d, "usable")
	must.Do(t, d.provide(t.Context(), filepath.Join(d.local, "db1.7"), diskAssignment("", "")))
	if err := d.provide(t.Context(), filepath.Join(d.local, "db2.8"), diskAssignment("", "")); err == nil ||
		!strings.Contains(err.Error(), "no other host") {
		t.Errorf("creating a disk on storage that is not confirmed gives %v", err)
	}
}

func diskAssignment(image, previousHost string, unavailable ...string) *assignment {
	return &assignment{
		cluster: &publish.HostedCluster{VirtualSpec: publish.VirtualSpec{Image: image}, Unavailable: unavailable},
		spec:    &publish.VirtualMachine{ID: 7, Identity: testIdentity, Disk: previousHost},
		images:  filepath.Dir(image),
	}
}

func TestDiskIsCreatedOnlyOnce(t *testing.T) {
	if _, err := exec.LookPath("qemu-img"); err != nil {
		t.Skip("needs qemu-img: ", err)
	}
	must.NeedRoot(t, "needs root, because each VM has its own user")
	image, mount, otherMount := filepath.Join(t.TempDir(), "image"), t.TempDir(), t.TempDir()
	writeFile(t, image, strings.Repeat("x", 512))
	n1, n2 := confirmedPair(t, "n1", mount, "n2", mount)
	n3, _ := confirmedPair(t, "n3", otherMount, "n4", otherMount)
	expect := func(what string, d *sharedDisks, name string, a *assignment, want string) {
		t.Helper()
		path, err := provideDisk(t.Context(), filepath.Join(d.local, name), a, d)
		if got := fmt.Sprint(err); !strings.Contains(got, want) || diskExists(path) != (err == nil) {
			t.Errorf("%s: %s, want %s; the disk exists: %v", what, got, want, diskExists(path))
		}
	}
	const created = "<nil>"
	expect("a new VM", n1, "db1.7", diskAssignment(image, ""), created)
	expect("on other storage", n3, "db1.7", diskAssignment(image, "n1"), "n1 has never used")
	expect("the previous host crashed before the first start", n2, "db2.8", diskAssignment(image, "n1"), created)
	expect("the previous host never had the storage", n2, "db3.9", diskAssignment(image, "n3", "n3"), created)
	must.Do(t, os.Truncate(n1.path("db1.7"), 0))
	expect("a truncated disk", n2, "db1.7", diskAssignment(image, "n1"), "is missing")
	must.Do(t, os.Remove(n1.path("db1.7")))
	expect("a deleted disk", n2, "db1.7", diskAssignment(image, "n1"), "is missing")

	writeFile(t, n1.path("old1.10"), "created by release 0.3")
	must.Do(t, os.Chown(n1.path("old1.10"), int(userOf(10)), -1))
	must.Do(t, n1.sweep(publish.VirtualRecords{deletedVM(7), existingVM("db2", 8), existingVM("db3", 9), existingVM("old1", 10)}, false))
	must.Do(t, os.Remove(n1.path("old1.10")))
	expect("a deleted disk of a release", n2, "old1.10", diskAssignment(image, "n1"), "is missing")
	if _, err := os.Stat(filepath.Join(n1.dir, createdDir, "db1.7.qcow2")); err == nil {
		t.Error("the record of a deleted VM is left")
	}
}

// TestMissingDiskKeepsVMOnItsHost checks that the host does not give up, because another host would start the VM from
// its image.
func TestMissingDiskKeepsVMOnItsHost(t *testing.T) {
	m, a := newVM(t.TempDir(), 7), diskAssignment("image", "")
	writeFile(t, filepath.Join(m.dir, seedFile), "")
	for range startsMax + 1 {
		_ = m.start(t.Context(), &lockingDriver{}, a)
	}
	if r := m.report; r.GivenUp || r.State != publish.MachineWaits || !strings.Contains(r.Why, diskFile+" is missing") {
		t.Errorf("the report is %+v", r)
	}
}

func TestHostThatLostItsDisksSettingCreatesNoDisk(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, storageTokenFile), "token")
	m := newVM(filepath.Join(dir, "db1.7"), 7)
	_ = m.start(t.Context(), &lockingDriver{}, diskAssignment("image", ""))
	if r := m.report; r.State != publish.MachineWaits || !strings.Contains(r.Why, "disks in [virtual] is not set") || hasLocalDisk(m.dir) {
		t.Errorf("the report is %+v", r)
	}
}

func TestLongWaitForLockNamesRemedy(t *testing.T) {
	m, d := newVM(t.TempDir(), 7), &fakeDriver{startErr: `Failed to get "write" lock`}
	for _, age := range []time.Duration{0, lockPatience} {
		m.report.Since = m.report.Since.Add(-age)
		if _ = m.start(t.Context(), d, diskAssignment("image", "")); strings.Contains(m.report.Why, "NFS 3") != (age > 0) {
			t.Errorf("after %v: %s", age, m.report.Why)
		}
	}
}

func TestHungStorageAffectsOnlyItsVMs(t *testing.T) {
	mount := t.TempDir()
	d, _ := confirmedPair(t, "n1", mount, "n2", mount)
	writeFile(t, d.path("db1.7"), "data")
	h := startStorageHost(t, d)
	d.verifyMu.Lock() // Every start and every probe now blocks inside callStorage.
	h.checkHungStorage(d.verifyMu.Unlock)
}

func TestHungStartEndsWithTheLease(t *testing.T) {
	mount := t.TempDir()
	d, _ := confirmedPair(t, "n1", mount, "n2", mount)
	writeFile(t, d.path("db1.7"), "data")
	h := startStorageHost(t, d)
	d.verifyMu.Lock()
	h.assign(true, withDisk)
	h.assign(false, withDisk)
	h.await("the start is abandoned", withDisk, func(r publish.MachineReport) bool { return r.Why == errStorageHangs.Error() })
	d.verifyMu.Unlock()
	h.awaitAbandonedStart()
}

func TestHungStorageCallsAreLimited(t *testing.T) {
	hang, began := make(chan struct{}), make(chan struct{}, 2*storageCallsMax)
	call := func(ctx context.Context, i int) error {
		_, err := callStorage(ctx, fmt.Sprint(i), func() (bool, error) { began <- struct{}{}; <-hang; return true, nil })
		return err
	}
	results := make(chan error)
	for i := range storageCallsMax + 10 {
		go func() { results <- call(t.Context(), i) }()
	}
	for range 10 {
		if err := <-results; !errors.Is(err, errStorageHangs) || len(began) > storageCallsMax {
			t.Errorf("with %d calls under way, another one gives %v", len(began), err)
		}
	}
	close(hang)
	for range storageCallsMax {
		<-results
	}
}

// stuckVM is a fake VM whose process is blocked in the kernel.
type stuckVM struct{ fakeVM }

func (*stuckVM) Kill() error { return fmt.Errorf("process 1 %w", qemu.ErrExiting) }

func TestKilledVMCountsAsStopped(t *testing.T) {
	m := newVM(t.TempDir(), 7)
	m.guest = &stuckVM{}
	if err := m.stop(); err != nil || m.guest != nil {
		t.Errorf("stopping a VM whose process cannot exit yet gives %v", err)
	}
}

func FuzzIDInName(f *testing.F) {
	f.Add("db1.7.qcow2.claimed")
	f.Fuzz(func(t *testing.T, name string) {
		if id, found := idInName(name); found && !strings.Contains(name, fmt.Sprint(id)) {
			t.Errorf("%q contains the ID %d", name, id)
		}
	})
}
