package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/host/names"
	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/private"
	"rollcall/view"
	"rollcall/view/publish"
)

const (
	// setupTimeout limits the requests to the daemon before the command starts.
	setupTimeout = 10 * time.Second
	// daemonRestartTime is how long a starting wrapper waits for a daemon that may be restarting.
	daemonRestartTime = 2 * time.Second
)

// ErrNoValidView is the error of Open if the node has no valid view in time.
var ErrNoValidView = errors.New("this node has no valid view; rollcall status shows the reason")

// Cluster is a wrapper's connection to the local daemon. It holds no API connection between requests, because the
// daemon allows each user only 64 of them.
type Cluster struct {
	reader *publish.Reader
	client *publish.Client
	Self   string // Self is the name of the local node.
	Port   string // Port is the daemons' RPC port.
	Timing policy.Timing
	// Private is nil unless the daemon belongs to a private cluster. findPrivate then finds that cluster's members.
	Private     *private.Directory
	findPrivate func(host string) *private.Member

	members names.Hosts // members holds the nodes that are or were in a view. It is nil after Watch.
	// hasWitnesses is true if answers from the job's other nodes replace the lease, as they do in the role Rank.
	hasWitnesses bool
	nodes        []policy.Node
	index        map[string]int // index maps a name to its first position in nodes.

	decoded      *view.View // decoded is the view that incarnations describes.
	incarnations []uint64

	addresses sync.Map // addresses maps a node's name to its RPC address, once that is known.
}

// Attach maps the view, and finds the name of the local node.
func Attach(ctx context.Context, socket string) (*Cluster, error) {
	ctx, cancel := context.WithTimeout(ctx, setupTimeout)
	defer cancel()
	c := &Cluster{client: publish.NewClient(socket)}
	if err := c.readPrivateDirectory(socket); err != nil {
		return nil, err
	}
	open := func(context.Context) (*publish.Reader, error) { return publish.Open(socket) }
	reader, err := retryBusy(ctx, open)
	for began := time.Now(); errors.Is(err, publish.ErrUnreachable) && hasRun(socket) && time.Since(began) < daemonRestartTime; {
		if !interruptible.Sleep(ctx, 50*time.Millisecond) {
			break
		}
		reader, err = retryBusy(ctx, open)
	}
	if err != nil {
		return nil, err
	}
	c.reader = reader
	c.Self, err = reader.Node()
	if err != nil { // Not every daemon publishes its name in the mapped view.
		return c, c.readStatus(ctx)
	}
	return c, nil
}

// readStatus asks the daemon for the local node's name and for the cluster's timing.
func (c *Cluster) readStatus(ctx context.Context) error {
	status, err := retryBusy(ctx, c.client.Patient(daemonRestartTime).Status)
	if err != nil {
		return err
	}
	c.Self, c.Timing = status.Node, policy.Timing{Interval: time.Duration(status.IntervalUS) * time.Microsecond, Rounds: status.Rounds}
	return nil
}

// hasRun reports whether a daemon has used the socket since the host booted.
func hasRun(socket string) bool {
	_, err := os.Stat(socket + ".lock")
	return err == nil
}

// Open is like Attach, but also waits for a valid view and reads what a guard gets from the
// launcher.
func Open(ctx context.Context, socket string) (*Cluster, error) {
	c, err := Attach(ctx, socket)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*setupTimeout)
	defer cancel()
	if err := c.readStatus(ctx); err != nil {
		return nil, err
	}
	for began := time.Now(); !c.reader.Valid(); {
		if c.reader.View() == nil || time.Since(began) > min(c.Timing.Recovery(), setupTimeout) || !interruptible.Sleep(ctx, 10*time.Millisecond) {
			c.reader.Close()
			return nil, ErrNoValidView
		}
	}
	d, err := retryBusy(ctx, c.client.Patient(daemonRestartTime).View)
	if err != nil {
		return nil, err
	}
	c.Timing.Grace, c.members = d.GracePeriod(), names.Hosts{}
	for i := range d.Members {
		if m := &d.Members[i]; m.State != view.Absent {
			c.members.Add(m.Name)
		}
	}
	_, c.Port, err = net.SplitHostPort(c.Address(ctx, c.Self))
	if err != nil {
		return nil, fmt.Errorf("read the daemon's RPC port: %w", err)
	}
	return c, nil
}

