package vmd

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
	"time"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/rpc"
)

// railHeadStart is how long a connection attempt on one rail runs before the attempt on the next rail begins. Earlier
// rails are thus preferred, and a dead rail costs no timeout.
const railHeadStart = 300 * time.Millisecond

// dialDestination connects to the rollcall-vmd of the named host, on any rail that works.
func (rec *reconciler) dialDestination(ctx context.Context, host string) (*tls.Conn, error) {
	self, err := rec.identity.get()
	if err != nil {
		return nil, err
	}
	addresses := rec.desired.Load().Destinations[host]
	if len(addresses) == 0 {
		return nil, fmt.Errorf("connect to rollcall-vmd on %s: rollcalld knows no address of that host", host)
	}
	conn, err := dialAny(ctx, self, addresses)
	if err != nil {
		return nil, fmt.Errorf("connect to rollcall-vmd on %s: %w; check that it is running, "+
			"that `rollcall ping %[1]s` on the VM's host shows no packet loss, and that no firewall blocks its port", host, err)
	}
	return conn, nil
}

// dialAny returns the first authenticated connection to one of the addresses, and closes any others.
func dialAny(ctx context.Context, self *rpc.Identity, addresses []string) (*tls.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	connected, failed := make(chan *tls.Conn), make(chan error, len(addresses))
	for i, address := range addresses {
		go func() {
			interruptible.Sleep(ctx, time.Duration(i)*railHeadStart)
			conn, err := self.Dial(ctx, address)
			if err != nil {
				failed <- err
				return
			}
			select {
			case connected <- conn:
			case <-ctx.Done():
				conn.Close()
				failed <- ctx.Err()
			}
		}()
	}
	var reasons []string
	for range addresses {
		select {
		case conn := <-connected:
			return conn, nil
		case err := <-failed:
			reasons = append(reasons, err.Error())
		}
	}
	return nil, errors.New(strings.Join(reasons, ", "))
}
