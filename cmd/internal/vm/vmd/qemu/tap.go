package qemu

import (
	"errors"
	"fmt"
	"net"
	"os"

	"github.com/vishvananda/netlink"
)

// tapMAC is the highest unicast MAC address. A bridge adopts the lowest address among its ports. With a lower tap
// address, the host's address could change whenever a VM starts or stops, and peers that had cached it would lose
// contact.
var tapMAC = net.HardwareAddr{0xfe, 0xff, 0xff, 0xff, 0xff, 0xff}

// ErrNetwork matches the errors of Tap.
var ErrNetwork = errors.New("the host's network is not ready for VMs")

type networkError struct{ error }

func (e networkError) Unwrap() []error { return []error{e.error, ErrNetwork} }

// Tap creates a tap device for a VM and attaches it to a bridge. The device exists as long as a process has the
// returned file open. It gets the bridge's MTU, because a bridge adopts the lowest MTU among its ports.
func Tap(name, bridge string) (*os.File, error) {
	tap := &netlink.Tuntap{
		Name: name,
		Mode: netlink.TUNTAP_MODE_TAP,
		// No vnet header is requested, because the guest's driver refuses XDP programs if offloads are enabled.
		Flags:      netlink.TUNTAP_NO_PI,
		NonPersist: true,
		Queues:     1,
	}
	to, err := netlink.LinkByName(bridge)
	if err != nil {
		return nil, networkError{fmt.Errorf("find bridge %s: %w", bridge, err)}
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
	return nil, networkError{fmt.Errorf("create tap device %s on bridge %s: %w", name, bridge, err)}
}

// Unplug detaches a tap device from its bridge.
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

// Plug attaches a tap device to a bridge.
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
		return fmt.Errorf("attach %s to bridge %s: %w", name, bridge, err)
	}
	return nil
}

// Connect brings a tap device up and attaches it to a bridge, if that is necessary, and reports whether it was. It
// returns an error if the device still has no network.
func Connect(name, bridge string) (repaired bool, _ error) {
	tap, err := netlink.LinkByName(name)
	if err != nil {
		return false, fmt.Errorf("find its tap device %s: %w: stop and start the VM", name, err)
	}
	to, err := netlink.LinkByName(bridge)
	if err != nil {
		return false, fmt.Errorf("find bridge %s: %w: create it", bridge, err)
	}
	if repaired = tap.Attrs().MasterIndex != to.Attrs().Index || tap.Attrs().Flags&net.FlagUp == 0; repaired {
		if err := errors.Join(netlink.LinkSetMaster(tap, to), netlink.LinkSetUp(tap)); err != nil {
			return false, fmt.Errorf("attach %s to bridge %s: %w", name, bridge, err)
		}
	}
	if to.Attrs().Flags&net.FlagUp == 0 {
		return repaired, fmt.Errorf("bridge %s is down: run ip link set %[1]s up", bridge)
	}
	return repaired, nil
}
