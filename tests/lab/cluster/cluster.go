package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"

	"rollcall/cmd/testbridge"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
	"rollcall/tests/lab/netlab"
	"rollcall/view/publish"
)

const stateRoot = "/run/rollcall-lab"

func labDir(lab string) string  { return filepath.Join(stateRoot, lab) }
func keyFile(lab string) string { return filepath.Join(labDir(lab), "cluster.key") }

// hostsFile returns the path of the file that the lab's nodes see as /etc/hosts.
func hostsFile(lab string) string { return filepath.Join(labDir(lab), "hosts") }

// Node is one node of a lab cluster.
type Node struct {
	netlab.Node
	Lab string
	Dir string // Dir contains the node's configuration, log, API socket and state directory.

	binary string
	starts atomic.Uint64 // starts counts how often this process has started the node's daemon.
}

// Binary returns the path of the rollcalld that the node runs the next time its daemon starts.
func (n *Node) Binary() string { return n.binary }

// SetBinary selects the rollcalld that this process runs when it next starts the node's daemon.
func (n *Node) SetBinary(path string) { n.binary = path }

// Socket returns the path of the daemon's API socket.
func (n *Node) Socket() string { return filepath.Join(n.Dir, "rollcall.sock") }

// Config returns the path of the daemon's configuration file.
func (n *Node) Config() string { return filepath.Join(n.Dir, "rollcall.toml") }

// Log returns the path of the file that receives the daemon's output.
func (n *Node) Log() string { return filepath.Join(n.Dir, "log") }

// StateDir returns the path of the node's state_dir.
func (n *Node) StateDir() string { return filepath.Join(n.Dir, "state") }

// PinDir returns the directory in which the daemon pins its BPF maps.
func (n *Node) PinDir() string { return netlab.PinDir(n.Lab, n.Name) }

// Registers returns the path at which the socket data plane stores its acceptor state.
func (n *Node) Registers() string { return testbridge.RegistersPath(n.Socket()) }

// Client returns an API client for the node's daemon.
func (n *Node) Client() *publish.Client { return publish.NewClient(n.Socket()) }

// address returns the IP address that the node uses for protocol frames.
func address(o *Options, n *netlab.Node) string {
	if o.IPv6 {
		return n.IPv6.String()
	}
	return n.IPv4.String()
}

// daemonAddress returns the RPC address of the node's daemon.
func daemonAddress(o *Options, n *netlab.Node) string {
	return net.JoinHostPort(address(o, n), strconv.Itoa(plane.DefaultPort))
}

// Cluster is a handle to an existing lab cluster. Its methods may be called concurrently for different nodes.
type Cluster struct {
	options Options
	network *netlab.Network
	nodes   []*Node

	signaledAt atomic.Int64 // signaledAt is the rules.Time at which this process last started or signaled a daemon.
}

// Build creates the network and the files of a cluster, but does not start any daemon. If it fails, it removes
// everything that it created.
func Build(o Options) (*Cluster, error) {
	if err := o.resolveSize(); err != nil {
		return nil, err
	}
	network := o.network()
	if err := network.Validate(); err != nil {
		return nil, err
	}
	if err := o.setDefaults(); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(stateRoot, 0o755); err != nil {
		return nil, fmt.Errorf("create state directory: %w", err)
	}
	if err := os.Mkdir(labDir(o.Lab), 0o755); errors.Is(err, os.ErrExist) {
		return nil, fmt.Errorf("lab %s already exists; remove it with: rollcall-lab down --name %s", o.Lab, o.Lab)
	} else if err != nil {
		return nil, fmt.Errorf("create state directory: %w", err)
	}
	c, err := build(o, network)
	if err != nil {
		return nil, errors.Join(err, netlab.Remove(o.Lab), os.RemoveAll(labDir(o.Lab)))
	}
	return c, nil
}

