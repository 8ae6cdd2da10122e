// Package vms is a node's part in virtual clusters: which machines it runs, how they fare, and orders about them.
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

// Hosting is this node's part in virtual clusters: what it runs, and what it has to say of that.
type Hosting struct {
	*survey.Survey
	agreed      agreed
	fenced      func() bool // the kernel cuts machines off in time
	AskMachines func(ctx context.Context, daemon string, of rpc.Scope) ([]publish.MachineReport, error)
	AskBridge   func(ctx context.Context, daemon string) ([]netip.Addr, error)
	AskConsole  func(ctx context.Context, daemon, machine string) (io.ReadWriteCloser, error)
	Hands       Hands
	Happened    func(*control.Event) // is told what befalls this host's machines; nil: nobody

	LocalDisks  publish.DiskManager    // the retained disks of this host
	RemoteDisks RemoteDisks            // the retained disks of other hosts
	Maintenance func(host string) bool // reports whether a host is under network maintenance; nil means that none is
	standbys    standbys

	began    time.Time
	mu       sync.Mutex
	reports  map[uint64]publish.MachineReport // what rollcall-vmd said last, by the machine's ID
	guests   map[uint64]*guest                // likewise
	frames   map[string]uint64                // of all machines that there were
	ordering bool
}

// New returns that of a host; offer has the loop know of an order.
func New(s *survey.Survey, fenced func() bool, offer func(control.HostInput) error) *Hosting {
	return &Hosting{
		Survey: s, fenced: fenced, agreed: agreed{offer: offer, waiting: map[uint64]chan<- string{}},
		began: time.Now(), Hands: handsIn(cmp.Or(s.Config.Virtual.Dir, config.VirtualDir)),
		LocalDisks: localDisks(s.Config.ConsoleSocket()),
	}
}

func (s *Hosting) told() map[uint64]publish.MachineReport {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.reports)
}

// Report implements publish.Provider. Stopped machines that run no more free their places, and those on which the host
// gives up are stopped.
func (s *Hosting) Report(machines []publish.MachineReport) error {
	fares := make(map[uint64]publish.MachineReport, len(machines))
	for _, m := range machines {
		fares[m.ID] = m
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.count(fares)
	for _, e := range befell(s.Table(), s.reports, fares, s.began) {
		if s.Happened != nil {
			s.Happened(&e)
		}
	}
	s.reports = fares
	maps.DeleteFunc(s.guests, func(id uint64, _ *guest) bool { _, there := fares[id]; return !there })
	s.order(ordersOf(s.Config.Node, s.Table(), fares))
	s.Raise()
	return nil
}

// order gives a host's orders, unless earlier ones are on their way: then it says so again soon. The caller has the
// lock.
func (s *Hosting) order(orders []virtual.Order) {
	if len(orders) > 0 && !s.ordering {
		s.ordering = true
		go s.deliver(orders)
	}
}

// count adds what machines sent since the last report. One that was started anew counts from 0.
func (s *Hosting) count(fares map[uint64]publish.MachineReport) {
	if s.frames == nil {
		s.frames = map[string]uint64{"passed": 0, "strange": 0, "closed": 0, "frozen": 0}
	}
	for id, now := range fares {
		for what, n := range now.Frames {
			if before := s.reports[id].Frames[what]; before <= n {
				n -= before
			}
			s.frames[what] += n
		}
	}
}

// Counted are the frames of all machines, by what became of them; nil where none were ever reported.
func (s *Hosting) Counted() map[string]uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.frames)
}

// endedHere are the machines that were stopped, and that a host does not run any more.
func endedHere(t *virtual.Table, node string, runs map[uint64]publish.MachineReport) (names []string) {
	for c, m := range each(t) {
		if _, there := runs[m.ID]; m.Stopped && m.Host == node && !there {
			names = append(names, c.MachineName(m))
		}
	}
	return names
}

// movedHere are the machines that a host runs, and whose disks another one still keeps for them. Where that one gave up
// on a machine, it keeps the disk until the machine has run elsewhere for a while.
func movedHere(t *virtual.Table, node string, runs map[uint64]publish.MachineReport) (names []string) {
	home := t.Home(node)
	for c, m := range each(t) {
		r := runs[m.ID]
		runs := m.Host == node && !m.Stopped && r.State == publish.MachineRuns && r.Right != nil && *r.Right == *rightOf(home)
		if m.Disk != "" && runs && (m.Failed.Hosts == 0 || time.Since(r.Since) > triedFor) {
			names = append(names, c.MachineName(m))
		}
	}
	return names
}

// triedFor is how long a machine on which another host gave up has to run here until that one forgets its disk.
const triedFor = time.Minute

// ordersOf are what a host has to say to the cluster of its machines.
func ordersOf(node string, t *virtual.Table, runs map[uint64]publish.MachineReport) (orders []virtual.Order) {
	if ended := endedHere(t, node, runs); len(ended) > 0 {
		orders = append(orders, virtual.Order{Kind: virtual.OrderRelease, Names: strings.Join(ended, ","), Host: node, Version: t.Version})
	}
	for c, m := range each(t) {
		if r := runs[m.ID]; r.GivenUp && r.Ordered == m.Since && !m.Stopped && m.Host == node {
			orders = append(orders, virtual.Order{Kind: virtual.OrderFail, Names: c.MachineName(m), Host: node, Version: m.Since, Why: shortWhy(r.Why)})
		}
	}
	orders = append(orders, movesOf(node, t, runs)...)
	if moved := movedHere(t, node, runs); len(moved) > 0 { // the last, since leaders of earlier versions refuse it
		orders = append(orders, virtual.Order{Kind: virtual.OrderRun, Names: strings.Join(moved, ","), Host: node, Version: t.Home(node).Incarnation})
	}
	return orders
}

