// Package vms implements rollcalld's part in virtual clusters. It connects three parties: the operator, the table of
// virtual clusters that the cluster has agreed on (package control/virtual), and the local rollcall-vmd.
//
// An order (virtual.Order) is a request to change that table. It is either an operator's command or a host's report on
// its own VMs.
//
// Start reading at hosting.go. The other files cover:
//
//   - operator commands: commands.go, validate.go, disks.go and console.go
//   - the desired state that rollcall-vmd receives: desired.go
//   - the orders and events that follow from this host's state: reports.go, events.go and availability.go
//   - live migration, draining and balancing: migration.go and balance.go
//   - status for operators and metrics: gather.go, guests.go, status.go and grace.go
package vms

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
	"rollcall/control/virtual"
	"rollcall/view"
	"rollcall/view/publish"
)

// Hosting is this node's part in virtual clusters. It implements publish.Provider, publish.Consoles and
// publish.DiskManager.
type Hosting struct {
	*survey.Survey
	client      tableClient
	fenced      func() bool // fenced reports whether this host's kernel can fence VMs off when the lease expires.
	AskMachines func(ctx context.Context, daemon string, of rpc.Scope) ([]publish.MachineReport, error)
	AskBridge   func(ctx context.Context, daemon string) ([]netip.Addr, error)
	AskConsole  func(ctx context.Context, daemon, machine string) (io.ReadWriteCloser, error)
	Local       LocalState
	OnEvent     func(*control.Event) // OnEvent, if not nil, is called when a VM on this host starts or fails.

	LocalDisks  publish.DiskManager // LocalDisks manages the retained disks of this host.
	RemoteDisks RemoteDisks         // RemoteDisks manages the retained disks of other hosts.
	// Maintenance reports whether a host is under network maintenance. If it is nil, no host is.
	Maintenance func(host string) bool
	standbys    standbys

	started time.Time
	mu      sync.Mutex
	reports map[uint64]publish.MachineReport // reports holds the latest reports of rollcall-vmd, by VM ID.
	// guests holds the latest query to the rollcalld inside each VM, by VM ID.
	guests map[uint64]*guestQuery
	// frames holds the cumulative fence counters of all VMs that have run on this host.
	frames     map[string]uint64
	submitting bool
}

// New returns the Hosting of a node. offer must pass an input to the daemon's event loop.
func New(s *survey.Survey, fenced func() bool, offer func(control.HostInput) error) *Hosting {
	return &Hosting{
		Survey: s, fenced: fenced, client: tableClient{offer: offer, waiting: map[uint64]chan<- string{}},
		started: time.Now(), Local: vmdDir(cmp.Or(s.Config.Virtual.Dir, config.VirtualDir)),
		LocalDisks: localDisks(s.Config.ConsoleSocket()),
	}
}

func (s *Hosting) copyReports() map[uint64]publish.MachineReport {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.reports)
}

// Report implements publish.Provider. It records the reports of rollcall-vmd and submits the orders that follow from
// them, such as releasing a stopped VM that has exited, or stopping a VM on which this host has given up.
func (s *Hosting) Report(machines []publish.MachineReport) error {
	reports := make(map[uint64]publish.MachineReport, len(machines))
	for _, m := range machines {
		reports[m.ID] = m
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.countFrames(reports)
	for _, e := range vmEvents(s.Table(), s.reports, reports, s.started) {
		if s.OnEvent != nil {
			s.OnEvent(&e)
		}
	}
	s.reports = reports
	maps.DeleteFunc(s.guests, func(id uint64, _ *guestQuery) bool { _, there := reports[id]; return !there })
	s.submitAsync(ordersFromReports(s.Config.Node, s.Table(), reports))
	s.Raise()
	return nil
}

// submitAsync submits this host's orders in the background. If earlier orders are still in flight it drops the new
// ones, which the next report or host check will produce again. The caller must hold s.mu.
func (s *Hosting) submitAsync(orders []virtual.Order) {
	if len(orders) > 0 && !s.submitting {
		s.submitting = true
		go s.submitAll(orders)
	}
}

// countFrames adds the frames that the VMs have sent since the previous report to s.frames. The counters of a restarted
// VM begin at 0.
func (s *Hosting) countFrames(reports map[uint64]publish.MachineReport) {
	if s.frames == nil {
		s.frames = map[string]uint64{"passed": 0, "strange": 0, "closed": 0, "frozen": 0}
	}
	for id, now := range reports {
		for outcome, n := range now.Frames {
			if before := s.reports[id].Frames[outcome]; before <= n {
				n -= before
			}
			s.frames[outcome] += n
		}
	}
}

// FrameCounts returns the fence counters of all VMs on this host by outcome, or nil if rollcall-vmd has never reported.
func (s *Hosting) FrameCounts() map[string]uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.frames)
}

