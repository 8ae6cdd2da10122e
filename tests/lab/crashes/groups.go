package crashes

import (
	"context"
	"fmt"
	"slices"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/view/publish"
)

// GroupTimeout is the time to allow for one GroupFault, including the victims' return.
const GroupTimeout = 60 * time.Second

// GroupFault is a kind of crash in a cluster with several groups.
type GroupFault struct {
	Name string
	// GroupRounds and TopRounds are the most consensus rounds that the removal may take in the group and at the top
	// level. GroupRounds is 0 if no member of the group survives.
	GroupRounds, TopRounds int
	victims                func(context.Context) ([]string, error)
}

// Groups crashes nodes of a cluster with several groups. All nodes must be running when Crash is called.
type Groups struct {
	Cluster *cluster.Cluster
	Watch   *cluster.Watch
}

// Faults returns the kinds of crash for a cluster with several groups.
func (g *Groups) Faults() []GroupFault {
	return []GroupFault{
		g.MemberFault(),
		g.LeaderFault(),
		g.RootFault(),
		{"a whole group", 0, 1, g.group},
	}
}

// MemberFault returns the crash of a node that leads nothing.
func (g *Groups) MemberFault() GroupFault { return GroupFault{"a member", 1, 1, g.member} }

// LeaderFault returns the crash of a group leader that is not the cluster leader.
func (g *Groups) LeaderFault() GroupFault { return GroupFault{"a group leader", 2, 1, g.groupLeader} }

// RootFault returns the crash of the cluster leader.
func (g *Groups) RootFault() GroupFault { return GroupFault{"the cluster leader", 2, 2, g.root} }

// Crash crashes the fault's victims and waits until the other nodes have removed them. It also returns the view from
// before the crash.
func (g *Groups) Crash(ctx context.Context, f GroupFault) (r *cluster.Removal, victims []string, before *publish.Document, err error) {
	if err = g.Cluster.WaitForSeats(ctx); err != nil {
		return nil, nil, nil, err
	}
	if victims, err = f.victims(ctx); err != nil {
		return nil, nil, nil, err
	}
	if before, err = g.Watch.Agreed(ctx, g.Cluster.Names()...); err != nil {
		return nil, nil, nil, err
	}
	r, err = Measure(ctx, g.Cluster, g.Watch, victims, cluster.Without(g.Cluster.Names(), victims...))
	return r, victims, before, err
}

// Rejoin reboots crashed nodes, waits until all nodes report each other as alive, and checks that the rebooted nodes
// have new incarnations. It returns the view and the time that the nodes took to agree.
func (g *Groups) Rejoin(ctx context.Context, before *publish.Document, names []string) (*publish.Document, time.Duration, error) {
	_, took, err := Reboot(ctx, g.Cluster, g.Watch, names...)
	if err != nil {
		return nil, 0, err
	}
	d, err := g.Watch.AllAlive(ctx, g.Cluster.Names()...)
	if err != nil {
		return nil, 0, err
	}
	for _, name := range names {
		if cluster.Incarnation(d, name) == cluster.Incarnation(before, name) {
			return nil, 0, fmt.Errorf("%s still has its old incarnation", name)
		}
	}
	return d, took, nil
}

// root returns the cluster leader.
func (g *Groups) root(ctx context.Context) ([]string, error) {
	d, err := g.Watch.Agreed(ctx, g.Cluster.Names()...)
	if err != nil {
		return nil, err
	}
	return []string{d.Leader}, nil
}

// otherGroup returns the members and the leader of a group that does not contain the cluster leader.
func (g *Groups) otherGroup(ctx context.Context) (names []string, leader string, err error) {
	root, err := g.root(ctx)
	if err != nil {
		return nil, "", err
	}
	groups := g.Cluster.Groups()
	names = groups[len(groups)-1]
	if slices.Contains(names, root[0]) {
		names = groups[len(groups)-2]
	}
	n, err := g.Cluster.Node(names[0])
	if err != nil {
		return nil, "", err
	}
	d, err := n.Client().Status(ctx)
	if err != nil {
		return nil, "", err
	}
	return names, d.Leader, nil
}

func (g *Groups) member(ctx context.Context) ([]string, error) {
	names, leader, err := g.otherGroup(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(names, func(n string) bool { return n != leader })
	return names[i : i+1], nil
}

func (g *Groups) groupLeader(ctx context.Context) ([]string, error) {
	_, leader, err := g.otherGroup(ctx)
	return []string{leader}, err
}

func (g *Groups) group(ctx context.Context) ([]string, error) {
	names, _, err := g.otherGroup(ctx)
	return names, err
}
