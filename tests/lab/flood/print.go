package flood

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// Print writes a summary of the flood and a table of the target's counters.
func (r *Result) Print(out io.Writer, target string) error {
	fmt.Fprintf(out, "Sent %d frames (%d distinct) in %v, or %.0f per second. The veth driver dropped %d. %s counted:\n\n",
		r.Sent, r.Packets, r.Took.Round(time.Millisecond), float64(r.Sent)/r.Took.Seconds(), r.Dropped, target)
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "REASON\tFRAMES")
	for _, reason := range slices.Sorted(maps.Keys(r.Counted)) {
		fmt.Fprintf(w, "%s\t%d\n", strings.ReplaceAll(reason, "_", " "), r.Counted[reason])
	}
	return w.Flush()
}
