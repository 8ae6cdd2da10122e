package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/crashes"
	"rollcall/tests/lab/peers"
)

// peerTrials is the number of crashes with which the other service is measured.
const peerTrials = 5

// peerTimeout is how long the other service may take to converge. If gossip misses an update, memberlist's agents only
// learn it from their full state exchange, which runs every 15 or 30 s.
const peerTimeout = time.Minute

// peerResult holds the measurements of another membership service, which runs next to idle Rollcall daemons.
type peerResult struct {
	program  string
	agreed   time.Duration // agreed is the time from the start until every agent listed every node.
	overhead overhead
	detected sample // detected holds the times from a crash to the first removal by any agent.
}

func measurePeer(ctx context.Context, c *cluster.Cluster, w *cluster.Watch, program string) (r *peerResult, err error) {
	r = &peerResult{program: filepath.Base(strings.Fields(program)[0])}
	began := time.Now()
	p, err := peers.Run(c, program)
	if err != nil {
		return nil, err
	}
	defer p.Terminate(syscall.SIGKILL, c.Names()...)
	for !p.Converged(ctx) {
		if err := cmp.Or(p.CheckRunning(), ctx.Err()); err != nil || time.Since(began) > peerTimeout {
			return nil, errors.Join(fmt.Errorf("%s did not converge within %v", r.program, time.Since(began)), err)
		}
	}
	r.agreed = time.Since(began)
	if r.overhead, err = measureOverhead(ctx, p.PIDs()); err != nil {
		return nil, err
	}
	for i := range peerTrials {
		victim := c.Names()[len(c.Names())-1-i%2] // Avoid the first nodes, which are the agents' contacts.
		if err := r.crash(ctx, c, w, p, victim); err != nil {
			return nil, fmt.Errorf("%s, crash of %s: %w", r.program, victim, err)
		}
	}
	return r, nil
}

func (r *peerResult) crash(ctx context.Context, c *cluster.Cluster, w *cluster.Watch, p *peers.Peers, victim string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, trialTimeout, fmt.Errorf("timed out after %v", trialTimeout))
	defer cancel()
	fault, err := c.Crash(victim)
	if err != nil {
		return err
	}
	p.Terminate(syscall.SIGKILL, victim)
	at := p.WaitForRemoval(ctx, victim, fault)
	if at == 0 {
		return errors.New("no agent detected the crash")
	}
	r.detected = append(r.detected, at.Since(fault))
	if _, _, err := crashes.Reboot(ctx, c, w, victim); err != nil {
		return err
	}
	if err := p.Start(victim); err != nil {
		return err
	}
	p.Converged(ctx)
	return nil
}
