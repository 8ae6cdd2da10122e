package infiniband

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"strconv"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"rollcall/tests/lab/cluster"
)

// parameters is the directory of softib's module parameters.
const parameters = "/sys/module/softib/parameters/"

// Device is the name of each node's IPoIB device, or of its bond.
const Device = "fabric0"

// InGuest reports whether this process runs in a guest that has the simulated fabric.
func InGuest() bool {
	_, err := os.Stat(parameters)
	return err == nil
}

func setParameter(name, value string) error {
	return os.WriteFile(parameters+name, []byte(value), 0)
}

// usedAdapters counts the adapters that were given to nodes. They are not reused.
var usedAdapters int

// plug moves the IPoIB device of an unused adapter into a node's namespace, and returns the adapter's number.
func plug(n *cluster.Node, mode string) (adapter int, err error) {
	adapter = usedAdapters
	usedAdapters++
	link, err := netlink.LinkByName(portName(adapter))
	if err != nil {
		return 0, fmt.Errorf("find the IPoIB device of adapter %d: %w", adapter, err)
	}
	if err := os.WriteFile("/sys/class/net/"+portName(adapter)+"/mode", []byte(mode+"\n"), 0); err != nil {
		return 0, fmt.Errorf("set IPoIB mode %q: %w", mode, err)
	}
	namespace, err := netns.GetFromName(n.Namespace)
	if err != nil {
		return 0, err
	}
	defer namespace.Close()
	return adapter, netlink.LinkSetNsFd(link, int(namespace))
}

func portName(adapter int) string { return "ib" + strconv.Itoa(adapter) }

// replaceEthernet removes the addresses of eth0 and creates Device with the given address. Device is the IPoIB device
// of the adapter, or a bond if there are several adapters. The calling thread must be in the node's namespace.
func replaceEthernet(adapters []int, address netip.Prefix) error {
	if out, err := exec.Command("ip", "address", "flush", "dev", "eth0").CombinedOutput(); err != nil {
		return fmt.Errorf("remove the addresses of eth0: %w: %s", err, out)
	}
	if err := createDevice(adapters); err != nil {
		return fmt.Errorf("create %s: %w", Device, err)
	}
	link, err := netlink.LinkByName(Device)
	if err != nil {
		return err
	}
	own, err := netlink.ParseAddr(address.String())
	if err != nil {
		return err
	}
	own.Flags = unix.IFA_F_NODAD
	if err := errors.Join(netlink.LinkSetUp(link), netlink.AddrAdd(link, own)); err != nil {
		return err
	}
	for end := time.Now().Add(time.Minute); link.Attrs().RawFlags&unix.IFF_LOWER_UP == 0; time.Sleep(50 * time.Millisecond) {
		if link, err = netlink.LinkByName(Device); err != nil || time.Now().After(end) {
			return errors.Join(fmt.Errorf("%s has no carrier", Device), err)
		}
	}
	return nil
}

func createDevice(adapters []int) error {
	if len(adapters) == 1 {
		port, err := netlink.LinkByName(portName(adapters[0]))
		if err != nil {
			return err
		}
		return netlink.LinkSetName(port, Device)
	}
	bond := netlink.NewLinkBond(netlink.LinkAttrs{Name: Device, TxQLen: -1})
	bond.Mode, bond.Miimon = netlink.BOND_MODE_ACTIVE_BACKUP, 100 // IPoIB supports no other mode.
	// The first announcement of a new port may precede its multicast join.
	bond.NumPeerNotif = 5
	err := netlink.LinkAdd(bond)
	for _, adapter := range adapters {
		port, missing := netlink.LinkByName(portName(adapter))
		if missing != nil {
			return missing
		}
		err = errors.Join(err, netlink.LinkSetMaster(port, bond))
	}
	return err
}

// FailOver simulates a subnet manager failover. All paths become invalid, and the subnet administrator answers no query
// until the returned function is called.
func FailOver() (finish func() error, err error) {
	return func() error { return setParameter("sa_silent", "0") },
		errors.Join(setParameter("sa_silent", "1"), invalidatePaths())
}

// invalidatePaths makes all ports register again, which invalidates their paths.
func invalidatePaths() error { return setParameter("reregister", "1") }
