package private

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"time"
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
