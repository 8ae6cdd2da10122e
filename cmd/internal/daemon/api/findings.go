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
	if in := s.Installed(); in != nil {
		d.Valid, _ = s.Lease(in.Cluster)
	}
	return d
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
	known := m.KnownFindings()
	if known.List == nil {
		return
	}
	out.emit(findingsGauge, float64(len(known.List)+known.Omitted))
	if root, _ := m.rootLeaders(); !root {
		return
	}
	for _, f := range known.List {
		labels := []string{string(f.Code), string(f.Scope), strings.Join(f.Nodes, ","), strings.Join(f.Groups, ","), f.Rail, f.Check}
		out.emit(findingInfo, 1, labels...)
		if f.Loss > 0 {
			out.emit(findingLoss, f.Loss, labels...)
		}
	}
}
