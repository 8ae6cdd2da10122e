// Package proctree runs a command on behalf of the calling process, and can end all of its descendants.
//
// The caller becomes a child subreaper, so a descendant that calls setsid or forks twice stays below it. The caller
// must start no other children, because the package signals and reaps all of them.
package proctree

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// Tree is a command and its descendants. It is not safe for concurrent use.
type Tree struct {
	pid int
	// inherited lists the children that existed before the command. A shell creates one for `> >(tee log)`.
	inherited []int
	Exited    bool            // Exited is true once Reap has found that the command has exited.
	Status    unix.WaitStatus // Status is the command's status if Exited is true.
	Empty     bool            // Empty is true once Reap has found that no descendant is left.
}

// Start starts a command with the caller's process group and inheritable descriptors. The kernel kills the command if
// the calling thread ends, so the calling goroutine must stay locked to its thread.
func Start(argv, env []string) (*Tree, error) {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return nil, fmt.Errorf("become a child subreaper: %w", err)
	}
	path, err := exec.LookPath(argv[0])
	if err != nil && !errors.Is(err, exec.ErrDot) { // A shell also honors a relative directory in PATH.
		return nil, err
	}
	inherited := childLister()(os.Getpid())
	attr := &syscall.ProcAttr{Env: env, Files: []uintptr{0, 1, 2}, Sys: &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}}
	pid, err := syscall.ForkExec(path, argv, attr)
	if errors.Is(err, syscall.ENOEXEC) { // Like execvp, run a script that lacks a #! line with the shell.
		pid, err = syscall.ForkExec("/bin/sh", append([]string{"sh", path}, argv[1:]...), attr)
	}
	if err != nil {
		return nil, fmt.Errorf("execute %s: %w", path, err)
	}
	return &Tree{pid: pid, inherited: inherited}, nil
}

// Reap collects all children that have exited, and updates the fields of t. Call it after each SIGCHLD.
func (t *Tree) Reap() {
	for {
		var status unix.WaitStatus
		switch pid, err := unix.Wait4(-1, &status, unix.WNOHANG|unix.WALL, nil); {
		case errors.Is(err, unix.EINTR):
		case err != nil || pid == 0:
			t.Empty = errors.Is(err, unix.ECHILD) || t.Exited && len(t.inherited) > 0 && len(t.roots(childLister())) == 0
			return
		case pid == t.pid && !t.Exited:
			t.Exited, t.Status = true, status
		default:
			t.inherited = slices.DeleteFunc(t.inherited, func(p int) bool { return p == pid })
		}
	}
}

// Forward sends a signal to the command alone. Its process ID cannot be reused before Reap has collected it.
func (t *Tree) Forward(s syscall.Signal) {
	if !t.Exited && !t.gotFromTerminal(s) {
		_ = unix.Kill(t.pid, s) // This fails only if the command has changed its user.
	}
}

// gotFromTerminal reports whether the command has presumably received s already, because a terminal sends such signals
// to its whole foreground process group. mpirun, for one, treats a second SIGINT as a request to skip its cleanup.
func (t *Tree) gotFromTerminal(s syscall.Signal) bool {
	if s != unix.SIGINT && s != unix.SIGQUIT && s != unix.SIGWINCH {
		return false
	}
	terminal, err := unix.Open("/dev/tty", unix.O_RDONLY|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer unix.Close(terminal)
	foreground, err := unix.IoctlGetUint32(terminal, unix.TIOCGPGRP)
	group, _ := unix.Getpgid(t.pid)
	return err == nil && int(foreground) == group && group == unix.Getpgrp()
}
