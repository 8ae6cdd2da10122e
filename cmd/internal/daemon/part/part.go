// Package part defines how the other parts of Rollcall plug into the membership core of rollcalld. The main package
// passes each Part to daemon.Main. A part uses the daemon through a Core, and the event loop, the RPC server and the
// API know the parts only through a Registry. The daemon also runs without any part.
package part

import (
	"context"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/daemon/apiserver"
	"rollcall/cmd/internal/daemon/maintenance"
	"rollcall/cmd/internal/daemon/metric"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/daemon/window"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/protocol"
	"rollcall/dataplane/plane"
	"rollcall/view/publish"
)

// Part is a feature that runs in the daemon and builds on membership.
type Part interface {
	// Plug adds the part's services, routes and callbacks to a daemon that is about to start.
	Plug(r *Registry, core *Core) error
	// PlugWaiting adds the part's API routes, status and metrics to a daemon that cannot start yet. That daemon runs no
	// service and answers no RPC. refusal is the error for the commands that it cannot accept.
	PlugWaiting(r *Registry, state State, refusal error)
}

// State lets a part read what the event loop has published.
type State struct {
	Survey       *survey.Survey // Survey holds the published state and the configuration, and queries other daemons.
	HasValidView func() bool    // HasValidView reports whether the node holds a valid view.
}

// Core is what a running daemon offers to its parts. A part must not call Daemon before Plug has returned.
type Core struct {
	State
	Daemon      Daemon
	Log         zerolog.Logger
	Sender      *rpc.Sender
	Clock       *window.Clock
	Maintenance *maintenance.Store
}

// Daemon gives a part access to the event loop, the data plane and the RPC server.
type Daemon interface {
	// Offer passes an input to the event loop without waiting for the result.
	Offer(protocol.HostInput) error
	// Refresh returns when the event loop has published a new snapshot of the host.
	Refresh(context.Context) error
	// RecordEvent dates an event, logs it and stores it.
	RecordEvent(*protocol.Event)
	// ReportFindings publishes the cluster's findings, which are nil if they are unknown, and makes the degraded nodes
	// the last choice in elections. Only one goroutine may call it.
	ReportFindings(findings []publish.Finding, omitted int, degraded []string)

	// DescribePlane describes the data plane and the current state of its rails.
	DescribePlane() plane.Description
	// PlaneOptions returns the data plane's options with the keys, interfaces and addresses that it uses now.
	PlaneOptions() plane.Options

	// Connections returns the number of TCP connections that the daemon has accepted from other daemons.
	Connections() uint64
	// IsUnreached reports whether a peer has been answering for the grace period that it cannot connect back.
	IsUnreached() bool
}

// Registry holds everything that the parts add to the daemon. It must not change after the daemon has begun to serve.
type Registry struct {
	// Services run in their own goroutines until the context ends.
	Services []func(context.Context)
	// RPCs are answered for other daemons.
	RPCs []rpc.Route
	// API is served to local programs. The public routes are also served on the HTTP address.
	API []apiserver.Route

	// The API calls these to complete a response.
	OnStatus Callbacks[*publish.StatusDocument]
	OnStats  Callbacks[*publish.StatsDocument]
	OnScrape Callbacks[metric.Scrape]

	// The event loop calls these, so they must not block.
	BeforePublish Callbacks[*protocol.HostOutput] // before programs can read the view of a step, if it has one
	AfterInstall  Callbacks[*protocol.HostOutput] // after the API can read that view
	OnSnapshot    Notifications                   // after the loop has published a snapshot of the host

	// OnAnnouncement is called when the operators' announcements change. It must not block either.
	OnAnnouncement Notifications
}

// Callbacks lists the functions that receive a value.
type Callbacks[T any] []func(T)

// Call calls the functions in order.
func (c Callbacks[T]) Call(value T) {
	for _, f := range c {
		f(value)
	}
}

// Notifications lists the functions that are called after an event.
type Notifications []func()

// Call calls the functions in order.
func (n Notifications) Call() {
	for _, f := range n {
		f()
	}
}
