package rpc

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"rollcall/cmd/internal/host/names"
	"rollcall/control/rules"
)

// These timeouts limit the delay that a dead rail causes if other rails are available.
const (
	tryTimeout = 300 * time.Millisecond // tryTimeout limits a connection attempt on any rail but the last.
	// stallTimeout closes a connection whose data stays unacknowledged for this long.
	stallTimeout = 500 * time.Millisecond
)

// railTableMax is the maximum number of peers in a railTable. A full table is cleared.
const railTableMax = 1 << 16

// railTable maps the RPC address of each multi-rail peer to its addresses on all rails. The address that worked last
// comes first.
type railTable struct {
	mu        sync.Mutex
	byAddress map[string][]string

	local net.Addr // the source of all connections; nil lets the kernel choose

	names names.Resolver // for daemons that are known by host name
}

// add records the rails of a peer. If the peer's RPC address is on one of its rails, the peer listens on the same port
// on every rail. Otherwise the address was configured explicitly and is the only one.
func (t *railTable) add(p *rules.Peer) {
	at, err := netip.ParseAddrPort(p.RPC)
	if err != nil || len(p.Rails) < 2 || !slices.ContainsFunc(p.Rails, func(e rules.Endpoint) bool { return e.UDP.Addr() == at.Addr() }) {
		return
	}
	all := []string{p.RPC}
	for _, rail := range p.Rails {
		if addr := rail.UDP.Addr(); addr.IsValid() && addr != at.Addr() {
			all = append(all, netip.AddrPortFrom(addr, at.Port()).String())
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byAddress == nil || len(t.byAddress) >= railTableMax {
		t.byAddress = map[string][]string{}
	}
	if known := t.byAddress[p.RPC]; !sameAddresses(known, all) {
		t.byAddress[p.RPC] = all
	}
}

// sameAddresses reports whether a and b contain the same addresses, in any order.
func sameAddresses(a, b []string) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(s string) bool { return !slices.Contains(b, s) })
}

func (t *railTable) addresses(address string) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if all := t.byAddress[address]; all != nil {
		return slices.Clone(all)
	}
	return []string{address}
}

// anyMultiRail reports whether any peer is known to have several rails. If so, other peers may turn out to have several
// too.
func (t *railTable) anyMultiRail() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.byAddress) > 0
}

func (t *railTable) isMultiRail(address string) bool { return len(t.addresses(address)) > 1 }

// prefer moves the address that has just worked to the front of a peer's list.
func (t *railTable) prefer(address, railAddress string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if all := t.byAddress[address]; all != nil && all[0] != railAddress {
		rest := slices.DeleteFunc(slices.Clone(all), func(s string) bool { return s == railAddress })
		t.byAddress[address] = append([]string{railAddress}, rest...)
	}
}

// dial tries the peer's addresses in order and returns the first connection that succeeds.
func (t *railTable) dial(ctx context.Context, network, address string) (net.Conn, error) {
	var errs []error
	all, err := t.resolve(ctx, address)
	if err != nil {
		return nil, err
	}
	for i, railAddress := range all {
		d := net.Dialer{Timeout: dialTimeout, KeepAlive: t.tcpKeepAliveAfter(), LocalAddr: t.local, Control: t.prepareDial}
		if i < len(all)-1 {
			d.Timeout = tryTimeout
		}
		c, err := d.DialContext(ctx, network, railAddress)
		if err == nil {
			t.prefer(address, railAddress)
			return c, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}
