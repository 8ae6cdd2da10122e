// Package peers runs another membership service on the nodes of a lab, for comparison with Rollcall. The service is
// corosync, tests/memberlist, or any program with the same arguments and output as tests/memberlist.
package peers

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"time"

	"rollcall/cmd/testbridge"
	"rollcall/control/rules"
	"rollcall/tests/lab/cluster"
)

// Service describes how to run the agents of a membership service.
type Service interface {
	// command returns the command that runs the agent of node n. The agent reports changes on its standard output.
	command(c *cluster.Cluster, n *cluster.Node) *exec.Cmd
	// parse returns the changes that one line of an agent's output reports.
	parse(c *cluster.Cluster, line string) []change
}

// change is the addition of a node to an agent's member list, or its removal.
type change struct {
	node    string
	removed bool
	at      rules.Time
}

// Peers manages one agent of the other service on each node. The agents are exposed to the same faults as the daemons.
// A nil *Peers has no agents; only PID, PIDs, Removals and WaitForAll must not be called on it.
type Peers struct {
	cluster *cluster.Cluster
	service Service

	mu      sync.Mutex
	agents  map[string]*agent // agents is keyed by node name.
	removed []Removal
	changed chan struct{} // changed is closed when an agent's member list next changes.
}

// agent is one process of the other service.
type agent struct {
	command *exec.Cmd
	ended   chan struct{}
	errors  Output
	list    map[string]bool // list is the agent's member list.
}

// Removal records that the agent on node By removed Node from its member list.
type Removal struct {
	By, Node string
	At       rules.Time
}

// Run starts an agent on every node. The program string is a path followed by optional arguments. If it is empty, Run
// returns nil, nil.
func Run(c *cluster.Cluster, program string) (*Peers, error) {
	words, err := Program(program)
	if len(words) == 0 {
		return nil, err
	}
	return RunService(c, Command(words))
}

// RunService starts an agent of the service on every node.
func RunService(c *cluster.Cluster, s Service) (*Peers, error) {
	p := &Peers{cluster: c, service: s, agents: map[string]*agent{}, changed: make(chan struct{})}
	if err := p.Start(c.Names()...); err != nil {
		p.Terminate(syscall.SIGKILL, c.Names()...)
		return nil, err
	}
	return p, nil
}

// Start starts the agents of the named nodes.
func (p *Peers) Start(names ...string) error {
	if p == nil {
		return nil
	}
	var errs []error
	for _, name := range names {
		n, err := p.cluster.Node(name)
		if err != nil {
			return err
		}
		command := p.service.command(p.cluster, n)
		command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		a := &agent{command: command, ended: make(chan struct{}), list: map[string]bool{}}
		command.Stderr = &a.errors
		out, err := command.StdoutPipe()
		if err == nil {
			err = p.cluster.Network().Start(name, command)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("start %s on %s: %w", command.Path, name, err))
			continue
		}
		p.mu.Lock()
		p.agents[name] = a
		p.mu.Unlock()
		go func() {
			p.listen(name, a, out)
			// Either the lab killed the agent, or its standard error explains the exit.
			_ = testbridge.Reap(command)
			close(a.ended)
		}()
	}
	return errors.Join(errs...)
}

func (p *Peers) listen(name string, a *agent, out io.Reader) {
	for s := bufio.NewScanner(out); s.Scan(); {
		changes := p.service.parse(p.cluster, s.Text())
		if len(changes) == 0 {
			fmt.Fprintln(&a.errors, s.Text()) // The line may explain a later exit.
			continue
		}
		p.mu.Lock()
		for _, c := range changes {
			if c.removed {
				delete(a.list, c.node)
				p.removed = append(p.removed, Removal{name, c.node, c.at})
			} else {
				a.list[c.node] = true
			}
		}
		close(p.changed)
		p.changed = make(chan struct{})
		p.mu.Unlock()
	}
}

// until waits until ok returns true, and reports false if ctx is done first. It calls ok with p.mu held after each
// change of a member list.
func (p *Peers) until(ctx context.Context, ok func() bool) bool {
	for {
		p.mu.Lock()
		changed, done := p.changed, ok()
		p.mu.Unlock()
		if done {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// PID returns the process ID of a node's agent, or 0 if the agent has been terminated.
func (p *Peers) PID(name string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if a := p.agents[name]; a != nil {
		return a.command.Process.Pid
	}
	return 0
}

// Converged waits until every agent lists every node, and reports whether that happened before the timeout. A timeout
// is not an error, because the other service is not under test.
func (p *Peers) Converged(ctx context.Context) bool {
	if p == nil {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	return p.until(ctx, func() bool {
		for _, a := range p.agents {
			if len(a.list) < len(p.cluster.Names()) {
				return false
			}
		}
		return true
	})
}

// waitTimeout limits each wait for the agents.
const waitTimeout = 10 * time.Second

// Signal sends a signal to the agents of the named nodes.
func (p *Peers) Signal(s syscall.Signal, names ...string) {
	if p == nil {
		return
	}
	for _, name := range names {
		p.mu.Lock()
		a := p.agents[name]
		p.mu.Unlock()
		if a != nil {
			_ = a.command.Process.Signal(s) // Ignore agents that have exited.
		}
	}
}

// Terminate sends a signal to the agents of the named nodes and waits for them to exit.
func (p *Peers) Terminate(s syscall.Signal, names ...string) {
	if p == nil {
		return
	}
	p.Signal(s, names...)
	for _, name := range names {
		p.mu.Lock()
		a := p.agents[name]
		delete(p.agents, name)
		p.mu.Unlock()
		if a != nil {
			<-a.ended
		}
	}
}

// CheckRunning returns an error if an agent has exited unexpectedly.
func (p *Peers) CheckRunning() error {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for name, a := range p.agents {
		select {
		case <-a.ended:
			return fmt.Errorf("the agent on %s has exited: %s", name, &a.errors)
		default:
		}
	}
	return nil
}

// Removals returns the removals since the given time.
func (p *Peers) Removals(after rules.Time) []Removal {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(p.removed), func(r Removal) bool { return r.At.Before(after) })
}

// WaitForRemoval waits until another agent has removed the victim, and returns the time of the removal. It returns 0 on
// timeout.
func (p *Peers) WaitForRemoval(ctx context.Context, victim string, fault rules.Time) (at rules.Time) {
	if p == nil {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	p.until(ctx, func() bool {
		for _, r := range p.removed {
			if r.Node == victim && r.By != victim && fault.Before(r.At) {
				at = r.At
				return true
			}
		}
		return false
	})
	return at
}

// WaitForAll waits until no other agent lists the victim, and returns the time of the last removal since the fault. It
// returns 0 if ctx is done first.
func (p *Peers) WaitForAll(ctx context.Context, victim string, fault rules.Time) (last rules.Time) {
	removed := p.until(ctx, func() bool {
		for name, a := range p.agents {
			if name != victim && a.list[victim] {
				return false
			}
		}
		return true
	})
	if !removed {
		return 0
	}
	for _, r := range p.Removals(fault) {
		if r.Node == victim && r.By != victim {
			last = max(last, r.At)
		}
	}
	return last
}

// Output is an io.Writer that keeps the last 1,000 bytes of a process's output.
type Output struct {
	mu   sync.Mutex
	tail []byte
}

func (o *Output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	const most = 1000
	o.tail = append(o.tail, b...)
	o.tail = o.tail[max(0, len(o.tail)-most):]
	return len(b), nil
}

func (o *Output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return string(o.tail)
}
