// Package prober sends batches of signed pings to other nodes, and reports which pings the network lost.
//
// A Prober never waits for a ping. Replies stay in its sockets until the caller collects them, so the caller
// decides how often to wake up. A ping counts as lost only if neither host can have dropped it for lack of CPU time.
//
// The data planes of releases without pings do not answer, which looks like total loss. The caller must not ping them.
package prober

import (
	"bytes"
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
)

const (
	// Flows is the number of source ports on each rail.
	Flows = 16
	// PendingMax is the greatest number of pings that can await a reply. Further pings have the outcome Unknown.
	PendingMax = 4096
	// IdleBufferMax is the number of pings for which buffers are kept while no ping awaits a reply. It covers the
	// routine pings on all rails. The test of a lossy path needs several times as many, but is rare.
	IdleBufferMax = 256
	// TimeoutMin is the shortest time after which a ping counts as lost.
	TimeoutMin = time.Second
)

// Options configure a Prober.
type Options struct {
	// Options are those of this node's data plane, with their defaults, the current keys, and each rail's current
	// address.
	plane.Options
	// Key is the number of the key that signs pings. It must be the key that signs the group's heartbeats, because
	// peers may lack the other one.
	Key uint8
	// Timeout is how long a reply may take. It is raised to TimeoutMin. A peer with the socket data plane answers only
	// while its daemon runs, so Timeout must exceed the silence after which the cluster removes a node.
	Timeout time.Duration
}

// Ping describes one ping to send.
type Ping struct {
	ID   uint64 // ID belongs to the caller, and is returned in the Result.
	Rail int    // Rail is an index into Options.Rails.
	// To is the peer's endpoint on that rail. The ping uses UDP if the data plane does, and otherwise raw Ethernet,
	// which has no flows and no DSCP.
	To rules.Endpoint
	// Full pads the ping and its reply to the path's MTU as this host knows it, up to wire.PaddedLenMax.
	Full bool
	Flow uint8 // Flow selects the source port, modulo Flows.
	DSCP uint8 // DSCP is the traffic class of the ping and its reply, from 0 to 63.
}

// Outcome is what became of a ping.
type Outcome uint8

const (
	// Unknown means that the ping is no evidence. For example, a socket overflowed, the options changed, or a router
	// reported a smaller MTU.
	Unknown Outcome = iota
	// Answered means that a valid reply of the ping's size arrived.
	Answered
	// Lost means that no reply arrived in time, or that this host has no working link or route to the peer.
	Lost
)

func (o Outcome) String() string { return [...]string{"unknown", "answered", "lost"}[o] }

// Result is the outcome of one ping.
type Result struct {
	Ping
	Outcome Outcome
	Size    int   // Size is the length in bytes that counts against the MTU, or 0 if it was not determined.
	Err     error // Err is the reason why the ping was not sent, or nil.
}

// flight is a ping whose result the caller has not collected yet.
type flight struct {
	Result
	sequence uint64
	socket   *socket // socket is where the reply will arrive. It is nil once the outcome is final.
	deadline time.Time
	drops    uint32 // drops is the socket's drop counter as it was known when the ping was sent.
	excused  bool   // excused is true if the peer has since reported that its own socket overflowed.
}

// Prober sends pings and matches their replies. It is not safe for concurrent use.
type Prober struct {
	opt      Options
	rails    []rail
	resolver *resolver
	run      rules.Ballot // run distinguishes the replies to this Prober from replayed ones.
	sequence uint64
	flights  []flight // flights is ordered by sequence.
	pending  int      // pending counts the flights that have a socket.
	// out holds the ping that is being sent. Its padding is always zero.
	out [wire.PaddedLenMax]byte
	in  [wire.PaddedLenMax]byte // in holds the packet that was received last.
}

// New returns a Prober. It opens each socket when a ping first needs it, in the calling thread's network namespace.
func New(opt Options) *Prober {
	p := &Prober{run: rules.Ballot(rand.Uint64()), resolver: newResolver()}
	p.Configure(opt)
	return p
}

