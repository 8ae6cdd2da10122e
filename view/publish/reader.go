package publish

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"rollcall/view"
)

// Reader reads the current view from shared memory. It is meant for programs such as MPI and checkpoint libraries,
// which check before every step whether a node is still a member. It is safe for concurrent use.
//
// Only Open, Reopen, Wait and Watch make system calls. The other methods read memory that the daemon and the kernel
// keep up to date, with three exceptions. The first call after a view change decodes the view, which allocates. If the
// host's clock source cannot be read in user space, checking the lease takes a system call. And if the writer of the
// lease is interrupted, the check sleeps until the write or the lease has ended, but at most for a second.
//
// Valid, Lease, Alive and Gone provide fencing: they report an invalid view on this node before the other nodes can
// decide a view without it. The guarantee has two limits:
//
//   - After the host resumes from suspend, they can report a valid view for as long as the lease had left at the time
//     of the suspend. The error ends when the next heartbeat arrives or the daemon refreshes the page, which it does
//     within a second of running again.
//   - The guarantee does not hold in a process that has its own time namespace.
//
// Each call is a separate observation, so the view can change between two calls. A restarted daemon may publish in new
// pages. See Reopen for how to follow it.
type Reader struct {
	socket     string
	clock      *clock
	pages      atomic.Pointer[mapping]
	reopenedAt atomic.Int64 // when Wait last reopened the pages, by CLOCK_MONOTONIC
}

// mapping holds the pages of one daemon. The garbage collector unmaps them when the mapping becomes unreachable, so
// code that reads the pages must keep the mapping alive.
type mapping struct {
	view     page
	file     fileID // the file of the view page
	register []byte
	settings settings
	last     atomic.Pointer[snapshot]
}

// snapshot is a decoded publication.
type snapshot struct {
	publication
	number uint64
	view   *view.View // nil if no view is published
	index  map[string]int
}

// Open maps the view of the daemon whose API socket is at the given path. An empty path selects the value of
// ROLLCALL_SOCKET, or else DefaultSocket. A program that has gained privileges at its start ignores that variable.
//
// If no daemon is running, the error wraps ErrUnreachable. Open succeeds even if the daemon has no view yet. It fails
// for an ordinary user while CheckSharing fails on a node with the kernel data plane.
func Open(socket string) (*Reader, error) {
	clock, err := newClock()
	if err != nil {
		return nil, fmt.Errorf("open the view: %w", err)
	}
	r := &Reader{socket: ViewSocket(socket), clock: clock}
	r.pages.Store(&mapping{})
	if err := r.Reopen(); err != nil {
		return nil, err
	}
	return r, nil
}

// Reopen requests the pages from the daemon again. If it fails, the Reader is unchanged. The Reader also keeps its
// pages if they hold a valid view and the daemon has no view yet.
//
// A restarted daemon may publish in new pages. The kernel keeps extending the lease, so the old view stays valid until
// the next view change. The Reader cannot see that change in its old pages, so Valid then returns false until Reopen
// succeeds. A program that does not use Wait should therefore call Reopen periodically while Valid is false or Retired
// is true.
func (r *Reader) Reopen() error {
	m, err := receivePages(r.socket)
	if err != nil {
		return fmt.Errorf("open the view at %s: %w", r.socket, err)
	}
	s, err := m.decode()
	if err != nil {
		return fmt.Errorf("open the view at %s: %w", r.socket, err)
	}
	if s.view != nil || !r.Valid() {
		r.pages.Store(m)
	}
	return nil
}

// Close releases the pages. Afterwards the Reader reports no view.
func (r *Reader) Close() error {
	r.pages.Store(&mapping{})
	return nil
}

// View returns the current view, or nil if there is none. The view may be invalid, so check Valid before acting on it.
// The result is shared and must not be modified.
func (r *Reader) View() *view.View {
	m := r.pages.Load()
	defer runtime.KeepAlive(m)
	return m.current().view
}

