package vmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"rollcall/view/publish"
)

// reconnectInterval is how long it waits to ask a daemon again that went away.
const reconnectInterval = time.Second

// hands see that this host runs what it should. They compare that with what runs, whatever happened before.
type reconciler struct {
	dir     string
	disks   sharedDisks
	driver  driver
	client  *publish.Client
	log     zerolog.Logger
	socket  string // for consoles
	exitErr error  // with which to end when no machine is left; nil: there may be others

	vms        map[uint64]*vm // by ID
	wakeup     chan struct{}  // a machine ended, was paused, or goes on
	daemonLost atomic.Bool    // the daemon says nothing, and the lease may be over
	consoles   consoles

	retention retention

	// Machines that come from other hosts as they run.
	node, cluster, keyFile string
	listenAddr             string // address; empty: none come
	desired                atomic.Pointer[publish.HostedDocument]
	incomingMu             sync.Mutex
	incoming               map[uint64]*incomingMigration
}

// run follows the daemon until ctx ends. Machines go on without it, and without a daemon.
func (rec *reconciler) run(ctx context.Context) error {
	if err := rec.adopt(ctx); err != nil {
		return err
	}
	defer rec.startSocketServer(ctx)()
	told := make(chan output)
	go rec.follow(ctx, told)
	if rec.listenAddr != "" {
		go rec.acceptMigrations(ctx)
	}
	var desired *publish.HostedDocument
	retry := time.NewTimer(0)
	defer retry.Stop()
	for {
		renew := false
		select {
		case s := <-told:
			desired, renew = s.HostedDocument, s.first
		case r := <-rec.retention.requests:
			r.result <- rec.applyDiskRequest(r.DiskRequest, desired)
		case <-rec.wakeup:
		case <-retry.C:
		case <-ctx.Done():
			return nil
		}
		if desired != nil { // else nobody said yet what should run
			retry.Reset(rec.reconcile(ctx, desired, renew))
		}
		if rec.exitErr != nil && len(rec.vms) == 0 {
			return rec.exitErr
		}
	}
}

// said is what a daemon says, for the first time since it was started or later.
type output struct {
	*publish.HostedDocument
	first bool
}

