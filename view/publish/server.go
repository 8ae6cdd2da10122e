package publish

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"rollcall/view"
)

// ErrorDocument is the body of every answer that is not a success.
type ErrorDocument struct {
	Error string `json:"error"`
}

// Limits of what one request may cost the daemon.
const (
	headerMax     = 8 << 10
	headerTimeout = 5 * time.Second
	idleTimeout   = 30 * time.Second
	answerTimeout = 30 * time.Second
	orderTimeout  = 30 * time.Second
)

// Server answers the API for a Source. The zero value with a Source is ready.
type Server struct {
	Source Source
	// Group names those who may give orders beside root; empty means "rollcall".
	Group string
	// ConsoleGroup names those who may use the consoles of virtual machines beside root; empty: nobody.
	ConsoleGroup string
	// Metrics answers GET /metrics; nil: nobody does.
	Metrics http.Handler
}

// Serve answers on l, which Listen returned, until ctx ends.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	return Serve(ctx, newLimited(l), s)
}

// Serve has handler answer on l until ctx ends; then it lets running requests finish for a second, closes l and returns
// nil. What a request may cost is bounded as for the API.
func Serve(ctx context.Context, l net.Listener, handler http.Handler) error {
	h := &http.Server{
		Handler:           handler,
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       headerTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    headerMax,
		BaseContext:       func(net.Listener) context.Context { return ctx },
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			if c, ok := c.(*conn); ok {
				ctx = withConn(withPeer(ctx, c.peer), c.Conn)
			}
			return ctx
		},
		ErrorLog: log.New(io.Discard, "", 0), // a client that went away is no news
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
	err := h.Serve(l)
	if !stop() {
		<-stopped
	}
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("serve HTTP at %s: %w", l.Addr(), err)
}

// route is one path of the API.
type route struct {
	method string
	params []string // query parameters known
	body   bool     // it has one, which serve reads
	// public allows the route to be served to unauthenticated clients on the network. Do not set it for a route that
	// changes anything, contacts every daemon, or reveals secrets such as the keys of virtual clusters.
	public bool
	serve  func(*Server, http.ResponseWriter, *http.Request, url.Values)
}

// routes is the only list of the API's paths.
var routes = map[string]route{
	"/v1/view":        {method: http.MethodGet, public: true, serve: (*Server).view},
	"/v1/group":       {method: http.MethodGet, public: true, params: []string{"group"}, serve: (*Server).group},
	"/v1/tree":        {method: http.MethodGet, public: true, serve: (*Server).tree},
	"/v1/diff":        {method: http.MethodGet, public: true, params: []string{"from", "to"}, serve: (*Server).diff},
	"/v1/verify":      {method: http.MethodGet, serve: (*Server).verify},
	"/v1/status":      {method: http.MethodGet, public: true, serve: (*Server).status},
	"/v1/node":        {method: http.MethodGet, public: true, params: []string{"name"}, serve: (*Server).node},
	"/v1/stats":       {method: http.MethodGet, public: true, serve: answer(func(s Source) any { return s.Stats() })},
	"/v1/version":     {method: http.MethodGet, public: true, serve: answer(func(s Source) any { return s.Version() })},
	"/v1/expected":    {method: http.MethodGet, serve: (*Server).expected},
	"/v1/expect":      {method: http.MethodPost, body: true, serve: (*Server).expect},
	"/v1/watch":       {method: http.MethodGet, public: true, params: []string{"changes"}, serve: (*Server).watch},
	"/v1/events":      {method: http.MethodGet, public: true, params: []string{"since", "follow"}, serve: (*Server).events},
	"/v1/leave":       {method: http.MethodPost, params: []string{"until_start"}, serve: order(Leave)},
	"/v1/join":        {method: http.MethodPost, serve: order(Join)},
	"/v1/shutdown":    {method: http.MethodPost, serve: order(Shutdown)},
	"/v1/reload-keys": {method: http.MethodPost, serve: order(ReloadKeys)},
	"/v1/recover":     {method: http.MethodPost, serve: order(Recover)},
	"/v1/readmit":     {method: http.MethodPost, params: []string{"node"}, serve: order(Readmit)},
	"/v1/found":       {method: http.MethodPost, params: []string{"abandon", "force"}, serve: order(Found)},

	"/v1/virtual":         {method: http.MethodGet, serve: (*Server).virtual},
	"/v1/virtual-hosted":  {method: http.MethodGet, serve: (*Server).hosted},
	"/v1/virtual-console": {method: http.MethodGet, params: []string{"machine"}, serve: (*Server).console},
	"/v1/virtual-order":   {method: http.MethodPost, body: true, serve: (*Server).virtualOrder},
	"/v1/virtual-report":  {method: http.MethodPost, body: true, serve: (*Server).report},
	"/v1/virtual-disks":   {method: http.MethodGet, serve: (*Server).disks},
	"/v1/virtual-disk":    {method: http.MethodPost, body: true, serve: (*Server).diskRequest},
}

