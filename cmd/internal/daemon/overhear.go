package daemon

import (
	"rollcall/cmd/internal/config"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// multicastPlane is a data plane that can receive the heartbeats of a group to which the node does not belong.
type multicastPlane interface {
	JoinMulticast(group uint16) error
	LeaveMulticast() error
	Stats() [rules.Reasons]uint64
}

// overhearer listens for heartbeats on behalf of a founder that belongs to no group, so that the founder can detect a
// duplicate cluster before it bootstraps. It hears that cluster only if one of its groups has the same ID as the
// founder's group, and is on the same Ethernet segment. A nil overhearer does nothing.
type overhearer struct {
	plane multicastPlane
	group uint16
	next  rules.Time // when to read the counters again
}

// newOverhearer returns nil unless the node is a founder and its group uses multicast.
func newOverhearer(cfg *config.Config, p plane.Plane) *overhearer {
	dataPlane, ok := p.(multicastPlane)
	if !ok || !cfg.Founder() || p.Describe().Transport != plane.TransportEther {
		return nil
	}
	return &overhearer{plane: dataPlane, group: cfg.OwnGroup().ID}
}

// poll passes the count of overheard frames to the host while the node belongs to no group.
func (o *overhearer) poll(now rules.Time, r *rules.Register, h host) {
	if o == nil || r.State != rules.RegisterVacant || now.Before(o.next) {
		return
	}
	o.next = now.Add(protocol.OverhearEvery)
	_ = o.plane.JoinMulticast(o.group) // If this fails, joining the group fails too, and reports the error.
	h.Overhear(now, o.plane.Stats()[rules.ReasonNotMember])
}

// stop removes the multicast address from the interfaces, unless the kernel needs it to answer for a member.
func (o *overhearer) stop(p plane.Plane) {
	if o == nil {
		return
	}
	var r rules.Register
	if p.Snapshot(0, &r, nil, rules.Bitmap{}); r.State == rules.RegisterVacant {
		_ = o.plane.LeaveMulticast() // An address that stays behind does no harm.
	}
}
