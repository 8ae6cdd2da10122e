package journal

import (
	"fmt"
	"io"
	"sync"
	"time"
)

// Logger writes the wrapper's messages in the background. Standard error is often a pipe to a launcher, which stops
// reading when its network fails, and that must not delay a signal.
type Logger struct {
	done chan struct{}

	mutex     sync.Mutex
	lines     chan string
	isFlushed bool
}

func NewLogger(w io.Writer) *Logger {
	l := &Logger{lines: make(chan string, 64), done: make(chan struct{})}
	go func() {
		defer close(l.done)
		for line := range l.lines {
			fmt.Fprintln(w, line)
		}
	}()
	return l
}

// Printf queues one message with the local time. It drops the message if the queue is full, and after Flush.
func (l *Logger) Printf(format string, args ...any) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.isFlushed {
		return
	}
	select {
	case l.lines <- time.Now().Format(time.DateTime) + " rollcall run: " + fmt.Sprintf(format, args...):
	default:
	}
}

// Flush waits up to a second for the queued messages. It must be called only once.
func (l *Logger) Flush() {
	l.mutex.Lock()
	l.isFlushed = true
	close(l.lines)
	l.mutex.Unlock()
	awaitDone(l.done, time.Second)
}

// awaitDone waits until a channel is closed, or until the timeout is over. A nil channel counts as closed.
func awaitDone(done <-chan struct{}, timeout time.Duration) {
	if done == nil {
		return
	}
	select {
	case <-done:
	case <-time.After(timeout):
	}
}
