// Package hosting implements rollcalld's part in virtual clusters. It connects three parties: the operator, the table
// of virtual clusters that the cluster has agreed on (package control/virtual), and the local rollcall-vmd.
//
// A command (virtual.Command) is a request to change that table. It is either an operator's command or a host's report
// on its own VMs.
//
// Start reading at hosting.go. The other files cover:
//
//   - the routes of the API: api.go
//   - the connections to the rest of the daemon and to other hosts: part.go and rpcs.go
//   - operator commands: commands.go, validate.go, move.go, hosts.go, disks.go, forgotten.go and console.go
//   - the desired state that rollcall-vmd receives: desired.go
//   - the commands and events that follow from this host's state: reports.go, records.go, events.go, availability.go
//     and storage.go
//   - migration, draining and balancing: migration.go, handover.go, stranded.go, cancel.go, drain.go and balance.go
//   - status for operators and metrics: gather.go, guests.go, status.go, grace.go and metrics.go
package hosting

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math/rand/v2"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/daemon/wakeup"
	"rollcall/cmd/internal/rpc"
	"rollcall/cmd/internal/vm/vmapi"
	"rollcall/cmd/internal/vm/vmhost"
	"rollcall/control/protocol"
	"rollcall/control/virtual"
	"rollcall/view"
	"rollcall/view/publish"
)

// Hosting is this node's part in virtual clusters.
type Hosting struct {
	*survey.Survey
	client tableClient
	fenced func() bool // fenced reports whether this host's kernel can fence VMs off when the lease expires.
	// refusal is the error for commands about disks while the daemon cannot start. It is otherwise nil.
	refusal error

	// AskMachines, AskBridge and AskConsole query the daemon at an RPC address for the status of the VMs in a scope,
	// for its host's bridge addresses, and for the console of a VM.
	AskMachines func(ctx context.Context, daemon string, of rpc.Scope) ([]publish.MachineReport, error)
	AskBridge   func(ctx context.Context, daemon string) ([]netip.Addr, error)
	AskConsole  func(ctx context.Context, daemon, machine string) (io.ReadWriteCloser, error)
	// AskForgotten queries the daemon at an RPC address for the VMs that its host has and its table lacks.
	AskForgotten func(ctx context.Context, daemon string) ([]publish.VirtualDescription, error)
	// AskBootFiles asks that daemon why its host could not boot the VMs of a spec. The result is empty if it could.
	AskBootFiles func(ctx context.Context, daemon string, spec *virtual.Spec) (*string, error)

	// readSilence, if not nil, returns the time since the latest heartbeat of rollcall-vmd.
	readSilence func() time.Duration

	Local   LocalState
	OnEvent func(*protocol.Event) // OnEvent, if not nil, is called when a VM on this host starts or fails.

	LocalDisks  vmapi.DiskManager // LocalDisks manages the retained disks of this host.
	RemoteDisks RemoteDisks       // RemoteDisks manages the retained disks of other hosts.
	// Maintenance reports whether a host is under network maintenance. If it is nil, no host is.
	Maintenance func(host string) bool
	standbys    standbys
	drainer     drainer

	// returnMu orders the decision to give a VM back against the desired state that rollcall-vmd receives.
	returnMu sync.Mutex

	started time.Time
	mu      sync.Mutex
	reports map[uint64]publish.MachineReport // reports holds the latest reports of rollcall-vmd, by VM ID.
	// descriptions holds the descriptions that rollcall-vmd has stored, according to its latest reports.
	descriptions []publish.VirtualDescription
	// guests holds the latest query to the rollcalld inside each VM, by VM ID.
	guests map[uint64]*guestQuery
	// frames holds the cumulative fence counters of all VMs that have run on this host.
	frames     map[string]uint64
	submitting bool // submitting is set while the commands of submitAsync are in flight.
	storage    storageStatus
	recorder   diskRecorder
}

// New returns the Hosting of a node. offer must pass an input to the daemon's event loop.
func New(s *survey.Survey, fenced func() bool, offer func(protocol.HostInput) error) *Hosting {
	heartbeat := vmhost.HeartbeatPath(s.Config.Socket)
	return &Hosting{
		Survey: s, fenced: fenced, client: tableClient{offer: offer, waiting: map[uint64]chan<- string{}},
		started: time.Now(), Local: vmdFiles{cmp.Or(s.Config.Virtual.Dir, config.VirtualDir), heartbeat},
		LocalDisks:  localDisks(s.Config.ConsoleSocket()),
		readSilence: func() time.Duration { return vmhost.Silence(heartbeat) },
	}
}

// SetTable stores the latest table. It must be called before the matching view is published, because a reader of that
// view assumes that the table is at least as new.
func (s *Hosting) SetTable(t *virtual.Table) {
	s.client.table.Store(t)
	s.client.changed.Raise()
}

// BeforeView must be called before a view is published. If the view has no table, this node has joined a cluster that
// does not know the VMs of its former one.
func (s *Hosting) BeforeView(v *view.ClusterView) {
	if v.Top.Virtual == 0 && s.client.table.Load() != nil {
		s.SetTable(nil)
	}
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

// tableClient holds the agreed table, and submits commands that change it.
type tableClient struct {
	offer func(protocol.HostInput) error // offer passes an input to the daemon's event loop.

	// table is the table of the latest epoch, or nil if there has never been a virtual cluster.
	table   atomic.Pointer[virtual.Table]
	changed wakeup.Signal // changed is raised whenever table is replaced.

	mu sync.Mutex
	// waiting maps the ID of each pending command to the channel that receives its outcome.
	waiting map[uint64]chan<- string
}

// submit submits a command and waits for its outcome. If it returns nil, the change is durable. If the outcome is
// unknown, the error says so.
func (c *tableClient) submit(ctx context.Context, o *virtual.Command) error {
	id, done := rand.Uint64(), make(chan string, 1)
	c.mu.Lock()
	c.waiting[id] = done
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		delete(c.waiting, id)
		c.mu.Unlock()
	}()
	if err := c.offer(protocol.HostInput{Virtual: &protocol.VirtualCommand{ID: id, Command: o}}); err != nil {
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

// CompleteOrders passes the outcomes of commands to the callers that wait for them. The event loop calls it.
func (s *Hosting) CompleteOrders(outcomes []protocol.VirtualOutcome) {
	c := &s.client
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, o := range outcomes {
		if done := c.waiting[o.ID]; done != nil {
			delete(c.waiting, o.ID)
			done <- o.Why
		}
	}
}
