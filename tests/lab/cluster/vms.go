package cluster

import (
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"syscall"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/cmd/testbridge"
	"rollcall/view/hostlist"
)

const vmBridge = "machines"

// Images returns the world-readable directory of boot images for the cluster's VMs.
func (c *Cluster) Images() string { return imagesDir(c.options.Lab) }

func imagesDir(lab string) string { return filepath.Join(labDir(lab), "images") }

// VMDir returns the directory in which rollcall-vmd keeps the files of the node's VMs.
func (n *Node) VMDir() string { return filepath.Join(n.Dir, "vmd") }

func (n *Node) vmdFile() string { return filepath.Join(n.Dir, "vmd.pid") }

// VMDLog returns the path of the file that receives the output of the node's rollcall-vmd.
func (n *Node) VMDLog() string { return filepath.Join(n.Dir, "vmd.log") }

// vmRail returns the number of the rail that carries VM traffic. It follows the rails that the daemons use.
func (o *Options) vmRail() int { return max(o.Rails, 1) }

// virtualSection returns the [virtual] section of the node's configuration.
func (n *Node) virtualSection(o *Options) string {
	disks := ""
	if o.Disks {
		disks = fmt.Sprintf("disks     = %q\n", filepath.Join(labDir(n.Lab), "disks"))
	}
	return fmt.Sprintf(`
[virtual]
hosts     = %q
bridge    = %q
addresses = "10.79.0.0/24"
cpus      = 8
memory    = "2G"
images    = %q
dir       = %q
%s`, hostlist.Fold(o.VMHosts), vmBridge, imagesDir(n.Lab), n.VMDir(), disks)
}

// StartVMD starts rollcall-vmd on the named nodes.
func (c *Cluster) StartVMD(names ...string) error {
	return c.each(names, func(n *Node) error {
		if err := c.network.Inside(n.Name, func() error { return addVMBridge(n, c.options.vmRail()) }); err != nil {
			return err
		}
		d, err := c.launch(n, filepath.Join(filepath.Dir(n.binary), "rollcall-vmd"), n.VMDLog())
		if err != nil {
			return err
		}
		go testbridge.Reap(d)
		p, err := identify(d.Process.Pid)
		if err != nil {
			return fmt.Errorf("rollcall-vmd exited immediately; see %s", n.VMDLog())
		}
		return writeJSON(n.vmdFile(), p)
	})
}

// StopVMD stops rollcall-vmd on the named nodes. Their VMs keep running.
func (c *Cluster) StopVMD(names ...string) error {
	return c.each(names, func(n *Node) error {
		p, err := readPIDFile(n.vmdFile())
		if err != nil {
			return err
		}
		h, err := p.open()
		if err != nil {
			return fmt.Errorf("rollcall-vmd: %w", err)
		}
		defer h.close()
		if err := h.signal(syscall.SIGTERM); err != nil {
			return err
		}
		return h.wait(exitTimeout)
	})
}

// addVMBridge creates the bridge that connects the node's VMs to those of other nodes, unless it exists. The caller
// must be in the node's namespace.
func addVMBridge(n *Node, rail int) error {
	on := n.OnRail(rail)
	port, err := netlink.LinkByName(on.Interface())
	if err != nil {
		return fmt.Errorf("find %s: %w", on.Interface(), err)
	}
	snooping := false // Multicast snooping would stop forwarding to VMs that are silent.
	bridge := &netlink.Bridge{Name: vmBridge, MulticastSnooping: &snooping}
	if err := netlink.LinkAdd(bridge); errors.Is(err, unix.EEXIST) {
		return nil
	} else if err != nil {
		return fmt.Errorf("add VM bridge: %w", err)
	}
	at := &netlink.Addr{IPNet: &net.IPNet{IP: net.IPv4(10, 79, 0, byte(255-n.Number)), Mask: net.CIDRMask(24, 32)}}
	if err := errors.Join(netlink.LinkSetMaster(port, bridge), netlink.AddrAdd(bridge, at), netlink.LinkSetUp(bridge)); err != nil {
		return fmt.Errorf("configure VM bridge: %w", err)
	}
	return nil
}
