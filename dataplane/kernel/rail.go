package kernel

import (
	"errors"
	"fmt"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// ownRail is what the kernel plane has of one rail.
type ownRail struct {
	plane.Binding
	number int
	host   host
	peers  *peers

	held     hold     // the door
	outdated bool     // it may know frames by other numbers than the configured ones
	refused  []string // ways to attach that are better than that one, and why they are not taken
	kept     keeping
}

// findRails looks at the interfaces.
func (k *Plane) findRails() error {
	for number := range k.opt.Rails {
		own := &k.opt.Rails[number]
		b, err := own.Bind(k.opt.UsesUDP())
		if err != nil {
			return err
		}
		if _, err := attachmentsFor(&b.Link, &k.opt); err != nil {
			return err
		}
		own.Address = b.Address
		k.rails = append(k.rails, &ownRail{Binding: b, number: number})
		k.report.About.Rails = append(k.report.About.Rails, plane.DescribeRail(&k.opt, number, b.Link))
	}
	return nil
}

// says is what is wrong with a rail, the first being the only one mostly.
func (r *ownRail) says(err error) string {
	if r.number == 0 {
		return err.Error()
	}
	return fmt.Sprintf("%s: %v", r.Link.Name, err)
}

// oneLength refuses rails of which beats are not of the same length: a clock's frame, in which the
// beat is made, has room for one kind of header.
func (k *Plane) oneLength() error {
	for _, r := range k.rails {
		if k.opt.UsesUDP() && r.host.transports != k.rails[0].host.transports {
			return errors.New("the interfaces have addresses of different versions of IP, and the clock makes headers of one")
		}
	}
	return nil
}

// heal brings everything that depends on the devices of the rails, and on the addresses there, in line with what they
// are by now: a driver was loaded anew, an interface renamed, a bond took another hardware address, DHCP gave another
// address. The register has not noticed. What goes wrong is told by Describe, and tried again.
func (k *Plane) heal() {
	k.healAt = plane.Follow(k.opt.Rails, func(rail int) *plane.Binding { return &k.rails[rail].Binding }, k.rebind, k.report.Warn)
	k.keepForwarders()
}

// rebind moves a rail to another device, or address. Where it fails the binding stays as it was, so that all of it is
// tried again.
func (k *Plane) rebind(rail int, next plane.Binding) (err error) {
	r, own := k.rails[rail], &k.opt.Rails[rail]
	was := r.Binding
	r.Binding, own.Address = next, next.Address
	defer func() {
		if err != nil {
			r.Binding, own.Address = was, was.Address
		}
	}()
	group := r.host.groupMAC
	r.host = hostOf(next.Link, &k.opt, rail)
	r.host.groupMAC = group
	if err := k.putHost(r); err != nil {
		return err
	}
	if k.transport[rail], err = plane.DeafSockets(next.Link, &k.opt, rail).Reopen(k.transport[rail], &was, &next); err != nil {
		return err
	}
	for level, roster := range k.rosters {
		if roster != nil {
			k.transport[rail].SetPeers(uint8(level), roster)
		}
	}
	if err := k.regroup(); err != nil {
		return err
	}
	if err := r.peers.rebind(&next); err != nil {
		return err
	}
	k.report.Change(func(d *plane.Description) {
		attach := d.Rails[rail].Attach
		d.Rails[rail] = plane.DescribeRail(&k.opt, rail, next.Link)
		d.Rails[rail].Attach = attach
	})
	// A bond keeps its index when it takes the type of its first port.
	if next.Link.Index == was.Link.Index && next.Link.Layer() == was.Link.Layer() {
		return nil
	}
	return k.attach(k.report.About.PinDir)
}

// regroup lets the transport and the programs take part in the group of the register of level 0.
func (k *Plane) regroup() error {
	var r rules.Register
	snapshot(&r, &k.pages.registers[0])
	if r.State == rules.RegisterVacant {
		return nil
	}
	return k.takePart(r.Group)
}
