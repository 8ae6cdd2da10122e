package cluster

import (
	"context"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"rollcall/cmd/testbridge"
	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

// fakeDaemon serves the view and the events that a test sets.
type fakeDaemon struct {
	testbridge.APISource // Source is nil, because the tests call no other method.
	testbridge.Signal
	mu     sync.Mutex
	view   publish.Document
	events []publish.EventDocument
}

func (d *fakeDaemon) View() publish.Document { d.mu.Lock(); defer d.mu.Unlock(); return d.view }
func (d *fakeDaemon) Events(since uint64) []publish.EventDocument {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.events[min(since, uint64(len(d.events))):]
}
func (d *fakeDaemon) Refresh(context.Context)                        {}
func (d *fakeDaemon) Explain(context.Context, uint64)                {}
func (d *fakeDaemon) Inquiring(context.Context) testbridge.APISource { return d }
func (d *fakeDaemon) Changed() <-chan struct{}                       { return d.Signal.Changed() }

func (d *fakeDaemon) publish(v publish.Document, events ...publish.EventDocument) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.view = v
	for _, e := range events {
		e.Number = uint64(len(d.events) + 1)
		d.events = append(d.events, e)
	}
	d.Raise()
}

// serve serves the fake daemon on the node's socket until ctx is done.
func (d *fakeDaemon) serve(ctx context.Context, t *testing.T, n *Node) (done chan struct{}) {
	t.Helper()
	l, err := testbridge.ListenUnix(n.Socket())
	must.Do(t, err)
	done = make(chan struct{})
	go func() {
		defer close(done)
		(&testbridge.APIServer{Source: d}).Serve(ctx, l)
	}()
	return done
}

func fakes(t *testing.T, names ...string) (*Cluster, map[string]*fakeDaemon) {
	t.Helper()
	c, all := new(Cluster), map[string]*fakeDaemon{}
	for _, name := range names {
		n := &Node{Dir: t.TempDir()}
		n.Name = name
		d := new(fakeDaemon)
		d.serve(t.Context(), t, n)
		c.nodes, all[name] = append(c.nodes, n), d
	}
	return c, all
}

func document(epoch uint64, names ...string) publish.Document {
	v := &view.View{Cluster: "t", Instance: 1, Epoch: epoch, Leader: names[0]}
	for i, n := range names {
		v.Members = append(v.Members, view.Identity{Name: n, Slot: uint16(i), Incarnation: uint64(i + 1)})
	}
	d := publish.NewDocument(v, nil, []publish.Member{{Name: "other", State: view.Gone}})
	d.Valid = true
	return d
}

func TestAgreedWaitsForTheLast(t *testing.T) {
	c, all := fakes(t, "a", "b", "c")
	w, err := c.Watch("a", "b", "c")
	must.Do(t, err)
	defer w.Stop()
	all["a"].publish(document(3, "a", "b", "c"))
	all["b"].publish(document(3, "a", "b", "c"))
	all["c"].publish(document(2, "a", "b", "c"))
	behind := func(s map[string]NodeState) bool { return s["c"].View != nil && s["c"].View.Epoch == 2 }
	must.Do(t, w.UntilAll(t.Context(), "c reports epoch 2", []string{"c"}, behind))
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := w.Agreed(ctx, "a", "b", "c"); err == nil || !strings.Contains(err.Error(), "c: instance 1 epoch 2") {
		t.Errorf("Agreed returned %v, want an error that names the lagging node", err)
	}
	all["c"].publish(document(3, "a", "b", "c"))
	if d, err := w.Agreed(t.Context(), "a", "b", "c"); err != nil || d.Epoch != 3 {
		t.Errorf("%v, %v", d, err)
	}
}

// TestEventsOnly checks that the watch has no view while it is paused, not even the previous one, and that it gets the
// latest view when it resumes.
func TestEventsOnly(t *testing.T) {
	c, all := fakes(t, "a")
	w, err := c.Watch("a")
	must.Do(t, err)
	defer w.Stop()
	all["a"].publish(document(1, "a"))
	_, err = w.Agreed(t.Context(), "a")
	must.Do(t, err)
	resume := w.EventsOnly()
	all["a"].publish(document(2, "a"), publish.EventDocument{Kind: "installed", AtNS: 1})
	must.Do(t, w.Until(t.Context(), "the event arrives", []string{"a"}, func(_ string, s NodeState) bool { return len(s.Events) == 1 }))
	if d := w.State("a").View; d != nil {
		t.Errorf("the paused watch has epoch %d", d.Epoch)
	}
	resume()
	if d, err := w.Agreed(t.Context(), "a"); err != nil || d.Epoch != 2 {
		t.Errorf("%v, %v", d, err)
	}
}

