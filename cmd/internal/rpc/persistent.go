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

// These constants control persistent connections, which are opened before they are needed.
const (
	// keepAliveEvery is the time between keep-alive requests. A keep-alive also reopens a connection that was lost.
	standingTouch = 5 * time.Minute
	standingFor   = 3 * standingTouch // persistentFor is how long a connection stays open after its last use.
	// keepAliveBatch is the maximum number of keep-alives that one call of KeepConnections sends.
	standingMost = 16
)

// keepHeader holds the client's RPC address in a keep-alive request. It asks the server to open a connection in the
// opposite direction, because replies to messages are separate RPCs. A server that does not know the header ignores it.
const keepHeader = "Rollcall-Keep"

// persistentPeers tracks the peers that this daemon must reach quickly during a failover. An RPC on an open connection
// takes a tenth of the CPU time of one that needs a handshake.
type standing struct {
	mu sync.Mutex
	// wanted maps each address passed to KeepConnections to the time of its last keep-alive, which is zero before the
	// first.
	touched map[string]time.Time
	// requested maps each peer that requested a connection to the time of its last request.
	asked map[string]time.Time
}

// KeepConnections replaces the set of peers to which this daemon keeps persistent connections, and asks each of them to
// connect back to the address self. Connections that peers have requested are kept too. It must be called periodically,
// and returns immediately.
func (s *Sender) Keep(self string, addresses []string) {
	for _, to := range s.standing.due(addresses, time.Now()) {
		s.touch(to, http.Header{keepHeader: {self}})
	}
}

// ConnectBack opens or refreshes a persistent connection to a peer that has requested one. It returns immediately.
func (s *Sender) KeepBack(to string) {
	if s.standing.ask(to, time.Now()) {
		s.touch(to, http.Header{})
	}
}

// due replaces the set of wanted peers, and returns the peers that need a keep-alive now.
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

// request records that a peer has requested a connection. It returns false if too many peers have.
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

// sendKeepAlive sends an "OPTIONS *" request in the background.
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

// withKeepAlive handles keep-alive requests and passes all other requests to h.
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
