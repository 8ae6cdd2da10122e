package vmd

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/vm/vmhost"
	"rollcall/view/publish"
)

// reconnectInterval is the delay between attempts to reach rollcalld.
const reconnectInterval = time.Second

// reconciler starts and stops VMs until the host matches the desired state. It is level-triggered: each pass compares
// the complete desired state with the running VMs, so it does not depend on having seen earlier updates.
type reconciler struct {
	// dir contains one directory for each VM.
	dir    string
	lock   *dirLock     // lock is held on dir. It is nil only in tests.
	disks  *sharedDisks // disks is nil if the hosts share no storage.
	driver driver
	client *publish.Client
	log    zerolog.Logger
	// socket is the path at which consoles and retained disks are served to rollcalld.
	socket string
	// images is the directory of the files that VMs boot from.
	images string
	// heartbeatPath is the path of the file in which liveness shows rollcalld that the loop runs.
	heartbeatPath string
	liveness      liveness
	// exitErr is set if the configuration no longer lists this node as a VM host. run then returns it as soon as no VM
	// is left.
	exitErr error

	// vms is keyed by the VM's ID. Only the goroutine of run uses the map.
	vms map[uint64]*vm
	// strays holds the processes of the VMs that could not be adopted, by ID (see strays.go).
	strays map[uint64][]*os.Process
	// pass is the latest pass, or nil until rollcalld has answered.
	pass *pass
	// stepWait, if not zero, replaces the constant of the same name.
	stepWait time.Duration
	// finished signals the end of a task that the loop has stopped waiting for.
	finished chan struct{}
	// discarding is the latest task that discards canceled incoming migrations. discardDue requests another one.
	discarding *task
	discardDue bool
	// wakeup requests a pass because a VM has exited, paused or resumed, or because a migration has finished.
	wakeup chan struct{}
	// daemonLost is set while rollcalld is unreachable. The lease in the last desired state may have expired by then.
	daemonLost atomic.Bool
	consoles   consoles

	// shutdownTimeout is how long guests get to shut down when this host does, or when their VMs are removed.
	// With 0, they are not asked to.
	shutdownTimeout time.Duration

	retention retention
	storage   storageState
	// clusterDisks is used only while a new VM waits because of an unknown disk.
	clusterDisks clusterDisks

	node string // node is the name of this host.
	// identity authenticates this host in live migrations.
	identity *identityCache
	// port accepts incoming migrations. If it is nil, this host accepts none.
	port *migrationPort
	// desired is the latest desired state, published for the goroutines that accept migrations.
	desired atomic.Pointer[publish.HostedDocument]
	// incomingMu guards incoming, which is keyed by the VM's ID.
	incomingMu sync.Mutex
	incoming   map[uint64]*incomingMigration
}

// run reconciles the host until ctx is canceled. The VMs keep running after it returns, and while rollcalld is down.
func (rec *reconciler) run(ctx context.Context) error {
	heartbeat, err := vmhost.OpenHeartbeat(rec.heartbeatPath)
	if err != nil {
		rec.log.Warn().Err(err).Msg("rollcalld will not notice if this service hangs")
	} else {
		defer heartbeat.Close()
	}
	rec.liveness.heartbeat = heartbeat
	if err := feedWatchdogDuring(func() error { return rec.adopt(ctx) }); err != nil { // This waits for libvirt.
		return err
	}
	rec.resumeControl(ctx)
	defer rec.startSocketServer(ctx)()
	updates := make(chan update)
	go rec.followDaemon(ctx, updates)
	go rec.monitorStorage(ctx)
	go rec.keepImages(ctx)
	go rec.watchLinks(ctx)
	defer rec.leaveGuests(context.WithoutCancel(ctx))
	defer rec.awaitSteps(stepLimit)
	return rec.loop(ctx, updates)
}

// loop handles events until ctx is canceled. It does no I/O on shared storage, and waits for no VM (see step.go).
func (rec *reconciler) loop(ctx context.Context, updates <-chan update) error {
	var desired *publish.HostedDocument // It is nil until rollcalld has answered.
	nextPass := time.NewTimer(0)
	defer nextPass.Stop()
	heartbeat := time.NewTicker(vmhost.HeartbeatInterval)
	defer heartbeat.Stop()
	for {
		rec.liveness.beat()
		reconnected, newPass, isIdle := false, true, false
		select {
		case u := <-updates:
			desired, reconnected = u.desired, u.first
			if u.first && !rec.liveness.isOverdue() {
				rec.liveness.stalled.Store(false)
			}
		case r := <-rec.retention.requests:
			r.result <- rec.applyDiskRequest(r.DiskRequest, desired)
		case <-rec.finished:
			newPass = false
		case <-rec.wakeup:
		case <-nextPass.C:
		case <-heartbeat.C:
			isIdle = true
		case <-ctx.Done():
			return nil
		}
		if err := rec.followDir(ctx); err != nil {
			return err
		}
		switch {
		case isIdle:
			continue
		case desired == nil && rec.daemonLost.Load():
			nextPass.Reset(rec.pollClaims(ctx))
		case desired == nil:
		case newPass:
			nextPass.Reset(rec.reconcile(ctx, desired, reconnected))
		default:
			nextPass.Reset(rec.advance(ctx))
		}
		if rec.exitErr != nil && len(rec.vms)+len(rec.strays) == 0 {
			return rec.exitErr
		}
	}
}

