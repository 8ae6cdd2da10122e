package torture

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"rollcall/tests/lab/stalls"
)

// Ladder compares three failure detectors under every scenario: the kernel data plane, the socket data plane, and the
// service in Plan.Peer, which runs on the nodes of the first cluster. Each scenario runs on both clusters back to back,
// so that the results in one row are measured under similar conditions. Both clusters keep running throughout.
//
// Ladder writes a Markdown table to out, and the lines that Run would print to details. Each cell shows the number of
// live, reachable nodes that were removed, and the time from a crash to the commit of the removal. For the other
// service, it shows the time to the first removal by any agent.
func Ladder(ctx context.Context, out, details io.Writer, p Plan, recorder *stalls.Recorder) (err error) {
	if err := p.findPrograms(); err != nil {
		return err
	}
	kernel := runner{plan: p, recorder: recorder}
	p.Peer, p.Options.Attach, p.Options.Lab = "", "socket", p.Options.Lab+"s"
	socket := runner{plan: p, recorder: recorder}
	defer func() { err = errors.Join(err, kernel.down(), socket.down()) }()
	printHeader(details, kernel.plan)
	fmt.Fprint(out, "| fault | kernel plane | socket plane | peer |\n|---|---|---|---|\n")
	for _, scenario := range p.selected() {
		var results [2]*result
		for i, s := range []*runner{&kernel, &socket} {
			if results[i], err = s.run(ctx, scenario); err != nil {
				return err
			}
			results[i].print(details, p.Elections)
		}
		fmt.Fprintf(out, "| %s | %s | %s | %s |\n", scenario.name, results[0].cell(), results[1].cell(), results[0].peersCell())
	}
	return nil
}

// cell formats the table cell for the daemons.
func (r *result) cell() string {
	var took []time.Duration
	never := 0
	for i := range r.crashes {
		if c := &r.crashes[i]; c.removed != 0 {
			took = append(took, c.removed.Since(c.fault))
		} else {
			never++
		}
	}
	text := cell(len(r.findings.live), took, never)
	if n := len(r.findings.excused); n > 0 {
		text += fmt.Sprintf("; %d unreachable removed", n)
	}
	if n := r.counters[restartsDone]; n > 0 {
		text += fmt.Sprintf("; %d restarts", n)
	}
	return text
}

// peersCell formats the table cell for the comparison service (Plan.Peer).
func (r *result) peersCell() string {
	var took []time.Duration
	never := 0
	for i := range r.crashes {
		switch c := &r.crashes[i]; {
		case c.removedByPeers != 0:
			took = append(took, c.removedByPeers.Since(c.fault))
		case c.rebooted != 0:
			never++
		}
	}
	return cell(len(r.peers), took, never)
}

func cell(removed int, took []time.Duration, never int) string {
	text := fmt.Sprintf("%d removed", removed)
	switch {
	case len(took) > 0:
		least, most := took[0], took[0]
		for _, d := range took {
			least, most = min(least, d), max(most, d)
		}
		text += ", " + formatRange(least, most)
	case never == 0:
		text += ", no crash"
	}
	if never > 0 {
		text += fmt.Sprintf(", missed %d of %d crashes", never, never+len(took))
	}
	return text
}

// formatRange formats a range of durations, such as "52 to 61 ms".
func formatRange(least, most time.Duration) string {
	form := func(d time.Duration) string { return fmt.Sprintf("%.1f s", d.Seconds()) }
	if most < time.Second {
		form = func(d time.Duration) string { return fmt.Sprintf("%d ms", d.Round(time.Millisecond).Milliseconds()) }
	}
	from, to := form(least), form(most)
	if from == to {
		return to
	}
	number, _, _ := strings.Cut(from, " ")
	return number + " to " + to
}
