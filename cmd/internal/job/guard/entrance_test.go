package guard

import (
	"fmt"
	"net"
	"os"
	"runtime"
	"runtime/pprof"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/tests/must"
)

// dialAsNobody connects from a thread of the user nobody.
func dialAsNobody(t *testing.T, to *net.UnixAddr) (c *net.UnixConn) {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		const keep = ^uintptr(0)
		unix.RawSyscall(unix.SYS_SETRESUID, keep, 65534, keep)
		defer unix.RawSyscall(unix.SYS_SETRESUID, keep, 0, keep)
		var err error
		c, err = net.DialUnix("unix", nil, to)
		done <- err
	}()
	must.Do(t, <-done)
	t.Cleanup(func() { c.Close() })
	return c
}

// TestOtherUsersDescriptorsOccupyNoThreads sends sockets whose close blocks. Go ends a process with 10,000 threads.
func TestOtherUsersDescriptorsOccupyNoThreads(t *testing.T) {
	must.NeedRoot(t, "needs root to connect as another user")
	const connections = 100
	address := &net.UnixAddr{Net: "unix", Name: fmt.Sprint("@rollcall-guard/test/", os.Getpid())}
	entrance, err := net.ListenUnix("unix", address)
	must.Do(t, err)
	sink, err := net.Listen("tcp", "127.0.0.1:0") // The sink never reads, and closing it resets the connections.
	must.Do(t, err)
	defer entrance.Close()
	defer sink.Close()
	for range connections {
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		must.Do(t, err)
		must.Do(t, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, 256<<10))
		must.Do(t, unix.Connect(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: sink.Addr().(*net.TCPAddr).Port}))
		for data := make([]byte, 1<<16); unix.Send(fd, data, unix.MSG_DONTWAIT) == nil; {
		}
		must.Do(t, unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1, Linger: 20}))
		_, _, err = dialAsNobody(t, address).WriteMsgUnix([]byte("x"), unix.UnixRights(fd), nil)
		must.Do(t, err)
		unix.Close(fd)
	}
	before, arrived := pprof.Lookup("threadcreate").Count(), make(chan struct{})
	go acceptRanks(t.Context(), entrance, func(*applicant) { close(arrived) })
	rank, err := net.DialUnix("unix", nil, address)
	must.Do(t, err)
	defer rank.Close()
	fmt.Fprintln(rank, 0)
	select {
	case <-arrived:
	case <-time.After(10 * time.Second):
		t.Fatal("the job's own rank is not served")
	}
	time.Sleep(time.Second) // This only gives a faulty guard the time to create its threads.
	if more := pprof.Lookup("threadcreate").Count() - before; more > connections/4 {
		t.Errorf("%d connections of another user cost the guard %d threads", connections, more)
	}
}
