package setup

import (
	"fmt"
	"slices"

	"rollcall/cmd/internal/config"
	"rollcall/view/hostlist"
)

// describeSurvival returns what a cluster survives if its founders hold all seats, and which risks remain.
func describeSurvival(founders []string, groups []config.Group) []string {
	lines := []string{"the founders hold all seats, so the cluster continues however many other nodes lose power"}
	switch n := len(founders); n {
	case 1:
		lines = append(lines, fmt.Sprintf("no view is valid while %s is down; with three founders, any one may fail", founders[0]))
	case 2:
		lines = append(lines,
			"a crash of the founder with the deciding vote invalidates all views until it is back; with three founders, any one may fail")
	default:
		lines = append(lines, fmt.Sprintf("the cluster also continues without any %d of the %d founders", (n-1)/2, n))
	}
	for _, g := range groups {
		in := slices.DeleteFunc(slices.Clone(founders), func(name string) bool { return !slices.Contains(g.Nodes, name) })
		if len(in) > 0 && len(in) < len(g.Nodes) {
			lines = append(lines, fmt.Sprintf("group %d contains %s and other nodes, so it has no valid view for a few seconds "+
				"if most of them lose power together; give the founders a group of their own", g.ID, hostlist.Fold(in)))
		}
		if len(founders) > 2 && 2*len(in) >= len(founders) {
			lines = append(lines, fmt.Sprintf("the other groups have no valid view while group %d is cut off, "+
				"because it contains %d of the %d founders", g.ID, len(in), len(founders)))
		}
	}
	return lines
}

// describeCostForVMs warns a site with VMs if the loss of one head node can fence all guests.
func describeCostForVMs(c *config.Config) []string {
	if len(c.Virtual.Hosts) == 0 || len(c.Founders) > 2 {
		return nil
	}
	return []string{`all VMs are cut off from the network while no view is valid; to avoid that, use three founders or seats = "spread"`}
}
