package schedule

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
)

// Restart executes this program again with the same process ID and arguments, so that all its threads have the policy
// from their start. env lists NAME=VALUE pairs that are added to the environment. If the policy is not permitted, the
// program restarts with its current one. Restart returns only if the program cannot be executed.
//
// A running Go program cannot change its own policy safely, because the kernel changes one thread at a time. In several
// places the runtime spins until another thread has made progress. If the spinning thread has a higher priority and
// both share a CPU, it spins forever, or until the kernel throttles it.
//
// The caller should be locked to the main thread, because only that thread has the parent's death signal.
func (p Policy) Restart(env ...string) error {
	program, env := executable(), withEnvironment(env)
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // A collection would make this thread wait for the others.
	previous, err := Current()
	if err != nil {
		return err
	}
	_ = p.ApplyToThread() // The restarted program can check its policy with Current.
	err = syscall.Exec(program, os.Args, env)
	return errors.Join(fmt.Errorf("execute %s again: %w", program, err), previous.ApplyToThread())
}

// executable returns a path of the running program. It prefers the real path, from which the kernel derives the name of
// the process, unless an upgrade has replaced that file.
func executable() string {
	const self = "/proc/self/exe"
	path, _ := os.Executable()
	named, namedErr := os.Stat(path)
	running, runningErr := os.Stat(self)
	if namedErr != nil || runningErr != nil || !os.SameFile(named, running) {
		return self
	}
	return path
}

// withEnvironment returns the environment of this process, with the given variables added or replaced.
func withEnvironment(added []string) []string {
	env := os.Environ()
	for _, variable := range added {
		name, _, _ := strings.Cut(variable, "=")
		env = slices.DeleteFunc(env, func(old string) bool { return strings.HasPrefix(old, name+"=") })
	}
	return append(env, added...)
}
