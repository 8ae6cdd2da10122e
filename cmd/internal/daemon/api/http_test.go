package api

import (
	"bufio"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/apiserver"
	"rollcall/cmd/internal/daemon/snapshot/snapshottest"
	"rollcall/cmd/internal/daemon/unixsock"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// The daemon can listen on an address that the host does not have yet.
func TestHTTPListensOnMissingAddress(t *testing.T) {
	for _, at := range []string{"192.0.2.1:0", "[2001:db8::1]:0"} {
		l, err := listenFreeBind(t.Context(), at)
		must.Do(t, err)
		l.Close()
	}
}

// The HTTP address allows reading but no commands.
func TestHTTPRoutes(t *testing.T) {
	s := waitingFor(&config.Config{Node: "n1", Cluster: "solo"}, "its address")
	at := httptest.NewServer(httpRoutes(s, s.API, metricsHandler(s.Source)))
	t.Cleanup(at.Close)
	for request, want := range map[string]int{
		"GET /":            http.StatusOK,
		"GET /metrics":     http.StatusOK,
		"GET /v1/view":     http.StatusOK,
		"GET /v1/status":   http.StatusOK,
		"GET /v1/findings": http.StatusOK,
		"GET /v1/virtual":  http.StatusNotFound,
		"POST /v1/view":    http.StatusMethodNotAllowed,
		"POST /v1/leave":   http.StatusNotFound,
		"GET /v1/verify":   http.StatusNotFound,
	} {
		method, path, _ := strings.Cut(request, " ")
		r, err := http.NewRequestWithContext(t.Context(), method, at.URL+path, nil)
		must.Do(t, err)
		got, err := http.DefaultClient.Do(r)
		must.Do(t, err)
		var refused publish.ErrorDocument
		if want != http.StatusOK {
			err = json.NewDecoder(got.Body).Decode(&refused)
		}
		got.Body.Close()
		if got.StatusCode != want || err != nil || want != http.StatusOK && refused.Error == "" {
			t.Errorf("%s: %s, %+v, %v; want %d with a reason", request, got.Status, refused, err, want)
		}
	}
}

// If another program uses the HTTP address, the daemon only reports a warning.
func TestHTTPAddressInUse(t *testing.T) {
	other, err := net.Listen("tcp", "127.0.0.1:0")
	must.Do(t, err)
	defer other.Close()
	ctx, cancel := context.WithCancel(t.Context())
	s := waitingFor(&config.Config{HTTP: other.Addr().String()}, "")
	served := make(chan struct{})
	go func() {
		defer close(served)
		s.serveHTTP(ctx, s, nil)
	}()
	for len(s.Status(ctx).Warnings) == 0 {
		time.Sleep(time.Millisecond)
	}
	if d := s.Status(ctx); len(d.Warnings) != 1 || !strings.Contains(d.Warnings[0], "address already in use") {
		t.Errorf("warnings: %q", d.Warnings)
	}
	cancel()
	<-served
}

func (*slowSource) Refresh(context.Context) {}

func (s *slowSource) View() publish.Document {
	s.views++
	n := s.views
	time.Sleep(100 * time.Millisecond)
	return publish.Document{Epoch: uint64(n)}
}

// getRaw sends a request that accepts gzip, and returns the response without decompressing it.
func getRaw(t *testing.T, question string) *http.Response {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, question, nil)
	must.Do(t, err)
	r.Header.Set("Accept-Encoding", "gzip")
	answer, err := http.DefaultClient.Do(r)
	must.Do(t, err)
	t.Cleanup(func() { answer.Body.Close() })
	return answer
}

