package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"rollcall/control/rules"
	"rollcall/view"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// retryInterval is the time between attempts to reach a daemon. There is no event for a daemon starting to listen.
const retryInterval = 20 * time.Millisecond

// NodeState is what a node's daemon has reported. View is nil while the daemon is unreachable.
type NodeState struct {
	View   *publish.Document
	Events []publish.EventDocument // Events holds all events since the watch started, across daemon restarts.
	Err    error                   // Err is the reason why the daemon is unreachable.

	starts uint64 // starts identifies the daemon that sent View, as a value of Node.starts.
}

// Watch follows the view stream and the event stream of each node.
type Watch struct {
	nodes  map[string]*Node
	hasVMs bool // hasVMs is set if nodes host VMs. A placement can then cause a new epoch at any time.

	stopViews, stopEvents func()

	mu      sync.Mutex
	states  map[string]*NodeState
	changed chan struct{} // changed is closed at the next change.
}

// Watch starts following the named nodes. The caller must call Stop.
func (c *Cluster) Watch(names ...string) (*Watch, error) {
	w := &Watch{hasVMs: len(c.options.VMHosts) > 0, nodes: map[string]*Node{}, states: map[string]*NodeState{}, changed: make(chan struct{})}
	for _, name := range names {
		n, err := c.Node(name)
		if err != nil {
			return nil, err
		}
		w.nodes[name], w.states[name] = n, &NodeState{}
	}
	w.stopViews, w.stopEvents = w.follow(w.views), w.follow(w.events)
	return w, nil
}

// follow runs stream for each node until the caller calls stop.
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

// EventsOnly closes the view streams until the caller calls resume. Otherwise each daemon would send its view when its
// lease expires, and would use the shared CPUs in the middle of a timed crash.
func (w *Watch) EventsOnly() (resume func()) {
	w.stopViews()
	for name := range w.nodes {
		w.update(name, func(s *NodeState) { s.View, s.Err = nil, nil })
	}
	return func() { w.stopViews = w.follow(w.views) }
}

func (w *Watch) views(ctx context.Context, n *Node) {
	for ctx.Err() == nil {
		starts := n.starts.Load()
		for d, err := range n.Client().Watch(ctx) {
			if starts != n.starts.Load() { // Either daemon may have sent the view.
				break
			}
			w.update(n.Name, func(s *NodeState) { s.View, s.Err, s.starts = d, err, starts })
		}
		pause(ctx)
	}
}

// events follows a node's event stream. It identifies an event by its number and time, because a restarted daemon
// reuses numbers.
func (w *Watch) events(ctx context.Context, n *Node) {
	type eventID struct {
		number uint64
		at     uint64
	}
	known := map[eventID]bool{}
	for ctx.Err() == nil {
		for e, err := range n.Client().Follow(ctx, 0) {
			if err != nil {
				break
			}
			if id := (eventID{e.Number, e.AtNS}); !known[id] {
				known[id] = true
				w.update(n.Name, func(s *NodeState) { s.Events = append(s.Events, *e) })
			}
		}
		pause(ctx)
	}
}

func pause(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-time.After(retryInterval):
	}
}

func (w *Watch) update(name string, change func(*NodeState)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change(w.states[name])
	close(w.changed)
	w.changed = make(chan struct{})
}

// State returns what the node has reported so far. After a restart it omits the previous daemon's view, even if the
// watch has not yet noticed the end of that daemon's stream.
func (w *Watch) State(name string) NodeState {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.states[name]
	if s == nil {
		return NodeState{Err: fmt.Errorf("node %s is not being watched", name)}
	}
	current := NodeState{Events: slices.Clip(s.Events), Err: s.Err}
	if s.starts == w.nodes[name].starts.Load() {
		current.View = s.View
	}
	return current
}

// Until waits until ok returns true for each of the named nodes. It fails if ctx is done or if the daemon of one of
// these nodes exits. The error includes what, which describes the condition, and the state of the nodes.
func (w *Watch) Until(ctx context.Context, what string, names []string, ok func(name string, s NodeState) bool) error {
	return w.UntilAll(ctx, what, names, func(states map[string]NodeState) bool {
		for name, s := range states {
			if !ok(name, s) {
				return false
			}
		}
		return true
	})
}

// UntilAll is like Until, but evaluates one condition over all the named nodes.
func (w *Watch) UntilAll(ctx context.Context, what string, names []string, ok func(map[string]NodeState) bool) error {
	for {
		w.mu.Lock()
		changed := w.changed
		w.mu.Unlock()
		states := make(map[string]NodeState, len(names))
		for _, name := range names {
			states[name] = w.State(name)
		}
		if ok(states) {
			return nil
		}
		if ended := w.exitedDaemon(states); ended != nil {
			return fmt.Errorf("wait until %s: %w", what, ended)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("wait until %s: %w\n%s", what, context.Cause(ctx), w.describe(names, states))
		}
	}
}

// exitedDaemon returns an error if one of the unreachable daemons has exited.
func (w *Watch) exitedDaemon(states map[string]NodeState) error {
	for name, s := range states {
		n := w.nodes[name]
		if s.Err == nil || n == nil {
			continue
		}
		if _, err := n.process(); err == nil && n.PID() == 0 {
			return fmt.Errorf("the daemon of %s has exited; its log ends with:\n%s", name, n.LogTail(5))
		}
	}
	return nil
}

