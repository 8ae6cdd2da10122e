package bench

import (
	"context"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"rollcall/tests/lab/cost"
)

// overhead is the resource usage of a service's process on each node.
type overhead struct {
	start []cost.Usage // start is the total until all nodes agreed.
	idle  []cost.Usage // idle is the usage per second while nothing happens.
}

const (
	// idleAfter is when the daemons have closed the connections that they opened during startup.
	idleAfter = 25 * time.Second
	idleSpan  = 20 * time.Second // idleSpan covers several periodic wakeups of a daemon.
)

// measureOverhead measures processes that have just reached agreement.
func measureOverhead(ctx context.Context, pids []int) (b overhead, err error) {
	if b.start, err = cost.Totals(pids); err != nil {
		return b, err
	}
	select {
	case <-time.After(idleAfter):
	case <-ctx.Done():
		return b, ctx.Err()
	}
	b.idle, err = cost.Rates(ctx, idleSpan, pids)
	return b, err
}

// row formats the median and the maximum over all nodes as a table row.
func (o *overhead) row(name string) string {
	var start, rest sample
	var switches []float64
	for i := range o.start {
		start, rest = append(start, o.start[i].CPU), append(rest, o.idle[i].CPU)
		switches = append(switches, o.idle[i].Switches)
	}
	slices.Sort(switches)
	return fmt.Sprintf("%s\t%s / %s\t%s / %s\t%.0f / %.0f\t\n", name, milliseconds(start.quantile(0.5)), milliseconds(start.quantile(1)),
		milliseconds(rest.quantile(0.5)), milliseconds(rest.quantile(1)), switches[(len(switches)-1)/2], switches[len(switches)-1])
}

// printOverhead prints the resource usage of the daemons and, if peer is not nil, of the other service.
func printOverhead(out io.Writer, daemons *overhead, peer *peerResult) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "usage per node, p50 / max\tCPU time to start\tidle CPU time/s\tidle context switches/s\t")
	fmt.Fprint(w, daemons.row("rollcalld"))
	if peer != nil {
		fmt.Fprint(w, peer.overhead.row(peer.program))
	}
	if err := w.Flush(); err != nil || peer == nil {
		return err
	}
	_, err := fmt.Fprintf(out, "%s: converged after %s; crash to first removal %s at p50, %s at most\n",
		peer.program, milliseconds(peer.agreed), milliseconds(peer.detected.quantile(0.5)), milliseconds(peer.detected.quantile(1)))
	return err
}
