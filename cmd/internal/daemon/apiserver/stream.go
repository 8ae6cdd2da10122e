package apiserver

import (
	"context"
	"net"
	"net/http"
	"syscall"
	"time"

	"rollcall/cmd/internal/daemon/unixsock"
	"rollcall/view/publish"
)

// Stream writes newline-delimited JSON. A client that stops reading blocks only its own request.
type Stream struct {
	w      http.ResponseWriter
	c      *http.ResponseController
	conn   syscall.RawConn // nil if the connection is unknown, as in tests
	remote bool            // whether conn is a network connection instead of a Unix socket
}

type connKey struct{}

// withConn stores the connection in the context, so that a stream can inspect its send queue.
func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// NewStream sends the headers of a successful response, and returns the Stream for its body.
func NewStream(w http.ResponseWriter, r *Request) *Stream {
	w.Header().Set("Content-Type", "application/x-ndjson")
	w.Header().Set("X-Accel-Buffering", "no") // Without this header, nginx buffers the lines.
	s := &Stream{w: w, c: http.NewResponseController(w)}
	w.WriteHeader(http.StatusOK)
	_ = s.c.Flush()
	if c, ok := r.Context().Value(connKey{}).(syscall.Conn); ok {
		s.conn, _ = c.SyscallConn()
		_, local := c.(*net.UnixConn)
		s.remote = !local
	}
	return s
}

// WriteLine writes b and a newline, and reports whether that succeeded.
func (s *Stream) WriteLine(b []byte) bool {
	if _, err := s.w.Write(append(b, '\n')); err != nil {
		return false
	}
	return s.c.Flush() == nil
}

// writeDocument writes d as one line, and reports whether that succeeded.
func (s *Stream) writeDocument(d publish.Document) bool {
	return encodeDocument(s.w, d) == nil && s.c.Flush() == nil
}

// WaitUntilDrained blocks until the client has read all previous lines, so that the next line is fresh when the client
// reads it. On a network connection it can only wait until the lines have reached the client's host. It also waits
// for the user's budget. It returns false if the client has disconnected or ctx is done.
func (s *Stream) WaitUntilDrained(ctx context.Context) bool {
	meterOf(ctx).stop()
	switch {
	case s.conn == nil:
	case s.remote:
		for pause := time.Millisecond; !s.empty() && ctx.Err() == nil; pause = min(2*pause, time.Second) {
			select {
			case <-time.After(pause):
			case <-ctx.Done():
			}
		}
	default: // On a Unix socket, the kernel wakes a blocked writer whenever the client reads.
		defer context.AfterFunc(ctx, func() { _ = s.c.SetWriteDeadline(time.Now()) })()
		if s.conn.Write(unixsock.IsDrained) != nil {
			return false
		}
	}
	return ctx.Err() == nil && meterOf(ctx).start(ctx)
}

func (s *Stream) empty() (empty bool) {
	err := s.conn.Control(func(fd uintptr) { empty = unixsock.IsDrained(fd) })
	return err != nil || empty
}
