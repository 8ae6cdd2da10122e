package jobs

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"

	"rollcall/control/rules"
)

// Kind is the type of an event.
type Kind string

// These are the kinds of events.
const (
	Start      Kind = "start"      // A rank began to compute. The value is the number of ranks.
	Step       Kind = "step"       // A rank completed an allreduce. The value is the step.
	Checkpoint Kind = "checkpoint" // Rank 0 wrote a checkpoint. The value is the next step.
	Signal     Kind = "signal"     // A rank received SIGTERM.
	Result     Kind = "result"     // Rank 0 finished. The value is the number of primes.
)

// Event is one line of a job's file "events". The line contains the exported fields in this order, separated by spaces.
type Event struct {
	At    rules.Time
	Node  string
	PID   int
	Kind  Kind
	Value int

	dir string // dir is the working directory of the process.
}

// Events is a list of events in the order of their times.
type Events []Event

// Events returns the events that the job's ranks have recorded so far.
func (j *Job) Events() (list Events) {
	text, _ := os.ReadFile(j.Path("events")) // NewJob has created the file.
	for line := range strings.Lines(string(text)) {
		e := Event{dir: j.Dir}
		// The last line may be incomplete.
		if _, err := fmt.Sscan(line, &e.At, &e.Node, &e.PID, &e.Kind, &e.Value); err == nil && strings.HasSuffix(line, "\n") {
			list = append(list, e)
		}
	}
	slices.SortStableFunc(list, func(a, b Event) int { return cmp.Compare(a.At, b.At) })
	return list
}

func (l Events) filter(keep func(Event) bool) (kept Events) {
	for _, e := range l {
		if keep(e) {
			kept = append(kept, e)
		}
	}
	return kept
}

// Of returns the events of one kind.
func (l Events) Of(k Kind) Events { return l.filter(func(e Event) bool { return e.Kind == k }) }

// After returns the events that happened after t.
func (l Events) After(t rules.Time) Events { return l.filter(func(e Event) bool { return e.At > t }) }

// Last returns the latest event. The list must not be empty.
func (l Events) Last() Event { return l[len(l)-1] }

// Nodes returns the sorted names of the nodes on which the events happened.
func (l Events) Nodes() (names []string) {
	for _, e := range l {
		names = append(names, e.Node)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// FirstOnEachNode returns the earliest event of each node.
func (l Events) FirstOnEachNode() Events {
	seen := map[string]bool{}
	return l.filter(func(e Event) bool {
		first := !seen[e.Node]
		seen[e.Node] = true
		return first
	})
}

// Alive returns the events whose processes still run.
func (l Events) Alive() Events {
	return l.filter(func(e Event) bool {
		// The link does not exist for a process that has exited, even if its parent has not collected it yet.
		// Comparing the directory excludes an unrelated process that has reused the PID.
		dir, err := os.Readlink(fmt.Sprintf("/proc/%d/cwd", e.PID))
		return err == nil && dir == e.dir
	})
}

// Unpaused returns the events whose processes are alive and not stopped by a signal.
func (l Events) Unpaused() Events {
	return l.Alive().filter(func(e Event) bool {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", e.PID))
		return err == nil && !strings.Contains(string(stat), ") T ")
	})
}