// Large responses are compressed, including the first line of a stream. That line is flushed immediately, and so are
// the headers of an empty stream.
func TestLargeAnswersAreCompressed(t *testing.T) {
	s := waitingFor(&config.Config{Node: "cn00001", Cluster: "tofu", Groups: []config.Group{{}}}, "its interface")
	for n := range 1000 {
		s.Config.Groups[0].Nodes = append(s.Config.Groups[0].Nodes, fmt.Sprintf("cn%05d", n+1))
	}
	at := httptest.NewServer(httpRoutes(s, s.API, metricsHandler(s.Source)))
	t.Cleanup(at.Close)
	for _, path := range []string{"/v1/view", "/v1/tree", "/v1/watch", "/v1/watch?changes=1"} {
		answer := getRaw(t, at.URL+path)
		if how := answer.Header.Get("Content-Encoding"); how != "gzip" {
			t.Errorf("%s: Content-Encoding %q", path, how)
			continue
		}
		text, err := gzip.NewReader(answer.Body)
		must.Do(t, err)
		line, err := bufio.NewReader(text).ReadBytes('\n')
		var d publish.Document
		if err != nil || json.Unmarshal(line, &d) != nil || d.Cluster != "tofu" {
			t.Errorf("%s: %.80q, %v", path, line, err)
		}
	}
	if answer := getRaw(t, at.URL+"/v1/events?follow=1"); answer.StatusCode != http.StatusOK || answer.Header.Get("X-Accel-Buffering") != "no" {
		t.Errorf("event stream: %s, %v", answer.Status, answer.Header)
	}
	version := getRaw(t, at.URL+"/v1/version")
	if text, err := io.ReadAll(version.Body); err != nil || !json.Valid(text) {
		t.Errorf("a short answer: %q, %v", text, err)
	}
}

func TestAtMostRejectsExcessRequests(t *testing.T) {
	asked, answer := make(chan struct{}), make(chan struct{})
	h := limitConcurrency(1, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		asked <- struct{}{}
		<-answer
	}))
	ask := func() int {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
		if w.Code != http.StatusOK {
			checkRejection(t, w, "limit of 1 watchers")
		}
		return w.Code
	}
	first := make(chan int)
	go func() { first <- ask() }()
	<-asked
	if code := ask(); code != http.StatusServiceUnavailable {
		t.Errorf("the second was answered with %d", code)
	}
	close(answer)
	if code := <-first; code != http.StatusOK {
		t.Errorf("the first was answered with %d", code)
	}
	go func() { <-asked }()
	if code := ask(); code != http.StatusOK {
		t.Errorf("the third was answered with %d", code)
	}
}

// checkRejection checks that a response is a JSON error that contains want.
func checkRejection(t *testing.T, w *httptest.ResponseRecorder, want string) {
	t.Helper()
	var e publish.ErrorDocument
	err := json.Unmarshal(w.Body.Bytes(), &e)
	if err != nil || !strings.Contains(e.Error, want) || w.Header().Get("Content-Type") != "application/json" {
		t.Errorf("refused with %q, %v", w.Body, w.Header())
	}
}

// A request that times out gets an error in the API's format.
func TestThrottledRequestTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := throttled(1, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(2 * requestTimeout) }))
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
		if checkRejection(t, w, "too many requests"); w.Code != http.StatusServiceUnavailable {
			t.Errorf("answered with %d", w.Code)
		}
		time.Sleep(2 * requestTimeout)
	})
}

// However many clients send requests, the handler runs for only a small share of the time.
func TestThrottlingLimitsCPUShare(t *testing.T) {
	const work, span = 10 * time.Millisecond, 10 * time.Second
	synctest.Test(t, func(t *testing.T) {
		var served atomic.Int32 // A handler can outlive its request.
		h := throttled(1, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			served.Add(1)
			time.Sleep(work)
		}))
		ctx, cancel := context.WithTimeout(t.Context(), span)
		defer cancel()
		var asking sync.WaitGroup
		for range 5 {
			asking.Go(func() {
				for ctx.Err() == nil {
					h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil))
				}
			})
		}
		asking.Wait()
		answers := int(served.Load())
		if limit := int(span / work / (pauseFactor + 1)); answers > limit+1 || answers < limit-1 {
			t.Errorf("%d answers in %v, want about %d", answers, span, limit)
		}
		time.Sleep(time.Second) // Let the last pause end.
	})
}

