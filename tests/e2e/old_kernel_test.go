package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// oldKernelVariable makes the test binary execute its arguments without the features that Linux 4.18 lacks.
const oldKernelVariable = "ROLLCALL_TEST_OLD_KERNEL"

// becomeOldKernel does not return if oldKernelVariable is set. Its seccomp filter refuses every system call that is
// newer than Linux 4.18, the seal F_SEAL_FUTURE_WRITE, and all of BPF.
func becomeOldKernel() {
	if os.Getenv(oldKernelVariable) == "" {
		return
	}
	const (
		number, second, third = 0, 24, 32 // offsets of the call's number and arguments in struct seccomp_data
		load, ret             = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_RET | unix.BPF_K
		equal, atLeast, has   = unix.BPF_JMP | unix.BPF_JEQ, unix.BPF_JMP | unix.BPF_JGE, unix.BPF_JMP | unix.BPF_JSET
	)
	filter := []unix.SockFilter{
		{Code: load, K: number},
		{Code: atLeast, K: unix.SYS_PIDFD_SEND_SIGNAL, Jf: 1}, // This is the first call that followed 4.18.
		{Code: ret, K: unix.SECCOMP_RET_ERRNO | uint32(unix.ENOSYS)},
		{Code: equal, K: unix.SYS_BPF, Jt: 5},
		{Code: equal, K: unix.SYS_FCNTL, Jf: 5},
		{Code: load, K: second},
		{Code: equal, K: unix.F_ADD_SEALS, Jf: 3},
		{Code: load, K: third},
		{Code: has, K: unix.F_SEAL_FUTURE_WRITE, Jf: 1},
		{Code: ret, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EINVAL)},
		{Code: ret, K: unix.SECCOMP_RET_ALLOW},
	}
	runtime.LockOSThread() // The filter belongs to the thread.
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if _, _, err := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&program))); err != 0 {
		panic(err)
	}
	panic(syscall.Exec(os.Args[1], os.Args[1:], os.Environ()))
}

// onOldKernel returns a script that runs one of the commands as if on Linux 4.18.
func onOldKernel(t T, command string) string {
	self, err := os.Executable()
	must.Do(t, err)
	script := filepath.Join(t.TempDir(), command)
	text := fmt.Appendf(nil, "#!/bin/sh\n%s=1 exec %s %s \"$@\"\n", oldKernelVariable, self, labtest.Command(command))
	must.Do(t, os.WriteFile(script, text, 0o755))
	return script
}

// TestLinux418 runs a node without the features of later kernels, next to two nodes that have them. It must fall back
// to the socket data plane as doctor predicts, with real-time priority, a mapped view and hooks.
func TestLinux418(t *testing.T) {
	dir := t.TempDir()
	hook := filepath.Join(dir, "hook")
	must.Do(t, os.WriteFile(hook, fmt.Appendf(nil, "#!/bin/sh\ntouch %s/ran-on-$ROLLCALL_NODE\n", dir), 0o755))
	r := build(t, cluster.Options{Nodes: 3, Interval: 100 * time.Millisecond, Attach: "auto", Extra: fmt.Sprintf("hooks = %q", hook)})
	old := r.Nodes()[2]
	old.SetBinary(onOldKernel(t, "rollcalld"))
	r.checkDoctorPredictsFallback(old)

	r.startAll()
	s := r.status(old.Name)
	if s.Plane != "socket" || !s.Realtime || len(s.Warnings) != 1 || !strings.Contains(s.Warnings[0], "instead of the kernel") {
		t.Errorf("the data plane is %s, real-time is %v, and the warnings are %q", s.Plane, s.Realtime, s.Warnings)
	}
	if pins, _ := os.ReadDir(old.PinDir()); len(pins) > 0 {
		t.Errorf("the failed attempt left %v behind", pins)
	}
	reader, err := publish.Open(old.Socket())
	r.must(err)
	defer reader.Close()
	for ctx := r.waitContext(); ; time.Sleep(10 * time.Millisecond) {
		_, hookErr := os.Stat(filepath.Join(dir, "ran-on-"+old.Name))
		if hookErr == nil && reader.Valid() {
			break
		}
		if ctx.Err() != nil {
			t.Fatalf("the mapped view is valid: %v; the hook: %v", reader.Valid(), hookErr)
		}
	}
}

func (r *rig) checkDoctorPredictsFallback(n *cluster.Node) {
	doctor := exec.Command(onOldKernel(r.T, "rollcall"), "doctor", "--config", n.Config(), "-o", "json")
	var out []byte
	r.must(r.Network().Inside(n.Name, func() (err error) {
		if out, err = doctor.Output(); err != nil {
			return fmt.Errorf("doctor: %w: %s", err, out)
		}
		return nil
	}))
	var found []struct{ What string }
	r.must(json.Unmarshal(out, &found))
	if !slices.ContainsFunc(found, func(f struct{ What string }) bool { return strings.Contains(f.What, "will use the socket data plane") }) {
		r.Errorf("doctor does not predict the fallback: %s", out)
	}
}
