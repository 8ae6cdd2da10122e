package torture

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"time"

	"rollcall/cmd/testbridge"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/peers"
	"rollcall/view"
	"rollcall/view/publish"
)

// NodesMin is the smallest number of nodes that is enough for every scenario.
const NodesMin = 9

// PerGroupMin is the smallest group in a cluster with several groups: the crash victims and a leader.
const PerGroupMin = victims + 1

// victims is the number of nodes that are reserved for crashes. Scenarios do not apply faults to them.
const victims = 3

// trial is the state of one scenario while it runs on a target.
type trial struct {
	*target
	plan Plan

	mu       sync.Mutex
	affected []string // affected lists the nodes to which the fault is applied.
	outages  outages  // outages records when the fault made nodes unreachable.
	crashes  []crash
	counters map[string]int

	incarnations []newIncarnation
}

func (t *trial) markAffected(names ...string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.affected = append(t.affected, names...)
}

func (t *trial) isAffected(name string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Contains(t.affected, name)
}

// count adds to a counter that is printed with the result.
func (t *trial) count(what string, n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.counters[what] += n
}

// currentLeader returns the leader according to the largest number of valid views, or "" if there is none.
func (t *trial) currentLeader() string {
	votes, best := map[string]int{}, ""
	for _, name := range t.cluster.Names() {
		if d := t.watch.State(name).View; d != nil && d.Valid && d.Leader != "" {
			votes[d.Leader]++
			if best == "" || votes[d.Leader] > votes[best] {
				best = d.Leader
			}
		}
	}
	return best
}

// leader waits until the cluster has a leader and returns its name.
func (t *trial) leader(ctx context.Context) (name string, err error) {
	err = t.watch.UntilAll(ctx, "the cluster has a leader", nil, func(map[string]cluster.NodeState) bool {
		name = t.currentLeader()
		return name != ""
	})
	return name, err
}

// crashCandidates returns the last nodes of the last group that the fault does not affect. A small group might not
// survive two failures, and a fault that targets the leader can hit any group.
func (t *trial) crashCandidates() []string {
	groups := t.cluster.Groups()
	last := len(groups) - 1
	for last > 0 && slices.ContainsFunc(groups[last], t.isAffected) {
		last--
	}
	return groups[last][len(groups[last])-victims:]
}

// faultCandidates returns the nodes to which a fault may be applied, unless it specifically targets the leader.
func (t *trial) faultCandidates() []string {
	if groups := t.cluster.Groups(); len(groups) > 1 {
		return slices.Concat(groups[:len(groups)-1]...)
	}
	names := t.cluster.Names()
	return slices.Clone(names[:len(names)-victims])
}

// members selects n nodes that are neither the leader nor affected yet, and marks them as affected.
func (t *trial) members(ctx context.Context, n int) ([]string, error) {
	leader, err := t.leader(ctx)
	if err != nil {
		return nil, err
	}
	names := slices.DeleteFunc(t.faultCandidates(), func(name string) bool { return name == leader || t.isAffected(name) })
	if len(names) < n {
		return nil, fmt.Errorf("%d nodes are too few for this scenario", len(t.cluster.Names()))
	}
	names = names[len(names)-n:]
	t.markAffected(names...)
	return names, nil
}

func (t *trial) member(ctx context.Context) (string, error) {
	names, err := t.members(ctx, 1)
	if err != nil {
		return "", err
	}
	return names[0], nil
}

// stop suspends the daemons of the named nodes until the scenario ends.
func (t *trial) stop(ctx context.Context, names ...string) error {
	t.markAffected(names...)
	if err := t.cluster.Signal(syscall.SIGSTOP, names...); err != nil {
		return err
	}
	t.peers.Signal(syscall.SIGSTOP, names...)
	<-ctx.Done()
	t.peers.Signal(syscall.SIGCONT, names...)
	return t.cluster.Signal(syscall.SIGCONT, names...)
}

// runLabCommand runs a subcommand of this program in a child process and returns its output. The process is killed when
// ctx is done.
func (t *trial) runLabCommand(ctx context.Context, args ...string) ([]byte, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find this program: %w", err)
	}
	c := exec.CommandContext(ctx, self, args...)
	node := t.cluster.Names()[0] // Any node will do. Network.Start is used because it resets the child's priority.
	var out bytes.Buffer
	stderr := new(peers.Output)
	c.Stdout, c.Stderr = &out, stderr
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	err = t.cluster.Network().Start(node, c)
	if err == nil {
		err = testbridge.Reap(c)
	}
	if err != nil && ctx.Err() == nil {
		return nil, fmt.Errorf("%s: %w: %s", args[0], err, stderr)
	}
	return out.Bytes(), nil
}

// crashOne crashes a node, waits until its removal is committed, and boots it again.
func (t *trial) crashOne(ctx context.Context, victim string) error {
	fault, err := t.cluster.Crash(victim)
	if err != nil {
		return err
	}
	t.peers.Terminate(syscall.SIGKILL, victim)
	t.mu.Lock()
	t.crashes = append(t.crashes, crash{victim: victim, fault: fault})
	t.mu.Unlock()
	found, err := t.waitForRemoval(ctx, victim, fault)
	if err != nil {
		return err
	}
	removedByPeers := t.peers.WaitForRemoval(ctx, victim, fault)
	if err := t.cluster.Clear(victim); err != nil {
		return err
	}
	t.mu.Lock()
	c := &t.crashes[len(t.crashes)-1]
	c.removed, c.removedByPeers, c.rebooted = found, removedByPeers, plane.Now()
	t.mu.Unlock()
	return t.boot(victim)
}

func (t *trial) wasCrashed(name string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(t.crashes, func(c crash) bool { return c.victim == name })
}

