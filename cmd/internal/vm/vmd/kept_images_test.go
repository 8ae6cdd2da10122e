package vmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/vm/image"
	"rollcall/cmd/internal/vm/vmd/qemu"
	"rollcall/tests/must"
)

// originalBase is the content of recordedDisk.base.
var originalBase = strings.Repeat("a", 512)

// start does what a start of the VM does with its disk, and returns the content of the last file in the chain that
// QEMU would open.
func (d *recordedDisk) start(t *testing.T) (string, error) {
	t.Helper()
	if usable, err := checkDisk(t.Context(), d.path, d.assignment, retainedNear(filepath.Dir(d.path)), false); !usable {
		return "", fmt.Errorf("the disk is not usable: %w", err)
	}
	l, err := readLabel(d.path)
	must.Do(t, err)
	instead, err := l.convertDisk(t.Context(), d.path, d.images)
	if instead != "" {
		return lastLayerOf(t, instead), err
	}
	return lastLayerOf(t, d.path), err
}

func (d *recordedDisk) expectStart(t *testing.T, when string) {
	t.Helper()
	if got, err := d.start(t); got != originalBase || err != nil {
		t.Fatalf("%s, the disk does not get its image, but %.10q: %v", when, got, err)
	}
}

func lastLayerOf(t *testing.T, path string) string {
	files, _, err := chainOf(path)
	if err != nil {
		return err.Error()
	}
	text, err := os.ReadFile(files[len(files)-1])
	must.Do(t, err)
	return string(text)
}

// replaceImage overwrites the backing file of the image in place, and removes the image itself.
func (d *recordedDisk) replaceImage(t *testing.T) {
	writeFile(t, d.base, strings.Repeat("b", 512))
	must.Do(t, os.Remove(d.cluster.Image))
}

func (d *recordedDisk) keptImage(t *testing.T) string {
	l, err := readLabel(d.path)
	must.Do(t, err)
	return l.keptImage(d.path)
}

func (d *recordedDisk) keeper(roots ...string) *imageKeeper {
	return &imageKeeper{roots: roots, images: d.images, log: zerolog.Nop()}
}

// newLocalDisk returns a disk of release 0.8 and the directory for VMs that contains it.
func newLocalDisk(t *testing.T) (_ *recordedDisk, dir string) {
	dir = t.TempDir()
	return newRecordedDisk(t, filepath.Join(dir, "db1.7", diskFile)), dir
}

func copyDisk(t *testing.T, from, to string) {
	for _, suffix := range []string{"", labelSuffix} {
		text, err := os.ReadFile(from + suffix)
		must.Do(t, err)
		writeFile(t, to+suffix, string(text))
	}
}

func TestConvertedDiskSurvivesItsImage(t *testing.T) {
	d, _ := newLocalDisk(t)
	d.expectStart(t, "at the conversion")
	d.replaceImage(t)
	d.expectStart(t, "after the image was replaced")
	l, err := readLabel(d.path)
	must.Do(t, err)
	want := *d.spec.NewestDisk
	want.Revision++
	if diff := cmp.Diff(want, l.report(new(existingVM("db1", 7))).VirtualDisk); diff != "" {
		t.Errorf("the conversion has changed the report on the disk:\n%s", diff)
	}
	text, err := os.ReadFile(d.path + labelSuffix)
	must.Do(t, err)
	stored, err := parseLabel(text)
	if named, _, _ := image.Backing(d.path); err != nil || stored.Image != named {
		t.Errorf("release 0.8 would reject the label %s of a disk that names %s: %v", text, named, err)
	}
}

func TestConversionSurvivesACrashBeforeTheLabel(t *testing.T) {
	d, _ := newLocalDisk(t)
	before, err := os.ReadFile(d.path + labelSuffix)
	must.Do(t, err)
	d.expectStart(t, "at the conversion")
	writeFile(t, d.path+labelSuffix, string(before))
	d.replaceImage(t)
	d.expectStart(t, "with the label from before the conversion")
}

// TestKeeperProtectsDisksBeforeTheirNextStart covers the disks that are stopped, running or retained during an upgrade.
func TestKeeperProtectsDisksBeforeTheirNextStart(t *testing.T) {
	for _, name := range []string{"db1.7/" + diskFile, "db1.7.qcow2", retainedDir + "/db1.7.1.0000000a.qcow2"} {
		root := t.TempDir()
		d := newRecordedDisk(t, filepath.Join(root, name))
		must.Do(t, errors.Join(d.keeper(root).keepAll(t.Context())...))
		d.replaceImage(t)
		if got := lastLayerOf(t, d.path); isRetained(d.path) && got != originalBase {
			t.Errorf("qemu-img would read %.80q through the retained disk", got)
		}
		if l, _ := readLabel(d.path); l.missingImage(d.path) != "" {
			t.Errorf("%s could not be restored", name)
		}
		d.expectStart(t, "in "+name)
	}
}

