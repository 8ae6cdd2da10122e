package api

import (
	"bufio"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// TestHTTPAddressMayComeLate: the host need not have the address yet.
func TestHTTPAddressMayComeLate(t *testing.T) {
	for _, at := range []string{"192.0.2.1:0", "[2001:db8::1]:0"} {
		l, err := listenAhead(t.Context(), at)
		must.Do(t, err)
		l.Close()
	}
}

// TestHTTPRoutes: anybody may read there, and nobody order.
func TestHTTPRoutes(t *testing.T) {
	s := NewWaiting(&config.Config{Node: "n1", Cluster: "solo"}, "its address", "other", time.Now())
	at := httptest.NewServer(httpRoutes(s, metricsHandler(s.Source)))
	t.Cleanup(at.Close)
	for request, want := range map[string]int{
		"GET /":          http.StatusOK,
		"GET /metrics":   http.StatusOK,
		"GET /v1/view":   http.StatusOK,
		"GET /v1/status": http.StatusOK,
		"POST /v1/view":  http.StatusMethodNotAllowed,
		"POST /v1/leave": http.StatusNotFound,
		"GET /v1/verify": http.StatusNotFound,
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
			t.Errorf("%s: %s, %+v, %v; want %d, and why", request, got.Status, refused, err, want)
		}
	}
}

// TestHTTPAddressInUse: what another program has is told of, and nothing else happens.
func TestHTTPAddressInUse(t *testing.T) {
	other, err := net.Listen("tcp", "127.0.0.1:0")
	must.Do(t, err)
	defer other.Close()
	ctx, cancel := context.WithCancel(t.Context())
	s := NewWaiting(&config.Config{HTTP: other.Addr().String()}, "", "other", time.Now())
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

func (s *slow) View() publish.Document {
	s.views++
	n := s.views
	time.Sleep(100 * time.Millisecond)
	return publish.Document{Epoch: uint64(n)}
}

// asked has an answer as it is sent, whatever the client would do with it.
func asked(t *testing.T, question string) *http.Response {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, question, nil)
	must.Do(t, err)
	r.Header.Set("Accept-Encoding", "gzip")
	answer, err := http.DefaultClient.Do(r)
	must.Do(t, err)
	t.Cleanup(func() { answer.Body.Close() })
	return answer
}

// TestLargeAnswersAreCompressed, also the first line of a stream, which comes at once. Nothing else waits for more to
// be sent with it.
func TestLargeAnswersAreCompressed(t *testing.T) {
	s := NewWaiting(&config.Config{Node: "cn00001", Cluster: "tofu", Groups: []config.Group{{}}}, "its interface", "other", time.Now())
	for n := range 1000 {
		s.Config.Groups[0].Nodes = append(s.Config.Groups[0].Nodes, fmt.Sprintf("cn%05d", n+1))
	}
	at := httptest.NewServer(httpRoutes(s, metricsHandler(s.Source)))
	t.Cleanup(at.Close)
	for _, path := range []string{"/v1/view", "/v1/tree", "/v1/watch", "/v1/watch?changes=1"} {
		answer := asked(t, at.URL+path)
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
	if answer := asked(t, at.URL+"/v1/events?follow=1"); answer.StatusCode != http.StatusOK || answer.Header.Get("X-Accel-Buffering") != "no" {
		t.Errorf("events to come: %s, %v", answer.Status, answer.Header)
	}
	version := asked(t, at.URL+"/v1/version")
	if text, err := io.ReadAll(version.Body); err != nil || !json.Valid(text) {
		t.Errorf("a short answer: %q, %v", text, err)
	}
}

func TestAtMostTurnsOthersAway(t *testing.T) {
	asked, answer := make(chan struct{}), make(chan struct{})
	h := atMost(1, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		asked <- struct{}{}
		<-answer
	}))
	ask := func() int {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
		if w.Code != http.StatusOK {
			refused(t, w, "1 others watch already")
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

// refused checks that a refusal is one of the API.
func refused(t *testing.T, w *httptest.ResponseRecorder, want string) {
	t.Helper()
	var e publish.ErrorDocument
	if err := json.Unmarshal(w.Body.Bytes(), &e); err != nil || !strings.Contains(e.Error, want) || w.Header().Get("Content-Type") != "application/json" {
		t.Errorf("refused with %q, %v", w.Body, w.Header())
	}
}

// TestTooManyAsk: who waits for too long is told so.
func TestTooManyAsk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := unhurried(1, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(2 * answerWithin) }))
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
		if refused(t, w, "too many ask"); w.Code != http.StatusServiceUnavailable {
			t.Errorf("answered with %d", w.Code)
		}
		time.Sleep(2 * answerWithin)
	})
}

// TestHTTPTakesAShare: however many ask, most of the time is rest.
func TestHTTPTakesAShare(t *testing.T) {
	const work, span = 10 * time.Millisecond, 10 * time.Second
	synctest.Test(t, func(t *testing.T) {
		var answers int
		h := unhurried(1, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			answers++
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
		if most := int(span / work / (restTimes + 1)); answers > most+1 || answers < most-1 {
			t.Errorf("%d answers in %v, want about %d", answers, span, most)
		}
		time.Sleep(time.Second) // the last rest
	})
}

// slow takes a while for its view.
type slow struct {
	publish.Source
	views int
}

// TestWatchersShareViews: all who ask at once have one view, which is not older than their question.
func TestWatchersShareViews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := share(&slow{})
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
		ask(2, restMax+100*time.Millisecond)
	})
}
