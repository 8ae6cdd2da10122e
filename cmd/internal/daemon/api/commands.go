package api

import (
	"context"
	"fmt"
	"slices"

	"rollcall/cmd/internal/config"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view/publish"
)

// Do implements apiserver.Source.
func (s *Source) Do(ctx context.Context, o publish.Order) error {
	switch o.Verb {
	case publish.ReloadKeys:
		return s.Daemon.Reload()
	case publish.Readmit:
		return s.readmit(ctx, o)
	}
	return s.doHere(ctx, o)
}

// readmit passes the command to the node's group, unless this node is a member of that group.
func (s *Source) readmit(ctx context.Context, o publish.Order) error {
	i := slices.IndexFunc(s.Config.Groups, func(g config.Group) bool { return slices.Contains(g.Nodes, o.Node) })
	if i < 0 {
		return fmt.Errorf("no node %.80q; run `rollcall view` to list the nodes", o.Node)
	}
	group := s.Config.Groups[i].ID
	if group == s.Config.OwnGroup().ID && s.Register().State == rules.RegisterMember {
		return s.doHere(ctx, o)
	}
	if in, l := s.currentView(); l.valid && in.Cluster.Group(group) == nil {
		return fmt.Errorf("%s is not in the view, so no leader excludes %s; run `rollcall status` on that node", s.label(group), o.Node)
	}
	_, err := readmitQuery.ask(ctx, s, group, o.Node)
	if err == nil {
		return nil
	}
	return fmt.Errorf("ask %s to readmit %s: %w; run the command on a member of that group", s.label(group), o.Node, err)
}

// doHere passes a command to this daemon's event loop.
func (s *Source) doHere(ctx context.Context, o publish.Order) error {
	in, err := s.commandInput(o)
	if err != nil {
		return err
	}
	return s.Daemon.Submit(ctx, o, in)
}

// commandInput translates an operator command into input for the protocol. It returns an error if the command does not
// apply to this node in its current state.
func (s *Source) commandInput(o publish.Order) (protocol.HostInput, error) {
	command, isKnown := orders[o.Verb]
	if !isKnown {
		return protocol.HostInput{}, fmt.Errorf("unknown command %q", string(o.Verb))
	}
	in := protocol.HostInput{Command: command, Force: o.Force, Abandon: o.Abandon, Name: o.Node}
	health, register := s.Daemon.Health(), s.Register()
	check := protocol.CommandCheck{
		Status: new(protocol.HostStatus), Register: &register, Now: s.Now(), HasGroups: len(s.Config.Groups) > 1, Allowed: s.Config.OwnGroup().Nodes,
		StaysOut: !health.LeftAt.IsZero(), Unsaved: health.LeaveUnsaved, UntilStart: o.UntilStart,
	}
	if host := s.Host(); host != nil {
		check.Status = &host.Status
	}
	return in, check.Refusal(&in)
}

// orders maps the commands of the API to those of the protocol.
var orders = map[publish.Verb]protocol.Command{
	publish.Leave: protocol.CommandLeave, publish.Join: protocol.CommandJoin, publish.Shutdown: protocol.CommandShutdown,
	publish.Readmit: protocol.CommandReadmit, publish.Recover: protocol.CommandRecover, publish.Found: protocol.CommandAbandon,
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
