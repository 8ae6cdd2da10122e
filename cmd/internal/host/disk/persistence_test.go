package disk

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"rollcall/tests/must"
)

func expectVolatile(t *testing.T, err error, want string) {
	t.Helper()
	if !errors.Is(err, ErrVolatile) || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want a volatile directory with %q", err, want)
	}
}

func TestFileSystemsInMemoryAreVolatile(t *testing.T) {
	for _, kind := range []string{"tmpfs", "ramfs"} {
		dir := filepath.Join(must.Mount(t, kind, ""), "state")
		expectVolatile(t, CheckPersistent(filepath.Join(dir, "not/created")), "it is on "+kind)
		link := filepath.Join(t.TempDir(), "link")
		must.Do(t, errors.Join(os.Mkdir(dir, 0o700), os.Symlink(dir, link)))
		expectVolatile(t, CheckPersistent(link), "it is on "+kind)
		must.Do(t, os.WriteFile(dir+PersistentSuffix, nil, 0o600))
		if err := CheckPersistent(dir + "/"); err != nil {
			t.Errorf("the operator's promise is ignored: %v", err)
		}
	}
}

func TestOverlayIsJudgedByItsUpperDirectory(t *testing.T) {
	memory := must.Mount(t, "tmpfs", "size=1m")
	upper, work := filepath.Join(memory, "upper dir"), filepath.Join(memory, "work")
	must.Do(t, errors.Join(os.Mkdir(upper, 0o700), os.Mkdir(work, 0o700)))
	dir := must.Mount(t, "overlay", "lowerdir="+t.TempDir()+",upperdir="+upper+",workdir="+work)
	expectVolatile(t, CheckPersistent(dir), "it is on an overlay on tmpfs")

	// Another file system now has the name of the upper directory, as it may after a change of the root.
	must.Do(t, unix.Mount("other", upper, "tmpfs", 0, "size=2m"))
	defer func() { must.Do(t, unix.Unmount(upper, 0)) }()
	if err := CheckPersistent(dir); err == nil || errors.Is(err, ErrVolatile) {
		t.Errorf("got %v, want an unknown result", err)
	}
}

func TestBlockDevicesInMemoryAreVolatile(t *testing.T) {
	sys, image := t.TempDir(), filepath.Join(must.Mount(t, "tmpfs", ""), "image")
	must.Do(t, os.WriteFile(image, nil, 0o600))
	for file, text := range map[string]string{
		"zram0/size": "", "ram1/ram1p1/partition": "1", "sda/sda1/partition": "1", "loop0/loop/backing_file": image + "\n", "dm-0/slaves/.keep": "",
	} {
		must.Do(t, os.MkdirAll(filepath.Dir(filepath.Join(sys, file)), 0o700))
		must.Do(t, os.WriteFile(filepath.Join(sys, file), []byte(text), 0o600))
	}
	must.Do(t, os.Symlink("../../loop0", filepath.Join(sys, "dm-0/slaves/loop0")))
	for device, want := range map[string]string{
		"zram0": "RAM disk zram0", "ram1/ram1p1": "RAM disk ram1", "loop0": "a loop device on tmpfs", "dm-0": "a loop device on tmpfs",
	} {
		expectVolatile(t, checkDevice(filepath.Join(sys, device), "it is on", layersMax), want)
	}
	if err := checkDevice(filepath.Join(sys, "sda/sda1"), "it is on", layersMax); err != nil {
		t.Errorf("a disk does not pass: %v", err)
	}
}
