package policy

import (
	"fmt"
	"slices"
	"time"

	"rollcall/view/hostlist"
)

// EventKind says what has happened to a job or to some of its nodes.
type EventKind int

const (
	// Awaited means that nodes are silent, and that the job waits for them or for the scheduler's verdict.
	Awaited EventKind = iota
	// Returned means that awaited nodes are back.
	Returned
	// Lost means that the wrapper ends the job's processes because of the nodes.
	Lost
	// Decided means that the wrapper restarts the job or gives it up. Such an event names no nodes.
	Decided
)

// Event describes a loss or a reaction to it, which the wrapper must record before it acts.
type Event struct {
	Kind  EventKind
	Nodes []string
	// MissingFor is how long the first of the nodes has been out of the view. It is 0 if that is not known.
	MissingFor time.Duration
	Message    string // Message is also in Output.Messages.
}

// change is what has happened to one node in the current step.
type change struct {
	kind       EventKind
	why        string
	name       string
	missingFor time.Duration
}

// note collects a change, so that reportChanges can combine it with those of other nodes.
func (m *Machine) note(kind EventKind, n *node, why string) {
	m.changes = append(m.changes, change{kind, why, n.Name, max(m.now-n.absentSince, 0)})
}

// reportChanges reports one event for each kind of change and each reason in this step.
func (m *Machine) reportChanges() {
	for changes := m.changes; len(changes) > 0; {
		first := changes[0]
		e := Event{Kind: first.kind}
		changes = slices.DeleteFunc(changes, func(c change) bool {
			isAlike := c.kind == first.kind && c.why == first.why
			if isAlike {
				e.Nodes = append(e.Nodes, c.name)
				e.MissingFor = max(e.MissingFor, c.missingFor)
			}
			return isAlike
		})
		switch names := hostlist.Fold(e.Nodes); e.Kind {
		case Awaited:
			e.Message = fmt.Sprintf("no answer from %s: %s; the job cannot restart, so it waits for that node or for Slurm's verdict",
				names, first.why)
		case Returned:
			e.Message = names + " is back; the job no longer waits for it"
		default:
			e.Message = fmt.Sprintf("lost %s: %s; %s", names, first.why, m.describeStop())
		}
		m.report(e)
	}
}

// describeStop returns what the wrapper does about a lost node. A guard does not know whether a restart follows.
func (m *Machine) describeStop() string {
	switch {
	case m.Role == Guard:
		return "stopping the job's processes here"
	case m.canRestart():
		return "stopping the job to restart it if possible"
	}
	return "ending the job"
}

// decidef reports a decision about the job.
func (m *Machine) decidef(format string, args ...any) {
	m.report(Event{Kind: Decided, Message: fmt.Sprintf(format, args...)})
}

func (m *Machine) report(e Event) {
	m.out.Events = append(m.out.Events, e)
	m.out.Messages = append(m.out.Messages, e.Message)
}
