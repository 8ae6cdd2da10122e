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
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/view"
)

// Pages holds the file descriptors and the sizes in bytes of the two pages that readers map. The caller keeps ownership
// of the descriptors.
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
// selects DefaultSocket.
func ViewSocket(socket string) string {
	if socket == "" {
		socket = DefaultSocket
	}
	return filepath.Join(filepath.Dir(socket), "view.sock")
}

// The daemon sends one message along with the two descriptors. It consists of three big-endian 64-bit numbers:
// helloMagic, the size of the view page, and the size of the register page.
const (
	helloMagic = 0x52435041_47455331 // "RCPAGES1"
	helloSize  = 24
	mappedMax  = 1 << 30 // the largest page that a reader maps, in bytes
	shareWait  = time.Second
)

// ServePages sends read-only descriptors of the pages to every client that connects to l, which should come from
// Listen. When ctx is done, it closes l and returns nil.
//
// If a page is a file or memfd, ServePages sets its mode to 0444 and reopens it for reading. If it is a BPF map, the
// map must be frozen so that only BPF programs can write to it.
func ServePages(ctx context.Context, l net.Listener, p Pages) error {
	defer l.Close()
	fds := make([]int, 0, 2)
	for _, fd := range []int{p.View, p.Register} {
		f, err := readOnly(fd)
		if err != nil {
			return fmt.Errorf("share pages at %s: %w", l.Addr(), err)
		}
		defer f.Close()
		fds = append(fds, int(f.Fd()))
	}
	hello := binary.BigEndian.AppendUint64(nil, helloMagic)
	hello = binary.BigEndian.AppendUint64(hello, uint64(p.ViewSize))
	hello = binary.BigEndian.AppendUint64(hello, uint64(p.RegisterSize))
	rights := unix.UnixRights(fds...)
	configured := settings{node: p.Node, gracePeriod: p.GracePeriod}.encode()

	err := acceptEach(ctx, l, func(c *net.UnixConn) {
		// Both messages fit in the buffer of an empty socket, so a client cannot block these writes. They are
		// separate, because the kernel ends a read after a message with descriptors, and readers rely on that
		// message's size.
		_ = c.SetWriteDeadline(time.Now().Add(shareWait))
		if _, _, err := c.WriteMsgUnix(hello, rights, nil); err == nil {
			_, _ = c.Write(configured)
		}
	})
	if err != nil {
		return fmt.Errorf("share pages at %s: %w", l.Addr(), err)
	}
	return nil
}

// acceptEach calls serve for one connection after another, and closes each afterwards. When ctx is done, it closes l
// and returns nil.
func acceptEach(ctx context.Context, l net.Listener, serve func(*net.UnixConn)) error {
	defer l.Close()
	defer context.AfterFunc(ctx, func() { l.Close() })()
	for {
		c, err := l.Accept()
		switch {
		case err == nil:
			if u, ok := c.(*net.UnixConn); ok {
				serve(u)
			}
			c.Close()
		case ctx.Err() != nil:
			return nil
		case isTemporaryAcceptError(err): // Wait for other connections to release resources.
			select {
			case <-ctx.Done():
			case <-time.After(shareWait):
			}
		default:
			return err
		}
	}
}

// isTemporaryAcceptError reports whether err is an aborted connection or a temporary lack of descriptors or memory.
func isTemporaryAcceptError(err error) bool {
	for _, e := range []error{unix.EMFILE, unix.ENFILE, unix.ENOBUFS, unix.ENOMEM, unix.ECONNABORTED} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

// receivePages requests the pages from the daemon and maps them. It returns the view page first and the register page
// second, and the daemon's settings.
func receivePages(socket string) (pages [2][]byte, s settings, err error) {
	c, err := net.DialTimeout("unix", socket, shareWait)
	if err != nil {
		return pages, s, fmt.Errorf("%w: check that rollcalld is running and uses this directory (%w)", ErrUnreachable, cause(err))
	}
	defer c.Close()
	_ = c.SetReadDeadline(time.Now().Add(shareWait))
	hello := make([]byte, helloSize)
	oob := make([]byte, unix.CmsgSpace(2*4))
	n, oobn, _, _, err := c.(*net.UnixConn).ReadMsgUnix(hello, oob)
	if err != nil {
		return pages, s, fmt.Errorf("%w: the daemon sent no pages (%w)", ErrUnreachable, cause(err))
	}
	fds := parseRights(oob[:oobn])
	defer func() {
		for _, fd := range fds {
			unix.Close(fd)
		}
	}()
	if n != helloSize || binary.BigEndian.Uint64(hello) != helloMagic || len(fds) != 2 {
		return pages, s, errors.New("the server is not rollcalld, or its version is incompatible")
	}
	rest, err := io.ReadAll(io.LimitReader(c, settingsMax))
	if err != nil {
		return pages, s, fmt.Errorf("%w: the daemon did not finish its response (%w)", ErrUnreachable, cause(err))
	}
	for i, fd := range fds {
		if pages[i], err = mapPage(fd, binary.BigEndian.Uint64(hello[8+8*i:])); err != nil {
			for _, p := range pages[:i] {
				unix.Munmap(p)
			}
			return pages, s, err
		}
	}
	return pages, parseSettings(rest), nil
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

func mapPage(fd int, size uint64) ([]byte, error) {
	if size == 0 || size > mappedMax {
		return nil, fmt.Errorf("invalid page size %d; the limit is %d bytes", size, mappedMax)
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return nil, fmt.Errorf("page: %w", err)
	}
	if st.Mode&unix.S_IFMT == unix.S_IFREG && uint64(st.Size) < size {
		return nil, fmt.Errorf("the page should have %d bytes, but its file has only %d", size, st.Size)
	}
	b, err := unix.Mmap(fd, 0, int(size), unix.PROT_READ, unix.MAP_SHARED)
	if errors.Is(err, unix.EINVAL) {
		return nil, fmt.Errorf("map page: %w; the daemon must share the frozen map's original descriptor instead of a read-only one", err)
	}
	if err != nil {
		return nil, fmt.Errorf("map page: %w", err)
	}
	return b, nil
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