// releasableVMs returns the names of the stopped VMs that are assigned to node and that it no longer reports.
func releasableVMs(t *virtual.Table, node string, reports map[uint64]publish.MachineReport) (names []string) {
	for c, m := range allVMs(t) {
		if _, there := reports[m.ID]; m.Stopped && m.Host == node && !there {
			names = append(names, c.MachineName(m))
		}
	}
	return names
}

// takenOverVMs returns the names of the VMs that run on node while their previous host still keeps their disk in place.
// If a host has given up on a VM, the VM must first have run for provenUptime.
func takenOverVMs(t *virtual.Table, node string, runs map[uint64]publish.MachineReport) (names []string) {
	home := t.Home(node)
	for c, m := range allVMs(t) {
		r := runs[m.ID]
		runs := m.Host == node && !m.Stopped && r.State == publish.MachineRuns && r.Right != nil && *r.Right == *fencingToken(home)
		if m.Disk != "" && runs && (m.Failed.Hosts == 0 || time.Since(r.Since) > provenUptime) {
			names = append(names, c.MachineName(m))
		}
	}
	return names
}

// provenUptime is how long a VM on which another host gave up must run here before that host may set its disk aside.
const provenUptime = time.Minute

// ordersFromReports returns the orders with which a host informs the cluster of what its reports show.
func ordersFromReports(node string, t *virtual.Table, reports map[uint64]publish.MachineReport) (orders []virtual.Order) {
	if ended := releasableVMs(t, node, reports); len(ended) > 0 {
		orders = append(orders, virtual.Order{Kind: virtual.OrderRelease, Names: strings.Join(ended, ","), Host: node, Version: t.Version})
	}
	for c, m := range allVMs(t) {
		if r := reports[m.ID]; r.GivenUp && r.Ordered == m.Since && !m.Stopped && m.Host == node {
			orders = append(orders, virtual.Order{Kind: virtual.OrderFail, Names: c.MachineName(m), Host: node, Version: m.Since, Why: shortReason(r.Why)})
		}
	}
	orders = append(orders, migrationOrders(node, t, reports)...)
	// This order comes last, because a leader of release a77cee4 rejects it.
	if moved := takenOverVMs(t, node, reports); len(moved) > 0 {
		orders = append(orders, virtual.Order{Kind: virtual.OrderRun, Names: strings.Join(moved, ","), Host: node, Version: t.Home(node).Incarnation})
	}
	return orders
}

// shortReason reduces a reason to its last line, as printable UTF-8 of at most virtual.WhyMax bytes, which the table
// accepts.
func shortReason(reason string) string {
	reason = strings.ToValidUTF8(strings.TrimSpace(reason), "?")
	reason = reason[strings.LastIndexByte(reason, '\n')+1:]
	reason = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return -1
		}
		return r
	}, reason)
	return strings.ToValidUTF8(reason[max(0, len(reason)-virtual.WhyMax):], "")
}

