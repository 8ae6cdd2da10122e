package publish

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"rollcall/view"
)

// ErrorDocument is the body of every error response.
type ErrorDocument struct {
	Error string `json:"error"`
}

// These limits bound the resources that one request can use.
const (
	headerMax       = 8 << 10
	headerTimeout   = 5 * time.Second
	idleTimeout     = 30 * time.Second
	responseTimeout = 30 * time.Second
	commandTimeout  = 30 * time.Second
)

// Server serves the API for a Source. Only the Source field is required.
type Server struct {
	Source Source
	// Group is the Unix group whose members may send operator commands, in addition to root. If it is empty, "rollcall"
	// is used.
	Group string
	// ConsoleGroup is the Unix group whose members may use VM consoles, in addition to root. If it is empty, only root
	// may.
	ConsoleGroup string
	// Metrics handles /metrics. If it is nil, that path does not exist.
	Metrics http.Handler
}

// Serve serves the API on l, which should come from Listen, until ctx is done.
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
				ctx = context.WithValue(withConn(withPeer(ctx, c.peer), c.Conn), meterKey{}, c.meter)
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
	err := h.Serve(retryingListener{l})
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

// route describes one path of the API.
type route struct {
	method string
	params []string // the accepted query parameters
	body   bool     // whether requests have a body, which serve reads
	// public allows the route to be served to unauthenticated clients on the network. Do not set it for a route that
	// changes anything, contacts every daemon, or reveals secrets such as the keys of virtual clusters.
	public  bool
	asksAll bool // whether the route contacts every daemon, or that of every VM host
	serve   func(*Server, http.ResponseWriter, *http.Request, url.Values)
}

// routes is the only list of the API's paths.
var routes = map[string]route{
	"/v1/view":        {method: http.MethodGet, public: true, params: []string{askParam}, serve: (*Server).view},
	"/v1/group":       {method: http.MethodGet, public: true, params: []string{"group", askParam}, serve: (*Server).group},
	"/v1/tree":        {method: http.MethodGet, public: true, params: []string{askParam}, serve: (*Server).tree},
	"/v1/findings":    {method: http.MethodGet, public: true, serve: (*Server).findings},
	"/v1/diff":        {method: http.MethodGet, public: true, params: []string{"from", "to"}, serve: (*Server).diff},
	"/v1/verify":      {method: http.MethodGet, asksAll: true, serve: (*Server).verify},
	"/v1/status":      {method: http.MethodGet, public: true, serve: (*Server).status},
	"/v1/node":        {method: http.MethodGet, public: true, params: []string{"name", askParam}, serve: (*Server).node},
	"/v1/stats":       {method: http.MethodGet, public: true, serve: documentHandler(func(s Source) any { return s.Stats() })},
	"/v1/version":     {method: http.MethodGet, public: true, serve: documentHandler(func(s Source) any { return s.Version() })},
	"/v1/expected":    {method: http.MethodGet, serve: (*Server).expected},
	"/v1/expect":      {method: http.MethodPost, body: true, serve: (*Server).expect},
	"/v1/watch":       {method: http.MethodGet, public: true, params: []string{"changes", askParam}, serve: (*Server).watch},
	"/v1/events":      {method: http.MethodGet, public: true, params: []string{"since", "follow"}, serve: (*Server).events},
	"/v1/leave":       {method: http.MethodPost, params: []string{"until_start"}, serve: commandHandler(Leave)},
	"/v1/join":        {method: http.MethodPost, serve: commandHandler(Join)},
	"/v1/shutdown":    {method: http.MethodPost, params: []string{"force"}, serve: commandHandler(Shutdown)},
	"/v1/reload-keys": {method: http.MethodPost, serve: commandHandler(ReloadKeys)},
	"/v1/recover":     {method: http.MethodPost, serve: commandHandler(Recover)},
	"/v1/readmit":     {method: http.MethodPost, params: []string{"node"}, serve: commandHandler(Readmit)},
	"/v1/found":       {method: http.MethodPost, params: []string{"abandon", "force"}, serve: commandHandler(Found)},

	"/v1/virtual":         {method: http.MethodGet, asksAll: true, serve: (*Server).virtual},
	"/v1/virtual-hosted":  {method: http.MethodGet, serve: (*Server).hosted},
	"/v1/virtual-console": {method: http.MethodGet, params: []string{"machine"}, serve: (*Server).console},
	"/v1/virtual-order":   {method: http.MethodPost, body: true, serve: (*Server).virtualOrder},
	"/v1/virtual-report":  {method: http.MethodPost, body: true, serve: (*Server).report},
	"/v1/virtual-storage": {method: http.MethodPost, body: true, serve: (*Server).reportStorage},
	"/v1/virtual-disks":   {method: http.MethodGet, asksAll: true, serve: (*Server).disks},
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

// ServeHTTP implements http.Handler. A request that did not arrive through Serve has no peer credentials, so it can
// only read.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if meter := meterOf(r.Context()); meter != nil {
		if !meter.start(r.Context()) {
			writeError(w, http.StatusServiceUnavailable, budgetSpent)
			return
		}
		defer meter.stop()
	}
	if r.URL.Path == "/metrics" && s.Metrics != nil {
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(responseTimeout))
		yield()
		s.Metrics.ServeHTTP(w, r)
		return
	}
	h, ok := routes[r.URL.Path]
	if !ok {
		known := pathsOf(func(r route) bool { return r.method == http.MethodGet })
		writeError(w, http.StatusNotFound, "no such path %.80q; the paths for GET are %s", r.URL.Path, strings.Join(known, ", "))
		return
	}
	if r.Method != h.method {
		w.Header().Set("Allow", h.method)
		writeError(w, http.StatusMethodNotAllowed, "%s does not support the method %.80s; use %s", r.URL.Path, r.Method, h.method)
		return
	}
	if !h.body {
		if _, err := io.ReadFull(r.Body, make([]byte, 1)); err != io.EOF {
			w.Header().Set("Connection", "close")
			writeError(w, http.StatusBadRequest, "%s does not accept a request body", r.URL.Path)
			return
		}
	}
	// Remove the read deadline, because a watch can last for months. Further reads only detect that the client has
	// disconnected.
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		writeError(w, http.StatusBadRequest, "bad query: %v", err)
		return
	}
	for name, values := range query {
		if !slices.Contains(h.params, name) || len(values) != 1 {
			writeError(w, http.StatusBadRequest, "%s: unknown or repeated parameter %.80q; accepted parameters: %s",
				r.URL.Path, name, cmp.Or(strings.Join(h.params, " and "), "none"))
			return
		}
	}
	if h.asksAll && !s.payForSurvey(w, r) {
		return
	}
	if h.method == http.MethodGet && !s.refreshSource(r.Context()) {
		writeError(w, http.StatusServiceUnavailable, budgetSpent)
		return
	}
	if server := s.forRequest(w, r, query); server != nil {
		h.serve(server, w, r, query)
	}
}