// Epoch returns the epoch of the current view, or 0 if there is no view. Epochs restart in a new instance of the
// cluster, so a program that caches data derived from a view must also compare the view's Instance.
func (r *Reader) Epoch() uint64 {
	if v := r.View(); v != nil {
		return v.Epoch
	}
	return 0
}

// Valid reports whether this node may act on the current view. That is the case if the node is a member, its lease has
// not expired, and its kernel knows of neither a later view nor a different view with the same epoch.
func (r *Reader) Valid() bool { return r.Lease() > 0 }

// Lease returns the remaining time of this node's lease, or 0 if the current view is invalid. The cluster does not
// remove this node during that time, unless the node leaves. Other nodes can still be removed.
func (r *Reader) Lease() time.Duration {
	m := r.pages.Load()
	defer runtime.KeepAlive(m)
	_, lease := r.currentWithLease(m)
	return lease
}

// Has reports whether the named node is in the current view, even if the view is invalid. Here and in Alive and
// Gone, the name may add capital letters or a domain to the node's name.
func (r *Reader) Has(name string) bool {
	m := r.pages.Load()
	defer runtime.KeepAlive(m)
	return m.current().contains(name)
}

// Alive reports whether the current view is valid and contains the named node. A false result does not mean that the
// node has failed, because every view is invalid during a change of leader. Use Gone to detect failures.
func (r *Reader) Alive(name string) bool {
	m := r.pages.Load()
	defer runtime.KeepAlive(m)
	s, lease := r.currentWithLease(m)
	return lease > 0 && s.contains(name)
}

// Gone reports whether the current view is valid and does not contain the named node. While the view is invalid, Alive
// and Gone are both false. Gone is also true for a node that has left gracefully or has never joined, and for a name
// that is not in the cluster. A node that is gone can come back, so use WaitLost before giving it up.
func (r *Reader) Gone(name string) bool {
	m := r.pages.Load()
	defer runtime.KeepAlive(m)
	s, lease := r.currentWithLease(m)
	return lease > 0 && !s.contains(name)
}

// Node returns the name of this node, even if it is not a member. If the daemon is too old to report the name, the
// error wraps errors.ErrUnsupported. Client.Status returns the name with any daemon.
func (r *Reader) Node() (string, error) {
	s, err := r.settings()
	return s.node, err
}

// GracePeriod returns how long a node must be out of the view before anything irreversible is done to it. It is the
// value from the last time that the pages were opened. If the daemon is too old to report it, the error wraps
// errors.ErrUnsupported. Document.GracePeriod works with any daemon.
func (r *Reader) GracePeriod() (time.Duration, error) {
	s, err := r.settings()
	return s.gracePeriod, err
}

func (r *Reader) settings() (settings, error) {
	switch m := r.pages.Load(); {
	case m.view == nil:
		return settings{}, fmt.Errorf("read the node's settings: %w", os.ErrClosed)
	case m.settings.node == "":
		return settings{}, fmt.Errorf("read the node's settings from %s: %w; upgrade rollcalld or use its API", r.socket, errors.ErrUnsupported)
	default:
		return m.settings, nil
	}
}

// Retired reports whether the daemon has stopped updating these pages, in which case the program should call Reopen. It
// also returns true after Close. A daemon that is killed cannot retire its pages.
func (r *Reader) Retired() bool {
	m := r.pages.Load()
	defer runtime.KeepAlive(m)
	return m.view == nil || m.view.load(wordRetired) != 0
}

// currentWithLease returns the current view and its remaining lease. If the view appears invalid because it was
// replaced while the lease was being read, currentWithLease retries with the new view.
func (r *Reader) currentWithLease(m *mapping) (*snapshot, time.Duration) {
	for range copyTries {
		s := m.current()
		lease := r.lease(m, s)
		if lease > 0 || s.view == nil || m.view.load(wordCurrent) == s.number {
			return s, lease
		}
	}
	return &emptySnapshot, 0
}

