package statedir

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Retry is the time between attempts to write to a failing disk. A Writer doubles it up to retryMax, because state_dir
// may be read-only by design.
const (
	Retry    = time.Second
	retryMax = time.Minute
)

// Writer saves a value in the background, so that a hung disk delays nothing else. If several values are pending it
// saves only the newest. It retries until the write succeeds.
type Writer[T any] struct {
	save    func(T) error
	failed  func(error) // called for the first error of a series
	unsaved chan T      // the newest value that has not been written yet
	closed  chan struct{}
}

// NewWriter returns a Writer that calls save, and that calls failed when save begins to fail.
func NewWriter[T any](save func(T) error, failed func(error)) *Writer[T] {
	return &Writer[T]{save: save, failed: failed, unsaved: make(chan T, 1), closed: make(chan struct{})}
}

// Put queues a value, and replaces any value that is still queued. It does not block. Calls must not be concurrent.
func (w *Writer[T]) Put(v T) {
	select {
	case <-w.unsaved:
	default:
	}
	w.unsaved <- v
}

// Close makes Run return after one more attempt to write the newest value, if it is not on disk yet.
func (w *Writer[T]) Close() { close(w.closed) }

// Run writes the queued values until Close is called.
func (w *Writer[T]) Run() {
	var v T
	var retry <-chan time.Time // nil unless the last write has failed
	for last, delay := false, Retry; !last; {
		select {
		case v = <-w.unsaved:
		case <-retry:
		case <-w.closed:
			last = true
			select {
			case v = <-w.unsaved:
			default:
				if retry == nil {
					return
				}
			}
		}
		err := w.save(v)
		switch {
		case err == nil:
			retry = nil
		case retry == nil:
			w.failed(err)
			retry, delay = time.After(Retry), Retry
		default:
			delay = min(2*delay, retryMax)
			retry = time.After(delay)
		}
	}
}

// writeTimeout is how long an operator's command waits for the disk.
const writeTimeout = 10 * time.Second

// ErrUnsaved is wrapped by the error for a command that was carried out but not stored. The API then responds with
// status 507.
var ErrUnsaved = errors.New("the command is in effect, but a restart of the daemon would undo it, because it is not saved")

// AwaitWrite waits for the result of a write to dir that stores an operator's decision. The daemon must already act on
// the decision, and must repeat a failed write. The error tells the operator the cause and the remedy.
func AwaitWrite(ctx context.Context, dir string, written <-chan error) (err error) {
	select {
	case err = <-written:
	case <-time.After(writeTimeout):
		err = fmt.Errorf("the write has not finished after %v", writeTimeout)
	case <-ctx.Done():
		err = fmt.Errorf("the write has not finished: %w", ctx.Err())
	}
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w; free space in state_dir %s or make it writable, then repeat the command", ErrUnsaved, err, dir)
}
