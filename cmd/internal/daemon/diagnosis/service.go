// Package diagnosis connects the search for degraded nodes (package degraded), which is a state machine without I/O, to
// the prober, the check of the host and the RPC transport. It runs next to the event loop and reads only the loop's
// snapshots, so it cannot delay the protocol.
//
// Read service.go first. membership.go supplies the members and leaders, pings.go sends pings, and courier.go sends
// messages. directory.go remembers which peers answer pings and at which addresses, and targets.go answers that
// question for other daemons. findings.go converts between the types of the packages.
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
	"rollcall/cmd/internal/degraded"
	"rollcall/cmd/internal/hostcheck"
	"rollcall/cmd/internal/rpc"
	"rollcall/cmd/internal/schedule/quiet"
	"rollcall/control"
	"rollcall/dataplane"
	"rollcall/view"
	"rollcall/view/publish"
)

// Transport is the part of rpc.Sender that the service uses.
type Transport interface {
	AddPeer(*control.Peer)
	PostDegraded(ctx context.Context, to string, message []byte) error
	QueryTargets(ctx context.Context, to string, q rpc.TargetQuery) ([]control.Peer, error)
}

// Options connect a Service to the rest of the daemon.
type Options struct {
	State     *snapshot.State
	Transport Transport
	Log       zerolog.Logger

	// Plane returns the data plane's options with the current keys and addresses.
	Plane func() dataplane.Options
	// Refresh returns when the event loop has published a new snapshot of the host.
	Refresh func(context.Context) error
	// IsAnnounced reports whether an operator has announced that a node will be down or unreachable.
	IsAnnounced func(node string) bool
	// Report receives the cluster's findings whenever they change, and the nodes that they make degraded. The
	// list is nil if the findings are unknown.
	Report func(findings []publish.Finding, omitted int, degraded []string)
}

// inboxMax is the number of messages that may wait for the state machine. It has room for one from each member of a
// group and from each group leader.
const inboxMax = 2 * control.Slots

var errBusy = errors.New("too many pending messages about degraded nodes; try again")

// Service runs the search for degraded nodes on one node.
type Service struct {
	Options
	directory *directory
	inbox     chan *degraded.Message
	changed   chan struct{}                        // changed is signaled when faults or the membership have changed.
	faults    atomic.Pointer[[]degraded.HostFault] // faults holds a result of the host check until a step takes it.
	noticed   outline                              // noticed belongs to the caller of Notice.

	refreshing chan struct{} // refreshing is full while a query waits for Refresh.

	// The remaining fields belong to the goroutine of Run.
	machine    *degraded.Machine
	membership membership
	pinger     *pinger
	courier    *courier
}

// New returns a Service that does nothing until Run is called.
func New(o Options) *Service {
	cfg, register := o.State.Config, o.State.Register()
	s := &Service{Options: o, inbox: make(chan *degraded.Message, inboxMax), changed: make(chan struct{}, 1)}
	s.refreshing = make(chan struct{}, 1)
	s.directory = newDirectory(o.State, s.Targets, func() []view.Identity { return s.machine.FarPeers() })
	s.membership = membership{state: o.State, isAnnounced: o.IsAnnounced}
	s.pinger = newPinger(o.State, s.directory, o.Plane)
	s.courier = &courier{transport: o.Transport, find: s.directory.find, log: o.Log}
	settings := degraded.Config{
		Self: cfg.Node, Grace: cfg.GracePeriod, ReplyTimeout: replyTimeout(cfg), Seed: rand.Uint64(),
		Resumed: register.State == control.RegisterMember,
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
	if s.State.Config.HostCheck == config.On {
		hostCheck.Go(func() { s.checkHost(ctx) })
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
	in := degraded.Input{Now: time.Now(), Message: message, Results: s.pinger.collect(ctx)}
	if in.Cluster, in.Removed = s.membership.update(in.Now); in.Cluster != nil {
		s.directory.prune()
	}
	if faults := s.faults.Swap(nil); faults != nil {
		in.Host, in.HostChecked = *faults, true
	}
	if s.membership.isRoot() {
		quiet.AllowPreemption() // In a large cluster with many faults, a verdict takes tens of milliseconds.
	}
	out := s.machine.Step(in)
	s.pinger.send(ctx, out.Pings)
	s.courier.send(ctx, out.Sends)
	if out.Changed && s.machine.Known() {
		verdict := s.machine.Verdict()
		s.Report(publicFindings(s.State.Config, verdict.Findings), verdict.Omitted, degradedNodes(verdict.Findings))
	} else if out.Changed {
		s.Report(nil, 0, nil)
	}
	return out.Wake
}

// checkHost runs the checks of the host until ctx ends.
func (s *Service) checkHost(ctx context.Context) {
	cfg := s.State.Config
	checker := hostcheck.New(s.Log, func(failures []hostcheck.Failure) {
		s.faults.Store(new(hostFaults(failures)))
		s.wake()
	})
	checker.Run(ctx, hostcheck.Options{
		Programs: cfg.CheckPrograms, Paths: cfg.CheckPaths, Interval: cfg.CheckInterval, Timeout: cfg.CheckTimeout,
		LockFile: cfg.Socket + ".checks",
	})
}