// TestDiskIsConvertedWhenItIsRetained covers a VM that is removed before its first start after an upgrade.
func TestDiskIsConvertedWhenItIsRetained(t *testing.T) {
	d, dir := newLocalDisk(t)
	ctx, cancel := context.WithTimeout(t.Context(), keeperInterval/2)
	var keeper sync.WaitGroup
	defer keeper.Wait()
	defer cancel()
	await := func(what string, cond func() bool) {
		for !cond() {
			if !interruptible.Sleep(ctx, 10*time.Millisecond) {
				t.Fatalf("timed out until %s", what)
			}
		}
	}
	keeper.Go(func() { d.keeper(dir).run(ctx, localDisksChanged) })
	await("the image is kept", func() bool { return diskExists(d.keptImage(t)) })
	d.replaceImage(t)
	retained := filepath.Join(dir, retainedDir, "db1.7.1.0000000a.qcow2")
	must.Do(t, errors.Join(makeDir(filepath.Dir(retained)), moveDisk(d.path, retained)))
	await("the disk names that image", func() bool { return lastLayerOf(t, retained) == originalBase })
}

func TestKeeperReportsAnImageThatHasChanged(t *testing.T) {
	d, dir := newLocalDisk(t)
	writeFile(t, d.base, strings.Repeat("b", 1024))
	if err := errors.Join(d.keeper(dir).keepAll(t.Context())...); !strings.Contains(fmt.Sprint(err), "has changed") {
		t.Errorf("the keeper reports %v", err)
	}
}

// TestDiskInUseIsNotConverted holds a lock as the source of a live migration does.
func TestDiskInUseIsNotConverted(t *testing.T) {
	d, dir := newLocalDisk(t)
	f, err := os.Open(d.path)
	must.Do(t, err)
	defer f.Close()
	must.Do(t, unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: 101, Len: 1}))
	must.Do(t, errors.Join(d.keeper(dir).keepAll(t.Context())...))
	d.replaceImage(t)
	d.expectStart(t, "while it is in use")
	if named, _, _ := image.Backing(d.path); named != d.cluster.Image {
		t.Errorf("a disk in use was changed to name %s", named)
	}
}

func TestDamagedKeptImageIsNeverUsed(t *testing.T) {
	d, _ := newLocalDisk(t)
	d.expectStart(t, "at the conversion")
	damage := func() { must.Do(t, os.Truncate(filepath.Join(filepath.Dir(d.keptImage(t)), "1"), 100)) }
	damage()
	d.expectStart(t, "with a damaged copy and an intact original")
	damage()
	d.replaceImage(t)
	if _, err := d.start(t); !strings.Contains(fmt.Sprint(err), "has no intact copy") {
		t.Errorf("the start with a damaged image returns %v", err)
	}
}

func TestKeptImageFollowsItsDisk(t *testing.T) {
	d, dir := newLocalDisk(t)
	d.expectStart(t, "at the conversion")
	d.replaceImage(t)
	moved := filepath.Join(t.TempDir(), "moved")
	must.Do(t, os.Rename(dir, moved))
	d.path = filepath.Join(moved, "db1.7", diskFile)
	d.expectStart(t, "after the whole directory has moved")

	later := t.TempDir()
	writeFile(t, filepath.Join(later, dirsFile), fmt.Sprintf("[%q,%q]", later, moved))
	must.Do(t, os.Rename(filepath.Dir(d.path), filepath.Join(later, "db1.7")))
	d.path = filepath.Join(later, "db1.7", diskFile)
	d.expectStart(t, "after only the VM's directory has moved")
	must.Do(t, os.RemoveAll(moved))
	d.expectStart(t, "after the former directory was removed")
}

func TestKeptImageIsDeletedOnlyOnProof(t *testing.T) {
	d, dir := newLocalDisk(t)
	d.expectStart(t, "at the conversion")
	d.replaceImage(t)
	kept, aside := d.keptImage(t), filepath.Join(t.TempDir(), diskFile)
	retained := filepath.Join(dir, retainedDir, "db1.7.1.0000000a.qcow2")
	expectKept := func(when string) {
		t.Helper()
		must.Do(t, d.keeper(dir).collect())
		if !diskExists(kept) {
			t.Fatalf("the image was deleted %s", when)
		}
	}
	must.Do(t, moveDisk(d.path, aside))
	expectKept("while an operator had moved the disk aside")
	must.Do(t, moveDisk(aside, d.path))
	copyDisk(t, d.path, retained)
	must.Do(t, removeDisk(d.path))
	expectKept("although a copy of the disk is retained")
	must.Do(t, removeDisk(retained))
	must.Do(t, d.keeper(dir).collect())
	if left, err := os.ReadDir(filepath.Join(dir, storeDir)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("after the last disk was deleted, the store contains %v: %v", left, err)
	}
}

