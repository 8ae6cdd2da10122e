// Package cost measures the CPU time and the context switches of the processes in a lab.
package cost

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

	"golang.org/x/sys/unix"

	"rollcall/tests/lab/cluster"
)

// Usage is the resource usage of a process, either since it started or per second.
type Usage struct {
	CPU      time.Duration
	Switches float64 // Switches counts context switches.
}

func total(pid int) (c Usage, err error) {
	var ts unix.Timespec
	const scheduled = 2 // CPUCLOCK_SCHED; see clock_getcpuclockid(3).
	if err := unix.ClockGettime(int32(^pid<<3|scheduled), &ts); err != nil {
		return c, fmt.Errorf("read the CPU time of process %d: %w", pid, err)
	}
	c.CPU = time.Duration(ts.Nano())
	switches, err := contextSwitches(pid)
	c.Switches = float64(switches)
	return c, err
}

// Totals returns the usage of each process since it started.
func Totals(pids []int) ([]Usage, error) {
	costs := make([]Usage, len(pids))
	for i, pid := range pids {
		var err error
		if costs[i], err = total(pid); err != nil {
			return nil, err
		}
	}
	return costs, nil
}

// Rates returns the average usage per second of each process during the given time.
func Rates(ctx context.Context, span time.Duration, pids []int) ([]Usage, error) {
	before, err := Totals(pids)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	select {
	case <-time.After(span):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	after, err := Totals(pids)
	seconds := time.Since(began).Seconds()
	for i := range after {
		after[i].CPU = time.Duration(float64(after[i].CPU-before[i].CPU) / seconds)
		// The count drops when a thread exits.
		after[i].Switches = max(0, after[i].Switches-before[i].Switches) / seconds
	}
	return after, err
}

// DaemonPIDs returns the process IDs of a cluster's daemons.
func DaemonPIDs(c *cluster.Cluster) (pids []int) {
	for _, n := range c.Nodes() {
		pids = append(pids, n.PID())
	}
	return pids
}

// WaitIdle waits until the daemons of a cluster use almost no CPU time.
//
// After a node rejoins, each daemon writes and publishes the new view and opens the connections that it will need at
// the next failure. In a lab that work competes for a few CPUs and would distort the next measurement. No event signals
// its end.
func WaitIdle(ctx context.Context, c *cluster.Cluster) error {
	// busy is the limit for the daemons' total CPU time per second.
	const span, busy = 100 * time.Millisecond, 50 * time.Millisecond
	for {
		costs, err := Rates(ctx, span, DaemonPIDs(c))
		if err != nil {
			return fmt.Errorf("wait until the daemons are idle: %w", cmp.Or(context.Cause(ctx), err))
		}
		var sum time.Duration
		for _, one := range costs {
			sum += one.CPU
		}
		if sum < busy {
			return nil
		}
	}
}

// contextSwitches returns the total number of context switches of a process's current threads.
func contextSwitches(pid int) (uint64, error) {
	tasks, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
	if err != nil || len(tasks) == 0 {
		return 0, fmt.Errorf("count context switches: process %d has exited", pid)
	}
	sum := uint64(0)
	for _, task := range tasks {
		b, err := os.ReadFile(task)
		if err != nil {
			continue // The thread has exited.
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

// PrintRates measures the daemons for the given time and prints a table. The cluster leader comes first, followed by
// the group leaders.
func PrintRates(ctx context.Context, out io.Writer, c *cluster.Cluster, span time.Duration) error {
	list, err := c.Status(ctx)
	if err != nil {
		return err
	}
	list = slices.DeleteFunc(list, func(s cluster.NodeStatus) bool { return s.PID == 0 })
	pids := make([]int, len(list))
	for i := range list {
		pids[i] = list[i].PID
	}
	costs, err := Rates(ctx, span, pids)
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
		fmt.Fprintf(w, "%s\t%s\t%s\t%.1f\t%.2f\t\n", list[i].Name, list[i].Role, levels, costs[i].Switches, float64(costs[i].CPU)/1e6)
	}
	return w.Flush()
}
