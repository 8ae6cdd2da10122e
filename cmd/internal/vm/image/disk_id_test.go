package image

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"rollcall/tests/must"
)

// TestQEMUPreservesDiskID makes QEMU check the disk and rewrite its header.
func TestQEMUPreservesDiskID(t *testing.T) {
	if _, err := exec.LookPath("qemu-img"); err != nil {
		t.Skip("needs qemu-img")
	}
	base, path, id := filepath.Join(t.TempDir(), "base"), filepath.Join(t.TempDir(), "disk"), NewDiskID()
	run := func(args ...string) {
		if out, err := exec.CommandContext(t.Context(), "qemu-img", args...).CombinedOutput(); err != nil {
			t.Fatalf("qemu-img %v: %v: %s", args, err, out)
		}
	}
	must.Do(t, os.WriteFile(base, make([]byte, sector), 0o600))
	run("create", "-f", "qcow2", "-b", base, "-F", "raw", path)
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	must.Do(t, err)
	defer f.Close()
	must.Do(t, SetDiskID(f, id))
	for _, args := range [][]string{{"check", path}, {"amend", "-o", "lazy_refcounts=on", path}, {"resize", path, "1G"}} {
		run(args...)
		got, err := DiskID(path)
		if backing, _, _ := Backing(path); got != id || backing != base {
			t.Fatalf("after qemu-img %s, the disk has the ID %q and the image %q: %v", args[0], got, backing, err)
		}
	}
}

func FuzzParseDiskID(f *testing.F) {
	head := make([]byte, sector)
	copy(head, "QFI\xfb\x00\x00\x00\x03")
	copy(head[headerLengthAt:], "\x00\x00\x00\x68"+idExtension)
	f.Add(head)
	f.Fuzz(func(t *testing.T, head []byte) {
		if id := parseDiskID(head); id != "" && len(id) != 2*idBytes {
			t.Errorf("the ID is %q", id)
		}
	})
}
