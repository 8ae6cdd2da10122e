package rpc

import (
	"context"
	"net"
)

// resolve returns the addresses at which a daemon is tried, in order. A host name is resolved here rather than by the
// dialer, whose timeout is shorter than the delay that one dead name server causes.
func (t *railTable) resolve(ctx context.Context, address string) ([]string, error) {
	all := t.addresses(address)
	host, port, err := net.SplitHostPort(address)
	if err != nil || len(all) > 1 { // the addresses of several rails are numeric
		return all, nil
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	found, err := t.names.Lookup(ctx, host)
	all = all[:0]
	for _, ip := range found {
		all = append(all, net.JoinHostPort(ip.String(), port))
	}
	return all, err
}
