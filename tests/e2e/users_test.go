package e2e

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// receivePages returns the descriptors of the view page and the register page, as every reader gets them.
func receivePages(t T, n *cluster.Node) []int {
	t.Helper()
	c, err := net.DialUnix("unix", nil, &net.UnixAddr{Net: "unix", Name: publish.ViewSocket(n.Socket())})
	must.Do(t, err)
	defer c.Close()
	control := make([]byte, unix.CmsgSpace(8))
	_, size, _, _, err := c.ReadMsgUnix(make([]byte, 24), control)
	must.Do(t, err)
	messages, err := unix.ParseSocketControlMessage(control[:size])
	must.Do(t, err)
	fds, err := unix.ParseUnixRights(&messages[0])
	must.Do(t, err)
	t.Cleanup(func() { unix.Close(fds[0]); unix.Close(fds[1]) })
	return fds
}

// The readers of 0.1 to 0.5 call their view invalid if the register's version is odd for a few microseconds. While the
// view stays the same, no heartbeat may therefore change that version, on any node and with either data plane.
func TestHeartbeatsNeverLockReadersOut(t *testing.T) {
	for _, o := range []cluster.Options{
		{Nodes: 3, Attach: "tc"}, {Nodes: 3, Attach: "socket"}, {Groups: 2, PerGroup: 3, Attach: "tc"},
	} {
		t.Run(fmt.Sprint(o.Attach, o.Groups), func(t *testing.T) {
			t.Parallel()
			o.Interval = 50 * time.Millisecond
			r := startCluster(t, o)
			for _, n := range r.Nodes() {
				b, err := unix.Mmap(receivePages(r, n)[1], 0, int(unsafe.Sizeof(rules.Register{})), unix.PROT_READ, unix.MAP_SHARED)
				r.must(err)
				defer unix.Munmap(b)
				if err := awaitUnlockedHeartbeats(r.waitContext(), (*rules.Register)(unsafe.Pointer(&b[0]))); err != nil {
					t.Errorf("%s: %v", n.Name, err)
				}
			}
		})
	}
}

// awaitUnlockedHeartbeats waits until ten heartbeats in a row have extended the lease without changing the version.
func awaitUnlockedHeartbeats(ctx context.Context, shared *rules.Register) error {
	var first, last rules.Register
	for version := uint32(1); ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		plane.ReadRegister(&last, shared)
		if now := atomic.LoadUint32(&shared.Version); now != version {
			version, first = now, last
		} else if last.HeartbeatRound >= first.HeartbeatRound+10 && last.LeaseUntil > first.LeaseUntil {
			return nil
		}
	}
	return errors.New("heartbeats keep taking the readers' sequence lock")
}

// asNobody calls f on a thread of the user nobody. The thread ends afterwards.
func asNobody(t T, f func()) {
	const nobody = 65534
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		for _, call := range [][2]uintptr{{unix.SYS_SETGROUPS, 0}, {unix.SYS_SETRESGID, nobody}, {unix.SYS_SETRESUID, nobody}} {
			if _, _, errno := unix.RawSyscall(call[0], call[1], call[1], call[1]); errno != 0 {
				t.Errorf("become the user nobody: %v", errno)
				return
			}
		}
		f()
	}()
	<-done
}

// TestOrdinaryUserCanOnlyRead tries every file and descriptor of a daemon against docs/reference/local-access.md.
func TestOrdinaryUserCanOnlyRead(t *testing.T) {
	// With the lab's shortest interval, any stall of this host could remove the node that has the socket data plane.
	r := startCluster(t, cluster.Options{Nodes: 2, Attach: "tc", AttachOf: map[string]string{"n02": "socket"}, Interval: 2 * defaultInterval})
	for _, n := range r.Nodes() {
		files := map[string]fs.FileMode{r.KeyFile(): 0}
		for _, root := range []string{n.Dir, n.PinDir()} {
			_ = filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
				if err == nil { // The socket plane has no pins.
					files[path] = d.Type()
				}
				return nil
			})
		}
		if _, hasPins := files[filepath.Join(n.PinDir(), r.Options().Lab, "rc_group")]; hasPins != (n.Name == "n01") {
			t.Errorf("%s has these files: %v", n.Name, files)
		}
		pages, daemon := receivePages(r, n), n.PID()
		asNobody(r, func() {
			for path, kind := range files {
				checkFileIsClosed(t, n, path, kind)
			}
			for _, fd := range pages {
				checkPageIsReadOnly(t, fd)
			}
			if _, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", daemon)); err == nil || unix.Kill(daemon, 0) == nil {
				t.Errorf("%s: the user can reach the daemon's descriptors or send it signals", n.Name)
			}
			if reader, err := publish.Open(n.Socket()); err == nil && reader.Has(n.Name) {
				reader.Close()
			} else if publish.CheckSharing() == nil {
				t.Errorf("%s: the user gets no view: %v", n.Name, err)
			}
		})
	}
}

// checkFileIsClosed checks that this thread can neither write a file nor read it, which would allow it to take a lock.
func checkFileIsClosed(t *testing.T, n *cluster.Node, path string, kind fs.FileMode) {
	name, _ := filepath.Rel(n.Dir, path)
	isSocket := kind == fs.ModeSocket && slices.Contains([]string{"rollcall.sock", "view.sock", "wake.sock"}, name)
	isOfLab := path == n.PinDir() || slices.Contains([]string{".", "rollcall.toml", "log", "pid", "boot_id"}, name)
	if name == "tmp" || strings.HasPrefix(name, "tmp/") { // This is the /tmp of the lab's jobs.
		return
	}
	if canWrite := unix.Access(path, unix.W_OK) == nil; canWrite != isSocket {
		t.Errorf("the user can write to %s: %v", path, canWrite)
	}
	if unix.Access(path, unix.R_OK) == nil && !isSocket && !isOfLab {
		t.Errorf("the user can read %s", path)
	}
}

// checkPageIsReadOnly tries each system call that could change a page. tests/vm/host tries a BPF program.
func checkPageIsReadOnly(t *testing.T, fd int) {
	size := os.Getpagesize()
	mapped, err := unix.Mmap(fd, 0, size, unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		t.Error("map a page:", err)
		return
	}
	defer unix.Munmap(mapped)
	errs := map[string]error{
		"mprotect": unix.Mprotect(mapped, unix.PROT_READ|unix.PROT_WRITE),
		"madvise":  unix.Madvise(mapped, unix.MADV_REMOVE),
		"truncate": unix.Ftruncate(fd, 0),
		"punch":    unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, int64(size)),
		"chmod":    unix.Fchmod(fd, 0o666),
	}
	_, errs["mmap"] = unix.Mmap(fd, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	_, errs["write"] = unix.Write(fd, []byte{0})
	_, errs["reopen"] = unix.Open(fmt.Sprintf("/proc/thread-self/fd/%d", fd), unix.O_RDWR, 0)
	if own, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0); err == nil {
		if m, err := ebpf.NewMapFromFD(own); err == nil { // This fails for a page that is a file.
			errs["update"] = m.Put(uint32(0), make([]byte, m.ValueSize()))
			m.Close()
		}
	}
	for call, err := range errs {
		if err == nil {
			t.Errorf("%s succeeds on a page", call)
		}
	}
}
