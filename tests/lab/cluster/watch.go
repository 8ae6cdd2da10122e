package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"rollcall/control"
	"rollcall/view"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// retry is how often a daemon that does not answer is tried again: no event tells when one
// begins to listen.
const retry = 20 * time.Millisecond

// Sight is what a node's daemon last said. While the daemon is unreachable View is nil.
type Sight struct {
	View   *publish.Document
	Events []publish.EventDocument // all that it told since the watch began, across restarts
	Err    error                   // why it is unreachable
}

// Watch follows what nodes say, on their own streams.
type Watch struct {
	nodes   map[string]*Node
	placing bool // nodes run virtual machines, for which another epoch may follow any at once

	stopViews, stopEvents func()

	mu      sync.Mutex
	sights  map[string]*Sight
	changed chan struct{} // closed at the next change
}

// Watch begins to follow the named nodes, until Stop.
func (c *Cluster) Watch(names ...string) (*Watch, error) {
	w := &Watch{placing: len(c.options.Machines) > 0, nodes: map[string]*Node{}, sights: map[string]*Sight{}, changed: make(chan struct{})}
	for _, name := range names {
		n, err := c.Node(name)
		if err != nil {
			return nil, err
		}
		w.nodes[name], w.sights[name] = n, &Sight{}
	}
	w.stopViews, w.stopEvents = w.follow(w.views), w.follow(w.events)
	return w, nil
}

