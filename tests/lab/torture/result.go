package torture

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"rollcall/control"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/stalls"
	"rollcall/view/publish"
)

// result is how a scenario went.
type result struct {
	scenario
	options  cluster.Options
	began    control.Time
	ended    control.Time
	crashes  []crash
	outages  outages
	counters map[string]int
	stalls   *stalls.Recorder
	account  account
	flapped  []flapped
	excuses  []string // why what was wrong is not, in short
	told     []string // what a reader may want to know
	wrong    []string // what must not be

	compared bool
	peers    []string // live nodes that they removed
}

// strict is the shortest interval at which a crash may be noticed late only by as much as a stall, or moves of the
// leadership, held the verdict up. Shorter rounds are further apart than they should be on any busy host.
const strict = 10 * time.Millisecond

// judge says what went wrong, by what the nodes recorded.
func (r *result) judge(events map[string][]publish.EventDocument) {
	r.account = audit(events, r.began, r.crashes, func(m *removal) bool {
		return r.outages.explain(m, r.oneLeft()) && (!r.stallsNetwork || r.outages.lastUntilVerdict(m, r.move()+verdictLag))
	})
	var held []string
	limit := r.options.Quarantine
	if r.runsAlone {
		limit = 0 // who counts removals may forget them
	}
	r.flapped, held = quarantines(events, r.began, limit, &r.account, r.crashes, r.outages.nodes())
	r.wrong = append(r.wrong, held...)
	for _, split := range r.account.splits {
		r.wrong = append(r.wrong, "split "+split)
	}
	for i := range r.account.live {
		m := &r.account.live[i]
		stall := r.stalls.Worst(min(m.since(), m.at().Add(-r.silence())), m.at()) // not every record has the evidence
		line := fmt.Sprintf("%s removed from view %d.%d by %s %s after the fault: %s; longest stall of the host meanwhile %s",
			m.node, m.Instance, m.To, m.Leader, m.at().Since(r.began).Round(time.Millisecond), m.Why, milliseconds(stall))
		if stall >= r.oneLeft() {
			r.excuse(line, "removal of %s excused by a stall of %s", m.node, milliseconds(stall))
		} else {
			r.wrong = append(r.wrong, line)
		}
	}
	if len(r.crashes) == 0 && !r.runsAlone {
		r.wrong = append(r.wrong, "no node crashed")
	}
	for i := range r.crashes {
		c := &r.crashes[i]
		if c.found == 0 {
			continue // told as an error of its own
		}
		stall := r.stalls.Worst(c.fault, c.found)
		late := c.found.Since(c.fault) - r.bound()
		if late <= 0 {
			continue
		}
		line := fmt.Sprintf("crash of %s decided on after %.1f intervals; longest stall of the host meanwhile %s", c.victim, c.intervals(r.options.Interval), milliseconds(stall))
		by, held := "a stall of "+milliseconds(stall), stall
		if moves := r.account.electedWithin(c.fault, c.found); moves > 0 {
			line += fmt.Sprintf("; leadership moved %d times", moves)
			if r.mayMove(stall) { // else it is the lead that should not have moved, or quicker
				by += fmt.Sprintf(" and %d moves of the leadership", moves)
				held += time.Duration(moves) * r.move()
			}
		}
		switch {
		case late <= held:
			r.excuse(line, "%s late for %s excused by %s", milliseconds(late), c.victim, by)
		case r.options.Interval < strict:
			r.excuse(line, "%s late for %s not judged at %v", milliseconds(late), c.victim, r.options.Interval)
		default:
			r.wrong = append(r.wrong, line)
		}
	}
}

// mayMove reports whether the lead may have moved while a crash was decided on. Of several groups each has one.
func (r *result) mayMove(stall time.Duration) bool {
	return r.movesLead || r.options.Groups > 1 || stall >= r.oneLeft()
}

// excuse tells of what is not wrong, and in short why.
func (r *result) excuse(line, short string, args ...any) {
	r.told, r.excuses = append(r.told, line), append(r.excuses, fmt.Sprintf(short, args...))
}

