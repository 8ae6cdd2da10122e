package plane

import (
	"sync"
	"sync/atomic"

	"rollcall/control/rules"
)

// Senders holds the transports of a data plane's rails. Any goroutine may send and set peers while the Worker changes
// the transports, because the lock is never held during a request about an interface. All other methods belong to the
// Worker once the data plane is open.
type Senders struct {
	mu      sync.Mutex
	rails   Rails
	rosters [rules.Levels]*rules.Roster // the latest roster of each level

	group   uint16
	inGroup bool // whether SetGroup was called last, and not LeaveGroup

	failedDatagrams atomic.Uint64
}

var _ Transport = (*Senders)(nil)

// Add adds the transport of the next rail.
func (s *Senders) Add(t Transport) { s.rails = append(s.rails, t) }

// SetPeers implements Transport.
func (s *Senders) SetPeers(level uint8, r *rules.Roster) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rosters[level] = r
	s.rails.SetPeers(level, r)
}

// Send implements Transport.
func (s *Senders) Send(level uint8, frame []byte, to rules.Bitmap) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rails.Send(level, frame, to)
}

// SendOn is like Send, but uses only one rail.
func (s *Senders) SendOn(rail int, level uint8, frame []byte, to rules.Bitmap) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rails[rail].Send(level, frame, to)
}

// SetGroup implements Transport.
func (s *Senders) SetGroup(group uint16) error {
	s.group, s.inGroup = group, true
	return s.rails.SetGroup(group)
}

// LeaveGroup implements Transport.
func (s *Senders) LeaveGroup() error {
	s.inGroup = false
	return s.rails.LeaveGroup()
}

// Group returns the argument of the last SetGroup, or false if there was none or LeaveGroup has followed it.
func (s *Senders) Group() (uint16, bool) { return s.group, s.inGroup }

// Reopen reopens the sockets of a rail that a change of its binding affects. The caller must join the group again.
func (s *Senders) Reopen(rail int, open *Sockets, previous, current *Binding) error {
	next, retired, err := open.reopen(s.rails[rail], previous, current)
	s.mu.Lock()
	s.rails[rail] = next
	for level, roster := range s.rosters {
		if roster != nil {
			next.SetPeers(uint8(level), roster)
		}
	}
	s.mu.Unlock()
	retired.Close()
	return err
}

// Close implements Transport.
func (s *Senders) Close() error { return s.rails.Close() }
