package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"rollcall/tests/lab/cluster"
)

// cost is what a process has taken from its host, since it began or in a second.
type cost struct {
	processor time.Duration
	switches  float64 // between threads
}

func costOf(pid int) (c cost, err error) {
	var ts unix.Timespec
	const scheduled = 2 // CPUCLOCK_SCHED: see clock_getcpuclockid(3)
	if err := unix.ClockGettime(int32(^pid<<3|scheduled), &ts); err != nil {
		return c, fmt.Errorf("read the processor time of process %d: %w", pid, err)
	}
	c.processor = time.Duration(ts.Nano())
	switches, err := contextSwitches(pid)
	c.switches = float64(switches)
	return c, err
}

func costsOf(pids []int) ([]cost, error) {
	costs := make([]cost, len(pids))
	for i, pid := range pids {
		var err error
		if costs[i], err = costOf(pid); err != nil {
			return nil, err
		}
	}
	return costs, nil
}

// costsIn is what each process takes in a second, in the mean of a span.
func costsIn(ctx context.Context, span time.Duration, pids []int) ([]cost, error) {
	before, err := costsOf(pids)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	select {
	case <-time.After(span):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	after, err := costsOf(pids)
	seconds := time.Since(began).Seconds()
	for i := range after {
		after[i].processor = time.Duration(float64(after[i].processor-before[i].processor) / seconds)
		after[i].switches = max(0, after[i].switches-before[i].switches) / seconds // threads that ended took theirs along
	}
	return after, err
}

// pidsOf are those of a cluster's daemons.
func pidsOf(c *cluster.Cluster) (pids []int) {
	for _, n := range c.Nodes() {
		pids = append(pids, n.PID())
	}
	return pids
}

// atRest returns when the daemons together have next to nothing to do. After a host's return they write down and tell
// of it, and make the connections that the next crash will need: each on its own host, but here on the same few
// processors. No event tells when that is over.
func atRest(ctx context.Context, c *cluster.Cluster) error {
	const span, busy = 100 * time.Millisecond, 50 * time.Millisecond // … in a second
	for {
		costs, err := costsIn(ctx, span, pidsOf(c))
		if err != nil {
			return fmt.Errorf("wait until the daemons are at rest: %w", cmp.Or(context.Cause(ctx), err))
		}
		var sum time.Duration
		for _, one := range costs {
			sum += one.processor
		}
		if sum < busy {
			return nil
		}
	}
}

// contextSwitches sums up those of all threads of a process. A thread that ends takes its
// own along.
func contextSwitches(pid int) (uint64, error) {
	tasks, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
	if err != nil || len(tasks) == 0 {
		return 0, fmt.Errorf("count context switches: process %d has ended", pid)
	}
	sum := uint64(0)
	for _, task := range tasks {
		b, err := os.ReadFile(task)
		if err != nil {
			continue // the thread has ended
		}
		for line := range bytes.Lines(b) {
			name, value, _ := bytes.Cut(line, []byte(":"))
			if bytes.HasSuffix(name, []byte("voluntary_ctxt_switches")) {
				n, err := strconv.ParseUint(string(bytes.TrimSpace(value)), 10, 64)
				if err != nil {
					return 0, fmt.Errorf("count context switches: %w", err)
				}
				sum += n
			}
		}
	}
	return sum, nil
}

// burden is what the processes of a service cost the nodes of a cluster.
type burden struct {
	start []cost // until all agreed
	rest  []cost // in a second while nothing happens
}

const (
	calm     = 25 * time.Second // after which daemons have closed the connections that the start took
	restSpan = 20 * time.Second // several naps of a daemon
)

// weigh measures processes that have just agreed.
func weigh(ctx context.Context, pids []int) (b burden, err error) {
	if b.start, err = costsOf(pids); err != nil {
		return b, err
	}
	select {
	case <-time.After(calm):
	case <-ctx.Done():
		return b, ctx.Err()
	}
	b.rest, err = costsIn(ctx, restSpan, pids)
	return b, err
}

// row tells what a node's process takes: the median, and the most.
func (b *burden) row(name string) string {
	var start, rest sample
	var switches []float64
	for i := range b.start {
		start, rest = append(start, b.start[i].processor), append(rest, b.rest[i].processor)
		switches = append(switches, b.rest[i].switches)
	}
	slices.Sort(switches)
	return fmt.Sprintf("%s\t%s / %s\t%s / %s\t%.0f / %.0f\t\n", name, milliseconds(start.at(0.5)), milliseconds(start.at(1)),
		milliseconds(rest.at(0.5)), milliseconds(rest.at(1)), switches[(len(switches)-1)/2], switches[len(switches)-1])
}

// burdens prints what daemons cost, and what another service does.
func burdens(out io.Writer, daemons *burden, peer *peerResult) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "a node's processor time, p50 / max\tto start\ta second at rest\tcontext switches a second\t")
	fmt.Fprint(w, daemons.row("rollcalld"))
	if peer != nil {
		fmt.Fprint(w, peer.burden.row(peer.program))
	}
	if err := w.Flush(); err != nil || peer == nil {
		return err
	}
	_, err := fmt.Fprintf(out, "%s: all agree after %s; crash to first removal %s at p50, %s at most\n",
		peer.program, milliseconds(peer.agreed), milliseconds(peer.found.at(0.5)), milliseconds(peer.found.at(1)))
	return err
}

func switchesCommand() *cobra.Command {
	var lab string
	var span time.Duration
	c := &cobra.Command{
		Use:   "switches",
		Short: "Print the context switches and the processor time of every daemon, per second",
		Args:  cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if span < time.Second {
				return fmt.Errorf("--span %v: at least 1s", span)
			}
			k, err := cluster.Find(lab)
			if err != nil {
				return err
			}
			defer k.Close()
			return switches(c.Context(), c.OutOrStdout(), k, span)
		},
	}
	nameFlag(c.Flags(), &lab, "lab")
	c.Flags().DurationVar(&span, "span", 10*time.Second, "how long to count")
	return c
}

// switches counts over the span, and prints those first that lead, the root before the leaders of groups.
func switches(ctx context.Context, out io.Writer, c *cluster.Cluster, span time.Duration) error {
	list, err := status(ctx, c)
	if err != nil {
		return err
	}
	list = slices.DeleteFunc(list, func(s nodeStatus) bool { return s.PID == 0 })
	pids := make([]int, len(list))
	for i := range list {
		pids[i] = list[i].PID
	}
	costs, err := costsIn(ctx, span, pids)
	if err != nil {
		return err
	}
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "NODE\tROLE\tLEVELS\tSWITCHES/S\tCPU MS/S\t")
	order := make([]int, len(list))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(i, j int) int { return -slices.Compare(list[i].Leads, list[j].Leads) })
	for _, i := range order {
		levels := "-"
		if len(list[i].Leads) > 0 {
			levels = strings.Trim(fmt.Sprint(list[i].Leads), "[]")
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%.1f\t%.2f\t\n", list[i].Name, list[i].Role, levels, costs[i].switches, float64(costs[i].processor)/1e6)
	}
	return w.Flush()
}
