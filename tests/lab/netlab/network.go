package netlab

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
)

// Interface is the name of each node's interface on the first rail. See also Node.Interface.
const Interface = "eth0"

// MaxNodes is the largest number of nodes. It is a little below the kernel's limit on the ports of a bridge.
const MaxNodes = 1000

// Config describes a network.
type Config struct {
	// Lab is a name of 1 to 16 lowercase letters and digits that is unique on the host.
	Lab string `json:"lab"`
	// Nodes lists the names. Each has up to 32 lowercase letters and digits and starts with a letter.
	Nodes []string `json:"nodes"`
	IPv6  bool     `json:"ipv6"` // IPv6 gives each node an IPv6 address in addition to its IPv4 address.

	// PerSegment is the number of nodes on each bridge. A router connects the bridges. If it is 0, all nodes share one
	// bridge.
	PerSegment int `json:"per_segment,omitempty"`
	// FirstSegment is the number of nodes on the first of several bridges. If it is 0, that number is PerSegment.
	FirstSegment int `json:"first_segment,omitempty"`

	// Rails is the number of interfaces of each node; 0 means 1. The first interface is on the bridge of the node's
	// segment. Each further rail has one bridge for all nodes.
	Rails int `json:"rails,omitempty"`
}

var (
	labName  = regexp.MustCompile(`^[a-z0-9]{1,16}$`)
	nodeName = regexp.MustCompile(`^[a-z][a-z0-9]{0,31}$`)
)

// Validate returns an error if the configuration is invalid.
func (c *Config) Validate() error {
	if !labName.MatchString(c.Lab) {
		return fmt.Errorf("invalid lab name %q: use 1 to 16 lowercase letters and digits", c.Lab)
	}
	if len(c.Nodes) == 0 || len(c.Nodes) > MaxNodes {
		return fmt.Errorf("lab %s: invalid number of nodes %d: must be from 1 to %d", c.Lab, len(c.Nodes), MaxNodes)
	}
	if c.PerSegment < 0 || c.PerSegment > MaxSegmentSize || c.segments() > MaxSegments {
		return fmt.Errorf("lab %s: cannot connect %d nodes with %d per bridge: the limits are %d nodes per bridge and %d bridges",
			c.Lab, len(c.Nodes), c.PerSegment, MaxSegmentSize, MaxSegments)
	}
	if c.Rails < 0 || c.rails() > MaxRails {
		return fmt.Errorf("lab %s: invalid number of rails %d: must be from 1 to %d", c.Lab, c.Rails, MaxRails)
	}
	// These names are reserved in the pin directory and among the namespaces.
	seen := map[string]bool{"gates": true, routerName: true}
	for _, n := range c.Nodes {
		if !nodeName.MatchString(n) || seen[n] {
			return fmt.Errorf(
				"lab %s: invalid node name %q: must be unique, start with a lowercase letter, and contain only lowercase letters and digits",
				c.Lab, n)
		}
		seen[n] = true
	}
	return nil
}

// Node is one node of a network.
type Node struct {
	Name      string
	Number    int // Number is the position in Config.Nodes, starting at 1.
	Namespace string
	IPv4      netip.Addr
	IPv6      netip.Addr // IPv6 is the zero address unless Config.IPv6 is set.
	MAC       net.HardwareAddr
	Segment   int // Segment is the number of the node's bridge, starting at 0.

	segment segment
	rail    int
}

func (c *Config) node(i int) Node {
	n := i + 1
	hi, lo := byte(n>>8), byte(n)
	node := Node{
		Name: c.Nodes[i], Number: n, Namespace: Namespace(c.Lab, c.Nodes[i]),
		IPv4: netip.AddrFrom4([4]byte{10, 77, hi, lo}),
		IPv6: netip.AddrFrom16([16]byte{0: 0xfd, 1: 0x77, 14: hi, 15: lo}),
		MAC:  net.HardwareAddr{0x02, 0x77, 0, 0, hi, lo},
	}
	s, place := c.segmentOf(i)
	node.Segment, node.segment = s.number, s
	if s.total > 1 {
		four, six := s.address(place)
		node.IPv4, node.IPv6 = four.Addr(), six.Addr()
	}
	if !c.IPv6 {
		node.IPv6 = netip.Addr{}
	}
	return node
}