// Configure replaces the options, and is cheap if they are unchanged. If the rails or keys have changed, the pings that
// await a reply get the outcome Unknown.
func (p *Prober) Configure(opt Options) {
	opt.Timeout = max(opt.Timeout, TimeoutMin)
	sameKeys := p.opt.Keys != nil && p.opt.Keys.Slots == opt.Keys.Slots
	if sameKeys && p.opt.EtherType == opt.EtherType && p.opt.UsesUDP() == opt.UsesUDP() && slices.Equal(p.opt.Rails, opt.Rails) {
		opt.Rails = p.opt.Rails
	} else {
		p.Close()
		p.resolver.forget()
		opt.Rails = slices.Clone(opt.Rails)
		p.rails = make([]rail, len(opt.Rails))
		for i := range p.rails {
			p.rails[i] = rail{Rail: opt.Rails[i], etherType: opt.EtherType, usesUDP: opt.UsesUDP()}
		}
	}
	p.opt = opt
}

// Close closes all sockets. The pings that await a reply get the outcome Unknown.
func (p *Prober) Close() {
	for i := range p.flights {
		p.finish(&p.flights[i], Unknown)
	}
	for i := range p.rails {
		p.rails[i].close()
	}
}

// Send sends the pings without waiting for replies. Collect later returns exactly one Result for each of them.
// It may wait for the kernel's tables and for the hardware addresses of new peers, at most for twice resolveTimeout.
func (p *Prober) Send(pings []Ping) {
	for i := range p.rails {
		r := &p.rails[i]
		scope := r.scope()
		if r.device, r.hasSent = r.readDevice(), false; r.scope() != scope {
			p.Close() // A socket with a link-local address receives nothing after its device has been created again.
		}
	}
	now := time.Now()
	p.resolver.prepare(p.rails, pings, now)
	for _, ping := range pings {
		p.sequence++
		f := flight{Result: Result{Ping: ping}, sequence: p.sequence}
		if f.Err = p.send(&f); f.Err != nil && isUnreachable(f.Err) {
			f.Outcome = Lost
		}
		p.flights = append(p.flights, f)
	}
	p.resolver.verify(p.rails, now)
}

func (p *Prober) send(f *flight) error {
	switch {
	case f.Rail < 0 || f.Rail >= len(p.rails):
		return plane.ErrNoAddress
	case p.pending == PendingMax:
		return errTooMany
	}
	s, err := p.rails[f.Rail].socketFor(&f.Ping)
	if err != nil {
		return err
	}
	frame := rules.NewPing(p.opt.ClusterID, p.opt.Key, p.run, f.sequence)
	frame.SetPingDSCP(f.DSCP)
	wire.AppendFrame(p.out[:0], &frame, p.opt.Keys)
	if f.Full {
		err = p.transmitFull(f, s)
	} else {
		err = p.transmit(f, s, 0)
	}
	if err != nil {
		return err
	}
	f.socket, f.drops, f.deadline = s, s.drops, time.Now().Add(p.opt.Timeout)
	s.pending++
	p.pending++
	p.rails[f.Rail].hasSent = true
	return nil
}

// transmitFull pads the ping in p.out to the path's MTU and sends it. It first tries the device's MTU, which is nearly
// always the same and saves a route lookup.
func (p *Prober) transmitFull(f *flight, s *socket) error {
	r := &p.rails[f.Rail]
	if r.device.mtu > 0 {
		if err := p.transmit(f, s, r.device.mtu); err != unix.EMSGSIZE {
			return err
		}
	}
	mtu, err := r.pathMTU(f.To)
	if err != nil {
		return err
	}
	return p.transmit(f, s, mtu)
}

