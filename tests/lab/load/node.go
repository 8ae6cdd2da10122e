package load

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"rollcall/cmd/testbridge"
	"rollcall/control"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// simulatedNode is a control.Host with its own RPC sender, server, address and certificate. It has no data plane, so it
// ignores offers of a slot and keeps asking to join.
type simulatedNode struct {
	simulator *simulator
	sender    *testbridge.RPCSender

	mu        sync.Mutex
	host      *control.Host
	booted    rules.Time // booted is the time at which the node boots, or zero until that is scheduled.
	registers [rules.Places]rules.Register
	timer     *time.Timer
}

// open creates the node and opens its port until ctx ends. The node sends nothing before it boots.
func (n *simulatedNode) open(ctx context.Context, cfg protocol.HostConfig, at netip.AddrPort) error {
	c := n.simulator
	identity, err := testbridge.NewRPCIdentity(c.ring, cfg.Cluster, cfg.Self.Name)
	if err != nil {
		return err
	}
	n.sender = testbridge.NewRPCSender(identity, zerolog.Nop())
	n.sender.BindTo(at.Addr())
	n.sender.SetContacts(cfg.Contacts)
	n.sender.Deliver = n.take
	if c.Unreachable {
		err = dropConnections(ctx, at)
	} else {
		err = n.serve(ctx, &testbridge.RPCServer{Cluster: cfg.Cluster, Identity: identity, Deliver: n.take, Sender: n.sender, Log: zerolog.Nop()}, at)
	}
	if err != nil {
		return fmt.Errorf("open the port of %s: %w", cfg.Self.Name, err)
	}

	for place := range rules.Place(rules.Places) {
		keys := c.keys.Operation(place)
		n.registers[place].Incarnation = rand.Uint64() | 1
		n.registers[place].Apply(&keys)
	}
	n.host = control.NewHost(cfg)
	return nil
}

// bootAt schedules the node's first step.
func (n *simulatedNode) bootAt(at rules.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.booted = at
	n.timer = time.AfterFunc(at.Since(plane.Now()), func() { n.step(nil) })
}

// serve opens the node's port until ctx ends.
func (n *simulatedNode) serve(ctx context.Context, server *testbridge.RPCServer, at netip.AddrPort) error {
	l, err := testbridge.ListenRPC(at.String())
	if err == nil {
		go func() { n.simulator.fail(server.Serve(ctx, l)) }()
	}
	return err
}

// dropConnections discards all attempts to connect to an address until ctx ends, as a firewall would.
func dropConnections(ctx context.Context, at netip.AddrPort) error {
	dropAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	lc := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) (err error) {
		failed := raw.Control(func(fd uintptr) {
			err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &dropAll)
		})
		return cmp.Or(failed, os.NewSyscallError("attach socket filter", err))
	}}
	lc.SetMultipathTCP(false) // MPTCP sockets do not support filters.
	l, err := lc.Listen(ctx, "tcp", at.String())
	if err == nil {
		context.AfterFunc(ctx, func() { l.Close() })
	}
	return err
}

// take processes a message from a real daemon.
func (n *simulatedNode) take(m protocol.Message, processed func()) error {
	defer processed()
	n.sender.ReceivedFrom(&m.From)
	if m.Kind == protocol.MessageAnswer {
		n.simulator.answers.Add(1)
	}
	if m.Kind == protocol.MessageAnswer || m.Kind == protocol.MessageJoin {
		n.step(&m)
	}
	return nil
}

// step runs the daemon's logic once, with a message or for a deadline, and sends the resulting messages.
func (n *simulatedNode) step(m *protocol.Message) {
	n.mu.Lock()
	defer n.mu.Unlock()
	now := plane.Now()
	if n.booted == 0 || m != nil && now.Before(n.booted) {
		return
	}
	out := n.host.Step(now, protocol.HostInput{Registers: &n.registers, Tallies: new([rules.Levels]*rules.Tally), Message: m})
	for _, e := range out.Messages {
		n.send(e)
	}
	n.timer.Reset(min(n.host.Deadline(), now.Add(time.Minute)).Since(now))
}

// send sends a message. Messages between simulated nodes stay in memory, because they cost the founders of a real
// cluster nothing, whereas here their TLS handshakes would saturate the host.
func (n *simulatedNode) send(e protocol.Envelope) {
	switch other := n.simulator.nodes[e.To]; {
	case other == nil:
		n.simulator.requests.Add(1)
		n.sender.Send(e)
	case !n.simulator.Unreachable && !n.simulator.Isolated:
		go other.step(&e.Message)
	}
}
