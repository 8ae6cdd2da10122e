// Package peers runs another membership service beside the daemons of a lab, to compare with: tests/memberlist, or a
// program that is told and prints the same.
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

// Peers are agents of another membership service, one on each node beside the daemon, which
// suffer what it suffers. A nil *Peers is none, and does nothing.
type Peers struct {
	cluster *cluster.Cluster
	program string   // see tests/memberlist, which says what it is told and what it prints
	args    []string // more than what it is told in any case

	mu      sync.Mutex
	agents  map[string]*agent // by node
	removed []Removal
	changed chan struct{} // closed at the next change of a list
}

// agent is a process of the program.
type agent struct {
	command *exec.Cmd
	ended   chan struct{}
	errors  Output
	list    map[string]bool // the nodes that it knows of
}

// Removal is one agent's dropping of a node from its list.
type Removal struct {
	By, Node string
	At       control.Time
}

// Run starts a program, whose arguments may follow, on every node; without one there are none.
func Run(c *cluster.Cluster, program string) (*Peers, error) {
	words, err := Program(program)
	if len(words) == 0 {
		return nil, err
	}
	p := &Peers{cluster: c, program: words[0], args: words[1:], agents: map[string]*agent{}, changed: make(chan struct{})}
	if err := p.Start(c.Names()...); err != nil {
		p.End(syscall.SIGKILL, c.Names()...)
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
	for _, n := range p.cluster.Nodes()[:contacted] { // that crash seldom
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
			_ = testbridge.Reap(command) // how it ended was the lab's doing, or is seen in its errors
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

// until waits until ok holds, which is asked again whenever a list has changed, or ctx ends.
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

// PIDs are the processes of the agents.
func (p *Peers) PIDs() []int {
	p.mu.Lock()
	defer p.mu.Unlock()
	var pids []int
	for _, a := range p.agents {
		pids = append(pids, a.command.Process.Pid)
	}
	return pids
}

// Settled waits until each agent has every node in its list, but not for ever: what is to be
// judged is not theirs. It reports whether they have.
func (p *Peers) Settled(ctx context.Context) bool {
	if p == nil {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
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

// contacted is how many nodes, the first ones, the agents are told to join by.
const contacted = 3

// patience bounds the wait for the peers.
const patience = 10 * time.Second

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
			_ = a.command.Process.Signal(s) // one that has ended is not there any more
		}
	}
}

// End ends the agents of the named nodes and waits for them.
func (p *Peers) End(s syscall.Signal, names ...string) {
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

// Missing says which of the agents have ended by themselves.
func (p *Peers) Missing() error {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for name, a := range p.agents {
		select {
		case <-a.ended:
			return fmt.Errorf("%s on %s has ended: %s", p.program, name, &a.errors)
		default:
		}
	}
	return nil
}

// Removals are those after a moment.
func (p *Peers) Removals(after control.Time) []Removal {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(p.removed), func(r Removal) bool { return r.At.Before(after) })
}

// Found waits until an agent has removed the node, for a while; 0 when none has.
func (p *Peers) Found(ctx context.Context, victim string, fault control.Time) (at control.Time) {
	if p == nil {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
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

// Program is the program, by its absolute path, and its arguments, or says why it cannot be used. What the lab
// starts begins in another directory than the lab.
func Program(program string) ([]string, error) {
	words := strings.Fields(program)
	if len(words) == 0 {
		return nil, nil
	}
	if _, err := os.Stat(words[0]); err != nil {
		return nil, fmt.Errorf("find the peer to compare with: %w; build it with: make ladder", err)
	}
	path, err := filepath.Abs(words[0])
	if err != nil {
		return nil, fmt.Errorf("find the peer to compare with: %w", err)
	}
	words[0] = path
	return words, nil
}

// Output keeps the end of what a process said.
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