// PublicPaths returns the paths of the API that are safe to serve to unauthenticated clients on the network, in
// alphabetical order. A Server does not enforce this by itself, so the caller must route only these paths to it.
func PublicPaths() []string { return pathsOf(func(r route) bool { return r.public }) }

// pathsOf returns the sorted paths of the routes for which match returns true.
func pathsOf(match func(route) bool) (paths []string) {
	for path, r := range routes {
		if match(r) {
			paths = append(paths, path)
		}
	}
	slices.Sort(paths)
	return paths
}

// ServeHTTP answers one request. Those that did not come through Serve have no peer and may
// only read.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/metrics" && s.Metrics != nil {
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(answerTimeout))
		s.Metrics.ServeHTTP(w, r)
		return
	}
	h, ok := routes[r.URL.Path]
	if !ok {
		known := pathsOf(func(r route) bool { return r.method == http.MethodGet })
		refuse(w, http.StatusNotFound, "no such path %.80q; the paths for GET are %s", r.URL.Path, strings.Join(known, ", "))
		return
	}
	if r.Method != h.method {
		w.Header().Set("Allow", h.method)
		refuse(w, http.StatusMethodNotAllowed, "%s does not take %.80s: use %s", r.URL.Path, r.Method, h.method)
		return
	}
	if !h.body {
		if _, err := io.ReadFull(r.Body, make([]byte, 1)); err != io.EOF {
			w.Header().Set("Connection", "close")
			refuse(w, http.StatusBadRequest, "%s takes no body", r.URL.Path)
			return
		}
	}
	// From here on a read only notices that the client went away; a watch may last for months.
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		refuse(w, http.StatusBadRequest, "bad query: %v", err)
		return
	}
	for name, values := range query {
		if !slices.Contains(h.params, name) || len(values) != 1 {
			refuse(w, http.StatusBadRequest, "%s does not take the parameter %.80q, or only once; it takes %s",
				r.URL.Path, name, cmp.Or(strings.Join(h.params, " and "), "none"))
			return
		}
	}
	if h.method == http.MethodGet {
		s.look(r.Context())
	}
	h.serve(s, w, r, query)
}

func (s *Server) look(ctx context.Context) {
	if l, ok := s.Source.(Looker); ok {
		l.Look(ctx)
	}
}

func answer(what func(Source) any) func(*Server, http.ResponseWriter, *http.Request, url.Values) {
	return func(s *Server, w http.ResponseWriter, _ *http.Request, _ url.Values) {
		write(w, http.StatusOK, what(s.Source))
	}
}

func order(v Verb) func(*Server, http.ResponseWriter, *http.Request, url.Values) {
	return func(s *Server, w http.ResponseWriter, r *http.Request, query url.Values) {
		peer := peerOf(r.Context())
		if err := s.entitled(peer); err != nil {
			refuse(w, http.StatusForbidden, "%s: %v", v, err)
			return
		}
		o := Order{Verb: v, By: peer, UntilStart: query.Get("until_start") == "1"}
		if v == Found {
			n, err := strconv.ParseUint(query.Get("abandon"), 10, 32)
			if err != nil || n == 0 {
				refuse(w, http.StatusBadRequest,
					"found: abandon=%.80q: name the number of the instance that is dead, from 1", query.Get("abandon"))
				return
			}
			o.Abandon, o.Force = uint32(n), query.Get("force") == "1"
		}
		if v == Readmit {
			if o.Node = query.Get("node"); o.Node == "" || len(o.Node) > view.NameMax {
				refuse(w, http.StatusBadRequest, "readmit: node=%.80q: name the node that may come back", o.Node)
				return
			}
		}
		ctx, cancel := context.WithTimeout(r.Context(), orderTimeout)
		defer cancel()
		if err := s.Source.Do(ctx, o); err != nil {
			refuse(w, http.StatusConflict, "%s: %v", v, err)
			return
		}
		write(w, http.StatusAccepted, map[string]string{"order": string(v)})
	}
}

