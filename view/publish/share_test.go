package publish

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"rollcall/tests/must"
)

func TestReadersOfAFileCannotWrite(t *testing.T) {
	fd, _ := sharedMemory(t, 4096)
	f, err := readOnly(fd)
	must.Do(t, err)
	defer f.Close()
	if _, err := unix.Mmap(int(f.Fd()), 0, 4096, unix.PROT_WRITE, unix.MAP_SHARED); err == nil {
		t.Error("the page could be mapped for writing")
	}
	if info, err := f.Stat(); err != nil || info.Mode().Perm()&0o222 != 0 {
		t.Error("the page could be reopened for writing:", info.Mode(), err)
	}
}

func TestReadOnlyRejectsWritableDescriptors(t *testing.T) {
	var pipe [2]int
	must.Do(t, unix.Pipe(pipe[:]))
	defer unix.Close(pipe[0])
	defer unix.Close(pipe[1])
	if _, err := readOnly(pipe[1]); err == nil {
		t.Error("readOnly accepted a writable descriptor that cannot be reopened")
	}
	if f, err := readOnly(pipe[0]); err != nil {
		t.Error("readOnly rejected a read-only descriptor:", err)
	} else {
		f.Close()
	}
	if _, err := readOnly(-1); !errors.Is(err, unix.EBADF) {
		t.Error(err)
	}
}

// bpf calls bpf(2) with the given attributes.
func bpf[T any](cmd int, attr *T) (int, error) {
	r, _, errno := unix.Syscall(unix.SYS_BPF, uintptr(cmd), uintptr(unsafe.Pointer(attr)), unsafe.Sizeof(*attr))
	if errno != 0 {
		return -1, errno
	}
	return int(r), nil
}

// update writes the only value of a map.
func update(fd int, value *register) error {
	var key uint32
	attr := struct {
		fd, _             uint32
		key, value, flags uint64
	}{fd: uint32(fd), key: uint64(uintptr(unsafe.Pointer(&key))), value: uint64(uintptr(unsafe.Pointer(value)))}
	_, err := bpf(unix.BPF_MAP_UPDATE_ELEM, &attr)
	runtime.KeepAlive(&key)
	runtime.KeepAlive(value)
	return err
}

// newRegisterMap returns the descriptor of a BPF map that holds one register.
func newRegisterMap(t *testing.T) int {
	create := struct{ kind, key, value, entries, flags uint32 }{
		unix.BPF_MAP_TYPE_ARRAY, 4, uint32(unsafe.Sizeof(register{})), 1, unix.BPF_F_MMAPABLE,
	}
	fd, err := bpf(unix.BPF_MAP_CREATE, &create)
	must.Need(t, "no permission to create a BPF map", err)
	t.Cleanup(func() { unix.Close(fd) })
	return fd
}

// The test replaces the file of the sysctl. TestUserCannotWriteWithBPF in tests/vm/host changes the real one.
func TestUsersGetAMapOnlyIfUnprivilegedBPFIsDisabled(t *testing.T) {
	fd := newRegisterMap(t)
	_, err := bpf(unix.BPF_MAP_FREEZE, &struct{ fd uint32 }{uint32(fd)})
	must.Do(t, err)
	defer func(path string) { unprivilegedBPF = path }(unprivilegedBPF)
	unprivilegedBPF = filepath.Join(t.TempDir(), "sysctl")
	withMap, withoutMap := newHost(t, func(h *host) { h.pages.Register = fd }), newHost(t)
	open := func(h *host, isTrusted bool) error {
		h.isUntrusted.Store(!isTrusted)
		_, err := Open(h.socket)
		return err
	}
	for _, setting := range []string{"missing", "2\n", "0\n", "1\n", "?"} {
		if setting != "missing" {
			must.Do(t, os.WriteFile(unprivilegedBPF, []byte(setting), 0o644))
		}
		isSafe := setting == "1\n" || setting == "2\n"
		if err := open(withMap, false); isSafe && err != nil || !isSafe && !errors.Is(err, errUnsafeHost) {
			t.Errorf("with the setting %q, the user gets: %v", setting, err)
		}
		must.Do(t, errors.Join(open(withMap, true), open(withoutMap, false)))
	}

	withMap.isUntrusted.Store(true)
	query := exec.Command(compile(t, "testdata/query.c"), withMap.socket)
	if out, err := query.Output(); string(out) != errUnsafeHost.Error()+"\n" {
		t.Errorf("the C reader prints %q: %v", out, err)
	}
}

func TestReaderReadsARegisterInAMap(t *testing.T) {
	fd := newRegisterMap(t)
	if _, err := readOnly(fd); err == nil || !strings.Contains(err.Error(), "freeze") {
		t.Error("readOnly accepted a map that is not frozen:", err)
	}
	h := newHost(t, func(h *host) {
		h.reg = &register{}
		h.grantLease(1, 7, time.Hour)
		must.Do(t, update(fd, h.reg))
		if _, err := bpf(unix.BPF_MAP_FREEZE, &struct{ fd uint32 }{uint32(fd)}); err != nil {
			t.Fatal(err)
		}
		h.pages.Register, h.pages.RegisterSize = fd, int(unsafe.Sizeof(register{}))
	})
	h.publish(viewForEpoch(7))
	if !h.open().Alive("n3") {
		t.Error("Alive returned false for a member")
	}
	f, err := readOnly(fd)
	must.Do(t, err)
	defer f.Close()
	if _, err := unix.Mmap(int(f.Fd()), 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED); err == nil {
		t.Error("the map could be mapped for writing")
	}
	if err := update(int(f.Fd()), &register{}); !errors.Is(err, unix.EPERM) {
		t.Error("updated:", err)
	}
}
