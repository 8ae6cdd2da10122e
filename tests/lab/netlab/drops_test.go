package netlab

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/tests/must"
)

// TestDroppedCountsBothLinks makes each link drop a frame that is too long for its receiving end. The driver uses the
// same counter for a full queue, which a test cannot cause reliably.
func TestDroppedCountsBothLinks(t *testing.T) {
	n := build(t, 2, false)
	from, to := open(t, n, "n01"), open(t, n, "n02")
	var number uint32
	dropped := func() uint64 {
		from.passed(t, to, &number) // The links keep the order, so all earlier frames have been processed.
		frames, err := n.Dropped("n01", "n02")
		must.Do(t, err)
		return frames
	}
	long := slices.Concat([]byte(to.node.MAC), from.node.MAC, binary.BigEndian.AppendUint16(nil, testEtherType), make([]byte, 1000))
	for _, end := range []struct{ namespace, device string }{
		{to.node.Namespace, Interface},
		{switchNamespace(n.config.Lab), from.node.portName()},
	} {
		must.Do(t, inside(end.namespace, func() error {
			return netlink.LinkSetMTU(&netlink.Veth{Name: end.device}, 600)
		}))
		before := dropped()
		if err := unix.Send(from.fd, long, 0); err != unix.ENOBUFS { // The first link reports its drop to the sender.
			must.Do(t, err)
		}
		if got := dropped() - before; got != 1 {
			t.Errorf("%s refused one frame, but %d were counted", end.device, got)
		}
	}
}
