// Command soak plays fresh seeds of every kind of random run in packages sim and explore. It reports each failure with
// the command that replays it and continues, so one fault does not hide another. The summary sorts the failures by
// the classes of docs/guarantees.md. A run that breaks only a guarantee for one fault at a time, after faults that
// overlap, is counted instead. So is a needless wait after such faults that ends when the missing hosts return. The
// exit status is 1 if a run failed or too many were counted, and 2 after a usage error.
//
//	go run ./tests/soak -during 20m # all kinds share 20 minutes equally
//	go run ./tests/soak -seeds 5000 # 5,000 seeds of each kind
//	go run ./tests/soak -kinds groups,stalls -from 1 -seeds 100 -only G1
package main

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/debug"
	"time"

	"rollcall/tests/sim"
)

func main() {
	during := flag.Duration("during", 0, "end within this time; if 0, only -seeds limits the soak")
	seeds := flag.Uint64("seeds", 0, "play at most this many seeds of each kind; if 0, only -during limits the soak")
	from := flag.Uint64("from", 0, "the first seed of each kind; if 0, a fresh one is drawn")
	names := flag.String("kinds", "", "play only these kinds, separated by commas")
	only := flag.String("only", "", "check only this guarantee, except in stall walks")
	flag.Parse()

	kinds, err := selectKinds(allKinds(*only), *names)
	if err != nil {
		exitWithUsage(err.Error())
	}
	if *during <= 0 && *seeds == 0 || flag.NArg() > 0 {
		exitWithUsage("give -during, -seeds or both, and no other arguments")
	}
	s := soak{kinds: kinds, from: *from, seeds: *seeds, now: time.Now, out: os.Stdout}
	if s.from == 0 {
		s.from = 1 + rand.Uint64()>>16
	}
	if *during > 0 {
		s.deadline = time.Now().Add(*during)
	}
	debug.SetGCPercent(sim.GCPercent)
	if failures := s.run(runtime.GOMAXPROCS(0)); failures > 0 {
		os.Exit(1)
	}
}

func exitWithUsage(problem string) {
	fmt.Fprintln(os.Stderr, "soak:", problem)
	os.Exit(2)
}
