package plane

import (
	"bufio"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
)

// Page is shared memory that this process writes and other processes map read-only.
type Page struct {
	FD    int // a read-only descriptor
	Bytes []byte
}

// NewPage creates a page. The page is sealed, so no other process can write or resize it, whatever its privileges.
// Before Linux 5.1 only its mode prevents writes, which does not stop root or this process's user.
func NewPage(name string, size int) (*Page, error) {
	fd, err := unix.MemfdCreate(name, unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	if err != nil {
		return nil, fmt.Errorf("create page %s: %w", name, err)
	}
	defer unix.Close(fd)
	if err := unix.Ftruncate(fd, int64(size)); err != nil {
		return nil, fmt.Errorf("set the size of page %s: %w", name, err)
	}
	b, err := unix.Mmap(fd, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("map page %s: %w", name, err)
	}
	if err := seal(fd); err != nil {
		unix.Munmap(b)
		return nil, fmt.Errorf("seal page %s: %w", name, err)
	}
	reader, err := unix.Open(fmt.Sprintf("/proc/self/fd/%d", fd), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		unix.Munmap(b)
		return nil, fmt.Errorf("open page %s for readers: %w", name, err)
	}
	return &Page{FD: reader, Bytes: b}, nil
}

// TryPage checks that the kernel can create the shared memory that both data planes need.
func TryPage() error {
	p, err := NewPage("rollcall-trial", 1)
	if err != nil {
		return err
	}
	return p.Close()
}

// seal forbids all changes to a memfd, except through its existing mappings.
func seal(fd int) error {
	// A memfd is world-writable by default, and a process with any descriptor can reopen it through /proc.
	if err := unix.Fchmod(fd, 0o444); err != nil {
		return err
	}
	const fixedSize = unix.F_SEAL_SHRINK | unix.F_SEAL_GROW | unix.F_SEAL_SEAL
	_, err := unix.FcntlInt(uintptr(fd), unix.F_ADD_SEALS, fixedSize|unix.F_SEAL_FUTURE_WRITE)
	if errors.Is(err, unix.EINVAL) { // The kernel does not know F_SEAL_FUTURE_WRITE.
		_, err = unix.FcntlInt(uintptr(fd), unix.F_ADD_SEALS, fixedSize)
	}
	return err
}

// Close releases the page in this process. Existing mappings in other processes keep their contents.
func (p *Page) Close() error {
	err := os.NewSyscallError("munmap", unix.Munmap(p.Bytes))
	p.Bytes = nil
	if e := os.NewSyscallError("close", unix.Close(p.FD)); err == nil {
		err = e
	}
	return err
}

// PublishWords copies a value into memory that other processes read concurrently. The value must start with a uint32
// version, which acts as a sequence lock: it is odd during the copy, and increases with every call. Atomic stores keep
// their order on every architecture.
func PublishWords[T any](to, from *T) {
	version := (*uint32)(unsafe.Pointer(to))
	// The version occupies half of the first word, so the other half is stored separately.
	second := unsafe.Sizeof(*version)
	atomic.AddUint32(version, 1)
	atomic.StoreUint32((*uint32)(unsafe.Add(unsafe.Pointer(to), second)), *(*uint32)(unsafe.Add(unsafe.Pointer(from), second)))
	storeChanges(words(to)[1:], words(from)[1:])
	atomic.AddUint32(version, 1)
}

// words returns the memory of a value that consists of 64-bit words.
func words[T any](v *T) []uint64 {
	return unsafe.Slice((*uint64)(unsafe.Pointer(v)), unsafe.Sizeof(*v)/8)
}

func storeChanges(to, from []uint64) {
	for i, word := range from {
		if to[i] != word {
			atomic.StoreUint64(&to[i], word)
		}
	}
}

// MinorVersion returns the second sequence lock of a register in shared memory, which occupies padding. A write takes
// r.Version if it may change which view is valid, and this lock otherwise. Ordinary heartbeats therefore never delay a
// reader of the mapped view. See rc_version_for in bpf/state/primitives.h.
func MinorVersion(r *rules.Register) *uint32 {
	return (*uint32)(unsafe.Add(unsafe.Pointer(r), unsafe.Offsetof(r.Keys)-4))
}

// PublishRegister copies a register into memory that other processes read concurrently.
func PublishRegister(to, from *rules.Register) {
	if to.State != from.State || to.Incarnation != from.Incarnation || to.Instance != from.Instance ||
		to.Committed != from.Committed || to.Epoch != from.Epoch || to.EpochDigest != from.EpochDigest {
		PublishWords(to, from)
		return
	}
	next := *from
	*MinorVersion(&next) = atomic.AddUint32(MinorVersion(to), 1)
	storeChanges(words(to)[1:], words(&next)[1:])
	atomic.AddUint32(MinorVersion(to), 1)
}

// ReadRegister makes a consistent copy of a register in shared memory, in which both versions are 0. It waits for a
// write to end, so the writer must be the kernel or this process.
func ReadRegister(to, from *rules.Register) {
	const spins = 10000 // A write outlasts this many tries only if its thread was interrupted.
	// The minor version is loaded inside the major one, because a major write may reset it.
	major, minor := &from.Version, MinorVersion(from)
	for try := 1; ; try++ {
		if a, b := atomic.LoadUint32(major), atomic.LoadUint32(minor); (a|b)%2 == 0 {
			for i := range words(to) {
				words(to)[i] = atomic.LoadUint64(&words(from)[i])
			}
			if atomic.LoadUint32(minor) == b && atomic.LoadUint32(major) == a {
				to.Version, *MinorVersion(to) = 0, 0
				return
			}
		}
		if try%spins == 0 {
			runtime.Gosched()
		}
	}
}

// NewIncarnation returns a random incarnation for a register. It includes a hash of the boot ID, so that a leader can
// distinguish a register that was lost in a reboot from one that was vacated.
func NewIncarnation() uint64 {
	var b [4]byte
	rand.Read(b[:]) // never fails
	return rules.IncarnationOf(bootHash(), binary.NativeEndian.Uint32(b[:]))
}

// BootID returns the kernel's random ID of the current boot, or "" if it cannot be read.
var BootID = sync.OnceValue(func() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id))
})

