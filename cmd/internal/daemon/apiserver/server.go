// Package apiserver is the HTTP server of the daemon's API, which publish.Client calls. It checks each request against
// its Route, identifies the user, and limits the connections and the CPU time of each user.
//
// Read server.go and route.go first. membership.go lists the routes of the core, whose documents package api supplies
// as a Source. The parts add their own routes to a part.Registry, and use only route.go and stream.go.
package apiserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"rollcall/cmd/internal/daemon/unixsock"
)

// These limits bound the resources that one request can use.
const (
	headerMax       = 8 << 10
	headerTimeout   = 5 * time.Second
	idleTimeout     = 30 * time.Second
	responseTimeout = 30 * time.Second
)

// CommandTimeout limits the time for which a handler waits for the event loop or for other daemons.
const CommandTimeout = 30 * time.Second

// defaultGroup is the Unix group whose members may send operator commands, in addition to root.
const defaultGroup = "rollcall"

// Server serves the API. Only the Source field is required.
type Server struct {
	Source Source
	// Routes lists the routes that the parts add to those of membership.
	Routes []Route
	// Group is the Unix group whose members may send operator commands, in addition to root. If it is empty, "rollcall"
	// is used.
	Group string
	// Metrics handles /metrics. If it is nil, that path does not exist.
	Metrics http.Handler
}

// Serve serves the API on l, which should come from unixsock.Listen, until ctx is done.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	return Serve(ctx, limitAPIConns(l), s)
}

// Serve serves handler on l with the same timeouts and header limit as the API. When ctx is done, it closes l, gives
// active requests one second to finish, and returns nil. The panic of a handler goes to the standard logger.
func Serve(ctx context.Context, l net.Listener, handler http.Handler) error {
	h := &http.Server{
		Handler:           handler,
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       headerTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    headerMax,
		BaseContext:       func(net.Listener) context.Context { return ctx },
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			if c, ok := c.(*peerConn); ok {
				ctx = context.WithValue(withConn(WithPeer(ctx, c.peer), c.Conn), meterKey{}, c.meter)
			}
			return ctx
		},
	}
	stopped := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(stopped)
		wait, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		if h.Shutdown(wait) != nil {
			h.Close()
		}
	})
	err := h.Serve(unixsock.RetryingListener{Listener: l})
	if !stop() {
		select {
		case <-stopped:
		case <-time.After(2 * time.Second): // Close waits for a read, which can block on a client's descriptors.
		}
	}
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("serve HTTP at %s: %w", l.Addr(), err)
}

// PublicPaths returns the paths of the API that are safe to serve to unauthenticated clients on the network, in
// alphabetical order. A Server does not enforce this by itself, so the caller must route only these paths to it.
func (s *Server) PublicPaths() []string { return s.paths(func(r Route) bool { return r.Public }) }

// AllRoutes yields the routes of membership, and then those of the parts.
func (s *Server) AllRoutes() iter.Seq[Route] {
	return func(visit func(Route) bool) {
		for _, routes := range [][]Route{membershipRoutes, s.Routes} {
			for _, r := range routes {
				if !visit(r) {
					return
				}
			}
		}
	}
}

// paths returns the sorted paths of the routes for which match returns true.
func (s *Server) paths(match func(Route) bool) (paths []string) {
	for r := range s.AllRoutes() {
		if match(r) {
			paths = append(paths, r.Path)
		}
	}
	slices.Sort(paths)
	return paths
}

// route returns the route with the given path, and reports whether there is one.
func (s *Server) route(path string) (Route, bool) {
	for r := range s.AllRoutes() {
		if r.Path == path {
			return r, true
		}
	}
	return Route{}, false
}

// authorizeCommand returns an error with a remedy unless p may send operator commands.
func (s *Server) authorizeCommand(p unixsock.Peer) error {
	return unixsock.Authorize(p, cmp.Or(s.Group, defaultGroup))
}

