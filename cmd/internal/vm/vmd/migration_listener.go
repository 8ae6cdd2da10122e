package vmd

import (
	"context"
	"errors"
	"maps"
	"net"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/view/publish"
)

// These are the delays before the migration port retries after an error.
const (
	listenRetryDelay = time.Second
	acceptRetryDelay = 100 * time.Millisecond
)

// migrationPort accepts live migrations at the addresses at which the local rollcalld accepts RPCs. The gate decides
// which connections are served.
type migrationPort struct {
	gate   *migrationGate
	log    zerolog.Logger
	listen func(network, address string) (net.Listener, error)
	// listeners holds the function that closes the listener, by address. Only the goroutine that calls update uses it.
	listeners map[string]context.CancelFunc
}

func newMigrationPort(gate *migrationGate, log zerolog.Logger) *migrationPort {
	return &migrationPort{gate: gate, log: log, listen: net.Listen, listeners: map[string]context.CancelFunc{}}
}

// update makes the port follow a new desired state. The listeners and their connections end when ctx is canceled.
func (p *migrationPort) update(ctx context.Context, desired *publish.HostedDocument) {
	p.gate.setVMs(desired.Records)
	if !desired.Valid {
		return
	}
	obsolete := maps.Clone(p.listeners)
	for _, address := range desired.Listen {
		delete(obsolete, address)
		if p.listeners[address] == nil {
			listening, stop := context.WithCancel(ctx)
			p.listeners[address] = stop
			go p.serve(listening, address, func(c net.Conn) { p.gate.admit(ctx, c) })
		}
	}
	for address, stop := range obsolete {
		stop()
		delete(p.listeners, address)
	}
}

// serve passes the connections to one address to admit until ctx is canceled. It retries after every error.
func (p *migrationPort) serve(ctx context.Context, address string, admit func(net.Conn)) {
	log := p.log.With().Str("address", address).Logger().Sample(&zerolog.BurstSampler{Burst: 1, Period: 10 * time.Minute})
	for ctx.Err() == nil {
		l, err := p.listen("tcp", address)
		if err != nil {
			log.Warn().Err(err).Msg("failed to listen for live migrations; VMs cannot migrate to this address until a retry succeeds")
			interruptible.Sleep(ctx, listenRetryDelay)
			continue
		}
		acceptAll(ctx, l, admit, log)
	}
}

// acceptAll accepts connections until ctx is canceled or the listener is closed.
func acceptAll(ctx context.Context, l net.Listener, admit func(net.Conn), log zerolog.Logger) {
	defer context.AfterFunc(ctx, func() { l.Close() })()
	for {
		c, err := l.Accept()
		switch {
		case err == nil:
			admit(c)
		case errors.Is(err, net.ErrClosed):
			return
		default: // For example, the process has run out of file descriptors.
			log.Warn().Err(err).Msg("failed to accept a connection on the live migration port; retrying")
			interruptible.Sleep(ctx, acceptRetryDelay)
		}
	}
}
