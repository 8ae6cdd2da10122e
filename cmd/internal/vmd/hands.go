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

// reconnectTime is how long it waits to ask a daemon again that went away.
const reconnectTime = time.Second

// hands see that this host runs what it should. They compare that with what runs, whatever happened before.
type hands struct {
	dir    string
	disks  sharedDisks
	driver driver
	client *publish.Client
	log    zerolog.Logger
	socket string // for consoles
	last   error  // with which to end when no machine is left; nil: there may be others

	machines map[uint64]*machine // by ID
	woken    chan struct{}       // a machine ended, was paused, or goes on
	silent   atomic.Bool         // the daemon says nothing, and the lease may be over
	consoles consoles

	retention retention

	// Machines that come from other hosts as they run.
	node, cluster, keyFile string
	listens                string // address; empty: none come
	coming                 atomic.Pointer[publish.HostedDocument]
	arriving               sync.Mutex
	arrivals               map[uint64]*arrival
}

// run follows the daemon until ctx ends. Machines go on without it, and without a daemon.
func (h *hands) run(ctx context.Context) error {
	if err := h.adopt(ctx); err != nil {
		return err
	}
	defer h.shareConsoles(ctx)()
	told := make(chan said)
	go h.follow(ctx, told)
	if h.listens != "" {
		go h.receive(ctx)
	}
	var wanted *publish.HostedDocument
	retry := time.NewTimer(0)
	defer retry.Stop()
	for {
		renew := false
		select {
		case s := <-told:
			wanted, renew = s.HostedDocument, s.first
		case r := <-h.retention.requests:
			r.result <- h.applyDiskRequest(r.DiskRequest, wanted)
		case <-h.woken:
		case <-retry.C:
		case <-ctx.Done():
			return nil
		}
		if wanted != nil { // else nobody said yet what should run
			retry.Reset(h.settle(ctx, wanted, renew))
		}
		if h.last != nil && len(h.machines) == 0 {
			return h.last
		}
	}
}

// said is what a daemon says, for the first time since it was started or later.
type said struct {
	*publish.HostedDocument
	first bool
}

// follow passes on what the daemon says, which may be restarted.
func (h *hands) follow(ctx context.Context, told chan<- said) {
	complaint := ""
	for ctx.Err() == nil {
		first := true
		for d, err := range h.client.Hosted(ctx) {
			if err != nil {
				if ctx.Err() == nil && err.Error() != complaint {
					complaint = err.Error()
					h.log.Warn().Err(err).Msg("the daemon does not say what should run; machines go on")
				}
				break
			}
			complaint = ""
			h.silent.Store(false)
			select {
			case told <- said{d, first}:
				first = false
			case <-ctx.Done():
			}
		}
		h.silent.Store(true)
		select {
		case <-time.After(reconnectTime):
		case <-ctx.Done():
		}
	}
}

