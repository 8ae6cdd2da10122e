package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/netlab"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// vmsTimeout limits the VM demo, which boots eleven kernels on emulated CPUs.
const vmsTimeout = 8 * time.Minute

const vmsPerHost = 2

// VMs demonstrates VM failover on a cluster in which every node hosts VMs. The directory images must contain the files
// vmlinuz and node.img.
func VMs(ctx context.Context, out io.Writer, o cluster.Options, images string) error {
	if _, err := os.Stat(images); err != nil {
		return fmt.Errorf("find the VM boot images: %w; build them with: make run-machines", err)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, vmsTimeout, fmt.Errorf("timed out after %v", vmsTimeout))
	defer cancel()
	return withSession(ctx, out, o, func(s *session) error {
		if err := os.CopyFS(s.cluster.Images(), os.DirFS(images)); err != nil {
			return fmt.Errorf("copy the VM boot images: %w", err)
		}
		return failVMHosts(ctx, s)
	})
}

// failVMHosts creates the VMs, and then crashes one host and disconnects another.
func failVMHosts(ctx context.Context, s *session) error {
	hosts := s.cluster.Names()
	if err := s.cluster.StartVMD(hosts...); err != nil {
		return err
	}
	began := time.Now()
	h := &vmSession{session: s, spared: hosts[0]}
	if err := h.create(ctx, vmsPerHost*len(hosts)); err != nil {
		return fmt.Errorf("create VMs: %w", err)
	}
	d, err := h.observer().waitForView(ctx, len(h.vms))
	if err != nil {
		return err
	}
	fmt.Fprintf(s.out, "\n%d VMs on %s formed their own Rollcall cluster after %v. This is the view inside one VM:\n\n",
		len(h.vms), hostlist.Fold(hosts), time.Since(began).Round(time.Millisecond))
	if err := publish.Table(s.out, d); err != nil {
		return err
	}

	// Spare the host of the VM in the lowest slot, because half of the VMs are only a quorum if they include that one.
	inView := d.Members[:len(cluster.Members(d))] // Nodes that are not in the view are listed last.
	first := slices.MinFunc(inView, func(a, b publish.Member) int { return int(a.Slot) - int(b.Slot) })
	for _, m := range h.vms {
		if m.Name == first.Name {
			h.spared = m.Host
		}
	}
	others := cluster.Without(hosts, h.spared)
	if others[0] == s.first.Leader { // Do not crash the leader, because that takes an extra round.
		slices.Reverse(others)
	}
	if err := h.crash(ctx, others[0]); err != nil {
		return fmt.Errorf("crash of %s: %w", others[0], err)
	}
	if err := s.rejoin(ctx, others[0]); err != nil {
		return fmt.Errorf("boot of %s: %w", others[0], err)
	}
	if err := s.cluster.StartVMD(others[0]); err != nil {
		return err
	}
	if err := h.disconnect(ctx, others[1]); err != nil {
		return fmt.Errorf("disconnect %s: %w", others[1], err)
	}
	return h.reconnect(ctx, others[1])
}

// crash crashes a host and prints the timeline of its VMs' failover.
func (s *vmSession) crash(ctx context.Context, victim string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	lost := s.vmsOn(victim)
	missed := s.observer().watchAbsence(ctx, len(s.vms), lost)
	fault, err := s.cluster.Crash(victim)
	if err != nil {
		return err
	}
	s.alive = cluster.Without(s.alive, victim)
	r, err := s.watch.Removed(ctx, fault, []string{victim}, s.alive)
	if err != nil {
		return err
	}
	starts, err := s.waitForFailover(ctx, lost, victim)
	if err != nil {
		return err
	}
	own := <-missed
	if own.err != nil {
		return own.err
	}
	fmt.Fprintf(s.out, "\nCrashed %s, which was running %s. Times are measured from the crash:\n\n", victim, hostlist.Fold(lost))
	l := newTimeline(s.out, r, "links cut and all processes killed")
	l.missed()
	l.failover(starts)
	l.at("VMs removed", own.goneAt, fmt.Sprintf("from the VMs' own cluster, in epoch %d", own.gone.Epoch))
	l.at("VMs rejoined", own.backAt, fmt.Sprintf("after rebooting, in epoch %d", own.back.Epoch))
	return errors.Join(l.Flush(), s.cluster.Clear(victim))
}

