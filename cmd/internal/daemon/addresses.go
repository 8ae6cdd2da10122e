package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
	"rollcall/dataplane"
)

// moving sees to it that others reach this node when its addresses change. Rosters name a member as it was when it came
// in, so a node that has none of these addresses left says goodbye and joins anew. One that has some stays: a rail that
// answers is enough.
type moving struct {
	cfg      *config.Config
	log      zerolog.Logger
	loop     *loop
	host     interface{ Move(control.Peer) }
	plane    interface{ Describe() dataplane.Description }
	callable *callable
	sender   *rpc.Sender
	unknown  *snapshot.Notice
	stayed   *stayed
	known    control.Peer // as others know this node, or will when it joins
	recalled bool         // others call its daemon where the configuration has it listen no more
}

func newMoving(d *daemon, host *control.Host) *moving {
	m := &moving{cfg: d.plan.cfg, log: d.log, loop: d.loop, host: host, plane: d.plane, sender: d.sender, unknown: &d.warnings.unknown, stayed: &d.warnings.stayed, known: d.plan.control.Self}
	r := d.board.Register()
	if self := joinedBy(d.plan.control.Held[0], &r); self != nil { // by an earlier daemon
		m.known = *self
		m.recalled = !sameCalls(self.RPC, d.plan.control.Self.RPC, m.cfg.RPC.Addr().IsValid())
	}
	return m
}

// follow looks at the addresses that the plane serves by now. The loop calls it before each step.
func (m *moving) follow() error {
	about := m.plane.Describe()
	own := m.known
	own.Rails = make([]control.Endpoint, len(about.Rails))
	var other, is []string
	for i, r := range about.Rails {
		own.Rails[i] = r.At
		if i >= len(m.known.Rails) || !sameEndpoint(about.Transport, r.At, m.known.Rails[i]) {
			other = append(other, r.Interface)
			is = append(is, r.Address)
		}
	}
	m.unknown.Set("")
	if len(other) == 0 && !m.recalled && len(m.known.Rails) <= len(about.Rails) {
		return nil
	}
	if at := m.cfg.RPC; at.Addr().IsValid() {
		own.RPC = at.String()
	} else if own.Rails[0].UDP.IsValid() {
		own.RPC = netip.AddrPortFrom(own.Rails[0].UDP.Addr(), at.Port()).String()
	}
	if err := m.callable.follow(daemonAddresses(m.cfg, &own)); err != nil {
		m.unknown.Set(err.Error())
		return nil // until the next look
	}
	member := slices.ContainsFunc(m.loop.registers[:], func(r control.Register) bool { return r.State != control.RegisterVacant })
	if member && !m.recalled && len(other) < len(about.Rails) {
		what := fmt.Sprintf("do not know the address of %s, %s,", strings.Join(other, ", "), strings.Join(is, ", "))
		if len(other) == 0 {
			what = fmt.Sprintf("look for this node on %d interfaces, of which it serves %d,", len(m.known.Rails), len(about.Rails))
		}
		m.unknown.Set("others " + what + " until this node joins anew: `rollcall leave`, then `rollcall join`")
		return nil
	}
	return m.move(own, is, member)
}

// move has others know this node by other addresses. Is are those that are new.
func (m *moving) move(own control.Peer, is []string, member bool) error {
	if m.recalled {
		is = append(is, "calls to "+own.RPC)
	}
	m.log.Warn().Str("was", m.known.RPC).Str("is", own.RPC).Strs("addresses", is).Bool("joins_anew", member).Msg("this node has other addresses")
	if member {
		if err := m.loop.depart("its address is another: " + strings.Join(is, ", ")); err != nil {
			return err
		}
	}
	m.host.Move(own)
	m.known, m.recalled = own, false
	m.sender.AddPeer(&own)
	m.sender.Reconnect() // connections of an address that is gone lead nowhere
	if !member || !m.stayed.out().IsZero() {
		return nil
	}
	if err := m.loop.order(control.OrderJoin, ""); err != nil {
		return err
	}
	m.loop.read()
	return nil
}

