package apiserver

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/daemon/unixsock"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

func TestClientDecodesServerResponses(t *testing.T) {
	f, c, _ := startServer(t)
	ctx := t.Context()
	d, err := c.View(ctx)
	must.Do(t, err)
	if diff := cmp.Diff(sample(1), *d); diff != "" {
		t.Error(diff)
	}
	if g, err := c.Group(ctx, "a b&c"); err != nil || g.Name != "a b&c" {
		t.Error(g, err)
	}
	var refused *publish.APIError
	if _, err := c.Group(ctx, "nowhere"); !errors.As(err, &refused) || refused.Status != http.StatusNotFound {
		t.Error(err)
	}
	if tree, err := c.Tree(ctx); err != nil || tree.State != publish.Degraded || tree.Here != 2 ||
		tree.Nodes != 3 || tree.Groups[0].Down[0].Name != "cn003" || tree.Groups[0].Leader != "cn001" {
		t.Error(tree, err)
	}
	if d, err := c.Diff(ctx, 3, 5); err != nil || d.From != 3 || d.To != 5 {
		t.Error(d, err)
	}
	if _, err := c.Diff(ctx, 6, 7); !errors.As(err, &refused) || refused.Status != http.StatusNotFound {
		t.Error(err)
	}
	if _, err := c.Diff(ctx, 0, 7); !errors.As(err, &refused) || refused.Status != http.StatusBadRequest {
		t.Error(err)
	}
	if d, err := c.Verify(ctx); err != nil || !d.Agree {
		t.Error(d, err)
	}
	if s, err := c.Status(ctx); err != nil || s.Node != "cn001" {
		t.Error(s, err)
	}
	if s, err := c.Stats(ctx); err != nil || s.Frames["beat_taken"] != 7 {
		t.Error(s, err)
	}
	if v, err := c.Version(ctx); err != nil || v.Wire != [2]int{1, 1} {
		t.Error(v, err)
	}
	if l, err := c.Events(ctx, 0); err != nil || len(l) != 0 {
		t.Error(l, err)
	}
	f.install(2)
	f.install(3)
	if l, err := c.Events(ctx, 2); err != nil || len(l) != 1 || l[0].Number != 3 {
		t.Error(l, err)
	}
}

func TestViewDocumentJSONIsStable(t *testing.T) {
	_, _, path := startServer(t)
	got := rawRequest(t, path, "GET /v1/view HTTP/1.0\r\n\r\n")
	want := `{"schema":1,"cluster":"tofu","instance":1,"epoch":1,"hash":"` + sample(1).Hash + `","leader":"cn001",` +
		`"valid":true,"lease_ms":350,"at":"1970-01-01T00:00:01.000000005Z","mono_ns":99,"members":[` +
		`{"name":"cn001","group":0,"slot":0,"state":"alive","incarnation":"0000000000000001"},` +
		`{"name":"cn002","group":0,"slot":1,"state":"alive","incarnation":"0000000000000002"},` +
		`{"name":"cn003","group":0,"slot":2,"state":"gone"}],` +
		`"counts":{"absent":0,"alive":2,"frozen":0,"gone":1,"joining":0,"left":0,"planned":0,"probation":0,"quarantined":0,"stale":0,"suspect":0,"unknown":0}}` +
		"\n"
	_, body, _ := strings.Cut(got, "\r\n\r\n")
	if diff := cmp.Diff(want, body); diff != "" {
		t.Error(diff)
	}
}

// rawRequest sends request verbatim and returns the complete response.
func rawRequest(t *testing.T, path, request string) string {
	t.Helper()
	c, err := net.Dial("unix", path)
	must.Do(t, err)
	defer c.Close()
	if _, err := io.WriteString(c, request); err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(c)
	// The server resets the connection if the request is too long.
	if err != nil && !errors.Is(err, syscall.ECONNRESET) {
		t.Fatal(err)
	}
	return string(b)
}

