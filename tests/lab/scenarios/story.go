// Package scenarios takes hosts of a cluster away and brings them back. A story tells which of them lose their power or
// leave by order, when, and in what order they return. It is text, so that one made by chance can be told again.
package scenarios

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"rollcall/view/hostlist"
)

// verbs are what can happen to hosts. Who has a story happen to a cluster knows how.
var verbs = []string{"off", "on", "cut", "heal", "leave", "join"}

// Step is one moment of a story: something that happens to hosts, or time that passes.
type Step struct {
	Verb  string // one of verbs, or empty
	Names []string
	Pause time.Duration
}

// Story is what happens, in order. Its text has steps as in: off n[01,05]; 300ms; on n05.
type Story []Step

// Parse reads a story.
func Parse(text string) (s Story, err error) {
	for step := range strings.SplitSeq(text, ";") {
		verb, list, acts := strings.Cut(strings.TrimSpace(step), " ")
		if !acts {
			pause, err := time.ParseDuration(verb)
			if err != nil {
				return nil, fmt.Errorf("read step %q: neither a verb with nodes nor a time", verb)
			}
			s = append(s, Step{Pause: pause})
			continue
		}
		names, err := hostlist.Expand(list)
		if err != nil {
			return nil, fmt.Errorf("read step %q: %w", step, err)
		}
		if !slices.Contains(verbs, verb) || len(names) == 0 {
			return nil, fmt.Errorf("read step %q: no verb with nodes", step)
		}
		s = append(s, Step{Verb: verb, Names: names})
	}
	return s, nil
}

// String is the text that Parse reads.
func (s Story) String() string {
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

// Away tells which hosts ever lose their power or leave, and which of them are still away at the end.
func (s Story) Away() (ever, still []string) {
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

// Random is a story in which any of the hosts go and all come back, each at its own moment, some at the same.
func Random(r *rand.Rand, hosts []string) (s Story) {
	const (
		slot  = 250 * time.Millisecond
		slots = 12 // 3 s
	)
	var moments [2*slots + 1]Story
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
