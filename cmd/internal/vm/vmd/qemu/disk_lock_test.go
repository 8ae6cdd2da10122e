package qemu

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"rollcall/tests/must"
)

// newDisk returns options for a VM with a new disk, and a function that makes a directory for one copy of that VM.
func newDisk(t *testing.T) (Options, func() string) {
	must.NeedRoot(t, "QEMU runs as its own user")
	if _, err := exec.LookPath("qemu-img"); err != nil {
		t.Skip("needs QEMU")
	}
	dir := func() string {
		path, err := os.MkdirTemp("", "rollcall-vm")
		must.Do(t, err)
		t.Cleanup(func() { os.RemoveAll(path) })
		must.Do(t, os.Chmod(path, 0o755))
		return path
	}
	storage := dir()
	image, disk := filepath.Join(storage, "image"), filepath.Join(storage, "disk.qcow2")
	must.Do(t, os.WriteFile(image, make([]byte, 1<<20), 0o644))
	o := Options{Name: "db1", User: 0x70000001, Disk: disk, CPUs: 1, Megabytes: 32, Accelerator: Emulated}
	must.Do(t, CreateDisk(t.Context(), disk, image, "00112233445566778899aabbccddeeff", 0, o.User))
	return o, dir
}

// TestPausedGuestNeedsItsLock checks that Continue fails for a paused guest while another process writes to its disk,
// and succeeds repeatedly once that process is gone.
func TestPausedGuestNeedsItsLock(t *testing.T) {
	o, dir := newDisk(t)
	ctx := t.Context()
	source, err := Start(ctx, dir(), o, nil)
	must.Do(t, err)
	defer source.Kill()
	must.Do(t, source.monitor.do(ctx, "stop", nil, nil))
	ours, theirs, err := SocketPair()
	must.Do(t, err)
	o.From = theirs
	destination, err := Start(ctx, dir(), o, nil)
	must.Do(t, err)
	defer destination.Kill()
	received := make(chan error)
	go func() { received <- destination.Receive(ctx) }()
	must.Do(t, source.Send(ctx, ours, func(Progress) {}))
	must.Do(t, <-received)

	must.Do(t, source.Continue(ctx, false)) // Any other writer would do.
	if err := destination.Continue(ctx, true); err == nil {
		t.Errorf("Continue succeeded although another process writes to the disk; resuming the guest gives: %v", destination.Resume(ctx))
	}
	must.Do(t, source.Kill())
	must.Do(t, destination.Continue(ctx, true))
	must.Do(t, destination.Continue(ctx, true))
}

// TestForeignLockIsALock locks the whole disk, as flock(1) does on NFS.
func TestForeignLockIsALock(t *testing.T) {
	o, dir := newDisk(t)
	f, err := os.OpenFile(o.Disk, os.O_RDWR, 0)
	must.Do(t, err)
	defer f.Close()
	must.Do(t, unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}))
	m, err := Start(t.Context(), dir(), o, nil)
	if err == nil {
		defer m.Kill()
	}
	if !Locked(err) {
		t.Errorf("this start counts as a failure of the VM: %v", err)
	}
}
