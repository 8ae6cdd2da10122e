package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// addressTracker keeps this node reachable when its addresses change. A roster lists a member with the addresses that
// it had when it joined. If none of those is left, the node leaves and rejoins. If some are left it stays, because one
// working rail is enough. A node that joined without a rail also rejoins when that rail appears.
type addressTracker struct {
	cfg        *config.Config
	log        zerolog.Logger
	loop       *loop
	host       interface{ Move(rules.Peer) }
	listeners  *rpcListeners
	sender     *rpc.Sender
	warning    *snapshot.Notice
	leave      *leaveState
	known      rules.Peer // known is this node as its peers know it, or will know it when it joins.
	rpcChanged bool       // rpcChanged is set if peers know an RPC address that is no longer configured.
	absent     int        // absent is the number of rails that were absent when the listeners were last updated.
	rejoinAt   time.Time  // rejoinAt is when the node rejoins to announce a rail that has appeared, or zero.

	legs []plane.Leg // legs holds the rails' legs when the listeners were last updated.
}

func newAddressTracker(d *daemon, host *control.Host, listeners *rpcListeners) *addressTracker {
	m := &addressTracker{
		cfg: d.plan.cfg, log: d.log, loop: d.loop, host: host, sender: d.sender, listeners: listeners,
		warning: &d.warnings.addresses, leave: &d.warnings.leave, known: d.plan.control.Self,
	}
	for _, r := range d.plane.Describe().Rails {
		if r.Absent {
			m.absent++
		}
	}
	r := d.state.Register()
	if self := joinedAs(d.plan.control.Held[0], &r); self != nil { // The node joined under a previous daemon.
		m.known = *self
		m.rpcChanged = !sameRPCAddress(self.RPC, d.plan.control.Self.RPC, m.cfg.RPC.Addr().IsValid())
	}
	return m
}

// check compares the data plane's current addresses with the ones that peers know. The loop calls it before a step.
func (t *addressTracker) check(description *plane.Description) error {
	own := t.known
	own.Rails = make([]rules.Endpoint, len(description.Rails))
	var changed, added []string
	absent, appeared := 0, false
	for i, r := range description.Rails {
		own.Rails[i] = r.At
		if r.Absent {
			absent++
		} else if i >= len(t.known.Rails) || !sameEndpoint(description.Transport, r.At, t.known.Rails[i]) {
			appeared = appeared || i < len(t.known.Rails) && t.known.Rails[i] == rules.Endpoint{}
			changed = append(changed, r.Interface)
			added = append(added, r.Address)
		}
	}
	t.warning.Set("")
	isKnown := len(changed) == 0 && !t.rpcChanged && len(t.known.Rails) <= len(description.Rails)
	if isKnown && absent == t.absent && slices.Equal(description.Legs, t.legs) {
		return nil
	}
	if at := t.cfg.RPC; at.Addr().IsValid() {
		own.RPC = at.String()
	} else if first := plane.FirstEndpoint(own.Rails); first.UDP.IsValid() {
		own.RPC = netip.AddrPortFrom(first.UDP.Addr(), at.Port()).String()
	}
	if err := t.listeners.update(daemonAddresses(t.cfg, &own, description.Legs)); err != nil {
		t.warning.Set(err.Error())
		return nil // The next check tries again.
	}
	t.absent, t.legs = absent, description.Legs
	if isKnown {
		return nil
	}
	member := slices.ContainsFunc(t.loop.registers[:], func(r rules.Register) bool { return r.State != rules.RegisterVacant })
	if member && !t.rpcChanged && len(changed) < len(description.Rails)-absent && !(appeared && t.isRejoinDue()) {
		what := fmt.Sprintf("do not know the new address of %s (%s)", strings.Join(changed, ", "), strings.Join(added, ", "))
		if len(changed) == 0 {
			what = fmt.Sprintf("expect this node on %d interfaces, but it uses %d,", len(t.known.Rails), len(description.Rails))
		}
		t.warning.Set("other nodes " + what + " until this node rejoins; run `rollcall leave`, then `rollcall join`")
		return nil
	}
	return t.move(own, added, member)
}

// rejoinSpacing separates the rejoins of a group's members, so that the group keeps its quorum if a whole network
// appears at once.
const rejoinSpacing = time.Second

// isRejoinDue reports whether this member should rejoin now, because a rail has appeared. A VM host never does, because
// its VMs would restart elsewhere.
func (t *addressTracker) isRejoinDue() bool {
	r := &t.loop.registers[0]
	if t.rejoinAt.IsZero() || !r.Valid(t.loop.plane.Now()) {
		wait := time.Duration(r.Slot+r.Group%protocol.SeatsWanted+1) * rejoinSpacing
		t.rejoinAt = time.Now().Add(wait)
		time.AfterFunc(wait, t.loop.plane.Interrupt)
	}
	return !t.cfg.VirtualHost() && time.Now().After(t.rejoinAt)
}

// move switches this node to the addresses in own. A member leaves and rejoins. added lists the new addresses.
func (t *addressTracker) move(own rules.Peer, added []string, member bool) error {
	if t.rpcChanged {
		added = append(added, "RPC address "+own.RPC)
	}
	t.log.Warn().Str("was", t.known.RPC).Str("is", own.RPC).Strs("addresses", added).Bool("joins_anew", member).
		Msg("this node's addresses have changed")
	if member {
		if err := t.loop.leaveAll("its address changed to " + strings.Join(added, ", ")); err != nil {
			return err
		}
	}
	t.host.Move(own)
	t.known, t.rpcChanged, t.rejoinAt = own, false, time.Time{}
	t.sender.AddPeer(&own)
	t.reconnect()
	if !member || !t.leave.leftAt().IsZero() {
		return nil
	}
	if err := t.loop.runCommand(protocol.CommandJoin, ""); err != nil {
		return err
	}
	t.loop.readRegisters()
	return nil
}

