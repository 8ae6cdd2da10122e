package rpc

import (
	"maps"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"

	"rollcall/control"
)

// How connections are kept that stand before they are needed.
const (
	standingTouch = 5 * time.Minute   // each is used that often at least, which also makes it anew where it is gone
	standingFor   = 3 * standingTouch // … and let go of that long after its last use
	standingMost  = 16                // are used at once
)

// keepHeader has the address of a daemon that keeps a connection, and asks for one back: what a message leads to comes
// by a call of its own. Earlier versions pass it over.
const keepHeader = "Rollcall-Keep"

// standing are the daemons that will be called when time is short. A call by a connection that stands takes a tenth of
// the processor time of one that has to make it.
type standing struct {
	mu      sync.Mutex
	touched map[string]time.Time // those that this daemon named, by address; zero: not yet
	asked   map[string]time.Time // those that named this one, and when they did last
}

// Keep has connections with these daemons stand from now on, both ways, and with no others but those that ask for it.
// They call this one at self. It is to be called every now and then, and returns at once.
func (s *Sender) Keep(self string, addresses []string) {
	for _, to := range s.standing.due(addresses, time.Now()) {
		s.touch(to, http.Header{keepHeader: {self}})
	}
}

// KeepBack has a connection stand to a daemon that keeps one to this. It returns at once.
func (s *Sender) KeepBack(to string) {
	if s.standing.ask(to, time.Now()) {
		s.touch(to, http.Header{})
	}
}

// due replaces the daemons, and returns those whose connections are to be used now.
func (k *standing) due(addresses []string, now time.Time) (due []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	before := k.touched
	k.touched = make(map[string]time.Time, len(addresses))
	for _, to := range addresses {
		at := before[to]
		if now.Sub(at) >= standingTouch && len(due) < standingMost {
			due, at = append(due, to), now
		}
		k.touched[to] = at
	}
	return due
}

// ask notes that a daemon asks for a connection, and reports whether there is room for it.
func (k *standing) ask(to string, now time.Time) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.asked, func(other string, at time.Time) bool { return other == to || now.Sub(at) >= standingFor })
	if len(k.asked) >= idleMax {
		return false
	}
	if k.asked == nil {
		k.asked = map[string]time.Time{}
	}
	k.asked[to] = now
	return true
}

func (k *standing) has(to string, now time.Time) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	_, named := k.touched[to]
	return named || now.Sub(k.asked[to]) < standingFor
}

// touch asks a daemon for nothing, and does not wait.
func (s *Sender) touch(to string, header http.Header) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.context.Err() != nil {
		return
	}
	s.done.Go(func() {
		r := &http.Request{Method: http.MethodOptions, URL: &url.URL{Scheme: "https", Host: to, Opaque: "*"}, Header: header}
		if answer, err := s.lasting.Do(r.WithContext(withPurpose(s.context, forPriority))); err == nil {
			answer.Body.Close()
		}
	})
}

// touched answers those that ask for nothing, and leaves the others to h.
func (s *Server) touched(h http.Handler) http.Handler {
	keep := s.known(func(_ http.ResponseWriter, r *http.Request) {
		s.promote(r)
		to := r.Header.Get(keepHeader)
		if _, _, err := net.SplitHostPort(to); err == nil && len(to) <= control.RPCMax && s.KeepBack != nil {
			s.KeepBack(to)
		}
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodOptions && r.RequestURI == "*" {
			keep(w, r)
			return
		}
		h.ServeHTTP(w, r)
	})
}