// silence is how long ago, at least, a member that is removed missed its first round.
func (r *result) silence() time.Duration {
	return time.Duration(r.options.Rounds) * r.options.Interval
}

// oneLeft is how long a stall lasts that leaves a member one unanswered round from its removal. A stall is no busy
// processor but one that is gone, and with it the node whose frames it had in hand: no detector can tell that from a
// crash.
func (r *result) oneLeft() time.Duration {
	return time.Duration(r.options.Rounds-1) * r.options.Interval
}

// bound is within what time a crash must be decided on.
func (r *result) bound() time.Duration {
	return time.Duration(r.options.Rounds+3) * r.options.Interval
}

// move is how long a move of the leadership holds a verdict up: the silence until deputies
// stand, one after the other, and the rounds that the new leader counts anew. Where the verdict
// waited for a daemon of the old one that did not look, k more rounds had passed before the silence.
func (r *result) move() time.Duration {
	return time.Duration(2*r.options.Rounds+4) * r.options.Interval
}

const columns = "%-36s %7s %8s %5s %5s  %-16s %9s  %s\n"

func head(out io.Writer, p Plan) {
	o := p.Options
	if o.Groups > 1 {
		fmt.Fprintf(out, "%d groups of ", o.Groups)
		o.Nodes = o.PerGroup
	}
	fmt.Fprintf(out, "%d nodes, %v x %d, %s, %v each, seed %d\n", o.Nodes, o.Interval, o.Rounds, o.Attach, p.During, p.Seed)
	fmt.Fprintf(out, columns, "", "removed", "removed,", "lead.", "view", "crash to verdict", "longest", "")
	fmt.Fprintf(out, columns, "scenario", "alive", "excused", "moves", "chgs.", "in intervals", "stall", "")
}

// print writes the result as a line, and below it what is to be told.
func (r *result) print(out io.Writer, elections bool) {
	var took []string
	for i := range r.crashes {
		if c := &r.crashes[i]; c.found != 0 {
			took = append(took, fmt.Sprintf("%.1f", c.intervals(r.options.Interval)))
		} else {
			took = append(took, "never")
		}
	}
	verdict := "ok"
	if len(r.wrong) > 0 {
		verdict = "WRONG"
	}
	if r.compared {
		verdict += "; peer: " + r.peersCell()
	}
	for _, what := range slices.Sorted(maps.Keys(r.counters)) {
		verdict += fmt.Sprintf(", %d %s", r.counters[what], what)
	}
	for _, f := range r.flapped {
		verdict += ", " + f.describe(r.options.Quarantine)
	}
	for _, excuse := range r.excuses {
		verdict += "; " + excuse
	}
	a := &r.account
	fmt.Fprintf(out, columns, r.name, fmt.Sprint(len(a.live)), fmt.Sprint(len(a.excused)), fmt.Sprint(len(a.elected)), fmt.Sprint(a.views),
		strings.Join(took, " "), milliseconds(r.stalls.Worst(r.began, r.ended)), verdict)
	told := append(slices.Clone(r.wrong), r.told...)
	if elections {
		for i := range a.elected {
			e := &a.elected[i]
			at := control.Time(e.AtNS)
			silence := at.Add(-time.Duration(r.options.Rounds+2) * r.options.Interval)
			told = append(told, fmt.Sprintf("%s elected (%s) %s after the fault: %s; longest stall of the host before %s",
				e.Leader, e.Ballot, at.Since(r.began).Round(time.Millisecond), e.Why, milliseconds(r.stalls.Worst(silence, at))))
		}
	}
	for _, s := range told {
		fmt.Fprintln(out, "    "+strings.ReplaceAll(strings.TrimSpace(s), "\n", "\n    "))
	}
}

// failure says in a line what went wrong first, and how much else did.
func (r *result) failure() string {
	line, _, _ := strings.Cut(r.wrong[0], "\n")
	if more := len(r.wrong) - 1; more > 0 {
		line += fmt.Sprintf(" (and %d more)", more)
	}
	return r.name + ": " + line
}

func milliseconds(d time.Duration) string {
	return fmt.Sprintf("%.2f ms", float64(d)/float64(time.Millisecond))
}
