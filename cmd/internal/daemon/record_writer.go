package daemon

import (
	"fmt"
	"sync"
	"time"

	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/control/record"
)

// recordWriter writes the founder's record in the background, so that the loop does not block. If several records are
// pending it writes only the newest, which supersedes the others. It retries until the write succeeds.
type recordWriter struct {
	write func(*record.InstanceRecord) error // returns when the record is on disk
	wake  func()                             // called after each failure, and when nothing is left to write

	mu      sync.Mutex
	next    *record.InstanceRecord // the record to write next, if any
	since   time.Time              // when the disk fell behind the loop; zero if it is up to date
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
func (w *recordWriter) put(r *record.InstanceRecord) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.next = r
	if w.since.IsZero() {
		w.since = time.Now()
	}
}

// start begins to write the queued record, unless a write is already in progress.
func (w *recordWriter) start() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.next != nil && !w.writing {
		w.writing = true
		go w.run()
	}
}

// needsStart reports whether a queued record is waiting for a call of start.
func (w *recordWriter) needsStart() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.next != nil && !w.writing
}

func (w *recordWriter) run() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.next != nil {
		r := w.next
		w.next = nil
		w.mu.Unlock()
		err := w.write(r)
		w.mu.Lock()
		if w.err = err; err == nil {
			continue
		}
		if w.next == nil {
			w.next = r
		}
		w.mu.Unlock()
		w.wake()
		time.Sleep(statedir.Retry)
		w.mu.Lock()
	}
	w.since, w.writing = time.Time{}, false
	w.wake()
}

// status reports whether a record is not on disk yet. It returns an error if the write has failed or timed out.
func (w *recordWriter) status() (unsaved bool, diskErr error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.since.IsZero():
		return false, nil
	case w.err == nil && time.Since(w.since) > diskTimeout:
		return true, fmt.Errorf("save the founder's record: the write has not completed after %v", diskTimeout)
	}
	return true, w.err
}
