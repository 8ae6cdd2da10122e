package plane

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
)

// Binding is the device that a rail uses and, for UDP, the address on that device. Both may change while the rail is in
// use.
type Binding struct {
	Link    Link
	Address netip.Addr // invalid if the rail needs no address
	// home is the host's own address, to which the rail returns after using a substitute. It is invalid if the rail has
	// never had one.
	home       netip.Addr
	known      netip.Addr   // known is the address that peers knew at the daemon's start, if any.
	configured bool         // configured is true if the options specify the address, so that no substitute is allowed.
	lostAt     rules.Time   // lostAt is when the device or its address disappeared, or 0 if both exist.
	subnet     netip.Prefix // subnet selects the device and its address. It is invalid if the rail names a device.
	rank       addressRank  // rank rates the rail's first address. It is rankKnown if the options select that address.

	// awaited is set while the rail is absent. It tries to create the rail's first binding. It is a pointer, so that
	// bindings can be compared.
	awaited *func() (Binding, error)
	absence error // absence says why the rail was absent when BindRails ran.
}

// IsAbsent reports whether the rail has had no device or no address since the data plane was opened. Such a binding
// holds only the name of the interface.
func (b *Binding) IsAbsent() bool { return b.awaited != nil }

// Absence returns the MissingError that explains why BindRails found the rail absent, or nil if it is not absent.
func (b *Binding) Absence() error { return b.absence }

// BindRails creates the initial binding of each rail. A rail whose device or address may still appear is absent. If all
// rails are, the error is the first one's MissingError.
func BindRails(opt *Options) ([]Binding, error) {
	bindings, errs := make([]Binding, len(opt.Rails)), make([]error, len(opt.Rails))
	for i := range opt.Rails {
		if bindings[i], errs[i] = opt.Rails[i].Bind(opt.UsesUDP()); errs[i] != nil && !isMissing(errs[i]) {
			return nil, errs[i]
		}
	}
	if len(errs) > 0 && !slices.Contains(errs, nil) {
		return nil, errs[0]
	}
	usesIPv4 := opt.UsesUDP() && slices.ContainsFunc(bindings, func(b Binding) bool { return b.Address.Is4() })
	for i, r := range opt.Rails {
		if errs[i] == nil && usesIPv4 {
			errs[i] = bindings[i].awaitIPv4(rankHost)
		}
		if errs[i] == nil {
			continue
		}
		bind := func() (Binding, error) {
			b, err := r.Bind(opt.UsesUDP())
			if err == nil && usesIPv4 {
				err = b.awaitIPv4(rankKnown)
			}
			return b, err
		}
		bindings[i] = Binding{Link: Link{Name: r.Interface}, absence: errs[i], awaited: &bind}
	}
	return bindings, nil
}

func isMissing(err error) bool { return errors.As(err, new(*MissingError)) }

// awaitIPv4 returns a MissingError if the binding has an IPv6 address of a rank below least. It applies if another rail
// uses IPv4. A rail keeps its IP version, and an IPv6 address from a router often arrives before the IPv4 address from
// DHCP that the peers expect.
func (b *Binding) awaitIPv4(least addressRank) error {
	if !b.Address.Is6() || b.rank >= least {
		return nil
	}
	return &MissingError{fmt.Sprintf("interface %s has no IPv4 address, although another rail uses IPv4", b.Link.Name),
		"add one; if this network has only IPv6, list its subnet in interfaces"}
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
		for other := range rails { // A subnet may lead to the device of another rail.
			if next.Link.Index != current.Link.Index && next.Link.Index == bindingOf(other).Link.Index {
				next, problem = *current, sharedInterfaceError(rails[other].Interface, rails[rail].Interface, &next.Link)
			}
		}
		if next.equivalent(current) {
			*current = next
		} else if err := rebind(rail, next); err != nil {
			problem = err
		}
		// A host may lack a rail permanently. That causes no warning, and only a notification causes the next check.
		if next.IsAbsent() && isMissing(problem) {
			problem = nil
		} else if problem != nil {
			again = now.Add(LookAgain)
		}
		warn(fmt.Sprintf("rail %d", rail), problem)
		WarnOfStacking(rail, &bindingOf(rail).Link, warn)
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
	link, err := r.FindLink()
	if err != nil {
		return Binding{}, err
	}
	b := Binding{Link: link, known: r.Known, configured: r.Address.IsValid(), subnet: r.Subnet()}
	b.Address, err = b.localAddress(r.Address, r.Known)
	if isMissing(err) && !needsAddress && !b.configured {
		err = nil // RPCs can use another address.
	}
	if err == nil && needsAddress {
		err = link.checkAddressIsUsable(b.Address)
	}
	if b.Address.IsValid() {
		if _, rank, failed := b.findAddress(familyOf(b.Address), b.Address, netip.Addr{}); failed == nil {
			b.rank = rank
			b.setHomeOnce(rank)
		}
	}
	if b.configured || b.subnet.IsValid() || b.Address == r.Known {
		b.rank = rankKnown
	}
	return b, err
}

// refresh returns the binding that matches the host's current state. The error describes a problem with the device, and
// its remedy. In that case the binding changes as little as possible, because the lost device or address may return.
func (b Binding) refresh(name string, now rules.Time) (Binding, error) {
	if b.IsAbsent() {
		next, err := (*b.awaited)()
		if err != nil {
			return b, err
		}
		return next, nil
	}
	b.adoptKnownAddress(name)
	link, err := b.currentLink(name, now)
	if isMissing(err) {
		l, lookupErr := netlink.LinkByIndex(b.Link.Index)
		if lookupErr != nil {
			b.noteLoss(now)
			return b, err
		}
		b.Link = LinkOf(l)
		if err := b.refreshAddress(now); err != nil {
			return b, err
		}
		return b, fmt.Errorf(
			"interface %s was renamed to %s: the daemon still uses it, but will not find it after a restart; set interface to %s, or restore the old name: `ip link property add dev %[2]s altname %[1]s`",
			name, b.Link.Name, b.Link.Name)
	}
	if err != nil {
		return b, err
	}
	b.Link = link
	if err := b.refreshAddress(now); err != nil {
		return b, err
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
	if !b.Address.IsValid() {
		b.lostAt = 0
		return nil
	}
	if b.configured {
		_, err := b.localAddress(b.Address, netip.Addr{})
		if err == nil {
			b.lostAt = 0
		} else if isMissing(err) {
			b.noteLoss(now)
		}
		return err
	}
	family := familyOf(b.Address) // Peers use the same IP version.
	current, currentRank, err := b.findAddress(family, b.Address, netip.Addr{})
	if err != nil {
		return err
	}
	if !current.IsValid() {
		b.noteLoss(now)
	}
	best, bestRank, err := b.findAddress(family, netip.Addr{}, b.home)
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
	case now.Since(b.lostAt) < addressGrace:
		return fmt.Errorf("interface %s has lost its address %s: this node will switch to %s unless the address returns",
			b.Link.Name, b.Address, best)
	}
	b.Address, b.lostAt = best, 0
	b.setHomeOnce(bestRank)
	return nil
}

// noteLoss records that the device or its address is missing, unless that is known already.
func (b *Binding) noteLoss(now rules.Time) {
	if b.lostAt == 0 {
		b.lostAt = now
	}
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
