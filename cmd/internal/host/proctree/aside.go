package proctree

import (
	"errors"
	"fmt"
	"os/exec"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// aside holds, as its keys, the IDs of the commands of RunAside and of the threads that have started them.
var aside sync.Map

// exitLogs holds one exitLog for each call of RunAside. The mutex makes reaping a child and logging its exit one step.
var exitLogs = struct {
	sync.Mutex
	open map[*exitLog]bool
}{open: map[*exitLog]bool{}}

// exitLog maps the ID of each child that pollChildren has reaped to its status. It lists all children, because a
// command can exit before its ID is known.
type exitLog map[int]unix.WaitStatus

// ExitError is the status of a command of RunAside that has not exited with 0.
type ExitError struct{ unix.WaitStatus }

func (e ExitError) Error() string {
	if e.Signaled() {
		return fmt.Sprintf("signal: %v", e.Signal())
	}
	return fmt.Sprintf("exit status %d", e.ExitStatus())
}

// RunAside is like cmd.Run, but the command belongs to no tree. It gets none of a tree's signals, is not traced, and
// does not keep a tree from being empty. The error for its status is an ExitError, even if Reap has collected the
// command. In that case, cmd reports no failure to copy a stream, so each stream must be a file or nil.
//
// A search can find the command before its ID is known. The command is therefore the child of a thread of its own,
// whose children listedChildren skips. Orphans never go to that thread, because the kernel gives them to the main
// thread.
func RunAside(cmd *exec.Cmd) error {
	result := make(chan error)
	go onDisposableThread(func() {
		thread := unix.Gettid()
		aside.Store(thread, true)
		log := openExitLog()
		defer log.close()
		err := cmd.Start()
		if err == nil {
			pid := cmd.Process.Pid
			aside.Store(pid, true)
			err = log.wait(cmd)
			aside.Delete(pid)
		}
		aside.Delete(thread)
		result <- err
	})
	return <-result
}

func openExitLog() *exitLog {
	exitLogs.Lock()
	defer exitLogs.Unlock()
	log := &exitLog{}
	exitLogs.open[log] = true
	return log
}

func (log *exitLog) close() {
	exitLogs.Lock()
	defer exitLogs.Unlock()
	delete(exitLogs.open, log)
}

// wait is like cmd.Wait, but takes the status from the log if pollChildren was faster.
func (log *exitLog) wait(cmd *exec.Cmd) error {
	err := cmd.Wait()
	if failure, ok := errors.AsType[*exec.ExitError](err); ok {
		return ExitError{unix.WaitStatus(failure.Sys().(syscall.WaitStatus))}
	}
	exitLogs.Lock()
	defer exitLogs.Unlock()
	status, wasReaped := (*log)[cmd.Process.Pid]
	switch {
	case !wasReaped || !errors.Is(err, unix.ECHILD):
		return err
	case status == 0:
		return nil
	}
	return ExitError{status}
}

// logExit adds an exit to all open logs. The caller must hold the mutex of exitLogs.
func logExit(pid int, status unix.WaitStatus) {
	for log := range exitLogs.open {
		(*log)[pid] = status
	}
}

// isAside reports whether an ID belongs to a command of RunAside, or to its thread.
func isAside(id int) bool {
	_, found := aside.Load(id)
	return found
}

// hasAside reports whether RunAside is running a command.
func hasAside() bool {
	for range aside.Range {
		return true
	}
	return false
}
