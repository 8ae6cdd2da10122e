// Package loss offers the rule of `rollcall run` for a lost node to other programs. `rollcall wait` uses a Watch, and
// the libraries for Go, C and Python start `rollcall report-loss`, which calls Report.
package loss

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/job/cluster"
	"rollcall/cmd/internal/job/loop"
	"rollcall/cmd/internal/job/policy"
	"rollcall/view/hostlist"
)

// validityPollTime is the time between two attempts to begin a watch while the view is not valid.
const validityPollTime = 100 * time.Millisecond

// Watch applies the wrapper's rule for a lost node on behalf of another program.
type Watch struct {
	cluster *cluster.Cluster
	config  policy.Config
	nodes   []string // nodes lists the nodes as the caller wrote them.
	members cluster.Names
}

// unknownNodesError lists the names that belong to no node.
type unknownNodesError []string

func (e unknownNodesError) Error() string {
	return fmt.Sprintf("the cluster has never had a member named %.300s; rollcall view lists the names", hostlist.Fold(e))
}

// NewWatch waits until the daemon at the socket has a valid view, and finds the members that the nodes refer to. It
// fails if a name belongs to none.
func NewWatch(ctx context.Context, socket string, nodes []string) (*Watch, error) {
	c, err := cluster.Open(ctx, socket)
	for errors.Is(err, cluster.ErrNoValidView) {
		if !interruptible.Sleep(ctx, validityPollTime) {
			return nil, ctx.Err()
		}
		c, err = cluster.Open(ctx, socket)
	}
	if err != nil {
		return nil, err
	}
	members, _ := c.Identify(ctx, nodes, nil)
	var unknown unknownNodesError
	var names []string
	for _, written := range nodes {
		names = append(names, members[written])
		if members[written] == "" {
			unknown = append(unknown, written)
		}
	}
	if unknown != nil {
		return nil, unknown
	}
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	config := policy.Config{Timing: c.Timing, Candidates: len(names), MaxNodes: len(names), Self: len(names)}
	for _, name := range append(names, c.Self) {
		config.Nodes = append(config.Nodes, policy.Node{Name: name, Watched: true})
	}
	c.Watch(&config)
	return &Watch{cluster: c, config: config, nodes: nodes, members: members}, nil
}

// Wait blocks until one of the nodes is lost, or all of them if all is true. It returns the lost nodes under the names
// that the caller gave, also if ctx is done first. It must be called only once.
func (w *Watch) Wait(ctx context.Context, all bool) (lost []string, err error) {
	err = loop.Watch(ctx, w.cluster, w.config, func(names []string) bool {
		slices.Sort(names)
		lost = slices.DeleteFunc(slices.Clone(w.nodes), func(written string) bool {
			_, isLost := slices.BinarySearch(names, w.members[written])
			return !isLost
		})
		return len(lost) == len(w.nodes) || (len(lost) > 0 && !all)
	})
	return lost, err
}

// IsReachable reports whether the daemon of a member answers a TCP probe.
func (w *Watch) IsReachable(ctx context.Context, member string) bool {
	return w.cluster.Probe(ctx, member) == policy.Reachable
}