// lease returns the remaining lease of the view in s, or 0 if that view is invalid.
func (r *Reader) lease(m *mapping, s *snapshot) time.Duration {
	if s.view == nil {
		return 0
	}
	// If this thread is delayed between reading the register and the clock, a heartbeat may have extended the lease. An
	// expiry therefore counts only if the register still has the same time afterwards.
	for expired := uint64(0); ; {
		l, consistent := s.layout.read(m.register)
		if !consistent {
			l = r.awaitWrite(m, s)
		}
		if !l.member || l.instance != s.view.Instance || l.committed > s.seq || l.until <= expired {
			return 0
		}
		if l.committed == s.seq && l.digest != s.digest && l.digest != 0 { // A different view was decided.
			return 0
		}
		if now := r.clock.boot(int64(m.view.load(wordBoot)), l.beatAt); l.until > now {
			return time.Duration(l.until - now)
		}
		expired = l.until
	}
}

// A write to the register takes microseconds, unless the writer is interrupted or killed.
const (
	writeSpin    = 100 * time.Microsecond // After this time a reader sleeps, because the writer may need its CPU.
	writeTimeout = time.Second
)

// awaitWrite returns a snapshot of the register once the write in progress has ended. It returns the zero lease if the
// lease or writeTimeout ends first.
func (r *Reader) awaitWrite(m *mapping, s *snapshot) lease {
	now := func() uint64 { return r.clock.boot(int64(m.view.load(wordBoot)), 0) }
	for began := now(); ; {
		at := now()
		switch l, consistent := s.layout.read(m.register); {
		case consistent:
			return l
		case at >= l.until || at-began > uint64(writeTimeout):
			return lease{}
		case at-began > uint64(writeSpin):
			time.Sleep(writeSpin)
		}
	}
}

// current returns the current publication, which it decodes only once. If the page is unreadable, it returns
// emptySnapshot.
func (m *mapping) current() *snapshot {
	if m.view == nil {
		return &emptySnapshot
	}
	if s := m.last.Load(); s != nil && s.number == m.view.load(wordCurrent) {
		return s
	}
	s, err := m.decode()
	if err != nil {
		return &emptySnapshot
	}
	return s
}

var emptySnapshot snapshot

func (m *mapping) decode() (*snapshot, error) {
	b, n, err := m.view.read()
	if err != nil {
		return nil, err
	}
	s := &snapshot{number: n}
	if len(b) > 0 {
		if b, err = s.parse(b); err != nil {
			return nil, err
		}
		if err := s.layout.check(len(m.register)); err != nil {
			return nil, err
		}
		v, err := view.Parse(b)
		if err != nil {
			return nil, err
		}
		s.view, s.index = v, make(map[string]int, len(v.Members))
		for i := range v.Members {
			s.index[v.Members[i].Name] = i
		}
	}
	m.last.Store(s)
	return s, nil
}

// pollInterval is the longest time for which Wait sleeps before it checks whether the daemon was replaced. Polling is
// necessary because a killed daemon cannot wake its readers.
const pollInterval = time.Second

// Wait blocks until the current view differs from last in its instance or epoch, and returns the current view. The
// result is nil if the view was withdrawn. If last is nil, Wait returns as soon as there is a view. A slow caller skips
// intermediate views.
//
// The daemon wakes Wait through a futex when it publishes a view. In addition, Wait calls Reopen once a second if
// necessary, so it follows a restarted daemon. It returns an error if ctx is done, if the Reader is closed, or if the
// daemon's pages are unreadable.
//
// Wait does not return when the lease expires. Check Valid before acting on a view, or use a Watcher.
func (r *Reader) Wait(ctx context.Context, last *view.View) (*view.View, error) {
	for {
		m := r.pages.Load()
		if m.view == nil {
			return nil, fmt.Errorf("wait for a view: the reader is closed: %w", os.ErrClosed)
		}
		n := m.view.load(wordCurrent)
		if v := m.current().view; !sameView(v, last) {
			return v, nil
		}
		if err := r.reopenIfNeeded(); err != nil {
			return nil, fmt.Errorf("wait for a view: %w", err)
		}
		if r.pages.Load() != m {
			continue
		}
		woken := m.sleep(n)
		if m.view.load(wordCurrent) != n { // The shared sleeper may be waiting for an even later publication.
			continue
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for a view: %w", ctx.Err())
		case <-woken:
		}
	}
}

