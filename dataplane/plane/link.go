package plane

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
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
	if errors.As(err, &netlink.LinkNotFoundError{}) {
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

// Binding is the device that a rail uses and, for UDP, the address on that device. Both may change while the rail is in
// use.
type Binding struct {
	Link    Link
	Address netip.Addr // invalid if the rail needs no address
	// home is the host's own address, to which the rail returns after using a substitute. It is invalid if the rail has
	// never had one.
	home       netip.Addr
	configured bool       // configured is true if the options specify the address, so that no substitute is allowed.
	lostAt     rules.Time // lostAt is when the device lost the address, or 0 if the device has it.

	// awaited is set while the rail is absent. It tries to create the rail's first binding.
	awaited func() (Binding, error)
}

// IsAbsent reports whether the rail has had no device or no address since the data plane was opened. Such a binding
// holds only the name of the interface.
func (b *Binding) IsAbsent() bool { return b.awaited != nil }

// BindRails creates the initial binding of each rail. A rail whose device or address may still appear is absent. If all
// rails are, the error is the first one's MissingError.
func BindRails(opt *Options) ([]Binding, error) {
	bindings := make([]Binding, len(opt.Rails))
	var absences []error
	for i, r := range opt.Rails {
		bind := func() (Binding, error) { return r.Bind(opt.UsesUDP()) }
		b, err := bind()
		if missing := (*MissingError)(nil); errors.As(err, &missing) {
			b, absences = Binding{Link: Link{Name: r.Interface}, awaited: bind}, append(absences, err)
		} else if err != nil {
			return nil, err
		}
		bindings[i] = b
	}
	if len(absences) > 0 && len(absences) == len(bindings) {
		return nil, absences[0]
	}
	return bindings, nil
}

// LookAgain is how often a rail with a problem is checked, in addition to checks after netlink notifications.
const LookAgain = time.Second

// Follow refreshes the bindings of all rails. It calls rebind for each rail whose device or address has changed, and
// warn for every rail with its current problem or nil. It returns the time of the next check, or 0 if no check is
// needed before the next netlink notification.
func Follow(
	rails []Rail, bindingOf func(rail int) *Binding,
	rebind func(rail int, next Binding) error, warn func(cause string, err error),
) (again rules.Time) {
	now := Now()
	for rail := range rails {
		current := bindingOf(rail)
		next, problem := current.refresh(rails[rail].Interface, now)
		if next.equivalent(current) {
			*current = next
		} else if err := rebind(rail, next); err != nil {
			problem = err
		}
		// A host may lack a rail permanently. That causes no warning, and only a notification causes the next check.
		if next.IsAbsent() && errors.As(problem, new(*MissingError)) {
			problem = nil
		} else if problem != nil {
			again = now.Add(LookAgain)
		}
		warn(fmt.Sprintf("rail %d", rail), problem)
	}
	return again
}

// BindingChanges are the netlink groups whose notifications can affect a binding.
const BindingChanges = unix.RTMGRP_LINK | unix.RTMGRP_IPV4_IFADDR | unix.RTMGRP_IPV6_IFADDR

// addressGrace is how long an address may be missing before the rail switches to another address of the device. Network
// managers briefly remove addresses when they renew a lease or reload their configuration.
const addressGrace = time.Second

// Bind creates a rail's initial binding. The error is a MissingError if the device or the address may still appear.
func (r *Rail) Bind(needsAddress bool) (Binding, error) {
	link, err := FindLink(r.Interface)
	if err != nil {
		return Binding{}, err
	}
	b := Binding{Link: link, configured: r.Address.IsValid()}
	b.Address, err = localAddress(link, r.Address, r.Known)
	if missing := (*MissingError)(nil); errors.As(err, &missing) && !needsAddress && !b.configured {
		err = nil // RPCs can use another address.
	}
	if b.Address.IsValid() {
		if _, rank, failed := findAddress(link, familyOf(b.Address), b.Address, netip.Addr{}); failed == nil {
			b.setHomeOnce(rank)
		}
	}
	return b, err
}

// refresh returns the binding that matches the host's current state. The error describes a problem with the device, and
// its remedy. In that case the binding changes as little as possible, because the lost device or address may return.
func (b Binding) refresh(name string, now rules.Time) (Binding, error) {
	if b.IsAbsent() {
		next, err := b.awaited()
		if err != nil {
			return b, err
		}
		return next, nil
	}
	link, err := FindLink(name)
	if missing := (*MissingError)(nil); errors.As(err, &missing) {
		l, lookupErr := netlink.LinkByIndex(b.Link.Index)
		if lookupErr != nil {
			return b, missing
		}
		b.Link = LinkOf(l)
		return b, fmt.Errorf(
			"interface %s was renamed to %s: the daemon still uses it, but will not find it after a restart; set interface to %s, or restore the old name: `ip link property add dev %[2]s altname %[1]s`",
			name, b.Link.Name, b.Link.Name)
	}
	if err != nil {
		return b, err
	}
	b.Link = link
	if b.Address.IsValid() {
		if err := b.refreshAddress(now); err != nil {
			return b, err
		}
	}
	switch {
	case !link.Up:
		return b, fmt.Errorf("interface %s is down: `ip link set dev %[1]s up`", link.Name)
	case !link.Carrier:
		return b, fmt.Errorf("interface %s has no carrier: check its cable and the port at the other end", link.Name)
	}
	return b, nil
}

// refreshAddress switches to another address of the device after the current one has been missing for addressGrace, and
// switches back when the home address returns. It does not switch from a home address to a service address, because the
// node would leave the cluster when the service moves.
func (b *Binding) refreshAddress(now rules.Time) error {
	if b.configured {
		_, err := localAddress(b.Link, b.Address, netip.Addr{})
		return err
	}
	family := familyOf(b.Address) // Peers use the same IP version.
	current, currentRank, err := findAddress(b.Link, family, b.Address, netip.Addr{})
	if err != nil {
		return err
	}
	best, bestRank, err := findAddress(b.Link, family, netip.Addr{}, b.home)
	switch {
	case err != nil:
		return err
	case current.IsValid() && (best == current || best != b.home && currentRank > rankService):
		b.lostAt = 0
		return nil
	case current.IsValid() || best == b.home && best.IsValid(): // A better address is available.
	case !best.IsValid():
		return fmt.Errorf(
			"interface %s has lost its address %s, and has no other: check the service that manages it (DHCP, NetworkManager, systemd-networkd)",
			b.Link.Name, b.Address)
	case bestRank == rankService && b.home.IsValid():
		return fmt.Errorf("interface %s has lost its address %s: check the service that manages it (DHCP, NetworkManager, systemd-networkd). "+
			"%s seems to belong to a service, so this node does not use it: if it is the node's own address, restart rollcalld",
			b.Link.Name, b.Address, best)
	case b.lostAt == 0:
		b.lostAt = now
		fallthrough
	case now.Since(b.lostAt) < addressGrace:
		return fmt.Errorf("interface %s has lost its address %s: this node will switch to %s unless the address returns",
			b.Link.Name, b.Address, best)
	}
	b.Address, b.lostAt = best, 0
	b.setHomeOnce(bestRank)
	return nil
}

// setHomeOnce makes the current address the home address, if there is none yet and it is not a service address.
func (b *Binding) setHomeOnce(rank addressRank) {
	if !b.home.IsValid() && rank > rankService {
		b.home = b.Address
	}
}

// equivalent reports whether everything that depends on one binding remains valid for the other.
func (b *Binding) equivalent(other *Binding) bool { return b.sameDevice(other) && b.sameAddress(other) }

// sameDevice reports whether the device's index, name and hardware address are unchanged, so that its sockets remain
// valid.
func (b *Binding) sameDevice(other *Binding) bool {
	return b.Link.Index == other.Link.Index && b.Link.Name == other.Link.Name && b.Link.MAC == other.Link.MAC
}

// sameAddress reports whether a socket that is bound to the address remains valid. A link-local address is tied to its
// device.
func (b *Binding) sameAddress(other *Binding) bool {
	return b.Address == other.Address && (b.Link.Index == other.Link.Index || !b.Address.IsLinkLocalUnicast())
}
