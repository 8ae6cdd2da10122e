package api

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/daemon/apiserver"
	"rollcall/cmd/internal/daemon/statuspage"
	"rollcall/view/publish"
)

// These constants limit the concurrent use of the HTTP listener.
const (
	httpConnections = 128
	httpWatchers    = 32 // streaming requests
	httpRequests    = 3  // other requests that are processed at the same time
)

// listenRetryDelay is the time between attempts to listen on the HTTP address.
const listenRetryDelay = 30 * time.Second

// Serve handles requests on the Unix socket and on the configured HTTP address until ctx ends.
func (s *Source) Serve(ctx context.Context, socket net.Listener) error {
	return s.serve(ctx, socket, s)
}

// serve is Serve with a separate apiserver.Source, which lets Waiting override some methods of s.
func (s *Source) serve(ctx context.Context, socket net.Listener, api apiserver.Source) error {
	var others sync.WaitGroup
	defer others.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	metrics := metricsHandler(s)
	others.Go(func() { s.serveHTTP(ctx, api, metrics) })
	return (&apiserver.Server{Source: api, Routes: s.API, Metrics: metrics}).Serve(ctx, socket)
}

// serveHTTP serves read-only requests on the configured address, without authentication, until ctx ends. Membership
// does not depend on it, so a failure only causes a warning and a retry.
func (s *Source) serveHTTP(ctx context.Context, api apiserver.Source, metrics http.Handler) {
	if s.Config.HTTP == "" {
		return
	}
	for {
		l, err := listenFreeBind(ctx, s.Config.HTTP)
		if err == nil {
			s.Daemon.SetHTTPWarning("")
			err = apiserver.Serve(ctx, apiserver.Limited(l, httpConnections), httpRoutes(api, s.API, metrics))
		}
		if ctx.Err() != nil {
			return
		}
		s.Daemon.SetHTTPWarning(fmt.Sprintf("failed to serve HTTP at http = %q: %v", s.Config.HTTP, err))
		select {
		case <-time.After(listenRetryDelay):
		case <-ctx.Done():
			return
		}
	}
}

// listenFreeBind listens with IP_FREEBIND, so the host does not need to have the address. It may get the address later,
// or never, because all nodes share one configuration file.
func listenFreeBind(ctx context.Context, address string) (net.Listener, error) {
	c := net.ListenConfig{Control: func(_, _ string, socket syscall.RawConn) error {
		var failed error
		err := socket.Control(func(fd uintptr) { failed = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_FREEBIND, 1) })
		if err != nil {
			return err
		}
		return failed
	}}
	return c.Listen(ctx, "tcp", address)
}

// httpRoutes returns the handler for the HTTP address. It accepts no commands.
func httpRoutes(api apiserver.Source, ofParts []apiserver.Route, metrics http.Handler) http.Handler {
	mux := http.NewServeMux()
	server := &apiserver.Server{Source: api, Routes: ofParts}
	questions := compressed(server)
	for _, path := range server.PublicPaths() {
		mux.Handle(path, questions)
	}
	mux.HandleFunc("/v1/", notOverHTTP)
	mux.Handle("GET /metrics", metrics)
	page := statuspage.Handler()
	mux.Handle("GET /{$}", page)
	mux.Handle("GET /{file}", page)

	answers := throttled(httpRequests, mux)
	watching := &apiserver.Server{Source: newSharedSource(api)}
	lines := http.NewServeMux()
	lines.Handle("/v1/watch", compressed(watching))
	// Not compressed, because events are short and the first may take a long time.
	lines.Handle("/v1/events", watching)
	streams := limitConcurrency(httpWatchers, lines)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && (r.URL.Path == "/v1/watch" || r.URL.Path == "/v1/events" && r.URL.Query().Get("follow") == "1") {
			streams.ServeHTTP(w, r)
		} else {
			answers.ServeHTTP(w, r)
		}
	})
}

// notOverHTTP responds with status 404 and an error in the API's format.
func notOverHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusNotFound)
	why := fmt.Sprintf("%.80q is not available over the network; use rollcall or the daemon's Unix socket on the host", r.URL.Path)
	_ = json.NewEncoder(w).Encode(publish.ErrorDocument{Error: why})
}

