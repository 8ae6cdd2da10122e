package daemon

import (
	"fmt"
	"sync"
	"time"

	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/control"
)

// scribe writes the founder's records one after the other, while the loop goes on. Of records that
// wait the newest is written, which knows all that the others know. It tries until it can.
type scribe struct {
	write func(*control.InstanceRecord) error // returns when it is on disk
	wrote func()                              // when nothing is left to write, and each time that writing failed

	mu      sync.Mutex
	next    *control.InstanceRecord // waits for the one that is being written, or to begin
	since   time.Time               // when the loop was first ahead of the disk; zero: it is not
	writing bool
	err     error // why the last attempt failed; nil: it did not
}

const (
	// diskPatience is for how long a record may be on its way before that is trouble.
	diskPatience = 10 * time.Second
	// diskResign is how often others are asked to lead meanwhile: their disks may be no better.
	diskResign = time.Minute
)

// put takes a record, which is written after the next begin.
func (s *scribe) put(r *control.InstanceRecord) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.next = r
	if s.since.IsZero() {
		s.since = time.Now()
	}
}

// begin has the records written that were put.
func (s *scribe) begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next != nil && !s.writing {
		s.writing = true
		go s.run()
	}
}

// waits reports whether a record waits for the next begin.
func (s *scribe) waits() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.next != nil && !s.writing
}

func (s *scribe) run() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.next != nil {
		r := s.next
		s.next = nil
		s.mu.Unlock()
		err := s.write(r)
		s.mu.Lock()
		if s.err = err; err == nil {
			continue
		}
		if s.next == nil {
			s.next = r
		}
		s.mu.Unlock()
		s.wrote()
		time.Sleep(statedir.Retry)
		s.mu.Lock()
	}
	s.since, s.writing = time.Time{}, false
	s.wrote()
}

// behind reports whether a record is not on disk yet, and what the trouble is if that fails or takes too long.
func (s *scribe) behind() (unsaved bool, trouble error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.since.IsZero():
		return false, nil
	case s.err == nil && time.Since(s.since) > diskPatience:
		return true, fmt.Errorf("save the founder's record: the disk has not taken it for %v", diskPatience)
	}
	return true, s.err
}
