package plane_test

import (
	"testing"

	"github.com/vishvananda/netlink"

	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

// TestEtherSendsFirstFrameAfterLinkWasDown checks that the error that a packet socket remembers costs no frame.
func TestEtherSendsFirstFrameAfterLinkWasDown(t *testing.T) {
	planetest.NewWire(t).Enter(t, 0)
	link, err := plane.FindLink(planetest.Interface)
	must.Do(t, err)
	ether, err := plane.OpenEther(link, &plane.Options{EtherType: plane.DefaultEtherType}, 0)
	must.Do(t, err)
	defer ether.Close()
	planetest.Change(t, planetest.Interface, netlink.LinkSetDown)
	planetest.Change(t, planetest.Interface, netlink.LinkSetUp)
	must.Do(t, ether.SendTo([6]byte{2, 0, 0, 0, 0, 9}, make([]byte, wire.FrameLen)))
}