// IsValid reports whether the local node has a valid view.
func (c *Cluster) IsValid() bool { return c.reader.Valid() }

// Has reports whether the last view contains a node.
func (c *Cluster) Has(name string) bool { return c.reader.Has(name) }

// Close unmaps the view.
func (c *Cluster) Close() { c.reader.Close() }

// Watch selects the nodes that Observe and Inquire describe.
func (c *Cluster) Watch(config *policy.Config) {
	c.members, c.nodes, c.Timing, c.index = nil, config.Nodes, config.Timing, make(map[string]int, len(config.Nodes))
	c.hasWitnesses = config.Role == policy.Rank
	for i, n := range slices.Backward(c.nodes) {
		c.index[n.Name] = i
	}
}

// Observe reads the mapped view. The caller must have read the clock before the call, so that the lease is never
// overestimated.
func (c *Cluster) Observe(now time.Duration) policy.View {
	v, lease := c.reader.View(), c.reader.Lease()
	for again := c.reader.View(); again != v; again = c.reader.View() {
		v, lease = again, c.reader.Lease()
	}
	if v == nil {
		return policy.View{}
	}
	if v != c.decoded {
		c.decoded, c.incarnations = v, make([]uint64, len(c.nodes))
		for _, m := range v.Members {
			if i, listed := c.index[m.Name]; listed {
				c.incarnations[i] = m.Incarnation
			}
		}
		for i, n := range c.nodes { // A guard on the launcher's node lists that node twice.
			c.incarnations[i] = c.incarnations[c.index[n.Name]]
		}
	}
	return policy.View{Instance: v.Instance, Epoch: v.Epoch, LeaseEnd: now + lease, Incarnations: c.incarnations}
}

// OwnView returns a function like Observe that describes only the local node. It may run concurrently with Observe.
func (c *Cluster) OwnView() func(now time.Duration) policy.View {
	own := &Cluster{reader: c.reader}
	own.Watch(&policy.Config{Nodes: []policy.Node{{Name: c.Self, Watched: true}}})
	return own.Observe
}

// NotifyChanges calls changed after each new view, until ctx is done.
func (c *Cluster) NotifyChanges(ctx context.Context, changed func()) {
	var last *view.View
	for ctx.Err() == nil {
		v, err := c.reader.Wait(ctx, last)
		if err != nil {
			interruptible.Sleep(ctx, time.Second)
			continue
		}
		last = v
		changed()
	}
}

// retryBusy repeats a request while the daemon has too many connections, which happens if all ranks ask together.
func retryBusy[T any](ctx context.Context, request func(context.Context) (T, error)) (T, error) {
	for pause := 2 * time.Millisecond; ; pause = min(2*pause, 100*time.Millisecond) {
		result, err := request(ctx)
		if !isBusy(err) || !interruptible.Sleep(ctx, pause+rand.N(pause)) {
			return result, err
		}
	}
}

// isBusy reports whether a running daemon has turned a request away or was too slow. It may close the connection
// before the client has read the status.
func isBusy(err error) bool {
	if refusal, ok := errors.AsType[*publish.APIError](err); ok {
		return refusal.Status == http.StatusServiceUnavailable
	}
	return errors.Is(err, publish.ErrUnreachable) && !errors.Is(err, os.ErrNotExist) && !errors.Is(err, syscall.ECONNREFUSED) &&
		!errors.Is(err, os.ErrPermission) && !errors.Is(err, syscall.EINVAL) && !errors.Is(err, syscall.ENOTDIR)
}

// readPrivateDirectory learns the members of a private cluster, so that no probe depends on the daemon or on the name
// service. It does nothing if the socket belongs to another cluster.
func (c *Cluster) readPrivateDirectory(socket string) (err error) {
	if !private.IsSocket(socket) {
		return nil
	}
	c.Private, err = private.Read(socket)
	if err != nil {
		return fmt.Errorf("%w: %w", publish.ErrUnreachable, err)
	}
	c.findPrivate = c.Private.Finder()
	for _, m := range c.Private.Members {
		c.addresses.Store(m.Name, netip.AddrPortFrom(m.Address, c.Private.Port).String())
	}
	return nil
}
