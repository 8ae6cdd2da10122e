package daemon

import (
	"context"
	"fmt"
	"runtime"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"

	"rollcall/cmd/internal/daemon/api"
	"rollcall/cmd/internal/daemon/history"
	"rollcall/cmd/internal/daemon/hooks"
	"rollcall/cmd/internal/daemon/maintenance"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/daemon/vms"
	"rollcall/cmd/internal/key"
	"rollcall/cmd/internal/rpc"
	"rollcall/cmd/internal/version"
	"rollcall/control"
	"rollcall/dataplane"
	"rollcall/view/publish"
)

// daemon is the loop of a node, and what goes on beside it.
type daemon struct {
	*performer
	plan    *plan
	sender  *rpc.Sender // under this node's name, also while it says goodbye under an earlier one
	called  *rpc.Server
	keys    *keyring
	answers *api.Source // to those who ask
	loop    *loop
	moving  *moving
	may     granted
	started time.Time
	context context.Context // what an order to reload sets going outlives the request
}

// run is the daemon from start to end: it returns nil once ctx has ended and everything was
// let go in order. The kernel goes on answering for the node.
func run(ctx context.Context, p *plan, log zerolog.Logger) error {
	var may granted
	may.realtime = prefer(p.cfg.Priority, log)
	if err := p.open(); err != nil {
		return err
	}
	defer p.close()
	l, plane := p.opened.listeners, p.opened.plane
	runtime.GOMAXPROCS(min(processors, runtime.NumCPU()))
	may.locked = keepMemory(log) // not before: what loading needs for a moment is given back

	was := p.former(plane)
	if was != nil {
		p.control.Held, p.control.Departures = [control.Places][]*control.Roster{}, nil // of groups that are not this node's
	}

	ctx, stop := context.WithCancel(ctx)
	defer stop()
	beside, ctx := errgroup.WithContext(ctx)
	d, err := newDaemon(ctx, p, plane, may, log)
	if err != nil {
		return err
	}
	defer d.sender.Close()
	d.warnings.receiving.see()
	d.serve(ctx, beside, l)
	about := plane.Describe()
	d.announce(&about)

	err = d.turn(ctx, was)
	d.publisher.Retire()
	stop()
	d.keeper.Close()
	if failed := beside.Wait(); err == nil {
		err = failed
	}
	d.records.Close()
	switch {
	case err != nil:
	case about.Plane == "kernel":
		log.Info().Msg("rollcalld stops; the kernel goes on answering for this node")
	default:
		log.Info().Msg("rollcalld stops; nothing answers for this node until it is started again")
	}
	return err
}

// turn has the loop turn until ctx ends. Before that the node says goodbye as who it was, and leaves if it is to stay
// out.
func (d *daemon) turn(ctx context.Context, was *former) error {
	if d.plan.opened.full {
		d.loop.disk.put(&d.plan.control.Record)
	}
	if was != nil {
		if err := d.resign(ctx, was); err != nil {
			return err
		}
	}
	if since := d.warnings.stayed.out(); !since.IsZero() {
		if err := d.loop.order(control.OrderLeave, "by an order of "+since.Format(time.DateTime)); err != nil {
			return err
		}
	}
	return d.loop.run(ctx)
}

