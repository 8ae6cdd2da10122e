package netlab

import (
	"errors"
	"fmt"

	"github.com/vishvananda/netlink"
)

// Dropped returns the number of frames that the veth driver has dropped on the way out of the node named from, plus
// those on the way into the node named to. It covers the first rail. It excludes the router's links, and frames that
// gates or a node's programs dropped.
//
// A veth with an XDP program queues at most 256 frames (VETH_RING_SIZE in Linux). If the CPU that serves the queue
// stalls, a sender on another CPU can fill it within two milliseconds. The sending end counts the frames that are lost.
func (n *Network) Dropped(from, to string) (frames uint64, err error) {
	target, err := n.Node(to)
	if err != nil {
		return 0, err
	}
	add := func(device string) error {
		link, err := netlink.LinkByName(device)
		if err != nil {
			return fmt.Errorf("read the counters of %s between %s and %s: %w", device, from, to, err)
		}
		frames += link.Attrs().Statistics.TxDropped
		return nil
	}
	err = errors.Join(
		n.Inside(from, func() error { return add(Interface) }),
		inside(switchNamespace(n.config.Lab), func() error { return add(target.portName()) }),
	)
	return frames, err
}
