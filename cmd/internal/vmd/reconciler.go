package vmd

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"rollcall/view/publish"
)

// reconnectInterval is the delay between attempts to reach rollcalld.
const reconnectInterval = time.Second

// reconciler starts and stops VMs until the host matches the desired state. It is level-triggered: each pass compares
// the complete desired state with the running VMs, so it does not depend on having seen earlier updates.
type reconciler struct {
	// dir contains one directory for each VM.
	dir    string
	disks  sharedDisks
	driver driver
	client *publish.Client
	log    zerolog.Logger
	// socket is the path at which consoles and retained disks are served to rollcalld.
	socket string
	// exitErr is set if the configuration no longer lists this node as a VM host. run then returns it as soon as no VM
	// is left.
	exitErr error

	// vms is keyed by the VM's ID. Only the goroutine of run uses the map.
	vms map[uint64]*vm
	// wakeup requests a pass because a VM has exited, paused or resumed, or because a migration has finished.
	wakeup chan struct{}
	// daemonLost is set while rollcalld is unreachable. The lease in the last desired state may have expired by then.
	daemonLost atomic.Bool
	consoles   consoles

	retention retention

	// node, cluster and keyFile authenticate this host in live migrations.
	node, cluster, keyFile string
	// listenAddr is the address for incoming migrations. If it is empty, this host accepts none.
	listenAddr string
	// desired is the latest desired state, published for the goroutines that accept migrations.
	desired atomic.Pointer[publish.HostedDocument]
	// incomingMu guards incoming, which is keyed by the VM's ID.
	incomingMu sync.Mutex
	incoming   map[uint64]*incomingMigration
}

// run reconciles the host until ctx is canceled. The VMs keep running after it returns, and while rollcalld is down.
func (rec *reconciler) run(ctx context.Context) error {
	if err := rec.adopt(ctx); err != nil {
		return err
	}
	defer rec.startSocketServer(ctx)()
	updates := make(chan update)
	go rec.followDaemon(ctx, updates)
	if rec.listenAddr != "" {
		go rec.acceptMigrations(ctx)
	}
	var desired *publish.HostedDocument // It is nil until rollcalld has answered.
	nextPass := time.NewTimer(0)
	defer nextPass.Stop()
	for {
		reconnected := false
		select {
		case u := <-updates:
			desired, reconnected = u.desired, u.first
		case r := <-rec.retention.requests:
			r.result <- rec.applyDiskRequest(r.DiskRequest, desired)
		case <-rec.wakeup:
		case <-nextPass.C:
		case <-ctx.Done():
			return nil
		}
		if desired != nil {
			nextPass.Reset(rec.reconcile(ctx, desired, reconnected))
		}
		if rec.exitErr != nil && len(rec.vms) == 0 {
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
			select {
			case updates <- update{d, first}:
				first = false
			case <-ctx.Done():
			}
		}
		rec.daemonLost.Store(true)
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
	rec.retention.dir, rec.retention.requests = rec.dir, make(chan diskRequest)
	dirs, err := listVMDirs(rec.dir)
	if err != nil {
		return fmt.Errorf("list the VM directories: %w", err)
	}
	for id, dir := range dirs {
		m := &vm{dir: dir, report: publish.MachineReport{ID: id}}
		if id == trialID {
			err = rec.removeTrialVM(ctx, m)
		} else {
			err = rec.adoptVM(ctx, m)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// removeTrialVM cleans up after a process that was killed while it ran a trial VM.
func (rec *reconciler) removeTrialVM(ctx context.Context, m *vm) (err error) {
	if m.guest, err = rec.driver.Adopt(ctx, m.dir); err != nil {
		return err
	}
	return m.remove()
}

// adoptVM adds a VM that was found on disk to the reconciler, whether or not it is running.
func (rec *reconciler) adoptVM(ctx context.Context, m *vm) error {
	if err := m.adopt(ctx, rec.driver); err != nil {
		return err
	}
	if m.guest != nil {
		if guest, ok := m.guest.(migratable); ok && guest.Migrated(ctx) {
			m.outgoing = interruptedMigration()
		}
		rec.log.Info().Str("machine", filepath.Base(m.dir)).Msg("adopted a running VM")
		rec.watch(ctx, m)
	}
	rec.vms[m.report.ID] = m
	return nil
}

// stopAll stops all VMs that an earlier process left running. It keeps the directories that contain a disk.
func (rec *reconciler) stopAll(ctx context.Context) error {
	err := rec.adopt(ctx)
	for _, m := range rec.vms {
		if diskExists(filepath.Join(m.dir, diskFile)) {
			err = errors.Join(err, m.stop())
		} else {
			err = errors.Join(err, m.discard())
		}
	}
	return err
}

// watch tracks the pauses of a running VM, shares its console, and requests a pass when the VM exits.
func (rec *reconciler) watch(ctx context.Context, m *vm) {
	rec.trackPauses(m)
	rec.consoles.add(ctx, m)
	ended := m.guest.Ended()
	go func() {
		select {
		case <-ended:
			rec.wake()
		case <-ctx.Done():
		}
	}()
}

// wake requests a pass. It never blocks, and any goroutine may call it.
func (rec *reconciler) wake() {
	select {
	case rec.wakeup <- struct{}{}:
	default:
	}
}
