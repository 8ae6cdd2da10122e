package job

import (
	"fmt"
	"io"
	"time"
)

// logger writes the wrapper's messages in the background. Standard error is often a pipe to a launcher, which stops
// reading when its network fails, and that must not delay a signal.
type logger struct {
	lines chan string
	done  chan struct{}
}

func newLogger(w io.Writer) *logger {
	l := &logger{lines: make(chan string, 64), done: make(chan struct{})}
	go func() {
		defer close(l.done)
		for line := range l.lines {
			fmt.Fprintf(w, "rollcall run: %s\n", line)
		}
	}()
	return l
}

// printf queues one message. It drops the message if the queue is full.
func (l *logger) printf(format string, args ...any) {
	select {
	case l.lines <- fmt.Sprintf(format, args...):
	default:
	}
}

// flush waits up to a second for the queued messages. The logger must not be used afterwards.
func (l *logger) flush() {
	close(l.lines)
	select {
	case <-l.done:
	case <-time.After(time.Second):
	}
}
