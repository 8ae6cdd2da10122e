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

// A host is available for VMs if the configuration lists it in hosts and rollcall-vmd is running. An unavailable host
// reports that to the cluster, which assigns its VMs to other hosts. If only rollcall-vmd is missing, the VMs that are
// already running stay where they are.
//
// A host becomes unavailable after rollcall-vmd has been absent for vmdAbsentLimit.

const (
	hostCheckInterval = time.Second
	vmdAbsentLimit    = time.Minute // This is longer than a restart of rollcall-vmd takes.
)

// LocalState inspects the processes that run next to the daemon on this host.
type LocalState interface {
	VMDRunning() bool // VMDRunning reports whether rollcall-vmd is running.
	// VMRunning reports whether the VM with the given ID is running, with or without rollcall-vmd.
	VMRunning(id uint64) bool
}

// vmdDir implements LocalState. Its value is rollcall-vmd's directory for VMs.
type vmdDir string

// VMDRunning implements LocalState. It checks whether rollcall-vmd holds its lock on the directory.
func (dir vmdDir) VMDRunning() bool {
	f, err := os.Open(string(dir))
	if err != nil {
		return !errors.Is(err, os.ErrNotExist)
	}
	defer f.Close()
	return unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB) != nil
}

// VMRunning implements LocalState. It checks for the VM's tap device, which exists as long as the VM's process does.
func (vmdDir) VMRunning(id uint64) bool {
	_, err := net.InterfaceByName(config.MachineDevice(id))
	return err == nil
}

// RunHostChecks periodically reports this host's availability to the cluster, and requests the live migrations that
// draining and balancing need. It returns when ctx is canceled.
func (s *Hosting) RunHostChecks(ctx context.Context) {
	lastSeen, balancing := time.Now(), balancer{}
	for {
		changed := s.client.changed.Changed()
		if len(s.Table().Clusters) == 0 { // Without virtual clusters, sleep until the table changes.
			select {
			case <-changed:
				continue
			case <-ctx.Done():
				return
			}
		}
		select {
		case <-time.After(hostCheckInterval):
		case <-ctx.Done():
			return
		}
		t := s.Table()
		if len(t.Clusters) == 0 {
			continue
		}
		vmdRunning := s.Local.VMDRunning()
		if vmdRunning {
			lastSeen = time.Now()
		}
		if vmdRunning || time.Since(lastSeen) > vmdAbsentLimit {
			orders := availabilityOrders(t, s.Config.Node, s.Config.VirtualHost(), vmdRunning, s.Local)
			reports := s.copyReports()
			orders = append(orders, drainOrders(&s.Config.Virtual, t, s.Config.Node, reports)...)
			orders = append(orders, s.balanceOrders(&balancing, t, reports)...)
			s.mu.Lock()
			s.submitAsync(orders)
			s.mu.Unlock()
		}
	}
}

// availabilityOrders returns the orders that report a change in this host's availability and give up the VMs that it
// cannot run. listed is whether the configuration lists the host in hosts, and vmdRunning is whether rollcall-vmd is
// running.
func availabilityOrders(t *virtual.Table, node string, listed, vmdRunning bool, local LocalState) (orders []virtual.Order) {
	var giveUp, release []string
	for c, m := range allVMs(t) {
		switch {
		case m.Host != node || !vmdRunning && local.VMRunning(m.ID):
		// A rollcall-vmd that starts now will see that the VM is stopped, so it is safe to release.
		case m.Stopped && !vmdRunning:
			release = append(release, c.MachineName(m))
		case !m.Stopped && !(listed && vmdRunning):
			giveUp = append(giveUp, c.MachineName(m))
		}
	}
	if len(release) > 0 {
		orders = append(orders, virtual.Order{Kind: virtual.OrderRelease, Names: strings.Join(release, ","), Host: node, Version: t.Version})
	}
	_, away := slices.BinarySearch(t.Away, node)
	why := "rollcall-vmd is not running there"
	if !listed {
		why = virtual.NotNamed
	}
	switch available := listed && vmdRunning; {
	case available && away:
		orders = append(orders, virtual.Order{Kind: virtual.OrderBack, Host: node})
	case !available && (len(giveUp) > 0 || listed && !away):
		orders = append(orders, virtual.Order{Kind: virtual.OrderAway, Names: strings.Join(giveUp, ","), Host: node, Version: t.Version, Why: why})
	}
	return orders
}

