package load

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"rollcall/cmd/testbridge"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/netlab"
)

// Limits for the simulated nodes.
const (
	// SimulatedMax is the largest number of simulated nodes.
	SimulatedMax = 60_000

	// simulatorLifetime is the time after which the simulator process exits by itself.
	simulatorLifetime = 10 * time.Minute
	bootEvery         = time.Millisecond // bootEvery is the time between the boots of two simulated nodes.
	// spareFiles is the number of descriptors for connections, besides one listener per node.
	spareFiles = 4096
)

// SimulatorConfig describes the simulated nodes.
type SimulatorConfig struct {
	// Config is the path of a real node's configuration, whose last groups list the simulated nodes.
	Config      string `json:"config"`
	Nodes       int    `json:"nodes"`       // Nodes is the number of simulated nodes.
	Isolated    bool   `json:"isolated"`    // Isolated is a copy of Options.Isolated.
	Unreachable bool   `json:"unreachable"` // Unreachable makes the nodes drop incoming connections.
}

// Traffic counts the messages between simulated nodes and real daemons.
type Traffic struct {
	// Requests counts the messages that simulated nodes sent, whether or not they were delivered.
	Requests uint64 `json:"requests"`
	Answers  uint64 `json:"answers"` // Answers counts the answers that simulated nodes received.

	During time.Duration `json:"during_ns"` // During is the time since the first node booted.
}

// simulator is the state of the process that simulates the nodes.
type simulator struct {
	SimulatorConfig
	cfg  *testbridge.Config
	ring testbridge.KeyRing
	keys *wire.Keys
	// nodes is keyed by RPC address and by "name:port". It does not change after the first boot.
	nodes map[string]*simulatedNode
	fail  context.CancelCauseFunc

	requests, answers atomic.Uint64
}

func simulatedName(i int) string { return fmt.Sprintf("p%05d", i+1) }

func simulatedAddress(i int) netip.AddrPort {
	a := netlab.SimulatedPrefix.Addr().As4()
	a[2], a[3] = byte(1+i/rules.Slots), byte(i)
	return netip.AddrPortFrom(netip.AddrFrom4(a), plane.DefaultPort)
}

// Simulate is the main function of the simulator process. It reads a SimulatorConfig as JSON and boots the nodes. Then
// it writes their Traffic as JSON, and again for each further JSON value that it reads, until the input ends.
func Simulate(ctx context.Context, in io.Reader, out io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, simulatorLifetime)
	defer cancel()
	c, requests := &simulator{}, json.NewDecoder(in)
	if err := requests.Decode(&c.SimulatorConfig); err != nil {
		return fmt.Errorf("read the simulator's configuration: %w; use rollcall-lab load", err)
	}
	ctx, c.fail = context.WithCancelCause(ctx)
	if err := c.prepare(); err != nil {
		return err
	}
	if err := c.open(ctx); err != nil {
		return err
	}
	began := time.Now()
	c.boot(ctx)
	go func() {
		var err error
		for err == nil {
			if err = json.NewEncoder(out).Encode(Traffic{c.requests.Load(), c.answers.Load(), time.Since(began)}); err == nil {
				err = requests.Decode(new(any))
			}
		}
		c.fail(err)
	}()
	<-ctx.Done()
	if err := context.Cause(ctx); err != io.EOF {
		return err
	}
	return nil
}

// prepare reads the configuration and allocates the nodes.
func (s *simulator) prepare() (err error) {
	if err := checkCount(s.Nodes); err != nil {
		return err
	}
	if s.cfg, err = testbridge.LoadConfig(s.Config, nil); err != nil {
		return err
	}
	if s.ring, err = testbridge.LoadKey(s.cfg.KeyFile); err != nil {
		return err
	}
	s.nodes = map[string]*simulatedNode{}
	for i := range s.Nodes {
		p := &simulatedNode{simulator: s}
		s.nodes[simulatedAddress(i).String()] = p
		s.nodes[net.JoinHostPort(simulatedName(i), strconv.Itoa(plane.DefaultPort))] = p
	}
	s.keys, err = s.ring.FrameKeys()
	return err
}

// checkCount returns an error if this process cannot simulate the given number of nodes.
func checkCount(nodes int) error {
	if nodes < 1 || nodes > SimulatedMax {
		return fmt.Errorf("cannot simulate %d nodes: the number must be from 1 to %d", nodes, SimulatedMax)
	}
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		return fmt.Errorf("read the limit on open files: %w", err)
	}
	if need := uint64(nodes + spareFiles); files.Max < need {
		return fmt.Errorf("cannot simulate %d nodes with a limit of %d open files; raise the limit with: ulimit -n %d", nodes, files.Max, need)
	}
	return nil
}

// open creates all nodes. It runs before the first one boots, because the running nodes would slow it down.
func (s *simulator) open(ctx context.Context) error {
	shared := s.sharedConfig()
	groups := s.cfg.Groups[len(s.cfg.Groups)-groupsOf(s.Nodes):]
	for i := range s.Nodes {
		cfg, at, group := shared, simulatedAddress(i), &groups[i/rules.Slots]
		cfg.Group, cfg.Allowed = group.ID, group.Nodes
		cfg.Self = rules.Peer{Name: simulatedName(i), RPC: at.String(), Rails: []rules.Endpoint{{UDP: at}}}
		if err := s.nodes[at.String()].open(ctx, cfg, at); err != nil {
			return err
		}
	}
	return nil
}

// boot starts the nodes one after the other, and returns when the last has started.
func (s *simulator) boot(ctx context.Context) {
	first := plane.Now()
	for i := range s.Nodes {
		s.nodes[simulatedAddress(i).String()].bootAt(first.Add(time.Duration(i) * bootEvery))
	}
	cluster.Sleep(ctx, time.Duration(s.Nodes)*bootEvery)
}

func groupsOf(nodes int) int { return (nodes + rules.Slots - 1) / rules.Slots }

// sharedConfig returns the settings that joining depends on and that are equal for all simulated nodes.
func (s *simulator) sharedConfig() protocol.HostConfig {
	cfg := s.cfg
	h := protocol.HostConfig{Top: 1, Config: protocol.Config{
		Cluster: cfg.Cluster, ClusterID: wire.ClusterID(cfg.Cluster), Founders: cfg.Founders, Contacts: cfg.Contacts,
		Interval: cfg.Interval, Rounds: cfg.Rounds, JoinWindow: cfg.JoinWindow, FoundWait: cfg.FoundWait,
	}}
	for i := range cfg.Groups {
		h.Inventory = append(h.Inventory, cfg.Groups[i].Nodes)
	}
	return h
}
