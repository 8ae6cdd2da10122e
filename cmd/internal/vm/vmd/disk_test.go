package vmd

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/vm/image"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// These tests need neither root nor QEMU, because mutants rely on them.

// writeQCOW2 writes the header of a qcow2 file with a backing file and a new ID.
func writeQCOW2(t *testing.T, path, backing string) {
	t.Helper()
	const headerLength, nameAt = 112, 120
	head := make([]byte, nameAt)
	copy(head, "QFI\xfb\x00\x00\x00\x03")
	binary.BigEndian.PutUint64(head[8:], nameAt)
	binary.BigEndian.PutUint32(head[16:], uint32(len(backing)))
	binary.BigEndian.PutUint32(head[20:], 16) // A cluster has 64 KiB.
	binary.BigEndian.PutUint32(head[100:], headerLength)
	writeFile(t, path, string(head)+backing)
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	must.Do(t, err)
	defer f.Close()
	must.Do(t, image.SetDiskID(f, image.NewDiskID()))
}

// recordedDisk is the disk of db1, whose image has the backing file base. It is recorded as number 2 in revision 5. As
// release 0.8 has created it, it has no kept image.
type recordedDisk struct {
	*assignment
	path, base string
}

func newRecordedDisk(t *testing.T, path string) *recordedDisk {
	images := t.TempDir()
	d, top := &recordedDisk{path: path, base: filepath.Join(images, "base")}, filepath.Join(images, "top")
	writeFile(t, d.base, strings.Repeat("a", 512))
	writeQCOW2(t, top, "base")
	writeQCOW2(t, path, top)
	l, err := relabel(path, nil, diskOwner{"db1", 7, testIdentity}, 2, false)
	must.Do(t, err)
	l.Revision, l.Recorded = 5, true
	must.Do(t, l.checkImage(t.Context(), time.Minute))
	must.Do(t, l.save(path))
	d.assignment = &assignment{
		cluster: &publish.HostedCluster{VirtualSpec: publish.VirtualSpec{Name: "db", Image: top}},
		spec:    &publish.VirtualMachine{ID: 7, Name: "db1", Identity: testIdentity, NewestDisk: new(l.VirtualDisk)},
		images:  images,
	}
	return d
}

func TestVMStartsOnlyWithItsNewestDisk(t *testing.T) {
	outdate := func(d *recordedDisk) { d.spec.NewestDisk.Revision++ }
	unlabel := func(d *recordedDisk) { must.Do(t, os.Remove(d.path+labelSuffix)) }
	swap := func(d *recordedDisk) { writeQCOW2(t, d.path, d.cluster.Image) }
	changeBase := func(d *recordedDisk) { writeFile(t, d.base, strings.Repeat("b", 1024)) }
	removeImage := func(d *recordedDisk) { must.Do(t, os.Remove(d.cluster.Image)) }
	consent := func(d *recordedDisk) { d.spec.ReplaceDisk = true }
	accept := func(d *recordedDisk) { d.spec.AcceptDisk = true }
	share := func(d *recordedDisk) { d.spec.NewestDisk.Shared = true }
	for name, c := range map[string]struct {
		changes []func(*recordedDisk)
		want    string
	}{
		"no change":                              {nil, "starts with 2.6, blank false"},
		"a shared disk":                          {[]func(*recordedDisk){share}, "starts with 2.6, blank false"},
		"an outdated shared disk":                {[]func(*recordedDisk){share, outdate}, "is older than"},
		"an outdated copy":                       {[]func(*recordedDisk){outdate}, "is older than"},
		"an accepted outdated copy":              {[]func(*recordedDisk){outdate, accept}, "starts with 3.0, blank true"},
		"an abandoned outdated copy":             {[]func(*recordedDisk){outdate, consent}, "makes way"},
		"no label":                               {[]func(*recordedDisk){unlabel}, "has no label"},
		"an accepted disk without a label":       {[]func(*recordedDisk){unlabel, accept}, "starts with 3.0, blank true"},
		"the label of another disk":              {[]func(*recordedDisk){swap}, "has no label"},
		"a changed backing file":                 {[]func(*recordedDisk){changeBase}, "has changed"},
		"no label and a changed image":           {[]func(*recordedDisk){unlabel, changeBase, accept}, "has changed"},
		"an abandoned disk with a changed image": {[]func(*recordedDisk){changeBase, consent}, "makes way"},
		"consent without a usable image":         {[]func(*recordedDisk){removeImage, consent}, "is missing"},
	} {
		d := newRecordedDisk(t, filepath.Join(t.TempDir(), "db1.7", diskFile))
		for _, change := range c.changes {
			change(d)
		}
		usable, err := checkDisk(t.Context(), d.path, d.assignment, retainedNear(filepath.Dir(d.path)), d.spec.NewestDisk.Shared)
		got := "makes way"
		if l, _ := readLabel(d.path); usable {
			got = fmt.Sprintf("starts with %d.%d, blank %v", l.Serial, l.Revision, l.Blank)
		} else if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("with %s: %s, want %s", name, got, c.want)
		}
	}
}