// hold makes the folder for machines, and keeps other processes from looking after them until the file is closed.
func hold(dir string) (*os.File, error) {
	if err := makeFolder(dir); err != nil {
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
func (h *hands) adopt(ctx context.Context) error {
	h.machines, h.woken, h.arrivals = map[uint64]*machine{}, make(chan struct{}, 1), map[uint64]*arrival{}
	h.retention.dir, h.retention.requests = h.dir, make(chan diskRequest)
	folders, err := machinesIn(h.dir)
	if err != nil {
		return fmt.Errorf("look for machines: %w", err)
	}
	for id, folder := range folders {
		m := &machine{folder: folder, report: publish.MachineReport{ID: id}}
		if id == trialID { // whoever tried it was killed
			if m.now, err = h.driver.Adopt(ctx, m.folder); err == nil {
				err = m.remove()
			}
			if err != nil {
				return err
			}
			continue
		}
		if err := m.adopt(ctx, h.driver); err != nil {
			return err // another copy must not be started
		}
		if m.now != nil {
			if guest, can := m.now.(movable); can && guest.Gone(ctx) {
				m.leaves = stranded()
			}
			h.log.Info().Str("machine", filepath.Base(folder)).Msg("goes on")
			h.watch(ctx, m)
		}
		h.machines[id] = m
	}
	return nil
}

// machinesIn are the folders of machines, by ID.
func machinesIn(dir string) (map[uint64]string, error) {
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
func (h *hands) end(ctx context.Context) error {
	err := h.adopt(ctx)
	for _, m := range h.machines {
		if holds(filepath.Join(m.folder, diskFile)) {
			err = errors.Join(err, m.end())
		} else {
			err = errors.Join(err, m.discard())
		}
	}
	return err
}

// settle makes what runs be what should, and tells the daemon. It returns when there is more to do.
// With renew, the daemon may be another one.
func (h *hands) settle(ctx context.Context, wanted *publish.HostedDocument, renew bool) time.Duration {
	next := retryLast
	right := cmp.Or(wanted.Stay, wanted.Right)
	h.coming.Store(wanted)
	listed := map[uint64]bool{}
	var starting sync.WaitGroup // at once: the last machine of a host that is gone should not wait for the others
	for i := range wanted.Clusters {
		c := &wanted.Clusters[i]
		for j := range c.Machines {
			spec := &c.Machines[j]
			if !slices.Contains(c.Here, spec.Name) {
				continue
			}
			listed[spec.ID] = true
			m := h.machines[spec.ID]
			if m == nil {
				m = &machine{folder: folderOf(h.dir, spec.Name, spec.ID), report: publish.MachineReport{ID: spec.ID}}
				h.machines[spec.ID] = m
			}
			m.ordered(spec.Ordered)
			m.look(ctx)
			if m.now == nil && wanted.Valid {
				if err := h.arrived(ctx, m, &order{c, spec, right}); err != nil {
					h.log.Error().Err(err).Send()
					next = min(next, retryFirst)
					continue
				}
			}
			if m.now != nil && wanted.Valid && m.had(right) {
				if err := h.takeBack(m, &order{c, spec, right}); err != nil {
					h.log.Error().Err(err).Str("machine", spec.Name).Msg("is cut off")
					next = min(next, retryFirst)
				}
			}
			if m.now != nil {
				if renew {
					h.guard(&order{c, spec, m.right})
				}
				if wanted.Valid {
					if err := h.move(ctx, m, &order{c, spec, right}, wanted.Ways); err != nil {
						h.log.Error().Err(err).Str("machine", spec.Name).Send()
						next = min(next, retryFirst)
					}
				}
				continue
			}
			if h.silent.Load() && h.disks.isClaimed(m.folder) {
				continue
			}
			if wanted.Valid && !m.report.GivenUp && time.Until(m.retry) <= 0 {
				starting.Go(func() { h.start(ctx, m, &order{c, spec, right}) })
			}
		}
	}
	starting.Wait()
	if wanted.Valid {
		if err := h.forget(wanted); err != nil {
			h.log.Error().Err(err).Msg("a machine that is not to come any more")
		}
	}
	if wanted.Valid && !h.silent.Load() {
		if err := h.disks.clear(wanted.All); err != nil {
			h.log.Warn().Err(err).Send()
		}
	} else if h.disks != "" {
		next = min(next, h.yield())
	}
	var reports []publish.MachineReport
	for _, id := range slices.Sorted(maps.Keys(h.machines)) {
		m := h.machines[id]
		fenced := m.now != nil && m.had(right) && slices.Contains(wanted.Wait, id) // it may yet continue here
		if !listed[id] && wanted.Valid && !fenced {
			err := h.putAway(m, wanted)
			if err == nil {
				continue
			}
			h.log.Error().Err(err).Send()
			next = min(next, retryFirst)
		}
		if m.now != nil {
			m.report.Frames = h.driver.Frames(id)
			next = min(next, m.listen(ctx), h.makeGoOn(ctx, m))
		} else if listed[id] && wanted.Valid && !m.report.GivenUp {
			next = min(next, max(0, time.Until(m.retry))) // which may have come while others were started
		}
		r := m.told()
		if wanted.Stay != nil {
			r.Right = m.right
		}
		if !wanted.Moves {
			r.Move = nil
		}
		reports = append(reports, r)
	}
	next = min(next, h.expireDisks(wanted, time.Now()))
	if err := h.client.Report(ctx, reports); err != nil && ctx.Err() == nil {
		h.log.Warn().Err(err).Msg("the daemon does not know what runs")
		next = min(next, reconnectTime)
	}
	return next
}

// start starts a machine, and tells people whether it runs.
func (h *hands) start(ctx context.Context, m *machine, o *order) {
	m.start(ctx, h.driver, o)
	err := error(nil)
	if m.now != nil {
		err = h.disks.take(m.folder)
	} else if m.report.State == publish.MachineWaits && h.disks != "" {
		err = h.disks.claim(m.folder)
	}
	if err != nil {
		h.log.Warn().Err(err).Str("machine", o.machine.Name).Send()
	}
	if m.now == nil {
		h.log.Warn().Str("machine", o.machine.Name).Int("starts", m.report.Starts).Str("why", m.report.Why).Msg("does not start")
		return
	}
	h.log.Info().Str("machine", o.machine.Name).Msg("started")
	h.watch(ctx, m)
}

// takeBack has a machine that ran under another right go on under this one, as after a cut of its network. Where
// another host ran it since, it is ended, and has to start anew.
func (h *hands) takeBack(m *machine, o *order) error {
	if o.machine.Disk != "" {
		return m.discard()
	}
	if err := h.driver.Guard(o); err != nil {
		return err
	}
	h.log.Info().Str("machine", o.machine.Name).Msg("goes on")
	return errors.Join(m.takeUp(o), h.disks.take(m.folder))
}

// yield ends the machines whose shared disks others claim, while this host has no lease. It returns when to look again.
func (h *hands) yield() time.Duration {
	next := retryLast
	for _, m := range h.machines {
		if m.now == nil {
			continue
		}
		next = retryFirst
		if !h.disks.isClaimed(m.folder) {
			continue
		}
		name := filepath.Base(m.folder)
		if err := m.end(); err != nil {
			h.log.Error().Err(err).Send()
			continue
		}
		h.log.Info().Str("machine", name).Msg("ended: another host is to run it, and this one has no lease")
	}
	return next
}

// putAway ends a VM that this host should not run. The disk stays in place if the VM may use it again, is deleted if
// the VM is known to have been deleted, and is retained in every other case.
func (h *hands) putAway(m *machine, wanted *publish.HostedDocument) error {
	name, ran := filepath.Base(m.folder), m.now != nil
	if slices.Contains(wanted.Keep, m.report.ID) {
		if err := m.end(); err != nil {
			return err
		}
		if ran {
			h.log.Info().Str("machine", name).Msg("ended; its disk stays")
		}
		return nil
	}
	remove := m.discard
	if wanted.All != nil && wanted.All.Deleted(m.report.ID) {
		remove = m.remove
	}
	if err := remove(); err != nil {
		return err
	}
	h.log.Info().Str("machine", name).Msg("ended")
	delete(h.machines, m.report.ID)
	return nil
}

// guard does so anew, under the right that the machine has: a daemon that was upgraded may keep its leases elsewhere.
func (h *hands) guard(o *order) {
	if err := h.driver.Guard(o); err != nil {
		h.log.Error().Err(err).Str("machine", o.machine.Name).Msg("is guarded as it was")
	}
}

// watch looks after a machine that runs, and has the loop look again when it has ended.
func (h *hands) watch(ctx context.Context, m *machine) {
	h.standIn(m)
	h.consoles.add(ctx, m)
	ended := m.now.Ended()
	go func() {
		select {
		case <-ended:
			h.wake()
		case <-ctx.Done():
		}
	}()
}

func (h *hands) wake() {
	select {
	case h.woken <- struct{}{}:
	default:
	}
}
