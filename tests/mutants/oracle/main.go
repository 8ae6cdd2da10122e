// Command oracle searches for a violation of a guarantee. It runs random walks or exhaustive searches of package
// explore, random runs of package sim, or a stored run, and prints the result. The exit status is 0 if it found no
// violation and 1 if it found one. It is 2 after a usage error, or if a stored run violates a different guarantee than
// the one that it names.
//
// The oracle is a separate command so that tests/mutants can build it against a patched package control, with the
// -overlay flag of the go command.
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
	check := flag.String("check", "walks", "the check to run: "+checks)
	from := flag.Uint64("from", 1, "first seed")
	seeds := flag.Uint64("seeds", 1000, "number of seeds")
	during := flag.Duration("during", time.Hour, "stop after this time")
	only := flag.String("only", "", "with walks, group-walks or random runs: check only this guarantee")
	opening := flag.String("opening", "", "with -check walks, group-walks or search: start only from this opening")
	file := flag.String("file", "", "with -check stored: the file of the stored run")
	shrink := flag.Bool("shrink", false, "with random runs: minimize the failing run and print it in the format of tests/sim/testdata")
	depth := flag.Int("depth", 0, "with -check search: the maximum number of events; if 0, the depth that the tests use")
	printTrace := flag.Bool("trace", false, "print one line per event")
	flag.Parse()

	var trace func(string)
	if *printTrace {
		trace = func(line string) { fmt.Println(line) }
	}
	began := time.Now()
	var tried uint64
	var violation error
	switch *check {
	case "walks", "group-walks":
		openings := explore.Openings
		if *check == "group-walks" {
			openings = explore.OpeningsOfGroups
		}
		var r explore.Report
		tried, r = explore.Walks(selectOpenings(*opening, openings), *from, *seeds, *during, *only, trace)
		violation = r.Violation
	case "stall-walks":
		openings := explore.StallOpenings()
		for ; tried < *seeds && violation == nil && time.Since(began) < *during; tried++ {
			violation = explore.WalkStalls(openings, *from+tried, trace)
		}
	case "stored":
		violation, tried = replay(*file, trace), 1
	case "search":
		runSearches(*opening, *depth)
		return
	default:
		draw := drawOf(*check)
		for ; tried < *seeds && violation == nil && time.Since(began) < *during; tried++ {
			violation = simulate(draw(*from+tried), *only, trace)
		}
		if violation != nil && *shrink {
			o := draw(*from + tried - 1)
			o.Only = *only
			fmt.Println(sim.Minimize(o, 1000))
		}
	}
	verdict := os.Stdout
	if *shrink { // Standard output is reserved for the stored run.
		verdict = os.Stderr
	}
	if violation != nil {
		fmt.Fprintf(verdict, "%s seed %d, %d tried in %v: %v\n", *check, *from+tried-1, tried, time.Since(began).Round(time.Millisecond), violation)
		os.Exit(1)
	}
	fmt.Fprintf(verdict, "%s seeds %d to %d in %v: no violation\n", *check, *from, *from+tried-1, time.Since(began).Round(time.Millisecond))
}

// checks names the values of -check.
const checks = "walks, group-walks, stall-walks, stored, search, blackouts, or a kind of random run in sim.Kinds"

// drawOf returns the function that draws the random runs of a check. It exits with status 2 if there is none.
func drawOf(check string) func(seed uint64) sim.Options {
	for _, k := range append([]sim.Kind{{Name: "blackouts", Draw: blackouts}}, sim.Kinds...) {
		if k.Name == check {
			return k.Draw
		}
	}
	fmt.Fprintf(os.Stderr, "oracle: unknown check %q; use %s\n", check, checks)
	os.Exit(2)
	return nil
}

// selectOpenings returns the opening with the given name, or all openings if the name is empty.
func selectOpenings(name string, all func() []*explore.Opening) []*explore.Opening {
	if name == "" {
		return all()
	}
	return []*explore.Opening{explore.Named(name)}
}

// simulate performs one run of the simulator. A lack of progress counts as a violation only if only is "liveness".
func simulate(o sim.Options, only string, trace func(string)) error {
	o.Only = only
	r := sim.Run(o, trace)
	if r.Violation == nil || r.Outcome == sim.Liveness && only != "liveness" {
		return nil
	}
	return r.Violation
}

// replay replays a stored run. It exits with status 2 if the run violates a different guarantee than the one that it
// names.
func replay(file string, trace func(string)) error {
	s, err := sim.Load(file)
	if err != nil {
		fmt.Fprintf(os.Stderr, "oracle: %v\n", err)
		os.Exit(2)
	}
	v := s.Replay(trace).Violation
	switch {
	case v == nil:
		return nil
	case v.Guarantee != s.Breaks:
		fmt.Fprintf(os.Stderr, "oracle: %s fails with %v, want a violation of %s\n", file, v, s.Breaks)
		os.Exit(2)
	}
	return v
}

// runSearches runs all searches, or only those from one opening, and exits with status 1 at the first violation.
func runSearches(opening string, depth int) {
	for _, q := range explore.Searches() {
		if opening != "" && q.Opening != opening {
			continue
		}
		if depth > 0 {
			q.Depth = depth
		}
		began := time.Now()
		r := q.Run()
		fmt.Printf("%v: depth %d (exhausted: %v), %d states in %v\n", &q, r.Depth, r.Exhausted, r.States, time.Since(began).Round(time.Millisecond))
		if r.Violation != nil {
			fmt.Print(r.Trace)
			os.Exit(1)
		}
	}
}
