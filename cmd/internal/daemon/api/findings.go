package api

import (
	"slices"
	"strings"

	"rollcall/view/publish"
)

// Findings implements publish.Finder.
func (s *Source) Findings() publish.FindingsDocument {
	d := publish.FindingsDocument{Schema: publish.Schema, Cluster: s.Config.Cluster, Findings: s.KnownFindings()}
	if in := s.Installed(); in != nil {
		d.Valid, _ = s.Lease(in.Cluster)
	}
	return d
}

// findingsOf returns the findings that concern a node or its group.
func (s *Source) findingsOf(node string, group uint16) (list []publish.Finding) {
	label := publish.GroupLabel("", group)
	for i := range s.Config.Groups {
		if g := &s.Config.Groups[i]; g.ID == group {
			label = publish.GroupLabel(g.Name, g.ID)
		}
	}
	for _, f := range s.KnownFindings() {
		if f.Concerns(node, label) {
			list = append(list, f)
		}
	}
	return list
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

// findings reports the number of findings. The root also reports each finding.
func (m metrics) findings(out sink) {
	list := m.KnownFindings()
	if list == nil {
		return
	}
	out.emit(findingsGauge, float64(len(list)))
	if root, _ := m.rootLeaders(); !root {
		return
	}
	for _, f := range list {
		labels := []string{string(f.Code), string(f.Scope), strings.Join(f.Nodes, ","), strings.Join(f.Groups, ","), f.Rail, f.Check}
		out.emit(findingInfo, 1, labels...)
		if f.Loss > 0 {
			out.emit(findingLoss, f.Loss, labels...)
		}
	}
}
