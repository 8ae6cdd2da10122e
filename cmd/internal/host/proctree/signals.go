package proctree

import (
	"os"
	"os/signal"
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

// received holds the signals that wait to be forwarded.
var received = make(chan os.Signal, 64)

// Signals returns a channel with the signals that a wrapper must forward to its command.
func Signals() <-chan os.Signal {
	for _, s := range forwarded {
		signal.Notify(received, s)
	}
	signal.Notify(make(chan os.Signal, 1), unix.SIGPIPE) // A closed standard error must not end the wrapper.
	// Until a command starts, an ignored signal must not cancel the preparation.
	passOnIgnored()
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