func (s *Server) group(w http.ResponseWriter, r *http.Request, query url.Values) {
	which := query.Get("group")
	if len(which) > view.NameMax {
		refuse(w, http.StatusBadRequest, "group: group=%.80q: give a name or number", which)
		return
	}
	d, err := s.Source.Group(r.Context(), which)
	if err != nil {
		refuse(w, http.StatusNotFound, "group: %v", err)
		return
	}
	write(w, http.StatusOK, d)
}

func (s *Server) tree(w http.ResponseWriter, r *http.Request, _ url.Values) {
	write(w, http.StatusOK, s.Source.Tree(r.Context()))
}

func (s *Server) status(w http.ResponseWriter, r *http.Request, _ url.Values) {
	write(w, http.StatusOK, s.Source.Status(r.Context()))
}

func (s *Server) diff(w http.ResponseWriter, _ *http.Request, query url.Values) {
	var epochs [2]uint64
	for i, name := range []string{"from", "to"} {
		n, err := strconv.ParseUint(query.Get(name), 10, 64)
		if err != nil || n == 0 {
			refuse(w, http.StatusBadRequest, "diff: %s=%.80q: give an epoch, from 1", name, query.Get(name))
			return
		}
		epochs[i] = n
	}
	d, err := s.Source.Diff(epochs[0], epochs[1])
	if err != nil {
		refuse(w, http.StatusNotFound, "diff: %v", err)
		return
	}
	write(w, http.StatusOK, d)
}

func (s *Server) verify(w http.ResponseWriter, r *http.Request, _ url.Values) {
	ctx, cancel := context.WithTimeout(r.Context(), orderTimeout)
	defer cancel()
	d, err := s.Source.Verify(ctx)
	if err != nil {
		refuse(w, http.StatusConflict, "verify: %v", err)
		return
	}
	write(w, http.StatusOK, d)
}

func (s *Server) node(w http.ResponseWriter, r *http.Request, query url.Values) {
	name := query.Get("name")
	d, ok := s.Source.Node(r.Context(), name)
	if !ok {
		refuse(w, http.StatusNotFound, "node: nobody here knows of %.80q: rollcall view has the names", name)
		return
	}
	write(w, http.StatusOK, d)
}

func (s *Server) events(w http.ResponseWriter, r *http.Request, query url.Values) {
	since := uint64(0)
	if v := query.Get("since"); v != "" {
		n, err := strconv.ParseUint(v, 10, 64)
		if err != nil {
			refuse(w, http.StatusBadRequest, "events: since=%.80q: give the number of the last event seen", v)
			return
		}
		since = n
	}
	switch v := query.Get("follow"); v {
	case "1":
		s.follow(w, r, since)
	case "", "0":
		if e, ok := s.Source.(Explainer); ok {
			e.Explain(r.Context(), since)
		}
		list := s.Source.Events(since)
		if list == nil {
			list = []EventDocument{}
		}
		write(w, http.StatusOK, list)
	default:
		refuse(w, http.StatusBadRequest, "events: follow=%.80q: give 0 or 1", v)
	}
}

func write(w http.ResponseWriter, status int, v any) {
	b, err := json.Marshal(v)
	if err != nil {
		refuse(w, http.StatusInternalServerError, "encode the answer: %v", err)
		return
	}
	h := w.Header()
	h.Set("Content-Type", "application/json")
	h.Set("Content-Length", strconv.Itoa(len(b)+1))
	// A recorder in a test has no deadlines to set.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(answerTimeout))
	w.WriteHeader(status)
	_, _ = w.Write(append(b, '\n'))
}

func refuse(w http.ResponseWriter, status int, format string, args ...any) {
	write(w, status, ErrorDocument{Error: fmt.Sprintf(format, args...)})
}
