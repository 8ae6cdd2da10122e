// Package sim is a deterministic simulator that runs whole clusters of the real control code in one goroutine. A seed
// determines everything, including the options of the run, so a run that violates a guarantee can be replayed exactly.
// A cluster has one group or several (Options.Groups). Read run.go first, then world.go, host.go and daemon.go. The
// guarantees (G1, V1 and so on) are defined in docs/guarantees.md, and ledger.go lists the checker for each.
//
// The comments use the word "life" for an instance of the cluster together with a generation of its top level
// (world.Life).
//
// A simulated host has a clock with its own rate and offset, a kernel, a daemon and a disk. The kernel is a
// rules.Kernel, which answers frames immediately regardless of the daemon's state. The daemon is a control.Host. It
// steps at its deadlines and when the kernel wakes it, with a small scheduling delay. The daemon can be starved,
// stopped, killed and restarted, even between two parts of one output, and the host can lose power. The network drops,
// duplicates, delays, reorders and blocks frames and messages.
//
// A random run has two phases. The safety phase injects any faults that the options allow, and the checkers verify the
// guarantees after every event. The liveness phase ends the faults and requires the remaining hosts to agree on one
// valid view of themselves within a time limit. These hosts are called the core. The core is a random subset of a
// single group, or all hosts if there are several groups. If the core does not agree, check_waits.go judges that wait.
//
// Runs of class Stalls inject only network stalls (stall.go), and compare every removal with the true state of the
// network (check_stalls.go). They have no liveness phase, because all nodes must be back soon after the last stall.
//
// Kinds lists the families of random runs. Besides those above, there are runs whose faults wait for a moment of the
// protocol (moment.go), runs with many restarts or high counters (restart.go), rolling changes of the profile
// (profile.go), and runs in which a leader's link is bad (bad_link.go). Others play what sites and operators do: empty
// disks, new addresses and long outages (site.go), shutdowns and forced recoveries (operator.go), and groups that are
// re-formed beside their old generation (reforms.go). In founders.go, an administrator changes the founders and moves
// records between hosts. The runs of heads.go use the recommended layout with head nodes, and demand its guarantee.
// Those of routine.go do one task at a time in that layout, and demand what the manual promises for it.
//
// Each violation has one of the three classes of docs/guarantees.md (world.Class). After overlapping faults, a
// violation of the third class is only counted (check_overlap.go).
//
// The faults of the safety phase form a plan that is drawn from the seed before the run starts. Shrink can therefore
// drop them one by one to find a small run that violates the same guarantee. The directory testdata stores such runs
// with their full options, so they survive changes to the way options are drawn. Package tests/mutants checks that each
// stored run fails without the rule that fixed it.
//
// Most tests are scripted scenarios, and the name of their file states the promise that they check. Add a scenario to
// the file of its promise. The prefixes of the test files have these meanings:
//
//   - always, recovery and one_fault: scenarios for the three classes of guarantees
//   - vm: scenarios for the guarantees of VMs
//   - random: random and stored runs
//   - checkers: tests of the checkers themselves
//   - scenario: shared helpers, beginning with scenario_test.go
//
// These commands run the tests:
//
//	go test ./tests/sim # scenarios, stored runs and fixed seeds
//	go run ./tests/soak -during 10m # fresh seeds of all kinds
//	go test ./tests/sim -v -run TestSeeds$ -args -seed 1234 -trace # one run, with one line per event
//	go test ./tests/sim -run TestSeedsOfGroups -args -seed 1234 -shrink # minimize a failing run
//	go test ./tests/sim -run TestStored -args -stored testdata/NAME.json -trace
package sim