// sameCalls reports whether who knows one address of a daemon calls it at the other. Where none is configured the
// daemon listens on each rail, and the port alone matters.
func sameCalls(a, b string, configured bool) bool {
	if configured {
		return a == b
	}
	_, first, _ := net.SplitHostPort(a)
	_, second, _ := net.SplitHostPort(b)
	return first == second
}

// sameEndpoint reports whether who knows one reaches the other.
func sameEndpoint(transport string, a, b control.Endpoint) bool {
	return a.UDP == b.UDP && (transport == dataplane.TransportUDP || a.MAC == b.MAC)
}

// depart leaves all groups at once, the highest first: goodbye is said and the lead handed over, and no answer waited
// for, since it might not find this node any more.
func (l *loop) depart(why string) error {
	for p := control.Place(control.Places); p > 0; {
		p--
		if l.registers[p].State == control.RegisterVacant {
			continue
		}
		if err := l.order(control.OrderLeave, why); err != nil {
			return err
		}
		if err := l.plane.Apply(control.Command{Kind: control.CommandVacate, Level: p.Level(), Seat: p.Seat()}); err != nil {
			return fmt.Errorf("give up the register of place %d: %w", p, err)
		}
	}
	return l.order(control.OrderNone, why) // the host sees that it is out
}

// order takes a step for an order of the daemon's own. Why is told of leaving.
func (l *loop) order(o control.Order, why string) error {
	now := l.plane.Now()
	l.read()
	unsaved, _ := l.disk.behind()
	out, err := l.step(now, control.HostInput{Unsaved: unsaved, Order: o})
	for i := range out.Events {
		if e := &out.Events[i]; e.Kind == control.EventLeft {
			e.Why = why
		}
	}
	if err == nil {
		l.tell()
	}
	return err
}

// callable is where other daemons may call this one: the addresses change while it runs.
type callable struct {
	context context.Context
	beside  *errgroup.Group
	serve   func(context.Context, net.Listener) error
	at      map[string]context.CancelFunc
}

// answer serves an address that is listened at.
func (c *callable) answer(address string, l net.Listener) {
	ctx, end := context.WithCancel(c.context)
	c.at[address] = end
	c.beside.Go(func() error { return c.serve(ctx, l) })
}

// follow listens at these addresses, and no longer at others. What cannot be had yet is tried with the next call.
func (c *callable) follow(addresses []string) error {
	for address, end := range c.at {
		if !slices.Contains(addresses, address) {
			end()
			delete(c.at, address)
		}
	}
	var errs []error
	for _, address := range addresses {
		if c.at[address] != nil {
			continue
		}
		l, err := rpc.Listen(address)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		c.answer(address, l)
	}
	return errors.Join(errs...)
}

// rails are the interfaces, with the addresses that were asked for, and those by which others know this node from when
// an earlier daemon ran.
func rails(cfg *config.Config, rosters []*control.Roster) []dataplane.Rail {
	var known []control.Endpoint
	if len(rosters) > 0 {
		for _, seat := range rosters[0].Seats {
			if seat.Name == cfg.Node {
				known = seat.Rails
			}
		}
	}
	list := make([]dataplane.Rail, len(cfg.Interfaces))
	for i, name := range cfg.Interfaces {
		list[i].Interface = name
		if i < len(known) {
			list[i].Known = known[i].UDP.Addr()
		}
		if i < len(cfg.Addresses) {
			list[i].Address = cfg.Addresses[i]
		}
	}
	return list
}

// daemonAddresses are where other daemons may call: the address that was given, or one on each rail.
func daemonAddresses(cfg *config.Config, self *control.Peer) []string {
	list := []string{self.RPC}
	if cfg.RPC.Addr().IsValid() {
		return list
	}
	for _, own := range self.Rails[1:] {
		if own.UDP.IsValid() {
			list = append(list, netip.AddrPortFrom(own.UDP.Addr(), cfg.RPC.Port()).String())
		}
	}
	return list
}

func addressesOf(rails []dataplane.OnRail) (list []string) {
	for _, r := range rails {
		list = append(list, r.Address)
	}
	return list
}