// update is a desired state received from rollcalld.
type update struct {
	desired *publish.HostedDocument
	// first is set for the first update on a connection, which may come from a restarted rollcalld.
	first bool
}

// followDaemon forwards the desired states from rollcalld to updates, and reconnects whenever the connection fails.
func (rec *reconciler) followDaemon(ctx context.Context, updates chan<- update) {
	lastErr := ""
	for ctx.Err() == nil {
		first := true
		for d, err := range rec.client.Hosted(ctx) {
			if err != nil {
				if ctx.Err() == nil && err.Error() != lastErr {
					lastErr = err.Error()
					rec.log.Warn().Err(err).Msg("failed to get the desired state from rollcalld; VMs keep running")
				}
				break
			}
			lastErr = ""
			rec.daemonLost.Store(false)
			if rec.port != nil {
				rec.port.update(ctx, d)
			}
			select {
			case updates <- update{d, first}:
				first = false
			case <-ctx.Done():
			}
		}
		if !rec.daemonLost.Swap(true) {
			rec.wake() // The VMs' steps must begin to poll for claims.
		}
		select {
		case <-time.After(reconnectInterval):
		case <-ctx.Done():
		}
	}
}

// adopt initializes the reconciler and takes over the VMs that an earlier process left behind. It fails if the state
// of any VM is unknown, because the reconciler could otherwise start a second copy of that VM.
func (rec *reconciler) adopt(ctx context.Context) error {
	rec.vms, rec.wakeup, rec.incoming = map[uint64]*vm{}, make(chan struct{}, 1), map[uint64]*incomingMigration{}
	rec.finished, rec.storage.changed = make(chan struct{}, 1), make(chan struct{}, 1)
	rec.retention.dir, rec.retention.requests, rec.retention.reclaimed = rec.dir, make(chan diskRequest), map[uint64]string{}
	dirs, err := rec.listAllVMDirs()
	if err != nil {
		return err
	}
	rec.strays = findStrays(dirs)
	// The VMs are adopted concurrently, because each QEMU process that hangs takes a timeout.
	errs := make(chan error, len(dirs))
	for id, dir := range dirs {
		m, adopt := newVM(dir, id), rec.removeTrialVM
		if loadMigrationRecord(dir).Stage == stageReceived {
			adopt = rec.adoptIncoming
		} else if id != trialID {
			rec.vms[id], adopt = m, rec.adoptVM
		}
		go func() { errs <- adopt(ctx, m) }()
	}
	for range dirs {
		err = errors.Join(err, <-errs)
	}
	for id := range rec.strays {
		if m := rec.vms[id]; m != nil && m.guest != nil || rec.incoming[id] != nil {
			delete(rec.strays, id)
		}
	}
	return err
}

// removeTrialVM cleans up after a process that was killed while it ran a trial VM.
func (rec *reconciler) removeTrialVM(ctx context.Context, m *vm) (err error) {
	if m.guest, err = rec.driver.Adopt(ctx, m.dir); err != nil {
		return err
	}
	return m.discard()
}

// resumeControl makes the reconciler follow each adopted VM that is running.
func (rec *reconciler) resumeControl(ctx context.Context) {
	for _, m := range rec.vms {
		if m.guest == nil {
			continue
		}
		rec.log.Info().Str("machine", filepath.Base(m.dir)).Msg("adopted a running VM")
		rec.watch(ctx, m)
		m.steps.result.report = m.fullReport()
	}
}

// stopAll stops all VMs that an earlier process left running. It keeps the directories that contain a disk or a
// description.
func (rec *reconciler) stopAll(ctx context.Context) error {
	err := rec.adopt(ctx)
	rec.shutDownGuests(ctx)
	for id := range rec.strays {
		rec.endStray(id)
	}
	for _, in := range rec.listIncoming() {
		err = errors.Join(err, rec.discardIncoming(in))
	}
	for _, m := range rec.vms {
		if hasLocalDisk(m.dir) || readDescription(m.dir) != nil {
			err = errors.Join(err, m.stop())
		} else {
			err = errors.Join(err, m.discard())
		}
	}
	return err
}

// watch tracks the pauses of a running VM, shares its console, and requests a pass when the VM exits.
func (rec *reconciler) watch(ctx context.Context, m *vm) {
	ctx = context.WithoutCancel(ctx) // The VM may outlive the step that started it.
	rec.trackPauses(m)
	rec.consoles.add(ctx, m)
	ended := m.guest.Ended()
	go func() {
		<-ended
		rec.wake()
	}()
}

// wake requests a pass. It never blocks, and any goroutine may call it.
func (rec *reconciler) wake() { notify(rec.wakeup) }
