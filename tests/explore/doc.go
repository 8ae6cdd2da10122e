// Package explore is a model checker for the real code of package control. It searches for an order of events that
// violates one of these guarantees, which docs/guarantees.md defines:
//
//   - Two views have the same number (G1), a node's view goes backward (G2), two sides of a partition both decide (G3),
//     or a register forgets a promise (G9).
//   - One view has two placements of VMs, or a VM is taken from a live host (V2), or a confirmed command is lost (V3).
//   - In a cluster with several groups, one generation of a group is started twice, or an epoch contains an older view
//     of a group than the previous epoch did.
//
// Read world.go and event.go first. search.go and walk.go contain the two strategies, opening.go the initial states,
// and ledger.go the checks.
//
// None of these guarantees may depend on time, so the model has no global time. Each host has its own clock, which the
// explorer advances at will, by one interval or by a long jump. Frames and messages stay in the network until the
// explorer delivers them, in any order, twice, or never. Daemons step when the explorer lets them. Hosts crash and
// boot, daemons restart, members leave and join, and any member may campaign at any time. The model runs the unmodified
// control.Host and rules.Kernel. It copies and compares daemons by reflection on their memory (snapshot.go), without
// support from package control.
//
// Exploration starts from an opening, which is a state that a script has prepared. The script bootstraps the cluster
// and fills its seats in the normal way, and may then stop in the middle of a failure, such as two competing
// candidates, a join during a removal, a leadership transfer during an election, or a late founder.
//
// # Exhaustive search
//
// Search visits every state that a given number of events can reach from an opening. An event is the arrival of a frame
// or a message, a step of a daemon, the passing of time at one host, an operator command, a command for a virtual
// cluster, a crash, a boot, or a restart of a daemon. Searches lists the searches that the tests run, with the events
// that each allows. The test log shows the depth and the number of states of each.
//
// Some searches allow every kind of event, with at most one leave, rejoin, crash, boot and restart on each path. They
// reach a depth of 8 events with two hosts, 6 or 7 with three, 6 with four, and 5 with five. Searches of clusters with
// two or three groups reach 3 to 8 events. Other searches only deliver frames, in most cases repeatedly, and let a few
// more rounds pass. With three hosts they run until no event remains, except for one that stops at depth 8. They reach
// a depth of 11 with four hosts and 9 with five.
//
// Up to its depth, a search covers every order of events, the loss of any frame or message, and any duplication that
// its limits allow. It does not cover longer paths, other openings, or time steps other than one interval and the long
// jump. It makes these choices to limit the number of states:
//
//   - If daemons step as soon as they are woken, probes are dropped, because they affect only failure detection.
//   - Heartbeat retries are not generated. For agreement, a direct or indirect retry is equivalent to a duplicate of
//     the heartbeat, which the search already covers.
//   - Two states of a host are equal if their memory is equal except for measurements. Host states, frames and messages
//     are compared by 64-bit hashes, and the combinations of them exactly.
//
// The search does not use symmetry reduction, because slot numbers break ties and determine ranks.
//
// # Random walks
//
// Walks follows random paths that are hundreds of events long. In clusters with several groups, walks also disconnect
// and reconnect hosts, and complete live migrations. In every second walk of such a cluster, all clocks advance
// together, which makes leases meaningful. These walks also check that a node which the latest epoch lacks has no valid
// view (G4), and that no VM runs on two hosts (V1). The command "rollcall recover" is not an event here;
// TestRecoverAfterQuorumLoss in tests/sim covers it.
//
// WalkStalls is the exception that models real time, because it checks which nodes a network stall removes (G12). It
// explores the order of the events within each instant, and of the ports that return.
//
// Package tests/mutants breaks protocol rules on purpose to verify that the explorer detects violations.
//
//	go test ./tests/explore -v # searches and walks
//	go run ./tests/mutants/oracle -check search -depth 9 -opening "3 nodes, idle"
//	go run ./tests/mutants/oracle -check walks -seeds 1000000
//	go run ./tests/mutants/oracle -check group-walks -seeds 100000
//	go run ./tests/mutants/oracle -check stall-walks -seeds 10000
//	go run ./tests/mutants/oracle -check walks -from 77 -seeds 1 -trace
package explore