// TestMissingDiskThatIsRetainedIsNamed covers a return to a table from before the VM was deleted.
func TestMissingDiskThatIsRetainedIsNamed(t *testing.T) {
	d := newRecordedDisk(t, filepath.Join(t.TempDir(), "db1.7", diskFile))
	vmDir := filepath.Dir(d.path)
	must.Do(t, retainedNear(vmDir).add(d.path, "db1.7"))
	if _, err := provideDisk(t.Context(), vmDir, d.assignment, nil); err == nil || !strings.Contains(err.Error(), "rollcall vc disks restore db1.") {
		t.Errorf("the start gives %v, want the advice to restore the disk", err)
	}
}

func TestAcceptingCreatesNoDisk(t *testing.T) {
	d := newRecordedDisk(t, filepath.Join(t.TempDir(), "db1.7", diskFile))
	d.spec.AcceptDisk = true
	must.Do(t, os.Remove(d.path))
	if _, err := provideDisk(t.Context(), filepath.Dir(d.path), d.assignment, nil); err == nil || !strings.Contains(err.Error(), "is missing") {
		t.Errorf("a start without the accepted disk gives %v, want a missing disk", err)
	}
}

func TestHostWithoutImageGivesUpOnlyVMsThatCanRunElsewhere(t *testing.T) {
	_, _, noImage := chainOf(filepath.Join(t.TempDir(), "image"))
	other := &diskLabel{VirtualDisk: publish.VirtualDisk{Image: filepath.Join(t.TempDir(), "image"), Checksum: "0"}}
	writeFile(t, other.Image, strings.Repeat("a", 512))
	otherImage := other.checkImage(t.Context(), time.Minute)
	local, shared := &publish.VirtualDisk{Serial: 1}, &publish.VirtualDisk{Serial: 1, Shared: true}
	for name, c := range map[string]struct {
		err              error
		recorded         *publish.VirtualDisk
		hasDisk, givesUp bool
	}{
		"a shared disk":                   {noImage, shared, false, true},
		"a shared disk and another image": {otherImage, shared, false, true},
		"a local disk and another image":  {otherImage, local, true, false},
		"no disk yet":                     {noImage, nil, false, true},
		"a local disk":                    {noImage, local, true, false},
		"an unrecorded local disk":        {noImage, nil, true, false},
		"a missing shared disk":           {missingDisk("db1.7.qcow2"), shared, false, false},
	} {
		m, a, d := newVM(t.TempDir(), 7), diskAssignment("image", ""), &failingDriver{err: c.err}
		if a.spec.NewestDisk = c.recorded; c.hasDisk {
			writeFile(t, filepath.Join(m.dir, diskFile), "data")
		}
		if _ = m.start(t.Context(), d, a); m.report.GivenUp {
			t.Errorf("with %s, the host does not wait for the image", name)
		}
		m.report.Since = m.report.Since.Add(-time.Hour)
		_ = m.start(t.Context(), d, a)
		if r := m.report; r.State != publish.MachineWaits || r.GivenUp != c.givesUp || r.HostFault != c.givesUp {
			t.Errorf("with %s, the report after an hour is %+v", name, r)
		}
	}
}

