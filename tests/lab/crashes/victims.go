package crashes

import (
	"context"
	"fmt"
	"slices"

	"rollcall/tests/lab/cluster"
)

// GroupFault is a kind of crash in a cluster with several groups.
type GroupFault struct {
	Name string
	// GroupRounds and TopRounds are the most consensus rounds that the removal may take in the group and at the top
	// level. GroupRounds is 0 if no member of the group survives.
	GroupRounds, TopRounds int
	choose                 func(roles) []string
}

// roles holds the nodes from which the victims of a crash are chosen.
type roles struct {
	root   string
	group  []string // group lists the running nodes of the last group that does not contain the root.
	leader string   // leader leads that group.
}

// These are the kinds of crash. Only Root affects the group of the cluster leader.
var (
	Member     = GroupFault{"a member", 1, 1, func(r roles) []string { return cluster.Without(r.group, r.leader)[:1] }}
	Leader     = GroupFault{"a group leader", 2, 1, func(r roles) []string { return []string{r.leader} }}
	Root       = GroupFault{"the cluster leader", 2, 2, func(r roles) []string { return []string{r.root} }}
	WholeGroup = GroupFault{"a whole group", 0, 1, func(r roles) []string { return r.group }}

	GroupFaults = []GroupFault{Member, Leader, Root, WholeGroup}
)

// Victims chooses the nodes to crash from the running nodes of a cluster whose leader is root. The groups other
// than the root's must each have two running nodes.
func (f GroupFault) Victims(ctx context.Context, c *cluster.Cluster, root string, running []string) ([]string, error) {
	r := roles{root: root}
	for _, names := range c.Groups() {
		if !slices.Contains(names, root) {
			r.group = slices.DeleteFunc(names, func(name string) bool { return !slices.Contains(running, name) })
		}
	}
	n, err := c.Node(r.group[0])
	if err != nil {
		return nil, err
	}
	status, err := n.Client().Status(ctx)
	if err != nil {
		return nil, err
	}
	if r.leader = status.Leader; !slices.Contains(r.group, r.leader) || !slices.Contains(running, root) {
		return nil, fmt.Errorf("choose the victims: the leader %q or the root %q is not running", r.leader, root)
	}
	return f.choose(r), nil
}