// newDaemon puts a daemon together; nothing runs yet. What it sets going later ends with ctx.
func newDaemon(ctx context.Context, p *plan, plane dataplane.Plane, may granted, log zerolog.Logger) (*daemon, error) {
	page, err := openRegister(plane.Pages())
	if err != nil {
		return nil, err
	}
	publisher, err := publish.NewPublisher(plane.Pages().ViewPage)
	if err != nil {
		return nil, err
	}
	d := &daemon{plan: p, sender: rpc.NewSender(p.identity, log), may: may, started: time.Now(), context: ctx}
	d.sender.AddPeer(&p.control.Self)
	around := &survey.Survey{State: &snapshot.State{Config: p.cfg, Register: page.read, Now: dataplane.Now}, QueryViews: d.sender.QueryViews, QueryStructure: d.sender.QueryStructure}
	d.performer = &performer{
		views:  views{log: log, board: around.State, publisher: publisher, notifier: newNotifier(), records: history.New(around, log)},
		keeper: statedir.NewCacheWriter(p.cfg, log, statedir.Cache{Held: p.control.Held, Departures: p.control.Departures}),
		plane:  plane, sender: d.sender, measured: api.NewInstruments(), warnings: newTroubles(around.State, d.sender, log),
	}
	d.records.QueryChange, d.records.QueryMemberTimes = d.sender.QueryChange, d.sender.QueryMemberTimes
	d.hooks = hooks.New(hooks.Options{
		Path: p.cfg.Hooks, Timeout: p.cfg.HookTime, Node: p.cfg.Node, Socket: p.cfg.Socket, Log: log, Ran: d.measured.ObserveHook,
	})
	d.sender.SetContacts(p.control.Contacts)
	for place, rosters := range p.control.Held {
		d.sender.SetRosters(control.PlaceRosters{Place: control.Place(place), Rosters: rosters})
	}
	host := control.NewHost(p.control)
	d.loop = newLoop(host, plane, d.performer)
	d.loop.nap = p.nap
	d.loop.overhearer = newOverhearer(p.cfg, plane)
	if len(p.cfg.Groups) > 1 {
		d.loop.patience = groupsFirst
	}
	d.moving = newMoving(d, host)
	d.loop.follow = d.moving.follow
	if paths := newPathWarmer(p.cfg.Interfaces, host, plane); paths != nil {
		d.loop.nap = min(d.loop.nap, warmCheck)
		d.loop.follow = func() error {
			paths.warm(plane.Now(), &d.loop.registers)
			return d.moving.follow()
		}
	}
	d.keys = &keyring{
		file: p.cfg.KeyFile, log: log, register: page.read, plane: d.loop.setKeys, wait: withdrawal, held: p.keys,
		calls: func(r key.Ring) error {
			defer d.sender.Reconnect()
			return p.identity.Use(r)
		},
	}
	d.expected = maintenance.New(around, log, func(down, outages []string) {
		d.loop.announced.Store(&announced{down, outages})
		d.board.Raise()
	})
	d.expected.Fetch, d.expected.Push, d.sender.OnAnnounced = d.sender.FetchAnnouncements, d.sender.PushAnnouncements, d.expected.Sync
	d.expected.Load()
	d.hosting = vms.New(around, func() bool { return plane.Describe().Plane == "kernel" }, func(in control.HostInput) error { return d.loop.offer(input{HostInput: in}) })
	d.hosting.Happened = func(e *control.Event) {
		e.At = around.Now()
		d.event(e, 0)
	}
	d.hosting.AskMachines, d.hosting.AskBridge, d.hosting.AskConsole = d.sender.AskMachines, d.sender.AskBridge, d.sender.AskConsole
	d.hosting.RemoteDisks = d.sender
	d.hosting.Maintenance = func(host string) bool { return d.expected.Snapshot().Outages.Node(host, time.Now()) != nil }
	d.called = &rpc.Server{
		Cluster: p.cfg.Cluster, Identity: p.identity, Log: log, Views: around.Views, Change: d.records.Change, Structure: around.LocalStructure,
		MemberTimes: d.records.MemberTimes, Announcements: d.expected.All, LastAnnounced: d.expected.LastAnnounced, SpreadAnnouncements: d.expected.Spread,
		Machines: d.hosting.Machines, Console: d.hosting.ConsoleHere, LastError: d.sender.LastError, Bridge: d.hosting.AtBridge,
		Disks:       d.hosting.LocalDisks,
		ConnectBack: d.sender.ConnectBack, Sender: d.sender, Deliver: d.take,
	}
	d.sender.Deliver = d.take
	d.answers = &api.Source{Survey: around, Records: d.records, Hosting: d.hosting, Maintenance: d.expected, Instruments: d.measured, Daemon: d}
	return d, nil
}

// take passes a message from another daemon to the loop.
func (d *daemon) take(m control.Message, processed func()) error {
	d.sender.ReceivedFrom(&m.From)
	return d.loop.offer(input{HostInput: control.HostInput{Message: &m}, processed: processed})
}