// follow passes on what the daemon says, which may be restarted.
func (rec *reconciler) follow(ctx context.Context, told chan<- output) {
	complaint := ""
	for ctx.Err() == nil {
		first := true
		for d, err := range rec.client.Hosted(ctx) {
			if err != nil {
				if ctx.Err() == nil && err.Error() != complaint {
					complaint = err.Error()
					rec.log.Warn().Err(err).Msg("the daemon does not say what should run; machines go on")
				}
				break
			}
			complaint = ""
			rec.daemonLost.Store(false)
			select {
			case told <- output{d, first}:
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

// hold makes the folder for machines, and keeps other processes from looking after them until the file is closed.
func lockDir(dir string) (*os.File, error) {
	if err := makeDir(dir); err != nil {
		return nil, fmt.Errorf("make the folder for machines: %w", err)
	}
	f, err := os.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("open the folder for machines: %w", err)
	}
	for range 10 { // rollcalld looks now and then whether somebody holds it
		if err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err == nil {
			break
		}
		time.Sleep(10 * time.Millisecond)
	}
	if errors.Is(err, unix.EWOULDBLOCK) {
		f.Close()
		return nil, fmt.Errorf("another rollcall-vmd looks after the machines in %s: stop it first", dir)
	}
	return f, nil
}

// adopt finds the machines that an earlier process left running.
func (rec *reconciler) adopt(ctx context.Context) error {
	rec.vms, rec.wakeup, rec.incoming = map[uint64]*vm{}, make(chan struct{}, 1), map[uint64]*incomingMigration{}
	rec.retention.dir, rec.retention.requests = rec.dir, make(chan diskRequest)
	folders, err := listVMDirs(rec.dir)
	if err != nil {
		return fmt.Errorf("look for machines: %w", err)
	}
	for id, vmDir := range folders {
		m := &vm{dir: vmDir, report: publish.MachineReport{ID: id}}
		if id == trialID { // whoever tried it was killed
			if m.guest, err = rec.driver.Adopt(ctx, m.dir); err == nil {
				err = m.remove()
			}
			if err != nil {
				return err
			}
			continue
		}
		if err := m.adopt(ctx, rec.driver); err != nil {
			return err // another copy must not be started
		}
		if m.guest != nil {
			if guest, ok := m.guest.(migratable); ok && guest.Migrated(ctx) {
				m.outgoing = interruptedMigration()
			}
			rec.log.Info().Str("machine", filepath.Base(vmDir)).Msg("goes on")
			rec.watch(ctx, m)
		}
		rec.vms[id] = m
	}
	return nil
}

// listVMDirs are the folders of machines, by ID.
func listVMDirs(dir string) (map[uint64]string, error) {
	entries, err := os.ReadDir(dir)
	folders := map[uint64]string{}
	for _, f := range entries {
		_, digits, _ := strings.Cut(f.Name(), ".")
		if id, err := strconv.ParseUint(digits, 10, 64); err == nil && f.IsDir() { // else it is nothing of ours
			folders[id] = filepath.Join(dir, f.Name())
		}
	}
	return folders, err
}

// end ends all VMs that an earlier process left running. It leaves the directories that contain a disk.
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

// settle makes what runs be what should, and tells the daemon. It returns when there is more to do.
// With renew, the daemon may be another one.
func (rec *reconciler) reconcile(ctx context.Context, desired *publish.HostedDocument, renew bool) time.Duration {
	next := retryMax
	right := cmp.Or(desired.Stay, desired.Right)
	rec.desired.Store(desired)
	listed := map[uint64]bool{}
	var starting sync.WaitGroup // at once: the last machine of a host that is gone should not wait for the others
	for i := range desired.Clusters {
		c := &desired.Clusters[i]
		for j := range c.Machines {
			spec := &c.Machines[j]
			if !slices.Contains(c.Here, spec.Name) {
				continue
			}
			listed[spec.ID] = true
			m := rec.vms[spec.ID]
			if m == nil {
				m = &vm{dir: vmDirPath(rec.dir, spec.Name, spec.ID), report: publish.MachineReport{ID: spec.ID}}
				rec.vms[spec.ID] = m
			}
			m.setOrdered(spec.Ordered)
			m.checkExit(ctx)
			if m.guest == nil && desired.Valid {
				if err := rec.activateIncoming(ctx, m, &assignment{c, spec, right}); err != nil {
					rec.log.Error().Err(err).Send()
					next = min(next, retryMin)
					continue
				}
			}
			if m.guest != nil && desired.Valid && m.hasStaleToken(right) {
				if err := rec.takeBack(m, &assignment{c, spec, right}); err != nil {
					rec.log.Error().Err(err).Str("machine", spec.Name).Msg("is cut off")
					next = min(next, retryMin)
				}
			}
			if m.guest != nil {
				if renew {
					rec.guard(&assignment{c, spec, m.token})
				}
				if desired.Valid {
					if err := rec.reconcileMigration(ctx, m, &assignment{c, spec, right}, desired.Ways); err != nil {
						rec.log.Error().Err(err).Str("machine", spec.Name).Send()
						next = min(next, retryMin)
					}
				}
				continue
			}
			if rec.daemonLost.Load() && rec.disks.isClaimed(m.dir) {
				continue
			}
			if desired.Valid && !m.report.GivenUp && time.Until(m.retryAt) <= 0 {
				starting.Go(func() { rec.start(ctx, m, &assignment{c, spec, right}) })
			}
		}
	}
	starting.Wait()
	if desired.Valid {
		if err := rec.discardCanceled(desired); err != nil {
			rec.log.Error().Err(err).Msg("a machine that is not to come any more")
		}
	}
	if desired.Valid && !rec.daemonLost.Load() {
		if err := rec.disks.removeDeleted(desired.All); err != nil {
			rec.log.Warn().Err(err).Send()
		}
	} else if rec.disks != "" {
		next = min(next, rec.yield())
	}
	var reports []publish.MachineReport
	for _, id := range slices.Sorted(maps.Keys(rec.vms)) {
		m := rec.vms[id]
		fenced := m.guest != nil && m.hasStaleToken(right) && slices.Contains(desired.Wait, id) // it may yet continue here
		if !listed[id] && desired.Valid && !fenced {
			err := rec.putAway(m, desired)
			if err == nil {
				continue
			}
			rec.log.Error().Err(err).Send()
			next = min(next, retryMin)
		}
		if m.guest != nil {
			m.report.Frames = rec.driver.Frames(id)
			next = min(next, m.pollConsole(ctx), rec.resumeIfSpace(ctx, m))
		} else if listed[id] && desired.Valid && !m.report.GivenUp {
			next = min(next, max(0, time.Until(m.retryAt))) // which may have come while others were started
		}
		r := m.currentReport()
		if desired.Stay != nil {
			r.Right = m.token
		}
		if !desired.Moves {
			r.Move = nil
		}
		reports = append(reports, r)
	}
	next = min(next, rec.expireDisks(desired, time.Now()))
	if err := rec.client.Report(ctx, reports); err != nil && ctx.Err() == nil {
		rec.log.Warn().Err(err).Msg("the daemon does not know what runs")
		next = min(next, reconnectInterval)
	}
	return next
}

// start starts a machine, and tells people whether it runs.
func (rec *reconciler) start(ctx context.Context, m *vm, o *assignment) {
	m.start(ctx, rec.driver, o)
	err := error(nil)
	if m.guest != nil {
		err = rec.disks.clearClaim(m.dir)
	} else if m.report.State == publish.MachineWaits && rec.disks != "" {
		err = rec.disks.claim(m.dir)
	}
	if err != nil {
		rec.log.Warn().Err(err).Str("machine", o.spec.Name).Send()
	}
	if m.guest == nil {
		rec.log.Warn().Str("machine", o.spec.Name).Int("starts", m.report.Starts).Str("why", m.report.Why).Msg("does not start")
		return
	}
	rec.log.Info().Str("machine", o.spec.Name).Msg("started")
	rec.watch(ctx, m)
}

// takeBack has a machine that ran under another right go on under this one, as after a cut of its network. Where
// another host ran it since, it is ended, and has to start anew.
func (rec *reconciler) takeBack(m *vm, o *assignment) error {
	if o.spec.Disk != "" {
		return m.discard()
	}
	if err := rec.driver.Fence(o); err != nil {
		return err
	}
	rec.log.Info().Str("machine", o.spec.Name).Msg("goes on")
	return errors.Join(m.useToken(o), rec.disks.clearClaim(m.dir))
}

// yield ends the machines whose shared disks others claim, while this host has no lease. It returns when to look again.
func (rec *reconciler) yield() time.Duration {
	next := retryMax
	for _, m := range rec.vms {
		if m.guest == nil {
			continue
		}
		next = retryMin
		if !rec.disks.isClaimed(m.dir) {
			continue
		}
		name := filepath.Base(m.dir)
		if err := m.stop(); err != nil {
			rec.log.Error().Err(err).Send()
			continue
		}
		rec.log.Info().Str("machine", name).Msg("ended: another host is to run it, and this one has no lease")
	}
	return next
}

// putAway ends a VM that this host should not run. The disk stays in place if the VM may use it again, is deleted if
// the VM is known to have been deleted, and is retained in every other case.
func (rec *reconciler) putAway(m *vm, desired *publish.HostedDocument) error {
	name, ran := filepath.Base(m.dir), m.guest != nil
	if slices.Contains(desired.Keep, m.report.ID) {
		if err := m.stop(); err != nil {
			return err
		}
		if ran {
			rec.log.Info().Str("machine", name).Msg("ended; its disk stays")
		}
		return nil
	}
	remove := m.discard
	if desired.All != nil && desired.All.Deleted(m.report.ID) {
		remove = m.remove
	}
	if err := remove(); err != nil {
		return err
	}
	rec.log.Info().Str("machine", name).Msg("ended")
	delete(rec.vms, m.report.ID)
	return nil
}

// guard does so anew, under the right that the machine has: a daemon that was upgraded may keep its leases elsewhere.
func (rec *reconciler) guard(o *assignment) {
	if err := rec.driver.Fence(o); err != nil {
		rec.log.Error().Err(err).Str("machine", o.spec.Name).Msg("is guarded as it was")
	}
}

// watch looks after a machine that runs, and has the loop look again when it has ended.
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

func (rec *reconciler) wake() {
	select {
	case rec.wakeup <- struct{}{}:
	default:
	}
}