const budgetSpent = "the request ended while it waited for this user's share of the daemon's CPU time; try again"

// SurveySizer is implemented by a Source that knows how many daemons a request contacts. With any other Source, users
// are charged for every member of the view.
type SurveySizer interface {
	// SurveySize returns the number of daemons that a request to the given path, such as /v1/virtual, contacts.
	SurveySize(path string) int
}

func (s *Server) surveySize(path string) int {
	if sizer, ok := s.Source.(SurveySizer); ok {
		return sizer.SurveySize(path)
	}
	return len(s.Source.View().Members)
}

// payForSurvey waits until the user may contact other daemons. If that would take long, it responds with an error and
// returns false. Users who may send commands do not wait.
func (s *Server) payForSurvey(w http.ResponseWriter, r *http.Request) bool {
	m := meterOf(r.Context())
	if m == nil || s.authorizeCommand(peerOf(r.Context())) == nil {
		return true
	}
	wait := m.budget.reserveSurvey(r.URL.Path, s.surveySize(r.URL.Path))
	if wait > surveyWaitMax {
		writeError(w, http.StatusServiceUnavailable, "%s asks many nodes, and this user has spent its share of their CPU time; "+
			"try again in %v, or run it as root", r.URL.Path, wait.Round(time.Second))
		return false
	}
	m.stop()
	time.Sleep(wait)
	if !m.start(r.Context()) {
		writeError(w, http.StatusServiceUnavailable, budgetSpent)
		return false
	}
	return true
}

// refreshSource lets the source refresh its state. Any number of requests can wait for that together, so each must
// then wait for its user's budget again. It returns false if ctx ends during that wait.
func (s *Server) refreshSource(ctx context.Context) bool {
	l, ok := s.Source.(Looker)
	if !ok {
		return true
	}
	meterOf(ctx).stop()
	l.Look(ctx)
	defer yield() // The caller builds a document next.
	return meterOf(ctx).start(ctx)
}

func documentHandler(what func(Source) any) func(*Server, http.ResponseWriter, *http.Request, url.Values) {
	return func(s *Server, w http.ResponseWriter, _ *http.Request, _ url.Values) {
		writeJSON(w, http.StatusOK, what(s.Source))
	}
}

// commandStatus returns the status of the response to a command that has failed.
func commandStatus(err error) int {
	if errors.Is(err, ErrUnsaved) {
		return http.StatusInsufficientStorage
	}
	return http.StatusConflict
}

