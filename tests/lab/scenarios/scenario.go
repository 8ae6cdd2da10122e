// Package scenarios describes sequences of outages: which nodes lose power, are disconnected or leave, and when they
// return. A scenario has a text form, so that a random one can be replayed.
package scenarios

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"rollcall/view/hostlist"
)

// verbs lists the actions that a step can apply to nodes. The code that runs a scenario implements them.
var verbs = []string{"off", "on", "cut", "heal", "leave", "join"}

// Step is either an action on some nodes or a pause.
type Step struct {
	Verb  string // Verb is one of verbs, or empty for a pause.
	Names []string
	Pause time.Duration
}

// Scenario is a sequence of steps. An example of its text form is "off n[01,05]; 300ms; on n05".
type Scenario []Step

// Parse parses the text form of a scenario.
func Parse(text string) (s Scenario, err error) {
	for step := range strings.SplitSeq(text, ";") {
		verb, list, acts := strings.Cut(strings.TrimSpace(step), " ")
		if !acts {
			pause, err := time.ParseDuration(verb)
			if err != nil {
				return nil, fmt.Errorf("invalid step %q: expected a verb followed by nodes, or a duration", verb)
			}
			s = append(s, Step{Pause: pause})
			continue
		}
		names, err := hostlist.Expand(list)
		if err != nil {
			return nil, fmt.Errorf("invalid step %q: %w", step, err)
		}
		if !slices.Contains(verbs, verb) || len(names) == 0 {
			return nil, fmt.Errorf("invalid step %q: expected a verb followed by nodes", step)
		}
		s = append(s, Step{Verb: verb, Names: names})
	}
	return s, nil
}

// String returns the text form that Parse accepts.
func (s Scenario) String() string {
	var steps []string
	for _, step := range s {
		if step.Verb == "" {
			steps = append(steps, step.Pause.String())
		} else {
			steps = append(steps, step.Verb+" "+hostlist.Fold(step.Names))
		}
	}
	return strings.Join(steps, "; ")
}

// Away returns the nodes that lose power or leave at some point, and those that have not returned at the end.
func (s Scenario) Away() (ever, still []string) {
	for _, step := range s {
		switch step.Verb {
		case "off", "leave":
			ever, still = append(ever, step.Names...), append(still, step.Names...)
		case "on", "join":
			still = slices.DeleteFunc(still, func(name string) bool { return slices.Contains(step.Names, name) })
		}
	}
	slices.Sort(ever)
	return slices.Compact(ever), still
}

// Random returns a scenario in which a random set of nodes lose power or leave, and all of them return. Each node's
// times are chosen independently, so some coincide.
func Random(r *rand.Rand, hosts []string) (s Scenario) {
	const (
		slot  = 250 * time.Millisecond
		slots = 12 // Nodes go down within 3 s, and stay down for up to 3 s.
	)
	var moments [2*slots + 1]Scenario
	at := func(moment int, verb, name string) {
		for i := range moments[moment] {
			if step := &moments[moment][i]; step.Verb == verb {
				step.Names = append(step.Names, name)
				return
			}
		}
		moments[moment] = append(moments[moment], Step{Verb: verb, Names: []string{name}})
	}
	for _, i := range r.Perm(len(hosts))[:1+r.IntN(len(hosts))] {
		from := r.IntN(slots)
		until := from + 1 + r.IntN(slots)
		if r.IntN(4) == 0 {
			at(from, "leave", hosts[i])
			at(until, "join", hosts[i])
		} else {
			at(from, "off", hosts[i])
			at(until, "on", hosts[i])
		}
	}
	var pause time.Duration
	for _, steps := range moments {
		if len(steps) > 0 && len(s) > 0 {
			s = append(s, Step{Pause: pause})
		}
		if len(steps) > 0 {
			s, pause = append(s, steps...), 0
		}
		pause += slot
	}
	return s
}
