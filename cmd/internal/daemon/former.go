package daemon

import (
	"context"
	"errors"
	"fmt"

	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
	"rollcall/dataplane"
)

// former is who this host is to others by what an earlier daemon left in the kernel, where the configuration has it be
// somebody else: they would go on to take it for a member that nobody answers for.
type former struct {
	control.HostConfig
	why string // it is that no longer
}

// joinedBy is the node as others know it by the register that it holds; nil: no roster at hand tells.
func joinedBy(rosters []*control.Roster, r *control.Register) *control.Peer {
	for _, roster := range rosters {
		if entry := roster.At(r.Slot); r.State != control.RegisterVacant && entry != nil && entry.Incarnation == r.Incarnation {
			return &entry.Peer
		}
	}
	return nil
}

// former compares what the kernel holds with the configuration; nil: it still holds.
func (p *plan) former(plane dataplane.Plane) *former {
	var r control.Register
	plane.Snapshot(0, &r, nil, control.Bitmap{})
	if r.State == control.RegisterVacant {
		return nil
	}
	was := &former{HostConfig: p.control}
	was.Group = r.Group
	if self := joinedBy(p.control.Held[0], &r); self != nil {
		was.Self = *self
	}
	single := r.UpperUntil == control.MaxTime
	switch node := p.control.Self.Name; {
	case was.Self.Name != node:
		was.why = fmt.Sprintf("the configuration calls it %s, no longer %s", node, was.Self.Name)
	case r.Group != p.control.Group:
		was.why = fmt.Sprintf("the configuration has it in group %d, no longer in group %d", p.control.Group, r.Group)
	case r.BeatBallot != 0 && single && p.control.Top > 0:
		was.why, was.Top = "the configuration has several groups, no longer one", 0
	case r.BeatBallot != 0 && !single && p.control.Top == 0:
		was.why, was.Top = "the configuration has one group, no longer several", 1
	default:
		return nil
	}
	return was
}

// usurps says when the configuration calls this host by the name of a member that is another host, as one does on all
// hosts that names a node and was brought to each of them: they would leave the cluster, to be one and the same in it.
func (p *plan) usurps(plane dataplane.Plane) error {
	was, self := p.former(plane), &p.control.Self
	if was == nil || was.Self.Name == self.Name {
		return nil
	}
	for _, seat := range p.control.Held[0][0].Seats {
		if seat.Name == self.Name && seat.RPC != self.RPC && seat.RPC != was.Self.RPC {
			return fmt.Errorf("the configuration calls this node %s, which is another member, at %s; here is %s: leave `node` out of a file for all nodes. "+
				"If the other one is gone for good, run `rollcall detach --all` here", self.Name, seat.RPC, was.Self.Name)
		}
	}
	return nil
}

// resign says goodbye as who the node was, and gives up all registers. The node joins anew as who it is.
func (d *daemon) resign(ctx context.Context, was *former) error {
	defer d.loop.endWith(ctx)()
	identity, err := rpc.NewIdentity(d.plan.keys, d.plan.cfg.Cluster, was.Self.Name)
	if err != nil {
		return err
	}
	sender := d.performer.sender
	d.performer.sender = rpc.NewSender(identity, d.log)
	defer d.performer.sender.Close()
	d.loop.host = control.NewHost(was.HostConfig)
	d.loop.read()
	d.log.Warn().Str("why", was.why).Msg("this node joins anew")
	if err := errors.Join(d.loop.depart(was.why), d.loop.saved()); err != nil {
		return err
	}
	d.performer.sender.Flush()
	d.performer.sender = sender
	d.keeper.Clear()
	d.plan.control.Record, err = statedir.LoadRecord(d.plan.cfg.StateDir) // it may know of later voters by now
	if err != nil {
		return err
	}
	host := control.NewHost(d.plan.control)
	d.loop.host, d.moving.host = host, host
	return nil
}
