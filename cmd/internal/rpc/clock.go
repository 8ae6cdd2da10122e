package rpc

import (
	"context"
	"time"
)

// ClockReading is the time by which a daemon schedules its periodic work.
type ClockReading struct {
	Root string        `json:"root"` // Root names the root from which the daemon has its clock.
	Time time.Duration `json:"time_ns"`
}

// QueryClock reads a peer's clock.
func (s *Sender) QueryClock(ctx context.Context, to string) (*ClockReading, error) {
	return clockQuery.Send(ctx, s, to, None{})
}

var clockQuery = Query[None, ClockReading]{
	Path: "/rpc/v1/clock", ResponseMax: 1 << 10,
}