// localReports returns the status of this host's VMs by ID. It uses the last reports of rollcall-vmd if that is
// running, and otherwise checks which VM processes exist.
func (s *Hosting) localReports(t *virtual.Table) map[uint64]publish.MachineReport {
	reports, vmdRunning := s.copyReports(), s.Local.VMDRunning()
	if reports == nil {
		reports = map[uint64]publish.MachineReport{}
	}
	for _, m := range allVMs(t) {
		r, reported := reports[m.ID]
		switch {
		case m.Host != s.Config.Node || vmdRunning && reported:
			continue
		case !vmdRunning && s.Local.VMRunning(m.ID):
			if r.State != publish.MachineRuns && r.State != publish.MachinePaused {
				r = publish.MachineReport{ID: m.ID, State: publish.MachineRuns}
			}
		case m.Stopped:
			delete(reports, m.ID)
			continue
		default:
			r = publish.MachineReport{ID: m.ID, State: publish.MachineWaits}
			if !vmdRunning {
				r.Why = "rollcall-vmd is not running on " + m.Host
			}
		}
		reports[m.ID] = r
	}
	return reports
}

// gatherTimeouts is how long to wait for a daemon that is asked about the given scope. It includes the time that a host
// waits for the daemons inside its VMs.
var gatherTimeouts = map[rpc.Scope]time.Duration{
	rpc.OfNode:    survey.Timeouts[rpc.OfGroup].One,
	rpc.OfGroup:   survey.Timeouts[rpc.OfGroup].All,
	rpc.OfCluster: survey.Timeouts[rpc.OfCluster].One,
}

// gatherReports collects the status of the VMs in a scope of the cluster, by ID. The queries follow the hierarchy of
// groups, like those of package survey. The VMs of a host that does not answer are missing from the result.
func (s *Hosting) gatherReports(ctx context.Context, scope rpc.Scope) map[uint64]publish.MachineReport {
	reports := map[uint64]publish.MachineReport{}
	peers, part := s.peersToAsk(scope)
	ctx, cancel := context.WithTimeout(ctx, gatherTimeouts[part])
	defer cancel()
	survey.QueryAll(peers, func(peer control.Seat) []publish.MachineReport {
		return s.askForReports(ctx, peer, part)
	}, func(_ control.Seat, machines []publish.MachineReport) {
		for _, m := range machines {
			reports[m.ID] = m
		}
	})
	return reports
}

