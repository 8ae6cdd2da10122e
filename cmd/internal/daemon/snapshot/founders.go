package snapshot

import (
	"fmt"
	"slices"

	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/view"
	"rollcall/view/hostlist"
)

// TwoClusters describes another cluster with this name and key that runs beside this node's, and what the operator must
// do. It returns "" if the node knows of none.
func (state *State) TwoClusters() string {
	host, r := state.Host(), state.Register()
	if host == nil || !host.Status.Other.Running || !r.Valid(state.Now()) {
		return ""
	}
	s := &host.Status
	return fmt.Sprintf("two clusters with this name and key are running: this node belongs to %v, and %s to %v; run `rollcall shutdown` on "+
		"a node of the one that must end, and continue with \"Two clusters have one name\" in docs/troubleshoot.md",
		s.Founders.Identity(), s.Other.Node, s.Other.Identity)
}

// AwaitsOtherCluster explains that this founder has no valid view while a cluster with another identity runs, which it
// will not join by itself. It returns "" if that is not the case.
func (state *State) AwaitsOtherCluster() string {
	host := state.Host()
	if host == nil || !state.Config.Founder() || !host.Status.Other.Running || host.Status.Group.Role != protocol.RoleAbsent {
		return ""
	}
	s := &host.Status
	return fmt.Sprintf("an operator: %s runs in the cluster %v, but this founder has the record of %v; shut the other cluster down, or "+
		"give this one up as \"Two clusters have one name\" in docs/troubleshoot.md describes", s.Other.Node, s.Other.Identity, s.Founders.Identity())
}

// FounderWarnings returns the warnings about the cluster's identity and its founders. Some of them may be empty.
func (state *State) FounderWarnings() []string {
	host := state.Host()
	if host == nil {
		return nil
	}
	s := &host.Status
	list := []string{state.TwoClusters(), pendingFounders(&s.Founders, state.Config.Founders)}
	if v := state.Installed(); list[1] != "" && v != nil && v.Cluster != nil {
		list = append(list, strangersAsFounders(v.Cluster.Top, &s.Founders, state.Config.Founders))
	}
	if list[0] == "" && s.Other.Identity != 0 {
		list[0] = fmt.Sprintf("%s belongs to the cluster %v, but this node to %v; if that lasts, see \"Two clusters have one name\" "+
			"in docs/troubleshoot.md", s.Other.Node, s.Other.Identity, s.Founders.Identity())
	}
	if s.Copied && s.Founders.Identity() != 0 {
		list = append(list, "this founder's record is a copy, so it may be outdated; until the node is a member, it counts as having no record")
	}
	return list
}

// pendingFounders describes a change of the founders that the cluster has not completed. It returns "" if there is
// none.
func pendingFounders(l *record.FounderList, configured []string) string {
	switch {
	case l.Identity() == 0 || l.Is(configured):
		return ""
	case len(l.Next) > 0:
		return fmt.Sprintf("the founders are changing from %s to %s; that needs a majority of each list to be running",
			hostlist.Fold(l.Names), hostlist.Fold(l.Next))
	}
	return fmt.Sprintf("the founders are %s, but this node's file asks for %s; they change once the cluster leader and a majority "+
		"of each list run with that file", hostlist.Fold(l.Names), hostlist.Fold(configured))
}

// strangersAsFounders warns of a file in which nodes that may never have heard of the cluster are a majority of the
// founders. It returns "" for any other file.
func strangersAsFounders(members *view.Group, l *record.FounderList, configured []string) string {
	strangers := slices.DeleteFunc(slices.Clone(configured), l.Has)
	for m := range members.All() {
		strangers = slices.DeleteFunc(strangers, func(name string) bool { return name == m.Name })
	}
	if 2*len(strangers) <= len(configured) {
		return ""
	}
	return fmt.Sprintf("most founders in this node's file are not members (%s), and would start a second cluster if they did not reach "+
		"this one; add them with the present founders first, and make them founders afterwards", hostlist.Fold(strangers))
}