func TestHostWithNewestDiskCreatesNoBlankOne(t *testing.T) {
	vmDir := filepath.Join(t.TempDir(), "db1.7")
	d := newRecordedDisk(t, filepath.Join(vmDir, diskFile))
	must.Do(t, retainDisk(vmDir))
	d.spec.Disk = "former"
	if _, err := provideDisk(t.Context(), vmDir, d.assignment, nil); !errors.Is(err, errDiskRetained) {
		t.Errorf("the host creates a blank disk: %v", err)
	}
}

func TestReplacedDiskNeverReturnsByItself(t *testing.T) {
	h, desired := newDiskHost(t), assigned(1, "")
	desired.Records[0].Serial = 1
	h.apply(desired)
	desired = unassigned(2)
	desired.Records[0].Serial, desired.ExpireDisks = 2, true
	h.apply(desired)
	desired.Records[0].Serial, desired.Keep = 1, []uint64{8} // The cluster returns to an older table.
	h.apply(desired)
	h.expectRetained("data")
	if r := h.reclaimDisks(h.pass); len(r) != 1 || !r[0].Disk.Missing {
		t.Errorf("the host reports %+v", r)
	}
}

func TestHostOutdatesCopiesOfItsDisk(t *testing.T) {
	h, desired := newDiskHost(t), assigned(1, "")
	desired.Records[0].Serial, desired.Records[0].Copied = 1, true
	h.apply(desired)
	if l, err := readLabel(h.disk); err != nil || l.Revision != 1 {
		t.Errorf("the copy is as new as the disk: %+v, %v", l, err)
	}
}

func TestSweepMovesOnlyTheDisksOfVMs(t *testing.T) {
	for name, c := range map[string]struct {
		file     string
		record   publish.VirtualRecord
		retained bool
	}{
		"an operator's copy":    {"backup1.7.qcow2", publish.VirtualRecord{Identity: testIdentity, Deleted: true}, false},
		"a forgotten VM":        {"db1.7.qcow2", publish.VirtualRecord{Identity: otherIdentity, Cluster: "web", Number: 1}, true},
		"a namesake of that VM": {"db1.7.qcow2", publish.VirtualRecord{Identity: otherIdentity, Cluster: "db", Number: 1}, false},
	} {
		shared := &sharedDisks{dir: t.TempDir()}
		d := newRecordedDisk(t, filepath.Join(shared.dir, c.file))
		c.record.First, c.record.Last = 7, 7
		must.Do(t, shared.sweep(publish.VirtualRecords{c.record}, false))
		if disks, _ := shared.retained().list(nil); diskExists(d.path) == c.retained || len(disks) == 1 != c.retained {
			t.Errorf("with %s, the retained disks are %+v", name, disks)
		}
	}
}

func TestDirectoryWithProcessOutranksOthers(t *testing.T) {
	former, later := filepath.Join(t.TempDir(), "db1.7"), filepath.Join(t.TempDir(), "db1.7")
	newRecordedDisk(t, filepath.Join(former, diskFile))
	must.Do(t, makeVMDir(later))
	if !outranks(former, later, "") || outranks(former, later, later) {
		t.Error("the directory with the process must win, and otherwise the one with the disk")
	}
}

func TestFormerDirOutlastsTheState(t *testing.T) {
	state, former, dir := t.TempDir(), t.TempDir(), t.TempDir()
	for _, d := range []string{former, dir} {
		_, unlock := lockFormerDirs(state, d, zerolog.Nop())
		unlock()
	}
	if known := knownDirs(t.TempDir(), dir); known[len(known)-1] != former {
		t.Errorf("the host knows only %v", known)
	}
}
