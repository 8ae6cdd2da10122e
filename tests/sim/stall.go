package sim

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

// Scope names the part of the network that stalls. Each group has its own switch, and each switch has one uplink.
type Scope string

// The scopes of a stall.
const (
	ScopeLink    Scope = "link"    // the port of one host
	ScopeSwitch  Scope = "switch"  // the ports of all hosts in one group
	ScopeUplink  Scope = "uplink"  // the uplink of one group
	ScopeSpine   Scope = "spine"   // the uplinks of all groups
	ScopeNetwork Scope = "network" // the ports of all hosts
)

// Direction names the traffic that a stalled port drops.
type Direction string

// The directions of a stall.
const (
	BothWays Direction = ""
	Inbound  Direction = "inbound"
	Outbound Direction = "outbound"
)

// Stall is a period in which part of the network forwards nothing, on any rail. Frames and TCP probes are lost. A
// message may be lost too, or TCP may deliver it after the stall.
type Stall struct {
	Scope     Scope
	Direction Direction `json:",omitempty"`
	Length    time.Duration
	Skew      time.Duration `json:",omitempty"` // each port stops, and returns, up to this much later
}

// String describes the stall for traces.
func (s Stall) String() string {
	return fmt.Sprintf("%s %s for %v, skew %v", s.Scope, s.Direction, s.Length, s.Skew)
}

// The range of lengths of random stalls.
const (
	stallMin = 100 * time.Millisecond
	stallMax = time.Minute
)

// logUniform draws a duration whose order of magnitude is uniform between two limits.
func logUniform(r *rand.Rand, least, most time.Duration) time.Duration {
	return time.Duration(float64(least) * math.Pow(float64(most)/float64(least), r.Float64()))
}

// drawStall draws a random stall. A cluster of one group has no uplinks.
func (o *Options) drawStall(r *rand.Rand) *Stall {
	scopes := []Scope{ScopeLink, ScopeNetwork, ScopeNetwork, ScopeSwitch, ScopeUplink, ScopeSpine}
	if o.Top == 0 {
		scopes = scopes[:3]
	}
	return &Stall{
		Scope:     scopes[r.IntN(len(scopes))],
		Direction: []Direction{BothWays, BothWays, Inbound, Outbound}[r.IntN(4)],
		Length:    logUniform(r, stallMin, stallMax),
		Skew:      []time.Duration{0, o.Interval / 10, o.Interval, 10 * o.Interval}[r.IntN(4)],
	}
}

// port counts the stalls that currently block each direction of a host's port or of a group's uplink.
type port struct{ in, out int }

func (p *port) add(d Direction, n int) {
	if d != Outbound {
		p.in += n
	}
	if d != Inbound {
		p.out += n
	}
}

// stalls is the state of all stalls in the network.
type stalls struct {
	ports       []port           // by host
	uplinks     map[uint16]*port // by group
	connections []connection     // by sender*hosts + receiver
	end         time.Duration    // when the last port returns
}

// connection holds the messages that one daemon could not yet deliver to another because of a stall.
type connection struct {
	queue   []message
	backoff time.Duration // until the next retransmission; 0 if none is scheduled
}

// These limits follow Linux and the daemon's sender. TCP doubles its retransmission timeout from 200 ms, and the sender
// abandons a connection after 5 s, so the longest timeout that expires is 1.6 s.
const (
	backoffMin = 200 * time.Millisecond
	backoffMax = 1600 * time.Millisecond
	queueMax   = 32
)

func (s *stalls) start(o *Options) {
	*s = stalls{ports: make([]port, o.Hosts), uplinks: map[uint16]*port{0: {}}, connections: make([]connection, o.Hosts*o.Hosts)}
	for _, g := range o.Groups {
		s.uplinks[g] = new(port)
	}
}

// blocks reports whether a stall drops traffic from one host to another.
func (s *stalls) blocks(from, to *host) bool {
	if s.end == 0 || from == to {
		return false
	}
	return s.ports[from.id].out > 0 || s.ports[to.id].in > 0 ||
		from.group != to.group && (s.uplinks[from.group].out > 0 || s.uplinks[to.group].in > 0)
}

// separates reports whether a stall drops traffic between two hosts in either direction.
func (s *stalls) separates(a, b *host) bool { return s.blocks(a, b) || s.blocks(b, a) }

// stall starts a stall now. If its scope is a link, a switch or an uplink, it is the one that serves the host.
func (w *World) stall(at *host, s Stall) {
	for _, p := range w.portsOf(at, s.Scope) {
		from := w.upto(s.Skew)
		until := max(from, s.Length+w.upto(s.Skew))
		w.net.stalls.end = max(w.net.stalls.end, w.Now+until)
		w.After(from, func() { w.changePort(p, s.Direction, 1) })
		w.After(until+1, func() { w.changePort(p, s.Direction, -1) })
	}
}

func (w *World) changePort(p *port, d Direction, n int) {
	p.add(d, n)
	w.reach.record(w)
}

