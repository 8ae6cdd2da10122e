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

// AddRareSignals adds the signals of job control and the rare ones to the channel of Signals, so the wrapper no longer
// stops with its process group. It adds SIGURG only if withURG is true. That requires GODEBUG=asyncpreemptoff=1,
// because the Go runtime otherwise sends that signal to itself.
func AddRareSignals(withURG bool) {
	signal.Notify(received, unix.SIGCONT, unix.SIGTSTP, unix.SIGTTIN, unix.SIGTTOU, unix.SIGVTALRM, unix.SIGIO, unix.SIGSYS, unix.SIGTRAP)
	if withURG {
		signal.Notify(received, unix.SIGURG)
	}
}

// LeaveGroup moves the leader of a process group into the group of its parent. A signal to the group then reaches only
// the leader's children, and a signal to the leader's ID reaches only the leader, which can forward it. The children
// thus get each signal once. The function does nothing if the caller leads no group, or if it leads a session.
func LeaveGroup() (rejoin func()) {
	group, err := unix.Getpgid(os.Getppid())
	if err != nil || unix.Getpgrp() != os.Getpid() || unix.Setpgid(0, group) != nil {
		return func() {}
	}
	return func() { _ = unix.Setpgid(0, 0) } // This creates the group again if it is empty.
}
