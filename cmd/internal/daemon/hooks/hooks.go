// Package hooks has programs of the site run when the view of a node changes.
//
// The membership never waits for them. What changed is queued, and told in order; where programs are slower than the
// cluster, what waits is told as one change, which says so. The programs are children of a process of its own, the
// runner: the daemon's threads have real-time priority and are the last to be killed when memory runs out, and nothing
// of that is for a program of the site.
package hooks

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/trusted"
	"rollcall/view"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// waitingMax is how many changes wait before the newest are told as one.
const waitingMax = 64

// The events.
const (
	eventView    = "view"    // the node installed a view
	eventValid   = "valid"   // it may trust its view again, or for the first time
	eventInvalid = "invalid" // it may not: it is cut off, or out
)

// Change is what a program reads on its standard input.
type Change struct {
	Event string `json:"event"` // view | valid | invalid
	publish.DiffDocument
	Node    string `json:"node"` // where the program runs
	Leader  string `json:"leader"`
	Valid   bool   `json:"valid"`
	Changes int    `json:"changes"` // how many are told as this one; 1, unless the programs are too slow
}

// Options say what to run, and for whom.
type Options struct {
	Path    string        // of a program, or of a folder of them
	Timeout time.Duration // for each program
	Node    string
	Socket  string // of the daemon's API
	Log     zerolog.Logger
	Ran     func(failed bool) // is told of every program that ran
}

// Hooks has the programs told. View and Valid are for the daemon's loop, and return at once.
type Hooks struct {
	Options

	mu      sync.Mutex
	missed  []string // who went between the last view of an earlier daemon and the first of this one
	last    moment
	waiting []change
	more    chan struct{} // has room for one
	runner  runner
}

// moment is what the node held at one time.
type moment struct {
	view  *view.ClusterView // nil: none yet
	valid bool
}

// change is the way from one moment to another.
type change struct {
	from, to moment
	changes  int
}

// New is ready for the first view of a node.
func New(o Options) *Hooks { return &Hooks{Options: o, more: make(chan struct{}, 1)} }

// Missed notes who went before the first view, since a daemon had told programs of them.
func (h *Hooks) Missed(removed []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.missed = removed
}

// View notes that the node installed a view.
func (h *Hooks) View(v *view.ClusterView) {
	h.note(func(m *moment) { m.view = v })
}

// Valid notes that the node may trust its view from now on, or no longer.
func (h *Hooks) Valid(valid bool) {
	h.note(func(m *moment) { m.valid = valid })
}

func (h *Hooks) note(what func(*moment)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := h.last
	what(&now)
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

// Run tells the programs of each change until ctx ends.
func (h *Hooks) Run(ctx context.Context) {
	defer h.runner.end()
	for {
		select {
		case <-h.more:
		case <-ctx.Done():
			return
		}
		for c, ok := h.next(); ok && ctx.Err() == nil; c, ok = h.next() {
			h.tell(ctx, &c)
		}
	}
}

// tell has every program run for a change, one after another.
func (h *Hooks) tell(ctx context.Context, c *change) {
	programs, err := programsAt(h.Path)
	if err != nil {
		h.Log.Warn().Err(err).Msg("a hook does not run")
	}
	if len(programs) == 0 {
		return
	}
	o := order{Programs: programs, Change: h.describe(c), Socket: h.Socket, Timeout: h.Timeout}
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
			Stringer("took", r.Took.Round(time.Millisecond)).Msg("a hook ran")
		h.Ran(r.Failure != "")
	}
	if err := h.runner.run(ctx, &o, ended); err != nil && ctx.Err() == nil {
		ended(&report{Program: h.Path, Failure: err.Error()})
	}
}

func (h *Hooks) describe(c *change) *Change {
	d := &Change{Event: eventView, Node: h.Node, Valid: c.to.valid, Changes: c.changes}
	if c.from.view == c.to.view {
		d.Event = eventInvalid
		if d.Valid {
			d.Event = eventValid
		}
	}
	from, to := view.Differing(c.from.view, c.to.view)
	d.Leader = to.Leader
	d.DiffDocument = publish.NewDiff(from, to)
	if c.from.view == nil && c.to.view != nil {
		h.mu.Lock()
		d.Removed = append(d.Removed, h.missed...)
		h.mu.Unlock()
	}
	if from.Instance != to.Instance { // whose epochs are others
		d.From = 0
	}
	return d
}

// variableMax is how long a variable may be: the kernel refuses programs with one of 128 KiB.
const variableMax = 128<<10 - 64

// environment is all that a program finds in its environment. A list that would be too long is left out: an empty one
// would say that there is nobody.
func (o *order) environment(members []string) []string {
	d := o.Change
	list := []string{
		"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
		"ROLLCALL_SOCKET=" + o.Socket,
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
	}{{"ROLLCALL_NODES=", members}, {"ROLLCALL_JOINED=", d.Joined}, {"ROLLCALL_REMOVED=", d.Removed}, {"ROLLCALL_RESTARTED=", d.Restarted}} {
		if one := of.variable + hostlist.Fold(of.nodes); len(one) <= variableMax {
			list = append(list, one)
		}
	}
	return list
}

// programsAt lists what is to run: the program at path or, where that is a folder, the programs in it by name. What
// others than the daemon's user could change or replace does not run, and is told in the error.
func programsAt(path string) (programs []string, err error) {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist) && path == config.DefaultHooks:
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("look for hooks: %w", err)
	case !info.IsDir():
		if err := trusted.Path(path); err != nil {
			return nil, err
		}
		return []string{path}, nil
	}
	if err := trusted.Path(path); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, fmt.Errorf("look for hooks: %w", err)
	}
	var refused []error
	for _, e := range entries {
		at := filepath.Join(path, e.Name())
		info, err := os.Stat(at)
		if err != nil && e.Type() == fs.ModeSymlink && !leftover(e.Name()) { // a service sees no /home, and its own /tmp
			refused = append(refused, fmt.Errorf("follow the link: %w; have it lead to what the daemon sees", err))
		}
		if leftover(e.Name()) || err != nil || !info.Mode().IsRegular() || info.Mode()&0o111 == 0 {
			continue
		}
		if err := trusted.Path(at); err != nil {
			refused = append(refused, err)
			continue
		}
		programs = append(programs, at)
	}
	return programs, errors.Join(refused...)
}

// leftover tells files that editors and package managers leave beside others.
func leftover(name string) bool {
	return strings.HasPrefix(name, ".") || strings.HasSuffix(name, "~") || strings.Contains(name, ".dpkg-") || strings.Contains(name, ".rpm")
}
