package private

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"
)

// openPresence opens the wrapper's presence port, which shows the keepers that the wrapper still runs. The end of their
// input does not suffice, because Slurm keeps a step's input open if srun is killed. The wrapper accepts no connection.
// The kernel queues them, and resets them when the wrapper exits.
func openPresence(anchor netip.Addr) (*net.TCPListener, error) {
	listener, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.AddrPortFrom(anchor, 0)))
	if err != nil {
		return nil, fmt.Errorf("listen for the job's keepers: %w", err)
	}
	return listener, nil
}

// awaitWrapperExit returns true when the wrapper's host refuses or resets a connection to the presence port. It
// returns false if it cannot tell, or when ctx is done.
func awaitWrapperExit(ctx context.Context, presence netip.AddrPort) bool {
	conn, err := (&net.Dialer{KeepAlive: -1}).DialContext(ctx, "tcp", presence.String())
	if err == nil {
		defer conn.Close()
		defer context.AfterFunc(ctx, func() { conn.Close() })()
		_, err = conn.Read(make([]byte, 1))
	}
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ECONNRESET)
}