// describe formats the last state of each node.
func (w *Watch) describe(names []string, states map[string]NodeState) string {
	var b strings.Builder
	for _, name := range names {
		s := states[name]
		switch d := s.View; {
		case d == nil && s.Err != nil:
			fmt.Fprintf(&b, "  %s: %v; its log ends with:\n%s\n", name, s.Err, w.nodes[name].LogTail(3))
		case d == nil:
			fmt.Fprintf(&b, "  %s: no view received\n", name)
		default:
			fmt.Fprintf(&b, "  %s: instance %d epoch %d hash %s leader %s valid %v members %s\n",
				name, d.Instance, d.Epoch, d.Hash, d.Leader, d.Valid, strings.Join(Members(d), ","))
		}
	}
	return b.String()
}

// Members returns the sorted names of the members of a view.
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

// Agree reports whether all nodes have the same valid view, with exactly the given members.
func Agree(states map[string]NodeState, members []string) bool {
	want := slices.Sorted(slices.Values(members))
	var first *publish.Document
	for _, s := range states {
		d := s.View
		switch {
		case d == nil || !d.Valid || d.Epoch == 0:
			return false
		case first != nil: // The same hash implies the same members.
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

// Agreed waits until the named nodes share a valid view in which they are the only members, and returns that view.
func (w *Watch) Agreed(ctx context.Context, names ...string) (*publish.Document, error) {
	return w.agreed(ctx, "share a view in which they are the only members", names, func(*publish.Document) bool { return true })
}

// AllAlive is like Agreed, but also waits until every node reports all members as alive.
func (w *Watch) AllAlive(ctx context.Context, names ...string) (*publish.Document, error) {
	return w.agreed(ctx, "report each other as alive", names, func(d *publish.Document) bool { return d.Counts[view.Alive] == len(names) })
}

func (w *Watch) agreed(ctx context.Context, what string, names []string, also func(*publish.Document) bool) (*publish.Document, error) {
	var d *publish.Document
	what = fmt.Sprintf("%d nodes %s", len(names), what)
	err := w.UntilAll(ctx, what, names, func(states map[string]NodeState) bool {
		if !Agree(states, names) {
			return false
		}
		for _, s := range states {
			if !also(s.View) {
				return false
			}
		}
		d = states[names[0]].View
		return true
	})
	return d, err
}

// Install records when a node installed a view.
type Install struct {
	Node string
	At   rules.Time
}

// Removal describes how nodes were removed from the cluster view. It combines the events of all survivors, whose times
// are comparable because all nodes of a lab share one clock.
type Removal struct {
	// Fault is the time of the crash.
	Fault rules.Time
	// Record is the event of the leader that declared the failure. That is the group's leader, or the root if the whole
	// group failed.
	Record publish.EventDocument
	Epoch  publish.EventDocument // Epoch is the event of the root. It equals Record in a cluster with one group.
	// Installs lists when each survivor installed its first epoch without the nodes, earliest first.
	Installs []Install
}

// First returns the earliest installation of the view.
func (r *Removal) First() Install { return r.Installs[0] }

// Last returns the latest installation of the view.
func (r *Removal) Last() Install { return r.Installs[len(r.Installs)-1] }

// Decided returns the time from the fault to the commit of the first epoch without the nodes.
func (r *Removal) Decided() time.Duration { return r.Since(rules.Time(r.Epoch.CommitNS)) }

// Since returns the time from the fault to t.
func (r *Removal) Since(t rules.Time) time.Duration { return t.Since(r.Fault) }

// Removed waits until every survivor has installed an epoch that removes at least one of the crashed nodes. It returns
// an error if the survivors installed conflicting views.
func (w *Watch) Removed(ctx context.Context, fault rules.Time, crashed, survivors []string) (*Removal, error) {
	var r *Removal
	var conflict error
	what := fmt.Sprintf("%d nodes have removed %s", len(survivors), hostlist.Fold(crashed))
	group := slices.ContainsFunc(survivors, func(n string) bool { return w.sameGroup(n, crashed[0]) })
	err := w.UntilAll(ctx, what, survivors, func(states map[string]NodeState) bool {
		r, conflict = removal(fault, crashed, group, w.hasVMs, states)
		return r != nil || conflict != nil
	})
	if err == nil {
		err = conflict
	}
	return r, err
}

// sameGroup reports whether two nodes are in the same group.
func (w *Watch) sameGroup(a, b string) bool {
	x, y := w.nodes[a], w.nodes[b]
	return x != nil && y != nil && x.Segment == y.Segment
}

// removal builds a Removal from the survivors' events. It returns nil, nil until every survivor has installed the epoch
// and the root has reported the commit. If group is set, the crashed nodes' group has survivors, and its leader must
// have reported a commit too.
func removal(fault rules.Time, crashed []string, group, hasVMs bool, states map[string]NodeState) (*Removal, error) {
	r := &Removal{Fault: fault}
	var first *publish.EventDocument
	for name, s := range states {
		var installed *publish.EventDocument
		for i := range s.Events {
			e := &s.Events[i]
			if e.Kind != "installed" || rules.Time(e.InstallNS) < fault ||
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
		// A node can skip an epoch if the cluster has several groups or places VMs, so the survivors' epoch numbers may
		// differ in those cases.
		if e := installed; e.Instance != first.Instance || e.Level == 0 && !hasVMs && e.To != first.To || e.To == first.To && e.Hash != first.Hash {
			return nil, fmt.Errorf("survivors disagree: %s installed %d.%d %s, %s installed %d.%d %s",
				first.Node, first.Instance, first.To, first.Hash, e.Node, e.Instance, e.To, e.Hash)
		}
		r.Installs = append(r.Installs, Install{Node: name, At: rules.Time(installed.InstallNS)})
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
