package stability

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"rollcall/control/rules"
	"rollcall/view/publish"
)

// result is what one healthy node observed during an experiment. Times are measured from the start of the fault.
type result struct {
	faulty   []string
	views    uint64
	lastView time.Duration
	allOut   time.Duration // allOut is when the view first lacked all faulty nodes, or 0 if it never did.
	returns  int           // returns counts the admissions of faulty nodes.
	// out, named and removed are sets: faulty nodes outside the last view, faulty nodes that a finding named, and healthy
	// nodes that were removed.
	out, named, removed map[string]bool
	wrong               []string // wrong lists the findings that blame anything but faulty nodes.
}

func measure(events []publish.EventDocument, began rules.Time, faulty []string) *result {
	r := &result{faulty: faulty, out: map[string]bool{}, named: map[string]bool{}, removed: map[string]bool{}}
	for i := range events {
		e := &events[i]
		switch at := rules.Time(e.AtNS); {
		case at.Before(began):
		case e.Kind == "installed" && e.Top:
			r.addView(e, at.Since(began))
		case e.Kind == publish.EventDegraded:
			r.addFinding(e.Finding)
		}
	}
	return r
}

func (r *result) addView(e *publish.EventDocument, at time.Duration) {
	r.views, r.lastView = r.views+e.To-e.From, at
	for _, name := range e.Removed {
		if slices.Contains(r.faulty, name) {
			r.out[name] = true
		} else {
			r.removed[name] = true
		}
	}
	for _, name := range e.Joined {
		if r.out[name] {
			r.returns++
			delete(r.out, name)
		}
	}
	if r.allOut == 0 && len(r.out) == len(r.faulty) {
		r.allOut = at
	}
}

func (r *result) addFinding(f *publish.Finding) {
	if f.Scope != publish.ScopeNode || slices.ContainsFunc(f.Nodes, func(n string) bool { return !slices.Contains(r.faulty, n) }) {
		r.wrong = append(r.wrong, f.String())
		return
	}
	for _, name := range f.Nodes {
		r.named[name] = true
	}
}

const header = `| Experiment | All faulty nodes out after | Views | Last view after | Returns | Out at the end ` +
	`| Named in a finding | Healthy nodes removed | Wrong findings |
|---|---|---|---|---|---|---|---|---|
`

func (r *result) print(out io.Writer, name string) {
	seconds := func(d time.Duration) string {
		if d == 0 {
			return "never"
		}
		return fmt.Sprintf("%.1f s", d.Seconds())
	}
	fmt.Fprintf(out, "| %s | %s | %d | %s | %d | %d | %d | %d | %d |\n",
		name, seconds(r.allOut), r.views, seconds(r.lastView), r.returns, len(r.out), len(r.named), len(r.removed), len(r.wrong))
}

func (r *result) check(name string) error {
	if len(r.removed)+len(r.wrong) == 0 {
		return nil
	}
	return fmt.Errorf("%s of %v: healthy nodes removed: %v; wrong findings: %q", name, r.faulty, slices.Sorted(maps.Keys(r.removed)), r.wrong)
}