func build(o Options, network netlab.Config) (*Cluster, error) {
	// Write the state first, so that Down can find the rest if this process is killed.
	if err := writeJSON(filepath.Join(labDir(o.Lab), "state.json"), state{Options: o, Creator: currentProcess()}); err != nil {
		return nil, err
	}
	if _, err := testbridge.CreateKey(keyFile(o.Lab)); err != nil {
		return nil, err
	}
	n, err := netlab.Create(network)
	if err != nil {
		return nil, err
	}
	c := newCluster(o, n)
	hosts := []byte("127.0.0.1 localhost\n")
	for _, node := range n.Nodes() {
		names := slices.Compact([]string{o.hostname(node.Name), node.Name})
		hosts = fmt.Appendf(hosts, "%s %s\n", address(&o, &node), strings.Join(names, " "))
	}
	if err := os.WriteFile(hostsFile(o.Lab), hosts, 0o644); err != nil {
		return nil, fmt.Errorf("write hosts file: %w", err)
	}
	for _, node := range c.nodes {
		// Jobs and VMs run as other users, which must be able to reach the sockets and files in the node's directory.
		if err := errors.Join(makeDir(node.Dir, 0o755), makeDir(node.StateDir(), 0o750)); err != nil {
			return nil, fmt.Errorf("create directory of %s: %w", node.Name, err)
		}
		// The directory may be in memory, but it outlives the node's simulated reboots.
		if err := os.WriteFile(node.StateDir()+testbridge.PersistentSuffix, nil, 0o600); err != nil {
			return nil, fmt.Errorf("mark the state_dir of %s as persistent: %w", node.Name, err)
		}
		if err := os.WriteFile(node.Config(), []byte(node.config(&o, n.Nodes())), 0o644); err != nil {
			return nil, fmt.Errorf("write configuration: %w", err)
		}
	}
	return c, nil
}

func newCluster(o Options, n *netlab.Network) *Cluster {
	c := &Cluster{options: o, network: n}
	for _, node := range n.Nodes() {
		c.nodes = append(c.nodes, &Node{Node: node, Lab: o.Lab, Dir: filepath.Join(labDir(o.Lab), node.Name), binary: o.Daemon})
	}
	return c
}

// Up builds a cluster and starts every daemon, without waiting for them. If it fails, it removes everything that it
// created.
func Up(o Options) (*Cluster, error) {
	c, err := Build(o)
	if err != nil {
		return nil, err
	}
	if err := c.Start(c.Names()...); err != nil {
		return nil, errors.Join(err, c.Down())
	}
	return c, nil
}

// Find opens a cluster that another process created.
func Find(lab string) (*Cluster, error) {
	s, err := readState(lab)
	if err != nil {
		return nil, err
	}
	n, err := netlab.Find(s.Options.network())
	if err != nil {
		return nil, err
	}
	return newCluster(s.Options, n), nil
}

// Close releases the handle. The cluster keeps running.
func (c *Cluster) Close() { c.network.Close() }

// Options returns the options of the cluster, with defaults filled in.
func (c *Cluster) Options() Options { return c.options }

// Network returns the cluster's network.
func (c *Cluster) Network() *netlab.Network { return c.network }

// Nodes returns all nodes in numerical order.
func (c *Cluster) Nodes() []*Node { return c.nodes }

// Names returns the names of all nodes in numerical order.
func (c *Cluster) Names() []string { return c.network.Names() }

// Groups returns the names of the nodes in each group.
func (c *Cluster) Groups() [][]string {
	groups := make([][]string, c.options.Groups)
	for _, n := range c.nodes {
		groups[n.Segment] = append(groups[n.Segment], n.Name)
	}
	return groups
}

// Heads returns the names of the head nodes. See Options.Heads.
func (c *Cluster) Heads() []string { return slices.Clone(c.Names()[:c.options.Heads]) }

// Node returns the node with the given name.
func (c *Cluster) Node(name string) (*Node, error) {
	for _, n := range c.nodes {
		if n.Name == name {
			return n, nil
		}
	}
	return nil, fmt.Errorf("lab %s has no node %q", c.options.Lab, name)
}

