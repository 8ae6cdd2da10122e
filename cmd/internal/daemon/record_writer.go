package daemon

import (
	"fmt"
	"sync"
	"time"

	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/control"
)

// recordWriter writes the founder's record in the background, so that the loop does not block. If several records are
// pending it writes only the newest, which supersedes the others. It retries until the write succeeds.
type recordWriter struct {
	write func(*control.InstanceRecord) error // returns when the record is on disk
	wake  func()                              // called after each failure, and when nothing is left to write

	mu      sync.Mutex
	next    *control.InstanceRecord // the record to write next, if any
	since   time.Time               // when the disk fell behind the loop; zero if it is up to date
	writing bool
	err     error // the error of the last attempt
}

const (
	// diskTimeout is the time after which a pending write counts as a failure.
	diskTimeout = 10 * time.Second
	// diskResignEvery is the time between attempts to transfer leadership while the disk fails. It is long because the
	// other nodes' disks may be failing too.
	diskResignEvery = time.Minute
)

// put queues a record. Writing begins with the next call of start.
func (s *recordWriter) put(r *control.InstanceRecord) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.next = r
	if s.since.IsZero() {
		s.since = time.Now()
	}
}

// start begins to write the queued record, unless a write is already in progress.
func (s *recordWriter) start() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next != nil && !s.writing {
		s.writing = true
		go s.run()
	}
}

// needsStart reports whether a queued record is waiting for a call of start.
func (s *recordWriter) needsStart() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.next != nil && !s.writing
}

func (s *recordWriter) run() {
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
		s.wake()
		time.Sleep(statedir.Retry)
		s.mu.Lock()
	}
	s.since, s.writing = time.Time{}, false
	s.wake()
}

// status reports whether a record is not on disk yet. It returns an error if the write has failed or timed out.
func (s *recordWriter) status() (unsaved bool, diskErr error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.since.IsZero():
		return false, nil
	case s.err == nil && time.Since(s.since) > diskTimeout:
		return true, fmt.Errorf("save the founder's record: the write has not completed after %v", diskTimeout)
	}
	return true, s.err
}
