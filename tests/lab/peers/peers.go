// Package peers runs another membership service on the nodes of a lab, for comparison with Rollcall. The service is
// tests/memberlist or any program with the same arguments and output.
package peers

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"rollcall/cmd/testbridge"
	"rollcall/control"
	"rollcall/tests/lab/cluster"
)

// Peers manages one agent of the other service on each node. The agents are exposed to the same faults as the daemons.
// A nil *Peers has no agents; only PIDs and Removals must not be called on it.
type Peers struct {
	cluster *cluster.Cluster
	program string   // program is the path of the agent. tests/memberlist documents its arguments and output.
	args    []string // args are passed in addition to the standard arguments.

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
	At       control.Time
}

// Run starts an agent on every node. The program string is a path followed by optional arguments. If it is empty, Run
// returns nil, nil.
func Run(c *cluster.Cluster, program string) (*Peers, error) {
	words, err := Program(program)
	if len(words) == 0 {
		return nil, err
	}
	p := &Peers{cluster: c, program: words[0], args: words[1:], agents: map[string]*agent{}, changed: make(chan struct{})}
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
	var contacts []string
	for _, n := range p.cluster.Nodes()[:contactCount] { // The first nodes are rarely crashed.
		contacts = append(contacts, n.IPv4.String())
	}
	var errs []error
	for _, name := range names {
		n, err := p.cluster.Node(name)
		if err != nil {
			return err
		}
		args := append([]string{"--name", name, "--address", n.IPv4.String(), "--contacts", strings.Join(contacts, ",")}, p.args...)
		command := exec.Command(p.program, args...)
		command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		a := &agent{command: command, ended: make(chan struct{}), list: map[string]bool{}}
		command.Stderr = &a.errors
		out, err := command.StdoutPipe()
		if err == nil {
			err = p.cluster.Network().Start(name, command)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("start %s on %s: %w", p.program, name, err))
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
		var change struct {
			Kind string       `json:"kind"`
			Node string       `json:"node"`
			AtNS control.Time `json:"at_ns"`
		}
		if json.Unmarshal(s.Bytes(), &change) != nil {
			continue
		}
		p.mu.Lock()
		if change.Kind == "removed" {
			delete(a.list, change.Node)
			p.removed = append(p.removed, Removal{name, change.Node, change.AtNS})
		} else {
			a.list[change.Node] = true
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

// PIDs returns the process IDs of the agents.
func (p *Peers) PIDs() []int {
	p.mu.Lock()
	defer p.mu.Unlock()
	var pids []int
	for _, a := range p.agents {
		pids = append(pids, a.command.Process.Pid)
	}
	return pids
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

// contactCount is the number of nodes that agents use to join. These are the first nodes of the lab.
const contactCount = 3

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
			return fmt.Errorf("%s on %s has exited: %s", p.program, name, &a.errors)
		default:
		}
	}
	return nil
}

// Removals returns the removals since the given time.
func (p *Peers) Removals(after control.Time) []Removal {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(p.removed), func(r Removal) bool { return r.At.Before(after) })
}

// WaitForRemoval waits until another agent has removed the victim, and returns the time of the removal. It returns 0 on
// timeout.
func (p *Peers) WaitForRemoval(ctx context.Context, victim string, fault control.Time) (at control.Time) {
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

// Program splits a command line into words, and checks that the program exists. It makes the path absolute, because the
// lab starts processes in a different working directory.
func Program(program string) ([]string, error) {
	words := strings.Fields(program)
	if len(words) == 0 {
		return nil, nil
	}
	if _, err := os.Stat(words[0]); err != nil {
		return nil, fmt.Errorf("find the membership service to compare with: %w; build it with: make ladder", err)
	}
	path, err := filepath.Abs(words[0])
	if err != nil {
		return nil, fmt.Errorf("find the membership service to compare with: %w", err)
	}
	words[0] = path
	return words, nil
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