// bootHash returns a 32-bit hash of BootID, or 0 if the ID cannot be read.
var bootHash = sync.OnceValue(func() uint32 {
	if BootID() == "" {
		return 0
	}
	h := fnv.New32a()
	h.Write([]byte(BootID()))
	return h.Sum32()
})

// ErrServed reports that a running daemon already uses the state that was to be opened.
var ErrServed = errors.New("already served")

// LockHolder returns the process ID that holds the flock on a file, or "unknown".
func LockHolder(f *os.File) string {
	var st unix.Stat_t
	locks, err := os.Open("/proc/locks")
	if err != nil || unix.Fstat(int(f.Fd()), &st) != nil {
		return "unknown"
	}
	defer locks.Close()
	want := fmt.Sprintf("%02x:%02x:%d", unix.Major(st.Dev), unix.Minor(st.Dev), st.Ino)
	for s := bufio.NewScanner(locks); s.Scan(); {
		// Example line: 1: FLOCK ADVISORY WRITE 1234 00:1f:56 0 EOF
		if w := strings.Fields(s.Text()); len(w) > 5 && w[1] == "FLOCK" && w[5] == want {
			return w[4]
		}
	}
	return "unknown"
}

// Layout maps each field of a register to its offset and size in bytes. Nested fields have dotted names, such as
// "accepted.seq". Releases may place fields differently, but a name always keeps its meaning.
type Layout map[string][2]uint32

// Carry migrates a register: it copies every field that both layouts have from read to written. It fails if a field's
// size differs, because the field's meaning must then have changed.
func (to Layout) Carry(written []byte, from Layout, read []byte) error {
	for name, t := range to {
		f, ok := from[name]
		if !ok {
			continue
		}
		if f[1] != t[1] {
			return fmt.Errorf("field %s had %d bytes and now has %d", name, f[1], t[1])
		}
		if uint64(f[0])+uint64(f[1]) > uint64(len(read)) {
			return fmt.Errorf("field %s extends beyond the register", name)
		}
		copy(written[t[0]:][:t[1]], read[f[0]:])
	}
	return nil
}

// BytesOf returns the memory of a value, which must not contain pointers.
func BytesOf[T any](v *T) []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(v)), unsafe.Sizeof(*v))
}
