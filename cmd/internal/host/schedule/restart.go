package schedule

import (
	"os"
	"runtime"
	"syscall"
)

// fewProcs is the highest GOMAXPROCS at which the runtime's start leaves no more than a few threads behind.
const fewProcs = 4

// UseOneProc sets GOMAXPROCS to 1. On a large host, the runtime has already created threads and caches for many CPUs,
// which it never releases. UseOneProc then executes the program again, with the same process ID and arguments, unless a
// sandbox prevents that.
//
// The caller should be locked to the main thread, because only that thread has the parent's death signal.
func UseOneProc() {
	if runtime.GOMAXPROCS(1) > fewProcs && os.Setenv("GOMAXPROCS", "1") == nil {
		_ = syscall.Exec(executable(), os.Args, os.Environ())
	}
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
