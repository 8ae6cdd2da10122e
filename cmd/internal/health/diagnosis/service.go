// Package diagnosis connects the search for degraded nodes (package degraded), which is a state machine without I/O, to
// the prober, the check of the host and the RPC transport. It runs next to the event loop and reads only the loop's
// snapshots, so it cannot delay the protocol.
//
// Read service.go first. membership.go supplies the members and leaders, pings.go sends pings, connections.go sends TCP
// probes, and courier.go sends messages. directory.go remembers which peers answer pings and at which addresses, and
// targets.go answers that question for other daemons. findings.go converts between the types of the packages.
// rpcs.go declares the RPCs, reporter.go shows the findings in the API, and part.go plugs all this into the daemon.
package diagnosis

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/window"
	"rollcall/cmd/internal/health/degraded"
	"rollcall/cmd/internal/health/hostcheck"
	"rollcall/cmd/internal/host/quiet"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/view"
	"rollcall/view/publish"
)

// Transport reaches other daemons. Client implements it.
type Transport interface {
	AddPeer(*rules.Peer)
	AcceptsTCP(ctx context.Context, address string, wake bool) (bool, error)
	PostDegraded(ctx context.Context, to string, message []byte) error
	QueryTargets(ctx context.Context, to string, q TargetQuery) ([]rules.Peer, error)
}

// Options connect a Service to the rest of the daemon.
type Options struct {
	State     *snapshot.State
	Transport Transport
	Clock     *window.Clock
	Log       zerolog.Logger

	// Plane returns the data plane's options with the current keys and addresses.
	Plane func() plane.Options
	// Rails describes the current state of each rail.
	Rails func() []plane.OnRail
	// Accepted returns the number of TCP connections that the daemon has accepted.
	Accepted func() uint64
	// IsUnreached reports whether a peer has been answering for the grace period that it cannot connect back.
	IsUnreached func() bool
	// Refresh returns when the event loop has published a new snapshot of the host.
	Refresh func(context.Context) error
	// IsAnnounced reports whether an operator has announced that a node will be down or unreachable.
	IsAnnounced func(node string) bool
	// Acknowledged returns an operator's acknowledgment of the finding with the given ID, or nil.
	Acknowledged func(id string) *publish.Expected
	// Report receives the cluster's findings whenever they change, and the nodes that should not lead. The list
	// of findings is nil if they are unknown.
	Report func(findings []publish.Finding, omitted int, degraded []string)
}

// inboxMax is the number of messages that may wait for the state machine. It has room for one from each member of a
// group and from each group leader.
const inboxMax = 2 * rules.Slots

var errBusy = errors.New("too many pending messages about degraded nodes; try again")

// Service runs the search for degraded nodes on one node.
type Service struct {
	Options
	directory *directory
	inbox     chan *degraded.Message
	changed   chan struct{}                         // changed is signaled when an input of a step has changed.
	checked   atomic.Pointer[[]publish.CheckResult] // checked holds the last results of the host check.
	noticed   outline                               // noticed belongs to the caller of Notice.

	checker     *hostcheck.Checker
	connections chan degraded.Connection
	outdated    atomic.Bool   // outdated is true if the findings must be reported again.
	forwarding  turns         // forwarding orders the queries that this node forwards.
	refreshing  chan struct{} // refreshing is full while a query waits for Refresh.

	// The remaining fields belong to the goroutine of Run.
	started    time.Time
	isResumed  bool // isResumed is true if the node was a member when the daemon started, so the host has not just booted.
	machine    *degraded.Machine
	membership membership
	pinger     *pinger
	courier    *courier
}