// The daemon builds responses at real-time priority, ahead of every job on the node, and any host may send HTTP
// requests. Requests are therefore throttled: each one is followed by a pause, which limits the daemon's CPU use.

const (
	pauseFactor    = 19                    // the pause as a multiple of the time that the request took
	pauseMin       = 50 * time.Millisecond // a minimum, because a request costs more than its handler
	pauseMax       = time.Second           // a maximum, because the handler may have waited for another node
	requestTimeout = 10 * time.Second
)

func pauseAfter(began time.Time) time.Duration {
	return min(max(pauseFactor*time.Since(began), pauseMin), pauseMax)
}

// throttled runs h for at most atOnce requests at a time, with a pause after each. Responses are buffered, so a slow
// client does not delay the others.
func throttled(atOnce int, h http.Handler) http.Handler {
	turns := make(chan struct{}, atOnce)
	paced := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case turns <- struct{}{}:
		case <-r.Context().Done():
			return
		}
		began := time.Now()
		defer func() { time.AfterFunc(pauseAfter(began), func() { <-turns }) }()
		h.ServeHTTP(w, r)
	})
	answer := http.TimeoutHandler(paced, requestTimeout, errorBody("too many requests; try again, or use another node"))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := http.NewResponseController(w) // Errors are ignored, because a test's recorder has no deadlines.
		_, _ = c.SetReadDeadline(time.Time{}), c.SetWriteDeadline(time.Now().Add(3*requestTimeout))
		answer.ServeHTTP(&jsonErrorWriter{w}, r)
	})
}

// errorBody returns an error response in the API's JSON format.
func errorBody(why string) string {
	b, err := json.Marshal(publish.ErrorDocument{Error: why})
	if err != nil {
		panic(err) // Encoding a string cannot fail.
	}
	return string(b)
}

// jsonErrorWriter sets the content type of the error that http.TimeoutHandler writes.
type jsonErrorWriter struct{ http.ResponseWriter }

func (w *jsonErrorWriter) WriteHeader(status int) {
	if status == http.StatusServiceUnavailable {
		w.Header().Set("Content-Type", "application/json")
	}
	w.ResponseWriter.WriteHeader(status)
}

// limitConcurrency runs h for at most n requests at a time, and rejects the others.
func limitConcurrency(n int, h http.Handler) http.Handler {
	answering := make(chan struct{}, n)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case answering <- struct{}{}:
			defer func() { <-answering }()
			h.ServeHTTP(w, r)
		default:
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = io.WriteString(w, errorBody(fmt.Sprintf("the limit of %d watchers is reached; try again, or use another node", n)))
		}
	})
}

// sharedSource builds one view document for all concurrent watchers, and pauses before it builds the next.
type sharedSource struct {
	apiserver.Source

	lock  chan struct{} // a mutex that guards the following fields
	view  publish.Document
	began time.Time // when building view began
	pause time.Duration
}

func newSharedSource(s apiserver.Source) *sharedSource {
	return &sharedSource{Source: s, lock: make(chan struct{}, 1)}
}

// Refresh implements apiserver.Source. It does nothing, because View refreshes the state once for all watchers.
func (*sharedSource) Refresh(context.Context) {}

// Inquiring implements apiserver.Source. The inquiry builds on the shared document.
func (s *sharedSource) Inquiring(ctx context.Context) apiserver.Source {
	if daemon, ok := s.Source.(*Source); ok { // A daemon that is waiting to start knows no groups.
		return &inquiry{Source: s, daemon: daemon, request: ctx}
	}
	return s
}

// View implements apiserver.Source. It waits for the pause to end, and never returns a document that is older than the
// call.
func (s *sharedSource) View() publish.Document {
	calledAt := time.Now()
	s.lock <- struct{}{}
	defer func() { <-s.lock }()
	if !s.began.Before(calledAt) {
		return s.view
	}
	time.Sleep(s.pause - time.Since(s.began))
	s.began = time.Now()
	s.Source.Refresh(context.Background())
	s.view = s.Source.View()
	s.pause = time.Since(s.began) + pauseAfter(s.began)
	return s.view
}
