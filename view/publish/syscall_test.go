// The race detector makes system calls of its own.
//go:build !race

package publish

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"rollcall/tests/must"
)

// seccompModeEnv is the environment variable that makes the test binary act as the child process. Its value selects
// what the child does.
const seccompModeEnv = "ROLLCALL_TEST_SECCOMP"

// TestReaderMakesNoSystemCall uses a Reader in a child process under a seccomp filter. The filter kills the child for
// any system call that the reading thread makes.
func TestReaderMakesNoSystemCall(t *testing.T) {
	if what := os.Getenv(seccompModeEnv); what != "" {
		becomeSeccompChild(t, what)
	}
	h := newHost(t)
	h.publish(viewForEpoch(7))
	h.grantLease(1, 7, time.Hour)
	for _, what := range []string{"getppid", "boottime"} {
		if err := runSeccompChild(t, h, what); !killedBySeccomp(err) {
			t.Fatalf("the seccomp filter did not block %s: %v", what, err)
		}
	}
	if err := runSeccompChild(t, h, "clock"); killedBySeccomp(err) {
		must.Need(t, "needs another clock source", errors.New("this host's cannot be read in user space"))
	}
	if err := runSeccompChild(t, h, "reader"); err != nil {
		t.Error("reader:", err)
	}
	t.Run("C", func(t *testing.T) {
		if got := startProgram(t, compile(t, "testdata/query.c", "-O2"), h).query("jail"); got != "yes" {
			t.Error(got)
		}
	})
}

// killedBySeccomp reports whether the seccomp filter killed the child.
func killedBySeccomp(err error) bool {
	var exit *exec.ExitError
	return errors.As(err, &exit) && exit.Sys().(syscall.WaitStatus).Signal() == unix.SIGSYS
}

func runSeccompChild(t *testing.T, h *host, what string) error {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), seccompModeEnv+"="+what, "SOCKET="+h.socket, "GODEBUG=asyncpreemptoff=1")
	out, err := cmd.CombinedOutput()
	if err != nil && len(out) > 0 {
		err = fmt.Errorf("%w: %.500s", err, out)
	}
	return err
}

// becomeSeccompChild is the child process. It exits without output, because writing would be a system call.
func becomeSeccompChild(t *testing.T, what string) {
	r, err := Open(os.Getenv("SOCKET"))
	must.Do(t, err)
	if !r.Valid() {
		t.Fatal("the view is invalid before the filter is installed")
	}
	runtime.LockOSThread()
	debug.SetGCPercent(-1)
	procPin() // Otherwise Go's scheduler could preempt the goroutine, and make system calls of its own on this thread.
	if err := installSeccompFilter(); err != nil {
		procUnpin()
		t.Fatal(err)
	}
	status := 0
	start := time.Now()
	for range 2000 {
		switch what {
		case "getppid":
			unix.Getppid()
		case "boottime":
			var ts unix.Timespec
			unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts)
		case "clock":
			if time.Since(start) < 0 {
				status = 3
			}
		case "reader":
			if !r.Valid() || r.Epoch() != 7 || r.Lease() <= 0 || !r.Alive("n3") || r.Has("n30") || r.View() == nil || r.Retired() {
				status = 4
			}
		}
	}
	unix.RawSyscall(unix.SYS_EXIT_GROUP, uintptr(status), 0, 0)
}

// procPin prevents the preemption of the calling goroutine until procUnpin. The runtime keeps both names available.
//
//go:linkname procPin runtime.procPin
func procPin() int

//go:linkname procUnpin runtime.procUnpin
func procUnpin()

// installSeccompFilter restricts the calling thread to the system calls for exiting and for leaving a signal handler.
// It bypasses Go's scheduler.
func installSeccompFilter() error {
	// Load the system call number.
	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: 0}}
	for _, nr := range []uint32{unix.SYS_RT_SIGRETURN, unix.SYS_EXIT_GROUP} {
		filter = append(filter,
			unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: nr, Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_KILL_PROCESS})
	prog := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if _, _, errno := unix.RawSyscall6(unix.SYS_PRCTL, unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0, 0); errno != 0 {
		return fmt.Errorf("set no_new_privs: %w", errno)
	}
	if _, _, errno := unix.RawSyscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&prog))); errno != 0 {
		return fmt.Errorf("install the filter: %w", errno)
	}
	return nil
}