// peersToAsk returns the daemons to query about a scope, and the scope to request from each of them.
func (s *Hosting) peersToAsk(scope rpc.Scope) (peers []control.Seat, part rpc.Scope) {
	self := []control.Seat{{Peer: control.Peer{Name: s.Config.Node}}}
	own := s.GroupStatus()
	if scope == rpc.OfNode || own.Roster == nil {
		return self, rpc.OfNode
	}
	if scope == rpc.OfGroup || len(s.Config.Groups) == 1 {
		hosts := hostsOf(s.Table())
		for _, seat := range own.Roster.Seats {
			if hosts[seat.Name] {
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

// askForReports queries one peer. If the peer leads a group and does not answer, it tries other members of that group.
func (s *Hosting) askForReports(ctx context.Context, peer control.Seat, part rpc.Scope) []publish.MachineReport {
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

// Machines returns the status of the VMs in a scope of the cluster. It serves the queries of other daemons.
func (s *Hosting) Machines(ctx context.Context, scope rpc.Scope) []publish.MachineReport {
	if scope == rpc.OfNode {
		return s.machinesHere(ctx)
	}
	all := []publish.MachineReport{}
	for _, m := range s.gatherReports(ctx, scope) {
		all = append(all, m)
	}
	return all
}

// hostsOf returns the set of hosts that have VMs assigned.
func hostsOf(t *virtual.Table) map[string]bool {
	hosts := map[string]bool{}
	for _, m := range allVMs(t) {
		hosts[m.Host] = true
	}
	return hosts
}

// machinesHere returns the status of this host's VMs, including the view that the rollcalld inside each VM holds.
func (s *Hosting) machinesHere(ctx context.Context) []publish.MachineReport {
	t := s.Table()
	reports := s.localReports(t)
	longWait, cancel := context.WithTimeout(ctx, survey.Timeouts[rpc.OfNode].All)
	defer cancel()
	shortWait, cancel := context.WithTimeout(longWait, silentGuestWait)
	defer cancel()
	guests := map[*guestQuery]context.Context{} // The context limits the wait for each query.
	for i := range t.Clusters {
		c := &t.Clusters[i]
		for _, m := range describeVMs(c, s.Config.Virtual.Addresses, reports) {
			if m.State == publish.MachineRuns && m.Host == s.Config.Node {
				g, repeated := s.queryGuest(c, &m)
				guests[g] = longWait
				if repeated && g.view.Load() == nil {
					guests[g] = shortWait
				}
			}
		}
	}
	for g, wait := range guests {
		select {
		case <-g.done:
		case <-wait.Done():
		}
	}
	for g := range guests {
		r := reports[g.id]
		r.Holds = g.view.Load()
		r.Why = explainSilence(&r)
		reports[g.id] = r
	}
	return slices.Collect(maps.Values(reports))
}

// explainSilence returns a note, with the last console output, for a running VM whose own rollcalld does not answer. It
// returns "" if that rollcalld has answered.
func explainSilence(r *publish.MachineReport) string {
	why := "rollcalld in the VM is not responding yet"
	switch {
	case r.Holds != nil:
		return ""
	case r.Why != "":
		why += "; last console output:\n" + r.Why
	}
	return why
}

// guestQuery is a query to the rollcalld inside a VM. An emulated VM can take seconds to answer, so a caller that stops
// waiting uses the result of the previous query.
type guestQuery struct {
	id   uint64        // id is the ID of the VM.
	done chan struct{} // done is closed when the query has been answered or has timed out.
	view *atomic.Pointer[publish.Verdict]
}

// guestTimeout limits a query to the rollcalld inside a VM. A caller waits only silentGuestWait for a VM that did not
// answer the previous query.
const (
	guestTimeout    = 10 * time.Second
	silentGuestWait = 100 * time.Millisecond
)

// queryGuest starts a query for the view that the rollcalld inside a VM holds, or returns the query in progress.
// repeated is true if the VM has been queried before.
func (s *Hosting) queryGuest(c *virtual.Cluster, m *publish.VirtualMachine) (g *guestQuery, repeated bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.guests == nil {
		s.guests = map[uint64]*guestQuery{}
	}
	g = &guestQuery{id: m.ID, done: make(chan struct{}), view: new(atomic.Pointer[publish.Verdict])}
	before, repeated := s.guests[m.ID]
	if repeated {
		select {
		case <-before.done:
			g.view = before.view
		default:
			return before, repeated
		}
	}
	s.guests[m.ID] = g
	go func() {
		defer close(g.done)
		ctx, cancel := context.WithTimeout(context.Background(), guestTimeout)
		defer cancel()
		g.view.Store(fetchGuestView(ctx, c, m, s.Config.Node))
	}()
	return g, repeated
}

// fetchGuestView returns the view that the rollcalld inside a VM holds, or nil if it does not answer. An answer that
// claims to cover other nodes is ignored.
func fetchGuestView(ctx context.Context, c *virtual.Cluster, m *publish.VirtualMachine, node string) *publish.Verdict {
	sender := newGuestSender(c, node)
	if sender == nil {
		return nil
	}
	defer sender.Close()
	d, err := sender.QueryViews(ctx, guestRPCAddress(m.Address), rpc.OfNode)
	if err != nil || len(d.Views) != 1 || !slices.Equal(d.Views[0].Nodes, []string{m.Name}) {
		return nil
	}
	return &d.Views[0]
}

// newGuestSender returns an RPC client that authenticates with a virtual cluster's key, or nil if the key is invalid.
func newGuestSender(c *virtual.Cluster, node string) *rpc.Sender {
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

// guestRPCAddress returns the RPC address of the rollcalld inside a VM, given the VM's address in CIDR notation.
func guestRPCAddress(address string) string {
	host, _, _ := strings.Cut(address, "/")
	return net.JoinHostPort(host, strconv.Itoa(dataplane.DefaultPort))
}
