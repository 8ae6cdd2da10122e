// Package proctree runs a command on behalf of the calling process, and can end all of its descendants. It can
// also find and signal the processes of a job that are not descendants of the caller (marked.go), and report
// which programs the command runs (trace.go).
//
// The caller of Start becomes a child subreaper, so a descendant that calls setsid or forks twice stays below it. Reap
// collects all children of the caller, so only [RunAside] can rely on the exit status of another child.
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
	// inherited lists the children that do not belong to the tree: those that existed before the command, such as the one
	// that a shell creates for `> >(tee log)`, and those that were passed to Exclude.
	inherited []int
	tracer    *tracer         // tracer is nil unless the tree is traced.
	Exited    bool            // Exited is true once Reap has found that the command has exited.
	Status    unix.WaitStatus // Status is the command's status if Exited is true.
	Empty     bool            // Empty is true once Reap has found that no descendant is left.
}

// Start starts a command with the given standard input, and with the caller's process group and other inheritable
// descriptors. The kernel kills the command if the calling thread ends, so the calling goroutine must stay locked to
// its thread.
func Start(argv, env []string, stdin uintptr) (*Tree, error) { return start(argv, env, stdin, false) }

func start(argv, env []string, stdin uintptr, isTraced bool) (*Tree, error) {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return nil, fmt.Errorf("become a child subreaper: %w", err)
	}
	defer passOnIgnored()()
	t := &Tree{inherited: childLister()(os.Getpid())}
	attr := &syscall.ProcAttr{Env: env, Files: []uintptr{stdin, 1, 2}, Sys: &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Ptrace: isTraced}}
	err := execute(argv, func(path string, argv []string) (err error) {
		t.pid, err = syscall.ForkExec(path, argv, attr)
		return err
	})
	if err != nil {
		return nil, err
	}
	return t, nil
}

// Become replaces the calling process with a command. It returns only if it fails.
func Become(argv, env []string) error {
	defer passOnIgnored()()
	return execute(argv, func(path string, argv []string) error { return syscall.Exec(path, argv, env) })
}

// execute finds a program as execvp does, and passes it to run.
func execute(argv []string, run func(path string, argv []string) error) error {
	path, err := LookPath(argv[0])
	if err != nil {
		return err
	}
	if err = run(path, argv); errors.Is(err, syscall.ENOEXEC) { // The program is a script without a #! line.
		err = run("/bin/sh", append([]string{"sh", path}, argv[1:]...))
	}
	if err != nil {
		return fmt.Errorf("execute %s: %w", path, err)
	}
	return nil
}

// LookPath finds a program as a shell does. It honors a relative directory in PATH, and has a default for PATH.
func LookPath(name string) (string, error) {
	path, err := exec.LookPath(name)
	if _, isSet := os.LookupEnv("PATH"); !isSet && errors.Is(err, exec.ErrNotFound) {
		for _, dir := range []string{"/usr/local/bin/", "/usr/bin/", "/bin/"} {
			if path, err := exec.LookPath(dir + name); err == nil {
				return path, nil
			}
		}
	}
	if errors.Is(err, exec.ErrDot) {
		return path, nil
	}
	return path, err
}

// Reap collects all children that have exited, and updates the fields of t. Call it after each SIGCHLD.
func (t *Tree) Reap() {
	if t.tracer != nil {
		t.noteExits(t.tracer.collect())
		return
	}
	var h harvest
	pid, status, err := pollChildren()
	for ; pid > 0; pid, status, err = pollChildren() {
		h.exits = append(h.exits, exit{pid, status})
	}
	h.isChildless = errors.Is(err, unix.ECHILD)
	t.noteExits(h)
}

// exit is the end of a child or of a traced thread.
type exit struct {
	pid    int
	status unix.WaitStatus
}

// harvest holds the exits that were pending, and whether the caller had no child left after them.
type harvest struct {
	exits       []exit
	isChildless bool
}

// pollChildren returns the next event of a child or of a traced thread. The ID is not positive if none is pending.
func pollChildren() (pid int, status unix.WaitStatus, err error) {
	exitLogs.Lock()
	defer exitLogs.Unlock()
	for {
		pid, err = unix.Wait4(-1, &status, unix.WNOHANG|unix.WALL, nil)
		if pid > 0 && !status.Stopped() {
			logExit(pid, status)
		}
		if !errors.Is(err, unix.EINTR) {
			return pid, status, err
		}
	}
}

func (t *Tree) noteExits(h harvest) {
	for _, e := range h.exits {
		t.noteExit(e)
	}
	hasOtherChildren := len(t.inherited) > 0 || hasAside()
	t.Empty = h.isChildless || t.Exited && hasOtherChildren && t.hasNoRoots()
}

func (t *Tree) noteExit(e exit) {
	if e.pid == t.pid && !t.Exited {
		t.Exited, t.Status = true, e.status
	} else {
		t.inherited = slices.DeleteFunc(t.inherited, func(pid int) bool { return pid == e.pid })
	}
}

// hasNoRoots reports whether it is certain that no child of the calling process belongs to the tree.
func (t *Tree) hasNoRoots() bool {
	var roots []int
	err := Checked(func() { roots = t.roots(childLister()) })
	return err == nil && len(roots) == 0
}

// Exclude takes a child that the caller has started for itself out of the tree, together with its descendants.
func (t *Tree) Exclude(child Process) { t.inherited = append(t.inherited, int(child)) }

// HasForked reports whether the command has a child that still runs.
func (t *Tree) HasForked() bool { return !t.Exited && Process(t.pid).HasChild() }

// HasChild reports whether p has a child that still runs.
func (p Process) HasChild() bool {
	return slices.ContainsFunc(childLister()(int(p)), func(pid int) bool { _, isAlive := readStat(pid); return isAlive })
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