// Network is a handle to an existing network. Its methods may be called concurrently for different nodes.
type Network struct {
	config Config
	nodes  []Node
	gates  *gates
}

// Create builds a network and plugs in all nodes. If it fails, it removes everything that it created.
func Create(c Config) (*Network, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if left, err := namespacesOf(c.Lab); err != nil || len(left) > 0 {
		if err == nil {
			err = fmt.Errorf("lab %s already has %d namespaces; remove it first, or choose another name", c.Lab, len(left))
		}
		return nil, err
	}
	if err := MountBPF(); err != nil {
		return nil, err
	}
	n, err := Find(c)
	if err != nil {
		return nil, errors.Join(err, Remove(c.Lab))
	}
	err = makeNamespace(switchNamespace(c.Lab), n.addBridges)
	if err == nil && c.segments() > 1 {
		err = n.addRouter()
	}
	if err == nil {
		err = n.Each(n.Names(), n.Plug)
	}
	if err != nil {
		n.Close()
		return nil, errors.Join(err, Remove(c.Lab))
	}
	return n, nil
}

// Find opens a network that Create built.
func Find(c Config) (*Network, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	g, err := loadGates(c.Lab)
	if err != nil {
		return nil, err
	}
	n := &Network{config: c, gates: g}
	for i := range c.Nodes {
		n.nodes = append(n.nodes, c.node(i))
	}
	return n, nil
}

// Close releases the handle. The network continues to exist.
func (n *Network) Close() { n.gates.close() }

// Remove deletes the namespaces and pins of the named network. The processes in the namespaces must have exited.
func Remove(lab string) error {
	names, err := namespacesOf(lab)
	errs := []error{err}
	for _, name := range names {
		errs = append(errs, removeNamespace(name))
	}
	if err := os.RemoveAll(pinRoot(lab)); err != nil {
		errs = append(errs, fmt.Errorf("remove pins: %w", err))
	}
	return errors.Join(errs...)
}

// List returns the names of the networks that have pins on this host. That includes incomplete networks, because Create
// creates the pins first and Remove deletes them last.
func List() ([]string, error) {
	entries, err := os.ReadDir(bpffs)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("list networks: %w", err)
	}
	var labs []string
	for _, e := range entries {
		if lab, ok := strings.CutPrefix(e.Name(), pinPrefix); ok && labName.MatchString(lab) {
			labs = append(labs, lab)
		}
	}
	return labs, nil
}

// Nodes returns all nodes in numerical order.
func (n *Network) Nodes() []Node { return n.nodes }

// Names returns the names of all nodes in numerical order.
func (n *Network) Names() []string { return n.config.Nodes }

// Node returns the node with the given name.
func (n *Network) Node(name string) (Node, error) {
	for _, node := range n.nodes {
		if node.Name == name {
			return node, nil
		}
	}
	return Node{}, fmt.Errorf("lab %s has no node %q", n.config.Lab, name)
}

