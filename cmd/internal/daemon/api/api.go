// Package api implements the daemon's API and its Prometheus metrics, on the Unix socket and over HTTP. Package publish
// defines the documents, and package apiserver has the routes and checks the requests. This package fills the documents
// in.
//
// It reads the state that the event loop has published (package snapshot), and uses the packages history, maintenance
// and survey. Its only other access to the daemon is the Daemon interface. VMs and the search for sick nodes add their
// routes, status and metrics through a part.Registry. Read api.go first, and then view.go. inquiry.go adds what
// only other groups know.
package api

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/history"
	"rollcall/cmd/internal/daemon/maintenance"
	"rollcall/cmd/internal/daemon/part"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/cmd/internal/rpc/datagram"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/view"
	"rollcall/view/publish"
)

// Source implements apiserver.Source. It answers from the state that the event loop published last, and reads the
// kernel's register for values that must be current, such as the lease. It waits for the loop only to execute a command
// or to refresh stale state.
type Source struct {
	*survey.Survey
	*history.Records
	part.Registry
	Maintenance *maintenance.Store
	Instruments *Instruments
	Daemon      Daemon
	Sender      *rpc.Sender // Sender carries the queries to other groups. It is nil if the daemon cannot start.

	cache statesCache
	// overdue is the last view whose successor was not installed before the timeout of Refresh.
	overdue atomic.Pointer[view.ClusterView]
}

// PartState returns what the parts may read.
func (s *Source) PartState() part.State {
	return part.State{Survey: s.Survey, HasValidView: s.HasValidView}
}

// Daemon is the part of the daemon that the API may call.
type Daemon interface {
	Health() Health                // Health returns the daemon's current status.
	Frames() [rules.Reasons]uint64 // Frames returns the data plane's frame counters, by outcome.
	// Submit passes an operator command to the event loop. It returns when the loop has processed the command, or with
	// the reason why the command was refused.
	Submit(ctx context.Context, o publish.Order, in protocol.HostInput) error
	Reload() error // Reload reads the key file again.
	// SetHTTPWarning reports why the HTTP address cannot be served. An empty string clears the warning.
	SetHTTPWarning(why string)
}

// Health is the status of the daemon process.
type Health struct {
	Plane            plane.Description
	Started          time.Time
	Realtime, Locked bool
	Warnings         []string
	InboundFailure   string        // why peers cannot connect to this daemon; empty if they can
	LeftAt           time.Time     // when an operator made the node leave; zero if the node may join
	LeaveUnsaved     bool          // whether the last leave or join is not on disk
	Failing          []rpc.Failing // the peers whose RPCs have failed recently
	LacksNextKey     bool          // whether a peer holds a later key than this daemon
	RecordedInstance uint32        // the instance in the node's record when the daemon started; 0 if there was none

	// These are the event loop's counters. FramesSent excludes heartbeats.
	Wakes, Steps, FramesSent, Messages, Views uint64
	// These are the RPC counters: inbound messages that were accepted or rejected, and outbound ones that were
	// delivered or failed.
	Accepted, Refused, Sent, Failed uint64
	Datagrams                       datagram.Counts
	FailedDatagrams                 uint64
}

// Waiting serves the API of a daemon that cannot start yet and has no data plane. It shows the node as absent.
type Waiting struct {
	*Source
	what  string
	code  string
	since time.Time
}

// NewWaiting returns the API of a daemon that has been waiting to start since the given time. The argument what
// describes the missing prerequisite, and code is its machine-readable form.
func NewWaiting(cfg *config.Config, what, code string, since time.Time, parts ...part.Part) *Waiting {
	state := &snapshot.State{Config: cfg, Register: func() rules.Register { return rules.Register{} }, Now: plane.Now}
	state.SetHost(&snapshot.Host{Status: protocol.HostStatus{Group: protocol.Status{Role: protocol.RoleAbsent, Awaiting: what}}})
	surveyor := &survey.Survey{State: state}
	s := &Source{
		Survey: surveyor, Records: &history.Records{Survey: surveyor},
		Maintenance: &maintenance.Store{}, Instruments: NewInstruments(), Daemon: &idle{started: time.Now()},
	}
	w := &Waiting{Source: s, what: what, code: code, since: since}
	for _, p := range parts {
		p.PlugWaiting(&s.Registry, s.PartState(), w.refusal())
	}
	return w
}

// Serve handles requests until ctx ends.
func (w *Waiting) Serve(ctx context.Context, socket net.Listener) error {
	return w.serve(ctx, socket, w)
}

// Status implements apiserver.Source.
func (w *Waiting) Status(ctx context.Context) publish.StatusDocument {
	d := w.Source.Status(ctx)
	d.AwaitingCode, d.AwaitingSince = w.code, w.since
	return d
}

// Do implements apiserver.Source.
func (w *Waiting) Do(context.Context, publish.Order) error { return w.refusal() }

// Expect implements apiserver.Source.
func (w *Waiting) Expect(context.Context, publish.Expectation) ([]string, error) {
	return nil, w.refusal()
}

func (w *Waiting) refusal() error { return fmt.Errorf("%w: %s", errIdle, w.what) }

// idle implements Daemon for a daemon that has not started yet.
type idle struct {
	started     time.Time
	httpWarning snapshot.Notice
}

func (i *idle) Health() Health {
	h := Health{Started: i.started}
	if why := i.httpWarning.Text(); why != "" {
		h.Warnings = []string{why}
	}
	return h
}

func (*idle) Frames() (n [rules.Reasons]uint64) { return n }

func (i *idle) SetHTTPWarning(why string) { i.httpWarning.Set(why) }

func (*idle) Reload() error { return errIdle }

func (*idle) Submit(context.Context, publish.Order, protocol.HostInput) error { return errIdle }

var errIdle = errors.New("the daemon cannot accept commands yet because it is waiting to start")
