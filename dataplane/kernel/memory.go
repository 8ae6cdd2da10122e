package kernel

import (
	"fmt"
	"os"
	"sync/atomic"
	"unsafe"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// pages holds the mmapped BPF maps, which the daemon reads and writes without a system call.
type pages struct {
	registers *[rules.Places]rules.Register
	tallies   *[rules.Levels]tallyPage
	members   *[rules.Levels][rules.Slots]rules.Member
	mapped    [][]byte
}

// tallyPage has the layout of struct rc_tally in bpf/state/maps.h. It is a rules.Tally without Members.
type tallyPage struct {
	rules.Asking
	Heard [rules.Slots]rules.Heard
}

// openPages maps the registers, tallies and members into memory.
func openPages(maps *mapSet) (*pages, error) {
	p := &pages{}
	for _, m := range []struct {
		array *ebpf.Map
		value uintptr
		write int
		take  func(b []byte)
	}{
		{maps.Group, unsafe.Sizeof(rules.Register{}), 0, func(b []byte) { p.registers = (*[rules.Places]rules.Register)(unsafe.Pointer(&b[0])) }},
		{maps.Tally, unsafe.Sizeof(tallyPage{}), 0, func(b []byte) { p.tallies = (*[rules.Levels]tallyPage)(unsafe.Pointer(&b[0])) }},
		{maps.Member, unsafe.Sizeof(rules.Member{}), unix.PROT_WRITE,
			func(b []byte) { p.members = (*[rules.Levels][rules.Slots]rules.Member)(unsafe.Pointer(&b[0])) }},
	} {
		b, err := mapPages(m.array, m.value, m.write)
		if err != nil {
			p.close()
			return nil, fmt.Errorf("mmap %v: %w", m.array, err)
		}
		p.mapped = append(p.mapped, b)
		m.take(b)
	}
	return p, nil
}

// mapPages maps a whole BPF array into memory, after checking that its values have the given size.
func mapPages(m *ebpf.Map, value uintptr, write int) ([]byte, error) {
	if uintptr(m.ValueSize()) != value || value%8 != 0 {
		return nil, fmt.Errorf("a value has %d bytes, expected %d", m.ValueSize(), value)
	}
	page := os.Getpagesize()
	n := (int(value)*int(m.MaxEntries()) + page - 1) / page * page
	return unix.Mmap(m.FD(), 0, n, unix.PROT_READ|write, unix.MAP_SHARED)
}

func (p *pages) close() {
	for _, b := range p.mapped {
		unix.Munmap(b)
	}
	p.mapped = nil
}

// snapshot copies a value that starts with a sequence lock, which is odd during a write. The retry loop is short,
// because the kernel writes with interrupts disabled.
func snapshot[T any](to, from *T) {
	if r, ok := any(from).(*rules.Register); ok { // A register has two locks.
		plane.ReadRegister(any(to).(*rules.Register), r)
		return
	}
	version := (*uint32)(unsafe.Pointer(from))
	for {
		before := atomic.LoadUint32(version)
		copyWords(unsafe.Pointer(to), unsafe.Pointer(from), unsafe.Sizeof(*from))
		if before&1 == 0 && atomic.LoadUint32(version) == before {
			*(*uint32)(unsafe.Pointer(to)) = 0
			return
		}
	}
}

// copyWords copies n bytes, a multiple of 8, with atomic loads. On every architecture, those loads are neither torn nor
// reordered after the final load of the version.
func copyWords(to, from unsafe.Pointer, n uintptr) {
	for i := uintptr(0); i < n; i += 8 {
		*(*uint64)(unsafe.Add(to, i)) = atomic.LoadUint64((*uint64)(unsafe.Add(from, i)))
	}
}

// event has the layout of struct rc_event in bpf/state/maps.h.
type event struct {
	wake   uint32
	place  uint32
	at     uint64
	ballot uint64
	seq    uint64
}

// ring reads a BPF ring buffer in place. Package ringbuf is not suitable, because its reader waits on a private epoll,
// while Wait needs a single wait for all descriptors with a nanosecond deadline.
type ring struct {
	fd       int
	size     uint64
	consumer *uint64
	producer *uint64
	data     []byte // mapped twice in a row, so that records never wrap around
	mapped   [2][]byte
}

func openRing(m *ebpf.Map) (*ring, error) {
	page, size := os.Getpagesize(), int(m.MaxEntries())
	r := &ring{fd: m.FD(), size: uint64(size)}
	var err error
	if r.mapped[0], err = unix.Mmap(r.fd, 0, page, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED); err != nil {
		return nil, fmt.Errorf("mmap the event ring: %w", err)
	}
	if r.mapped[1], err = unix.Mmap(r.fd, int64(page), page+2*size, unix.PROT_READ, unix.MAP_SHARED); err != nil {
		r.close()
		return nil, fmt.Errorf("mmap the event ring: %w", err)
	}
	r.consumer = (*uint64)(unsafe.Pointer(&r.mapped[0][0]))
	r.producer = (*uint64)(unsafe.Pointer(&r.mapped[1][0]))
	r.data = r.mapped[1][page:]
	return r, nil
}

func (r *ring) close() {
	for _, b := range r.mapped {
		if b != nil {
			unix.Munmap(b)
		}
	}
}

// drain consumes all events and merges their wake reasons by place. It also reports whether events may have been lost.
// The kernel drops events only while the ring is full, so a loss is possible only if this call consumed about a full
// ring.
func (r *ring) drain() (wakes plane.Wakes, lost bool) {
	const (
		header  = 8
		busy    = 1 << 31
		discard = 1 << 30
		record  = header + uint64(unsafe.Sizeof(event{}))
	)
	start := atomic.LoadUint64(r.consumer)
	at := start
	for at != atomic.LoadUint64(r.producer) {
		head := unsafe.Pointer(&r.data[at&(r.size-1)])
		n := atomic.LoadUint32((*uint32)(head))
		if n&busy != 0 {
			break // The record is still being written, and the next poll returns immediately.
		}
		length := uint64(n &^ discard)
		if n&discard == 0 && length >= uint64(unsafe.Sizeof(event{})) {
			if e := (*event)(unsafe.Add(head, header)); e.place < rules.Places {
				wakes[e.place] |= rules.Wake(e.wake)
			}
		}
		at += (header + length + 7) &^ 7
		atomic.StoreUint64(r.consumer, at)
	}
	return wakes, at-start+record > r.size
}
