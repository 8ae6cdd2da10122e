package explore

import (
	"math/rand/v2"
	"time"
)

// weights holds the relative probability with which a walk chooses each enabled kind of event.
var weights = [numKinds]int{
	Deliver: 400, Read: 200, Step: 150, Tick: 60, Heartbeat: 30, Sleep: 12, Leave: 3, Rejoin: 3, Crash: 3, Boot: 30, Restart: 4, VMCommand: 40,
	advanceAll: 60, cut: 2, heal: 10, finishMigration: 1, failHandover: 1,
}

// Walks takes one random walk per seed, each from a random opening. It stops at the first violation, after all seeds,
// or when the time limit expires, and returns the number of seeds that it tried. In clusters with several groups, every
// second walk advances all clocks together and checks leases. If only is not empty, no other guarantee is checked.
func Walks(openings []*Opening, from, seeds uint64, during time.Duration, only string, trace func(string)) (tried uint64, r Report) {
	began := time.Now()
	for seed := from; seed < from+seeds && time.Since(began) < during; seed++ {
		rng := rand.New(rand.NewPCG(seed, 0x77616c6b))
		o := openings[rng.IntN(len(openings))]
		w := o.World().Clone()
		w.lockstep = w.top > 0 && seed%2 == 0 && !o.skewed
		w.ledger.only = only
		if w.trace = trace; trace != nil {
			trace("opening: " + o.Name)
		}
		before := len(w.ledger.decided)
		r.Events += w.walk(rng, len(w.hosts)*(40+rng.IntN(120)))
		r.Views += len(w.ledger.decided) - before
		tried++
		if r.Violation = w.Violation(); r.Violation != nil {
			return tried, r
		}
	}
	return tried, r
}

// maxInTransit is the number of frames, and of messages, that a walk keeps in the network. It drops the oldest.
const maxInTransit = 40

// walk applies up to steps random events, stops at a violation, and returns the number of events. Most packets arrive
// soon and only once.
func (w *World) walk(rng *rand.Rand, steps int) int {
	var enabled []Event
	var sum [numKinds]int
	for n := range steps {
		enabled = w.Events(enabled)
		clear(sum[:])
		for _, e := range enabled {
			sum[e.Kind]++
		}
		all := 0
		for k := range sum {
			if sum[k] > 0 {
				all += weights[k]
			}
		}
		x, chosen := rng.IntN(all), Kind(0)
		for k := range sum {
			if sum[k] > 0 {
				if x -= weights[k]; x < 0 {
					chosen = Kind(k)
					break
				}
			}
		}
		which := rng.IntN(sum[chosen])
		for _, e := range enabled {
			if e.Kind == chosen {
				if which == 0 {
					w.Do(e, (chosen == Deliver || chosen == Read) && rng.IntN(20) == 0)
					break
				}
				which--
			}
		}
		if w.Violation() != nil {
			return n + 1
		}
		w.DropOldest(maxInTransit)
	}
	return steps
}
