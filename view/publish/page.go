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
	wordMagic    = 0 // tells the layout, its version and byte order
	wordCapacity = 1 // bytes of each buffer
	wordCurrent  = 2 // counts publications; its lowest bit tells the buffer
	wordBoot     = 3 // CLOCK_BOOTTIME minus CLOCK_MONOTONIC in nanoseconds
	wordRetired  = 4 // 1: nothing will be published here any more
	headerWords  = 8

	pageMagic = 0x52435649_45573032 // "RCVIEW02"
	copyTries = 100
)

// page is the memory that a publisher shares with readers.
type page []uint64

// pageOf lays a page over memory of at least a header and two words.
func pageOf(mem []byte) (page, error) {
	if len(mem) < 8*(headerWords+4) {
		return nil, fmt.Errorf("%d bytes are too few", len(mem))
	}
	if uintptr(unsafe.Pointer(&mem[0]))%8 != 0 {
		return nil, errors.New("memory is not aligned to 8 bytes")
	}
	return unsafe.Slice((*uint64)(unsafe.Pointer(&mem[0])), len(mem)/8), nil
}

func (p page) load(word int) uint64     { return atomic.LoadUint64(&p[word]) }
func (p page) store(word int, v uint64) { atomic.StoreUint64(&p[word], v) }

// room is how many bytes each buffer of the page holds beside its length.
func (p page) room() uint64 { return uint64((len(p)-headerWords)/2-1) * 8 }

// buffer returns the words of the buffer of publication n; the first is its length.
func (p page) buffer(n uint64) page {
	size := (len(p) - headerWords) / 2
	from := headerWords + int(n&1)*size
	return p[from : from+size]
}

// read returns a copy of the current publication and its number.
func (p page) read() (b []byte, n uint64, err error) {
	if p.load(wordMagic) != pageMagic || p.load(wordCapacity) != p.room() {
		return nil, 0, errors.New("page of another layout: use the versions of daemon and library that belong together")
	}
	for range copyTries {
		n = p.load(wordCurrent)
		from := p.buffer(n)
		size := from.load(0)
		if size <= p.room() {
			b = make([]byte, (size+7)/8*8)
			for i := 0; i < len(b)/8; i++ {
				binary.NativeEndian.PutUint64(b[i*8:], from.load(i+1))
			}
			b = b[:size]
		}
		if p.load(wordCurrent) != n {
			continue
		}
		if size > p.room() {
			return nil, n, fmt.Errorf("publication of %d bytes in a page for %d", size, p.room())
		}
		return b, n, nil
	}
	return nil, n, errors.New("the page is written all the time")
}

// next returns the buffer that is not current as an empty slice, for the publisher to append to.
//
// The publisher fills it with ordinary stores, because an atomic store per word takes ten times as long. A slow reader
// may still be copying this buffer, but it will find that wordCurrent has changed and discard the copy. The atomic load
// here orders the previous store to wordCurrent before the stores to the buffer.
func (p page) next() []byte {
	words := p.buffer(p.load(wordCurrent) + 1)
	return unsafe.Slice((*byte)(unsafe.Pointer(&words[1])), p.room())[:0]
}

// commit makes the buffer that next returned current, with size bytes in it.
func (p page) commit(size int) {
	n := p.load(wordCurrent) + 1
	p.buffer(n).store(0, uint64(size))
	p.store(wordCurrent, n)
}

// RegisterLayout tells where in the register page a reader finds what it needs, as offsets in
// bytes, so that readers need not know the daemon's version. Version counts up around every
// write of the kernel, odd meanwhile.
type RegisterLayout struct {
	Version    uint32 // offset of a uint32
	State      uint32 // offset of a uint32
	Instance   uint32 // offset of a uint32
	Committed  uint32 // offset of a uint64: seq of the last view known to be decided
	Digest     uint32 // offset of a uint64: digest of that view, 0 where it was not told
	BeatAt     uint32 // offset of a uint64: arrival of the last beat, CLOCK_BOOTTIME
	LeaseUntil uint32 // offset of a uint64: CLOCK_BOOTTIME
	UpperUntil uint32 // offset of a uint64: CLOCK_BOOTTIME
	Member     uint32 // the value of State that means: in the committed view
}

const registerFields = 9

