package plane

import (
	"context"
	"errors"
	"fmt"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Link holds the properties of a network interface that a data plane needs.
type Link struct {
	Name    string
	Index   int
	Kind    string // the type in `ip -details link`, such as veth or bond, or "device" for hardware
	Header  string // the link-layer header type, such as ether or infiniband
	MAC     [6]byte
	MTU     int
	Up      bool // administratively up
	Carrier bool // up, and with a carrier
}

// FindLink looks up an interface by name. The error is a MissingError if the interface does not exist.
func FindLink(name string) (Link, error) {
	l, err := netlink.LinkByName(name)
	if _, ok := errors.AsType[netlink.LinkNotFoundError](err); ok {
		return Link{}, &MissingError{"interface " + name + " does not exist", "choose an interface that `ip link` lists"}
	}
	if err != nil {
		return Link{}, fmt.Errorf("read interface %s: %w", name, err)
	}
	return LinkOf(l), nil
}

// LinkOf converts a netlink.Link to a Link.
func LinkOf(l netlink.Link) Link {
	a := l.Attrs()
	out := Link{
		Name: a.Name, Index: a.Index, Kind: l.Type(), Header: a.EncapType, MTU: a.MTU, Up: a.RawFlags&unix.IFF_UP != 0,
		Carrier: a.RawFlags&unix.IFF_UP != 0 && a.RawFlags&unix.IFF_LOWER_UP != 0,
	}
	if len(a.HardwareAddr) == len(out.MAC) { // InfiniBand addresses are longer.
		copy(out.MAC[:], a.HardwareAddr)
	}
	return out
}

// MissingError reports that an interface or its address does not exist. It may appear later, and WatchLinks signals
// when to check again.
type MissingError struct {
	What   string // for example "interface ib0 does not exist"
	Remedy string
}

func (e *MissingError) Error() string { return e.What + ": " + e.Remedy }

// WatchLinks returns a channel that receives a value after this host's interfaces or addresses change, until ctx ends.
// The channel is closed when the netlink subscription ends.
func WatchLinks(ctx context.Context) (<-chan struct{}, error) {
	links, addresses := make(chan netlink.LinkUpdate), make(chan netlink.AddrUpdate)
	if err := netlink.LinkSubscribe(links, ctx.Done()); err != nil {
		return nil, fmt.Errorf("watch interfaces: %w", err)
	}
	if err := netlink.AddrSubscribe(addresses, ctx.Done()); err != nil {
		return nil, fmt.Errorf("watch addresses: %w", err)
	}
	changed := make(chan struct{}, 1)
	go func() {
		defer close(changed)
		for open := true; open; {
			select {
			case _, open = <-links:
			case _, open = <-addresses:
			}
			select {
			case changed <- struct{}{}:
			default: // A notification is already pending.
			}
		}
	}()
	return changed, nil
}
