package publish

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/view"
)

// Pages holds the file descriptors and the sizes in bytes of the two pages that readers map. The caller keeps ownership
// of the descriptors. Only the daemon needs this type, so it can change in any release.
type Pages struct {
	View         int // the view page, which a Publisher writes
	ViewSize     int
	Register     int // the register page: a BPF map, or its equivalent on the socket data plane
	RegisterSize int

	// Node is the name of this node. If it is empty, readers learn neither the name nor the grace period.
	Node string
	// GracePeriod is the cluster's grace_period.
	GracePeriod time.Duration
}

// settings is the part of the daemon's configuration that readers receive after the pages.
type settings struct {
	node        string // empty if the daemon sent no settings
	gracePeriod time.Duration
}

// settingsMax is the number of bytes that a reader reads after the first message. It ignores any further bytes.
const settingsMax = 1 + view.NameMax + 8

// encode returns the length of the name, the name, and the grace period in nanoseconds as a big-endian 64-bit number.
func (s settings) encode() []byte {
	if s.node == "" || len(s.node) > view.NameMax {
		return nil
	}
	return binary.BigEndian.AppendUint64(append([]byte{byte(len(s.node))}, s.node...), uint64(s.gracePeriod))
}

// parseSettings is the inverse of encode. It returns the zero value if b is empty or incomplete.
func parseSettings(b []byte) settings {
	if len(b) == 0 || len(b) < 1+int(b[0])+8 {
		return settings{}
	}
	end := 1 + int(b[0])
	return settings{node: string(b[1:end]), gracePeriod: time.Duration(binary.BigEndian.Uint64(b[end:]))}
}

// ViewSocket returns the path of the socket that hands out the pages, given the path of the API socket. An empty path
// selects the same daemon as for Open.
func ViewSocket(socket string) string {
	return filepath.Join(filepath.Dir(socketOrDefault(socket)), "view.sock")
}

// WakeSocket returns the path of the socket through which the daemon wakes watchers, given the path of the API socket.
// An empty path selects the same daemon as for Open.
func WakeSocket(socket string) string {
	return filepath.Join(filepath.Dir(ViewSocket(socket)), "wake.sock")
}

// The daemon sends one message along with the two descriptors. It consists of three big-endian 64-bit numbers:
// helloMagic, the size of the view page, and the size of the register page. If the client could write to the pages, the
// daemon sends only the 8 bytes of refusalMagic.
const (
	refusalMagic = 0x5243554e_53414645 // "RCUNSAFE"
	helloMagic   = 0x52435041_47455331 // "RCPAGES1"
	helloSize    = 24
	mappedMax    = 1 << 30 // the largest page that a reader maps, in bytes
	shareWait    = time.Second
)

// SharedPages holds read-only descriptors of the pages, and the messages in which readers receive them. Only the daemon
// needs it, so it can change in any release.
type SharedPages struct {
	files                   []*os.File
	hello, rights, settings []byte
	hasMap                  bool // whether one of the pages is a BPF map
}

// Share prepares the pages for readers. If a page is a file or memfd, Share sets its mode to 0444 and reopens it for
// reading. If it is a BPF map, the map must be frozen so that only BPF programs can write to it.
func (p Pages) Share() (*SharedPages, error) {
	s := &SharedPages{settings: settings{node: p.Node, gracePeriod: p.GracePeriod}.encode()}
	fds := make([]int, 0, 2)
	for _, fd := range []int{p.View, p.Register} {
		f, err := readOnly(fd)
		if err != nil {
			s.Close()
			return nil, err
		}
		s.files = append(s.files, f)
		fds = append(fds, int(f.Fd()))
		info, err := f.Stat()
		s.hasMap = s.hasMap || err != nil || info.Size() == 0 // Only the file of a page has a size.
	}
	s.rights = unix.UnixRights(fds...)
	for _, n := range []uint64{helloMagic, uint64(p.ViewSize), uint64(p.RegisterSize)} {
		s.hello = binary.BigEndian.AppendUint64(s.hello, n)
	}
	return s, nil
}