// portsOf returns the ports that a stall blocks.
func (w *World) portsOf(at *host, scope Scope) (ports []*port) {
	s := &w.net.stalls
	for _, h := range w.hosts {
		switch uplink := s.uplinks[h.group]; {
		case scope == ScopeNetwork, scope == ScopeSwitch && h.group == at.group, scope == ScopeLink && h == at:
			ports = append(ports, &s.ports[h.id])
		case slices.Contains(ports, uplink):
		case scope == ScopeSpine, scope == ScopeUplink && h == at:
			ports = append(ports, uplink)
		}
	}
	return ports
}

// delays queues a message if a stall separates the two hosts or earlier messages still wait, and reports whether it
// did. If only the return path is blocked, the message may arrive although the sender never learns of that.
func (n *network) delays(from, to *host, m message) bool {
	c := &n.stalls.connections[from.id*n.w.Hosts+to.id]
	if c.backoff == 0 && (!n.stalls.separates(from, to) || !n.stalls.blocks(from, to) && n.w.chance(0.5)) {
		return false
	}
	if len(c.queue) < queueMax {
		c.queue = append(c.queue, m)
	}
	if c.backoff == 0 {
		c.backoff = backoffMin
		n.w.After(c.backoff, func() { n.retransmit(c, from, to) })
	}
	return true
}

// retransmit delivers the queued messages in order if the stall is over. Otherwise the sender may abandon the oldest.
func (n *network) retransmit(c *connection, from, to *host) {
	w := n.w
	switch {
	case !from.up:
		c.queue = nil
	case !n.stalls.separates(from, to):
		for i, m := range c.queue {
			to.schedule(w.Now+time.Duration(i+1)*w.Latency, eventMessage, w.messages.Put(m))
		}
		c.queue = nil
	case c.backoff == backoffMax:
		c.queue = c.queue[1:]
	}
	if len(c.queue) == 0 {
		c.backoff = 0
		return
	}
	c.backoff = min(2*c.backoff, backoffMax)
	w.After(c.backoff, func() { n.retransmit(c, from, to) })
}

// DrawStalls returns the options of a random run in which the network stalls repeatedly. The layout has one to five
// groups of one to six hosts, with any founders that the configuration accepts. In most runs nothing else goes wrong,
// so that G12 can be checked. Up to one run in eight mixes stalls with all other faults.
func DrawStalls(seed uint64) Options {
	r := rand.New(rand.NewPCG(seed, 0x7374616c6c73))
	if seed%8 == 0 {
		o := []func(uint64) Options{Draw, DrawGroups}[r.IntN(2)](seed + 1)
		if o.Class == Chaos && o.Interval >= 10*time.Millisecond {
			o.Faults[faultNetwork] = r.Float64() / 2
			return o
		}
	}
	o := drawLayout(r)
	o.Seed, o.Class, o.FoundWait, o.Quarantine = seed, Stalls, 10*time.Second, 100 // probation, but no quarantine
	i := 100 * time.Millisecond
	if r.IntN(16) == 0 { // these runs cost ten times as much
		i = 10 * time.Millisecond
	}
	o.setTiming(i, time.Duration(1+r.IntN(int(i/5))))
	o.Jitter, o.HeartbeatDelay = time.Duration(r.IntN(int(i/50))), time.Duration(r.IntN(int(i/20)))
	o.Kernel, o.Multicast, o.Virtual = r.IntN(2) == 0, r.IntN(2) == 0, r.IntN(3) == 0
	o.drawPreferences(r)
	o.Plan = []Injection{}
	at := logUniform(r, time.Second, 10*time.Second)
	for range 1 + r.IntN(5) {
		m := Injection{At: at, Fault: faultNetwork, A: r.IntN(o.Hosts), Stall: o.drawStall(r)}
		o.Plan, o.Safety = append(o.Plan, m), int(at/i)+1
		if at += logUniform(r, stallMin, 20*time.Second); r.IntN(5) > 0 { // one stall in five may overlap the previous one
			at += m.Stall.Length
		}
	}
	return o
}

// drawLayout draws groups of random sizes and their founders.
func drawLayout(r *rand.Rand) Options {
	sizes := make([]int, 1+r.IntN(5))
	even := r.IntN(2) == 0
	for g := range sizes {
		if sizes[g] = 1 + r.IntN(6); even {
			sizes[g] = sizes[0]
		}
	}
	o := layout(sizes...)
	most := 0 // no group may have two founders more than another
	for _, size := range sizes {
		most += min(size, slices.Min(sizes)+1)
	}
	o.Founders = 1 + r.IntN(min(most, 7))
	o.Contacts = o.Founders
	return o
}

// layout returns the options of a fault-free cluster with groups of the given sizes.
func layout(sizes ...int) Options {
	o := multiGroup(len(sizes), 0)
	for _, size := range sizes {
		o.Hosts += size
	}
	if o.Sizes = sizes; len(sizes) == 1 {
		o.Groups, o.Sizes, o.Top = nil, nil, 0
	}
	return o
}
