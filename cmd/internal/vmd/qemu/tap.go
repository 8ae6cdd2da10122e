package qemu

import (
	"errors"
	"fmt"
	"net"
	"os"

	"github.com/vishvananda/netlink"
)

// tapMAC is the highest address that a device may have. A bridge takes the lowest one of its ports: one of a machine's
// would be another with each machine, and whoever knows the host by the old one would lose it.
var tapMAC = net.HardwareAddr{0xfe, 0xff, 0xff, 0xff, 0xff, 0xff}

// Tap makes a device at a bridge, for the network card of a machine. It is there as long as somebody has the file open.
// The bridge stays as it is: it also takes the lowest MTU of its ports.
func Tap(name, bridge string) (*os.File, error) {
	tap := &netlink.Tuntap{
		LinkAttrs:  netlink.LinkAttrs{Name: name},
		Mode:       netlink.TUNTAP_MODE_TAP,
		Flags:      netlink.TUNTAP_NO_PI, // and no header for offloads: guests' drivers refuse XDP beside those
		NonPersist: true,
		Queues:     1,
	}
	to, err := netlink.LinkByName(bridge)
	if err != nil {
		return nil, fmt.Errorf("find bridge %s: %w", bridge, err)
	}
	if err = netlink.LinkAdd(tap); err == nil {
		err = errors.Join(netlink.LinkSetHardwareAddr(tap, tapMAC), netlink.LinkSetMTU(tap, to.Attrs().MTU))
	}
	if err == nil {
		err = errors.Join(netlink.LinkSetMaster(tap, to), netlink.LinkSetUp(tap))
	}
	if err == nil {
		return tap.Fds[0], nil
	}
	for _, f := range tap.Fds {
		f.Close()
	}
	return nil, fmt.Errorf("make tap device %s at bridge %s: %w", name, bridge, err)
}

// Unplug takes a machine's device from its bridge, until Plug.
func Unplug(name string) error {
	tap, err := netlink.LinkByName(name)
	if err == nil {
		err = netlink.LinkSetNoMaster(tap)
	}
	if err != nil {
		return fmt.Errorf("unplug %s: %w", name, err)
	}
	return nil
}

// Plug has a machine's device at a bridge.
func Plug(name, bridge string) error {
	tap, err := netlink.LinkByName(name)
	var to netlink.Link
	if err == nil {
		to, err = netlink.LinkByName(bridge)
	}
	if err == nil {
		err = netlink.LinkSetMaster(tap, to)
	}
	if err != nil {
		return fmt.Errorf("plug %s in at bridge %s: %w", name, bridge, err)
	}
	return nil
}
