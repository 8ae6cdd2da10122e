package job

import (
	"context"
	"slices"
	"time"

	"rollcall/cmd/internal/job/policy"
)

// attachInterval is the time between two attempts of a follower to find a daemon that was missing at its start.
const attachInterval = 2 * time.Second

// prepareFollower takes the nodes and the timing from the outer wrapper, and ignores its own options.
func (s *setup) prepareFollower(ctx context.Context, log *logger) error {
	if _, err := s.outer.nodes(); err != nil {
		return err
	}
	s.watchNothing(s.outer.hosts)
	s.config.Role, s.config.MaxNodes = policy.Follower, s.config.Candidates
	switch c, err := attachCluster(ctx, s.Socket); {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		log.printf("warning: the job's nodes are not watched from this node until its daemon answers: %v", err)
		s.awaitsDaemon = true
	case !s.follow(c):
		log.printf("warning: the job's nodes are not watched from %s, because the outer wrapper does not watch that node", c.self)
	}
	return nil
}

// follow starts to watch the outer wrapper's nodes through c. It returns false if the local node is not one of them.
func (s *setup) follow(c *cluster) bool {
	nodes, _ := s.outer.nodes() // prepareFollower has checked the list.
	self := slices.Index(nodes, policy.Node{Name: c.self, Watched: true})
	if self < 0 {
		return false
	}
	s.config = policy.Config{
		Timing: s.outer.Timing, Role: policy.Follower, Nodes: nodes, Candidates: len(nodes), MaxNodes: len(nodes),
		Self: self, Outer: s.outer.Outer,
	}
	s.cluster, c.port, c.outer = c, s.outer.Port, nodes[s.outer.Outer].Name
	c.watch(&s.config)
	return true
}

// awaitDaemon sends a cluster to attached as soon as a daemon has a valid view.
func awaitDaemon(ctx context.Context, socket string, attached chan<- *cluster) {
	for sleep(ctx, attachInterval) {
		if c, err := attachCluster(ctx, socket); err == nil && c.reader.Valid() {
			attached <- c
			return
		}
	}
}
