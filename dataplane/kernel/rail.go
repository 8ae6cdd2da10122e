package kernel

import (
	"errors"
	"fmt"
	"slices"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// railState is the kernel data plane's state for one rail.
type railState struct {
	plane.Binding
	number int
	host   host
	peers  *peers

	handle   attachHandle // the entry program's link or filter
	outdated bool         // true if the entry program may have an old port or EtherType
	refused  []string     // the better attach modes that failed, with the reasons
	reattach reattachState
	kept     attachMode // the mode that stays in use because the change to the configured one did not happen, or modeNone
	// firstName is the name of the rail's interface when the data plane was opened. Options.Claimed covers no other
	// interface to which a subnet may lead later.
	firstName string
}

// findRails binds each configured rail to its device and address.
func (k *Plane) findRails() error {
	bindings, err := plane.BindRails(&k.opt)
	if err != nil {
		return err
	}
	for number, b := range bindings {
		if _, err := attachModesFor(&b.Link, &k.opt); err != nil && !b.IsAbsent() {
			return err
		}
		k.opt.Rails[number].Address = b.Address
		k.rails = append(k.rails, &railState{Binding: b, number: number, firstName: b.Link.Name})
		k.report.About.Rails = append(k.report.About.Rails, plane.DescribeRail(&k.opt, number, b.Link))
		plane.WarnOfStacking(number, &b.Link, k.report.Warn)
	}
	return nil
}

// firstRail returns the first rail that is not absent.
func (k *Plane) firstRail() *railState {
	return k.rails[slices.IndexFunc(k.rails, func(r *railState) bool { return !r.IsAbsent() })]
}

// describeError formats an error of this rail. It omits the interface name for rail 0, which is usually the only rail.
func (r *railState) describeError(err error) string {
	if r.number == 0 {
		return err.Error()
	}
	return fmt.Sprintf("%s: %v", r.Link.Name, err)
}

// checkSameIPVersion returns an error if the rails' headers differ in length. Heartbeats are built in the clock frame,
// which has room for only one kind of header.
func (k *Plane) checkSameIPVersion() error {
	for _, r := range k.rails {
		if k.opt.UsesUDP() && !r.IsAbsent() && r.host.transports != k.firstRail().host.transports {
			return errors.New("the interfaces use different IP versions, but the kernel's clock supports only one at a time")
		}
	}
	return nil
}

// refreshRails adapts to changes of the rails' devices and addresses, such as a reloaded driver, a renamed interface, a
// bond with a new hardware address, or a new DHCP address. The registers are not affected. Failures become warnings,
// and are retried.
func (k *Plane) refreshRails() {
	bindingOf := func(rail int) *plane.Binding { return &k.rails[rail].Binding }
	k.recheckAt = plane.Follow(k.opt.Rails, bindingOf, k.rebind, k.report.Warn)
	k.report.NoteLosses(bindingOf)
	k.report.NoteLegs(len(k.rails), bindingOf)
	if err := k.checkSameIPVersion(); err != nil && k.clock != nil {
		k.report.Warn("IP versions", fmt.Errorf("%w, so this node would not lead on all rails: restart rollcalld", err))
	}
	k.maintainForwarders()
}

// rebind moves a rail to another device or address. On failure it restores the old binding, so that the whole change is
// retried.
func (k *Plane) rebind(rail int, next plane.Binding) (err error) {
	r, own := k.rails[rail], &k.opt.Rails[rail]
	previous := r.Binding
	r.Binding, own.Address = next, next.Address
	defer func() {
		if err != nil {
			r.Binding, own.Address = previous, previous.Address
		}
	}()
	group := r.host.groupMAC
	r.host = hostOf(next.Link, &k.opt, rail)
	r.host.groupMAC = group
	if err := k.putHost(r); err != nil {
		return err
	}
	if err := k.transport.Reopen(rail, k.sockets(next.Link, rail), &previous, &next); err != nil {
		return err
	}
	if group, joined := k.transport.Group(); joined {
		if err := k.joinGroup(group); err != nil {
			return err
		}
	}
	if err := r.peers.rebind(&next); err != nil {
		return err
	}
	k.report.Change(func(d *plane.Description) {
		attach := d.Rails[rail].Attach
		d.Rails[rail] = plane.DescribeRail(&k.opt, rail, next.Link)
		d.Rails[rail].Attach = attach
	})
	k.Interrupt() // The daemon must compare the addresses with those that its peers know.
	// A bond keeps its index when it takes the type of its first port.
	if next.Link.Index == previous.Link.Index && next.Link.Layer() == previous.Link.Layer() {
		return nil
	}
	return k.attach(k.report.About.PinDir)
}

// rejoinGroup calls joinGroup for the group in the level 0 register, unless the register is vacant.
func (k *Plane) rejoinGroup() error {
	var r rules.Register
	snapshot(&r, &k.pages.registers[0])
	if r.State == rules.RegisterVacant {
		return nil
	}
	return k.joinGroup(r.Group)
}
