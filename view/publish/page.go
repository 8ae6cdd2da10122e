package publish

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The page is an array of 64-bit words in the host's byte order: a header, then two buffers.
// A publisher fills the buffer that is not current and then counts current up, so that a
// reader finds a whole view at any moment, also when the publisher was starved or killed
// half way; it reads again only if current moved while it copied. The header and the
// lengths are read and written atomically.
const (
	wordMagic    = 0 // identifies the layout, its version and the byte order
	wordCapacity = 1 // the size of each buffer in bytes
	wordCurrent  = 2 // the number of publications; its lowest bit selects the current buffer
	wordBoot     = 3 // CLOCK_BOOTTIME minus CLOCK_MONOTONIC in nanoseconds
	wordRetired  = 4 // 1 if the daemon has stopped publishing in this page
	headerWords  = 8

	pageMagic = 0x52435649_45573032 // "RCVIEW02"
	copyTries = 100
)

// page is the view page, which a Publisher shares with its readers.
type page []uint64

// pageOf interprets mem as a page. The memory must be aligned, and must hold the header and two buffers of at least two
// words each.
func pageOf(mem []byte) (page, error) {
	if len(mem) < 8*(headerWords+4) {
		return nil, fmt.Errorf("%d bytes are too small for a view page", len(mem))
	}
	if uintptr(unsafe.Pointer(&mem[0]))%8 != 0 {
		return nil, errors.New("memory is not aligned to 8 bytes")
	}
	return unsafe.Slice((*uint64)(unsafe.Pointer(&mem[0])), len(mem)/8), nil
}

func (p page) load(word int) uint64     { return atomic.LoadUint64(&p[word]) }
func (p page) store(word int, v uint64) { atomic.StoreUint64(&p[word], v) }

// capacity returns the size of each buffer in bytes, excluding its length word.
func (p page) capacity() uint64 { return uint64((len(p)-headerWords)/2-1) * 8 }

// buffer returns the words of the buffer for publication n. The first word holds the length in bytes.
func (p page) buffer(n uint64) page {
	size := (len(p) - headerWords) / 2
	from := headerWords + int(n&1)*size
	return p[from : from+size]
}

// read returns a copy of the current publication and its number.
func (p page) read() (b []byte, n uint64, err error) {
	if p.load(wordMagic) != pageMagic || p.load(wordCapacity) != p.capacity() {
		return nil, 0, errors.New("unsupported page layout: use a library version that matches the daemon")
	}
	for range copyTries {
		n = p.load(wordCurrent)
		from := p.buffer(n)
		size := from.load(0)
		if size <= p.capacity() {
			b = make([]byte, (size+7)/8*8)
			for i := 0; i < len(b)/8; i++ {
				binary.NativeEndian.PutUint64(b[i*8:], from.load(i+1))
			}
			b = b[:size]
		}
		if p.load(wordCurrent) != n {
			continue
		}
		if size > p.capacity() {
			return nil, n, fmt.Errorf("the publication has %d bytes, but the page holds only %d", size, p.capacity())
		}
		return b, n, nil
	}
	return nil, n, errors.New("the page changed during every attempt to read it")
}

// next returns the buffer that is not current as an empty slice, for the publisher to append to.
//
// The publisher fills it with ordinary stores, because an atomic store per word takes ten times as long. A slow reader
// may still be copying this buffer, but it will find that wordCurrent has changed and discard the copy. The atomic load
// here orders the previous store to wordCurrent before the stores to the buffer.
func (p page) next() []byte {
	words := p.buffer(p.load(wordCurrent) + 1)
	return unsafe.Slice((*byte)(unsafe.Pointer(&words[1])), p.capacity())[:0]
}

// commit makes the buffer that next returned current, with size bytes in it.
func (p page) commit(size int) {
	n := p.load(wordCurrent) + 1
	p.buffer(n).store(0, uint64(size))
	p.store(wordCurrent, n)
}

// RegisterLayout gives the byte offsets of the fields in the register page that a reader needs. It is published with
// every view, so readers do not depend on the layout of a particular release.
type RegisterLayout struct {
	// Version is the offset of a uint32 sequence lock, which is odd while the view in the register changes.
	Version uint32
	// State is the offset of the register's state, a uint32.
	State uint32
	// Instance is the offset of the cluster instance, a uint32.
	Instance uint32
	// Committed is the offset of the number of the latest view known to be decided, a uint64.
	Committed uint32
	// Digest is the offset of that view's digest, a uint64 that is 0 if the digest is unknown.
	Digest uint32
	// BeatAt is the offset of the arrival time of the last heartbeat, a uint64 on CLOCK_BOOTTIME.
	BeatAt uint32
	// LeaseUntil is the offset of the expiry time of the node's lease in its group, a uint64 on CLOCK_BOOTTIME.
	LeaseUntil uint32
	// UpperUntil is the offset of the expiry time of the lease from the level above, a uint64 on CLOCK_BOOTTIME.
	UpperUntil uint32
	// Member is not an offset. It is the value of the state field which means that the node is a member.
	Member uint32
}

