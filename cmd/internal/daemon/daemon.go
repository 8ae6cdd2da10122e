package daemon

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"

	"rollcall/cmd/internal/daemon/api"
	"rollcall/cmd/internal/daemon/readers"
	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/packaging/version"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
	"rollcall/view/publish"
)

// daemon holds the event loop of a node and the services that run next to it.
type daemon struct {
	*effectRunner
	plan *plan
	// sender always uses the configured node name. effectRunner.sender differs from it while the node leaves under a
	// previous name.
	sender    *rpc.Sender
	server    *rpc.Server
	keys      *keyring
	frameKeys atomic.Pointer[wire.Keys] // the keys that the data plane holds
	api       *api.Source
	loop      *loop
	addresses *addressTracker
	locked    bool // whether the process has locked its memory
	started   time.Time
	context   context.Context // context outlives an API request, for the key withdrawal that a reload starts.
}

// In a cluster of more than largeClusterSize nodes, most of the heap is the inventory and the view, which live long.
// Go's default would let the heap grow to twice their size on every node, so the daemon collects garbage earlier.
const (
	largeClusterSize      = 20_000
	largeClusterGCPercent = 30
)

// run runs the daemon until ctx ends, and returns nil after a graceful shutdown. The kernel keeps answering heartbeats
// for the node afterwards.
func run(ctx context.Context, p *plan, log zerolog.Logger) error {
	if err := p.open(); err != nil {
		return err
	}
	defer p.close()
	l, plane := p.resources.listeners, p.resources.plane
	// Memory is locked only now, so that the memory used for loading the BPF programs can be released.
	locked := !p.args.isPrivate && tryLockMemory(log)
	if p.cfg.Size() > largeClusterSize && os.Getenv("GOGC") == "" {
		debug.SetGCPercent(largeClusterGCPercent)
	}

	previous := p.findPreviousIdentity(plane)
	if previous != nil {
		// They belong to the node's previous groups.
		p.control.Held, p.control.Departures = [rules.Places][]*rules.Roster{}, nil
	}

	ctx, stop := context.WithCancel(ctx)
	defer stop()
	services, ctx := errgroup.WithContext(ctx)
	d, err := newDaemon(ctx, services, p, locked, log)
	if err != nil {
		return err
	}
	defer d.sender.Close()
	d.warnings.host.check(time.Now())
	d.serve(ctx, services, l)
	description := plane.Describe()
	d.logStart(&description)

	err = confined(func() error { return d.runLoop(ctx, previous) })
	d.publisher.Retire()
	stop()
	d.cache.Close()
	d.maintenance.Writer.Close()
	if failed := services.Wait(); err == nil {
		err = failed
	}
	d.records.Close()
	switch {
	case err != nil:
	case description.Plane == "kernel":
		log.Info().Msg("rollcalld stopped; the kernel keeps answering heartbeats for this node")
	default:
		log.Info().Msg("rollcalld stopped; this node answers no heartbeats until the daemon is started again")
	}
	return err
}

// confined calls the loop. A build for tests replaces it, to check the loop's system calls (strict_loop.go).
var confined = func(loop func() error) error { return loop() }

// runLoop runs the event loop until ctx ends. Before that, the node leaves under its previous identity if it has one,
// and leaves again if an operator has asked it to stay out.
func (d *daemon) runLoop(ctx context.Context, previous *previousIdentity) error {
	if d.plan.resources.diskFull {
		d.loop.disk.put(&d.plan.control.Record)
	}
	if previous != nil {
		if err := d.leaveAsPrevious(ctx, previous); err != nil {
			return err
		}
	}
	if since := d.warnings.leave.leftAt(); !since.IsZero() {
		if err := d.loop.runCommand(protocol.CommandLeave, "requested by an operator on "+since.Format(time.DateTime)); err != nil {
			return err
		}
	}
	return d.loop.run(ctx)
}

// deliver passes a message from another daemon to the loop.
func (d *daemon) deliver(m protocol.Message, processed func()) error {
	d.sender.ReceivedFrom(&m.From)
	return d.loop.offer(input{HostInput: protocol.HostInput{Message: &m}, processed: processed})
}

