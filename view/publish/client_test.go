package publish

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/tests/must"
	"rollcall/view"
)

// TestPatientClientSurvivesRestarts checks that restarts end neither Watch nor Follow, and that each event arrives
// once.
func TestPatientClientSurvivesRestarts(t *testing.T) {
	path := filepath.Join(t.TempDir(), "rollcall.sock")
	f := &fakeSource{}
	f.install(1)
	stop := serve(t, f, path)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	views, events := make(chan uint64), make(chan uint64)
	c := NewClient(path).Patient(time.Minute)
	go func() {
		defer close(views)
		for d, err := range c.Watch(ctx) {
			if err != nil {
				return
			}
			views <- d.Epoch
		}
	}()
	go func() {
		defer close(events)
		for e, err := range c.Follow(ctx, 0) {
			if err != nil {
				return
			}
			events <- e.Number
		}
	}()
	for epoch := uint64(1); epoch < 4; epoch++ {
		if view, event := <-views, <-events; view != epoch || event != epoch {
			t.Fatalf("view %d and event %d, want %d", view, event, epoch)
		}
		stop()
		f.install(epoch + 1)
		stop = serve(t, f, path)
	}
	<-views
	<-events
	stop()
}

// TestPatientClientGivesUp checks that Watch fails promptly if no daemon ever responded, and after the timeout if the
// daemon does not return.
func TestPatientClientGivesUp(t *testing.T) {
	path := filepath.Join(t.TempDir(), "rollcall.sock")
	listen := func(c *Client, heard func()) (last error) {
		for _, last = range c.Watch(t.Context()) {
			if last == nil {
				heard()
			}
		}
		return last
	}
	if err := listen(NewClient(path).Patient(time.Hour), nil); !errors.Is(err, ErrUnreachable) {
		t.Errorf("without a daemon: %v", err)
	}
	for _, reconnectTimeout := range []time.Duration{0, 200 * time.Millisecond} {
		stop := serve(t, &fakeSource{doc: sample(1)}, path)
		if err := listen(NewClient(path).Patient(reconnectTimeout), stop); !errors.Is(err, ErrUnreachable) {
			t.Errorf("with timeout %v: %v", reconnectTimeout, err)
		}
	}
}

// TestWatchInvalidatesViewWithoutDaemon checks that Watch marks the last view as invalid while the daemon is down.
func TestWatchInvalidatesViewWithoutDaemon(t *testing.T) {
	path := filepath.Join(t.TempDir(), "rollcall.sock")
	stop := serve(t, &fakeSource{doc: sample(7)}, path)
	var reported []bool
	for d, err := range NewClient(path).Patient(time.Minute).Watch(t.Context()) {
		if err != nil || d.Epoch != 7 {
			t.Fatal(d, err)
		}
		if reported = append(reported, d.Valid); !d.Valid {
			break
		}
		stop()
	}
	if len(reported) != 2 {
		t.Errorf("got validity %v, want [true false]", reported)
	}
}

// TestPatientClientWaitsForStartingDaemon checks that the new daemon answers a request that was made during a restart.
func TestPatientClientWaitsForStartingDaemon(t *testing.T) {
	path := filepath.Join(t.TempDir(), "rollcall.sock")
	stop := make(chan func(), 1)
	time.AfterFunc(2*reconnectInterval, func() { stop <- serve(t, &fakeSource{doc: sample(7)}, path) })
	if _, err := NewClient(path).View(t.Context()); !errors.Is(err, ErrUnreachable) {
		t.Errorf("default client: %v", err)
	}
	if d, err := NewClient(path).Patient(time.Hour).View(t.Context()); err != nil || d.Epoch != 7 {
		t.Errorf("client from Patient: %v, %v", d, err)
	}
	(<-stop)()
}

// TestPatientClientRetriesAfterHangUp checks that a request is repeated if the daemon exits before it responds.
func TestPatientClientRetriesAfterHangUp(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	must.Do(t, err)
	defer l.Close()
	go func() {
		if first, err := l.Accept(); err == nil {
			first.Close()
		}
		_ = http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("{}")) }))
	}()
	if _, err := NewClient(socket).Patient(time.Minute).View(t.Context()); err != nil {
		t.Error(err)
	}
}

// newerResponses imitates a daemon of a future release, which adds fields and node states.
var newerResponses = map[string]string{
	"/v1/view": `{"schema":1,"later":{"x":[1]},"cluster":"tofu","epoch":7,"members":[
		{"name":"cn001","group":0,"slot":1,"state":"alive","later":1},
		{"name":"cn002","group":0,"slot":2,"state":"dozing","later":[]}],
		"counts":{"alive":1,"dozing":1,"unknown":0,"gone":0}}`,
	"/v1/status":  `{"schema":1,"node":"cn001","later":{"x":1}}`,
	"/v1/events":  `[{"number":3,"kind":"yawned","node":"cn001","later":1,"evidence":[{"name":"cn002","later":{}}]}]`,
	"/v1/version": `{"version":"9","wire":[1,7],"later":"x"}`,
}

// TestClientReadsANewerDaemon checks that a client decodes the parts of a newer daemon's responses that it knows.
func TestClientReadsANewerDaemon(t *testing.T) {
	path := filepath.Join(t.TempDir(), "rollcall.sock")
	l, err := net.Listen("unix", path)
	must.Do(t, err)
	one := strings.NewReplacer("\n", "", "\t", "")
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		of := r.URL.Path
		if of == "/v1/watch" {
			of = "/v1/view"
		}
		body := newerResponses[of]
		if r.URL.Query().Get("follow") != "" {
			body = strings.Trim(body, "[]")
		}
		_, _ = io.WriteString(w, one.Replace(body)+"\n")
	})}
	served := make(chan error)
	go func() { served <- s.Serve(l) }()
	defer func() { s.Close(); <-served }()

	c := NewClient(path)
	want := &Document{
		Schema: 1, Cluster: "tofu", Epoch: 7,
		Members: []Member{{Name: "cn001", Slot: 1, State: view.Alive}, {Name: "cn002", Slot: 2}},
		Counts:  Counts{view.Unknown: 1, view.Alive: 1, view.Gone: 0},
	}
	if d, err := c.View(t.Context()); err != nil || !cmp.Equal(d, want) {
		t.Errorf("view: %+v, %v", d, err)
	}
	for d, err := range c.Watch(t.Context()) {
		if err != nil || !cmp.Equal(d, want) {
			t.Errorf("watch: %+v, %v", d, err)
		}
		break
	}
	if d, err := c.Status(t.Context()); err != nil || d.Node != "cn001" {
		t.Errorf("status: %+v, %v", d, err)
	}
	event := EventDocument{Number: 3, Kind: "yawned", Node: "cn001", Evidence: []Evidence{{Name: "cn002"}}}
	if l, err := c.Events(t.Context(), 0); err != nil || len(l) != 1 || !cmp.Equal(l[0], event) {
		t.Errorf("events: %+v, %v", l, err)
	}
	for e, err := range c.Follow(t.Context(), 0) {
		if err != nil || !cmp.Equal(*e, event) {
			t.Errorf("follow: %+v, %v", e, err)
		}
		break
	}
	if d, err := c.Version(t.Context()); err != nil || d.Version != "9" {
		t.Errorf("version: %+v, %v", d, err)
	}
}
