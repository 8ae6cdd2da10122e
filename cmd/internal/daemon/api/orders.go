package api

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"rollcall/control"
	"rollcall/view/publish"
)

// Do implements publish.Source.
func (s *Source) Do(ctx context.Context, o publish.Order) error {
	if o.Verb == publish.ReloadKeys {
		return s.Daemon.Reload()
	}
	in, err := s.order(o)
	if err != nil {
		return err
	}
	return s.Daemon.Order(ctx, o, in)
}

// order translates an order, or says why it makes no sense here.
func (s *Source) order(o publish.Order) (control.HostInput, error) {
	role, stays := s.GroupStatus().Role, !s.Daemon.Health().Out.IsZero()
	switch o.Verb {
	case publish.Leave:
		if role == "left" && (o.UntilStart || stays) {
			return control.HostInput{}, errors.New("this node has left already")
		}
		return control.HostInput{Order: control.OrderLeave}, nil
	case publish.Join:
		if r := s.Register(); role != "left" && !stays && r.Valid(s.Now()) { // else it may be on its way out
			return control.HostInput{}, errors.New("this node has not left: it joins by itself")
		}
		return control.HostInput{Order: control.OrderJoin}, nil
	case publish.Shutdown:
		if s.Register().State != control.RegisterMember {
			return control.HostInput{}, errors.New("this node is no member: order it on one that is")
		}
		return control.HostInput{Order: control.OrderShutdown}, nil
	case publish.Readmit:
		switch own := s.Config.Own(); {
		case !slices.Contains(own.Nodes, o.Node):
			return control.HostInput{}, fmt.Errorf("%.80q is no node of this node's group: order it on one of its own", o.Node)
		case s.Register().State != control.RegisterMember:
			return control.HostInput{}, errors.New("this node is no member: order it on one that is")
		}
		return control.HostInput{Order: control.OrderReadmit, Name: o.Node}, nil
	case publish.Recover:
		if len(s.Config.Groups) == 1 {
			return control.HostInput{}, errors.New("this cluster has one group and no seats above it: rollcall found --abandon is its decree")
		}
		if seen := s.Host(); seen == nil || !seen.IsVoter() {
			return control.HostInput{}, errors.New("this node has no seat above the groups: order it on one that has, as founders do; rollcall status shows its places")
		}
		return control.HostInput{Order: control.OrderRecover}, nil
	case publish.Found:
		switch {
		case !s.Config.Founder():
			return control.HostInput{}, fmt.Errorf("this node is no founder: order it on one of %v", s.Config.Founders)
		case role != "absent":
			return control.HostInput{}, errors.New("this node belongs to a cluster: nothing to found")
		}
		return control.HostInput{Order: control.OrderAbandon, Abandon: o.Abandon, Force: o.Force}, nil
	}
	return control.HostInput{}, fmt.Errorf("no order %q", string(o.Verb))
}

// label is what users are shown of a group.
func (s *Source) label(group uint16) string {
	for i := range s.Config.Groups {
		if g := &s.Config.Groups[i]; g.ID == group {
			return publish.GroupLabel(g.Name, g.ID)
		}
	}
	return publish.GroupLabel("", group)
}
