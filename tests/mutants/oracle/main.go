// Command oracle looks for a way to break a guarantee: by random runs, one a seed, which are walks
// of package explore or runs of the simulator, each of one group or of several, by a run that is stored,
// or by the searches of package explore. It says what happened and exits with status 1 if something was
// broken, 0 if nothing was, 2 if it was not used rightly or a stored run broke something else.
//
// It is a command of its own so that it can be built with package control altered, by the
// -overlay flag of the go command; tests/mutants does so to see that broken rules are noticed.
package main

import (
	"flag"
	"fmt"
	"os"
	"time"

	"rollcall/tests/explore"
	"rollcall/tests/sim"
)

func main() {
	check := flag.String("check", "walks", "walks, group-walks, stall-walks, sim, groups, blackouts, stored or search")
	from := flag.Uint64("from", 1, "first seed")
	seeds := flag.Uint64("seeds", 1000, "how many seeds")
	during := flag.Duration("during", time.Hour, "stop after this time")
	only := flag.String("only", "", "with -check walks, group-walks, sim, groups or blackouts: the guarantee that is checked; empty: all")
	opening := flag.String("opening", "", "with -check walks, group-walks or search: only from this opening")
	file := flag.String("file", "", "with -check stored: the run")
	shrink := flag.Bool("shrink", false, "with -check sim, groups or blackouts: cut the run that breaks something down, and print it as tests/sim/testdata has it")
	depth := flag.Int("depth", 0, "with -check search: how many events; 0: as every test run")
	trace := flag.Bool("trace", false, "print one line an event")
	flag.Parse()

	var say func(string)
	if *trace {
		say = func(line string) { fmt.Println(line) }
	}
	began := time.Now()
	var tried uint64
	var broken error
	switch *check {
	case "walks", "group-walks":
		openings := explore.Openings
		if *check == "group-walks" {
			openings = explore.OpeningsOfGroups
		}
		var r explore.Report
		tried, r = explore.Walks(beginnings(*opening, openings), *from, *seeds, *during, *only, say)
		broken = r.Violation
	case "stall-walks":
		openings := explore.StallOpenings()
		for ; tried < *seeds && broken == nil && time.Since(began) < *during; tried++ {
			broken = explore.WalkStalls(openings, *from+tried, say)
		}
	case "sim", "groups", "blackouts":
		draw := map[string]func(uint64) sim.Options{"sim": sim.Draw, "groups": sim.DrawGroups, "blackouts": blackouts}[*check]
		for ; tried < *seeds && broken == nil && time.Since(began) < *during; tried++ {
			broken = simulate(draw(*from+tried), *only, say)
		}
		if broken != nil && *shrink {
			o := draw(*from + tried - 1)
			o.Only = *only
			fmt.Println(sim.Minimize(o, 1000))
		}
	case "stored":
		broken, tried = replay(*file, say), 1
	case "search":
		inquire(*opening, *depth)
		return
	default:
		fmt.Fprintf(os.Stderr, "oracle: unknown check %q: walks, group-walks, stall-walks, sim, groups, blackouts, stored or search\n", *check)
		os.Exit(2)
	}
	verdict := os.Stdout
	if *shrink { // it has the run
		verdict = os.Stderr
	}
	if broken != nil {
		fmt.Fprintf(verdict, "%s seed %d, %d tried in %v: %v\n", *check, *from+tried-1, tried, time.Since(began).Round(time.Millisecond), broken)
		os.Exit(1)
	}
	fmt.Fprintf(verdict, "%s seeds %d to %d in %v: nothing broken\n", *check, *from, *from+tried-1, time.Since(began).Round(time.Millisecond))
}

// beginnings are all openings, or the one of that name.
func beginnings(name string, all func() []*explore.Opening) []*explore.Opening {
	if name == "" {
		return all()
	}
	return []*explore.Opening{explore.Named(name)}
}

// simulate does one run of the simulator. Progress counts where nothing else is checked.
func simulate(o sim.Options, only string, say func(string)) error {
	o.Only = only
	r := sim.Run(o, say)
	if r.Violation == nil || r.Outcome == sim.Liveness && only != "liveness" {
		return nil
	}
	return r.Violation
}

// replay repeats a stored run. What breaks must be what it says.
func replay(file string, say func(string)) error {
	s, err := sim.Load(file)
	if err != nil {
		fmt.Fprintf(os.Stderr, "oracle: %v\n", err)
		os.Exit(2)
	}
	v := s.Replay(say).Violation
	switch {
	case v == nil:
		return nil
	case v.Guarantee != s.Breaks:
		fmt.Fprintf(os.Stderr, "oracle: %s breaks %v, not %s\n", file, v, s.Breaks)
		os.Exit(2)
	}
	return v
}

// inquire makes the inquiries, or those from one opening.
func inquire(opening string, depth int) {
	for _, q := range explore.Searches() {
		if opening != "" && q.Opening != opening {
			continue
		}
		if depth > 0 {
			q.Depth = depth
		}
		began := time.Now()
		r := q.Run()
		fmt.Printf("%v: %d events deep (the end: %v), %d states in %v\n", &q, r.Depth, r.Exhausted, r.States, time.Since(began).Round(time.Millisecond))
		if r.Violation != nil {
			fmt.Print(r.Trace)
			os.Exit(1)
		}
	}
}
