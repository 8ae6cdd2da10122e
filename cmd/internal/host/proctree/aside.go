package proctree

import (
	"os/exec"
	"sync"

	"golang.org/x/sys/unix"
)

// aside holds, as its keys, the IDs of the commands of RunAside and of the threads that have started them.
var aside sync.Map

// RunAside is like cmd.Run, but the command belongs to no tree. It gets none of a tree's signals, is not traced, and
// does not keep a tree from being empty. Reap may still take its exit status.
//
// A search can find the command before its ID is known. The command is therefore the child of a thread of its own, whose
// children listedChildren skips. Orphans never go to that thread, because the kernel gives them to the main thread.
func RunAside(cmd *exec.Cmd) error {
	result := make(chan error)
	go onDisposableThread(func() {
		thread := unix.Gettid()
		aside.Store(thread, true)
		err := cmd.Start()
		if err == nil {
			pid := cmd.Process.Pid
			aside.Store(pid, true)
			err = cmd.Wait()
			aside.Delete(pid)
		}
		aside.Delete(thread)
		result <- err
	})
	return <-result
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
