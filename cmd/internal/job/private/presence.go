package private

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"
	"time"

	"rollcall/cmd/internal/host/interruptible"
)

// presenceInterval is the time between a keeper's connections to the presence port after SIGTERM.
const presenceInterval = time.Second

// openPresence opens the wrapper's presence port, which shows the keepers that the wrapper still runs. The end of their
// input does not suffice, because Slurm keeps a step's input open if srun is killed. The caller must close the listener.
func openPresence(anchor netip.Addr) (*net.TCPListener, error) {
	listener, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.AddrPortFrom(anchor, 0)))
	if err != nil {
		return nil, fmt.Errorf("listen for the job's keepers: %w", err)
	}
	go func() {
		for {
			switch conn, err := listener.Accept(); {
			case err == nil:
				conn.Close()
			case errors.Is(err, net.ErrClosed):
				return
			default:
				time.Sleep(presenceInterval) // The wrapper may be out of descriptors.
			}
		}
	}()
	return listener, nil
}

// awaitWrapperExit returns true once the presence port refuses a connection after terminated is closed. It returns false
// when ctx is done, or if the port does not work at first, because a firewall can refuse a connection too.
func awaitWrapperExit(ctx context.Context, presence netip.AddrPort, terminated <-chan struct{}) bool {
	if probePort(ctx, presence) != nil {
		return false
	}
	select {
	case <-terminated:
	case <-ctx.Done():
		return false
	}
	for !errors.Is(probePort(ctx, presence), syscall.ECONNREFUSED) {
		if !interruptible.Sleep(ctx, presenceInterval) {
			return false
		}
	}
	return true
}

// probePort opens a TCP connection, and resets it. A socket in TIME_WAIT would block its source port for a minute, and a
// daemon that is starting may need that port.
func probePort(ctx context.Context, address netip.AddrPort) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address.String())
	if err != nil {
		return err
	}
	_ = conn.(*net.TCPConn).SetLinger(0) // It fails only if the connection is closed already.
	return conn.Close()
}