// disconnect cuts a host's link to the other hosts but leaves its VMs' link up. It checks that the VMs are fenced
// before other hosts restart them.
func (s *vmSession) disconnect(ctx context.Context, victim string) error {
	lost := s.vmsOn(victim)
	captured := &lastFrame{steady: make(chan struct{})}
	stopCapture, err := s.cluster.Network().Capture(func(p netlab.Packet) {
		if p.Node == victim {
			captured.record(p)
		}
	})
	if err != nil {
		return err
	}
	stopPings, err := s.pingContinuously(lost)
	if err != nil {
		_, failed := stopCapture()
		return errors.Join(err, failed)
	}
	fault, r, starts, err := s.cutAndWait(ctx, victim, lost, captured)
	dropped, countErr := s.fencedFrames(victim, lost)
	stopPings()
	missed, captureErr := stopCapture()
	if err := errors.Join(err, countErr, captureErr); err != nil {
		return err
	}
	next := slices.MinFunc(starts, func(a, b vmStart) int { return int(a.at.Since(b.at)) })
	fmt.Fprintf(s.out, "\nDisconnected %s from the other hosts while it kept running %s:\n\n", victim, hostlist.Fold(lost))
	l := newTimeline(s.out, r, "host link cut; VM link still up")
	l.missed()
	l.at("last frame from its VMs", captured.last, fmt.Sprintf("the fence on %[2]s dropped %[1]d later frames", dropped, victim))
	l.failover(starts)
	fmt.Fprintf(l, "  safety margin\t%9s\tfrom the last frame to the first restart\n", milliseconds(next.at.Since(captured.last)))
	if err := l.Flush(); err != nil {
		return err
	}
	switch {
	case missed > 0:
		return fmt.Errorf("the capture missed %d frames", missed)
	case captured.last < fault:
		return errors.New("the VMs were already silent before the fault")
	case dropped == 0:
		return errors.New("the VMs sent nothing after the fence closed, so the fence was not tested")
	case captured.last >= next.at:
		return fmt.Errorf("%s was restarted %v before the last frame from the old host's VMs", next.vm, captured.last.Since(next.at))
	}
	return nil
}

// cutAndWait waits until the VMs answer pings, disconnects their host, and waits until other hosts have restarted them.
func (s *vmSession) cutAndWait(
	ctx context.Context, victim string, lost []string, captured *lastFrame,
) (fault rules.Time, r *cluster.Removal, starts []vmStart, err error) {
	select {
	case <-captured.steady:
	case <-ctx.Done():
		return 0, nil, nil, fmt.Errorf("wait for the VMs to answer pings: %w", context.Cause(ctx))
	}
	fault = plane.Now()
	if err = s.cluster.CutRail(0, netlab.Closed, victim); err == nil {
		r, err = s.watch.Removed(ctx, fault, []string{victim}, cluster.Without(s.alive, victim))
	}
	if err == nil {
		starts, err = s.waitForFailover(ctx, lost, victim)
	}
	return fault, r, starts, err
}

// reconnect heals a disconnected host, and checks that it stops its old VMs and that no VM moves.
func (s *vmSession) reconnect(ctx context.Context, name string) error {
	began, before := time.Now(), s.vms
	if err := s.cluster.HealRail(0, name); err != nil {
		return err
	}
	if _, err := s.watch.AllAlive(ctx, s.alive...); err != nil {
		return err
	}
	if err := s.waitForVMsStopped(ctx, name); err != nil {
		return err
	}
	if err := s.refresh(ctx); err != nil {
		return err
	}
	for i, m := range s.vms {
		if m.Host != before[i].Host {
			return fmt.Errorf("%s moved from %s to %s when %s was reconnected", m.Name, before[i].Host, m.Host, name)
		}
	}
	_, err := fmt.Fprintf(s.out, "\nReconnected %s. It stopped its old copies of the VMs after %v, and the new copies keep running.\n",
		name, time.Since(began).Round(time.Millisecond))
	return err
}