// New returns a Service that does nothing until Run is called.
func New(o Options) *Service {
	cfg, register := o.State.Config, o.State.Register()
	s := &Service{Options: o, started: time.Now(), inbox: make(chan *degraded.Message, inboxMax), changed: make(chan struct{}, 1)}
	s.refreshing, s.connections = make(chan struct{}, 1), make(chan degraded.Connection, connectionsMax)
	s.checker = hostcheck.New(func(results []publish.CheckResult) {
		s.checked.Store(&results)
		s.wake()
	})
	s.directory = newDirectory(o.State, s.Targets, func() []view.Identity { return s.machine.FarPeers() })
	s.membership = membership{state: o.State, isAnnounced: o.IsAnnounced}
	s.pinger = newPinger(o.State, s.directory, o.Plane)
	s.courier = &courier{transport: o.Transport, find: s.directory.find, log: o.Log}
	s.isResumed = register.State == rules.RegisterMember
	settings := degraded.Config{
		Self: cfg.Node, Grace: cfg.GracePeriod, ReplyTimeout: replyTimeout(cfg), Seed: rand.Uint64(),
		Resumed: s.isResumed, CheckPeriod: cfg.CheckInterval + cfg.CheckTimeout,
	}
	if cfg.Probes == config.On {
		settings.Rails = len(cfg.Interfaces)
	}
	s.machine = degraded.New(settings)
	return s
}

// Deliver queues a message from another daemon. It does not block.
func (s *Service) Deliver(m *degraded.Message) error {
	select {
	case s.inbox <- m:
		return nil
	default:
		return errBusy
	}
}

// Notice wakes the service if the members or leaders have changed. The event loop calls it after each snapshot.
func (s *Service) Notice() {
	if now := outlineOf(s.State); now != s.noticed {
		s.noticed = now
		s.wake()
	}
}

// NoticeAcknowledgments makes the service report the findings again. It does not block.
func (s *Service) NoticeAcknowledgments() {
	s.outdated.Store(true)
	s.wake()
}

func (s *Service) wake() {
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

// Run steps the state machine until ctx ends.
func (s *Service) Run(ctx context.Context) {
	var hostCheck sync.WaitGroup
	defer hostCheck.Wait()
	defer s.pinger.close()
	if cfg := s.State.Config; cfg.HostCheck == config.On {
		options := hostcheck.OptionsOf(cfg)
		options.LockFile, options.Align = cfg.Socket+".checks", s.Clock.Align
		if !s.isResumed {
			options.Grace = hostcheck.BootGrace
		}
		hostCheck.Go(func() { s.checker.Run(ctx, options) })
	}
	timer := quiet.NewTimer(0)
	defer timer.Close()
	for {
		var message *degraded.Message
		select {
		case <-ctx.Done():
			return
		case message = <-s.inbox:
		case <-s.changed:
		case <-timer.C:
		}
		timer.Reset(time.Until(s.step(ctx, message)))
	}
}

// step runs one step of the state machine, performs its effects, and returns the time of the next step.
func (s *Service) step(ctx context.Context, message *degraded.Message) time.Time {
	in := degraded.Input{Now: time.Now(), Window: s.Clock.Last(), Message: message, Results: s.pinger.collect(ctx), Stale: staleSlots(s.State)}
	for len(s.connections) > 0 {
		in.Connections = append(in.Connections, <-s.connections)
	}
	if in.Cluster, in.Removed = s.membership.update(in.Now); in.Cluster != nil {
		s.directory.prune()
	}
	in.Host, in.HostPending = s.hostFaults(in.Now)
	in.HostChecked, in.Accepted = true, s.Accepted()
	leader, self := s.membership.last.leader, s.State.Config.Node
	in.LeadsUnreached, in.AnotherLeads = leader == self && s.IsUnreached(), leader != self && leader != ""
	if s.membership.isRoot() {
		quiet.AllowPreemption() // In a large cluster with many faults, a verdict takes tens of milliseconds.
	}
	out := s.machine.Step(in)
	s.pinger.send(ctx, withoutMissingRails(out.Pings, s.machine.Verdict().Findings, s.State.Config.Interfaces))
	s.courier.send(ctx, out.Sends)
	s.connect(ctx, out.Connects)
	if outdated := s.outdated.Swap(false); (out.Changed || outdated) && s.machine.Known() {
		verdict := s.machine.Verdict()
		s.Report(publicFindings(s.State.Config, verdict.Findings, s.Acknowledged), verdict.Omitted, s.machine.Demoted())
	} else if out.Changed && s.machine.StepsDown() {
		s.Log.Warn().Msg("no TCP connection reaches this daemon, so it gives up its leadership; check the host's firewall")
		s.Report(nil, 0, []string{self})
	} else if out.Changed {
		s.Report(nil, 0, nil)
	}
	return out.Wake
}