// serve sets going all that goes on beside the loop.
func (d *daemon) serve(ctx context.Context, beside *errgroup.Group, l *listeners) {
	beside.Go(func() error { return d.answers.Serve(ctx, l.api) })
	beside.Go(func() error { return publish.ServePages(ctx, l.pages, readerPages(d.plane.Pages())) })
	d.moving.callable = &callable{context: ctx, beside: beside, serve: d.called.Serve, at: map[string]context.CancelFunc{}}
	for _, daemons := range l.daemons {
		d.moving.callable.answer(daemons.Addr().String(), daemons)
	}
	for _, run := range []func(context.Context){d.notifier.run, d.records.Run, d.hosting.Attend, d.hooks.Run} {
		beside.Go(func() error { run(ctx); return nil })
	}
	beside.Go(func() error { d.keys.follow(ctx, d.plan.hangups, d.Reload); return nil })
	beside.Go(func() error { d.keeper.Run(); return nil })
	beside.Go(func() error { d.warnings.limits.watch(ctx, d.plan.cfg); return nil })
}

// announce logs what runs, and how.
func (d *daemon) announce(about *dataplane.Description) {
	cfg := d.plan.cfg
	line := d.log.Info().Str("version", version.String()).Str("cluster", cfg.Cluster).
		Str("plane", about.Plane).Str("attach", about.Attach).Str("transport", about.Transport).
		Strs("interfaces", cfg.Interfaces).Strs("addresses", addressesOf(about.Rails)).Str("rpc", d.plan.control.Self.RPC).
		Bool("adopted", about.Adopted).Bool("realtime", d.may.realtime).Bool("locked", d.may.locked)
	if len(about.Refused) > 0 {
		line = line.Strs("refused", about.Refused)
	}
	if about.GaveUp != "" {
		d.log.Warn().Str("cluster", about.GaveUp).Msg("the kernel answers no longer for what an earlier configuration had here")
	}
	line.Msg("rollcalld serves")
	d.warnings.warned.look(d.warnings.all(about))
}

// Health implements api.Daemon.
func (d *daemon) Health() api.Health {
	about, n := d.plane.Describe(), &d.loop.counts
	h := api.Health{
		Plane: about, Started: d.started, Realtime: d.may.realtime, Locked: d.may.locked,
		Warnings: d.warnings.all(&about), InboundFailure: d.warnings.uncalled(0), LeftAt: d.warnings.stayed.out(), Failing: d.sender.Failing(),
		Wakes: n.wakes.Load(), Steps: n.steps.Load(), FramesSent: n.frames.Load(), Messages: n.messages.Load(), Views: n.views.Load(),
	}
	h.Accepted, h.Refused = d.called.Counts()
	h.Sent, h.Failed = d.sender.Counts()
	return h
}

// Frames implements api.Daemon.
func (d *daemon) Frames() [control.Reasons]uint64 { return d.plane.Stats() }

// SetHTTPWarning implements api.Daemon.
func (d *daemon) SetHTTPWarning(why string) { d.warnings.unreadable.Set(why) }

// Reload implements api.Daemon.
func (d *daemon) Reload() error {
	d.warnings.outdated.Set(d.plan.begin.changed(d.plan.cfg))
	d.warnings.seeWhoMayChange()
	return d.keys.reload(d.context)
}

// Order implements api.Daemon.
func (d *daemon) Order(ctx context.Context, o publish.Order, in control.HostInput) error {
	taken := make(chan error, 1)
	if err := d.loop.offer(input{HostInput: in, taken: taken}); err != nil {
		return err
	}
	if o.Verb == publish.Leave || o.Verb == publish.Join {
		written := make(chan struct{})
		go func() {
			defer close(written)
			d.warnings.stayed.set(o.Verb == publish.Leave && !o.UntilStart)
		}()
		select {
		case <-written:
		case <-ctx.Done(): // it goes on
		}
	}
	select {
	case err := <-taken:
		return err
	case <-ctx.Done():
		if what := d.board.Stuck.Text(); what != "" {
			return fmt.Errorf("%s: this node waits for %s: %w", o.Verb, what, ctx.Err())
		}
		return fmt.Errorf("%s: the daemon is too busy: %w", o.Verb, ctx.Err())
	}
}
