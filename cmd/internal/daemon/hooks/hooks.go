// Package hooks runs the site's hook programs when the node's view or the cluster's findings change.
//
// The protocol never waits for a hook. Changes are queued and delivered in order. If the hooks fall too far behind, the
// newest changes are merged into one, which states how many it covers.
//
// Hooks are children of a separate process, the runner (runner.go). The daemon has a high priority and is protected
// from the OOM killer, and hooks must inherit neither.
package hooks

import (
	"context"
	"strconv"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/host/trusted"
	"rollcall/view"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// waitingMax is the length of the queue. Further changes are merged into its last entry.
const waitingMax = 64

// These are the values of Change.Event.
const (
	eventView     = "view"     // The node installed a view.
	eventValid    = "valid"    // The node's view became valid.
	eventInvalid  = "invalid"  // The view became invalid, because the node is partitioned or was removed.
	eventFindings = "findings" // A finding appeared or cleared.
)

// Change is the JSON document that a hook receives on its standard input.
type Change struct {
	Event string `json:"event"` // "view", "valid", "invalid" or "findings"
	publish.DiffDocument
	Node    string `json:"node"` // the node on which the hook runs
	Leader  string `json:"leader"`
	Valid   bool   `json:"valid"`
	Changes int    `json:"changes"` // the number of merged changes; 1 unless the hooks are too slow

	Findings []publish.Finding `json:"findings,omitempty"` // all findings after the change
	Appeared []publish.Finding `json:"appeared,omitempty"`
	Cleared  []publish.Finding `json:"cleared,omitempty"`
}

// Options configures Hooks.
type Options struct {
	Path    string        // a program, or a directory of programs
	Timeout time.Duration // the time limit for each program
	Node    string
	Socket  string // the path of the daemon's API socket
	Log     zerolog.Logger
	Ran     func(failed bool) // called after each program has run
}

// Hooks queues view changes and runs the programs for each. The daemon's event loop calls View and Valid, which do not
// block.
type Hooks struct {
	Options

	mu sync.Mutex
	// missed lists the nodes that were removed between the previous daemon's last view and this daemon's first.
	missed  []string
	last    viewState
	waiting []change
	more    chan struct{} // wakes Run; buffered
	runner  runner
}

// viewState is the node's view, its validity and the findings at one point in time.
type viewState struct {
	view     *view.ClusterView // nil before the first view
	valid    bool
	findings []publish.Finding
}

// change is a transition between two states.
type change struct {
	from, to viewState
	changes  int
}

// New returns a Hooks that has not seen a view yet.
func New(o Options) *Hooks { return &Hooks{Options: o, more: make(chan struct{}, 1)} }

// Missed records the nodes that were removed while no daemon was running. They are reported with the first view.
func (h *Hooks) Missed(removed []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.missed = removed
}

// View queues the installation of a view.
func (h *Hooks) View(v *view.ClusterView) {
	h.enqueue(func(m *viewState) { m.view = v })
}

// Valid queues a change of the view's validity.
func (h *Hooks) Valid(valid bool) {
	h.enqueue(func(m *viewState) { m.valid = valid })
}

// Findings queues a change of the findings. The list must be sorted, as in snapshot.Findings.
func (h *Hooks) Findings(findings []publish.Finding) {
	h.enqueue(func(m *viewState) { m.findings = findings })
}

func (h *Hooks) enqueue(update func(*viewState)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := h.last
	update(&now)
	if n := len(h.waiting); n == waitingMax {
		h.waiting[n-1].to = now
		h.waiting[n-1].changes++
	} else {
		h.waiting = append(h.waiting, change{from: h.last, to: now, changes: 1})
	}
	h.last = now
	select {
	case h.more <- struct{}{}:
	default:
	}
}

func (h *Hooks) next() (c change, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.waiting) == 0 {
		return c, false
	}
	c = h.waiting[0]
	h.waiting = append(h.waiting[:0:0], h.waiting[1:]...)
	return c, true
}

// Run runs the hooks for each queued change until ctx ends.
func (h *Hooks) Run(ctx context.Context) {
	defer h.runner.stop()
	for {
		select {
		case <-h.more:
		case <-ctx.Done():
			return
		}
		for c, ok := h.next(); ok && ctx.Err() == nil; c, ok = h.next() {
			h.runAll(ctx, &c)
		}
	}
}

