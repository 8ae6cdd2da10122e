package vmhost

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// rollcall-vmd shows that its event loop runs by writing the monotonic clock to a file next to the daemon's socket. It
// also locks that file, so the file of a process that has exited means nothing.

// HeartbeatInterval is the time between two heartbeats of rollcall-vmd.
const HeartbeatInterval = 5 * time.Second

// HungAfter is the time without a heartbeat after which rollcall-vmd counts as hung.
const HungAfter = 20 * time.Second

// StableUptime is how long a VM must run until its earlier failures no longer count.
const StableUptime = 5 * time.Minute

// HeartbeatPath returns the path of the heartbeat file, given the path of the daemon's socket.
func HeartbeatPath(socket string) string { return filepath.Join(filepath.Dir(socket), "vmd.heartbeat") }

// Heartbeat is the heartbeat file as rollcall-vmd holds it.
type Heartbeat struct{ file *os.File }

// OpenHeartbeat creates and locks the heartbeat file, and writes the first heartbeat.
func OpenHeartbeat(path string) (*Heartbeat, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, fmt.Errorf("create the heartbeat file: %w", err)
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return nil, fmt.Errorf("create the heartbeat file: %w", err)
	}
	h := &Heartbeat{f}
	if err = h.Beat(); err == nil {
		err = unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
	}
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("take over the heartbeat file %s: %w", path, err)
	}
	return h, nil
}

// Beat writes a heartbeat.
func (h *Heartbeat) Beat() error {
	_, err := h.file.WriteAt(binary.LittleEndian.AppendUint64(nil, uint64(monotonic())), 0)
	return err
}

// Close releases the heartbeat file.
func (h *Heartbeat) Close() error { return h.file.Close() }

// Silence returns the time since the latest heartbeat. It returns 0 if no rollcall-vmd holds the file.
func Silence(path string) time.Duration {
	f, err := os.Open(path)
	if err != nil {
		return 0
	}
	defer f.Close()
	var stamp [8]byte
	if locked, _ := IsLocked(f); !locked {
		return 0
	}
	if _, err := f.ReadAt(stamp[:], 0); err != nil {
		return 0
	}
	return max(0, monotonic()-time.Duration(binary.LittleEndian.Uint64(stamp[:])))
}

// IsLocked reports whether any part of a file has a POSIX or open file description lock, as QEMU takes them.
func IsLocked(f *os.File) (bool, error) {
	lock := unix.Flock_t{Type: unix.F_WRLCK} // The range is the whole file.
	err := unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &lock)
	return err == nil && lock.Type != unix.F_UNLCK, err
}

// monotonic reads a clock that all processes share, and that is never set.
func monotonic() time.Duration {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) // This clock exists on every kernel.
	return time.Duration(now.Nano())
}
