package daemon

import (
	"context"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"

	"rollcall/cmd/internal/config/key"
	"rollcall/cmd/internal/daemon/api"
	"rollcall/cmd/internal/daemon/history"
	"rollcall/cmd/internal/daemon/hooks"
	"rollcall/cmd/internal/daemon/maintenance"
	"rollcall/cmd/internal/daemon/readers"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/daemon/window"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
	"rollcall/view/publish"
)

// newDaemon builds a daemon from a plan whose resources are open, but does not start it. Its background work will run
// in services, and ends with ctx.
func newDaemon(ctx context.Context, services *errgroup.Group, p *plan, locked bool, log zerolog.Logger) (*daemon, error) {
	dataPlane := p.resources.plane
	page, err := openRegister(dataPlane.Pages())
	if err != nil {
		return nil, err
	}
	publisher, err := publish.NewPublisher(dataPlane.Pages().ViewPage)
	if err != nil {
		return nil, err
	}
	watchers := readers.NewWaker()
	publisher.OnPublish = watchers.Wake
	sender := newSender(p, log)
	state := &snapshot.State{Config: p.cfg, Register: page.read, Now: plane.Now}
	surveyor := &survey.Survey{
		State: state, Settings: sync.OnceValue(p.cfg.Shared), QueryViews: sender.QueryViews, QueryStructure: sender.QueryStructure,
	}
	instruments, clock := api.NewInstruments(), window.NewClock()

	d := &daemon{plan: p, sender: sender, locked: locked, started: time.Now(), context: ctx}
	d.effectRunner = &effectRunner{
		viewPublisher: viewPublisher{
			log:       log,
			state:     state,
			publisher: publisher,
			watchers:  watchers,
			notifier:  newNotifier(),
			unlisted:  p.control.Unlisted,
			records:   history.New(surveyor, sender, log),
			hooks: hooks.New(hooks.Options{
				Path: p.cfg.Hooks, Timeout: p.cfg.HookTimeout, Node: p.cfg.Node, Socket: p.cfg.Socket, Log: log, Ran: instruments.ObserveHook,
			}),
		},
		cache:       statedir.NewCacheWriter(p.cfg, log, &p.control),
		plane:       dataPlane,
		sender:      sender,
		instruments: instruments,
		clock:       clock,
		clockSync:   window.NewSynchronizer(clock, func() window.Position { return window.PositionOf(state) }, sender.QueryClock),
		warnings:    newWarningSet(state, sender, p.args.scheduler, log),
		maintenance: maintenance.New(surveyor, sender, log, d.announcementsChanged),
	}
	d.expected = expectations{p.cfg, d.maintenance.Snapshot, func() bool { return d.loop.leaving }}
	d.datagrams = d.newDatagrams()
	d.api = &api.Source{Survey: surveyor, Records: d.records, Maintenance: d.maintenance, Instruments: instruments, Daemon: d, Sender: sender}
	d.parts = &d.api.Registry
	if err := d.plugParts(); err != nil {
		return nil, err
	}
	d.server = d.newServer(surveyor)
	d.buildLoop(&rpcListeners{context: ctx, services: services, serve: d.server.Serve, cancels: map[string]context.CancelFunc{}})
	d.keys = &keyring{
		file: p.cfg.KeyFile, log: log, register: page.read, wait: withdrawalDelay, held: p.keys,
		setFrameKeys: d.setFrameKeys, setRPCKeys: d.setRPCKeys,
	}

	// The sender and the receivers of its responses depend on each other, so these cannot be constructor arguments.
	sender.Deliver, sender.OnAnnounced = d.deliver, d.maintenance.Sync
	d.maintenance.Load()
	return d, nil
}

// newSender returns an RPC sender that knows the contacts and the saved rosters.
func newSender(p *plan, log zerolog.Logger) *rpc.Sender {
	sender := rpc.NewSender(p.identity, log)
	sender.AddPeer(&p.control.Self)
	sender.SetContacts(p.control.Contacts)
	for place, rosters := range p.control.Held {
		sender.SetRosters(protocol.PlaceRosters{Place: rules.Place(place), Rosters: rosters})
	}
	return sender
}

// newServer returns the RPC server, connected to the services that answer each query.
func (d *daemon) newServer(surveyor *survey.Survey) *rpc.Server {
	return &rpc.Server{
		Cluster:             d.plan.cfg.Cluster,
		Identity:            d.plan.identity,
		Log:                 d.log,
		Views:               surveyor.Views,
		Change:              d.records.Change,
		Structure:           surveyor.LocalStructure,
		MemberTimes:         d.records.MemberTimes,
		Announcements:       d.maintenance.Answer,
		LastAnnounced:       d.maintenance.LastAnnounced,
		SpreadAnnouncements: d.maintenance.Spread,
		LastError:           d.sender.LastError,
		ConnectBack:         d.sender.ConnectBack,
		Sender:              d.sender,
		Deliver:             d.deliver,
		Clock:               d.clockSync.Read,
		Routes:              append(d.api.GroupRoutes(), d.parts.RPCs...),
	}
}

// buildLoop creates the protocol's state machine, the event loop and the housekeeping that runs before a step.
func (d *daemon) buildLoop(listeners *rpcListeners) {
	p := d.plan
	host := control.NewHost(p.control)
	d.loop = newLoop(host, d.plane, d.effectRunner)
	d.loop.maxSleep, d.loop.clock = p.maxSleep, d.clock
	d.loop.overhearer = newOverhearer(p.cfg, d.plane)
	if len(p.cfg.Groups) > 1 {
		d.loop.reportDelay = multiGroupReportDelay
	}
	d.addresses = newAddressTracker(d, host, listeners)
	paths := &pathWarmer{probes: d.loop.electionProbes, send: d.plane.Send}
	d.loop.beforeStep = func() error {
		description := d.plane.Describe()
		if needsWarmPaths(description.Rails) { // An InfiniBand rail may appear at any time.
			d.loop.maxSleep = min(d.loop.maxSleep, warmCheck)
			paths.warm(d.plane.Now(), &d.loop.registers)
		}
		return d.addresses.check(&description)
	}
}

// announcementsChanged passes the current maintenance announcements to the loop, and notifies watchers.
func (d *daemon) announcementsChanged(down, outages []string) {
	d.loop.announced.Store(&announced{down, outages})
	d.parts.OnAnnouncement.Call()
	d.state.Raise()
}

// setRPCKeys replaces the keys that protect RPCs and datagrams, and closes the idle connections that used the old ones.
func (d *daemon) setRPCKeys(r key.Ring) error {
	defer d.sender.Reconnect()
	d.datagrams.UseKeys(r)
	return d.plan.identity.Use(r)
}

// setFrameKeys replaces the keys of the data plane and of the probes.
func (d *daemon) setFrameKeys(ctx context.Context, keys *wire.Keys) error {
	err := d.loop.setKeys(ctx, keys)
	if err == nil {
		d.frameKeys.Store(keys)
	}
	return err
}
