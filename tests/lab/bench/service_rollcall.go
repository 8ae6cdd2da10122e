package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"rollcall/control"
	"rollcall/tests/lab/bench/report"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/crashes"
	"rollcall/tests/lab/noise"
	"rollcall/tests/lab/peers"
)

// rollcall returns Rollcall as a contender.
func rollcall(o cluster.Options, interval time.Duration) contender {
	o.Interval = interval
	return contender{
		Name: report.Name{Service: report.Rollcall, Setting: fmt.Sprintf("%s x %d", report.Duration(interval), o.Rounds)},
		start: func(ctx context.Context, nodes int) (service, error) {
			o.Nodes = nodes
			return startRollcall(ctx, o)
		},
	}
}

// rollcallService implements service for Rollcall.
type rollcallService struct {
	cluster *cluster.Cluster
	watch   *cluster.Watch
	root    string            // root is the leader of the last view on which all nodes agreed.
	moved   map[string]string // moved holds the cpusSetting of each node that has been moved.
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
	return &rollcallService{cluster: c, watch: w, root: d.Leader, moved: map[string]string{}}, nil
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

// cpusSetting returns the configuration line that confines a daemon to one CPU.
func cpusSetting(cpu int) string { return fmt.Sprintf(`cpus = "%d"`, cpu) }

// move restarts a member's daemon with a new cpus setting, because only the daemon can move its silence timer. The
// cluster's Options.Extra must be a cpusSetting.
func (s *rollcallService) move(ctx context.Context, node string, cpu int) error {
	if cpusSetting(cpu) == cmp.Or(s.moved[node], s.cluster.Options().Extra) {
		return nil
	}
	s.moved[node] = cpusSetting(cpu)
	n, err := s.cluster.Node(node)
	if err != nil {
		return err
	}
	ctx, cancel := withTimeout(ctx, trialTimeout)
	defer cancel()
	if node == s.root {
		return s.moveLeader(ctx, n, cpu)
	}
	config, err := os.ReadFile(n.Config())
	if err != nil {
		return err
	}
	_, rest, _ := strings.Cut(string(config), "\n")
	if err := os.WriteFile(n.Config(), []byte(cpusSetting(cpu)+"\n"+rest), 0); err != nil {
		return err
	}
	if err := s.cluster.Restart(node); err != nil {
		return err
	}
	return s.cluster.WaitForAPI(ctx, node)
}

// moveLeader moves the leader's threads and its heartbeat clock from outside, because a restart would transfer the
// leadership.
func (s *rollcallService) moveLeader(ctx context.Context, n *cluster.Node, cpu int) error {
	if err := noise.Confine(n.PID(), cpu); err != nil || s.cluster.Options().Attach == "socket" {
		return err
	}
	const clockDevices = "rc-*"
	if err := s.cluster.Network().SteerDevices(n.Name, clockDevices, cpu); err != nil {
		return err
	}
	for {
		status, err := n.Client().Status(ctx)
		if err == nil && (status.Pacing.CPU == cpu || status.Role != "leader") {
			return nil
		}
		if err := cmp.Or(err, sleep(ctx, s.cluster.Options().Interval)); err != nil {
			return fmt.Errorf("wait until the heartbeat clock of %s runs on CPU %d: %w", n.Name, cpu, err)
		}
	}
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

func (s *rollcallService) removals(since control.Time) (removals []peers.Removal) {
	for _, name := range s.cluster.Names() {
		for _, e := range s.watch.State(name).Events {
			if at := control.Time(e.InstallNS); e.Kind == control.EventInstalled.String() && e.Top && at >= since {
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