// Send sends the pages and the settings to a reader that has just connected. All messages fit in the buffer of an empty
// socket, so the reader cannot block a write. If the reader is not trusted and could write to a BPF map (see
// CheckSharing), Send sends a refusal instead, and returns the reason.
func (s *SharedPages) Send(c *net.UnixConn, isTrusted bool) error {
	_ = c.SetWriteDeadline(time.Now().Add(shareWait))
	if !isTrusted && s.hasMap && CheckSharing() != nil {
		_, _ = c.Write(binary.BigEndian.AppendUint64(nil, refusalMagic))
		return errUnsafeHost
	}
	// The messages are separate, because the kernel ends a read after a message with descriptors, and readers rely on
	// that message's size.
	if _, _, err := c.WriteMsgUnix(s.hello, s.rights, nil); err != nil {
		return err
	}
	_, _ = c.Write(s.settings) // A reader may disconnect at any time.
	return nil
}

// Close closes the read-only descriptors.
func (s *SharedPages) Close() {
	for _, f := range s.files {
		f.Close()
	}
}

// unprivilegedBPF is the file of the sysctl kernel.unprivileged_bpf_disabled. Tests replace it.
var unprivilegedBPF = "/proc/sys/kernel/unprivileged_bpf_disabled"

// errUnsafeHost is the error of an ordinary user to whom the daemon refuses the pages.
var errUnsafeHost = errors.New("ordinary users get no mapped view on this host, because they could change the lease with a BPF program; " +
	"set kernel.unprivileged_bpf_disabled = 1 in /etc/sysctl.d and apply it")

// CheckSharing returns an error with a remedy unless the host forbids unprivileged BPF. Otherwise any user who holds a
// descriptor of a BPF map can load a program that writes to the map, even if the map is frozen.
func CheckSharing() error {
	text, err := os.ReadFile(unprivilegedBPF)
	if err != nil {
		return fmt.Errorf("%w (%w)", errUnsafeHost, err)
	}
	if disabled, _ := strconv.Atoi(strings.TrimSpace(string(text))); disabled == 0 {
		return errUnsafeHost
	}
	return nil
}

// fileID identifies a file by its device and inode.
type fileID [2]uint64

// receivePages requests the pages from the daemon and maps them.
func receivePages(socket string) (*mapping, error) {
	ctx, cancel := context.WithTimeout(context.Background(), shareWait)
	defer cancel()
	c, err := dialDaemon(ctx, socket)
	if err != nil {
		return nil, fmt.Errorf("%w: check that rollcalld is running and uses this directory (%w)", ErrUnreachable, cause(err))
	}
	defer c.Close()
	_ = c.SetReadDeadline(time.Now().Add(shareWait))
	hello := make([]byte, helloSize)
	oob := make([]byte, unix.CmsgSpace(2*4))
	n, oobn, _, _, err := c.(*net.UnixConn).ReadMsgUnix(hello, oob)
	if err != nil {
		return nil, fmt.Errorf("%w: the daemon sent no pages (%w)", ErrUnreachable, cause(err))
	}
	fds := parseRights(oob[:oobn])
	defer func() {
		for _, fd := range fds {
			unix.Close(fd)
		}
	}()
	if binary.BigEndian.Uint64(hello) == refusalMagic {
		return nil, errUnsafeHost
	}
	if n != helloSize || binary.BigEndian.Uint64(hello) != helloMagic || len(fds) != 2 {
		return nil, errors.New("the server is not rollcalld, or its version is incompatible")
	}
	rest, err := io.ReadAll(io.LimitReader(c, settingsMax))
	if err != nil {
		return nil, fmt.Errorf("%w: the daemon did not finish its response (%w)", ErrUnreachable, cause(err))
	}
	m := &mapping{settings: parseSettings(rest)}
	var viewPage []byte
	if viewPage, m.file, err = m.mapPage(fds[0], binary.BigEndian.Uint64(hello[8:])); err != nil {
		return nil, err
	}
	if m.register, _, err = m.mapPage(fds[1], binary.BigEndian.Uint64(hello[16:])); err != nil {
		return nil, err
	}
	m.view, err = pageOf(viewPage)
	return m, err
}

