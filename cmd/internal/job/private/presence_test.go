package private

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"time"
)

func TestPresencePortShowsWhetherWrapperRuns(t *testing.T) {
	listener, err := openPresence(netip.MustParseAddr("127.0.0.1"))
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	hasExitedWithin := func(limit time.Duration) bool {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		return awaitWrapperExit(ctx, listener.Addr().(*net.TCPAddr).AddrPort())
	}
	if hasExitedWithin(100 * time.Millisecond) {
		t.Error("a running wrapper counts as ended")
	}
	time.AfterFunc(100*time.Millisecond, func() { listener.Close() })
	if !hasExitedWithin(time.Minute) {
		t.Error("a waiting keeper misses the wrapper's exit")
	}
	if !hasExitedWithin(time.Minute) {
		t.Error("a keeper misses an earlier exit of the wrapper")
	}
}
