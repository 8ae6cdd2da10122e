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

	"github.com/klauspost/compress/gzhttp"
	"github.com/klauspost/compress/gzip"
	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/statuspage"
	"rollcall/view/publish"
)

// Limits of what those who read over HTTP may have of the daemon at once.
const (
	httpConnections = 128
	httpWatchers    = 32 // who are told of what changes
	httpAnswers     = 3  // that are made at a time
)

// listenAgain is how long an address that cannot be had is left alone.
const listenAgain = 30 * time.Second

// Serve answers at the socket, and at the address of the key http, until ctx ends.
func (s *Source) Serve(ctx context.Context, socket net.Listener) error {
	return s.serve(ctx, socket, s)
}

// serve has api speak for s.
func (s *Source) serve(ctx context.Context, socket net.Listener, api publish.Source) error {
	var others sync.WaitGroup
	defer others.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	metrics := metricsHandler(s)
	others.Go(func() { s.serveHTTP(ctx, api, metrics) })
	return (&publish.Server{Source: api, Metrics: metrics, ConsoleGroup: s.Config.Virtual.Consoles}).Serve(ctx, socket)
}

// serveHTTP lets anybody read at the configured address, until ctx ends. The node's membership does not depend on it:
// what fails is a warning, and tried again.
func (s *Source) serveHTTP(ctx context.Context, api publish.Source, metrics http.Handler) {
	if s.Config.HTTP == "" {
		return
	}
	for {
		l, err := listenAhead(ctx, s.Config.HTTP)
		if err == nil {
			s.Daemon.Unreadable("")
			err = publish.Serve(ctx, publish.Limited(l, httpConnections), httpRoutes(api, metrics))
		}
		if ctx.Err() != nil {
			return
		}
		s.Daemon.Unreadable(fmt.Sprintf("nobody can read at http = %q: %v", s.Config.HTTP, err))
		select {
		case <-time.After(listenAgain):
		case <-ctx.Done():
			return
		}
	}
}

// listenAhead listens also at an address that the host does not have yet, or never: one file serves the whole cluster.
func listenAhead(ctx context.Context, address string) (net.Listener, error) {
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

// httpRoutes is all that there is at the address of the key http. No order can be given there.
func httpRoutes(api publish.Source, metrics http.Handler) http.Handler {
	mux := http.NewServeMux()
	questions := compressed(&publish.Server{Source: api})
	for _, path := range publish.PublicPaths() {
		mux.Handle(path, questions)
	}
	mux.HandleFunc("/v1/", elsewhere)
	mux.Handle("GET /metrics", metrics)
	page := statuspage.Handler()
	mux.Handle("GET /{$}", page)
	mux.Handle("GET /{file}", page)

	answers := unhurried(httpAnswers, mux)
	watching := &publish.Server{Source: share(api)}
	lines := http.NewServeMux()
	lines.Handle("/v1/watch", compressed(watching))
	lines.Handle("/v1/events", watching) // short ones, of which the first may be long in coming
	streams := atMost(httpWatchers, lines)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && (r.URL.Path == "/v1/watch" || r.URL.Path == "/v1/events" && r.URL.Query().Get("follow") == "1") {
			streams.ServeHTTP(w, r)
		} else {
			answers.ServeHTTP(w, r)
		}
	})
}

// elsewhere answers what the API does not have here as the API does.
func elsewhere(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusNotFound)
	why := fmt.Sprintf("%.80q is not answered over the network: ask on the host, by rollcall or the daemon's socket", r.URL.Path)
	_ = json.NewEncoder(w).Encode(publish.ErrorDocument{Error: why})
}

// compressed has h answer compressed where that is long and the client takes it: a large cluster's view has megabytes,
// mostly names. It is done quickly, not well, and a stream keeps no memory for it between its lines.
func compressed(h http.Handler) http.Handler {
	wrap, err := gzhttp.NewWrapper(gzhttp.EnableZstd(false), gzhttp.CompressionLevel(gzip.StatelessCompression))
	if err != nil {
		panic(err) // the options above are valid
	}
	return wrap(h)
}

// Answers are made with the daemon's real-time priority, before every job of the node, and over HTTP anybody may ask
// for them. So that takes a share of a processor at most: after each piece of work follows a rest.

const (
	restTimes    = 19                    // as long as the work took
	restMin      = 50 * time.Millisecond // a request costs more than its answer
	restMax      = time.Second           // and the answer may have waited for another node
	answerWithin = 10 * time.Second
)

func restAfter(began time.Time) time.Duration {
	return min(max(restTimes*time.Since(began), restMin), restMax)
}

// unhurried has h make so many answers at a time, with a rest after each. Who reads slowly keeps nobody waiting.
func unhurried(atOnce int, h http.Handler) http.Handler {
	turns := make(chan struct{}, atOnce)
	paced := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case turns <- struct{}{}:
		case <-r.Context().Done():
			return
		}
		began := time.Now()
		defer func() { time.AfterFunc(restAfter(began), func() { <-turns }) }()
		h.ServeHTTP(w, r)
	})
	answer := http.TimeoutHandler(paced, answerWithin, inWords("too many ask: try again, or ask another node"))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := http.NewResponseController(w) // a recorder in a test has no deadlines to set
		_, _ = c.SetReadDeadline(time.Time{}), c.SetWriteDeadline(time.Now().Add(3*answerWithin))
		answer.ServeHTTP(&refusals{w}, r)
	})
}

// inWords is an answer that is none, as the API gives it.
func inWords(why string) string {
	b, err := json.Marshal(publish.ErrorDocument{Error: why})
	if err != nil {
		panic(err) // it is one string
	}
	return string(b)
}

// refusals names the kind of those that http.TimeoutHandler gives.
type refusals struct{ http.ResponseWriter }

func (w *refusals) WriteHeader(status int) {
	if status == http.StatusServiceUnavailable {
		w.Header().Set("Content-Type", "application/json")
	}
	w.ResponseWriter.WriteHeader(status)
}

// atMost has h answer so many requests at once, and turns others away.
func atMost(n int, h http.Handler) http.Handler {
	answering := make(chan struct{}, n)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case answering <- struct{}{}:
			defer func() { <-answering }()
			h.ServeHTTP(w, r)
		default:
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = io.WriteString(w, inWords(fmt.Sprintf("%d others watch already: try again, or ask another node", n)))
		}
	})
}

// shared makes one view for all who watch, with a rest before the next.
type shared struct {
	publish.Source

	turn  chan struct{} // has room for one
	view  publish.Document
	began time.Time // when it was made
	rest  time.Duration
}

func share(s publish.Source) *shared { return &shared{Source: s, turn: make(chan struct{}, 1)} }

// View implements publish.Source. It waits for a rest to end, and is never older than the question.
func (s *shared) View() publish.Document {
	asked := time.Now()
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	if !s.began.Before(asked) {
		return s.view
	}
	time.Sleep(s.rest - time.Since(s.began))
	s.began = time.Now()
	if l, ok := s.Source.(publish.Looker); ok {
		l.Look(context.Background())
	}
	s.view = s.Source.View()
	s.rest = time.Since(s.began) + restAfter(s.began)
	return s.view
}
