package window

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"rollcall/cmd/internal/rpc"
)

const (
	// readEvery is the time after which a daemon reads its parent's clock again although the root is the same. That
	// repairs the drift of a long outage, and the effect of a crash of the root's daemon.
	readEvery = time.Hour
	// roundTripMax is the longest query whose answer is precise enough. It is less than half of the default interval.
	roundTripMax = 40 * time.Millisecond
)

// Synchronizer sets a Clock to that of the root, and answers the queries of other daemons.
type Synchronizer struct {
	clock    *Clock
	position func() Position
	query    func(ctx context.Context, to string) (*rpc.ClockReading, error)
	ticks    chan struct{}
	root     atomic.Pointer[string] // root names the root whose clock this node has. It is nil before the first.
}

// NewSynchronizer returns a Synchronizer that does nothing until Run is called.
func NewSynchronizer(c *Clock, position func() Position, query func(context.Context, string) (*rpc.ClockReading, error)) *Synchronizer {
	return &Synchronizer{clock: c, position: position, query: query, ticks: make(chan struct{}, 1)}
}

// Tick makes Run check whether a query is due, so that Run needs no timer. It does not block.
func (s *Synchronizer) Tick() {
	select {
	case s.ticks <- struct{}{}:
	default:
	}
}

// Read answers the query of another daemon.
func (s *Synchronizer) Read() (*rpc.ClockReading, error) {
	root := s.root.Load()
	if p := s.position(); p.Root != "" && p.Parent == "" {
		root = &p.Root
	}
	if root == nil || !s.clock.mayBeShared() {
		return nil, errors.New("read the shared clock: this node has not learned it yet; try again")
	}
	return &rpc.ClockReading{Root: *root, Time: s.clock.read()}, nil
}

// Run reads the parent's clock for each new root and after each join, until ctx ends. It retries less and less often,
// because the parent may stay unreachable for a long time.
func (s *Synchronizer) Run(ctx context.Context) {
	var last Position
	var due time.Time
	var retry time.Duration // retry is the pause after the last query if that has failed, and otherwise 0.
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.ticks:
		}
		p := s.position()
		if p.Root == "" {
			continue
		}
		isNew := p.Root != last.Root || p.Incarnation != last.Incarnation
		if isNew || p != last && retry > 0 {
			due, retry = time.Time{}, 0
		}
		if last = p; p.Parent == "" || time.Now().Before(due) {
			continue
		}
		if began := time.Now(); s.readParent(ctx, p) {
			due, retry = began.Add(readEvery), 0
		} else {
			retry = min(2*retry+time.Second, readEvery)
			due = began.Add(retry)
		}
	}
}

// readParent reports whether it has set the clock.
func (s *Synchronizer) readParent(ctx context.Context, p Position) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*Period)
	defer cancel()
	if !p.Leads { // Simultaneous TLS handshakes would delay the leader's answers.
		select {
		case <-ctx.Done():
		case <-time.After(rand.N(Period)):
		}
	}
	for range 2 { // The second query needs no handshake.
		began := time.Now()
		reading, err := s.query(ctx, p.Parent)
		if err != nil || reading.Root != p.Root {
			return false
		}
		if time.Since(began) <= roundTripMax {
			s.clock.set(reading.Time)
			s.root.Store(&p.Root)
			return true
		}
	}
	return false
}
