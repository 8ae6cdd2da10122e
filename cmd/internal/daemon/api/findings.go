package api

import (
	"slices"

	"rollcall/view/publish"
)

// isRailLossAcknowledged reports whether an acknowledged finding explains why an interface of this node does not reach
// a member of its group.
func (s *Source) isRailLossAcknowledged(name, member string) bool {
	group := s.Config.OwnGroup().ID
	return slices.ContainsFunc(s.KnownFindings().List, func(f publish.Finding) bool {
		isDead := f.Code == publish.CodeNoInterface && f.Check == name || f.Code == publish.CodeUnreachable && f.Rail == name
		return isDead && f.Acknowledged != nil && (f.Concerns(member, group) || f.Scope != publish.ScopePath && f.Concerns(s.Config.Node, group))
	})
}

// lastCleared returns the newest event that cleared a finding about a node, or nil.
func (s *Source) lastCleared(node string) *publish.EventDocument {
	for _, e := range slices.Backward(s.Events(0)) {
		if e.Kind == publish.EventCleared && slices.Contains(e.Nodes, node) {
			return &e
		}
	}
	return nil
}