// sleepers maps the fileID of a view page to a channel that is closed when the goroutine that sleeps on the page wakes.
// That goroutine occupies a thread and cannot be canceled, so all calls of Wait in the process share it, even across
// Reopen.
var sleepers sync.Map

// sleep returns a channel that is closed when publication n is replaced, and at the latest after pollInterval.
func (m *mapping) sleep(n uint64) <-chan struct{} {
	woken := make(chan struct{})
	if shared, exists := sleepers.LoadOrStore(m.file, woken); exists {
		return shared.(chan struct{})
	}
	go func() {
		m.view.sleep(n, pollInterval)
		sleepers.Delete(m.file)
		runtime.KeepAlive(m)
		close(woken)
	}()
	return woken
}

// reopenIfNeeded reopens the pages if they are retired or the view is invalid. It does so at most once per
// pollInterval, however often it is called. An unreachable daemon is not an error.
func (r *Reader) reopenIfNeeded() error {
	if r.Valid() && !r.Retired() {
		return nil
	}
	last, now := r.reopenedAt.Load(), r.clock.monotonic()
	if last != 0 && now-last < int64(pollInterval) || !r.reopenedAt.CompareAndSwap(last, now) {
		return nil
	}
	if err := r.Reopen(); err != nil && !errors.Is(err, ErrUnreachable) {
		return err
	}
	return nil
}

func sameView(a, b *view.View) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Instance == b.Instance && a.Epoch == b.Epoch
}

// These are the futex(2) operations for the page. The private variants would not work across processes.
const (
	futexWait = 0
	futexWake = 1
)

// futex returns the address of the low 32 bits of wordCurrent, which change with every publication. Waiting on it needs
// only read access to the page.
func (p page) futex() unsafe.Pointer {
	word := unsafe.Pointer(&p[wordCurrent])
	if one := uint64(1); *(*byte)(unsafe.Pointer(&one)) == 1 {
		return word
	}
	return unsafe.Add(word, 4) // big endian
}

// sleep blocks until publication n is replaced or maxWait has passed. It can also return early.
func (p page) sleep(n uint64, maxWait time.Duration) {
	until := time.Now().Add(maxWait)
	timeout := unix.NsecToTimespec(int64(maxWait))
	_, _, err := unix.Syscall6(unix.SYS_FUTEX, uintptr(p.futex()), futexWait, uintptr(uint32(n)), uintptr(unsafe.Pointer(&timeout)), 0, 0)
	switch err {
	case 0, unix.EAGAIN, unix.EINTR, unix.ETIMEDOUT:
	default: // This kernel does not allow waiting on the page, so fall back to polling.
		time.Sleep(time.Until(until))
	}
}

// wakeOne wakes one sleeping reader, and reports whether there was one.
func (p page) wakeOne() bool {
	n, _, failed := unix.RawSyscall6(unix.SYS_FUTEX, uintptr(p.futex()), futexWake, 1, 0, 0, 0)
	return failed == 0 && n > 0
}

// wakeAll wakes all sleeping readers. Users decide how many there are, so it lets other goroutines run meanwhile.
func (p page) wakeAll() {
	_, _, _ = unix.Syscall6(unix.SYS_FUTEX, uintptr(p.futex()), futexWake, math.MaxInt32, 0, 0, 0)
}
