package api

import (
	"slices"
	"strings"

	"rollcall/view/publish"
)

// Findings implements publish.Finder.
func (s *Source) Findings() publish.FindingsDocument {
	known := s.KnownFindings()
	d := publish.FindingsDocument{Schema: publish.Schema, Cluster: s.Config.Cluster, Findings: known.List, Omitted: known.Omitted}
	_, l := s.currentView()
	d.Valid, d.BlockedBy = l.valid, s.blockedBy(known.List)
	return d
}

// blockedBy returns this node's leader or the root if one of the findings says that it accepts no TCP connection.
// Otherwise it returns "".
func (s *Source) blockedBy(findings []publish.Finding) string {
	host, in := s.Host(), s.Installed()
	if host == nil || in == nil {
		return ""
	}
	leaders := []string{host.Status.Group.Leader}
	if in.Cluster.Top.Level > 0 {
		leaders = append(leaders, in.Cluster.Leader)
	}
	for _, name := range leaders {
		if slices.ContainsFunc(findings, func(f publish.Finding) bool { return f.Code == publish.CodeNoTCP && slices.Contains(f.Nodes, name) }) {
			return name
		}
	}
	return ""
}

// findingsOf returns the findings that concern a node or its group.
func (s *Source) findingsOf(node string, group uint16) (list []publish.Finding) {
	for _, f := range s.KnownFindings().List {
		if f.Concerns(node, group) {
			list = append(list, f)
		}
	}
	return list
}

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

// findings reports the number of findings that are not acknowledged. The root also reports each of them. A root without
// TCP reports none, so a node whose list is blocked reports the findings about that cause and about itself.
func (m metrics) findings(out sink) {
	known := m.KnownFindings()
	if known.List == nil {
		return
	}
	blocker := m.blockedBy(known.List)
	known.List = slices.DeleteFunc(slices.Clone(known.List), func(f publish.Finding) bool { return f.Acknowledged != nil })
	out.emit(findingsGauge, float64(len(known.List)+known.Omitted))
	if root, _ := m.rootLeaders(); !root {
		known.List = slices.DeleteFunc(known.List, func(f publish.Finding) bool {
			return blocker == "" || !f.BlocksReports && !f.Concerns(m.Config.Node, m.Config.OwnGroup().ID)
		})
	}
	for _, f := range known.List {
		labels := []string{string(f.Code), string(f.Scope), strings.Join(f.Nodes, ","), strings.Join(f.Groups, ","), f.Rail, f.Check}
		out.emit(findingInfo, 1, labels...)
		if f.Loss > 0 {
			out.emit(findingLoss, f.Loss, labels...)
		}
	}
}
