package api

import (
	"context"
	"fmt"

	"rollcall/control"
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
	order, isKnown := orders[o.Verb]
	if !isKnown {
		return control.HostInput{}, fmt.Errorf("unknown command %q", string(o.Verb))
	}
	in := control.HostInput{Order: order, Force: o.Force, Abandon: o.Abandon, Name: o.Node}
	health, register := s.Daemon.Health(), s.Register()
	check := control.CommandCheck{
		Status: new(control.HostStatus), Register: &register, Now: s.Now(), HasGroups: len(s.Config.Groups) > 1, Allowed: s.Config.OwnGroup().Nodes,
		StaysOut: !health.LeftAt.IsZero(), Unsaved: health.LeaveUnsaved, UntilStart: o.UntilStart,
	}
	if host := s.Host(); host != nil {
		check.Status = &host.Status
	}
	return in, check.Refusal(&in)
}

// orders maps the commands of the API to those of the protocol.
var orders = map[publish.Verb]control.Order{
	publish.Leave: control.OrderLeave, publish.Join: control.OrderJoin, publish.Shutdown: control.OrderShutdown,
	publish.Readmit: control.OrderReadmit, publish.Recover: control.OrderRecover, publish.Found: control.OrderAbandon,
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
