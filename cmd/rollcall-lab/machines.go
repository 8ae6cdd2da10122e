package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"rollcall/control"
	"rollcall/dataplane"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/netlab"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// machinesWithin bounds the demonstration: eleven kernels boot, each on a processor that is emulated.
const machinesWithin = 8 * time.Minute

const machinesPerHost = 2

func machinesCommand() *cobra.Command {
	images := ""
	o := cluster.Options{Nodes: 3, Machines: []string{"n01", "n02", "n03"}, Interval: 10 * time.Millisecond, Tied: true}
	c := &cobra.Command{
		Use:   "machines",
		Short: "Show virtual machines go on when a host crashes, and when one is cut off",
		Long: `Show a virtual cluster of six machines on three hosts. One host crashes, and the others start its
machines. Another one is cut off: it lives, and so do its machines, but what they send is dropped
before others start them. The machines are emulated, also where there is KVM.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if _, err := os.Stat(images); err != nil {
				return fmt.Errorf("find what machines boot: %w; make run-machines makes it", err)
			}
			ctx, cancel := context.WithTimeoutCause(c.Context(), machinesWithin, fmt.Errorf("not within %v", machinesWithin))
			defer cancel()
			return demonstrate(ctx, c.OutOrStdout(), o, func(s *story) error {
				if err := os.CopyFS(s.cluster.Images(), os.DirFS(images)); err != nil {
					return fmt.Errorf("copy what machines boot: %w", err)
				}
				return machines(ctx, s)
			})
		},
	}
	nameFlag(c.Flags(), &o.Lab, "machines")
	c.Flags().StringVar(&o.Daemon, "daemon", "", "path of rollcalld, with rollcall-vmd beside it (default: beside this program, or in the PATH)")
	c.Flags().StringVar(&images, "images", madeImages(),
		"`folder` with vmlinuz and node.img, where rollcalld has http = \":7747\"")
	return c
}

// machines tells of virtual machines whose hosts fail.
func machines(ctx context.Context, s *story) error {
	hosts := s.cluster.Names()
	if err := s.cluster.StartVMD(hosts...); err != nil {
		return err
	}
	began := time.Now()
	h := &hosting{story: s, spared: hosts[0]}
	if err := h.create(ctx, machinesPerHost*len(hosts)); err != nil {
		return fmt.Errorf("create machines: %w", err)
	}
	d, err := h.guest().has(ctx, len(h.machines))
	if err != nil {
		return err
	}
	fmt.Fprintf(s.out, "\n%d virtual machines on %s agree after %v. This is the view that one of them has:\n\n",
		len(h.machines), hostlist.Fold(hosts), time.Since(began).Round(time.Millisecond))
	if err := publish.Table(s.out, d); err != nil {
		return err
	}

	// Half of the machines are a quorum only with the one in the lowest slot: its host is spared.
	inView := d.Members[:len(cluster.Members(d))] // others come after them
	first := slices.MinFunc(inView, func(a, b publish.Member) int { return int(a.Slot) - int(b.Slot) })
	for _, m := range h.machines {
		if m.Name == first.Name {
			h.spared = m.Host
		}
	}
	others := without(hosts, h.spared)
	if others[0] == s.first.Leader { // whose crash takes a round more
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
	if err := h.cutOff(ctx, others[1]); err != nil {
		return fmt.Errorf("cutting %s off: %w", others[1], err)
	}
	return h.comesBack(ctx, others[1])
}

// crash ends a host, and shows how its machines go on.
func (h *hosting) crash(ctx context.Context, victim string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	lost := h.on(victim)
	missed := h.guest().misses(ctx, len(h.machines), lost)
	fault, err := h.cluster.Crash(victim)
	if err != nil {
		return err
	}
	h.alive = without(h.alive, victim)
	r, err := h.watch.Removed(ctx, fault, []string{victim}, h.alive)
	if err != nil {
		return err
	}
	starts, err := h.startedElsewhere(ctx, lost, victim)
	if err != nil {
		return err
	}
	own := <-missed
	if own.err != nil {
		return own.err
	}
	fmt.Fprintf(h.out, "\nCrash of %s, which ran %s:\n\n", victim, hostlist.Fold(lost))
	l := newLines(h.out, r, "links closed, all processes killed")
	l.missed()
	l.placed(starts)
	l.at("machines' own view", own.goneAt, fmt.Sprintf("epoch %d, without them", own.gone.Epoch))
	l.at("again", own.backAt, fmt.Sprintf("epoch %d, with them, booted anew", own.back.Epoch))
	return errors.Join(l.Flush(), h.cluster.Clear(victim))
}

// cutOff takes a host's link to the others away, not that of its machines, and shows that these are silent before
// others start them.
func (h *hosting) cutOff(ctx context.Context, victim string) error {
	lost := h.on(victim)
	heard := &lastFrame{steady: make(chan struct{})}
	stopCapture, err := h.cluster.Network().Capture(func(p netlab.Packet) {
		if p.Node == victim {
			heard.note(p)
		}
	})
	if err != nil {
		return err
	}
	stopCalls, err := h.callOften(lost)
	if err != nil {
		_, failed := stopCapture()
		return errors.Join(err, failed)
	}
	fault, r, starts, err := h.cutWhile(ctx, victim, lost, heard)
	dropped, uncounted := h.dropped(victim, lost)
	stopCalls()
	missed, uncaught := stopCapture()
	if err := errors.Join(err, uncounted, uncaught); err != nil {
		return err
	}
	next := slices.MinFunc(starts, func(a, b start) int { return int(a.at.Since(b.at)) })
	fmt.Fprintf(h.out, "\n%s is cut off from the other hosts, and goes on with %s:\n\n", victim, hostlist.Fold(lost))
	l := newLines(h.out, r, "its link to the hosts closed, that of its machines open")
	l.missed()
	l.at("its machines' last frame", heard.last, fmt.Sprintf("at the bridge; %d more were dropped on %s", dropped, victim))
	l.placed(starts)
	fmt.Fprintf(l, "  silence\t%9s\tfrom the last frame to the first start\n", milliseconds(next.at.Since(heard.last)))
	if err := l.Flush(); err != nil {
		return err
	}
	switch {
	case missed > 0:
		return fmt.Errorf("%d frames at the bridge were not seen", missed)
	case heard.last < fault:
		return errors.New("its machines were silent before")
	case dropped == 0:
		return errors.New("its machines sent nothing more, so it is not known whether that would have been dropped")
	case heard.last >= next.at:
		return fmt.Errorf("%s was started %v before the last frame of the machines there", next.machine, heard.last.Since(next.at))
	}
	return nil
}

// cutWhile cuts a host off whose machines are heard, and returns when others have started them.
func (h *hosting) cutWhile(ctx context.Context, victim string, lost []string, heard *lastFrame) (fault control.Time, r *cluster.Removal, starts []start, err error) {
	select {
	case <-heard.steady:
	case <-ctx.Done():
		return 0, nil, nil, fmt.Errorf("wait for its machines to answer: %w", context.Cause(ctx))
	}
	fault = dataplane.Now()
	if err = h.cluster.CutRail(0, netlab.Closed, victim); err == nil {
		r, err = h.watch.Removed(ctx, fault, []string{victim}, without(h.alive, victim))
	}
	if err == nil {
		starts, err = h.startedElsewhere(ctx, lost, victim)
	}
	return fault, r, starts, err
}

// comesBack heals a host that was cut off, which ends its old machines.
func (h *hosting) comesBack(ctx context.Context, name string) error {
	began, before := time.Now(), h.machines
	if err := h.cluster.HealRail(0, name); err != nil {
		return err
	}
	if _, err := h.watch.AllAlive(ctx, h.alive...); err != nil {
		return err
	}
	if err := h.ended(ctx, name); err != nil {
		return err
	}
	if err := h.look(ctx); err != nil {
		return err
	}
	for i, m := range h.machines {
		if m.Host != before[i].Host {
			return fmt.Errorf("%s moved from %s to %s when %s came back", m.Name, before[i].Host, m.Host, name)
		}
	}
	_, err := fmt.Fprintf(h.out, "\n%s is back, and has ended its old machines after %v. The new ones stay where they are.\n",
		name, time.Since(began).Round(time.Millisecond))
	return err
}
