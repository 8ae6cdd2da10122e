package job

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/host/unixconn"
)

// A rank joins its node's guard through an abstract Unix socket, the entrance. The rank sends the number of its plan,
// and the guard answers with a tag as soon as that plan may run. The tag 0 means that the plan has ended. The rank
// marks itself and then asks again, because the guard may have paused or ended the other ranks in between. When the
// plan ends, the guard also sends 0 to the wrappers that are still connected, because it may exit before they ask.

// entranceDescriptor is the descriptor with which a guard inherits its entrance.
const entranceDescriptor = 3

// entranceAddress returns the address of the job's guard for the calling process. A guard can signal only the processes
// in its own PID namespace.
func entranceAddress(h *handoff) *net.UnixAddr {
	namespace, _ := os.Readlink("/proc/self/ns/pid")
	return &net.UnixAddr{Net: "unix", Name: "@rollcall-guard/" + h.publicID() + "/" + namespace}
}

func openEntrance(h *handoff, mode string) (net.Listener, error) {
	if mode != rankMode {
		return net.ListenUnix("unix", entranceAddress(h))
	}
	f := os.NewFile(entranceDescriptor, "entrance")
	defer f.Close()
	return net.FileListener(f)
}

// isOwnUser reports whether the other end of a connection belongs to the caller's user.
func isOwnUser(conn *net.UnixConn) bool {
	peer := unixconn.Peer(conn)
	return peer != nil && int(peer.Uid) == os.Geteuid()
}

// applicant is a rank that waits at the entrance.
type applicant struct {
	conn     net.Conn
	restarts int
	hasLeft  *atomic.Bool // hasLeft is true once the connection is closed.
}

// strangersMax is the number of other users' connections that may wait to be closed. Further connections are not
// accepted meanwhile, so that the guard keeps its descriptors.
const strangersMax = 512

// awaitStrangers waits until fewer than strangersMax connections wait to be closed, or until ctx is done.
func awaitStrangers(ctx context.Context) {
	for unixconn.Closing() >= strangersMax && interruptible.Sleep(ctx, syncRetryTime) {
	}
}

// acceptRanks passes each rank that has named its plan to arrived.
func acceptRanks(ctx context.Context, entrance net.Listener, arrived func(*applicant)) {
	unixconn.RefuseDescriptors(entrance.(*net.UnixListener))
	for {
		conn, err := entrance.Accept()
		if err != nil && interruptible.Sleep(ctx, syncRetryTime) {
			continue
		} else if err != nil {
			return
		}
		if !isOwnUser(conn.(*net.UnixConn)) {
			unixconn.Release(conn)
			awaitStrangers(ctx)
			continue
		}
		go func() {
			hasLeft := new(atomic.Bool)
			defer hasLeft.Store(true)
			defer conn.Close()
			for {
				a := &applicant{conn: conn, hasLeft: hasLeft}
				if readNumber(conn, &a.restarts) != nil {
					return
				}
				arrived(a)
			}
		}()
	}
}

func readNumber(r io.Reader, number any) error {
	const lineMax = 32
	_, err := fmt.Fscanln(io.LimitReader(r, lineMax), number)
	return err
}

// admit sends a tag. The line fits into the socket's buffer, so it does not block.
func (a *applicant) admit(tag uint64) { fmt.Fprintln(a.conn, tag) }

func (a *applicant) reject() { a.admit(0) }

// dialGuard connects to the job's guard on this node, and starts the guard if there is none. Without the job's
// secret, it can only wait for a guard that is about to start.
func (o *Options) dialGuard(h *handoff) (conn *net.UnixConn, err error) {
	address := entranceAddress(h)
	for began := time.Now(); time.Since(began) < contactTimeout; time.Sleep(10 * time.Millisecond) {
		if conn, err = net.DialUnix("unix", nil, address); err == nil && isOwnUser(conn) {
			return conn, nil
		} else if err == nil {
			unixconn.Release(conn)
			return nil, fmt.Errorf("another user holds the socket %s", address)
		} else if h.secretErr != nil {
			return nil, h.secretErr
		} else if h.Secret == "" && !h.GuardsStartLate && errors.Is(err, syscall.ECONNREFUSED) {
			return nil, errors.New("no guard runs in its namespaces; put rollcall run outside the container")
		} else if h.Secret == "" {
			continue
		}
		if entrance, err := net.ListenUnix("unix", address); err == nil { // Only one rank succeeds.
			if err := o.startGuard(entrance); err != nil {
				return nil, fmt.Errorf("start the guard: %w", err)
			}
		}
	}
	return nil, err
}

// startGuard starts a guard through an intermediate process, so that the rank's program does not inherit a child.
func (o *Options) startGuard(entrance *net.UnixListener) error {
	defer entrance.Close()
	f, err := entrance.File()
	if err != nil {
		return err
	}
	defer f.Close()
	return o.guardProcess(detachMode, f).Run()
}

// detachGuard starts the guard in a session of its own. The guard must not hold the rank's descriptors, because a
// launcher waits until they are closed.
func (o *Options) detachGuard() error {
	descriptors, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return errors.Join(errors.New("a guard needs /proc"), err)
	}
	for _, d := range descriptors {
		if fd, err := strconv.Atoi(d.Name()); err == nil {
			syscall.CloseOnExec(fd)
		}
	}
	return o.guardProcess(rankMode, os.NewFile(entranceDescriptor, "entrance")).Start()
}

func (o *Options) guardProcess(mode string, entrance *os.File) *exec.Cmd {
	argv := o.ownCommand(GuardCommand, mode)
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.ExtraFiles, cmd.SysProcAttr = []*os.File{entrance}, &syscall.SysProcAttr{Setsid: true}
	return cmd
}
