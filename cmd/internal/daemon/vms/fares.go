package vms

import (
	"context"
	"errors"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/key"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
	"rollcall/control/virtual"
	"rollcall/dataplane"
	"rollcall/view/publish"
)

// A host can run machines while rollcall-vmd is there to start them. Where it is not, or the host is named in hosts no
// more, the host says so to the cluster, which gives its machines to others. Without rollcall-vmd, those that run go
// on.

const (
	attendEvery = time.Second
	absentFor   = time.Minute // a restart of rollcall-vmd takes less
)

// Hands tells of what there is on a host beside its daemon.
type Hands interface {
	Attended() bool      // whether rollcall-vmd runs
	Runs(id uint64) bool // whether the process of a machine does, whoever looks after it
}

// handsIn tells by the folder for machines.
type handsIn string

// Attended implements Hands: rollcall-vmd has the folder locked.
func (dir handsIn) Attended() bool {
	f, err := os.Open(string(dir))
	if err != nil {
		return !errors.Is(err, os.ErrNotExist)
	}
	defer f.Close()
	return unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB) != nil
}

// Runs implements Hands: a machine's device is there as long as its process.
func (handsIn) Runs(id uint64) bool {
	_, err := net.InterfaceByName(config.MachineDevice(id))
	return err == nil
}

// Attend tells the cluster whether this host can run machines, until ctx ends.
func (s *Hosting) Attend(ctx context.Context) {
	seen, even := time.Now(), balance{}
	for {
		news := s.agreed.news.Changed()
		if len(s.Table().Clusters) == 0 { // nothing wakes a daemon that has none to look after
			select {
			case <-news:
				continue
			case <-ctx.Done():
				return
			}
		}
		select {
		case <-time.After(attendEvery):
		case <-ctx.Done():
			return
		}
		t := s.Table()
		if len(t.Clusters) == 0 {
			continue
		}
		there := s.Hands.Attended()
		if there {
			seen = time.Now()
		}
		if there || time.Since(seen) > absentFor {
			orders := ableOrders(t, s.Config.Node, s.Config.VirtualHost(), there, s.Hands)
			runs := s.told()
			orders = append(orders, emptying(&s.Config.Virtual, t, s.Config.Node, runs)...)
			orders = append(orders, s.balancing(&even, t, runs)...)
			s.mu.Lock()
			s.order(orders)
			s.mu.Unlock()
		}
	}
}

// ableOrders are what a host has to say of whether it can run machines: it is named in hosts, and rollcall-vmd is
// there.
func ableOrders(t *virtual.Table, node string, named, there bool, h Hands) (orders []virtual.Order) {
	var leave, ended []string
	for c, m := range each(t) {
		switch {
		case m.Host != node || !there && h.Runs(m.ID):
		case m.Stopped && !there: // who is started by now learns that it is stopped
			ended = append(ended, c.MachineName(m))
		case !m.Stopped && !(named && there):
			leave = append(leave, c.MachineName(m))
		}
	}
	if len(ended) > 0 {
		orders = append(orders, virtual.Order{Kind: virtual.OrderRelease, Names: strings.Join(ended, ","), Host: node, Version: t.Version})
	}
	_, away := slices.BinarySearch(t.Away, node)
	why := "rollcall-vmd does not run there"
	if !named {
		why = virtual.NotNamed
	}
	switch able := named && there; {
	case able && away:
		orders = append(orders, virtual.Order{Kind: virtual.OrderBack, Host: node})
	case !able && (len(leave) > 0 || named && !away):
		orders = append(orders, virtual.Order{Kind: virtual.OrderAway, Names: strings.Join(leave, ","), Host: node, Version: t.Version, Why: why})
	}
	return orders
}

