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

// stream writes JSON objects, one a line. A reader that does not read blocks its own request
// and nothing else.
type stream struct {
	w    http.ResponseWriter
	c    *http.ResponseController
	conn syscall.RawConn // nil: in a test
	far  bool            // it is one over the network
}

type connKey struct{}

// withConn has streams know what is beneath them.
func withConn(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

func newStream(w http.ResponseWriter, r *http.Request) *stream {
	w.Header().Set("Content-Type", "application/x-ndjson")
	w.Header().Set("X-Accel-Buffering", "no") // nginx would keep lines back until it has many
	s := &stream{w: w, c: http.NewResponseController(w)}
	w.WriteHeader(http.StatusOK)
	_ = s.c.Flush()
	if c, ok := r.Context().Value(connKey{}).(syscall.Conn); ok {
		s.conn, _ = c.SyscallConn()
		_, local := c.(*net.UnixConn)
		s.far = !local
	}
	return s
}

func (s *stream) line(b []byte) bool {
	if _, err := s.w.Write(append(b, '\n')); err != nil {
		return false
	}
	return s.c.Flush() == nil
}

// document writes d as one line, and reports whether that succeeded.
func (s *stream) document(d Document) bool { return d.encode(s.w) == nil && s.c.Flush() == nil }

// read returns when the reader has read all lines: what is made for it only then is new to it. Over the network the
// kernel tells no more than that they have come to its host. False: it is gone, or ctx has ended.
func (s *stream) read(ctx context.Context) bool {
	switch {
	case s.conn == nil:
	case s.far:
		for pause := time.Millisecond; !s.empty() && ctx.Err() == nil; pause = min(2*pause, time.Second) {
			select {
			case <-time.After(pause):
			case <-ctx.Done():
			}
		}
	default: // the kernel wakes who waits to write with all that is read
		defer context.AfterFunc(ctx, func() { _ = s.c.SetWriteDeadline(time.Now()) })()
		if s.conn.Write(drained) != nil {
			return false
		}
	}
	return ctx.Err() == nil
}

func (s *stream) empty() (empty bool) {
	err := s.conn.Control(func(fd uintptr) { empty = drained(fd) })
	return err != nil || empty
}

// drained reports whether nothing is on its way. When the kernel wakes who waits, it has not counted off the last byte.
func drained(fd uintptr) bool {
	n, err := unix.IoctlGetInt(int(fd), unix.SIOCOUTQ)
	return err != nil || n <= 1
}

// watch tells the current view and, whenever it changed, the newest: what a slow reader
// missed in between is skipped, since every line is whole.
func (s *Server) watch(w http.ResponseWriter, r *http.Request, query url.Values) {
	switch v := query.Get("changes"); v {
	case "1":
		s.changes(w, r)
		return
	case "", "0":
	default:
		refuse(w, http.StatusBadRequest, "watch: changes=%.80q: give 0 or 1", v)
		return
	}
	out := newStream(w, r)
	var last [sha256.Size]byte
	for out.read(r.Context()) {
		s.look(r.Context())
		changed := s.Source.Changed()
		d := s.Source.View()
		key, err := d.fingerprint()
		if err != nil {
			return
		}
		if key != last {
			last, d.Told = key, time.Now()
			if !out.document(d) {
				return
			}
		}
		select {
		case <-changed:
		case <-r.Context().Done():
			return
		}
	}
}

// follow tells the events kept and then each new one.
func (s *Server) follow(w http.ResponseWriter, r *http.Request, since uint64) {
	out := newStream(w, r)
	for {
		changed := s.Source.Changed()
		for _, e := range s.Source.Events(since) {
			b, err := json.Marshal(e)
			if err != nil || !out.line(b) {
				return
			}
			since = e.Number
		}
		select {
		case <-changed:
		case <-r.Context().Done():
			return
		}
	}
}

// lifeSign is after how long a stream of changes tells that nothing changed, so that its reader knows a daemon that is
// quiet from one that is dead.
const lifeSign = 5 * time.Second

// changes tells the whole view and then, at every change and every lifeSign, what differs from the line before. What a
// slow reader missed in between is in the next line.
func (s *Server) changes(w http.ResponseWriter, r *http.Request) {
	out := newStream(w, r)
	var told []Member
	var last string
	quiet := time.NewTimer(lifeSign)
	defer quiet.Stop()
	for due := true; out.read(r.Context()); {
		s.look(r.Context())
		changed := s.Source.Changed()
		d := s.Source.View()
		about := d
		about.LeaseMS, about.Members = 0, nil // the lease differs every time
		key, err := json.Marshal(about)
		if err != nil {
			return
		}
		members := d.Members
		d.Members, d.Changes = since(told, members)
		told = members
		if due || len(d.Members) > 0 || string(key) != last {
			d.Told = time.Now()
			if !out.document(d) {
				return
			}
			last = string(key)
			quiet.Reset(lifeSign)
		}
		select {
		case <-changed:
			due = false
		case <-quiet.C:
			due = true
		case <-r.Context().Done():
			return
		}
	}
}

// since gives the members that are new or differ from before, and true. Where before is empty, or somebody of it is not
// listed any more, it gives all, and false.
func since(before, members []Member) ([]Member, bool) {
	changed, still := []Member{}, 0
	var named map[string]Member // those before, made where the order is another one
	for i, m := range members {
		var was Member
		if i < len(before) && before[i].Name == m.Name {
			was = before[i]
		} else {
			if named == nil {
				named = make(map[string]Member, len(before))
				for _, b := range before {
					named[b.Name] = b
				}
			}
			was = named[m.Name]
		}
		if was.Name != "" {
			still++
		}
		if was != m && !reflect.DeepEqual(was, m) {
			changed = append(changed, m)
		}
	}
	if len(before) == 0 || still < len(before) {
		return members, false
	}
	return changed, true
}
