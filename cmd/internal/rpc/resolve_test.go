package rpc

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"time"

	"rollcall/tests/must"
)

// TestDialWithDeadNameServer makes every lookup take longer than one attempt to connect may. A later attempt must
// succeed, although the name's first address refuses the connection.
func TestDialWithDeadNameServer(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must.Do(t, err)
	defer l.Close()
	_, port, err := net.SplitHostPort(l.Addr().String())
	must.Do(t, err)
	var w railTable
	w.names.Source = func(ctx context.Context, _ string) ([]netip.Addr, error) {
		time.Sleep(dialTimeout * 3 / 2)
		return []netip.Addr{netip.MustParseAddr("127.0.0.2"), netip.MustParseAddr("127.0.0.1")}, ctx.Err()
	}
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); {
		var c net.Conn
		if c, err = w.dial(t.Context(), "tcp", "founder.invalid:"+port); err == nil {
			c.Close()
			return
		}
	}
	t.Errorf("no attempt succeeded: %v", err)
}