// submitAll submits orders one by one. It ignores failures, because the next report produces the same orders again.
func (s *Hosting) submitAll(orders []virtual.Order) {
	ctx, cancel := context.WithTimeout(context.Background(), submitTimeout)
	defer cancel()
	for i := range orders {
		_ = s.client.submit(ctx, &orders[i])
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.submitting = false
}

const submitTimeout = 30 * time.Second

// SetTable stores the latest table. It must be called before the matching view is published, because a reader of that
// view assumes that the table is at least as new.
func (s *Hosting) SetTable(t *virtual.Table) {
	s.client.table.Store(t)
	s.client.changed.Raise()
}

// Table returns the latest table of virtual clusters that this node knows. It is never nil.
func (s *Hosting) Table() *virtual.Table {
	if t := s.client.table.Load(); t != nil {
		return t
	}
	return &virtual.Table{}
}

// allVMs iterates over the VMs of a table, together with their clusters.
func allVMs(t *virtual.Table) iter.Seq2[*virtual.Cluster, *virtual.Machine] {
	return func(yield func(*virtual.Cluster, *virtual.Machine) bool) {
		for i := range t.Clusters {
			for j := range t.Clusters[i].Machines {
				if !yield(&t.Clusters[i], &t.Clusters[i].Machines[j]) {
					return
				}
			}
		}
	}
}

// tableClient holds the agreed table, and submits orders that change it.
type tableClient struct {
	offer func(control.HostInput) error // offer passes an input to the daemon's event loop.

	// table is the table of the latest epoch, or nil if there has never been a virtual cluster.
	table   atomic.Pointer[virtual.Table]
	changed publish.Signal // changed is raised whenever table is replaced.

	mu sync.Mutex
	// waiting maps the ID of each pending order to the channel that receives its outcome.
	waiting map[uint64]chan<- string
}

// submit submits an order and waits for its outcome. If it returns nil, the change is durable. If the outcome is
// unknown, the error says so.
func (a *tableClient) submit(ctx context.Context, o *virtual.Order) error {
	id, done := rand.Uint64(), make(chan string, 1)
	a.mu.Lock()
	a.waiting[id] = done
	a.mu.Unlock()
	defer func() {
		a.mu.Lock()
		delete(a.waiting, id)
		a.mu.Unlock()
	}()
	if err := a.offer(control.HostInput{Virtual: &control.VirtualOrder{ID: id, Order: o}}); err != nil {
		return err
	}
	select {
	case why := <-done:
		if why != "" {
			return errors.New(why)
		}
		return nil
	case <-ctx.Done():
		return fmt.Errorf("the command has not been confirmed yet and may still take effect; repeat it to be sure: %w", ctx.Err())
	}
}

// CompleteOrders passes the outcomes of orders to the callers that wait for them. The event loop calls it.
func (s *Hosting) CompleteOrders(outcomes []control.VirtualOutcome) {
	a := &s.client
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, o := range outcomes {
		if done := a.waiting[o.ID]; done != nil {
			delete(a.waiting, o.ID)
			done <- o.Why
		}
	}
}

// eventStartsMax is the number of consecutive starts of a VM that produce events. Without a limit, a VM in a crash loop
// would push all other events out of the history.
const eventStartsMax = 2

// vmEvents returns the events for the changes between two reports of rollcall-vmd. For the first report, before is nil,
// and only changes after since, the start of this daemon, produce events.
func vmEvents(t *virtual.Table, before, now map[uint64]publish.MachineReport, since time.Time) (events []control.Event) {
	for i := range t.Clusters {
		c := &t.Clusters[i]
		for j := range c.Machines {
			r, there := now[c.Machines[j].ID]
			previous, known := before[r.ID]
			if !there || before == nil && r.Since.Before(since) {
				continue
			}
			e := control.Event{Nodes: []string{c.MachineName(&c.Machines[j])}}
			crashLoop := r.Starts > eventStartsMax
			switch ran := previous.State == publish.MachineRuns || previous.State == publish.MachinePaused; {
			case r.State == publish.MachineRuns && !(known && ran) && !crashLoop:
				e.Kind, e.Why = control.EventVMStarted, shortReason(r.Anew)
			case r.State == publish.MachineFailed && (previous.State != publish.MachineFailed && !crashLoop || r.GivenUp && !previous.GivenUp):
				e.Kind, e.Why = control.EventVMFailed, shortReason(r.Why)
			default:
				continue
			}
			events = append(events, e)
		}
	}
	return events
}

// relocationReason returns why a VM is starting on a different host than last time. It returns "" if the host is the
// same or the VM has never run.
func relocationReason(t *virtual.Table, top *view.Group, m *virtual.Machine) string {
	_, away := slices.BinarySearch(t.Away, m.Disk)
	switch {
	case m.Disk == "" || m.Disk == m.Host:
		return ""
	case m.Failed.Last == m.Disk:
		return m.Disk + " gave up: " + m.Failed.Reason()
	case away:
		return m.Disk + ", its previous host, could not run VMs because rollcall-vmd was not running there"
	case !isMember(top, m.Disk):
		return m.Disk + ", its previous host, left the view: see rollcall why " + m.Disk
	}
	return m.Disk + " was its previous host"
}

// isMember reports whether a view contains the named node.
func isMember(top *view.Group, name string) bool {
	return slices.ContainsFunc(snapshot.Leaves(top), func(g *view.Group) bool {
		return slices.ContainsFunc(g.Members, func(m view.Identity) bool { return m.Name == name })
	})
}
