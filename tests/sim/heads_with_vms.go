package sim

import (
	"math/rand/v2"
	"time"
)

// This file plays the administrator of heads.go in a cluster with VMs. Faults hit the head nodes and the first rack.
// The other racks are spared, so their guests must outlast the run (V8).

// drawHeadsWithVMs returns a function that draws such runs with the given number of head nodes.
func drawHeadsWithVMs(heads int) func(seed uint64) Options {
	return func(seed uint64) Options {
		r := rand.New(rand.NewPCG(seed, 0x68656164766d73))
		sizes := []int{heads + pick(r, 0, 0, 1), 1 + r.IntN(2)}
		exposed := sizes[0] + sizes[1]
		for range 1 + r.IntN(2) {
			sizes = append(sizes, 1+r.IntN(2))
		}
		o := withServiceNodes(heads, sizes...)
		o.Seed = seed
		o.LosesHeads = true
		o.Kernel = r.IntN(2) == 0
		o.Relays = r.IntN(2) == 0
		o.Aliases = NameAliases
		o.Virtual = true
		o.SparedHosts = o.Hosts - exposed
		if o.LocalDisks = r.IntN(3) == 0; o.LocalDisks {
			o.Grace, o.ReportsDisks = logUniform(r, time.Second, time.Minute), true
		} else if seed%2 == 0 {
			o.Grace = 10 * time.Second // This is the default.
		}
		o.setTiming(100*time.Millisecond, logUniform(r, 100*time.Microsecond, 10*time.Millisecond))
		o.planHeadWork(r, exposed, []Fault{
			faultReboot, faultReboot, faultReboot, faultCrash, faultCrash, faultBlackout, faultBlackout, faultPowerOff,
			faultBoot, faultRepair, faultRestart, faultReplaceHead, faultReinstallHead, faultRollBack,
		})
		return o
	}
}

// resumeTime is how long a guest may stay fenced in a cluster that agrees.
const resumeTime = 3 * time.Second

// resumeGuests ends the safety phase of a run with spared hosts. All hosts return, and the guests on the spared hosts
// must then reach the network again.
func (w *World) resumeGuests() {
	if w.SparedHosts == 0 {
		return
	}
	w.safetyOver = true
	w.changedAt = w.Now
	for _, h := range w.hosts {
		h.dropForeignRecord()
	}
	agree := func() bool {
		w.repair() // A head node that was still leaving has refused the first command to rejoin.
		return w.agreed(w.hosts)
	}
	if !w.Until(w.recoveryTime(), agree) {
		w.failToAgree("the hosts did not agree after all had returned")
	} else if !w.Until(resumeTime, func() bool { return len(w.vmChecker.FencedGuests()) == 0 }) {
		w.fail("V8", "the guests %v have not resumed %v after their hosts were back", w.vmChecker.FencedGuests(), resumeTime)
	}
	w.vmChecker.Spared = nil // The liveness phase takes any host away.
}
