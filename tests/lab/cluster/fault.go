package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/lab/scenarios"
	"rollcall/view/publish"
)

// exitTimeout is how long a daemon may take to exit.
const exitTimeout = 20 * time.Second

// ChangedAt returns when this process last changed a link, or started or signaled a daemon. It returns 0 before that.
func (c *Cluster) ChangedAt() rules.Time {
	return max(c.network.ChangedAt(), rules.Time(c.signaledAt.Load()))
}

// noteChange records that a daemon is about to be started or signaled.
func (c *Cluster) noteChange() { c.signaledAt.Store(int64(plane.Now())) }

// Start starts the daemons of the named nodes. Each daemon adopts any state that its predecessor left in the kernel.
func (c *Cluster) Start(names ...string) error {
	return c.each(names, c.spawn)
}

// WaitForAPI waits until the daemons of the named nodes answer API requests. If a daemon exits instead, the error
// includes its last log line.
func (c *Cluster) WaitForAPI(ctx context.Context, names ...string) error {
	return c.each(names, func(n *Node) error { return n.waitForAPI(ctx) })
}

// Crash simultaneously disconnects the named nodes and kills their processes, and returns the time of the fault.
// Their BPF programs stay loaded, but are unreachable. Clear removes them.
func (c *Cluster) Crash(names ...string) (at rules.Time, err error) {
	return c.silence(syscall.SIGKILL, names)
}

// Halt is like Crash, but only stops the daemons; call Kill afterwards. Use it for timed crashes. An exiting process
// uses milliseconds of CPU time at real-time priority, which would delay the survivors because all nodes of a lab share
// the CPUs. On a node that has run VMs or commands, Halt is the same as Crash.
func (c *Cluster) Halt(names ...string) (at rules.Time, err error) {
	return c.silence(syscall.SIGSTOP, names)
}

// silence disconnects the named nodes and sends a signal to their daemons.
func (c *Cluster) silence(s syscall.Signal, names []string) (at rules.Time, err error) {
	handles := make([]handle, 0, len(names))
	defer func() {
		for _, h := range handles {
			h.close()
		}
	}()
	for _, name := range names {
		n, err := c.Node(name)
		if err != nil {
			return 0, err
		}
		h, err := n.openDaemon()
		if errors.Is(err, errNotRunning) {
			continue // Disconnect the node anyway, because its BPF programs may still reply.
		}
		if err != nil {
			return 0, err
		}
		handles = append(handles, h)
	}
	at = plane.Now()
	if err := c.network.SetGate(netlab.Closed, names...); err != nil {
		return 0, err
	}
	for _, h := range handles {
		err = errors.Join(err, h.signal(s))
	}
	return at, errors.Join(err, c.each(names, (*Node).powerOff))
}

// Clear removes the kernel state of crashed nodes: their namespaces, devices, programs and pins.
func (c *Cluster) Clear(names ...string) error {
	return c.each(names, func(n *Node) error {
		if err := n.awaitExit(); err != nil {
			return err
		}
		if err := n.powerOff(); err != nil {
			return err
		}
		if err := c.network.Unplug(n.Name); err != nil {
			return err
		}
		if err := errors.Join(os.RemoveAll(n.PinDir()), os.RemoveAll(n.Registers())); err != nil {
			return fmt.Errorf("remove pins: %w", err)
		}
		return nil
	})
}

// Kill simulates a power failure of the named nodes. It removes their links, processes and kernel state.
func (c *Cluster) Kill(names ...string) error {
	if _, err := c.Crash(names...); err != nil {
		return err
	}
	return c.Clear(names...)
}

