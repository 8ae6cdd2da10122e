// Package api answers the API, over the daemon's socket and over HTTP: from what the loop last showed (package
// snapshot), and from the rooms beside this one that have a matter of their own. It gives orders through Daemon, and
// touches nothing else of the process.
package api

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/history"
	"rollcall/cmd/internal/daemon/maintenance"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/daemon/vms"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
	"rollcall/dataplane"
	"rollcall/view/publish"
)

// Source answers the API by what the loop last showed, and by the kernel's word where something must be true at the
// moment. It never waits for the loop but for orders, and for a look at what is old.
type Source struct {
	*survey.Survey
	*history.Records
	*vms.Hosting
	Down     *maintenance.Store
	Measured *Measured
	Daemon   Daemon
}

// Daemon is the process that the API is a part of.
type Daemon interface {
	Health() Health                  // at this moment
	Frames() [control.Reasons]uint64 // that there were, by what became of them
	// Order has the loop take an order, and returns when it did, or why it does not.
	Order(ctx context.Context, o publish.Order, in control.HostInput) error
	Reload() error         // of the key file
	Unreadable(why string) // nobody is served at the address of the key http; empty: it is over
}

// Health is how a daemon itself fares.
type Health struct {
	Plane            dataplane.Description
	Started          time.Time
	Realtime, Locked bool
	Warnings         []string
	Uncalled         string        // why others cannot call it; empty: they can
	Out              time.Time     // since when the node is to stay out of the cluster; zero: it is not
	Failing          []rpc.Failing // who was called in vain of late

	Wakes, Steps, Asks, Messages, Views uint64 // of the loop
	Taken, Refused, Sent, Failed        uint64 // calls
}

// Waiting answers the API of a daemon that has no plane yet: of a node that is absent.
type Waiting struct {
	*Source
	what  string
	code  string
	since time.Time
}

// NewWaiting is for a daemon that waits for something since a while; code is for programs.
func NewWaiting(cfg *config.Config, what, code string, since time.Time) *Waiting {
	b := &snapshot.State{Config: cfg, Register: func() control.Register { return control.Register{} }, Now: dataplane.Now}
	b.SetHost(&snapshot.Host{Status: control.HostStatus{Group: control.Status{Role: "absent", Awaiting: what}}})
	around := &survey.Survey{State: b}
	s := &Source{
		Survey: around, Records: &history.Records{Survey: around}, Hosting: vms.New(around, func() bool { return false }, nil),
		Down: &maintenance.Store{}, Measured: NewMeasured(), Daemon: &idle{started: time.Now()},
	}
	return &Waiting{Source: s, what: what, code: code, since: since}
}

// Serve answers until ctx ends.
func (w *Waiting) Serve(ctx context.Context, socket net.Listener) error {
	return w.serve(ctx, socket, w)
}

// Status implements publish.Source.
func (w *Waiting) Status(ctx context.Context) publish.StatusDocument {
	d := w.Source.Status(ctx)
	d.AwaitingCode, d.AwaitingSince = w.code, w.since
	return d
}

// Do implements publish.Source.
func (w *Waiting) Do(context.Context, publish.Order) error {
	return fmt.Errorf("the daemon takes no orders yet, it waits: %s", w.what)
}

// idle is a daemon that waits: it does nothing.
type idle struct {
	started time.Time
	trouble snapshot.Notice
}

func (i *idle) Health() Health {
	h := Health{Started: i.started}
	if why := i.trouble.Text(); why != "" {
		h.Warnings = []string{why}
	}
	return h
}

func (*idle) Frames() (n [control.Reasons]uint64) { return n }

func (i *idle) Unreadable(why string) { i.trouble.Set(why) }

func (*idle) Reload() error { return errIdle }

func (*idle) Order(context.Context, publish.Order, control.HostInput) error { return errIdle }

var errIdle = errors.New("the daemon waits, and takes no orders yet")

// Look implements publish.Looker. It also has the view arrive that the kernel knows of already: no other one is valid.
func (s *Source) Look(ctx context.Context) {
	seen, within := s.Host(), lookWithin
	switch {
	case s.Stuck.Text() != "": // the loop may wait for that
	case seen == nil, s.Installed() == nil && s.Behind():
		within = beginWithin // else all would be told as absent
	case s.Now().Since(seen.At) < freshFor && !s.Behind():
		return
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	_ = s.Daemon.Order(ctx, publish.Order{}, control.HostInput{}) // a loop that is too busy is awake
	for changed := s.Changed(); s.Host() == nil || s.Behind(); changed = s.Changed() {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

const (
	freshFor    = time.Second            // what was seen is told for so long without another look
	lookWithin  = 250 * time.Millisecond // that a question waits for it
	beginWithin = 2 * time.Second        // likewise, for what a daemon that has just begun finds in its kernel
)
