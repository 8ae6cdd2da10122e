// Package part defines how the other parts of Rollcall plug into the membership core of rollcalld. The event loop, the
// RPC server and the API know the parts only through a Registry, which parts.go in package daemon fills.
package part

import (
	"context"

	"rollcall/cmd/internal/daemon/metric"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/protocol"
	"rollcall/view/publish"
)

// Part is a feature that runs in the daemon and builds on membership.
type Part interface {
	// PlugInto adds the part's routes, handlers and callbacks to r.
	PlugInto(r *Registry)
}

// Registry holds everything that the parts add to the daemon. It must not change after the daemon has begun to serve.
type Registry struct {
	// Services run in their own goroutines until the context ends.
	Services []func(context.Context)
	// RPCs are answered for other daemons.
	RPCs []rpc.Route

	// VMHandlers and Finder answer the API's requests about VMs and findings, so both must be set. Package publish
	// declares their paths and permissions, because it is public and also serves the API for other programs.
	VMHandlers
	publish.Finder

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

// VMHandlers answers the API's requests whose paths begin with /v1/virtual.
type VMHandlers interface {
	publish.Provider
	publish.Consoles
	publish.DiskManager
	publish.StorageReceiver
	publish.SurveySizer
}

// Plug adds parts to the registry.
func (r *Registry) Plug(parts ...Part) {
	for _, p := range parts {
		p.PlugInto(r)
	}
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