// TestDisksShareOneCopy lets many disks race for a store, and for its keeper, as the hosts of a shared storage do.
func TestDisksShareOneCopy(t *testing.T) {
	d, root := newLocalDisk(t)
	first, err := readLabel(d.path)
	must.Do(t, err)
	var all sync.WaitGroup
	kept := make([]string, 16)
	for i := range kept {
		l, path := *first, filepath.Join(root, fmt.Sprintf("db%d.%[1]d.qcow2", i+1))
		l.DiskID = image.NewDiskID()
		kept[i] = l.keptImage(path)
		all.Go(func() {
			err := errImagePending
			for err == errImagePending && t.Context().Err() == nil {
				err = d.keeper(root).collect()
				if err == nil {
					err = l.keepImage(t.Context(), path, d.images)
				}
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	var inodes []uint64
	for _, path := range kept {
		info, err := os.Stat(path)
		must.Do(t, err)
		inodes = append(inodes, info.Sys().(*syscall.Stat_t).Ino)
	}
	if len(slices.Compact(inodes)) != 1 {
		t.Errorf("the store has several copies of one image: %v", inodes)
	}
}

func TestStoreTakesNoPrivateFileFromOutside(t *testing.T) {
	d, dir := newLocalDisk(t)
	private := filepath.Join(t.TempDir(), "private")
	must.Do(t, errors.Join(os.Rename(d.base, private), os.Chmod(private, 0o600), os.Symlink(private, d.base)))
	err := errors.Join(d.keeper(dir).keepAll(t.Context())...)
	if !strings.Contains(fmt.Sprint(err), "leads out of the images directory") || diskExists(d.keptImage(t)) {
		t.Errorf("the keeper reports %v", err)
	}
}

func TestFullFileSystemOnlyPostponesTheConversion(t *testing.T) {
	must.NeedRoot(t, "to mount a small file system")
	dir := t.TempDir()
	must.Do(t, unix.Mount("tmpfs", dir, "tmpfs", 0, "size=1m"))
	defer func() { must.Do(t, unix.Unmount(dir, unix.MNT_DETACH)) }()
	d := newRecordedDisk(t, filepath.Join(dir, "db1.7", diskFile))
	free, err := freeSpace(dir)
	must.Do(t, err)
	writeFile(t, dir+"/filler", strings.Repeat("x", int(free)-os.Getpagesize())) // The label needs one page.
	d.expectStart(t, "on a full file system")
	if left, err := listStore(filepath.Join(dir, storeDir)); len(left) > 0 || err != nil {
		t.Errorf("the failed copy has left %v: %v", left, err)
	}
	must.Do(t, os.Remove(dir+"/filler"))
	d.expectStart(t, "with free space")
	d.replaceImage(t)
	d.expectStart(t, "after the image was replaced")
}

// TestQEMUReadsConvertedDisk converts a disk that qemu-img has created, twice, because the name has two places.
func TestQEMUReadsConvertedDisk(t *testing.T) {
	a, dir := recordedAssignment(t, nil), t.TempDir()
	run := func(args ...string) {
		t.Helper()
		if out, err := exec.CommandContext(t.Context(), "qemu-img", args...).CombinedOutput(); err != nil {
			t.Fatalf("qemu-img %v: %v: %s", args, err, out)
		}
	}
	top, want := filepath.Join(a.images, "top"), filepath.Join(t.TempDir(), "want")
	writeFile(t, want, originalBase)
	run("create", "-f", "qcow2", "-o", "cluster_size=512", "-F", "raw", "-b", "image", top)
	d := &recordedDisk{assignment: a, path: filepath.Join(dir, "db1.7", diskFile), base: a.cluster.Image}
	a.cluster.Image = top
	must.Do(t, errors.Join(makeVMDir(filepath.Dir(d.path)), qemu.CreateDisk(t.Context(), d.path, top, image.NewDiskID(), 0, 0)))
	l, err := relabel(d.path, nil, ownerIn(a), 1, false)
	must.Do(t, errors.Join(err, l.save(d.path)))
	d.expectStart(t, "at the conversion")
	d.replaceImage(t)
	for range 3 {
		run("check", d.path)
		run("compare", d.path, want)
		moved := filepath.Join(t.TempDir(), "moved")
		must.Do(t, os.Rename(dir, moved))
		dir, d.path = moved, filepath.Join(moved, "db1.7", diskFile)
		d.expectStart(t, "after a move")
	}
}
