package api

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"rollcall/control"
	"rollcall/control/awaiting"
	"rollcall/view/publish"
)

// Do implements publish.Source.
func (s *Source) Do(ctx context.Context, o publish.Order) error {
	if o.Verb == publish.ReloadKeys {
		return s.Daemon.Reload()
	}
	in, err := s.commandInput(o)
	if err != nil {
		return err
	}
	return s.Daemon.Order(ctx, o, in)
}

// commandInput translates an operator command into input for the protocol. It returns an error if the command does not
// apply to this node in its current state.
func (s *Source) commandInput(o publish.Order) (control.HostInput, error) {
	// A leave or a join that is not saved may be repeated, so that the operator learns whether it is saved now.
	health := s.Daemon.Health()
	role, staysOut := s.GroupStatus().Role, !health.LeftAt.IsZero()
	switch o.Verb {
	case publish.Leave:
		if role == "left" && (o.UntilStart || staysOut && !health.LeaveUnsaved) {
			return control.HostInput{}, errors.New("this node has already left")
		}
		return control.HostInput{Order: control.OrderLeave}, nil
	case publish.Join:
		// Without a valid lease, the node may be about to leave.
		if r := s.Register(); role != "left" && !staysOut && !health.LeaveUnsaved && r.Valid(s.Now()) {
			return control.HostInput{}, errors.New("this node has not left; it joins automatically")
		}
		return control.HostInput{Order: control.OrderJoin}, nil
	case publish.Shutdown:
		switch r := s.Register(); {
		case r.State != control.RegisterMember:
			return control.HostInput{}, errors.New("this node is not a member; run the command on a member")
		case !r.Valid(s.Now()) && !o.Force:
			return control.HostInput{}, errors.New("this node has no valid view, so the cluster may still be running elsewhere; " +
				"run the command on a node with a valid view, or confirm it as docs/troubleshoot.md describes")
		}
		return control.HostInput{Order: control.OrderShutdown, Force: o.Force}, nil
	case publish.Readmit:
		switch own := s.Config.OwnGroup(); {
		case !slices.Contains(own.Nodes, o.Node):
			return control.HostInput{}, fmt.Errorf("%.80q is not in this node's group; run the command on a node of its group", o.Node)
		case s.Register().State != control.RegisterMember:
			return control.HostInput{}, errors.New("this node is not a member; run the command on a member")
		}
		return control.HostInput{Order: control.OrderReadmit, Name: o.Node}, nil
	case publish.Recover:
		if s.GroupStatus().AwaitingCode == awaiting.Vote {
			return control.HostInput{Order: control.OrderRecover}, nil
		}
		if len(s.Config.Groups) == 1 {
			return control.HostInput{}, errors.New("this cluster has only one group, so it has no top-level voters to recover; " +
				"see docs/troubleshoot.md for how to restart it")
		}
		if host := s.Host(); host == nil || !host.IsVoter() {
			return control.HostInput{}, errors.New(
				"this node is not a top-level voter; run the command on a voter, such as a founder; `rollcall status` shows whether a node has a seat")
		}
		return control.HostInput{Order: control.OrderRecover}, nil
	case publish.Found:
		switch {
		case !s.Config.Founder():
			return control.HostInput{}, fmt.Errorf("this node is not a founder; run the command on one of %v", s.Config.Founders)
		case role != "absent":
			return control.HostInput{}, errors.New("this node still belongs to a cluster, so there is nothing to bootstrap; if that cluster has " +
				"permanently lost its quorum, see docs/troubleshoot.md")
		}
		return control.HostInput{Order: control.OrderAbandon, Abandon: o.Abandon, Force: o.Force}, nil
	}
	return control.HostInput{}, fmt.Errorf("unknown command %q", string(o.Verb))
}

// label returns the display name of a group.
func (s *Source) label(group uint16) string {
	for i := range s.Config.Groups {
		if g := &s.Config.Groups[i]; g.ID == group {
			return publish.GroupLabel(g.Name, g.ID)
		}
	}
	return publish.GroupLabel("", group)
}
