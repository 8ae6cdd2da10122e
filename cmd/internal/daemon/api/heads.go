package api

import (
	"fmt"
	"slices"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/maintenance"
	"rollcall/view/hostlist"
)

// This file explains to operators what the head nodes' quorum needs. The head nodes are the founders of a cluster with
// seats = "founders".

// heads returns the head nodes, or nil if other nodes vote too.
func (s *Source) heads() []string {
	if s.Config.Seats != config.SeatsFounders {
		return nil
	}
	return s.Config.Founders
}

// lossOfHeads describes that the views would end if the selected nodes among those with seats left gracefully. It
// returns "" if enough head nodes would remain, or if the cluster has none.
func (s *Source) lossOfHeads(seats []string, isDown func(name string) bool) string {
	heads := s.heads()
	needed := maintenance.HeadsNeeded(len(heads))
	remaining := filter(seats, func(name string) bool { return !isDown(name) })
	if heads == nil || len(remaining) >= needed {
		return ""
	}
	return fmt.Sprintf("no view is valid without %s, because it takes %d of the head nodes %s",
		hostlist.Fold(filter(seats, isDown)), needed, hostlist.Fold(heads))
}

// costOfLeaving returns the value of publish.StatusDocument.LeaveWarning.
func (s *Source) costOfLeaving() string {
	structure, err := s.LocalStructure()
	if err != nil || !slices.Contains(structure.Seats, s.Config.Node) {
		return ""
	}
	return s.lossOfHeads(structure.Seats, func(name string) bool { return name == s.Config.Node })
}

// suspectHeads returns the value of publish.Document.Hint for an invalid view.
func (s *Source) suspectHeads() string {
	heads := s.heads()
	if heads == nil {
		return ""
	}
	hint := fmt.Sprintf("the head nodes %s may be down, or out of this node's reach", hostlist.Fold(heads))
	announcements, now := s.Maintenance.Snapshot(), time.Now()
	if announced := filter(heads, func(name string) bool { return announcements.Down.Node(name, now) != nil }); len(announced) > 0 {
		hint += "; an outage of " + hostlist.Fold(announced) + " was announced"
	}
	return hint
}