func commandHandler(v Verb) func(*Server, http.ResponseWriter, *http.Request, url.Values) {
	return func(s *Server, w http.ResponseWriter, r *http.Request, query url.Values) {
		peer := peerOf(r.Context())
		if err := s.authorizeCommand(peer); err != nil {
			writeError(w, http.StatusForbidden, "%s: %v", v, err)
			return
		}
		o := Order{Verb: v, By: peer, UntilStart: query.Get("until_start") == "1", Force: query.Get("force") == "1"}
		if v == Found {
			n, err := strconv.ParseUint(query.Get("abandon"), 10, 32)
			if err != nil || n == 0 {
				writeError(w, http.StatusBadRequest,
					"found: invalid abandon=%.80q: give the number of the instance to abandon, which is at least 1", query.Get("abandon"))
				return
			}
			o.Abandon = uint32(n)
		}
		if v == Readmit {
			if o.Node = query.Get("node"); o.Node == "" || len(o.Node) > view.NameMax {
				writeError(w, http.StatusBadRequest, "readmit: invalid node=%.80q: give the name of the node to readmit", o.Node)
				return
			}
		}
		ctx, cancel := context.WithTimeout(r.Context(), commandTimeout)
		defer cancel()
		if err := s.Source.Do(ctx, o); err != nil {
			writeError(w, commandStatus(err), "%s: %v", v, err)
			return
		}
		writeJSON(w, http.StatusAccepted, map[string]string{"order": string(v)})
	}
}

func (s *Server) group(w http.ResponseWriter, r *http.Request, query url.Values) {
	which := query.Get("group")
	if len(which) > view.NameMax {
		writeError(w, http.StatusBadRequest, "group: invalid group=%.80q: give a group name or number", which)
		return
	}
	d, err := s.Source.Group(r.Context(), which)
	if err != nil {
		writeError(w, http.StatusNotFound, "group: %v", err)
		return
	}
	writeJSON(w, http.StatusOK, d)
}

func (s *Server) tree(w http.ResponseWriter, r *http.Request, _ url.Values) {
	writeJSON(w, http.StatusOK, s.Source.Tree(r.Context()))
}

func (s *Server) status(w http.ResponseWriter, r *http.Request, _ url.Values) {
	writeJSON(w, http.StatusOK, s.Source.Status(r.Context()))
}

func (s *Server) diff(w http.ResponseWriter, _ *http.Request, query url.Values) {
	var epochs [2]uint64
	for i, name := range []string{"from", "to"} {
		n, err := strconv.ParseUint(query.Get(name), 10, 64)
		if err != nil || n == 0 {
			writeError(w, http.StatusBadRequest, "diff: invalid %s=%.80q: give an epoch, which is at least 1", name, query.Get(name))
			return
		}
		epochs[i] = n
	}
	d, err := s.Source.Diff(epochs[0], epochs[1])
	if err != nil {
		writeError(w, http.StatusNotFound, "diff: %v", err)
		return
	}
	writeJSON(w, http.StatusOK, d)
}

func (s *Server) verify(w http.ResponseWriter, r *http.Request, _ url.Values) {
	ctx, cancel := context.WithTimeout(r.Context(), commandTimeout)
	defer cancel()
	d, err := s.Source.Verify(ctx)
	if err != nil {
		writeError(w, http.StatusConflict, "verify: %v", err)
		return
	}
	writeJSON(w, http.StatusOK, d)
}

func (s *Server) node(w http.ResponseWriter, r *http.Request, query url.Values) {
	name := query.Get("name")
	d, ok := s.Source.Node(r.Context(), name)
	if !ok {
		writeError(w, http.StatusNotFound, "node: unknown node %.80q; `rollcall view` lists the known nodes", name)
		return
	}
	writeJSON(w, http.StatusOK, d)
}

func (s *Server) events(w http.ResponseWriter, r *http.Request, query url.Values) {
	since := uint64(0)
	if v := query.Get("since"); v != "" {
		n, err := strconv.ParseUint(v, 10, 64)
		if err != nil {
			writeError(w, http.StatusBadRequest, "events: invalid since=%.80q: give the number of the last event received", v)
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
		writeJSON(w, http.StatusOK, list)
	default:
		writeError(w, http.StatusBadRequest, "events: invalid follow=%.80q: give 0 or 1", v)
	}
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	b, err := json.Marshal(v)
	if err != nil {
		writeError(w, http.StatusInternalServerError, "encode the response: %v", err)
		return
	}
	h := w.Header()
	h.Set("Content-Type", "application/json")
	h.Set("Content-Length", strconv.Itoa(len(b)+1))
	// The error is ignored because httptest.ResponseRecorder does not support deadlines.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(responseTimeout))
	w.WriteHeader(status)
	_, _ = w.Write(append(b, '\n'))
}

func writeError(w http.ResponseWriter, status int, format string, args ...any) {
	writeJSON(w, status, ErrorDocument{Error: fmt.Sprintf(format, args...)})
}