// KeyFile returns the path of the key file that all nodes share.
func (c *Cluster) KeyFile() string { return keyFile(c.options.Lab) }

// Keys returns the keys that sign the cluster's frames.
func (c *Cluster) Keys() (*wire.Keys, error) {
	ring, err := testbridge.LoadKey(keyFile(c.options.Lab))
	if err != nil {
		return nil, err
	}
	return ring.FrameKeys()
}

// state is the content of a lab's state.json.
type state struct {
	Options Options `json:"options"`
	// Creator is the process that created the lab. If Options.DieWithParent is set, it removes the lab itself.
	Creator process `json:"maker"`
}

func currentProcess() process {
	p, err := identify(os.Getpid())
	if err != nil {
		return process{}
	}
	return p
}

func readState(lab string) (*state, error) {
	b, err := os.ReadFile(filepath.Join(labDir(lab), "state.json"))
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("lab %s not found; create it with: rollcall-lab up --name %s: %w", lab, lab, os.ErrNotExist)
	}
	s := new(state)
	if err == nil {
		err = json.Unmarshal(b, s)
	}
	if err == nil && s.Options.Lab != lab {
		err = fmt.Errorf("the file belongs to lab %q", s.Options.Lab)
	}
	if err != nil {
		return nil, fmt.Errorf("read state of lab %s: %w", lab, err)
	}
	return s, nil
}

// writeJSON atomically replaces a file with the JSON encoding of v.
func writeJSON(path string, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if err := testbridge.ReplaceFile(path, append(b, '\n'), 0o644); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

// ErrInUse means that another running process owns the lab.
var ErrInUse = errors.New("in use")

// Down kills the cluster's processes and removes its namespaces, pins and files.
func (c *Cluster) Down() error {
	c.Close()
	return remove(c.options.Lab)
}

// Down kills a lab's processes and removes its namespaces, pins and files, even if the process that created the lab was
// killed halfway. If another running process owns the lab, Down changes nothing and returns ErrInUse.
func Down(lab string) error {
	s, err := readState(lab)
	if err == nil && s.Options.DieWithParent && s.Creator.PID != os.Getpid() {
		if h, err := s.Creator.open(); err == nil {
			h.close()
			return fmt.Errorf("lab %s: %w: process %d will remove it when it exits", lab, ErrInUse, s.Creator.PID)
		}
	}
	return remove(lab)
}

// remove deletes a lab. It works from what it finds on the host and not from state.json, because the lab may be
// incomplete.
func remove(lab string) error {
	dirs, err := os.ReadDir(labDir(lab))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("list nodes of lab %s: %w", lab, err)
	}
	var errs []error
	var nodes []*Node
	var handles []handle
	for _, d := range dirs {
		n := &Node{Node: netlab.Node{Name: d.Name()}, Lab: lab, Dir: filepath.Join(labDir(lab), d.Name())}
		nodes = append(nodes, n)
		if h, err := n.openDaemon(); err == nil {
			handles = append(handles, h)
			errs = append(errs, h.signal(syscall.SIGKILL))
		}
	}
	for _, h := range handles {
		errs = append(errs, h.wait(exitTimeout))
		h.close()
	}
	for _, n := range nodes {
		errs = append(errs, n.killAll())
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("stop daemons of lab %s: %w", lab, err)
	}
	if err := netlab.Remove(lab); err != nil {
		return err
	}
	if err := os.RemoveAll(labDir(lab)); err != nil {
		return fmt.Errorf("remove state of lab %s: %w", lab, err)
	}
	return nil
}

// Labs returns the names of all labs on this host, including partly created and partly removed ones.
func Labs() ([]string, error) {
	labs, err := netlab.List()
	if err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(stateRoot)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("list labs: %w", err)
	}
	for _, e := range entries {
		if e.IsDir() && !strings.HasPrefix(e.Name(), ".") {
			labs = append(labs, e.Name())
		}
	}
	slices.Sort(labs)
	return slices.Compact(labs), nil
}