// serve starts all services that run next to the loop.
func (d *daemon) serve(ctx context.Context, services *errgroup.Group, l *listeners) {
	services.Go(func() error { return d.api.Serve(ctx, l.api) })
	services.Go(func() error { return readers.ServePages(ctx, l.pages, readerPages(d.plane.Pages(), d.plan.cfg)) })
	services.Go(func() error { return d.watchers.Serve(ctx, l.watchers) })
	for _, daemons := range l.daemons {
		d.addresses.listeners.start(daemons.Addr().String(), daemons)
	}
	own := []func(context.Context){d.notifier.run, d.records.Run, d.hooks.Run, d.warnings.host.run, d.clockSync.Run, d.maintenance.Run}
	for _, run := range append(own, d.parts.Services...) {
		services.Go(func() error { run(ctx); return nil })
	}
	services.Go(func() error { d.keys.reloadOnSignal(ctx, d.plan.hangups, d.Reload); return nil })
	services.Go(func() error { afterEachBurst(ctx, d.records.NextEvent, new(memoryReleaser).release); return nil })
	services.Go(func() error { d.cache.Run(); return nil })
	services.Go(func() error { d.maintenance.Writer.Run(); return nil })
	sharesMap := d.plane.Describe().Plane == "kernel"
	services.Go(func() error { d.warnings.limits.watch(ctx, d.plan.cfg, sharesMap, d.clock); return nil })
}

// logStart logs the daemon's version and setup, and any warnings.
func (d *daemon) logStart(description *plane.Description) {
	cfg := d.plan.cfg
	line := d.log.Info().Str("version", version.String()).Str("cluster", cfg.Cluster).
		Str("plane", description.Plane).Str("attach", description.Attach).Str("transport", description.Transport).
		Strs("interfaces", cfg.Interfaces).Strs("addresses", addressesOf(description.Rails)).Str("rpc", d.plan.control.Self.RPC).
		Bool("adopted", description.Adopted).Bool("realtime", isRealtime()).Bool("locked", d.locked)
	if len(description.Refused) > 0 {
		line = line.Strs("refused", description.Refused)
	}
	if description.GaveUp != "" {
		d.log.Warn().Str("cluster", description.GaveUp).Msg("detached BPF programs left by the previous configuration")
	}
	line.Msg("rollcalld started")
	d.warnings.logger.update(d.warnings.all(description))
}

// Health implements api.Daemon.
func (d *daemon) Health() api.Health {
	description, n := d.plane.Describe(), &d.loop.counts
	h := api.Health{
		Plane: description, Started: d.started, Realtime: isRealtime(), Locked: d.locked,
		Warnings: d.warnings.all(&description), InboundFailure: d.warnings.inboundFailure(0),
		LeftAt: d.warnings.leave.leftAt(), LeaveUnsaved: d.warnings.leave.isUnsaved(), Failing: d.sender.Failing(),
		LacksNextKey: d.plan.identity.LacksNextKey(), RecordedInstance: d.plan.control.Record.Instance,
		Wakes: n.wakes.Load(), Steps: n.steps.Load(), FramesSent: n.frames.Load(), Messages: n.messages.Load(), Views: n.views.Load(),
	}
	h.Accepted, h.Refused = d.server.Counts()
	h.Sent, h.Failed = d.sender.Counts()
	h.Datagrams = d.datagrams.Counts()
	h.FailedDatagrams = d.plane.(plane.DatagramCounter).FailedDatagrams()
	return h
}

// Frames implements api.Daemon.
func (d *daemon) Frames() [rules.Reasons]uint64 { return d.plane.Stats() }

// SetHTTPWarning implements api.Daemon.
func (d *daemon) SetHTTPWarning(why string) { d.warnings.http.Set(why) }

// Reload implements api.Daemon.
func (d *daemon) Reload() error {
	d.warnings.outdated.Set(d.plan.args.describeChanges(d.plan.cfg))
	d.warnings.checkPermissions()
	d.warnings.checkStateDir()
	return d.keys.reload(d.context)
}

// Submit implements api.Daemon.
func (d *daemon) Submit(ctx context.Context, o publish.Order, in protocol.HostInput) error {
	done := make(chan error, 1)
	if err := d.loop.offer(input{HostInput: in, done: done}); err != nil {
		return err
	}
	// A leave that lasts until the next start keeps the stored state, so it does not undo an earlier, permanent leave.
	var unsaved error
	if o.Verb == publish.Leave && !o.UntilStart || o.Verb == publish.Join {
		unsaved = statedir.AwaitWrite(ctx, d.warnings.leave.dir, d.warnings.leave.set(o.Verb == publish.Leave))
	}
	select {
	case err := <-done:
		return cmp.Or(err, unsaved)
	case <-ctx.Done():
		if what := d.state.Stuck.Text(); what != "" {
			return fmt.Errorf("%s: this node is waiting for %s: %w", o.Verb, what, ctx.Err())
		}
		return fmt.Errorf("%s: the daemon is too busy: %w", o.Verb, ctx.Err())
	}
}
