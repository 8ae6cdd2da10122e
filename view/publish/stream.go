package publish

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"net"
	"net/http"
	"net/url"
	"reflect"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// stream writes newline-delimited JSON. A client that stops reading blocks only its own request.
type stream struct {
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

func newStream(w http.ResponseWriter, r *http.Request) *stream {
	w.Header().Set("Content-Type", "application/x-ndjson")
	w.Header().Set("X-Accel-Buffering", "no") // Without this header, nginx buffers the lines.
	s := &stream{w: w, c: http.NewResponseController(w)}
	w.WriteHeader(http.StatusOK)
	_ = s.c.Flush()
	if c, ok := r.Context().Value(connKey{}).(syscall.Conn); ok {
		s.conn, _ = c.SyscallConn()
		_, local := c.(*net.UnixConn)
		s.remote = !local
	}
	return s
}

func (s *stream) writeLine(b []byte) bool {
	if _, err := s.w.Write(append(b, '\n')); err != nil {
		return false
	}
	return s.c.Flush() == nil
}

// writeDocument writes d as one line, and reports whether that succeeded.
func (s *stream) writeDocument(d Document) bool { return d.encode(s.w) == nil && s.c.Flush() == nil }

// waitUntilDrained blocks until the client has read all previous lines, so that the next line is fresh when the client
// reads it. On a network connection it can only wait until the lines have reached the client's host. It also waits
// for the user's budget. It returns false if the client has disconnected or ctx is done.
func (s *stream) waitUntilDrained(ctx context.Context) bool {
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
		if s.conn.Write(drained) != nil {
			return false
		}
	}
	return ctx.Err() == nil && meterOf(ctx).start(ctx)
}

func (s *stream) empty() (empty bool) {
	err := s.conn.Control(func(fd uintptr) { empty = drained(fd) })
	return err != nil || empty
}

// drained reports whether the socket's send queue is empty. It tolerates one byte, because the kernel wakes writers
// before it subtracts the last byte.
func drained(fd uintptr) bool {
	n, err := unix.IoctlGetInt(int(fd), unix.SIOCOUTQ)
	return err != nil || n <= 1
}

// watch streams the current view, and the latest view after each change. Every line is complete, so a slow client can
// skip intermediate views.
func (s *Server) watch(w http.ResponseWriter, r *http.Request, query url.Values) {
	switch v := query.Get("changes"); v {
	case "1":
		s.changes(w, r)
		return
	case "", "0":
	default:
		writeError(w, http.StatusBadRequest, "watch: invalid changes=%.80q: give 0 or 1", v)
		return
	}
	out := newStream(w, r)
	var last [sha256.Size]byte
	for out.waitUntilDrained(r.Context()) && s.refreshSource(r.Context()) {
		changed := s.Source.Changed()
		d := s.Source.View()
		key, err := d.fingerprint()
		if err != nil {
			return
		}
		if key != last {
			last, d.Told = key, time.Now()
			if !out.writeDocument(d) {
				return
			}
		}
		meterOf(r.Context()).stop()
		select {
		case <-changed:
		case <-r.Context().Done():
			return
		}
	}
}

// follow streams the stored events and then each new event.
func (s *Server) follow(w http.ResponseWriter, r *http.Request, since uint64) {
	out := newStream(w, r)
	for meterOf(r.Context()).start(r.Context()) {
		changed := s.Source.Changed()
		for _, e := range s.Source.Events(since) {
			b, err := json.Marshal(e)
			if err != nil || !out.writeLine(b) {
				return
			}
			since = e.Number
		}
		meterOf(r.Context()).stop()
		select {
		case <-changed:
		case <-r.Context().Done():
			return
		}
	}
}

// keepAliveInterval is the longest gap between two lines in a stream of changes. It lets the client distinguish an idle
// daemon from a dead one.
const keepAliveInterval = 5 * time.Second

// changes streams the complete view, followed by the difference from the previous line after each change and at least
// every keepAliveInterval. For a slow client, several changes are merged into one line.
func (s *Server) changes(w http.ResponseWriter, r *http.Request) {
	out := newStream(w, r)
	var reported []Member
	var last string
	keepAlive := time.NewTimer(keepAliveInterval)
	defer keepAlive.Stop()
	for due := true; out.waitUntilDrained(r.Context()) && s.refreshSource(r.Context()); {
		changed := s.Source.Changed()
		d := s.Source.View()
		header := d
		// The remaining lease differs on every call, so it does not count as a change.
		header.LeaseMS, header.Members = 0, nil
		key, err := json.Marshal(header)
		if err != nil {
			return
		}
		members := d.Members
		d.Members, d.Changes = changedMembers(reported, members)
		reported = members
		if due || len(d.Members) > 0 || string(key) != last {
			d.Told = time.Now()
			if !out.writeDocument(d) {
				return
			}
			last = string(key)
			keepAlive.Reset(keepAliveInterval)
		}
		meterOf(r.Context()).stop()
		select {
		case <-changed:
			due = false
		case <-keepAlive.C:
			due = true
		case <-r.Context().Done():
			return
		}
	}
}

// changedMembers returns the members that are new or differ from before, and true. If before is empty or contains a
// node that is no longer listed, a partial list cannot express the change, so it returns all members and false.
func changedMembers(before, members []Member) ([]Member, bool) {
	changed, kept := []Member{}, 0
	var named map[string]Member // an index of before, built only if the order has changed
	for i, m := range members {
		var previous Member
		if i < len(before) && before[i].Name == m.Name {
			previous = before[i]
		} else {
			if named == nil {
				named = make(map[string]Member, len(before))
				for _, b := range before {
					named[b.Name] = b
				}
			}
			previous = named[m.Name]
		}
		if previous.Name != "" {
			kept++
		}
		if previous != m && !reflect.DeepEqual(previous, m) {
			changed = append(changed, m)
		}
	}
	if len(before) == 0 || kept < len(before) {
		return members, false
	}
	return changed, true
}