// faresHere are how this host's machines fare: as rollcall-vmd said, if that is there to see it.
func (s *Hosting) faresHere(t *virtual.Table) map[uint64]publish.MachineReport {
	fares, there := s.told(), s.Hands.Attended()
	if fares == nil {
		fares = map[uint64]publish.MachineReport{}
	}
	for _, m := range each(t) {
		r, said := fares[m.ID]
		switch {
		case m.Host != s.Config.Node || there && said:
			continue
		case !there && s.Hands.Runs(m.ID):
			if r.State != publish.MachineRuns && r.State != publish.MachinePaused {
				r = publish.MachineReport{ID: m.ID, State: publish.MachineRuns}
			}
		case m.Stopped:
			delete(fares, m.ID)
			continue
		default:
			r = publish.MachineReport{ID: m.ID, State: publish.MachineWaits}
			if !there {
				r.Why = "rollcall-vmd does not run on " + m.Host
			}
		}
		fares[m.ID] = r
	}
	return fares
}

// faresWithin is how long those are waited for who are asked for their part. A host waits for its guests itself.
var faresWithin = map[rpc.Scope]time.Duration{
	rpc.OfNode:    survey.Timeouts[rpc.OfGroup].One,
	rpc.OfGroup:   survey.Timeouts[rpc.OfGroup].All,
	rpc.OfCluster: survey.Timeouts[rpc.OfCluster].One,
}

// fares gathers how the machines of a part of the cluster fare, by ID. The hosts are asked along the tree, as for the
// views that they hold (package survey). Nothing is known of those that do not answer.
func (s *Hosting) fares(ctx context.Context, of rpc.Scope) map[uint64]publish.MachineReport {
	fares := map[uint64]publish.MachineReport{}
	peers, part := s.hostsAsked(of)
	ctx, cancel := context.WithTimeout(ctx, faresWithin[part])
	defer cancel()
	survey.QueryAll(peers, func(peer control.Seat) []publish.MachineReport {
		return s.faresAt(ctx, peer, part)
	}, func(_ control.Seat, machines []publish.MachineReport) {
		for _, m := range machines {
			fares[m.ID] = m
		}
	})
	return fares
}

// hostsAsked are the daemons to ask about a part of the cluster, and of whom each is asked.
func (s *Hosting) hostsAsked(of rpc.Scope) (peers []control.Seat, part rpc.Scope) {
	self := []control.Seat{{Peer: control.Peer{Name: s.Config.Node}}}
	own := s.GroupStatus()
	if of == rpc.OfNode || own.Roster == nil {
		return self, rpc.OfNode
	}
	if of == rpc.OfGroup || len(s.Config.Groups) == 1 {
		runs := hostsOf(s.Table())
		for _, seat := range own.Roster.Seats {
			if runs[seat.Name] {
				peers = append(peers, seat)
			}
		}
		return peers, rpc.OfNode
	}
	if at := s.Host().UpperStatus(); at != nil {
		for _, seat := range snapshot.EntriesIn(at.Roster, at.Members) {
			if seat.Slot < control.FirstSeat {
				peers = append(peers, seat)
			}
		}
		return peers, rpc.OfGroup
	}
	if leader := own.Roster.Named(own.Leader); leader != nil && leader.Name != s.Config.Node {
		return []control.Seat{*leader}, rpc.OfCluster
	}
	return self, rpc.OfNode
}

// faresAt asks one of them; where the leader of a group does not answer, others of the group in its place.
func (s *Hosting) faresAt(ctx context.Context, peer control.Seat, part rpc.Scope) []publish.MachineReport {
	machines, err := survey.FirstAnswer(ctx, s.Delegates(peer, part), func(ctx context.Context, daemon control.Peer) (*[]publish.MachineReport, error) {
		if daemon.Name == s.Config.Node {
			here := s.Machines(ctx, part)
			return &here, nil
		}
		machines, err := s.AskMachines(ctx, daemon.RPC, part)
		return &machines, err
	})
	if err != nil {
		return nil
	}
	return *machines
}

// Machines tells how those of a part of the cluster fare, to a daemon that asks.
func (s *Hosting) Machines(ctx context.Context, of rpc.Scope) []publish.MachineReport {
	if of == rpc.OfNode {
		return s.machinesHere(ctx)
	}
	all := []publish.MachineReport{}
	for _, m := range s.fares(ctx, of) {
		all = append(all, m)
	}
	return all
}

// hostsOf are the names of the hosts that have machines.
func hostsOf(t *virtual.Table) map[string]bool {
	hosts := map[string]bool{}
	for _, m := range each(t) {
		hosts[m.Host] = true
	}
	return hosts
}