// follow reads one stream of each node, until stop.
func (w *Watch) follow(stream func(context.Context, *Node)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for _, n := range w.nodes {
		wg.Go(func() { stream(ctx, n) })
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

// Stop ends the watch.
func (w *Watch) Stop() {
	w.stopViews()
	w.stopEvents()
}

// EventsOnly has the watch see no views until resume is called. Each daemon would send its view when its lease ends: in
// the middle of what is to be timed, and on the processors that all share.
func (w *Watch) EventsOnly() (resume func()) {
	w.stopViews()
	for name := range w.nodes {
		w.note(name, func(s *Sight) { s.View, s.Err = nil, nil })
	}
	return func() { w.stopViews = w.follow(w.views) }
}

func (w *Watch) views(ctx context.Context, n *Node) {
	for ctx.Err() == nil {
		for d, err := range n.Client().Watch(ctx) {
			w.note(n.Name, func(s *Sight) { s.View, s.Err = d, err })
		}
		pause(ctx)
	}
}

// events counts on a daemon's numbers beginning anew when it starts.
func (w *Watch) events(ctx context.Context, n *Node) {
	type told struct {
		number uint64
		at     uint64
	}
	known := map[told]bool{}
	for ctx.Err() == nil {
		for e, err := range n.Client().Follow(ctx, 0) {
			if err != nil {
				break
			}
			if is := (told{e.Number, e.AtNS}); !known[is] {
				known[is] = true
				w.note(n.Name, func(s *Sight) { s.Events = append(s.Events, *e) })
			}
		}
		pause(ctx)
	}
}

func pause(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-time.After(retry):
	}
}

func (w *Watch) note(name string, change func(*Sight)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change(w.sights[name])
	close(w.changed)
	w.changed = make(chan struct{})
}

// Sight returns what the node said up to now.
func (w *Watch) Sight(name string) Sight {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.sights[name]
	if s == nil {
		return Sight{Err: fmt.Errorf("node %s is not watched", name)}
	}
	return Sight{View: s.View, Events: slices.Clip(s.Events), Err: s.Err}
}

// Until returns when ok holds for what every one of the named nodes said. The error, when ctx
// ends first or a node's daemon has ended, says what was waited for and what each node said.
func (w *Watch) Until(ctx context.Context, what string, names []string, ok func(name string, s Sight) bool) error {
	return w.UntilAll(ctx, what, names, func(sights map[string]Sight) bool {
		for name, s := range sights {
			if !ok(name, s) {
				return false
			}
		}
		return true
	})
}

// UntilAll is Until for a condition on all the named nodes together.
func (w *Watch) UntilAll(ctx context.Context, what string, names []string, ok func(map[string]Sight) bool) error {
	for {
		w.mu.Lock()
		changed := w.changed
		w.mu.Unlock()
		sights := make(map[string]Sight, len(names))
		for _, name := range names {
			sights[name] = w.Sight(name)
		}
		if ok(sights) {
			return nil
		}
		if ended := w.ended(sights); ended != nil {
			return fmt.Errorf("wait until %s: %w", what, ended)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("wait until %s: %w\n%s", what, context.Cause(ctx), w.tell(names, sights))
		}
	}
}

// ended says which of the unreachable daemons does not run any more.
func (w *Watch) ended(sights map[string]Sight) error {
	for name, s := range sights {
		n := w.nodes[name]
		if s.Err == nil || n == nil {
			continue
		}
		if _, err := n.process(); err == nil && n.PID() == 0 {
			return fmt.Errorf("the daemon of %s has ended; it said last:\n%s", name, n.LogTail(5))
		}
	}
	return nil
}

// tell says what each node said last.
func (w *Watch) tell(names []string, sights map[string]Sight) string {
	var b strings.Builder
	for _, name := range names {
		s := sights[name]
		switch d := s.View; {
		case d == nil && s.Err != nil:
			fmt.Fprintf(&b, "  %s: %v; its log ends with:\n%s\n", name, s.Err, w.nodes[name].LogTail(3))
		case d == nil:
			fmt.Fprintf(&b, "  %s: said nothing\n", name)
		default:
			fmt.Fprintf(&b, "  %s: instance %d epoch %d hash %s leader %s valid %v members %s\n",
				name, d.Instance, d.Epoch, d.Hash, d.Leader, d.Valid, strings.Join(Members(d), ","))
		}
	}
	return b.String()
}

// Members lists the names of those in the view, sorted.
func Members(d *publish.Document) []string {
	var names []string
	for _, m := range d.Members {
		if m.Incarnation != "" {
			names = append(names, m.Name)
		}
	}
	slices.Sort(names)
	return names
}

// Agree reports whether all sights show the same valid view and its members are exactly these.
func Agree(sights map[string]Sight, members []string) bool {
	want := slices.Sorted(slices.Values(members))
	var first *publish.Document
	for _, s := range sights {
		d := s.View
		switch {
		case d == nil || !d.Valid || d.Epoch == 0:
			return false
		case first != nil: // of one hash, so it has the same members
			if d.Instance != first.Instance || d.Epoch != first.Epoch || d.Hash != first.Hash {
				return false
			}
		case !slices.Equal(Members(d), want):
			return false
		default:
			first = d
		}
	}
	return first != nil
}

// Agreed waits until all the named nodes show one valid view whose members they are, and
// returns it.
func (w *Watch) Agreed(ctx context.Context, names ...string) (*publish.Document, error) {
	return w.agreed(ctx, "agree that they are the members", names, func(*publish.Document) bool { return true })
}

// Settled is Agreed, and that all the nodes show each other as alive.
func (w *Watch) Settled(ctx context.Context, names ...string) (*publish.Document, error) {
	return w.agreed(ctx, "see each other alive", names, func(d *publish.Document) bool { return d.Counts[view.Alive] == len(names) })
}

func (w *Watch) agreed(ctx context.Context, what string, names []string, also func(*publish.Document) bool) (*publish.Document, error) {
	var d *publish.Document
	what = fmt.Sprintf("%d nodes %s", len(names), what)
	err := w.UntilAll(ctx, what, names, func(sights map[string]Sight) bool {
		if !Agree(sights, names) {
			return false
		}
		for _, s := range sights {
			if !also(s.View) {
				return false
			}
		}
		d = sights[names[0]].View
		return true
	})
	return d, err
}

// Install is a node's installing of a view.
type Install struct {
	Node string
	At   control.Time
}

// Removal is the change that took nodes out of the cluster view, put together from what all
// survivors recorded. All nodes of a lab share one clock.
type Removal struct {
	Fault    control.Time
	Record   publish.EventDocument // of the leader that decided it: of the group, of the top where the whole group went
	Epoch    publish.EventDocument // of the leader of the top; where the cluster has one group it is Record
	Installs []Install             // of the first epoch without the nodes, by the survivors, the first one first
}

// First is the first survivor that installed the view.
func (r *Removal) First() Install { return r.Installs[0] }

// Last is the last survivor that installed the view.
func (r *Removal) Last() Install { return r.Installs[len(r.Installs)-1] }

// Decided is the time from the fault to the decision on the first epoch without the nodes.
func (r *Removal) Decided() time.Duration { return r.Since(control.Time(r.Epoch.CommitNS)) }

// Since is the time from the fault.
func (r *Removal) Since(t control.Time) time.Duration { return t.Since(r.Fault) }

// Removed waits until every survivor has installed an epoch in which the first of the
// crashed nodes is missing, and returns its story. It is an error if survivors installed
// different ones.
func (w *Watch) Removed(ctx context.Context, fault control.Time, crashed, survivors []string) (*Removal, error) {
	var r *Removal
	var wrong error
	what := fmt.Sprintf("%d nodes have removed %s", len(survivors), hostlist.Fold(crashed))
	group := slices.ContainsFunc(survivors, func(n string) bool { return w.together(n, crashed[0]) })
	err := w.UntilAll(ctx, what, survivors, func(sights map[string]Sight) bool {
		r, wrong = removal(fault, crashed, group, w.placing, sights)
		return r != nil || wrong != nil
	})
	if err == nil {
		err = wrong
	}
	return r, err
}

// together reports whether nodes are in one group.
func (w *Watch) together(a, b string) bool {
	x, y := w.nodes[a], w.nodes[b]
	return x != nil && y != nil && x.Segment == y.Segment
}

// removal returns nothing while a survivor has not installed such an epoch, or nobody has told who
// decided it, in the group, if survivors are in it, and at the top.
func removal(fault control.Time, crashed []string, group, placing bool, sights map[string]Sight) (*Removal, error) {
	r := &Removal{Fault: fault}
	var first *publish.EventDocument
	for name, s := range sights {
		var installed *publish.EventDocument
		for i := range s.Events {
			e := &s.Events[i]
			if e.Kind != "installed" || control.Time(e.InstallNS) < fault ||
				!slices.ContainsFunc(e.Removed, func(n string) bool { return slices.Contains(crashed, n) }) {
				continue
			}
			if e.Top && installed == nil {
				installed = e
			}
			switch {
			case e.Top && e.CommitNS != 0 && (r.Epoch.To == 0 || e.To < r.Epoch.To):
				r.Epoch = *e
			case !e.Top && e.CommitNS != 0 && (r.Record.To == 0 || e.To < r.Record.To):
				r.Record = *e
			}
		}
		if installed == nil {
			return nil, nil
		}
		if first == nil {
			first = installed
		}
		// Of several groups' epochs one may be skipped, and of those that place virtual machines: of two nodes the
		// numbers may differ.
		if e := installed; e.Instance != first.Instance || e.Level == 0 && !placing && e.To != first.To || e.To == first.To && e.Hash != first.Hash {
			return nil, fmt.Errorf("survivors disagree: %s installed %d.%d %s, %s installed %d.%d %s",
				first.Node, first.Instance, first.To, first.Hash, e.Node, e.Instance, e.To, e.Hash)
		}
		r.Installs = append(r.Installs, Install{Node: name, At: control.Time(installed.InstallNS)})
	}
	if r.Epoch.Level == 0 || !group {
		r.Record = r.Epoch
	}
	if r.Epoch.CommitNS == 0 || r.Record.CommitNS == 0 {
		return nil, nil
	}
	slices.SortFunc(r.Installs, func(a, b Install) int { return int(a.At.Since(b.At)) })
	return r, nil
}