// Boot restarts killed nodes with new incarnations. If the network is partitioned, each node stays on its side.
func (c *Cluster) Boot(names ...string) error {
	return c.each(names, func(n *Node) error {
		if n.PID() != 0 {
			return errors.New("the node is running; kill it first")
		}
		if err := n.killAll(); err != nil {
			return err
		}
		// Pins remain if the node was not cleared, for example because only its daemon exited.
		if _, err := os.Stat(n.PinDir()); err == nil {
			if err := os.RemoveAll(n.PinDir()); err != nil {
				return fmt.Errorf("remove pins: %w", err)
			}
		}
		if err := c.network.Unplug(n.Name); err != nil {
			return err
		}
		if err := c.network.Plug(n.Name); err != nil {
			return err
		}
		if err := c.network.SetGate(netlab.Open, n.Name); err != nil {
			return err
		}
		if err := n.newBoot(); err != nil {
			return err
		}
		return c.spawn(n)
	})
}

// Signal sends a signal to the daemons of the named nodes. If one of them is not running, it signals none.
func (c *Cluster) Signal(s syscall.Signal, names ...string) error {
	var handles []handle
	defer func() {
		for _, h := range handles {
			h.close()
		}
	}()
	for _, name := range names {
		n, err := c.Node(name)
		if err != nil {
			return err
		}
		h, err := n.openDaemon()
		if err != nil {
			return err
		}
		handles = append(handles, h)
	}
	c.noteChange()
	var err error
	for _, h := range handles {
		err = errors.Join(err, h.signal(s))
	}
	return err
}

// Terminate sends a signal to the daemons of the named nodes and waits for them to exit. Their BPF programs continue to
// reply to heartbeats.
func (c *Cluster) Terminate(s syscall.Signal, names ...string) error {
	return c.each(names, func(n *Node) error {
		h, err := n.openDaemon()
		if err != nil {
			return err
		}
		defer h.close()
		c.noteChange()
		// A stopped process must be resumed before it can exit.
		if err := errors.Join(h.signal(s), h.signal(syscall.SIGCONT)); err != nil {
			return err
		}
		return h.wait(exitTimeout)
	})
}

// Restart gracefully stops the daemons of the named nodes and starts them again.
func (c *Cluster) Restart(names ...string) error { return c.Respawn(syscall.SIGTERM, names...) }

// Respawn terminates the daemons of the named nodes with the given signal and starts them again. It also starts daemons
// that had already exited.
func (c *Cluster) Respawn(s syscall.Signal, names ...string) error {
	var running []string
	for _, name := range names {
		n, err := c.Node(name)
		if err != nil {
			return err
		}
		switch n.Daemon() {
		case "off":
			return fmt.Errorf("node %s is powered off; use the boot command", name)
		case "ended":
		default:
			running = append(running, name)
		}
	}
	if err := c.Terminate(s, running...); err != nil {
		return err
	}
	return c.Start(names...)
}

// Cut simultaneously blocks the links of the named nodes in the given direction.
func (c *Cluster) Cut(way netlab.Gate, names ...string) error {
	return c.network.SetGate(way, names...)
}

// CutRail is like Cut, but affects only one rail.
func (c *Cluster) CutRail(rail int, way netlab.Gate, names ...string) error {
	return c.network.ChangeRail(rail, func(l *netlab.Link) { l.Gate = way }, names...)
}

// SetRailLoss is like SetLoss, but affects only one rail.
func (c *Cluster) SetRailLoss(rail int, to, from uint32, names ...string) error {
	return c.network.ChangeRail(rail, func(l *netlab.Link) { l.LossTo, l.LossFrom = to, from }, names...)
}

// HealRail is like Heal, but affects only one rail.
func (c *Cluster) HealRail(rail int, names ...string) error {
	return c.network.ChangeRail(rail, func(l *netlab.Link) { *l = netlab.Link{} }, names...)
}

// Partition isolates each set of nodes from the other sets and from all remaining nodes.
func (c *Cluster) Partition(sets ...[]string) error {
	for i, names := range sets {
		if err := c.network.Split(uint8(i+1), names...); err != nil {
			return err
		}
	}
	return nil
}

