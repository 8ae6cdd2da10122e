package proctree

import (
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// forwarded lists the signals that a wrapper passes on to its command. The signals of job control keep their default
// action, so the wrapper stops and continues with its process group.
var forwarded = func() []syscall.Signal {
	list := []syscall.Signal{
		unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGABRT, unix.SIGUSR1, unix.SIGUSR2, unix.SIGALRM, unix.SIGTERM,
		unix.SIGXCPU, unix.SIGWINCH, unix.SIGPWR,
	}
	for s := syscall.Signal(35); s <= 64; s++ { // These are the real-time signals that the C libraries do not reserve.
		list = append(list, s)
	}
	return list
}()

// ignoredAtStart lists the signals that the process inherited as ignored, for example from nohup. It is initialized
// before main can install a handler. The Go runtime preserves this state only for these two signals.
var ignoredAtStart = slices.DeleteFunc([]os.Signal{unix.SIGHUP, unix.SIGINT}, func(s os.Signal) bool { return !signal.Ignored(s) })

// keepIgnoredSignals removes the handlers of the signals in ignoredAtStart, so that a command inherits them as ignored.
func keepIgnoredSignals() {
	for _, s := range ignoredAtStart {
		signal.Ignore(s)
	}
}

// Signals returns a channel with the signals that a wrapper must forward to its command. If SIGHUP or SIGINT was
// ignored at the start, it stays ignored, also for the command.
func Signals() <-chan os.Signal {
	received := make(chan os.Signal, 64)
	for _, s := range forwarded {
		signal.Notify(received, s)
	}
	signal.Notify(make(chan os.Signal, 1), unix.SIGPIPE) // A closed standard error must not end the wrapper.
	keepIgnoredSignals()
	return received
}

// Die ends the calling process by a signal, without a core dump.
func Die(s syscall.Signal) {
	_ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0)
	// Package signal cannot remove the runtime's handler. A struct sigaction that is all zero selects SIG_DFL.
	var action [8]uint64
	const signalSetBytes = 8
	_, _, _ = unix.RawSyscall6(unix.SYS_RT_SIGACTION, uintptr(s), uintptr(unsafe.Pointer(&action)), 0, signalSetBytes, 0, 0)
	_ = unix.Kill(os.Getpid(), s)
	time.Sleep(time.Second) // The first process of a PID namespace survives the signal.
	os.Exit(128 + int(s))
}
