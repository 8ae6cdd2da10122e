package load

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net"
	"net/netip"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"rollcall/cmd/testbridge"
	"rollcall/control"
	"rollcall/dataplane"
	"rollcall/tests/lab/netlab"
)

// These limits bound the played nodes.
const (
	// PlayedMax is the largest number of played nodes.
	PlayedMax = 60_000

	crowdLife   = 10 * time.Minute // after which the process that plays them ends by itself
	bootEvery   = time.Millisecond // between the boots of two played nodes
	filesBeyond = 4096             // descriptors for connections, besides one listener per node
)

// Crowd describes the played nodes.
type Crowd struct {
	Config      string `json:"config"`      // path of a real node's configuration, whose last groups list the played nodes
	Nodes       int    `json:"nodes"`       // how many are played
	Direct      bool   `json:"direct"`      // see Options.Direct
	Unreachable bool   `json:"unreachable"` // whether connections to them are dropped
}

// Traffic counts the messages between played nodes and real daemons.
type Traffic struct {
	Requests uint64 `json:"requests"` // sent by played nodes, delivered or not
	Answers  uint64 `json:"answers"`  // received by played nodes

	During time.Duration `json:"during_ns"` // since the first node booted
}

// crowd is the state of the process that plays the nodes.
type crowd struct {
	Crowd
	cfg     *testbridge.Config
	ring    testbridge.KeyRing
	keys    *dataplane.Keys
	players map[string]*player // by RPC address, and by name and port; fixed before the first node boots
	fail    context.CancelCauseFunc

	requests, answers atomic.Uint64
}

func playedName(i int) string { return fmt.Sprintf("p%05d", i+1) }

func playedAddress(i int) netip.AddrPort {
	a := netlab.CrowdPrefix.Addr().As4()
	a[2], a[3] = byte(1+i/control.Slots), byte(i)
	return netip.AddrPortFrom(netip.AddrFrom4(a), dataplane.DefaultPort)
}

// Play is the main function of the process that plays the nodes. It reads a Crowd as JSON and boots the nodes. Then it
// writes their Traffic as JSON, and again for each further JSON value that it reads, until the input ends.
func Play(ctx context.Context, in io.Reader, out io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, crowdLife)
	defer cancel()
	c, requests := &crowd{}, json.NewDecoder(in)
	if err := requests.Decode(&c.Crowd); err != nil {
		return fmt.Errorf("read which nodes to play: %w; use rollcall-lab load", err)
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

// prepare reads the configuration and creates the players.
func (c *crowd) prepare() (err error) {
	if err := checkCount(c.Nodes); err != nil {
		return err
	}
	if c.cfg, err = testbridge.LoadConfig(c.Config, nil); err != nil {
		return err
	}
	if c.ring, err = testbridge.LoadKey(c.cfg.KeyFile); err != nil {
		return err
	}
	c.players = map[string]*player{}
	for i := range c.Nodes {
		p := &player{crowd: c}
		c.players[playedAddress(i).String()] = p
		c.players[net.JoinHostPort(playedName(i), strconv.Itoa(dataplane.DefaultPort))] = p
	}
	c.keys, err = c.ring.Frames()
	return err
}

// checkCount returns an error if this process cannot play so many nodes.
func checkCount(nodes int) error {
	if nodes < 1 || nodes > PlayedMax {
		return fmt.Errorf("play %d nodes: the number must be from 1 to %d", nodes, PlayedMax)
	}
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		return fmt.Errorf("read the limit on open files: %w", err)
	}
	if need := uint64(nodes + filesBeyond); files.Max < need {
		return fmt.Errorf("play %d nodes: at most %d files may be open; raise the limit with: ulimit -n %d", nodes, files.Max, need)
	}
	return nil
}

// open creates all nodes. It runs before the first one boots, because the running nodes would slow it down.
func (c *crowd) open(ctx context.Context) error {
	shared := c.sharedConfig()
	groups := c.cfg.Groups[len(c.cfg.Groups)-groupsOf(c.Nodes):]
	for i := range c.Nodes {
		cfg, at, group := shared, playedAddress(i), &groups[i/control.Slots]
		cfg.Group, cfg.Allowed = group.ID, group.Nodes
		cfg.Self = control.Peer{Name: playedName(i), RPC: at.String(), Rails: []control.Endpoint{{UDP: at}}}
		if err := c.players[at.String()].open(ctx, cfg, at); err != nil {
			return err
		}
	}
	return nil
}

// boot starts the nodes one after the other, and returns when the last has started.
func (c *crowd) boot(ctx context.Context) {
	first := dataplane.Now()
	for i := range c.Nodes {
		c.players[playedAddress(i).String()].bootAt(first.Add(time.Duration(i) * bootEvery))
	}
	pause(ctx, time.Duration(c.Nodes)*bootEvery)
}

func groupsOf(nodes int) int { return (nodes + control.Slots - 1) / control.Slots }

// sharedConfig returns the settings that joining depends on and that are equal for all players.
func (c *crowd) sharedConfig() control.HostConfig {
	cfg := c.cfg
	h := control.HostConfig{Top: 1, Config: control.Config{
		Cluster: cfg.Cluster, ClusterID: dataplane.ClusterID(cfg.Cluster), Founders: cfg.Founders, Contacts: cfg.Contacts,
		Interval: cfg.Interval, Rounds: cfg.Rounds, JoinWindow: cfg.JoinWindow, FoundWait: cfg.FoundWait,
	}}
	if c.Direct {
		h.RelayAbove = math.MaxInt
	}
	for i := range cfg.Groups {
		h.Inventory = append(h.Inventory, cfg.Groups[i].Nodes)
	}
	return h
}