// boot restarts a crashed node and its agent.
func (t *trial) boot(name string) error {
	if err := t.cluster.Boot(name); err != nil {
		return err
	}
	return t.peers.Start(name)
}

// crashRepeatedly crashes one node after another while the scenario lasts. If no node could be crashed in that time, it
// keeps trying for up to waitTimeout.
func (t *trial) crashRepeatedly(ctx context.Context, during time.Duration) error {
	pause, began := max(during/6, 2*time.Second), time.Now()
	cluster.Sleep(ctx, min(during/2, time.Second)) // Let the fault start first.
	for ctx.Err() == nil {
		left := during - time.Since(began)
		if left <= 0 && (len(t.crashes) > 0 || left < -waitTimeout) {
			break
		}
		victim := t.victim()
		if victim == "" {
			cluster.Sleep(ctx, 100*time.Millisecond)
			continue
		}
		if err := t.crashOne(context.WithoutCancel(ctx), victim); err != nil {
			return err
		}
		cluster.Sleep(ctx, min(pause, during-time.Since(began)))
	}
	return nil
}

// victim picks the next node to crash. It returns "" if no candidate is alive, because a daemon can take a while to
// rejoin under CPU load.
func (t *trial) victim() string {
	leader := t.currentLeader()
	d := t.watch.State(leader).View
	if d == nil {
		return ""
	}
	pool := slices.DeleteFunc(slices.Clone(t.crashCandidates()), func(name string) bool {
		return name == leader || t.leadsGroup(name) || t.isAffected(name) || !slices.ContainsFunc(d.Members, func(m publish.Member) bool {
			return m.Name == name && m.Incarnation != "" && m.State == view.Alive
		})
	})
	if len(pool) == 0 {
		return ""
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return pool[len(t.crashes)%len(pool)]
}

// leadsGroup reports whether a node considers itself the leader of its group.
func (t *trial) leadsGroup(name string) bool {
	if t.cluster.Options().Groups == 1 {
		return false // The only leader is the cluster leader, which the caller already excludes.
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	n, err := t.cluster.Node(name)
	if err != nil {
		return false
	}
	d, err := n.Client().Status(ctx)
	return err == nil && d.Leader == name
}

// waitForRemoval waits until a node reports the commit of the victim's removal, and returns the commit time. It does
// not use the time of the verdict, because a new leader that completes a removal has no verdict of its own.
func (t *trial) waitForRemoval(ctx context.Context, victim string, fault rules.Time) (at rules.Time, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, waitTimeout, fmt.Errorf("timed out after %v", waitTimeout))
	defer cancel()
	err = t.watch.UntilAll(ctx, victim+" is removed after its crash", nil, func(map[string]cluster.NodeState) bool {
		for _, name := range t.cluster.Names() {
			for _, e := range t.watch.State(name).Events {
				if e.Kind == "installed" && fault.Before(rules.Time(e.CommitNS)) && slices.Contains(e.Removed, victim) {
					at = rules.Time(e.CommitNS)
					return true
				}
			}
		}
		return false
	})
	if err != nil {
		err = fmt.Errorf("%w; %s", err, t.diagnose(victim))
	}
	return at, err
}

// diagnose describes what the leader knows about a node that it should have removed.
func (t *trial) diagnose(victim string) string {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	leader := t.currentLeader()
	n, err := t.cluster.Node(leader)
	if err != nil {
		return "there is no leader"
	}
	g, err := n.Client().Group(ctx, "")
	if err != nil {
		return err.Error()
	}
	for _, m := range g.Members {
		if m.Name == victim {
			return fmt.Sprintf("leader %s is in round %d of ballot %s with view %d; %s missed %d rounds and last replied %d ms ago; log:\n%s",
				leader, g.Round, g.Ballot, g.Committed, victim, m.Missed, m.EchoAgeMS, n.LogTail(4))
		}
	}
	return leader + " does not list the node as a member"
}

// events returns the events received so far from each node.
func (t *trial) events() map[string][]publish.EventDocument {
	all := map[string][]publish.EventDocument{}
	for _, name := range t.cluster.Names() {
		all[name] = t.watch.State(name).Events
	}
	return all
}

// recover undoes all faults and waits until all nodes agree again. The timeout grows with the length of the scenario,
// because a failed probation can last about as long as the fault did.
func (t *trial) recover(ctx context.Context) error {
	timeout := waitTimeout + t.plan.During
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("timed out after %v", timeout))
	defer cancel()
	c := t.cluster
	if err := c.Heal(c.Names()...); err != nil {
		return err
	}
	t.endOutage(c.Names()...)
	for _, n := range c.Nodes() {
		var err error
		switch n.Daemon() {
		case "stopped":
			err = c.Signal(syscall.SIGCONT, n.Name)
		case "ended":
			if i := slices.IndexFunc(t.crashes, func(x crash) bool { return x.victim == n.Name && x.rebooted == 0 }); i >= 0 {
				t.crashes[i].rebooted = plane.Now()
				err = t.boot(n.Name)
			} else {
				err = c.Start(n.Name)
			}
		case "off":
			err = t.boot(n.Name)
		}
		if err != nil {
			return err
		}
	}
	stop := t.autoReadmit(ctx, c.Names()...)
	_, err := t.watch.AllAlive(ctx, c.Names()...)
	stop()
	if err == nil && len(c.Heads()) > 0 { // Until a head node has its seat back, the fault of another one costs the quorum.
		_, err = t.waitForSeatsAndView(ctx)
	}
	t.peers.Converged(ctx)
	return err
}

// waitTimeout limits how long to wait for an expected event.
const waitTimeout = 30 * time.Second
