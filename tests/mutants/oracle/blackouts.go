package main

import (
	"math/rand/v2"
	"time"

	"rollcall/tests/sim"
)

// blackouts returns the options of a run in which hosts lose power and are partitioned so often that the cluster must
// repeatedly start a new generation or instance. Few of the simulator's usual runs do that more than once.
func blackouts(seed uint64) sim.Options {
	r := rand.New(rand.NewPCG(seed, 0x626c61636b6f7574))
	o := sim.Draw(seed)
	o.Class, o.Settle, o.Virtual, o.Pauses, o.OnStale, o.Noise = sim.Chaos, true, false, false, false, sim.Noise{}
	o.Hosts = 3 + r.IntN(5)
	o.Founders = min(o.Hosts, 3+2*r.IntN(2))
	o.Contacts, o.Rails = o.Hosts, 1
	o.Interval, o.Rounds, o.FoundWait = 100*time.Millisecond, 5, time.Second
	o.JoinWindow, o.Latency, o.Jitter = o.Interval, time.Millisecond, time.Millisecond
	o.MessageDelay, o.StepDelay, o.HeartbeatDelay = time.Duration(1+r.IntN(int(o.Interval/4))), time.Millisecond, time.Millisecond
	o.Disk = time.Duration(r.IntN(2) * r.IntN(int(2*time.Second)))
	clear(o.Faults[:])
	for name, weight := range map[string]float64{"crash": 2, "boot": 1, "blackout": 1, "split": 1, "isolate": 1, "heal": 1.5} {
		var f sim.Fault
		if err := f.UnmarshalText([]byte(name)); err != nil {
			panic(err)
		}
		o.Faults[f] = weight
	}
	o.FaultEvery, o.Safety = time.Duration(5+r.IntN(25))*o.Interval, 1000
	return o
}