func TestAgree(t *testing.T) {
	states := func(docs ...publish.Document) map[string]NodeState {
		m := map[string]NodeState{}
		for i := range docs {
			m[string(rune('a'+i))] = NodeState{View: &docs[i]}
		}
		return m
	}
	good := document(3, "a", "b")
	ended, otherHash, otherEpoch := good, good, good
	ended.Valid, otherHash.Hash, otherEpoch.Epoch = false, "0", 4
	for name, tc := range map[string]struct {
		states map[string]NodeState
		want   bool
	}{
		"same":          {states(good, good), true},
		"lease expired": {states(good, ended), false},
		"other hash":    {states(good, otherHash), false},
		"other epoch":   {states(good, otherEpoch), false},
		"other member":  {states(good, document(3, "a", "c")), false},
		"no view yet":   {map[string]NodeState{"a": {View: &good}, "b": {}}, false},
		"no nodes":      {nil, false},
	} {
		if got := Agree(tc.states, []string{"b", "a"}); got != tc.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestRemovedCombinesEvents(t *testing.T) {
	c, all := fakes(t, "a", "b")
	w, err := c.Watch("a", "b")
	must.Do(t, err)
	defer w.Stop()
	installed := func(node string, at uint64, removed ...string) publish.EventDocument {
		return publish.EventDocument{
			Kind: "installed", Node: node, Instance: 1, Top: true, From: 3, To: 4, Hash: "h", Removed: removed, InstallNS: at,
		}
	}
	decided := installed("a", 1500, "c")
	decided.VerdictNS, decided.CommitNS, decided.RoundsUsed = 1300, 1400, 1
	all["a"].publish(publish.Document{}, installed("a", 900, "c"), decided) // The first event precedes the fault.
	all["b"].publish(publish.Document{}, installed("b", 1700, "c"))
	r, err := w.Removed(t.Context(), 1000, []string{"c"}, []string{"a", "b"})
	must.Do(t, err)
	if r.First() != (Install{"a", 1500}) || r.Last() != (Install{"b", 1700}) || r.Since(r.Last().At) != 700 || r.Record.RoundsUsed != 1 {
		t.Errorf("%+v", r)
	}

	other := installed("b", 2700, "d")
	other.Hash = "g"
	all["a"].publish(publish.Document{}, installed("a", 2600, "d"))
	all["b"].publish(publish.Document{}, other)
	if _, err := w.Removed(t.Context(), 2000, []string{"d"}, []string{"a", "b"}); err == nil || !strings.Contains(err.Error(), "disagree") {
		t.Errorf("Removed returned %v for two different views of one epoch", err)
	}
}

func TestWatchOutlivesADaemon(t *testing.T) {
	n := &Node{Dir: t.TempDir()}
	n.Name = "a"
	c := &Cluster{nodes: []*Node{n}}
	w, err := c.Watch("a")
	must.Do(t, err)
	defer w.Stop()
	event := publish.EventDocument{Kind: "founded", AtNS: 1}
	for life := uint64(1); life <= 3; life++ {
		ctx, end := context.WithCancel(t.Context())
		d := new(fakeDaemon)
		event.AtNS = life
		d.publish(document(life, "a"), event)
		done := d.serve(ctx, t, n)
		err := w.Until(t.Context(), "the daemon is reachable", []string{"a"}, func(_ string, s NodeState) bool {
			return s.View != nil && s.View.Epoch == life && len(s.Events) == int(life)
		})
		must.Do(t, err)
		end()
		<-done
		err = w.Until(t.Context(), "the daemon is unreachable", []string{"a"}, func(_ string, s NodeState) bool {
			return s.View == nil && s.Err != nil
		})
		must.Do(t, err)
	}
}

func TestWatchOmitsViewOfPreviousDaemon(t *testing.T) {
	c, all := fakes(t, "a")
	w, err := c.Watch("a")
	must.Do(t, err)
	defer w.Stop()
	for epoch := uint64(1); epoch <= 2; epoch++ {
		all["a"].publish(document(epoch, "a"))
		if d, err := w.Agreed(t.Context(), "a"); err != nil || d.Epoch != epoch {
			t.Fatalf("got %v, %v, want epoch %d", d, err, epoch)
		}
		c.nodes[0].starts.Add(1)
		if d := w.State("a").View; d != nil {
			t.Fatalf("the watch still has epoch %d after a restart", d.Epoch)
		}
	}
}

func TestWaitFailsIfDaemonExits(t *testing.T) {
	n := &Node{Dir: t.TempDir()}
	n.Name = "a"
	must.Do(t, writeJSON(filepath.Join(n.Dir, "pid"), process{PID: 1 << 30, Start: 1}))
	w, err := (&Cluster{nodes: []*Node{n}}).Watch("a")
	must.Do(t, err)
	defer w.Stop()
	if _, err := w.Agreed(t.Context(), "a"); err == nil || !strings.Contains(err.Error(), "has exited") {
		t.Errorf("Agreed returned %v for a daemon that has exited", err)
	}
}
