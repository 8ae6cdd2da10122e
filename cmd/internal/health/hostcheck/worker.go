package hostcheck

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"runtime"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/host/cpuset"
	"rollcall/cmd/internal/host/schedule"
)

// workerName is the argv[0] with which the daemon or systemd starts the daemon's executable as a worker.
const workerName = "rollcalld-check"

// canBecomeWorker is true if this executable calls BecomeWorker. Any other executable would start its own work again in
// place of a worker, and would so multiply without end.
var canBecomeWorker bool

// BecomeWorker runs a worker and exits if this process was started as one. Otherwise it returns immediately. main must
// call it before it does any work.
func BecomeWorker() {
	if canBecomeWorker = true; os.Args[0] != workerName {
		return
	}
	_ = schedule.BecomeOrdinary() // The checks are valid even if this fails.
	_ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
	// A blocking read would keep the runtime's monitor thread polling.
	_ = syscall.SetNonblock(syscall.Stdin, true)
	(&server{}).serve(os.NewFile(uintptr(syscall.Stdin), "daemon"))
	os.Exit(0)
}

// server is the state of a worker process.
type server struct {
	program sync.Mutex // program is held while a site's program runs.
	locked  bool
	cpus    string
}

// serve runs checks until the daemon disconnects. It then waits for a running program to die, but not for other checks.
func (s *server) serve(daemon io.ReadWriter) {
	in, out := json.NewDecoder(daemon), json.NewEncoder(daemon)
	_ = out.Encode(reply{PID: os.Getpid()}) // If the daemon has disconnected, Decode fails too.
	kill := func() {}
	for {
		var q request
		err := in.Decode(&q)
		if kill(); err != nil {
			s.program.Lock()
			return
		}
		if q.Kind != "" {
			ctx, cancel := context.WithCancel(context.Background())
			kill = cancel
			onKill := func(output string) { _ = out.Encode(reply{PID: os.Getpid(), Output: output}) }
			go func() {
				_ = out.Encode(s.run(ctx, q, onKill))
				// The runtime would let 4 MB of garbage accumulate. Disk is frequent, and shares its worker with Start.
				if q.Kind != Disk {
					runtime.GC()
				}
			}()
		}
	}
}

// run runs one check. It calls onKill with the last output of a program before it kills the program.
func (s *server) run(ctx context.Context, q request, onKill func(output string)) (r reply) {
	if !s.locked {
		lock(q)
		s.locked = true
		if q.Kind == Disk {
			relaxTimers()
		}
	}
	if q.CPUs != s.cpus {
		s.cpus = q.CPUs
		if set, err := cpuset.Parse(q.CPUs); err == nil {
			_ = set.Confine(os.Getpid()) // The check is also valid on other CPUs.
		}
	}
	var err error
	switch q.Kind {
	case Disk:
		err = readPath(trivialCommand().Path)
	case Start:
		if err = trivialCommand().Run(); err == nil && q.List != "" {
			r.listing = listPrograms(q.List)
		}
	case Path:
		err = readPath(q.Name)
	case Program:
		if r.Removed = isRemoved(q.Name, q.List); r.Removed {
			break
		}
		if err = checkRunnable(q.Name); err == nil {
			s.program.Lock()
			defer s.program.Unlock()
			err = runProgram(ctx, q.Name, onKill)
		}
	default:
		err = fmt.Errorf("the installed rollcalld does not know the check %q; restart rollcalld", q.Kind)
	}
	if err != nil {
		r.Error = printable(err.Error())
	}
	return r
}

// lock waits until no other worker runs the same check. The kernel releases the lock when the last thread of this
// process has exited. If locking fails, the check runs anyway.
func lock(q request) {
	fd, err := unix.Open(q.LockFile, unix.O_WRONLY|unix.O_CREAT|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return
	}
	region := unix.Flock_t{Type: unix.F_WRLCK, Start: int64(crc32.ChecksumIEEE([]byte(string(q.Kind) + q.Name))), Len: 1}
	for unix.FcntlFlock(uintptr(fd), unix.F_SETLKW, &region) == unix.EINTR {
	}
}

// relaxTimers lets the timers of this process fire 10 ms late. Otherwise the runtime's monitor thread wakes up dozens
// of times during each check, which costs more than the check. The site's programs must not inherit this setting.
func relaxTimers() {
	_ = schedule.EachThread(os.Getpid(), func(thread int) error {
		return os.WriteFile(fmt.Sprintf("/proc/%d/timerslack_ns", thread), []byte("10000000"), 0)
	})
}
