package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/tests/lab/bench/report"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/crashes"
	"rollcall/tests/lab/peers"
)

// rollcall returns Rollcall as a contender.
func rollcall(o cluster.Options, interval time.Duration) contender {
	o.Interval = interval
	return contender{
		Name:    report.Name{Service: report.Rollcall, Setting: fmt.Sprintf("%s x %d", report.Duration(interval), o.Rounds)},
		options: o,
	}
}

// rollcallService implements service for Rollcall.
type rollcallService struct {
	cluster *cluster.Cluster
	watch   *cluster.Watch
	root    string // root is the leader of the last view on which all nodes agreed.
}

func startRollcall(ctx context.Context, o cluster.Options) (*rollcallService, error) {
	// This is shorter than the lab's own limit, which allows for a busy host.
	ctx, cancel := withTimeout(ctx, trialTimeout+time.Duration(o.Nodes)*time.Second/2)
	defer cancel()
	c, d, err := cluster.Launch(ctx, io.Discard, o)
	if err != nil {
		return nil, err
	}
	w, err := c.Watch(c.Names()...)
	if err != nil {
		return nil, errors.Join(err, c.Down())
	}
	return &rollcallService{cluster: c, watch: w, root: d.Leader}, nil
}

func (s *rollcallService) lab() *cluster.Cluster { return s.cluster }

func (s *rollcallService) leader() string { return s.root }

func (s *rollcallService) pid(node string) int {
	n, err := s.cluster.Node(node)
	if err != nil {
		return 0
	}
	return n.PID()
}

func (s *rollcallService) crash(ctx context.Context, victim string) (detection, boot time.Duration, err error) {
	ctx, cancel := withTimeout(ctx, trialTimeout)
	defer cancel()
	r, err := crashes.Measure(ctx, s.cluster, s.watch, []string{victim}, cluster.Without(s.cluster.Names(), victim))
	if err != nil {
		return 0, 0, err
	}
	d, boot, err := crashes.Reboot(ctx, s.cluster, s.watch, victim)
	if err != nil {
		return 0, 0, err
	}
	s.root = d.Leader
	return r.Since(r.Last().At), boot, nil
}

func (s *rollcallService) groupLeaders(ctx context.Context) (leaders []string, err error) {
	ctx, cancel := withTimeout(ctx, trialTimeout)
	defer cancel()
	d, err := s.cluster.Nodes()[0].Client().Tree(ctx)
	if err != nil {
		return nil, fmt.Errorf("find the leaders: %w", err)
	}
	s.root = d.Leader
	for _, g := range d.Groups {
		if g.Leader == "" {
			return nil, fmt.Errorf("find the leaders: group %d has none", g.Group)
		}
		leaders = append(leaders, g.Leader)
	}
	return leaders, nil
}

func (s *rollcallService) elections(since rules.Time) (n int) {
	for _, name := range s.cluster.Names() {
		n += countElections(s.watch.State(name).Events, since, plane.Now())
	}
	return n
}

func (s *rollcallService) converge(ctx context.Context) error {
	ctx, cancel := withTimeout(ctx, trialTimeout)
	defer cancel()
	d, err := s.watch.Agreed(ctx, s.cluster.Names()...)
	if err == nil {
		s.root = d.Leader
	}
	return err
}

func (s *rollcallService) removals(since rules.Time) (removals []peers.Removal) {
	for _, name := range s.cluster.Names() {
		for _, e := range s.watch.State(name).Events {
			if at := rules.Time(e.InstallNS); e.Kind == protocol.EventInstalled.String() && e.Top && at >= since {
				for _, removed := range e.Removed {
					removals = append(removals, peers.Removal{By: name, Node: removed, At: at})
				}
			}
		}
	}
	return removals
}

func (s *rollcallService) unobserved() (resume func()) { return s.watch.EventsOnly() }

func (s *rollcallService) stop() error {
	s.watch.Stop()
	return s.cluster.Down()
}
