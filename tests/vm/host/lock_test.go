package host

import (
	"os"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"rollcall/tests/lab/labtest"
	"rollcall/tests/must"
)

// holdRTNL holds the kernel's lock for network settings, as a driver does that waits for its firmware, until release is
// called or the test ends. SIOCGIFCONF copies its result while it has the lock, here to a page whose fault is never
// served.
func holdRTNL(t *testing.T) (release func()) {
	const api, register, missing = 0xc018aa3f, 0xc020aa00, 1 // UFFDIO_API, UFFDIO_REGISTER and its mode
	ioctl := func(fd int, request uintptr, argument unsafe.Pointer) error {
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), request, uintptr(argument)); errno != 0 {
			return errno
		}
		return nil
	}
	fd, _, errno := unix.Syscall(unix.SYS_USERFAULTFD, unix.O_CLOEXEC, 0, 0)
	if errno != 0 {
		t.Fatal("userfaultfd:", errno)
	}
	faults := os.NewFile(fd, "userfaultfd")
	release = func() { faults.Close() }
	t.Cleanup(release)
	page, err := unix.Mmap(-1, 0, os.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	must.Do(t, err)
	start, length := uint64(uintptr(unsafe.Pointer(&page[0]))), uint64(len(page))
	must.Do(t, ioctl(int(fd), api, unsafe.Pointer(&[3]uint64{0xaa})))
	must.Do(t, ioctl(int(fd), register, unsafe.Pointer(&[4]uint64{start, length, missing})))

	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	must.Do(t, err)
	go func() {
		defer unix.Close(socket)
		_ = ioctl(socket, unix.SIOCGIFCONF, unsafe.Pointer(&[2]uint64{length, start}))
	}()
	_, err = faults.Read(make([]byte, 32)) // This returns once the fault has occurred.
	must.Do(t, err)
	return release
}

// While a driver holds the lock, a member's and the leader's crash are decided in the usual time, every survivor
// installs the views, and the daemons say what is wrong.
func TestViewChangesWhileDriverHoldsLock(t *testing.T) {
	r := start(t, 5, "tc", `prefer = "n04"`)
	for ctx := labtest.Within(r, timeout); r.settled().Leader != "n04"; time.Sleep(interval) {
		must.Do(t, ctx.Err())
	}
	holdRTNL(t)
	time.Sleep(25 * time.Second) // Every daemon checks its attachment within this time.
	survivors := r.Names()
	for _, victim := range []string{"n05", "n04"} {
		survivors = survivors[:len(survivors)-1]
		fault, err := r.Halt(victim)
		must.Do(t, err)
		_, err = r.watch.Removed(labtest.Within(r, 20*interval), fault, []string{victim}, survivors)
		must.Do(t, err)
	}
	_, err := r.watch.Agreed(labtest.Within(r, 20*interval), survivors...)
	must.Do(t, err)
	r.awaitWarning("has not answered a request about network settings")
}