// parseRights returns the descriptors in SCM_RIGHTS control messages.
func parseRights(oob []byte) (fds []int) {
	messages, err := unix.ParseSocketControlMessage(oob)
	if err != nil {
		return nil
	}
	for i := range messages {
		got, err := unix.ParseUnixRights(&messages[i])
		if err == nil {
			fds = append(fds, got...)
		}
	}
	return fds
}

// mapPage maps a page until m becomes unreachable.
func (m *mapping) mapPage(fd int, size uint64) (_ []byte, id fileID, _ error) {
	if size == 0 || size > mappedMax {
		return nil, id, fmt.Errorf("invalid page size %d; the limit is %d bytes", size, mappedMax)
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return nil, id, fmt.Errorf("page: %w", err)
	}
	if st.Mode&unix.S_IFMT == unix.S_IFREG && uint64(st.Size) < size {
		return nil, id, fmt.Errorf("the page should have %d bytes, but its file has only %d", size, st.Size)
	}
	b, err := unix.Mmap(fd, 0, int(size), unix.PROT_READ, unix.MAP_SHARED)
	if errors.Is(err, unix.EINVAL) {
		return nil, id, fmt.Errorf("map page: %w; the daemon must share the frozen map's original descriptor instead of a read-only one", err)
	}
	if errors.Is(err, unix.EAGAIN) {
		return nil, id, fmt.Errorf("map page: %w; too much memory is locked; raise ulimit -l", err)
	}
	if err != nil {
		return nil, id, fmt.Errorf("map page: %w", err)
	}
	runtime.AddCleanup(m, func(b []byte) { _ = unix.Munmap(b) }, b)
	return b, fileID{st.Dev, st.Ino}, nil
}

// readOnly returns a new descriptor for the same page that does not allow writing.
func readOnly(fd int) (*os.File, error) {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return nil, fmt.Errorf("descriptor %d: %w", fd, err)
	}
	if st.Mode&unix.S_IFMT == unix.S_IFREG {
		return readOnlyFile(fd)
	}
	flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
	if err != nil {
		return nil, fmt.Errorf("descriptor %d: %w", fd, err)
	}
	if flags&unix.O_ACCMODE != unix.O_RDONLY {
		if err := checkFrozen(fd); err != nil {
			return nil, fmt.Errorf("descriptor %d: %w", fd, err)
		}
	}
	dup, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("descriptor %d: %w", fd, err)
	}
	return os.NewFile(uintptr(dup), "page"), nil
}

// readOnlyFile reopens a file or memfd for reading. It first removes the write permission, because any process with a
// descriptor can reopen the file through /proc, and a memfd is world-writable by default.
func readOnlyFile(fd int) (*os.File, error) {
	if err := unix.Fchmod(fd, 0o444); err != nil {
		return nil, fmt.Errorf("descriptor %d: make the page read-only: %w", fd, err)
	}
	f, err := os.Open(fmt.Sprintf("/proc/self/fd/%d", fd))
	if err != nil {
		return nil, fmt.Errorf("descriptor %d: open the page for reading: %w", fd, err)
	}
	return f, nil
}

// checkFrozen returns an error unless fd is a frozen BPF map. Freezing is the only safe way to share a map. The kernel
// does not allow mmap through a read-only map descriptor, and a writable descriptor lets its holder update any map that
// is not frozen.
func checkFrozen(fd int) error {
	info, err := os.ReadFile(fmt.Sprintf("/proc/self/fdinfo/%d", fd))
	switch {
	case err != nil:
		return err
	case strings.Contains(string(info), "\nfrozen:\t1\n"):
		return nil
	case strings.Contains(string(info), "\nmap_id:"):
		return errors.New("readers could write to the map; freeze it with BPF_MAP_FREEZE")
	}
	return errors.New("the descriptor is writable; open it read-only")
}
