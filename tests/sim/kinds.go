package sim

import (
	"math/rand/v2"
	"time"
)

// Kind is a family of random runs. Changing how a kind draws its options changes the run of every seed, and mutants
// depend on particular seeds. A new class of fault therefore gets a new kind.
type Kind struct {
	Name string // Name selects the kind in the commands of tests/soak and tests/mutants/oracle.
	Test string // Test is the test of this package that plays the kind's fixed seeds and replays any seed.
	Draw func(seed uint64) Options
}

// Kinds lists all kinds of random runs.
var Kinds = []Kind{
	{"sim", "TestSeeds", Draw},
	{"groups", "TestSeedsOfGroups", DrawGroups},
	{"stalls", "TestSeedsOfStalls", DrawStalls},
	{"relays", "TestSeedsWithRelays", drawRelays},
	{"local-disks", "TestSeedsWithLocalDisks", drawLocalDisks},
	{"grace", "TestSeedsWithGracePeriod", drawGracePeriod},
	{"moments", "TestSeedsOfMoments", drawMoments},
	{"restarts", "TestSeedsOfRestarts", drawRestarts},
	{"votes", "TestSeedsOfVotes", drawVotes},
	{"counters", "TestSeedsWithHighCounters", drawCounters},
	{"profiles", "TestSeedsWithMixedProfiles", drawProfiles},
	{"bad-links", "TestSeedsWithBadLinks", drawBadLinks},
	{"short", "TestSeedsWithShortIntervals", drawShortIntervals},
	{"aliases", "TestSeedsWithAliases", drawAliases},
	{"partitions", "TestSeedsOfPartitions", drawPartitions},
	{"uplinks", "TestSeedsOfUplinks", drawUplinks},
	{"sites", "TestSeedsOfSites", drawSites},
	{"outages", "TestSeedsOfLongOutages", drawLongOutages},
	{"shutdowns", "TestSeedsOfShutdowns", drawShutdowns},
	{"losses", "TestSeedsOfLosses", drawLosses},
	{"reforms", "TestSeedsOfReforms", drawReforms},
	{"service-nodes", "TestSeedsWithServiceNodes", drawServiceNodes},
	{"one-head", "TestSeedsWithOneHead", drawHeads(1)},
	{"two-heads", "TestSeedsWithTwoHeads", drawHeads(2)},
	{"three-heads", "TestSeedsWithThreeHeads", drawHeads(3)},
	{"routine", "TestSeedsOfRoutineWork", drawRoutine},
	{"one-head-vms", "TestSeedsWithVMsAndOneHead", drawHeadsWithVMs(1)},
	{"two-heads-vms", "TestSeedsWithVMsAndTwoHeads", drawHeadsWithVMs(2)},
	{"three-heads-vms", "TestSeedsWithVMsAndThreeHeads", drawHeadsWithVMs(3)},
	{"founders", "TestSeedsOfFounders", drawFounders},
	{"records", "TestSeedsOfRecords", drawRecords},
}

// drawRelays returns the options of a run under the rules of a large cluster, in which nodes join through relays and
// retries back off. Every second run has network stalls.
func drawRelays(seed uint64) Options {
	o := DrawGroups(seed)
	if seed%2 == 0 {
		o = DrawStalls(seed)
	}
	o.Relays = true
	return o
}

// drawLocalDisks returns the options of a run whose VMs have local disks, so that V6 applies.
func drawLocalDisks(seed uint64) Options {
	o := Draw(seed)
	if seed%4 == 0 {
		o = DrawGroups(seed)
	}
	o.Virtual, o.Pauses = o.Class != Calm, false
	o.LocalDisks, o.Grace = true, time.Duration(10+seed%90)*o.Interval
	return o
}

// drawGracePeriod is like drawLocalDisks, but the hosts either report their disks or share them.
func drawGracePeriod(seed uint64) Options {
	o := drawLocalDisks(seed)
	o.LocalDisks = seed%3 != 0
	o.ReportsDisks = o.LocalDisks
	return o
}

// drawShortIntervals returns the options of a run with an interval below a millisecond. Messages, disks and stalls do
// not get faster with the interval, so they take many rounds. Few runs have groups, because those are slow to simulate.
func drawShortIntervals(seed uint64) Options {
	o := drawAt(seed, 200*time.Microsecond, 333*time.Microsecond, 500*time.Microsecond)
	if seed%16 == 0 {
		o = drawGroupsAt(seed, 200*time.Microsecond, 500*time.Microsecond)
	}
	o.FoundWait = time.Second
	if o.Class != Calm {
		r := rand.New(rand.NewPCG(seed, 0x73686f7274))
		upto := func(most time.Duration) time.Duration { return time.Duration(1 + r.Int64N(int64(most))) }
		o.MessageDelay, o.Disk, o.PreemptMax = upto(3*time.Millisecond), upto(20*time.Millisecond), upto(20*time.Millisecond)
	}
	return o
}
