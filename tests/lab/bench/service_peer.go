package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"rollcall/control/rules"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/peers"
)

// peerTimeout is how long another service may take to converge. If gossip misses an update, memberlist's agents only
// learn it from their full state exchange, which runs every 15 or 30 s.
const peerTimeout = time.Minute

func startPeer(ctx context.Context, o cluster.Options, agent peers.Service) (service, error) {
	c, err := cluster.Build(o)
	if err != nil {
		return nil, err
	}
	s := &peerService{cluster: c, agent: agent}
	if err := s.restart(ctx); err != nil {
		return nil, errors.Join(err, s.stop())
	}
	return s, nil
}

// errUnstable means that a service did not converge, did not stay at rest, or did not remove a crashed node in time.
var errUnstable = errors.New("unstable")

// peerService implements service for another membership service. No Rollcall daemon runs in its lab.
type peerService struct {
	cluster *cluster.Cluster
	agent   peers.Service
	peers   *peers.Peers
	earlier []peers.Removal // earlier holds the removals from before the last restart.
}

// restart replaces all agents, and waits until they have converged.
func (s *peerService) restart(ctx context.Context) (err error) {
	if s.peers != nil {
		s.peers.Terminate(syscall.SIGKILL, s.cluster.Names()...)
		s.earlier = s.removals(0)
	}
	if s.peers, err = peers.RunService(s.cluster, s.agent); err != nil {
		return err
	}
	within := s.timeout()
	if !s.converged(ctx, within) {
		return cmp.Or(s.peers.CheckRunning(), ctx.Err(), fmt.Errorf("%w: the agents did not converge within %v", errUnstable, within))
	}
	return nil
}

func (s *peerService) converged(ctx context.Context, within time.Duration) bool {
	ctx, cancel := withTimeout(ctx, within)
	defer cancel()
	for !s.peers.Converged(ctx) {
		if ctx.Err() != nil || s.peers.CheckRunning() != nil {
			return false
		}
	}
	return true
}

func (s *peerService) lab() *cluster.Cluster { return s.cluster }

func (s *peerService) leader() string { return "" }

func (s *peerService) pid(node string) int { return s.peers.PID(node) }

// crash does not measure the boot time, because the agents' retry timers would determine it.
func (s *peerService) crash(ctx context.Context, victim string) (detection, boot time.Duration, err error) {
	fault, err := s.cluster.Halt(victim)
	if err != nil {
		return 0, 0, err
	}
	s.peers.Signal(syscall.SIGSTOP, victim)
	wait, cancel := withTimeout(ctx, s.timeout())
	defer cancel()
	last := s.peers.WaitForAll(wait, victim, fault)
	if last == 0 {
		return 0, 0, cmp.Or(ctx.Err(), fmt.Errorf("%w: not every agent removed %s after its crash", errUnstable, victim))
	}
	s.peers.Terminate(syscall.SIGKILL, victim)
	if err := errors.Join(s.cluster.Heal(victim), s.peers.Start(victim)); err != nil {
		return 0, 0, err
	}
	return last.Since(fault), 0, s.converge(ctx)
}

// timeout limits a start or a removal. By default, corosync needs 1.43 s longer for each node.
func (s *peerService) timeout() time.Duration {
	return peerTimeout + time.Duration(len(s.cluster.Names()))*2*time.Second
}

func (s *peerService) groupLeaders(context.Context) ([]string, error) { return nil, nil }

func (s *peerService) elections(rules.Time) int { return 0 }

// converge restarts the agents if they are slow to recover, because the benchmark does not measure recovery.
func (s *peerService) converge(ctx context.Context) error {
	if s.converged(ctx, 2*time.Second) {
		return nil
	}
	if err := cmp.Or(ctx.Err(), s.peers.CheckRunning()); err != nil {
		return err
	}
	return s.restart(ctx)
}

func (s *peerService) removals(since rules.Time) []peers.Removal {
	all := append(slices.Clone(s.earlier), s.peers.Removals(0)...)
	return slices.DeleteFunc(all, func(r peers.Removal) bool { return r.At < since })
}

func (s *peerService) unobserved() (resume func()) { return func() {} }

func (s *peerService) stop() error {
	s.peers.Terminate(syscall.SIGKILL, s.cluster.Names()...)
	return s.cluster.Down()
}