// Each calls f for every named node, several at a time, and joins the errors.
func (n *Network) Each(names []string, f func(node string) error) error {
	errs := make([]error, len(names))
	semaphore := make(chan struct{}, 16)
	var wg sync.WaitGroup
	for i, name := range names {
		semaphore <- struct{}{}
		wg.Go(func() {
			if err := f(name); err != nil {
				errs[i] = fmt.Errorf("node %s: %w", name, err)
			}
			<-semaphore
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Inside runs f on a thread in the node's namespace. Goroutines that f starts do not run in that namespace.
func (n *Network) Inside(name string, f func() error) error {
	return inside(Namespace(n.config.Lab, name), f)
}

// SetGate simultaneously opens or closes the links of the named nodes.
func (n *Network) SetGate(to Gate, names ...string) error {
	return n.Change(func(l *Link) { l.Gate = to }, names...)
}

// Split simultaneously moves the named nodes to one side of a partition, where they can only reach nodes on the same
// side. All nodes start on side 0.
func (n *Network) Split(side uint8, names ...string) error {
	return n.Change(func(l *Link) { l.Side = uint32(side) }, names...)
}

// Heal simultaneously removes all faults from the links of the named nodes.
func (n *Network) Heal(names ...string) error {
	return n.Change(func(l *Link) { *l = Link{} }, names...)
}

// Change modifies the links of the named nodes on all rails. It reads all links before it writes the first, so that the
// changes are nearly simultaneous.
func (n *Network) Change(change func(*Link), names ...string) error {
	var rails []int
	for rail := range n.config.rails() {
		rails = append(rails, rail)
	}
	return n.change(rails, change, names)
}

func (n *Network) change(rails []int, change func(*Link), names []string) error {
	var ports []int
	for _, name := range names {
		node, err := n.Node(name)
		if err != nil {
			return err
		}
		for _, rail := range rails {
			on := node.OnRail(rail)
			ports = append(ports, on.port())
		}
	}
	links := make([]Link, len(ports))
	for i, port := range ports {
		var err error
		if links[i], err = n.gates.read(port); err != nil {
			return err
		}
		change(&links[i])
	}
	for i, port := range ports {
		if err := n.gates.write(port, links[i]); err != nil {
			return err
		}
	}
	return nil
}

// ChangedAt returns when this process last changed a link, or 0 if it has changed none.
func (n *Network) ChangedAt() rules.Time { return rules.Time(n.gates.writtenAt.Load()) }

// Link returns the state of a node's link on the first rail.
func (n *Network) Link(name string) (Link, error) {
	node, err := n.Node(name)
	if err != nil {
		return Link{}, err
	}
	return n.gates.read(node.port())
}

// MaxRails is the largest number of interfaces per node.
const MaxRails = rules.RailsMax

// railIndexes is the offset between the interface indexes of consecutive rails.
const railIndexes = 2000

// rails returns the number of interfaces of each node.
func (c *Config) rails() int { return max(c.Rails, 1) }

// OnRail returns a copy of the node with the addresses of the given rail. Network.Nodes describes rail 0.
func (n Node) OnRail(rail int) Node {
	if rail == 0 {
		return n
	}
	n.rail, n.segment = rail, segment{total: 1}
	hi, lo, net77 := byte(n.Number>>8), byte(n.Number), 77+byte(rail)
	n.IPv4 = netip.AddrFrom4([4]byte{10, net77, hi, lo})
	if n.IPv6.IsValid() {
		n.IPv6 = netip.AddrFrom16([16]byte{0: 0xfd, 1: 0x77 + byte(rail), 14: hi, 15: lo})
	}
	n.MAC = net.HardwareAddr{0x02, 0x77 + byte(rail), 0, 0, hi, lo}
	return n
}

// Interface returns the name of the node's interface on its rail.
func (n *Node) Interface() string { return "eth" + strconv.Itoa(n.rail) }

func (n *Node) bridge() int { return n.segment.bridge() + n.rail*railIndexes }

// addRail creates the bridge of an additional rail. The caller must be in the bridges' namespace.
func (n *Network) addRail(rail int) error {
	return addBridge(fmt.Sprintf("%sr%d", bridgeName, rail), bridgeIndex+rail*railIndexes, net.HardwareAddr{0x02, 0x77 + byte(rail), 0xff, 0, 0, 0})
}

// ChangeRail is like Change, but affects only one rail.
func (n *Network) ChangeRail(rail int, change func(*Link), names ...string) error {
	if rail < 0 || rail >= n.config.rails() {
		return fmt.Errorf("lab %s has no rail %d; it has %d, numbered from 0", n.config.Lab, rail, n.config.rails())
	}
	return n.change([]int{rail}, change, names)
}

const (
	bpffs     = "/sys/fs/bpf"
	pinPrefix = "rollcall-lab-"
)

// pinRoot returns the directory that contains all pins of a lab.
func pinRoot(lab string) string { return filepath.Join(bpffs, pinPrefix+lab) }

// PinDir returns the directory in which a node's daemon pins its maps.
func PinDir(lab, node string) string { return filepath.Join(pinRoot(lab), node) }

// MountBPF mounts the BPF file system unless it is already mounted.
func MountBPF() error {
	var s unix.Statfs_t
	if err := unix.Statfs(bpffs, &s); err == nil && s.Type == unix.BPF_FS_MAGIC {
		return nil
	}
	if err := os.MkdirAll(bpffs, 0o755); err != nil {
		return fmt.Errorf("create %s: %w", bpffs, err)
	}
	if err := unix.Mount("bpf", bpffs, "bpf", 0, "mode=0700"); err != nil {
		return fmt.Errorf("mount the BPF file system on %s: %w (requires root and CONFIG_BPF_SYSCALL)", bpffs, err)
	}
	return nil
}
