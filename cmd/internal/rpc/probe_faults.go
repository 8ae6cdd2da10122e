package rpc

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"rollcall/cmd/internal/host/hostlimits"
	"rollcall/control/protocol"
)

// A round of TCP probes counts against silent hosts only if a witness answered it. A witness is a host that is known to
// be alive, and the last addresses of each round are witnesses. If a probe did not leave this host, the sender
// therefore withholds the witnesses' answers.

// distrustFor is how long the witnesses' answers are withheld after a probe did not leave. It extends to other rounds,
// because the rounds for different groups overlap and use the same witnesses.
const distrustFor = 2 * time.Second

var errNeighborTableFull = errors.New("the neighbor table is full; raise gc_thresh3 as `rollcall doctor` recommends")

// prober holds the state that all rounds of probes share.
type prober struct {
	sockets atomic.Int64              // reserved by the rounds in progress
	fault   atomic.Pointer[time.Time] // when a probe last failed to leave; nil if none ever did

	// neighborOverflows replaces the function of the same name in tests.
	neighborOverflows func() uint64
}

// noteFault records that a probe did not leave this host. It reports whether this is the first of a series of faults.
func (p *prober) noteFault() (first bool) {
	first = !p.distrusted()
	p.fault.Store(new(time.Now()))
	return first
}

func (p *prober) distrusted() bool {
	at := p.fault.Load()
	return at != nil && time.Since(*at) < distrustFor
}

// withoutWitnesses wraps answered so that it ignores the witnesses among addresses while probes are distrusted.
func (p *prober) withoutWitnesses(addresses []string, answered func(string)) func(string) {
	witnesses := slices.Clone(addresses[max(0, len(addresses)-protocol.Witnesses):])
	return func(address string) {
		if !p.distrusted() || !slices.Contains(witnesses, address) {
			answered(address)
		}
	}
}

// overflows counts the packets that the kernel dropped because a neighbor table was full. The count is the only sign of
// such a drop, because connect reports no error for it.
func (p *prober) overflows() uint64 {
	if p.neighborOverflows != nil {
		return p.neighborOverflows()
	}
	tables, _ := hostlimits.ReadNeighborTables() // if sockets cannot be opened, the probes report that themselves
	return tables.IPv4.Overflows + tables.IPv6.Overflows
}
