// Package ping measures the network path to another node with signed frames that the node's data plane answers. Package
// control/rules (ping.go) explains why these frames cannot disturb a cluster.
package ping

import (
	"cmp"
	"context"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
)

// ReplyTimeout is how long Run waits for replies after the last ping.
const ReplyTimeout = time.Second

// Path is one rail between this host and a peer.
type Path struct {
	Rail int        // Rail is an index into the options' rails.
	IP   netip.Addr // IP is the peer's address. It is used if MAC is zero.
	MAC  [6]byte    // MAC is the peer's address for raw Ethernet frames.
}

// Result describes the replies to a run of pings.
type Result struct {
	Sent       int
	RoundTrips []time.Duration // RoundTrips has one entry for each answered ping, shortest first.
	// ByKernel counts replies from the BPF program. The rest came from the daemon's socket.
	ByKernel int
	// DaemonExited is true if the last reply reported that the peer's daemon has exited.
	DaemonExited bool
	SendError    error // SendError is the first send error. A ping that was not sent counts as lost.
}

// Percentile returns the round-trip time that the given percentage of replies did not exceed, or 0 if there were none.
func (r *Result) Percentile(percent int) time.Duration {
	if len(r.RoundTrips) == 0 {
		return 0
	}
	return r.RoundTrips[max((percent*len(r.RoundTrips)+99)/100-1, 0)]
}

// run is a measurement in progress. Ping number 0 warms up the path and is not counted.
type run struct {
	Result
	socket   *socket
	opt      *plane.Options
	id       rules.Ballot // id distinguishes the replies to this run from those to other runs.
	sentAt   []time.Time
	answered []bool
}

// Run sends count pings, one every interval, and collects the replies. One more ping goes first, so that the time for
// address resolution is not measured. The options must have their defaults, and the rail's address if UDP is used.
func Run(ctx context.Context, opt plane.Options, path Path, count int, interval time.Duration) (Result, error) {
	s, err := openSocket(opt, path)
	if err != nil {
		return Result{}, err
	}
	defer s.close()
	r := &run{socket: s, opt: &opt, id: rules.Ballot(rand.Uint64()), answered: make([]bool, count+1)}

	r.send()
	err = r.receiveUntil(ctx, time.Now().Add(ReplyTimeout), func() bool { return r.answered[0] })
	for err == nil && r.Sent < count {
		r.send()
		r.Sent++
		wait := interval
		if r.Sent == count {
			wait = ReplyTimeout
		}
		err = r.receiveUntil(ctx, r.sentAt[r.Sent].Add(wait), func() bool { return len(r.RoundTrips) == count })
	}
	slices.Sort(r.RoundTrips)
	return r.Result, err
}

func (r *run) send() {
	ping := rules.NewPing(r.opt.ClusterID, r.opt.Keys.First, r.id, uint64(len(r.sentAt)))
	frame := wire.AppendFrame(nil, &ping, r.opt.Keys)
	r.sentAt = append(r.sentAt, time.Now())
	r.SendError = cmp.Or(r.SendError, r.socket.send(frame))
}

// receiveUntil records replies until the deadline has passed or done returns true.
func (r *run) receiveUntil(ctx context.Context, deadline time.Time, done func() bool) error {
	const checkContext = 100 * time.Millisecond
	for !done() && ctx.Err() == nil {
		left := time.Until(deadline)
		frame, arrived, err := r.socket.receive(min(max(left, 0), checkContext))
		if err != nil {
			return err
		}
		if counted := r.record(frame, arrived); left <= 0 && !counted {
			break
		}
	}
	return ctx.Err()
}

// record notes a frame, and reports whether it is the first reply to one of this run's pings.
func (r *run) record(frame []byte, arrived time.Time) bool {
	f, why := wire.ParseFrame(frame, r.opt.Keys)
	if why != rules.ReasonNone || !f.IsPingReply() || f.Ballot != r.id || f.Round >= uint64(len(r.sentAt)) || r.answered[f.Round] {
		return false
	}
	r.answered[f.Round] = true
	if f.Round == 0 {
		return true
	}
	// The kernel's time stamp leaves out this process's wake-up time, but it follows the wall clock, which may step.
	took := time.Since(r.sentAt[f.Round])
	if stamped := arrived.Sub(r.sentAt[f.Round]); stamped > 0 {
		took = min(took, stamped)
	}
	r.RoundTrips = append(r.RoundTrips, took)
	if f.Reply.Health&rules.HealthKernel != 0 {
		r.ByKernel++
	}
	r.DaemonExited = f.Reply.Health&rules.HealthOrphaned != 0
	return true
}
