package rpc

import (
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"rollcall/control/rules"
)

// These constants control persistent connections, which are opened before they are needed.
const (
	// keepAliveEvery is the time between keep-alive requests. A keep-alive also reopens a connection that was lost.
	keepAliveEvery = 5 * time.Minute
	persistentFor  = 3 * keepAliveEvery // persistentFor is how long a connection stays open after its last use.
	// keepAliveBatch is the maximum number of keep-alives that one call of KeepConnections sends.
	keepAliveBatch = 16
	// keepAlivePause is the first pause of a keep-alive that waits for another request. Each further pause doubles.
	keepAlivePause = 20 * time.Millisecond
	// persistentMax is the maximum number of idle persistent connections. The root needs the most: to its own group, to
	// the level above it, and to the successor in every group.
	persistentMax = 3 * rules.Slots
)

// keepHeader holds the client's RPC address in a keep-alive request. It asks the server to open a connection in the
// opposite direction, because replies to messages are separate RPCs. A server that does not know the header ignores it.
const keepHeader = "Rollcall-Keep"

// persistentPeers tracks the peers that this daemon must reach quickly during a failover. An RPC on an open connection
// takes a tenth of the CPU time of one that needs a handshake.
type persistentPeers struct {
	mu sync.Mutex
	// wanted maps each address passed to KeepConnections to the time of its last keep-alive, which is zero before the
	// first.
	wanted map[string]time.Time
	// requested maps each peer that requested a connection to the time of its last request.
	requested map[string]time.Time
}

// KeepConnections replaces the set of peers to which this daemon keeps persistent connections, and asks each of them to
// connect back to the address self. Connections that peers have requested are kept too. It must be called periodically,
// and returns immediately. It also releases expired connections and payloads, so that an idle sender needs no timer.
func (s *Sender) KeepConnections(self string, addresses []string) {
	now := time.Now()
	s.outbound.expire(now)
	s.payloads.expire(now)
	for _, to := range s.persistent.due(addresses, now) {
		s.sendKeepAlive(to, http.Header{keepHeader: {self}})
	}
}

// ConnectBack opens or refreshes a persistent connection to a peer that has requested one. It returns immediately.
func (s *Sender) ConnectBack(to string) {
	if s.persistent.request(to, time.Now()) {
		s.sendKeepAlive(to, http.Header{})
	}
}

// due replaces the set of wanted peers, and returns the peers that need a keep-alive now. If more peers need one
// than fit into a batch, it chooses those that have waited longest.
func (p *persistentPeers) due(addresses []string, now time.Time) (due []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before := p.wanted
	p.wanted = make(map[string]time.Time, len(addresses))
	for _, to := range addresses {
		if p.wanted[to] = before[to]; now.Sub(before[to]) >= keepAliveEvery {
			due = append(due, to)
		}
	}
	slices.SortStableFunc(due, func(a, b string) int { return before[a].Compare(before[b]) })
	due = due[:min(len(due), keepAliveBatch)]
	for _, to := range due {
		p.wanted[to] = now
	}
	return due
}

// request records that a peer has requested a connection. It returns false if too many peers have.
func (p *persistentPeers) request(to string, now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.requested, func(other string, at time.Time) bool { return other == to || now.Sub(at) >= persistentFor })
	if len(p.requested) >= idleMax {
		return false
	}
	if p.requested == nil {
		p.requested = map[string]time.Time{}
	}
	p.requested[to] = now
	return true
}

func (p *persistentPeers) has(to string, now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, named := p.wanted[to]
	return named || now.Sub(p.requested[to]) < persistentFor
}

// sendKeepAlive sends an "OPTIONS *" request in the background.
func (s *Sender) sendKeepAlive(to string, header http.Header) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.context.Err() != nil {
		return
	}
	s.done.Go(func() {
		s.awaitIdle(to)
		r := &http.Request{Method: http.MethodOptions, URL: &url.URL{Scheme: "https", Host: to, Opaque: "*"}, Header: header}
		_, _ = s.do(request{Request: r.WithContext(s.context), why: forPriority, responseMax: errorTextMax, repeatable: true})
	})
}

// awaitIdle waits until no request to a peer is in progress, or for about sendTimeout. A keep-alive is not urgent, and
// would otherwise open a second connection just when the daemons are busiest.
func (s *Sender) awaitIdle(to string) {
	for pause := keepAlivePause; pause < sendTimeout && s.outbound.isBusy(to); pause *= 2 {
		select {
		case <-time.After(pause):
		case <-s.context.Done():
			return
		}
	}
}

// withKeepAlive handles keep-alive requests and passes all other requests to h.
func (s *Server) withKeepAlive(h http.Handler) http.Handler {
	keep := s.authenticated(func(_ http.ResponseWriter, r *http.Request) {
		s.promote(r)
		to := r.Header.Get(keepHeader)
		if _, _, err := net.SplitHostPort(to); err == nil && len(to) <= rules.RPCMax && s.ConnectBack != nil {
			s.ConnectBack(to)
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
