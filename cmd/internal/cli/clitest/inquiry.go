package clitest

import (
	"context"
	"slices"

	"rollcall/cmd/internal/daemon/apiserver"
	"rollcall/view"
	"rollcall/view/publish"
)

// silentGroup is a fake daemon whose group does not answer an inquiry.
type silentGroup struct{ *Daemon }

func (f *Daemon) Inquiring(context.Context) apiserver.Source {
	if f.IsGroupSilent.Load() {
		return silentGroup{f}
	}
	if f.IsQuarantining.Load() {
		return quarantiningGroup{f}
	}
	return f
}

func (s silentGroup) View() publish.Document {
	d := s.Daemon.View()
	d.UnansweredGroups = []uint16{0}
	return d
}

func (s silentGroup) Tree(ctx context.Context) publish.TreeDocument {
	d := s.Daemon.Tree(ctx)
	d.UnansweredGroups = []uint16{0}
	return d
}

func (s silentGroup) Group(ctx context.Context, which string) (publish.GroupDocument, error) {
	d, err := s.Daemon.Group(ctx, which)
	d.Unanswered = true
	return d, err
}

func (s silentGroup) Node(ctx context.Context, name string) (publish.NodeDocument, bool) {
	d, found := s.Daemon.Node(ctx, name)
	d.Unanswered = true
	return d, found
}

// quarantiningGroup is a fake daemon whose group reports that it has quarantined cn004.
type quarantiningGroup struct{ *Daemon }

func (q quarantiningGroup) View() publish.Document {
	d := q.Daemon.View()
	d.Members = slices.Clone(d.Members)
	d.Members[slices.IndexFunc(d.Members, func(m publish.Member) bool { return m.Name == "cn004" })].State = view.Quarantined
	return d
}
