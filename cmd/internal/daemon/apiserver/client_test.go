package apiserver

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/tests/must"
	"rollcall/view/publish"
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
	c := publish.NewClient(path).Patient(time.Minute)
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
	listen := func(c *publish.Client, heard func()) (last error) {
		for _, last = range c.Watch(t.Context()) {
			if last == nil {
				heard()
			}
		}
		return last
	}
	if err := listen(publish.NewClient(path).Patient(time.Hour), nil); !errors.Is(err, publish.ErrUnreachable) {
		t.Errorf("without a daemon: %v", err)
	}
	for _, reconnectTimeout := range []time.Duration{0, 200 * time.Millisecond} {
		stop := serve(t, &fakeSource{doc: sample(1)}, path)
		if err := listen(publish.NewClient(path).Patient(reconnectTimeout), stop); !errors.Is(err, publish.ErrUnreachable) {
			t.Errorf("with timeout %v: %v", reconnectTimeout, err)
		}
	}
}

// TestWatchInvalidatesViewWithoutDaemon checks that Watch marks the last view as invalid while the daemon is down.
func TestWatchInvalidatesViewWithoutDaemon(t *testing.T) {
	path := filepath.Join(t.TempDir(), "rollcall.sock")
	stop := serve(t, &fakeSource{doc: sample(7)}, path)
	var reported []bool
	for d, err := range publish.NewClient(path).Patient(time.Minute).Watch(t.Context()) {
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
	time.AfterFunc(100*time.Millisecond, func() { stop <- serve(t, &fakeSource{doc: sample(7)}, path) })
	if _, err := publish.NewClient(path).View(t.Context()); !errors.Is(err, publish.ErrUnreachable) {
		t.Errorf("default client: %v", err)
	}
	if d, err := publish.NewClient(path).Patient(time.Hour).View(t.Context()); err != nil || d.Epoch != 7 {
		t.Errorf("client from Patient: %v, %v", d, err)
	}
	(<-stop)()
}

func TestClientClassifiesErrors(t *testing.T) {
	path := filepath.Join(t.TempDir(), "none.sock")
	_, err := publish.NewClient(path).View(t.Context())
	if !errors.Is(err, publish.ErrUnreachable) || !strings.Contains(err.Error(), path) {
		t.Error(err)
	}
	l, err := net.Listen("unix", path) // This listener never accepts.
	must.Do(t, err)
	defer l.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if _, err = publish.NewClient(path).View(ctx); !errors.Is(err, publish.ErrTimeout) {
		t.Error(err)
	}
	_, c, _ := startServer(t)
	ctx, cancel = context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	for _, err = range c.Watch(ctx) {
	}
	if !errors.Is(err, publish.ErrTimeout) {
		t.Error(err)
	}
}

// The client must send the parameter ask to exactly the routes that accept it.
func TestInquiringClientAsksTheGroups(t *testing.T) {
	f, c, _ := startServer(t)
	c, ctx := c.Inquiring().Patient(time.Second), t.Context()
	errorOf := func(_ any, err error) error { return err }
	must.Do(t, errors.Join(errorOf(c.Status(ctx)), errorOf(c.Diff(ctx, 1, 2)), errorOf(c.Events(ctx, 0))))
	must.Do(t, errors.Join(errorOf(c.View(ctx)), errorOf(c.Tree(ctx)), errorOf(c.Group(ctx, "")), errorOf(c.Node(ctx, "cn001"))))
	for _, err := range c.Watch(ctx) {
		must.Do(t, err)
		break
	}
	accepting := (&Server{}).paths(func(r Route) bool { return slices.Contains(r.Params, askParam) })
	if got := int(f.inquiries.Load()); got != len(accepting) {
		t.Errorf("%d requests have asked the groups, want one for each of %q", got, accepting)
	}
}
