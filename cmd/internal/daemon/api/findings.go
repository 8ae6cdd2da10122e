package api

import (
	"rollcall/view/publish"
)

// Findings implements publish.Finder.
func (s *Source) Findings() publish.FindingsDocument {
	return publish.FindingsDocument{Schema: publish.Schema, Cluster: s.Config.Cluster, Findings: s.KnownFindings()}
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
