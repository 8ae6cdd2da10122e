package proctree

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"rollcall/tests/must"
)

func isStopped(pid int) bool { return bytes.Contains(readProc(pid, "stat"), []byte(") T ")) }

func TestMarkedProcessesPauseAndEnd(t *testing.T) {
	t.Chdir(t.TempDir())
	m := &Marked{Tag: 1<<62 + rand.Uint64N(1<<61)}
	const orphan = `(env -i setsid sh -c 'sleep 100 & echo > ready; wait' &)`
	if out, err := exec.Command("bash", "-c", fmt.Sprintf("ulimit -S -x %d; %s >/dev/null 2>&1", m.Tag, orphan)).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	defer m.SignalAll(syscall.SIGKILL)
	must.Await(t, time.Minute, "the orphan runs", func() bool { _, err := os.Stat("ready"); return err == nil })
	pids, err := m.SignalAll()
	must.Do(t, err)
	if other := (&Marked{Tag: m.Tag + 1}); len(pids) != 2 || m.IsEmpty() || !other.IsEmpty() {
		t.Fatalf("the tag selects %v, and the next tag selects none: %t; want two processes and true", pids, other.IsEmpty())
	}
	Pause(m.SignalAll)
	must.Await(t, time.Minute, "both are stopped", func() bool { return isStopped(pids[0]) && isStopped(pids[1]) })
	m.SignalAll(syscall.SIGCONT)
	must.Await(t, time.Minute, "both continue", func() bool { return !slices.ContainsFunc(pids, isStopped) })
	m.SignalAll(syscall.SIGKILL)
	must.Await(t, time.Minute, "both have ended", m.IsEmpty)
}

func TestOrphanOfSelectedRootStaysMarked(t *testing.T) {
	t.Chdir(t.TempDir())
	root := exec.Command("sh", "-c", `sh -c 'trap "" TERM; echo > ready; exec sleep 100' & wait`)
	if err := root.Start(); err != nil {
		t.Fatal(err)
	}
	m := &Marked{Tag: 1<<62 + rand.Uint64N(1<<61), IsRoot: func(p Process) bool { return int(p) == root.Process.Pid }}
	defer m.SignalAll(syscall.SIGKILL)
	must.Await(t, time.Minute, "the child runs", func() bool { _, err := os.Stat("ready"); return err == nil })
	m.SignalAll(syscall.SIGTERM)
	if _ = root.Wait(); m.IsEmpty() {
		t.Error("the child was forgotten")
	}
}

// TestMarkedProcessesPauseWhileSearchHangs blocks the search, as a process does whose environment cannot be read.
func TestMarkedProcessesPauseWhileSearchHangs(t *testing.T) {
	rank := exec.Command("sleep", "100")
	must.Do(t, rank.Start())
	defer rank.Wait()
	defer rank.Process.Kill()
	var search sync.Mutex
	m := &Marked{Tag: 1<<62 + rand.Uint64N(1<<61), IsRoot: func(p Process) bool {
		search.Lock()
		defer search.Unlock()
		return int(p) == rank.Process.Pid
	}}
	m.Remember()
	search.Lock()
	var pause sync.WaitGroup
	defer pause.Wait()
	defer search.Unlock()
	pause.Go(func() { Pause(m.SignalAll) })
	must.Await(t, time.Minute, "the rank is stopped", func() bool { return isStopped(rank.Process.Pid) })
}

func TestPausedProcessesContinueWithoutSearch(t *testing.T) {
	rank := exec.Command("sleep", "100")
	must.Do(t, rank.Start())
	defer rank.Wait()
	defer rank.Process.Kill()
	examined := 0
	m := &Marked{Tag: 1<<62 + rand.Uint64N(1<<61), IsRoot: func(p Process) bool { examined++; return int(p) == rank.Process.Pid }}
	must.Do(t, Pause(m.SignalAll))
	must.Await(t, time.Minute, "the rank is stopped", func() bool { return isStopped(rank.Process.Pid) })
	examined = 0
	if _, err := m.SignalAll(syscall.SIGCONT); err != nil || examined > 0 {
		t.Errorf("SIGCONT returned %v after it had examined %d other processes", err, examined)
	}
	must.Await(t, time.Minute, "the rank continues", func() bool { return !isStopped(rank.Process.Pid) })
}

// withoutDescriptors runs f while the process cannot open a file, so every read of /proc fails.
func withoutDescriptors(t *testing.T, f func()) {
	var limit unix.Rlimit
	must.Do(t, unix.Getrlimit(unix.RLIMIT_NOFILE, &limit))
	must.Do(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Max: limit.Max}))
	f()
	must.Do(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &limit))
}

func TestMarkedProcessesPauseAndRemainIfListFails(t *testing.T) {
	rank := exec.Command("sleep", "100")
	must.Do(t, rank.Start())
	defer rank.Wait()
	defer rank.Process.Kill()
	m := &Marked{Tag: 1<<62 + rand.Uint64N(1<<61), IsRoot: func(p Process) bool { return int(p) == rank.Process.Pid }}
	m.Remember()
	withoutDescriptors(t, func() {
		if err := Pause(m.SignalAll); !errors.Is(err, syscall.EMFILE) || m.IsEmpty() {
			t.Errorf("the pause returned %v, or no process seems to be left", err)
		}
	})
	must.Await(t, time.Minute, "the rank is stopped", func() bool { return isStopped(rank.Process.Pid) })
}

func TestUnreadableProcessMayBeMarked(t *testing.T) {
	other := exec.Command("sleep", "100")
	must.Do(t, other.Start())
	defer other.Wait()
	defer other.Process.Kill()
	m := &Marked{Tag: 1<<62 + rand.Uint64N(1<<61), IsRoot: func(p Process) bool {
		if int(p) == other.Process.Pid {
			withoutDescriptors(t, func() { p.Environment() })
		}
		return false
	}}
	if _, err := m.SignalAll(); err == nil || m.IsEmpty() {
		t.Errorf("the search returned %v, or no process seems to be left", err)
	}
}

// TestOldKernelIsSupported repeats the other tests without the system calls that Linux has gained since version 4.18.
// They have the same numbers on all architectures, beginning with pidfd_send_signal.
func TestOldKernelIsSupported(t *testing.T) {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS},
		{Code: unix.BPF_JMP | unix.BPF_JGE | unix.BPF_K, K: unix.SYS_PIDFD_SEND_SIGNAL, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.ENOSYS)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	runtime.LockOSThread() // The thread keeps the filter, so it must end with the test.
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		t.Fatal(err)
	}
	if _, _, errno := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&program))); errno != 0 {
		t.Skip("seccomp filters are not available:", errno)
	}
	if _, err := unix.PidfdOpen(os.Getpid(), 0); err != unix.ENOSYS {
		t.Fatalf("pidfd_open returned %v despite the filter", err)
	}
	// Package exec would use a pidfd, because this process has found that they work.
	argv := []string{os.Args[0], "-test.run=TestMarked|TestSignalAll"}
	pid, err := syscall.ForkExec("/proc/self/exe", argv, &syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{0, 2, 2}})
	var status unix.WaitStatus
	for waited := 0; waited != pid && (err == nil || err == unix.EINTR); {
		waited, err = unix.Wait4(pid, &status, 0, nil)
	}
	if err != nil || status != 0 {
		t.Errorf("the tests ended with the status %#x: %v", status, err)
	}
}
