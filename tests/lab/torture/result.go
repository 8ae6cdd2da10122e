package torture

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"rollcall/control/rules"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/stalls"
	"rollcall/view/publish"
)

// result is the outcome of one scenario.
type result struct {
	scenario
	options      cluster.Options
	began        rules.Time
	ended        rules.Time
	crashes      []crash
	outages      outages
	incarnations []newIncarnation
	counters     map[string]int
	stalls       *stalls.Recorder
	findings     findings
	quarantined  []quarantinedNode
	excuses      []string // excuses holds a short reason for each excused violation.
	notes        []string // notes holds the details of the excused violations.
	violations   []string // violations holds the reasons why the scenario failed.
	hasStalled   bool     // hasStalled is set if a violation was excused only because the host stalled.
	retries      int      // retries is the number of stalled attempts before this one.

	compared bool
	peers    []string // peers lists the live nodes that the other service removed.
}

// strictInterval is the shortest interval at which detection time is checked. At this interval and above, only a stall
// or a leader change excuses a late removal. A busy host cannot keep shorter intervals reliably.
const strictInterval = 10 * time.Millisecond

// check finds the violations in the nodes' events.
func (r *result) check(events map[string][]publish.EventDocument) {
	r.findings = audit(events, r.began, r.crashes, func(m *removal) bool {
		return r.outages.explain(m, r.excusingStall()) && (!r.stallsNetwork || r.outages.lastUntilVerdict(m, r.leaderChangeDelay()+verdictLag))
	})
	var held []string
	limit := r.options.Quarantine
	if r.runsAlone {
		limit = 0 // A leader that fails can lose its count of removals.
	}
	r.quarantined, held = checkQuarantines(events, r.began, limit, &r.findings, r.crashes, r.outages.nodes())
	r.violations = append(r.violations, held...)
	for _, split := range r.findings.splits {
		r.violations = append(r.violations, "conflicting views: "+split)
	}
	r.checkLiveRemovals()
	r.checkIncarnations()
	if len(r.crashes) == 0 && !r.runsAlone {
		r.violations = append(r.violations, "no node was crashed")
	}
	for i := range r.crashes {
		c := &r.crashes[i]
		if c.removed == 0 {
			continue // This has already been reported as an error.
		}
		stall := r.stalls.Worst(c.fault, c.removed)
		late := c.removed.Since(c.fault) - r.bound()
		if late <= 0 {
			continue
		}
		line := fmt.Sprintf("removal of crashed node %s was committed after %.1f intervals; longest host stall %s",
			c.victim, c.intervals(r.options.Interval), milliseconds(stall))
		by, held := "a stall of "+milliseconds(stall), stall
		if moves := r.findings.electedWithin(c.fault, c.removed); moves > 0 {
			line += fmt.Sprintf("; the leader changed %d times", moves)
			if r.leaderMayChange(stall) { // Otherwise the leader change is no excuse, because it should not have happened.
				by += fmt.Sprintf(" and %d leader changes", moves)
				held += time.Duration(moves) * r.leaderChangeDelay()
			}
		}
		switch {
		case late <= held:
			r.excuse(line, "delay of %s in removing %s excused by %s", milliseconds(late), c.victim, by)
			needsStall := late > held-stall
			r.hasStalled = r.hasStalled || (needsStall && r.options.Interval >= strictInterval)
		case r.options.Interval < strictInterval:
			r.excuse(line, "removal of %[2]s was %[1]s late (not checked at %[3]v)", milliseconds(late), c.victim, r.options.Interval)
		default:
			r.violations = append(r.violations, line)
		}
	}
}

// checkLiveRemovals reports each removal of a live node as a violation, unless a stall of the host explains it.
func (r *result) checkLiveRemovals() {
	for i := range r.findings.live {
		m := &r.findings.live[i]
		stall := r.stallBefore(m)
		line := fmt.Sprintf("%s removed from view %d.%d by %s, %s after the fault: %s; longest host stall %s",
			m.node, m.Instance, m.To, m.Leader, m.at().Since(r.began).Round(time.Millisecond), m.Why, milliseconds(stall))
		if stall >= r.excusingStall() {
			r.excuse(line, "removal of %s excused by a stall of %s", m.node, milliseconds(stall))
			r.hasStalled = true
		} else {
			r.violations = append(r.violations, line)
		}
	}
}

// stallBefore returns the longest stall of the host that can have caused a removal.
func (r *result) stallBefore(m *removal) time.Duration {
	// Not every event includes the evidence.
	return r.stalls.Worst(min(m.since(), m.at().Add(-r.silence())), m.at())
}

