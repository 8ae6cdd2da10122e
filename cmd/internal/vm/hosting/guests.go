package hosting

import (
	"context"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config/key"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/virtual"
	"rollcall/dataplane/plane"
	"rollcall/view/publish"
)

// explainSilence returns a note for a running VM whose own rollcalld does not answer, and "" if it has answered. The
// note replaces the reason in the report, which holds console output if rollcall-vmd is of release 0.8 or older.
func explainSilence(r *publish.MachineReport) string {
	if r.Holds != nil {
		return ""
	}
	return "rollcalld in the VM is not responding yet; see rollcall vc console"
}

// guestQuery is a query to the rollcalld inside a VM. An emulated VM can take seconds to answer, so a caller that stops
// waiting uses the result of the previous query.
type guestQuery struct {
	id   uint64        // id is the ID of the VM.
	done chan struct{} // done is closed when the query has been answered or has timed out.
	view *atomic.Pointer[publish.Verdict]
}

// guestTimeout limits a query to the rollcalld inside a VM. A caller waits only silentGuestWait for a VM that did not
// answer the previous query.
const (
	guestTimeout    = 10 * time.Second
	silentGuestWait = 100 * time.Millisecond
)

// queryGuest starts a query for the view that the rollcalld inside a VM holds, or returns the query in progress.
// repeated is true if the VM has been queried before.
func (s *Hosting) queryGuest(c *virtual.Cluster, m *publish.VirtualMachine) (g *guestQuery, repeated bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.guests == nil {
		s.guests = map[uint64]*guestQuery{}
	}
	g = &guestQuery{id: m.ID, done: make(chan struct{}), view: new(atomic.Pointer[publish.Verdict])}
	before, repeated := s.guests[m.ID]
	if repeated {
		select {
		case <-before.done:
			g.view = before.view
		default:
			return before, repeated
		}
	}
	s.guests[m.ID] = g
	go func() {
		defer close(g.done)
		ctx, cancel := context.WithTimeout(context.Background(), guestTimeout)
		defer cancel()
		g.view.Store(fetchGuestView(ctx, c, m, s.Config.Node))
	}()
	return g, repeated
}

// fetchGuestView returns the view that the rollcalld inside a VM holds, or nil if it does not answer. An answer that
// claims to cover other nodes is ignored.
func fetchGuestView(ctx context.Context, c *virtual.Cluster, m *publish.VirtualMachine, node string) *publish.Verdict {
	sender := newGuestSender(c, node)
	if sender == nil {
		return nil
	}
	defer sender.Close()
	d, err := sender.QueryViews(ctx, guestRPCAddress(m.Address), rpc.ScopeNode)
	if err != nil || len(d.Views) != 1 || !slices.Equal(d.Views[0].Nodes, []string{m.Name}) {
		return nil
	}
	return &d.Views[0]
}

// newGuestSender returns an RPC client that authenticates with a virtual cluster's key, or nil if the key is invalid.
func newGuestSender(c *virtual.Cluster, node string) *rpc.Sender {
	ring, err := key.Parse([]byte(c.Key))
	if err != nil {
		return nil
	}
	identity, err := rpc.NewIdentity(ring, c.Name, node)
	if err != nil {
		return nil
	}
	return rpc.NewSender(identity, zerolog.Nop())
}

// guestRPCAddress returns the RPC address of the rollcalld inside a VM, given the VM's address in CIDR notation.
func guestRPCAddress(address string) string {
	host, _, _ := strings.Cut(address, "/")
	return net.JoinHostPort(host, strconv.Itoa(plane.DefaultPort))
}
