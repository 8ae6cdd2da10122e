package guard

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"sync/atomic"
	"time"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/host/unixconn"
	"rollcall/cmd/internal/job/handoff"
)

// A rank joins its node's guard through an abstract Unix socket, the entrance. The rank sends the number of its plan,
// and the guard answers with a tag as soon as that plan may run. The tag 0 means that the plan has ended. The rank
// marks itself and then asks again, because the guard may have paused or ended the other ranks in between. When the
// plan ends, the guard also sends 0 to the wrappers that are still connected, because it may exit before they ask.

// entranceDescriptor is the descriptor with which a guard inherits its entrance.
const entranceDescriptor = 3

// retryTime is the time between two attempts to accept a connection.
const retryTime = 500 * time.Millisecond

// entranceAddress returns the address of the job's guard for the calling process. A guard can signal only the processes
// in its own PID namespace.
func entranceAddress(h *handoff.Handoff) *net.UnixAddr {
	namespace, _ := os.Readlink("/proc/self/ns/pid")
	return &net.UnixAddr{Net: "unix", Name: "@rollcall-guard/" + h.PublicID() + "/" + namespace}
}

func openEntrance(h *handoff.Handoff, mode string) (net.Listener, error) {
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
	for unixconn.Closing() >= strangersMax && interruptible.Sleep(ctx, retryTime) {
	}
}

// acceptRanks passes each rank that has named its plan to arrived.
func acceptRanks(ctx context.Context, entrance net.Listener, arrived func(*applicant)) {
	unixconn.RefuseDescriptors(entrance.(*net.UnixListener))
	for {
		conn, err := entrance.Accept()
		if err != nil && interruptible.Sleep(ctx, retryTime) {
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
