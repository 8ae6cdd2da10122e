package infiniband

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strconv"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
)

// Interval and Rounds are the heartbeat settings of all clusters.
const (
	Interval = 200 * time.Millisecond
	Rounds   = 5
)

// Options describe a cluster of four nodes whose first rail is IPoIB.
type Options struct {
	Mode     string // Mode is "datagram" or "connected".
	IPv6     bool
	Bond     bool   // Each node has a bond of two IPoIB devices.
	Ethernet bool   // Each node has a second rail, which is Ethernet.
	Daemon   string // Daemon is the path of rollcalld. If it is empty, the one in the PATH is used.
}

// Cluster is a lab cluster on the simulated fabric.
type Cluster struct {
	*cluster.Cluster
	adapters map[string][]int // adapters is keyed by node name.
}

// Build creates the nodes of a cluster, but does not start their daemons.
func Build(o Options) (*Cluster, error) {
	if !InGuest() {
		return nil, errors.New("build a cluster on InfiniBand: the module softib is not loaded")
	}
	// The module ipip would add a device to every namespace, at an index that the lab needs.
	if err := os.WriteFile("/proc/sys/net/core/fb_tunnels_only_for_init_net", []byte("1"), 0); err != nil {
		return nil, err
	}
	lab := cluster.Options{
		Lab: fmt.Sprint("ib", usedAdapters), Nodes: 4, Interval: Interval, Rounds: Rounds, Attach: "auto", IPv6: o.IPv6,
		NoQuarantine: true, Daemon: o.Daemon,
		Extra: "priority = 50", // This leaves room for AboveDaemons.
	}
	if o.Ethernet {
		lab.Rails = 2
	}
	built, err := cluster.Build(lab)
	if err != nil {
		return nil, err
	}
	c := &Cluster{Cluster: built, adapters: map[string][]int{}}
	for _, n := range c.Nodes() {
		if err := c.connect(n, o); err != nil {
			return nil, errors.Join(fmt.Errorf("connect %s to the fabric: %w", n.Name, err), c.Down())
		}
	}
	return c, nil
}

// connect moves a node's first rail from Ethernet to IPoIB.
func (c *Cluster) connect(n *cluster.Node, o Options) error {
	ports, address := 1, netip.PrefixFrom(n.IPv4, 16)
	if o.Bond {
		ports = 2
	}
	if o.IPv6 {
		address = netip.PrefixFrom(n.IPv6, 64)
	}
	for range ports {
		adapter, err := plug(n, o.Mode)
		if err != nil {
			return err
		}
		c.adapters[n.Name] = append(c.adapters[n.Name], adapter)
	}
	if err := c.Network().Inside(n.Name, func() error { return replaceEthernet(c.adapters[n.Name], address) }); err != nil {
		return err
	}
	config, err := os.ReadFile(n.Config())
	if err != nil {
		return err
	}
	return os.WriteFile(n.Config(), bytes.Replace(config, []byte(`"eth0"`), []byte(strconv.Quote(Device)), 1), 0)
}

// Isolate cuts the named nodes off from the fabric, and reconnects all others.
func (c *Cluster) Isolate(names ...string) error {
	mask := 0
	for _, name := range names {
		for _, adapter := range c.adapters[name] {
			mask |= 1 << adapter
		}
	}
	return setParameter("cut", strconv.Itoa(mask))
}

// CrashUnderLoad isolates a node and kills its daemon, and returns the time of that crash. For the given duration after
// the crash, a real-time loop takes all CPU time that the other daemons do not use.
func (c *Cluster) CrashUnderLoad(name string, duration time.Duration) (at rules.Time, err error) {
	loopErr := Monopolize(BelowDaemons, func() {
		at = plane.Now()
		err = errors.Join(c.Isolate(name), c.Signal(syscall.SIGKILL, name))
		for plane.Now().Since(at) < duration {
		}
	})
	return at, errors.Join(loopErr, err)
}

// Without returns the names of all nodes except one.
func (c *Cluster) Without(name string) []string { return cluster.Without(c.Names(), name) }

// FailActivePort takes down the first port of a node's bond, which is the active one at first.
func (c *Cluster) FailActivePort(name string) error {
	return c.Network().Inside(name, func() error {
		port, err := netlink.LinkByName(portName(c.adapters[name][0]))
		if err != nil {
			return err
		}
		return netlink.LinkSetDown(port)
	})
}
