package vmd

import (
	"context"
	"crypto/tls"
	"fmt"
)

// dialDestination connects to the rollcall-vmd of the named host.
func (rec *reconciler) dialDestination(ctx context.Context, host string) (*tls.Conn, error) {
	self, err := rec.rpcIdentity()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	conn, err := self.Dial(ctx, rec.desired.Load().Ways[host])
	if err != nil {
		return nil, fmt.Errorf("connect to the destination's rollcall-vmd: %w", err)
	}
	return conn, nil
}
