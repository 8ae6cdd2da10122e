package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// previousIdentity is the node that the kernel's pinned state describes, if it differs from the configuration in name,
// group or number of levels. The node must leave under that identity. Otherwise its peers would keep a member that no
// daemon serves.
type previousIdentity struct {
	protocol.HostConfig
	why string // how the configuration differs
}

// joinedAs returns the roster entry that belongs to the register, or nil if none of the rosters has it.
func joinedAs(rosters []*rules.Roster, r *rules.Register) *rules.Peer {
	for _, roster := range rosters {
		if entry := roster.At(r.Slot); r.State != rules.RegisterVacant && entry != nil && entry.Incarnation == r.Incarnation {
			return &entry.Peer
		}
	}
	return nil
}

// findPreviousIdentity compares the kernel's state with the configuration. It returns nil if they match.
func (p *plan) findPreviousIdentity(plane plane.Plane) *previousIdentity {
	var r rules.Register
	plane.Snapshot(0, &r, nil, rules.Bitmap{})
	if r.State == rules.RegisterVacant {
		return nil
	}
	previous := &previousIdentity{HostConfig: p.control}
	previous.Group = r.Group
	if self := joinedAs(p.control.Held[0], &r); self != nil {
		previous.Self = *self
	}
	single := r.UpperUntil == rules.MaxTime
	switch node := p.control.Self.Name; {
	case previous.Self.Name != node:
		previous.why = fmt.Sprintf("the configuration renamed it from %[2]s to %[1]s", node, previous.Self.Name)
		if i := slices.Index(previous.Founders, node); i >= 0 { // Only a founder stores what its departure changes.
			previous.Founders = slices.Clone(previous.Founders)
			previous.Founders[i] = previous.Self.Name
		}
	case r.Group != p.control.Group:
		previous.why = fmt.Sprintf("the configuration moved it from group %[2]d to group %[1]d", p.control.Group, r.Group)
	case r.HeartbeatBallot != 0 && single && p.control.Top > 0:
		previous.why, previous.Top = "the configuration changed from one group to several", 0
	case r.HeartbeatBallot != 0 && !single && p.control.Top == 0:
		previous.why, previous.Top = "the configuration changed from several groups to one", 1
	default:
		return nil
	}
	return previous
}

// checkNameConflict returns an error if the configuration renames this host to the name of another member. That happens
// if a file that sets `node` is copied to all hosts. Without the check, they would all leave the cluster and try to
// rejoin as the same node.
func (p *plan) checkNameConflict(plane plane.Plane) error {
	previous, self := p.findPreviousIdentity(plane), &p.control.Self
	if previous == nil || previous.Self.Name == self.Name {
		return nil
	}
	for _, seat := range p.control.Held[0][0].Entries {
		if seat.Name == self.Name && seat.RPC != self.RPC && seat.RPC != previous.Self.RPC {
			return fmt.Errorf(
				"the configuration names this node %s, but that is another member, at %s; this host is %s; omit `node` from a file that all nodes share. If the other member is permanently gone, run `rollcall detach --all` on this host",
				self.Name, seat.RPC, previous.Self.Name)
		}
	}
	return nil
}

// leaveAsPrevious leaves the cluster under the previous identity and vacates all registers. The node then joins with
// its configured identity.
func (d *daemon) leaveAsPrevious(ctx context.Context, previous *previousIdentity) error {
	defer d.loop.stopWaitingOn(ctx)()
	identity, err := rpc.NewIdentity(d.plan.keys, d.plan.cfg.Cluster, previous.Self.Name)
	if err != nil {
		return err
	}
	sender := d.effectRunner.sender
	d.effectRunner.sender = rpc.NewSender(identity, d.log)
	defer d.effectRunner.sender.Close()
	d.loop.host = control.NewHost(previous.HostConfig)
	d.loop.readRegisters()
	d.log.Warn().Str("why", previous.why).Msg("this node leaves and rejoins")
	if err := d.loop.leaveGracefully(previous.why, leaveTime+leaveIntervals*previous.Interval); err != nil {
		return err
	}
	if err := errors.Join(d.loop.leaveAll(previous.why), d.loop.awaitDisk()); err != nil {
		return err
	}
	d.effectRunner.sender.Flush()
	d.effectRunner.sender = sender
	d.cache.Clear()
	// Leaving may have updated the voters in the record.
	if d.plan.isFounder {
		if d.plan.control.Record, err = statedir.LoadRecord(d.plan.cfg.StateDir); err != nil {
			return err
		}
	}
	host := control.NewHost(d.plan.control)
	d.loop.host, d.addresses.host = host, host
	return nil
}

// A node that leaves under its previous identity waits this long for its removal. The intervals allow a restarted
// leader to resume its term, remove other leavers and notify them.
const (
	leaveTime      = 2 * time.Second
	leaveIntervals = 20
)

// leaveGracefully leaves all groups as `rollcall leave` does, and returns once all registers are vacant or the limit
// has passed. The node votes on its own removal meanwhile, and closes the instance if it is the last voter. It reads no
// messages, because those are addressed to its configured identity.
func (l *loop) leaveGracefully(why string, limit time.Duration) error {
	end := l.plane.Now().Add(limit)
	isHeld := func(r rules.Register) bool { return r.State != rules.RegisterVacant }
	for in := (protocol.HostInput{Command: protocol.CommandLeave}); ; {
		if err := l.runStep(in, why); err != nil {
			return err
		}
		l.readRegisters()
		now := l.plane.Now()
		if !slices.ContainsFunc(l.registers[:], isHeld) || !now.Before(end) || l.stopping.Load() {
			return nil
		}
		l.tick(now)
		wakes, err := l.plane.Wait(min(l.host.Deadline(), l.nextTick, end))
		if err != nil {
			return err
		}
		in = protocol.HostInput{Wakes: wakes, Sent: l.sentAt, Answered: l.probeAnswers.take()}
	}
}