// transmit sends the ping in p.out, padded to size bytes as far as the limits of its length allow.
func (p *Prober) transmit(f *flight, s *socket, size int) error {
	length := min(max(size-s.headers, wire.FrameLen), wire.PaddedLenMax)
	f.Size = s.headers + length
	return p.rails[f.Rail].send(s, p.out[:length], &f.Ping)
}

// Due returns the time from which Collect returns the results of all pings that were sent. It returns the zero time if
// no ping awaits a reply.
func (p *Prober) Due() (due time.Time) {
	for i := range p.flights {
		if f := &p.flights[i]; f.socket != nil && f.deadline.After(due) {
			due = f.deadline
		}
	}
	return due
}

// Collect appends the results that are final to results, in the order of sending, and does not block. A reply counts
// however long it has waited in the socket.
func (p *Prober) Collect(results []Result) []Result {
	now := time.Now() // The time is taken first, so that a stall during Collect cannot turn a reply into a loss.
	for i := range p.rails {
		for _, s := range p.rails[i].sockets {
			if s != nil && s.pending > 0 {
				p.drain(s)
			}
		}
	}
	waiting := p.flights[:0]
	for i := range p.flights {
		f := &p.flights[i]
		if f.socket != nil && !now.Before(f.deadline) {
			p.finish(f, p.judge(f))
		}
		if f.socket != nil {
			waiting = append(waiting, *f)
		} else {
			results = append(results, f.Result)
		}
	}
	if p.flights = waiting; len(waiting) == 0 && cap(waiting) > IdleBufferMax {
		p.flights = nil
	}
	return results
}

// drain reads replies until the socket is empty or none is missing. If some are missing, it updates the socket's drop
// counter.
func (p *Prober) drain(s *socket) {
	for i := range 2 * PendingMax {
		length, ok := s.receive(p.in[:], i)
		if !ok {
			s.drops = plane.SocketDrops(s.fd)
			return
		}
		if p.match(s, length); s.pending == 0 {
			return
		}
	}
	for i := range p.flights { // The socket is flooded, so replies may still be queued.
		p.flights[i].excused = p.flights[i].excused || p.flights[i].socket == s
	}
}

// match finishes the ping that the packet in p.in answers, if there is one. length includes the padding.
func (p *Prober) match(s *socket, length int) {
	reply, why := wire.ParseFrame(p.in[:min(length, wire.FrameLen)], p.opt.Keys)
	if why != rules.ReasonNone || !reply.IsPingReply() || reply.Ballot != p.run {
		return
	}
	i, found := slices.BinarySearchFunc(p.flights, reply.Round, func(f flight, sequence uint64) int { return cmp.Compare(f.sequence, sequence) })
	if !found || p.flights[i].socket != s || p.flights[i].Size != s.headers+length {
		return
	}
	if !bytes.Equal(p.in[wire.FrameLen:length], p.out[wire.FrameLen:length]) {
		return // The path corrupted the padding, which neither the signature nor an IPv4 reply's checksum covers.
	}
	answered := &p.flights[i]
	p.finish(answered, Answered)
	if reply.Reply.Health&rules.HealthOverflowed != 0 {
		for i := range p.flights {
			p.flights[i].excused = p.flights[i].excused || p.flights[i].To == answered.To
		}
	}
}

// judge returns the outcome of a ping whose deadline has passed without a reply.
func (p *Prober) judge(f *flight) Outcome {
	if f.excused || f.drops != f.socket.drops {
		return Unknown
	}
	if f.Full {
		// A router that reports a smaller MTU is no black hole, because jobs adapt to it as the next ping will.
		if mtu, err := p.rails[f.Rail].pathMTU(f.To); err == nil && mtu < f.Size {
			return Unknown
		}
	}
	return Lost
}

// finish sets the outcome of a ping, unless it is final already.
func (p *Prober) finish(f *flight, o Outcome) {
	if f.socket != nil {
		f.socket.pending--
		p.pending--
		f.socket, f.Outcome = nil, o
	}
}
