package qemu

import (
	"errors"
	"os"
	"os/exec"
	"runtime"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"rollcall/tests/must"
)

// withoutPidfdEnv makes the test binary deny itself the system calls for pidfds.
const withoutPidfdEnv = "ROLLCALL_TEST_WITHOUT_PIDFD"

// denyPidfd makes pidfd_open and pidfd_send_signal fail in this process as they do on Linux 4.18.
func denyPidfd(t *testing.T) {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // The number of the call is at offset 0.
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_PIDFD_OPEN, Jt: 1},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_PIDFD_SEND_SIGNAL, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.ENOSYS)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	runtime.LockOSThread()
	must.Do(t, unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	_, _, _ = unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC, uintptr(unsafe.Pointer(&program)))
	if _, err := unix.PidfdOpen(os.Getpid(), 0); !errors.Is(err, unix.ENOSYS) {
		t.Fatalf("the filter has no effect: %v", err)
	}
}

func TestProcessIsFoundAndKilledWithoutPidfd(t *testing.T) {
	if os.Getenv(withoutPidfdEnv) == "" {
		c := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		c.Env = append(os.Environ(), withoutPidfdEnv+"=1")
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	denyPidfd(t)
	c := exec.CommandContext(t.Context(), "sleep", "100")
	must.Do(t, c.Start())
	p, err := identify(c.Process.Pid)
	must.Do(t, err)
	if running, err := p.isRunning(); !running {
		t.Fatalf("the process counts as gone: %v", err)
	}
	must.Do(t, p.kill(time.Minute)) // The process is a zombie now, because nothing has waited for it.
	if _ = c.Wait(); c.ProcessState.String() != "signal: killed" {
		t.Errorf("the process ended with %v", c.ProcessState)
	}
}
