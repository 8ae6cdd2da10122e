package unixsock

import (
	"os"
	"runtime"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// Yield lets the goroutines run whose descriptors have become readable, above all the daemon's event loop. A server
// calls it before each piece of work that grows with the cluster. However many requests are in progress, the loop then
// waits for only one such piece.
//
// runtime.Gosched is not enough, because the runtime polls descriptors only if no goroutine is runnable, or from its
// monitor thread. That thread does not run while a real-time daemon keeps its only CPU busy. The caller therefore waits
// for an event that only such a poll delivers. Callers wait for it one at a time, because a file admits one reader.
func Yield() {
	event := yieldEvent()
	if event == nil {
		return
	}
	raised, counter := false, [8]byte{1}
	_ = event.Read(func(fd uintptr) (done bool) { // The file is never closed, and has no deadline.
		if raised {
			_, _ = unix.Read(int(fd), counter[:])
			return true
		}
		_, err := unix.Write(int(fd), counter[:])
		raised = true
		return err != nil
	})
	runtime.Gosched() // The goroutines that the same poll has woken go first.
}

// yieldEvent returns the eventfd for which Yield waits, or nil if the process could not create it.
var yieldEvent = sync.OnceValue(func() syscall.RawConn {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return nil
	}
	conn, _ := os.NewFile(uintptr(fd), "yield").SyscallConn() // This fails only for a nil file.
	return conn
})
