package bench

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"

	"rollcall/cmd/testbridge"
	"rollcall/control/rules"
	"rollcall/tests/lab/bench/report"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/peers"
)

// service is a membership service that runs alone on the nodes of a lab. The benchmark treats all services alike
// through this interface. Every method that waits has its own deadline.
type service interface {
	lab() *cluster.Cluster
	// pid returns the process ID of the service on a node.
	pid(node string) int
	// leader returns the node that does the most work, or "" if all nodes do the same.
	leader() string
	// crash crashes a node and reboots it. It returns the time until the last survivor had removed the node, and the
	// time from the boot until every node listed it again.
	crash(ctx context.Context, victim string) (detection, boot time.Duration, err error)
	// groupLeaders returns the current leader of each group, and updates the result of leader.
	groupLeaders(ctx context.Context) ([]string, error)
	// elections returns how often a node has become a leader since the given time.
	elections(since rules.Time) int
	// converge waits until every node lists every node.
	converge(ctx context.Context) error
	// removals returns the removals that the nodes have reported since the given time.
	removals(since rules.Time) []peers.Removal
	// unobserved closes any streams through which the benchmark causes work for the service, until resume is called.
	unobserved() (resume func())
	// stop ends all processes and removes the lab.
	stop() error
}

// contender is a service with its settings.
type contender struct {
	report.Name
	options cluster.Options
	agent   peers.Service // agent is nil for Rollcall.
}

func (c contender) start(ctx context.Context, nodes int) (service, error) {
	if c.options.Nodes = nodes; c.agent != nil {
		return startPeer(ctx, c.options, c.agent)
	}
	return startRollcall(ctx, c.options)
}

// checkRest returns errUnstable if a leader has changed or a node has been removed since the given time.
func checkRest(s service, since rules.Time) error {
	if s.elections(since) > 0 {
		return fmt.Errorf("%w: its leader changed at rest", errUnstable)
	}
	if removals := s.removals(since); len(removals) > 0 {
		return fmt.Errorf("%w: it removed %s at rest", errUnstable, removals[0].Node)
	}
	return nil
}

// falselyRemoved returns the nodes that at least half of all nodes removed, except for the crashed node. Removals by
// fewer nodes do not count, because a node that is cut off removes all others in some services.
func falselyRemoved(removals []peers.Removal, nodes int, crashed string) (names []string) {
	observers := map[string][]string{}
	for _, r := range removals {
		if r.Node != crashed && r.By != r.Node && !slices.Contains(observers[r.Node], r.By) {
			observers[r.Node] = append(observers[r.Node], r.By)
		}
	}
	for name, by := range observers {
		if 2*len(by) >= nodes {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// members returns the nodes that the benchmark may crash or disturb, last node first. It spares the leader and the
// nodes through which others join.
func members(s service) []string {
	all := s.lab().Names()
	names := slices.Clone(all[min(sizeMin, len(all))-1:])
	slices.Reverse(names)
	if len(names) == 1 {
		return names
	}
	return cluster.Without(names, s.leader())
}

// runSelf runs a subcommand of this program that should take the given time, and returns its output.
func runSelf(ctx context.Context, takes time.Duration, args ...string) ([]byte, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find this program: %w", err)
	}
	ctx, cancel := withTimeout(ctx, takes+trialTimeout)
	defer cancel()
	var out, stderr bytes.Buffer
	c := exec.CommandContext(ctx, self, append(args, "--for", takes.String())...)
	c.Stdout, c.Stderr = &out, &stderr
	if err = c.Start(); err == nil {
		err = testbridge.Reap(c)
	}
	if err != nil {
		return nil, fmt.Errorf("run %s: %w: %s", args[0], err, bytes.TrimSpace(stderr.Bytes()))
	}
	return out.Bytes(), nil
}

// signal sends a signal to the service's processes on the named nodes.
func signal(s service, signal syscall.Signal, names []string) error {
	for _, name := range names {
		pid := s.pid(name)
		if pid == 0 {
			return fmt.Errorf("the process on %s has exited", name)
		}
		if err := syscall.Kill(pid, signal); err != nil {
			return fmt.Errorf("signal the process on %s: %w", name, err)
		}
	}
	return nil
}