func (l *RegisterLayout) fields() [registerFields]*uint32 {
	return [...]*uint32{&l.Version, &l.State, &l.Instance, &l.Committed, &l.Digest, &l.BeatAt, &l.LeaseUntil, &l.UpperUntil, &l.Member}
}

// check tells what makes the layout unfit for a register page of size bytes.
func (l *RegisterLayout) check(size int) error {
	fields := l.fields()
	for i, at := range fields[:registerFields-1] { // all but Member
		width := 8
		if i < 3 {
			width = 4
		}
		if int(*at)%width != 0 || int(*at)+width > size {
			return fmt.Errorf("register field %d at offset %d does not fit into %d bytes", i, *at, size)
		}
	}
	return nil
}

// lease is what the register says, all of one moment.
type lease struct {
	member    bool
	instance  uint32
	committed uint64
	digest    uint64
	beatAt    uint64
	until     uint64 // the earlier of both leases' ends
}

// readTries bounds the wait for a kernel that writes; it writes for less than a microsecond.
const readTries = 10000

// read returns the register's lease, or the zero lease when it is being written all the time.
func (l *RegisterLayout) read(register []byte) lease {
	word := func(at uint32) uint32 { return atomic.LoadUint32((*uint32)(unsafe.Pointer(&register[at]))) }
	long := func(at uint32) uint64 { return atomic.LoadUint64((*uint64)(unsafe.Pointer(&register[at]))) }
	for range readTries {
		version := word(l.Version)
		if version%2 == 1 {
			continue
		}
		r := lease{
			member:    word(l.State) == l.Member,
			instance:  word(l.Instance),
			committed: long(l.Committed),
			digest:    long(l.Digest),
			beatAt:    long(l.BeatAt),
			until:     min(long(l.LeaseUntil), long(l.UpperUntil)),
		}
		if word(l.Version) == version {
			return r
		}
	}
	return lease{}
}

// clock reads CLOCK_BOOTTIME without a system call: Go reads CLOCK_MONOTONIC in user space,
// and how far CLOCK_BOOTTIME is ahead of it changes only while the host is suspended.
// Where it errs it is ahead, which ends leases early.
type clock struct {
	at     time.Time    // a moment …
	mono   int64        // … and CLOCK_MONOTONIC just after it
	offset atomic.Int64 // the largest seen of CLOCK_BOOTTIME minus CLOCK_MONOTONIC
}

const (
	clockTries = 5
	clockGood  = 10 * time.Microsecond // that a try may take to need no other
)

func newClock() (*clock, error) {
	c := &clock{}
	best := time.Duration(1<<63 - 1)
	for range clockTries {
		at := time.Now()
		mono, err := read(unix.CLOCK_MONOTONIC)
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

// monotonic gives CLOCK_MONOTONIC.
func (c *clock) monotonic() int64 { return c.mono + int64(time.Since(c.at)) }

// boot gives CLOCK_BOOTTIME, from what the daemon last said of the offset and the time of an
// event that is known to lie in the past.
func (c *clock) boot(offset int64, past uint64) uint64 {
	mono := c.monotonic()
	known := c.offset.Load()
	offset = max(offset, known, int64(past)-mono)
	for offset > known && !c.offset.CompareAndSwap(known, offset) {
		known = c.offset.Load()
	}
	return uint64(mono + max(offset, known))
}

// bootOffset is CLOCK_BOOTTIME minus CLOCK_MONOTONIC in nanoseconds, or a little more.
func bootOffset() (int64, error) {
	best, offset := int64(1<<63-1), int64(0)
	for range clockTries {
		before, err1 := read(unix.CLOCK_MONOTONIC)
		boot, err2 := read(unix.CLOCK_BOOTTIME)
		after, err3 := read(unix.CLOCK_MONOTONIC)
		if err := errors.Join(err1, err2, err3); err != nil {
			return 0, err
		}
		if after-before < best {
			best, offset = after-before, boot-before
		}
		if best < int64(clockGood) {
			break
		}
	}
	return offset, nil
}

// read asks the kernel for a clock, by a system call that Go's scheduler is not told of: it would wake the monitor
// thread of a program that sleeps most of the time.
func read(id int32) (int64, error) {
	var ts unix.Timespec
	if _, _, err := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, uintptr(id), uintptr(unsafe.Pointer(&ts)), 0); err != 0 {
		return 0, fmt.Errorf("read clock %d: %w", id, err)
	}
	return ts.Nano(), nil
}