// leaderMayChange reports whether a leader change is acceptable while a crash is being detected. It always is in a
// cluster with several groups, because each group has its own leader.
func (r *result) leaderMayChange(stall time.Duration) bool {
	return r.changesLeader || r.options.Groups > 1 || stall >= r.excusingStall()
}

// excuse records an excused violation with its details and a short reason.
func (r *result) excuse(line, short string, args ...any) {
	r.notes, r.excuses = append(r.notes, line), append(r.excuses, fmt.Sprintf(short, args...))
}

// silence returns the minimum time between a member's first missed round and its removal.
func (r *result) silence() time.Duration {
	return time.Duration(r.options.Rounds) * r.options.Interval
}

// excusingStall returns the length of a host stall that can cause a removal or an election.
func (r *result) excusingStall() time.Duration {
	return stalls.LikeCrash(r.options.Interval, r.options.Rounds)
}

// bound returns the time within which the removal of a crashed node must be committed.
func (r *result) bound() time.Duration {
	return time.Duration(r.options.Rounds+3) * r.options.Interval
}

// leaderChangeDelay returns how long a leader change can delay a removal. That is the silence until the candidates
// stand for election one after another, plus the rounds that the new leader must count again. If the old leader's
// daemon was unresponsive, another k rounds passed before the silence.
func (r *result) leaderChangeDelay() time.Duration {
	return time.Duration(2*r.options.Rounds+4) * r.options.Interval
}

const columns = "%-36s %8s %8s %7s %7s  %-16s %9s  %s\n"

func printHeader(out io.Writer, p Plan) {
	o := p.Options
	if o.Heads > 0 {
		fmt.Fprintf(out, "%d head nodes and ", o.Heads)
		o.Groups--
	}
	if o.Groups > 1 {
		fmt.Fprintf(out, "%d groups of ", o.Groups)
		o.Nodes = o.PerGroup
	}
	fmt.Fprintf(out, "%d nodes, interval %v, %d rounds, attach mode %s, %v per scenario, seed %d\n",
		o.Nodes, o.Interval, o.Rounds, o.Attach, p.During, p.Seed)
	fmt.Fprintf(out, columns, "", "false", "excused", "leader", "view", "crash to removal", "longest", "")
	fmt.Fprintf(out, columns, "scenario", "removals", "removals", "changes", "changes", "(intervals)", "stall", "")
}

// print writes one line of the table, followed by any violations and notes.
func (r *result) print(out io.Writer, elections bool) {
	var took []string
	for i := range r.crashes {
		if c := &r.crashes[i]; c.removed != 0 {
			took = append(took, fmt.Sprintf("%.1f", c.intervals(r.options.Interval)))
		} else {
			took = append(took, "never")
		}
	}
	verdict := "ok"
	if len(r.violations) > 0 {
		verdict = "FAILED"
	} else if r.hasStalled {
		verdict = "stalled"
	}
	if r.compared {
		verdict += "; peer: " + r.peersCell()
	}
	for _, what := range slices.Sorted(maps.Keys(r.counters)) {
		verdict += fmt.Sprintf(", %d %s", r.counters[what], what)
	}
	for _, f := range r.quarantined {
		verdict += ", " + f.describe(r.options.Quarantine)
	}
	for _, excuse := range r.excuses {
		verdict += "; " + excuse
	}
	a := &r.findings
	fmt.Fprintf(out, columns, r.name, fmt.Sprint(len(a.live)), fmt.Sprint(len(a.excused)), fmt.Sprint(len(a.elected)), fmt.Sprint(a.views),
		strings.Join(took, " "), milliseconds(r.stalls.Worst(r.began, r.ended)), verdict)
	notes := append(slices.Clone(r.violations), r.notes...)
	if elections {
		for i := range a.elected {
			e := &a.elected[i]
			at := rules.Time(e.AtNS)
			silence := at.Add(-time.Duration(r.options.Rounds+2) * r.options.Interval)
			notes = append(notes, fmt.Sprintf("%s elected (ballot %s) %s after the fault: %s; longest preceding host stall %s",
				e.Leader, e.Ballot, at.Since(r.began).Round(time.Millisecond), e.Why, milliseconds(r.stalls.Worst(silence, at))))
		}
	}
	for _, s := range notes {
		fmt.Fprintln(out, "    "+strings.ReplaceAll(strings.TrimSpace(s), "\n", "\n    "))
	}
}

// failure returns one line with the first violation and the number of further ones.
func (r *result) failure() string {
	line, _, _ := strings.Cut(r.violations[0], "\n")
	if more := len(r.violations) - 1; more > 0 {
		line += fmt.Sprintf(" (and %d more)", more)
	}
	return r.name + ": " + line
}

func milliseconds(d time.Duration) string {
	return fmt.Sprintf("%.2f ms", float64(d)/float64(time.Millisecond))
}