// reconnectWait is how long the loop waits for old connections to close, so that its next messages use new ones.
const reconnectWait = 20 * time.Millisecond

// reconnect closes the connections from the old address, which are dead. Closing a TLS connection writes to it, which
// can block, so the loop must not do that itself.
func (t *addressTracker) reconnect() {
	closed := make(chan struct{})
	go func() {
		t.sender.Reconnect()
		close(closed)
	}()
	select {
	case <-closed:
	case <-time.After(reconnectWait):
	}
}

// sameRPCAddress reports whether a peer that knows address a can reach a daemon at address b. If no address is
// configured, the daemon listens on every rail, so only the port matters.
func sameRPCAddress(a, b string, configured bool) bool {
	if configured {
		return a == b
	}
	_, first, _ := net.SplitHostPort(a)
	_, second, _ := net.SplitHostPort(b)
	return first == second
}

// sameEndpoint reports whether frames sent to a arrive at b.
func sameEndpoint(transport string, a, b rules.Endpoint) bool {
	return a.UDP == b.UDP && (transport == plane.TransportUDP || a.MAC == b.MAC)
}

// leaveAll leaves all groups immediately, starting at the highest level. It announces the leave and transfers
// leadership, but waits for no confirmation, because that might no longer reach this node.
func (l *loop) leaveAll(why string) error {
	for p := rules.Place(rules.Places); p > 0; {
		p--
		if l.registers[p].State == rules.RegisterVacant {
			continue
		}
		if err := l.runCommand(protocol.CommandLeave, why); err != nil {
			return err
		}
		if err := l.plane.Apply(rules.Operation{Kind: rules.OperationVacate, Level: p.Level(), Seat: p.Seat()}); err != nil {
			return fmt.Errorf("vacate the register of place %d: %w", p, err)
		}
	}
	return l.runCommand(protocol.CommandNone, why) // This step lets the protocol notice the vacant registers.
}

// runCommand runs a step for a command that the daemon itself issues. why is the reason to record if the node leaves.
func (l *loop) runCommand(o protocol.Command, why string) error {
	return l.runStep(protocol.HostInput{Command: o}, why)
}

// runStep runs a step outside the loop's iterations, and reports its results immediately.
func (l *loop) runStep(in protocol.HostInput, why string) error {
	now := l.plane.Now()
	l.readRegisters()
	in.Unsaved, _ = l.disk.status()
	out, err := l.step(now, in)
	for i := range out.Events {
		if e := &out.Events[i]; e.Kind == protocol.EventLeft {
			e.Why = why
		}
	}
	if err == nil {
		l.report()
	}
	return err
}

// rpcListeners manages the RPC listeners, whose addresses can change while the daemon runs.
type rpcListeners struct {
	context  context.Context
	services *errgroup.Group
	serve    func(context.Context, net.Listener) error
	cancels  map[string]context.CancelFunc
}

// start serves RPCs on a listener.
func (r *rpcListeners) start(address string, l net.Listener) {
	ctx, end := context.WithCancel(r.context)
	r.cancels[address] = end
	r.services.Go(func() error { return r.serve(ctx, l) })
}

// update opens and closes listeners so that they match addresses. The next call retries any that failed to open.
func (r *rpcListeners) update(addresses []string) error {
	for address, end := range r.cancels {
		if !slices.Contains(addresses, address) {
			end()
			delete(r.cancels, address)
		}
	}
	var errs []error
	for _, address := range addresses {
		if r.cancels[address] != nil {
			continue
		}
		l, err := rpc.Listen(address)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		r.start(address, l)
	}
	return errors.Join(errs...)
}

// rails returns the configured interfaces. Each has its configured address, and the address under which peers know this
// node from a previous daemon.
func rails(cfg *config.Config, rosters []*rules.Roster) []plane.Rail {
	var known []rules.Endpoint
	if len(rosters) > 0 {
		for _, seat := range rosters[0].Entries {
			if seat.Name == cfg.Node {
				known = seat.Rails
			}
		}
	}
	list := cfg.Rails()
	for i := range min(len(list), len(known)) {
		list[i].Known = known[i].UDP.Addr()
	}
	return list
}

// daemonAddresses returns the RPC addresses to listen on: the configured one, or else one on each rail and on each
// leg. A founder's name often resolves to its address in the joining node's own rack.
func daemonAddresses(cfg *config.Config, self *rules.Peer, legs []plane.Leg) []string {
	list := []string{self.RPC}
	if cfg.RPC.Addr().IsValid() {
		return list
	}
	for _, own := range self.Rails {
		if at := netip.AddrPortFrom(own.UDP.Addr(), cfg.RPC.Port()); at.IsValid() && at.String() != self.RPC {
			list = append(list, at.String())
		}
	}
	for _, leg := range legs {
		list = append(list, netip.AddrPortFrom(leg.Address, cfg.RPC.Port()).String())
	}
	return list
}

func addressesOf(rails []plane.OnRail) (list []string) {
	for _, r := range rails {
		list = append(list, r.Address)
	}
	return list
}