// slowSource takes 100 ms to build a view.
type slowSource struct {
	apiserver.Source
	views int
}

// Concurrent watchers share one view document, which is never older than their request.
func TestWatchersShareViews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharedSource(&slowSource{})
		ask := func(want uint64, after time.Duration) {
			began := time.Now()
			var asking sync.WaitGroup
			for range 5 {
				asking.Go(func() {
					if d := s.View(); d.Epoch < want || d.Epoch > want+1 {
						t.Errorf("view %d, want %d", d.Epoch, want)
					}
				})
			}
			asking.Wait()
			if took := time.Since(began); took != after {
				t.Errorf("view %d after %v, want %v", want, took, after)
			}
		}
		ask(1, 100*time.Millisecond)
		ask(2, pauseMax+100*time.Millisecond)
	})
}

// A daemon that waits to start lacks most of its parts. It must answer or refuse every request, and change nothing.
func TestWaitingDaemonAnswersEveryRequest(t *testing.T) {
	state, _, _ := snapshottest.OneGroup()
	socket := filepath.Join(t.TempDir(), "api")
	state.Config.Socket, state.Config.Virtual = socket, config.Virtual{Hosts: []string{"cn001", "cn002"}, Dir: t.TempDir()}
	w, ctx := waitingFor(state.Config, "its address"), t.Context()
	l, err := unixsock.Listen(socket)
	must.Do(t, err)
	var served sync.WaitGroup
	served.Go(func() { _ = w.Serve(ctx, l) })
	t.Cleanup(served.Wait)
	c := publish.NewClient(socket)
	_, err = c.Expect(ctx, publish.Expectation{Nodes: []string{"cn002"}, For: time.Hour, Why: "new cable", Outage: true})
	if err == nil || os.Geteuid() == 0 && !strings.Contains(err.Error(), "waiting to start: its address") {
		t.Errorf("expect: %v", err)
	}
	err = c.ChangeDisk(ctx, publish.DiskRequest{Kind: "delete", Host: "cn002", Disk: "vm1.1"})
	if err == nil || os.Geteuid() == 0 && !strings.Contains(err.Error(), "waiting to start: its address") {
		t.Errorf("disk: %v", err)
	}
	errorOf := func(_ any, err error) error { return err }
	for request, err := range map[string]error{
		"expected": errorOf(c.Expected(ctx)),
		"view":     errorOf(c.View(ctx)),
		"group":    errorOf(c.Group(ctx, "")),
		"tree":     errorOf(c.Tree(ctx)),
		"diff":     errorOf(c.Diff(ctx, 1, 2)),
		"verify":   errorOf(c.Verify(ctx)),
		"node":     errorOf(c.Node(ctx, "cn002")),
		"events":   errorOf(c.Events(ctx, 0)),
		"stats":    errorOf(c.Stats(ctx)),
		"findings": errorOf(c.Findings(ctx)),
		"virtual":  errorOf(c.Virtual(ctx)),
		"console":  errorOf(c.Console(ctx, "vm1")),
		"disks":    errorOf(c.RetainedDisks(ctx)),
		"stop":     c.Provide(ctx, publish.VirtualOrder{Kind: "stop", Names: "vm1"}),
		"report":   c.Report(ctx, nil),
		"storage":  c.ReportStorage(ctx, publish.StorageReport{}),
		"leave":    c.Do(ctx, publish.Order{Verb: publish.Leave}),
	} {
		if errors.Is(err, publish.ErrUnreachable) {
			t.Errorf("%s: %v", request, err)
		}
	}
	if list := w.Expected(); len(list) > 0 {
		t.Errorf("the daemon has accepted %+v", list)
	}
}