// shortWhy is the end of what a machine said last, as a table holds it.
func shortWhy(words string) string {
	words = strings.ToValidUTF8(strings.TrimSpace(words), "?")
	words = words[strings.LastIndexByte(words, '\n')+1:]
	words = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return -1
		}
		return r
	}, words)
	return strings.ToValidUTF8(words[max(0, len(words)-virtual.WhyMax):], "")
}

// deliver gives these orders. If nobody takes them, the next report leads to them again.
func (s *Hosting) deliver(orders []virtual.Order) {
	ctx, cancel := context.WithTimeout(context.Background(), orderTime)
	defer cancel()
	for i := range orders {
		_ = s.agreed.give(ctx, &orders[i])
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ordering = false
}

const orderTime = 30 * time.Second

// Know takes the newest table. Who sees a view later takes it for that one's.
func (s *Hosting) Know(t *virtual.Table) {
	s.agreed.table.Store(t)
	s.agreed.news.Raise()
}

// Table is who runs what, as far as this node knows.
func (s *Hosting) Table() *virtual.Table {
	if t := s.agreed.table.Load(); t != nil {
		return t
	}
	return &virtual.Table{}
}

// each are all machines of a table, with their clusters.
func each(t *virtual.Table) iter.Seq2[*virtual.Cluster, *virtual.Machine] {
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

// agreed is what the cluster agreed about virtual clusters, and the way of orders there.
type agreed struct {
	offer func(control.HostInput) error // has the loop know of an order

	table atomic.Pointer[virtual.Table] // who runs what in the newest epoch; nil: there never was a virtual cluster
	news  publish.Signal                // there is another table

	mu      sync.Mutex
	waiting map[uint64]chan<- string // who gave an order, by its ID
}

// give has an order carried out: it is kept when give returns, whatever fails from then on. An error may leave open
// whether it is; then it says so.
func (a *agreed) give(ctx context.Context, o *virtual.Order) error {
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
		return fmt.Errorf("nobody confirmed the order yet, and it may be carried out: give it again to be sure: %w", ctx.Err())
	}
}

// Ordered passes on what became of orders. The loop calls it.
func (s *Hosting) Ordered(outcomes []control.VirtualOutcome) {
	a := &s.agreed
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, o := range outcomes {
		if done := a.waiting[o.ID]; done != nil {
			delete(a.waiting, o.ID)
			done <- o.Why
		}
	}
}

// toldStarts is of how many starts in a row events tell: one machine that ends again and again would leave no room for
// anything else.
const toldStarts = 2

// befell tells what happened to this host's machines from one report to the next. Before the first, which has nil
// before it, that is what happened since this daemon was started.
func befell(t *virtual.Table, before, now map[uint64]publish.MachineReport, since time.Time) (events []control.Event) {
	for i := range t.Clusters {
		c := &t.Clusters[i]
		for j := range c.Machines {
			r, there := now[c.Machines[j].ID]
			was, known := before[r.ID]
			if !there || before == nil && r.Since.Before(since) {
				continue
			}
			e := control.Event{Nodes: []string{c.MachineName(&c.Machines[j])}}
			often := r.Starts > toldStarts
			switch ran := was.State == publish.MachineRuns || was.State == publish.MachinePaused; {
			case r.State == publish.MachineRuns && !(known && ran) && !often:
				e.Kind, e.Why = control.EventVMStarted, shortWhy(r.Anew)
			case r.State == publish.MachineFailed && (was.State != publish.MachineFailed && !often || r.GivenUp && !was.GivenUp):
				e.Kind, e.Why = control.EventVMFailed, shortWhy(r.Why)
			default:
				continue
			}
			events = append(events, e)
		}
	}
	return events
}

// whyElsewhere is why another host starts a machine than the one that ran it last; empty: it is the same, or the first.
func whyElsewhere(t *virtual.Table, in *view.Group, m *virtual.Machine) string {
	_, away := slices.BinarySearch(t.Away, m.Disk)
	switch {
	case m.Disk == "" || m.Disk == m.Host:
		return ""
	case m.Failed.Last == m.Disk:
		return m.Disk + " gave up: " + m.Failed.Reason()
	case away:
		return m.Disk + ", which ran it, could run no machines: rollcall-vmd did not run there"
	case !isIn(in, m.Disk):
		return m.Disk + ", which ran it, was gone: rollcall why " + m.Disk + " tells more"
	}
	return m.Disk + " ran it before"
}

// isIn reports whether an epoch has a member of that name.
func isIn(in *view.Group, name string) bool {
	return slices.ContainsFunc(snapshot.Leaves(in), func(g *view.Group) bool {
		return slices.ContainsFunc(g.Members, func(m view.Identity) bool { return m.Name == name })
	})
}
