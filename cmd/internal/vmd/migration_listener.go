package vmd

import (
	"context"
	"crypto/tls"
	"net"

	"rollcall/cmd/internal/key"
	"rollcall/cmd/internal/rpc"
)

// acceptMigrations accepts migrations from other hosts until ctx is canceled.
func (rec *reconciler) acceptMigrations(ctx context.Context) {
	l, err := net.Listen("tcp", rec.listenAddr)
	if err != nil {
		rec.log.Warn().Err(err).Msg("failed to listen for live migrations; VMs cannot migrate to this host")
		return
	}
	context.AfterFunc(ctx, func() { l.Close() })
	for {
		c, err := l.Accept()
		if err != nil {
			if ctx.Err() == nil {
				rec.log.Warn().Err(err).Msg("failed to accept a connection; VMs can no longer migrate to this host")
			}
			return
		}
		go rec.handleMigration(ctx, c)
	}
}

// handleMigration authenticates one connection and receives the VM that it offers.
func (rec *reconciler) handleMigration(ctx context.Context, c net.Conn) {
	defer c.Close()
	dialCtx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	self, err := rec.rpcIdentity()
	var conn *tls.Conn
	if err == nil {
		conn, err = self.Accept(dialCtx, c)
	}
	if err != nil {
		rec.log.Warn().Err(err).Msg("rejected a connection on the live migration port")
		return
	}
	rec.serveMigration(ctx, conn)
}

// rpcIdentity returns the credentials that prove that this host has the cluster key. It reads the key file each time,
// because the key may have been rotated.
func (rec *reconciler) rpcIdentity() (*rpc.Identity, error) {
	ring, err := key.Load(rec.keyFile)
	if err != nil {
		return nil, err
	}
	return rpc.NewIdentity(ring, rec.cluster, rec.node)
}