const registerFields = 9

func (l *RegisterLayout) fields() [registerFields]*uint32 {
	return [...]*uint32{&l.Version, &l.State, &l.Instance, &l.Committed, &l.Digest, &l.BeatAt, &l.LeaseUntil, &l.UpperUntil, &l.Member}
}

// check returns an error if a field is misaligned or lies outside a register page of size bytes.
func (l *RegisterLayout) check(size int) error {
	fields := l.fields()
	for i, at := range fields[:registerFields-1] { // Member is not an offset.
		width := 8
		if i < 3 {
			width = 4
		}
		if int(*at)%width != 0 || int(*at)+width > size {
			return fmt.Errorf("register field %d at offset %d is misaligned or outside the page of %d bytes", i, *at, size)
		}
	}
	return nil
}

// lease is a consistent snapshot of the register fields that determine whether a view is valid.
type lease struct {
	member    bool
	instance  uint32
	committed uint64
	digest    uint64
	beatAt    uint64
	until     uint64 // the earlier expiry time of the two leases
}

// read returns a snapshot of the register, and reports whether it is consistent. It is not if the register was being
// written.
func (l *RegisterLayout) read(register []byte) (_ lease, consistent bool) {
	word := func(at uint32) uint32 { return atomic.LoadUint32((*uint32)(unsafe.Pointer(&register[at]))) }
	long := func(at uint32) uint64 { return atomic.LoadUint64((*uint64)(unsafe.Pointer(&register[at]))) }
	version := word(l.Version)
	r := lease{
		member:    word(l.State) == l.Member,
		instance:  word(l.Instance),
		committed: long(l.Committed),
		digest:    long(l.Digest),
		until:     min(long(l.LeaseUntil), long(l.UpperUntil)),
		beatAt:    long(l.BeatAt),
	}
	return r, version%2 == 0 && word(l.Version) == version
}

// clock provides CLOCK_BOOTTIME without a system call. Go reads CLOCK_MONOTONIC in user space, and the offset between
// the two clocks changes only while the host is suspended. Measurement errors make the clock run ahead, which is safe
// because leases then expire early.
type clock struct {
	at     time.Time    // a reference time
	mono   int64        // CLOCK_MONOTONIC immediately after the reference time
	offset atomic.Int64 // the largest known value of CLOCK_BOOTTIME minus CLOCK_MONOTONIC
}

const (
	clockTries     = 5
	clockPrecision = 10 * time.Microsecond // A measurement that takes less than this is accurate enough.
)

func newClock() (*clock, error) {
	c := &clock{}
	best := time.Duration(1<<63 - 1)
	for range clockTries {
		at := time.Now()
		mono, err := readClock(unix.CLOCK_MONOTONIC)
		if err != nil {
			return nil, err
		}
		if gap := time.Since(at); gap < best {
			best, c.at, c.mono = gap, at, mono
		}
	}
	offset, err := bootOffset()
	c.offset.Store(offset)
	return c, err
}

// monotonic returns CLOCK_MONOTONIC in nanoseconds.
func (c *clock) monotonic() int64 { return c.mono + int64(time.Since(c.at)) }

// boot returns CLOCK_BOOTTIME in nanoseconds. To notice a suspend, it uses two lower bounds: the clock offset that the
// daemon last published, and past, which is the time of an event that has already happened.
func (c *clock) boot(offset int64, past uint64) uint64 {
	mono := c.monotonic()
	known := c.offset.Load()
	offset = max(offset, known, int64(past)-mono)
	for offset > known && !c.offset.CompareAndSwap(known, offset) {
		known = c.offset.Load()
	}
	return uint64(mono + max(offset, known))
}

// bootOffset returns CLOCK_BOOTTIME minus CLOCK_MONOTONIC in nanoseconds. The result can be slightly too large, but
// never too small.
func bootOffset() (int64, error) {
	best, offset := int64(1<<63-1), int64(0)
	for range clockTries {
		before, err1 := readClock(unix.CLOCK_MONOTONIC)
		boot, err2 := readClock(unix.CLOCK_BOOTTIME)
		after, err3 := readClock(unix.CLOCK_MONOTONIC)
		if err := errors.Join(err1, err2, err3); err != nil {
			return 0, err
		}
		if after-before < best {
			best, offset = after-before, boot-before
		}
		if best < int64(clockPrecision) {
			break
		}
	}
	return offset, nil
}

// readClock returns the value of a clock in nanoseconds. It uses a raw system call, because notifying Go's scheduler
// would wake the monitor thread of a program that is otherwise idle.
func readClock(id int32) (int64, error) {
	var ts unix.Timespec
	if _, _, err := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, uintptr(id), uintptr(unsafe.Pointer(&ts)), 0); err != 0 {
		return 0, fmt.Errorf("read clock %d: %w", id, err)
	}
	return ts.Nano(), nil
}
