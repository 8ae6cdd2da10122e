package demo

import (
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"rollcall/control/rules"
	"rollcall/tests/lab/cluster"
)

// printTimeline prints the steps of a removal in a cluster with one group.
func printTimeline(out io.Writer, r *cluster.Removal, x cluster.Exchange) error {
	e := &r.Record
	l := newTimeline(out, r, "link cut and daemon halted")
	l.missed()
	l.verdict()
	l.at("new view committed", rules.Time(e.CommitNS), fmt.Sprintf("epoch %d replaces epoch %d", e.To, e.From))
	l.installs()
	fmt.Fprintf(l, "  consensus rounds\t%9d\t%s\n", e.RoundsUsed, x)
	return l.Flush()
}

// printGroupsTimeline prints the steps of a removal in a cluster with several groups. Either the group removed the
// nodes and its leader notified the root, or the root removed the whole group.
func printGroupsTimeline(out io.Writer, r *cluster.Removal) error {
	e, rounds := &r.Epoch, "at the top level"
	l := newTimeline(out, r, "link cut and daemon halted")
	l.missed()
	l.verdict()
	if g := &r.Record; !g.Top {
		l.at("group view committed", rules.Time(g.CommitNS), fmt.Sprintf("view %d of group %d replaces view %d", g.To, g.Group, g.From))
		rounds += fmt.Sprintf(", after %d in the group", g.RoundsUsed)
	}
	l.at("cluster view committed", rules.Time(e.CommitNS), fmt.Sprintf("epoch %d replaces epoch %d, led by %s", e.To, e.From, e.Leader))
	l.installs()
	fmt.Fprintf(l, "  consensus rounds\t%9d\t%s\n", e.RoundsUsed, rounds)
	return l.Flush()
}

// timeline writes the lines of a timeline. Times are relative to the fault.
type timeline struct {
	*tabwriter.Writer
	*cluster.Removal
}

func newTimeline(out io.Writer, r *cluster.Removal, fault string) timeline {
	l := timeline{tabwriter.NewWriter(out, 0, 8, 2, ' ', 0), r}
	l.at("failure", r.Fault, fault)
	return l
}

func (t timeline) at(what string, at rules.Time, note string) {
	fmt.Fprintf(t, "  %s\t%9s\t%s\n", what, milliseconds(t.Since(at)), note)
}

func (t timeline) missed() {
	if t.Record.LastEvidenceNS != 0 {
		t.at("first missed round", rules.Time(t.Record.LastEvidenceNS), "no reply to "+t.Record.Leader)
	}
}

func (t timeline) verdict() {
	if t.Record.VerdictNS != 0 {
		t.at("declared failed", rules.Time(t.Record.VerdictNS), t.Record.Why)
	}
}

// failover writes the lines for the view that removed a host, and for the restart of each of its VMs.
func (t timeline) failover(starts []vmStart) {
	t.verdict()
	t.at("new view committed", rules.Time(t.Record.CommitNS), fmt.Sprintf("epoch %d assigns the VMs to other hosts", t.Record.To))
	for _, s := range starts {
		t.at("restarted "+s.vm, s.at, "on "+s.host)
	}
}

func (t timeline) installs() {
	t.at("first node updated", t.First().At, t.First().Node)
	t.at("last node updated", t.Last().At, fmt.Sprintf("%s; all %d survivors have view hash %s", t.Last().Node, len(t.Installs), t.Epoch.Hash))
}

func milliseconds(d time.Duration) string {
	return fmt.Sprintf("%.2f ms", float64(d)/float64(time.Millisecond))
}