// SetLoss makes the links of the named nodes drop random frames. The loss rates to and from each node are in
// thousandths.
func (c *Cluster) SetLoss(to, from uint32, names ...string) error {
	return c.network.Change(func(l *netlab.Link) { l.LossTo, l.LossFrom = to, from }, names...)
}

// Flip makes the links of the named nodes flap. They go down immediately, and then change state after each period.
func (c *Cluster) Flip(period time.Duration, names ...string) error {
	began := uint64(plane.Now())
	return c.network.Change(func(l *netlab.Link) { l.Flip, l.FlipBegan = uint64(period), began }, names...)
}

// Heal removes all faults from the links of the named nodes, including partitions.
func (c *Cluster) Heal(names ...string) error { return c.network.Heal(names...) }

// Leave shuts the named nodes down gracefully. Each node leaves the cluster, its daemon exits, and its kernel state is
// removed.
func (c *Cluster) Leave(ctx context.Context, names ...string) error {
	return c.each(names, func(n *Node) error {
		left := make(chan error, 1)
		go func() { left <- n.awaitRole(ctx, "left") }()
		if err := n.Client().Do(ctx, publish.Order{Verb: publish.Leave, UntilStart: true}); err != nil {
			return err
		}
		if err := <-left; err != nil {
			return err
		}
		if err := c.Terminate(syscall.SIGTERM, n.Name); err != nil {
			return err
		}
		return c.Clear(n.Name)
	})
}

// awaitRole waits until the node reports the given role.
func (n *Node) awaitRole(ctx context.Context, role string) error {
	client := n.Client()
	for _, err := range client.Watch(ctx) {
		if err != nil {
			return err
		}
		if s, err := client.Status(ctx); err != nil || s.Role == role {
			return err
		}
	}
	return nil
}

// awaitExit waits until the node's daemon has exited.
func (n *Node) awaitExit() error {
	h, err := n.openDaemon()
	if errors.Is(err, errNotRunning) {
		return nil
	}
	if err != nil {
		return err
	}
	defer h.close()
	return h.wait(exitTimeout)
}

// each calls f for every named node, several at a time.
func (c *Cluster) each(names []string, f func(*Node) error) error {
	return c.network.Each(names, func(name string) error {
		n, err := c.Node(name)
		if err != nil {
			return err
		}
		return f(n)
	})
}

// verbs maps each verb of a scenario to the function that applies it to a set of nodes.
var verbs = map[string]func(context.Context, *Cluster, []string) error{
	"off": func(_ context.Context, c *Cluster, names []string) error { return c.Kill(names...) },
	"on":  func(_ context.Context, c *Cluster, names []string) error { return c.Boot(names...) },
	"cut": func(_ context.Context, c *Cluster, names []string) error {
		return c.Cut(netlab.Closed, names...)
	},
	"heal":  func(_ context.Context, c *Cluster, names []string) error { return c.Heal(names...) },
	"leave": operatorCommand(publish.Leave),
	"join":  operatorCommand(publish.Join),
}

// operatorCommand returns a function that sends an operator command to nodes. The function returns as soon as the
// daemons have accepted the command, because leaving can take a long time.
func operatorCommand(verb publish.Verb) func(context.Context, *Cluster, []string) error {
	return func(ctx context.Context, c *Cluster, names []string) error {
		if err := c.WaitForAPI(ctx, names...); err != nil {
			return err
		}
		return c.Network().Each(names, func(name string) error {
			n, err := c.Node(name)
			if err != nil {
				return err
			}
			return n.Client().Do(ctx, publish.Order{Verb: verb})
		})
	}
}

// ApplyStep applies one step of a scenario to the cluster.
func (c *Cluster) ApplyStep(ctx context.Context, s scenarios.Step) error {
	if s.Verb == "" {
		select {
		case <-time.After(s.Pause):
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	if err := verbs[s.Verb](ctx, c, s.Names); err != nil {
		return fmt.Errorf("%s: %w", scenarios.Scenario{s}, err)
	}
	return nil
}
