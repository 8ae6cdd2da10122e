package qemu

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/vm/hypervisor"
	"rollcall/tests/must"
)

// writingGuest is a boot sector that writes to the second sector of its disk once, and then halts.
const writingGuest = "\xb8\x01\x03\xb9\x02\x00" + // mov ax,0x0301; mov cx,2
	"\x30\xf6\xcd\x13\xf4\xeb\xfd" // xor dh,dh; int 0x13; halt: hlt; jmp halt

// A write that fails with another error than ENOSPC, as under a quota, pauses the VM instead of reaching the guest. The
// test causes EFBIG, because that needs no special file system.
func TestFailedWritePausesVM(t *testing.T) {
	if _, err := hypervisor.Program(); err != nil {
		t.Skip("needs QEMU: ", err)
	}
	must.NeedRoot(t, "needs root, because each VM has its own user")
	dir, image := t.TempDir(), make([]byte, 1<<20)
	copy(image, writingGuest)
	copy(image[510:], "\x55\xaa")
	must.Do(t, os.WriteFile(filepath.Join(dir, "image"), image, 0o644))
	must.Do(t, CreateDisk(t.Context(), filepath.Join(dir, "disk"), filepath.Join(dir, "image"), "", 0, 0))
	m, err := Start(t.Context(), dir, Options{Name: "db1", Disk: "disk", CPUs: 1, Megabytes: 32, Accelerator: Emulated, OnSpawn: func(pid int) {
		must.Do(t, unix.Prlimit(pid, unix.RLIMIT_FSIZE, &unix.Rlimit{}, nil))
	}}, nil)
	must.Do(t, err)
	defer m.Kill()
	for deadline := time.Now().Add(time.Minute); !m.DiskFull(t.Context()); time.Sleep(pollInterval) {
		if time.Now().After(deadline) {
			t.Fatalf("the VM was not paused; its console shows %q", m.ConsoleOutput(t.Context()))
		}
	}
}