// ServeHTTP implements http.Handler. A request that did not arrive through Serve has no peer credentials, so it can
// only read.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if meter := meterOf(r.Context()); meter != nil {
		if !meter.start(r.Context()) {
			WriteError(w, http.StatusServiceUnavailable, budgetSpent)
			return
		}
		defer meter.stop()
	}
	if r.URL.Path == "/metrics" && s.Metrics != nil {
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(responseTimeout))
		unixsock.Yield()
		s.Metrics.ServeHTTP(w, r)
		return
	}
	h, ok := s.route(r.URL.Path)
	if !ok {
		known := s.paths(func(r Route) bool { return r.Method == http.MethodGet })
		WriteError(w, http.StatusNotFound, "no such path %.80q; the paths for GET are %s", r.URL.Path, strings.Join(known, ", "))
		return
	}
	if r.Method != h.Method {
		w.Header().Set("Allow", h.Method)
		WriteError(w, http.StatusMethodNotAllowed, "%s does not support the method %.80s; use %s", r.URL.Path, r.Method, h.Method)
		return
	}
	if !h.HasBody {
		if _, err := io.ReadFull(r.Body, make([]byte, 1)); err != io.EOF {
			w.Header().Set("Connection", "close")
			WriteError(w, http.StatusBadRequest, "%s does not accept a request body", r.URL.Path)
			return
		}
	}
	// Remove the read deadline, because a watch can last for months. Further reads only detect that the client has
	// disconnected.
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		WriteError(w, http.StatusBadRequest, "bad query: %v", err)
		return
	}
	for name, values := range query {
		if !slices.Contains(h.Params, name) || len(values) != 1 {
			WriteError(w, http.StatusBadRequest, "%s: unknown or repeated parameter %.80q; accepted parameters: %s",
				r.URL.Path, name, cmp.Or(strings.Join(h.Params, " and "), "none"))
			return
		}
	}
	if h.DaemonsAsked != nil && !s.payForSurvey(w, r, h.DaemonsAsked(s.Source)) {
		return
	}
	if h.Method == http.MethodGet && !refreshSource(r.Context(), s.Source) {
		WriteError(w, http.StatusServiceUnavailable, budgetSpent)
		return
	}
	source := s.Source
	switch v := query.Get(askParam); v {
	case "", "0":
	case "1":
		source = source.Inquiring(r.Context())
	default:
		WriteError(w, http.StatusBadRequest, "%s: invalid ask=%.80q: give 0 or 1", r.URL.Path, v)
		return
	}
	h.Handler(w, &Request{Request: r, Query: query, source: source, server: s})
}

const budgetSpent = "the request ended while it waited for this user's share of the daemon's CPU time; try again"

// payForSurvey waits until the user may contact other daemons. If that would take long, it responds with an error and
// returns false. Users who may send commands do not wait.
func (s *Server) payForSurvey(w http.ResponseWriter, r *http.Request, daemons int) bool {
	m := meterOf(r.Context())
	if m == nil || s.authorizeCommand(PeerOf(r.Context())) == nil {
		return true
	}
	wait := m.budget.reserveSurvey(r.URL.Path, daemons)
	if wait > surveyWaitMax {
		WriteError(w, http.StatusServiceUnavailable, "%s asks many nodes, and this user has spent its share of their CPU time; "+
			"try again in %v, or run it as root", r.URL.Path, wait.Round(time.Second))
		return false
	}
	m.stop()
	time.Sleep(wait)
	if !m.start(r.Context()) {
		WriteError(w, http.StatusServiceUnavailable, budgetSpent)
		return false
	}
	return true
}

// refreshSource lets the source refresh its state. Any number of requests can wait for that together, so each must
// then wait for its user's budget again. It returns false if ctx ends during that wait.
func refreshSource(ctx context.Context, source Source) bool {
	meterOf(ctx).stop()
	source.Refresh(ctx)
	defer unixsock.Yield() // The caller builds a document next.
	return meterOf(ctx).start(ctx)
}