// machinesHere tells how the machines of this host fare, and which view each of their own daemons holds.
func (s *Hosting) machinesHere(ctx context.Context) []publish.MachineReport {
	t := s.Table()
	fares := s.faresHere(t)
	patient, cancel := context.WithTimeout(ctx, survey.Timeouts[rpc.OfNode].All)
	defer cancel()
	brief, cancel := context.WithTimeout(patient, silentTime)
	defer cancel()
	guests := map[*guest]context.Context{} // and how long to wait for them
	for i := range t.Clusters {
		c := &t.Clusters[i]
		for _, m := range tellMachines(c, s.Config.Virtual.Addresses, fares) {
			if m.State == publish.MachineRuns && m.Host == s.Config.Node {
				g, again := s.askGuest(c, &m)
				guests[g] = patient
				if again && g.holds.Load() == nil {
					guests[g] = brief
				}
			}
		}
	}
	for g, wait := range guests {
		select {
		case <-g.answered:
		case <-wait.Done():
		}
	}
	for g := range guests {
		r := fares[g.id]
		r.Holds = g.holds.Load()
		r.Why = silence(&r)
		fares[g.id] = r
	}
	return slices.Collect(maps.Values(fares))
}

// silence is why a machine that runs may not do what it is there for, with what its console said last; empty where its
// daemon answers.
func silence(r *publish.MachineReport) string {
	why := "its own rollcalld does not answer yet"
	switch {
	case r.Holds != nil:
		return ""
	case r.Why != "":
		why += "; its console says:\n" + r.Why
	}
	return why
}

// guest is what the daemon in a machine says. An emulated one needs seconds for an answer: who asks too early gets the
// one before.
type guest struct {
	id       uint64        // of the machine
	answered chan struct{} // closed when it has, or does not in time
	holds    *atomic.Pointer[publish.Verdict]
}

// How long a machine's daemon may take to answer, and how long one is waited for that was silent before.
const (
	guestTime  = 10 * time.Second
	silentTime = 100 * time.Millisecond
)

// askGuest asks the daemon in a machine which view it holds, unless it is being asked. It was asked before where again
// is true.
func (s *Hosting) askGuest(c *virtual.Cluster, m *publish.VirtualMachine) (g *guest, again bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.guests == nil {
		s.guests = map[uint64]*guest{}
	}
	g = &guest{id: m.ID, answered: make(chan struct{}), holds: new(atomic.Pointer[publish.Verdict])}
	before, again := s.guests[m.ID]
	if again {
		select {
		case <-before.answered:
			g.holds = before.holds
		default:
			return before, again
		}
	}
	s.guests[m.ID] = g
	go func() {
		defer close(g.answered)
		ctx, cancel := context.WithTimeout(context.Background(), guestTime)
		defer cancel()
		g.holds.Store(verdictOf(ctx, c, m, s.Config.Node))
	}()
	return g, again
}

// verdictOf is which view a machine's daemon holds; nil: it does not say. It speaks for itself alone.
func verdictOf(ctx context.Context, c *virtual.Cluster, m *publish.VirtualMachine, node string) *publish.Verdict {
	sender := sendsTo(c, node)
	if sender == nil {
		return nil
	}
	defer sender.Close()
	d, err := sender.QueryViews(ctx, daemonAt(m.Address), rpc.OfNode)
	if err != nil || len(d.Views) != 1 || !slices.Equal(d.Views[0].Nodes, []string{m.Name}) {
		return nil
	}
	return &d.Views[0]
}

// sendsTo makes a sender to the daemons in a virtual cluster's machines.
func sendsTo(c *virtual.Cluster, node string) *rpc.Sender {
	ring, err := key.Parse([]byte(c.Key))
	if err != nil {
		return nil
	}
	identity, err := rpc.NewIdentity(ring, c.Name, node)
	if err != nil {
		return nil
	}
	return rpc.NewSender(identity, zerolog.Nop())
}

// daemonAt is where the daemon of a machine is called, whose address has the length of a prefix.
func daemonAt(address string) string {
	host, _, _ := strings.Cut(address, "/")
	return net.JoinHostPort(host, strconv.Itoa(dataplane.DefaultPort))
}
