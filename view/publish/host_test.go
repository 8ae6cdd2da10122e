package publish

import (
	"fmt"
	"math"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"rollcall/tests/must"
	"rollcall/view"
)

// register imitates the kernel's register. It has the fields that readers need, in a different layout.
type register struct {
	_          [24]byte
	leaseUntil uint64
	upperUntil uint64
	committed  uint64
	version    uint32
	state      uint32
	beatAt     uint64
	instance   uint32
	_          uint32
	digest     uint64
}

const member = 2

var layout = RegisterLayout{
	Version:    uint32(unsafe.Offsetof(register{}.version)),
	State:      uint32(unsafe.Offsetof(register{}.state)),
	Instance:   uint32(unsafe.Offsetof(register{}.instance)),
	Committed:  uint32(unsafe.Offsetof(register{}.committed)),
	Digest:     uint32(unsafe.Offsetof(register{}.digest)),
	BeatAt:     uint32(unsafe.Offsetof(register{}.beatAt)),
	LeaseUntil: uint32(unsafe.Offsetof(register{}.leaseUntil)),
	UpperUntil: uint32(unsafe.Offsetof(register{}.upperUntil)),
	Member:     member,
}

// host imitates the shared memory that a daemon and its kernel provide to readers.
type host struct {
	t      testing.TB
	socket string // the path of the API socket
	pages  Pages
	mem    []byte
	reg    *register
	layout RegisterLayout
	stop   func() // stops serving without retiring the page, as if the daemon were killed
	noWake bool   // whether the host lacks the socket that wakes watchers, as old daemons do
	*Publisher

	isUntrusted atomic.Bool // whether the host treats its readers as ordinary users

	mu          sync.Mutex
	watchers    []*net.UnixConn
	watchersMax int // the number of watchers beyond which the host refuses more
}

// sharedMemory creates and maps a memfd, as the daemon does.
func sharedMemory(t testing.TB, size int) (int, []byte) {
	t.Helper()
	fd, err := unix.MemfdCreate("page", unix.MFD_CLOEXEC)
	must.Do(t, err)
	must.Do(t, unix.Ftruncate(fd, int64(size)))
	b, err := unix.Mmap(fd, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must.Do(t, err)
	t.Cleanup(func() {
		unix.Munmap(b)
		unix.Close(fd)
	})
	return fd, b
}

func newHost(t testing.TB, change ...func(*host)) *host {
	t.Helper()
	h := &host{t: t, socket: filepath.Join(t.TempDir(), "rollcall.sock")}
	h.pages.ViewSize, h.pages.RegisterSize = 1<<16, 4096
	h.pages.View, h.mem = sharedMemory(t, h.pages.ViewSize)
	fd, reg := sharedMemory(t, h.pages.RegisterSize)
	h.pages.Register, h.reg = fd, (*register)(unsafe.Pointer(&reg[0]))
	p, err := NewPublisher(h.mem)
	must.Do(t, err)
	p.OnPublish = h.WakeWatchers
	h.Publisher, h.layout, h.watchersMax = p, layout, math.MaxInt
	for _, c := range change {
		c(h)
	}
	h.serve()
	return h
}

// serve answers on the two sockets of the mapped view, as the daemon's package readers does.
func (h *host) serve() {
	h.t.Helper()
	must.Do(h.t, os.MkdirAll(filepath.Dir(h.socket), 0o755))
	pages, err := h.pages.Share()
	must.Do(h.t, err)
	stopPages := h.accept(ViewSocket(h.socket), func(c *net.UnixConn) {
		_ = pages.Send(c, !h.isUntrusted.Load()) // The reader reports a failure.
		c.Close()
	})
	stopWatchers := func() {}
	if !h.noWake {
		stopWatchers = h.accept(WakeSocket(h.socket), h.addWatcher)
	}
	h.stop = sync.OnceFunc(func() {
		stopPages()
		stopWatchers()
		pages.Close()
		h.mu.Lock()
		defer h.mu.Unlock()
		for _, c := range h.watchers {
			c.Close()
		}
		h.watchers = nil
	})
	h.t.Cleanup(h.stop)
}

// accept calls serve for one connection to a socket after another, until stop is called.
func (h *host) accept(path string, serve func(*net.UnixConn)) (stop func()) {
	h.t.Helper()
	l, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: path})
	must.Do(h.t, err)
	var served sync.WaitGroup
	served.Go(func() {
		for c, err := l.AcceptUnix(); err == nil; c, err = l.AcceptUnix() {
			serve(c)
		}
	})
	return func() {
		l.Close()
		served.Wait()
	}
}

func (h *host) addWatcher(c *net.UnixConn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.watchers) >= h.watchersMax {
		c.Close()
		return
	}
	h.watchers = append(h.watchers, c)
	wake(c)
}

// WakeWatchers sends one byte to each watcher.
func (h *host) WakeWatchers() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range h.watchers {
		wake(c)
	}
}

// wake sends one byte, unless the watcher has disconnected or its buffer is full.
func wake(c *net.UnixConn) {
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.Send(int(fd), []byte{0}, unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL) })
	}
}

func (h *host) open() *Reader {
	h.t.Helper()
	r, err := Open(h.socket)
	must.Do(h.t, err)
	return r
}

// grantLease puts the register into the member state, with a lease of the given length.
func (h *host) grantLease(instance uint32, seq uint64, lease time.Duration) {
	h.reg.state, h.reg.instance = member, instance
	atomic.StoreUint64(&h.reg.committed, seq)
	atomic.StoreUint64(&h.reg.upperUntil, math.MaxUint64)
	atomic.StoreUint64(&h.reg.leaseUntil, uint64(bootNow(h.t)+int64(lease)))
}

func bootNow(t testing.TB) int64 {
	t.Helper()
	now, err := readClock(unix.CLOCK_BOOTTIME)
	must.Do(t, err)
	return now
}

// viewForEpoch returns a view whose size and incarnations depend on the epoch, so that a torn read is detectable.
func viewForEpoch(epoch uint64) *view.View {
	v := &view.View{Cluster: "tofu", Instance: 1, Epoch: epoch, Leader: "n0"}
	for slot := range uint16(epoch%40 + 1) {
		v.Members = append(v.Members, view.Identity{Name: fmt.Sprint("n", slot), Slot: slot, Incarnation: epoch})
	}
	return v
}

func (h *host) publish(v *view.View) {
	h.t.Helper()
	var digest uint64
	if v != nil {
		digest = v.Hash()
	}
	must.Do(h.t, h.Publish(v, digest, h.layout))
}

// write publishes arbitrary bytes, which must fit.
func (p page) write(b []byte) { p.commit(len(append(p.next(), b...))) }
