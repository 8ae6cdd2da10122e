package private

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/must"
)

func TestKeeperBelievesOnlyRefusalOfPortThatHasWorked(t *testing.T) {
	listener, err := openPresence(netip.MustParseAddr("127.0.0.1"))
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	hasExitedWithin := func(limit time.Duration, terminated <-chan struct{}) bool {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		return awaitWrapperExit(ctx, listener.Addr().(*net.TCPAddr).AddrPort(), terminated)
	}
	early, late := make(chan struct{}), make(chan struct{})
	close(early)
	if hasExitedWithin(100*time.Millisecond, early) {
		t.Error("a running wrapper counts as ended")
	}
	go func() {
		late <- struct{}{} // The keeper receives only after its first connection.
		listener.Close()
	}()
	if !hasExitedWithin(time.Minute, late) {
		t.Error("the keeper misses the wrapper's exit")
	}
	if hasExitedWithin(time.Minute, early) {
		t.Error("the keeper takes a refusal, which may be a firewall's, for an exit, although the port has never worked")
	}
}

// TestProbeResetsItsConnection checks that a probe leaves no socket in TIME_WAIT. The test does not bind the probe's source
// port, because the connections of other programs can share that port.
func TestProbeResetsItsConnection(t *testing.T) {
	wrapper, err := net.Listen("tcp", "127.0.0.1:0")
	must.Do(t, err)
	defer wrapper.Close()
	must.Do(t, probePort(t.Context(), wrapper.Addr().(*net.TCPAddr).AddrPort()))
	conn, err := wrapper.Accept()
	must.Do(t, err)
	defer conn.Close()
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the connection has ended with %v, want a reset", err)
	}
}
