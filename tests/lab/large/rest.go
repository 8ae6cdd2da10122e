package large

import (
	"context"
	"fmt"
	"slices"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/cost"
)

// measureRest prints the CPU time and the memory that the idle cluster uses.
func (r *run) measureRest(ctx context.Context) error {
	if err := cluster.Sleep(ctx, r.Settle); err != nil {
		return err
	}
	daemons := cost.DaemonPIDs(r.cluster)
	// Some checks start a worker for a moment, so only workers that are still there after a pause count.
	workers := childrenOf(daemons)
	if err := cluster.Sleep(ctx, r.Settle); err != nil {
		return err
	}
	workers = slices.DeleteFunc(workers, hasExited)
	busy, err := busyCPUs(ctx, r.Rest) // Reading the usage of so many processes at the same time would count too.
	if err != nil {
		return err
	}
	rates, err := cost.Rates(ctx, r.Rest, slices.Concat(daemons, workers))
	if err != nil {
		return err
	}
	fmt.Fprintf(r.out, "\nAt rest for %v, the whole host kept %.2f CPUs busy, including the kernel and any other work.\n",
		r.Rest, busy)
	if err := r.printUsage("daemons", daemons, rates[:len(daemons)]); err != nil {
		return err
	}
	return r.printUsage("host-check workers", workers, rates[len(daemons):])
}

// busyCPUs returns the average number of busy CPUs during the next span.
func busyCPUs(ctx context.Context, span time.Duration) (float64, error) {
	before, err := readHostTimes()
	if err == nil {
		err = cluster.Sleep(ctx, span)
	}
	if err != nil {
		return 0, err
	}
	after, err := readHostTimes()
	return after.busySince(before), err
}

// printUsage prints one line about a kind of process, unless there is no such process.
func (r *run) printUsage(kind string, pids []int, rates []cost.Usage) (err error) {
	if len(pids) == 0 {
		return nil
	}
	private := make([]int64, len(pids))
	for i, pid := range pids {
		if private[i], err = privateMemory(pid); err != nil {
			return err
		}
	}
	slices.Sort(private)
	fmt.Fprintf(r.out, "  %d %s: %.2f CPUs together; private memory %.1f MB in the median, and at most %.1f MB\n",
		len(pids), kind, sumCPU(rates).Seconds(), float64(private[len(pids)/2])/1e6, float64(slices.Max(private))/1e6)
	return nil
}

func sumCPU(list []cost.Usage) (sum time.Duration) {
	for _, u := range list {
		sum += u.CPU
	}
	return sum
}