func TestWatchYieldsCurrentViewAndChanges(t *testing.T) {
	f, c, _ := startServer(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	epoch := uint64(0)
	var last error
	for d, err := range c.Watch(ctx) {
		if err != nil {
			last = err
			break
		}
		if d.Epoch <= epoch {
			t.Fatalf("epoch %d after %d", d.Epoch, epoch)
		}
		epoch = d.Epoch
		if epoch == 5 {
			cancel()
			continue
		}
		f.Raise() // A signal without a change must not produce a line.
		f.install(epoch + 1)
	}
	if epoch != 5 || !errors.Is(last, context.Canceled) {
		t.Errorf("epoch %d, error %v", epoch, last)
	}
}

// TestSlowWatcherSkipsToTheNewest checks that old views do not queue up in the socket of a slow reader. Queued views
// would wrongly claim to be valid.
func TestSlowWatcherSkipsToTheNewest(t *testing.T) {
	f, c, path := startServer(t)
	for _, question := range []string{"/v1/watch", "/v1/watch?changes=1"} {
		slow, err := net.Dial("unix", path)
		must.Do(t, err)
		defer slow.Close()
		if _, err := io.WriteString(slow, "GET "+question+" HTTP/1.0\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		lines := bufio.NewScanner(slow)
		next := func() string {
			for lines.Scan() {
				if strings.HasPrefix(lines.Text(), "{") {
					return lines.Text()
				}
			}
			t.Fatal("the stream ended: ", lines.Err())
			return ""
		}
		next()
		newest := f.View().Epoch
		for range 2000 {
			newest++
			f.install(newest)
		}
		if _, err := c.Version(t.Context()); err != nil {
			t.Fatal("a slow reader blocks the server:", err)
		}
		seen := 0
		for want := fmt.Sprintf(`"epoch":%d,`, newest); !strings.Contains(next(), want); {
			if seen++; seen > 2 {
				t.Fatalf("%s: more than two old views", question)
			}
		}
	}
}

func TestFollowYieldsEachEventOnce(t *testing.T) {
	f, c, _ := startServer(t)
	f.install(2)
	f.install(3)
	want := uint64(3)
	for e, err := range c.Follow(t.Context(), 2) {
		must.Do(t, err)
		if e.Number != want {
			t.Fatalf("event %d, want %d", e.Number, want)
		}
		if want == 10 {
			return
		}
		want++
		f.install(want)
	}
	t.Error("the stream ended")
}

func TestCommandsReachSourceWithPeer(t *testing.T) {
	must.NeedRoot(t, "operator commands require root")
	f, c, _ := startServer(t)
	for _, o := range []publish.Order{
		{Verb: publish.Leave}, {Verb: publish.Join}, {Verb: publish.Shutdown}, {Verb: publish.Shutdown, Force: true},
		{Verb: publish.Found, Abandon: 3}, {Verb: publish.Readmit, Node: "cn007"},
	} {
		if err := c.Do(t.Context(), o); err != nil {
			t.Error(o, err)
		}
		got := f.commands[len(f.commands)-1]
		if f.by.PID != os.Getpid() || f.by.UID != 0 {
			t.Errorf("%v has the wrong peer %+v", o, f.by)
		}
		if diff := cmp.Diff(o, got); diff != "" {
			t.Error(diff)
		}
	}
	taken := len(f.commands)
	if err := c.Do(t.Context(), publish.Order{Verb: publish.Found}); !isAPI(err, http.StatusBadRequest) {
		t.Error("found without a number:", err)
	}
	if err := c.Do(t.Context(), publish.Order{Verb: "explode"}); !isAPI(err, http.StatusNotFound) {
		t.Error("unknown verb:", err)
	}
	if len(f.commands) != taken {
		t.Error("an invalid command reached the source")
	}
	f.fail = errors.New("transfer leadership first")
	err := c.Do(t.Context(), publish.Order{Verb: publish.Leave})
	if !isAPI(err, http.StatusConflict) || !strings.Contains(err.Error(), "transfer leadership first") {
		t.Error(err)
	}
}

func isAPI(err error, status int) bool {
	var e *publish.APIError
	return errors.As(err, &e) && e.Status == status
}

func TestBadRequestsGetErrorMessages(t *testing.T) {
	f, _, path := startServer(t)
	order := "400"
	if os.Geteuid() != 0 { // The server checks permissions before it validates a command.
		order = "403"
	}
	for request, status := range map[string]string{
		"GET /v1/nothing HTTP/1.0\r\n\r\n":                                       "404",
		"POST /v1/view HTTP/1.0\r\n\r\n":                                         "405",
		"GET /v1/leave HTTP/1.0\r\n\r\n":                                         "405",
		"GET /v1/events?since=x HTTP/1.0\r\n\r\n":                                "400",
		"GET /v1/events?since=-1 HTTP/1.0\r\n\r\n":                               "400",
		"GET /v1/events?follow=2 HTTP/1.0\r\n\r\n":                               "400",
		"GET /v1/events?sinse=1 HTTP/1.0\r\n\r\n":                                "400",
		"GET /v1/view?%zz HTTP/1.0\r\n\r\n":                                      "400",
		"POST /v1/found?abandon=0 HTTP/1.0\r\n\r\n":                              order,
		"POST /v1/found?abandon=4294967296 HTTP/1.0\r\n\r\n":                     order,
		"POST /v1/found?abandon=1&abandon=2 HTTP/1.0\r\n\r\n":                    "400",
		"POST /v1/leave HTTP/1.0\r\nContent-Length: 2\r\n\r\n{}":                 "400",
		"GET /v1/view HTTP/1.0\r\nX: " + strings.Repeat("a", 20000) + "\r\n\r\n": "431",
	} {
		got := rawRequest(t, path, request)
		if !strings.Contains(got[:min(len(got), 16)], " "+status+" ") {
			t.Errorf("%.60q: %.80q, want %s", request, got, status)
		}
		if status != "431" && !strings.Contains(got, `{"error":"`) {
			t.Errorf("%.60q: no error in %q", request, got)
		}
	}
	for query, takes := range map[string]string{"status?x=1": "accepted parameters: none", "diff?x=1": "accepted parameters: from and to"} {
		if got := rawRequest(t, path, "GET /v1/"+query+" HTTP/1.0\r\n\r\n"); !strings.Contains(got, takes) {
			t.Errorf("%s: %q does not contain %q", query, got, takes)
		}
	}
	if len(f.commands) != 0 {
		t.Errorf("invalid commands reached the source: %v", f.commands)
	}
}

func TestConnectionsOfOneUserAreLimited(t *testing.T) {
	l := limitAPIConns(nil)
	for i := range maxConnsPerUser {
		if !l.conns.Acquire(1000) {
			t.Fatalf("connection %d refused", i)
		}
	}
	if l.conns.Acquire(1000) {
		t.Error("a connection beyond the limit was accepted")
	}
	if !l.conns.Acquire(1001) || !l.conns.Acquire(0) {
		t.Error("another user is refused")
	}
	server, client := net.Pipe()
	defer client.Close()
	c := &peerConn{Conn: server, peer: unixsock.Peer{UID: 1000}, listener: l}
	c.Close()
	c.Close()
	if !l.conns.Acquire(1000) || l.conns.Acquire(1000) {
		t.Error("closing a connection twice must free exactly one")
	}
}

// TestExcessConnectionGetsErrorDocument checks that a rejected client receives status 503 in the API's usual error
// format.
func TestExcessConnectionGetsErrorDocument(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must.Do(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	served := make(chan error)
	go func() { served <- Serve(ctx, Limited(l, 1), &Server{Source: &fakeSource{}}) }()
	first, err := net.Dial("tcp", l.Addr().String())
	must.Do(t, err)
	defer first.Close()
	if _, err := io.WriteString(first, "GET /v1/watch HTTP/1.0\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	if _, err := first.Read(make([]byte, 1)); err != nil { // The first connection is being served.
		t.Fatal(err)
	}
	a, err := http.Get("http://" + l.Addr().String() + "/v1/view")
	must.Do(t, err)
	defer a.Body.Close()
	var e publish.ErrorDocument
	if err := json.NewDecoder(a.Body).Decode(&e); err != nil || a.StatusCode != http.StatusServiceUnavailable ||
		!strings.HasPrefix(e.Error, "the limit of 1 concurrent connections") {
		t.Errorf("%s %q, %v", a.Status, e.Error, err)
	}
	cancel()
	if err := <-served; err != nil {
		t.Error(err)
	}
}

// FuzzRequests checks that unprivileged requests cause no panic and run no command, and that every error response has a
// message.
func FuzzRequests(f *testing.F) {
	f.Add("GET", "/v1/view", "")
	f.Add("POST", "/v1/found?abandon=1", "")
	f.Add("POST", "/v1/leave", "{}")
	f.Add("GET", "/v1/events?since=18446744073709551616", "")
	f.Add("BREW", "/v1/../etc/passwd?%", "x")
	f.Fuzz(func(t *testing.T, method, target, body string) {
		r, err := http.NewRequest(method, "http://rollcall/", strings.NewReader(body))
		if err != nil {
			t.Skip()
		}
		r.URL.Path, r.URL.RawQuery, _ = strings.Cut(target, "?")
		ctx, cancel := context.WithCancel(context.Background())
		cancel() // A watch then ends instead of blocking.
		src := &fakeSource{doc: sample(1)}
		w := httptest.NewRecorder()
		(&Server{Source: src}).ServeHTTP(w, r.WithContext(ctx))
		if len(src.commands) != 0 {
			t.Errorf("%s %s ordered %v", method, target, src.commands)
		}
		if w.Code >= 300 && !strings.HasPrefix(w.Body.String(), `{"error":"`) {
			t.Errorf("%s %s: %d %q", method, target, w.Code, w.Body)
		}
	})
}

// FuzzNode checks that /v1/node rejects every query that is not a single known name, and that the response stays short.
func FuzzNode(f *testing.F) {
	for _, q := range []string{
		"", "name=cn001", "name=cn009", "name=", "name=a&name=b", "name=%zz", "nome=cn001", "name=" + strings.Repeat("x", 4000),
	} {
		f.Add(q)
	}
	s := &Server{Source: &fakeSource{}}
	f.Fuzz(func(t *testing.T, query string) {
		r := httptest.NewRequest(http.MethodGet, "/v1/node", nil)
		r.URL.RawQuery = query
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		values, err := url.ParseQuery(query)
		name, known := values.Get("name"), false
		if err == nil {
			known = len(values) == 0 || len(values) == 1 && len(values["name"]) == 1 && (name == "" || name == "cn001")
		}
		if known != (w.Code == http.StatusOK) || w.Code >= 500 || w.Body.Len() > 2048 {
			t.Errorf("query %q: %d, %d bytes", query, w.Code, w.Body.Len())
		}
	})
}

func TestExpectValidatesAndForwardsAnnouncements(t *testing.T) {
	must.NeedRoot(t, "operator commands require root")
	f, c, _ := startServer(t)
	o := publish.Expectation{Nodes: []string{"cn001", "cn002"}, For: time.Hour, Why: "new <DIMMs> & fans", Force: true}
	warnings, err := c.Expect(t.Context(), o)
	if err != nil || !slices.Equal(warnings, []string{"cn001 leads"}) || f.by.PID != os.Getpid() {
		t.Errorf("got %q, %v, by %+v", warnings, err, f.by)
	}
	if !cmp.Equal(f.expects, o) {
		t.Errorf("ordered %+v", f.expects)
	}
	if list, err := c.Expected(t.Context()); err != nil || len(list) != 1 || list[0].Why != o.Why {
		t.Errorf("Expected returned %+v, %v", list, err)
	}
	for name, bad := range map[string]func(*publish.Expectation){
		"no nodes":          func(o *publish.Expectation) { o.Nodes = nil },
		"no reason":         func(o *publish.Expectation) { o.Why = " " },
		"a long reason":     func(o *publish.Expectation) { o.Why = strings.Repeat("x", publish.WhyMax+1) },
		"several lines":     func(o *publish.Expectation) { o.Why = "new\nDIMMs" },
		"duration too long": func(o *publish.Expectation) { o.For = publish.ExpectMax + 1 },
		"negative duration": func(o *publish.Expectation) { o.For = -1 },
	} {
		o := o
		if bad(&o); o.Validate() == nil {
			t.Errorf("%s: valid", name)
		}
		if _, err := c.Expect(t.Context(), o); !isAPI(err, http.StatusBadRequest) {
			t.Errorf("%s: %v", name, err)
		}
	}
	o.Why = "refuse"
	if _, err := c.Expect(t.Context(), o); !isAPI(err, http.StatusConflict) || !strings.Contains(err.Error(), "quorum would be lost") {
		t.Error(err)
	}
}
