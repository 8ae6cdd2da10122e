package main

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"time"

	"rollcall/tests/explore"
	"rollcall/tests/sim"
	"rollcall/tests/world"
)

// kind is a family of random runs.
type kind struct {
	name   string
	play   func(seed uint64) result // play performs one run.
	replay string                   // replay is the format of the command that traces the run of a seed.

	started        uint64
	failed         map[world.Class]int
	counted, waits int
	recoveries     []time.Duration // recoveries holds the recovery time of each run that has one.
	spent, longest time.Duration   // spent and longest are the total and the maximum duration of the finished runs.
}

// result is the outcome of one run.
type result struct {
	failure error       // failure is the violation that ended the run, or nil.
	class   world.Class // class is that of the failure.
	counted error       // counted is a violation that the run may have after overlapping faults, or nil.
	wait    error       // wait describes a needless wait for missing hosts after overlapping faults, or is nil.
	// recovery is the time until the hosts agreed after the last fault. It is 0 unless they had to, and their disks
	// were fast.
	recovery time.Duration
}

// resultOf converts the result of a simulation.
func resultOf(r sim.Result) (converted result) {
	if r.Violation != nil {
		converted.failure, converted.class = r.Violation, r.Violation.Class()
	}
	if r.Counted != nil {
		converted.counted = r.Counted
	}
	if r.Wait != nil {
		converted.wait = r.Wait
	}
	if r.Outcome == sim.Passed && r.SlowestWrite <= 100*time.Millisecond {
		converted.recovery = r.Took
	}
	return converted
}

// allKinds returns the kinds of both simulators. If only is not empty, they check no other guarantee.
func allKinds(only string) (kinds []*kind) {
	for _, k := range sim.Kinds {
		kinds = append(kinds, &kind{
			name: k.Name, replay: "go test ./tests/sim -v -run '" + k.Test + "$' -args -seed %d -trace",
			play: func(seed uint64) result {
				o := k.Draw(seed)
				o.Only = only
				o.CountsWaits = true
				return resultOf(sim.Run(o, nil))
			},
		})
	}
	walk := func(openings []*explore.Opening, seed uint64) error {
		_, r := explore.Walks(openings, seed, 1, time.Hour, only, nil)
		return r.Violation
	}
	walkStalls := func(openings []*explore.Opening, seed uint64) error { return explore.WalkStalls(openings, seed, nil) }
	return append(kinds,
		explorerKind("walks", explore.Openings, walk),
		explorerKind("group-walks", explore.OpeningsOfGroups, walk),
		explorerKind("stall-walks", explore.StallOpenings, walkStalls))
}

// explorerKind returns a kind of walk. Openings are expensive to build and must not be shared between goroutines, so
// each walk borrows a set that no other walk is using.
func explorerKind(name string, build func() []*explore.Opening, walk func([]*explore.Opening, uint64) error) *kind {
	idle := make(chan []*explore.Opening, runtime.GOMAXPROCS(0))
	for range cap(idle) {
		idle <- build()
	}
	return &kind{
		name: name, replay: "go run ./tests/mutants/oracle -check " + name + " -from %d -seeds 1 -trace",
		play: func(seed uint64) result {
			openings := <-idle
			defer func() { idle <- openings }()
			err := walk(openings, seed)
			guarantee, _, _ := strings.Cut(fmt.Sprint(err), ":") // The explorer's violations begin with the guarantee.
			return result{failure: err, class: world.ClassOf(guarantee)}
		},
	}
}

// selectKinds returns the kinds in a list of names that are separated by commas, or all kinds if the list is empty.
func selectKinds(all []*kind, list string) (selected []*kind, err error) {
	if list == "" {
		return all, nil
	}
	var known []string
	for _, k := range all {
		known = append(known, k.name)
	}
	for name := range strings.SplitSeq(list, ",") {
		i := slices.Index(known, name)
		if i < 0 {
			return nil, fmt.Errorf("unknown kind %q; use %s", name, strings.Join(known, ", "))
		}
		if !slices.Contains(selected, all[i]) {
			selected = append(selected, all[i])
		}
	}
	return selected, nil
}

// playSafely is like play, but returns a panic as a failure.
func (k *kind) playSafely(seed uint64) (r result) {
	defer func() {
		if p := recover(); p != nil {
			r = result{failure: fmt.Errorf("panic: %v", p), class: world.Always}
		}
	}()
	return k.play(seed)
}