// runAll runs every program for one change, sequentially.
func (h *Hooks) runAll(ctx context.Context, c *change) {
	programs, err := programsAt(h.Path)
	if err != nil {
		h.Log.Warn().Err(err).Msg("skipped a hook")
	}
	if len(programs) == 0 {
		return
	}
	o := job{Programs: programs, Change: h.describe(c), Socket: h.Socket, Timeout: h.Timeout}
	if c.to.view != nil {
		o.top = c.to.view.Top
	}
	ended := func(r *report) {
		line := h.Log.Debug()
		if r.Output != "" {
			line = h.Log.Info()
		}
		if r.Failure != "" {
			line = h.Log.Warn().Str("failure", r.Failure)
		}
		line.Str("program", r.Program).Str("event", o.Change.Event).Uint64("epoch", o.Change.To).Str("output", r.Output).
			Stringer("took", r.Took.Round(time.Millisecond)).Msg("hook finished")
		h.Ran(r.Failure != "")
	}
	if err := h.runner.run(ctx, &o, ended); err != nil && ctx.Err() == nil {
		ended(&report{Program: h.Path, Failure: err.Error()})
	}
}

func (h *Hooks) describe(c *change) *Change {
	d := &Change{Event: eventView, Node: h.Node, Valid: c.to.valid, Changes: c.changes}
	found := snapshot.CompareFindings(c.from.findings, c.to.findings)
	d.Findings, d.Appeared, d.Cleared = c.to.findings, found.Appeared, found.Cleared
	switch {
	case c.from.view != c.to.view:
	case c.from.valid == c.to.valid && len(d.Appeared)+len(d.Cleared) > 0:
		d.Event = eventFindings
	case d.Valid:
		d.Event = eventValid
	default:
		d.Event = eventInvalid
	}
	from, to := view.Differing(c.from.view, c.to.view)
	d.Leader = to.Leader
	d.DiffDocument = publish.NewDiff(from, to)
	if c.from.view == nil && c.to.view != nil {
		h.mu.Lock()
		d.Removed = append(d.Removed, h.missed...)
		h.mu.Unlock()
	}
	if from.Instance != to.Instance { // Epochs of different instances are not comparable.
		d.From = 0
	}
	return d
}

// variableMax is the maximum length of an environment variable. execve fails if one reaches 128 KiB.
const variableMax = 128<<10 - 64

// environment returns the complete environment of a hook. A node list that is too long is omitted, because an empty
// value would mean that there are no such nodes.
func (j *job) environment(members []string) []string {
	d := j.Change
	list := []string{
		"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
		"ROLLCALL_SOCKET=" + j.Socket,
		"ROLLCALL_EVENT=" + d.Event,
		"ROLLCALL_CLUSTER=" + d.Cluster,
		"ROLLCALL_NODE=" + d.Node,
		"ROLLCALL_LEADER=" + d.Leader,
		"ROLLCALL_INSTANCE=" + strconv.FormatUint(uint64(d.Instance), 10),
		"ROLLCALL_EPOCH=" + strconv.FormatUint(d.To, 10),
		"ROLLCALL_VALID=" + map[bool]string{true: "1", false: "0"}[d.Valid],
		"ROLLCALL_CHANGES=" + strconv.Itoa(d.Changes),
		"ROLLCALL_NNODES=" + strconv.Itoa(len(members)),
	}
	for _, of := range []struct {
		variable string
		nodes    []string
	}{
		{"ROLLCALL_NODES=", members}, {"ROLLCALL_JOINED=", d.Joined}, {"ROLLCALL_REMOVED=", d.Removed}, {"ROLLCALL_RESTARTED=", d.Restarted},
		{"ROLLCALL_DEGRADED=", publish.DegradedNodes(d.Findings)},
	} {
		if one := of.variable + hostlist.Fold(of.nodes); len(one) <= variableMax {
			list = append(list, one)
		}
	}
	return list
}

// programsAt returns the hooks at path. Only the default directory may be missing.
func programsAt(path string) ([]string, error) {
	return trusted.Programs(path, path == config.DefaultHooks)
}
