// Package degraded finds and names the faults that leave a node alive: lossy links, paths that drop some packets, hosts
// that fail their checks, and nodes that keep failing. It is outside consensus and never removes a node.
// docs/design/degraded.md explains the rules and their limits.
//
// Every node runs one Machine. The package is pure: it uses no clock, socket, goroutine or global random source, so the
// daemon and the simulator in the directory sim run the same code.
//
// Evidence passes through these files in order:
//
//   - screen.go sends a few pings to peers in rotation.
//   - trial.go tests a peer that lost a ping, and compares it with other peers. The result is a claim.
//   - observer.go starts trials, and renews this node's claims until the loss ends.
//   - outages.go counts the removals of the group's members.
//   - summary.go merges the claims of a group at its leader.
//   - judge.go turns the claims of all groups into findings at the root.
//   - spread.go carries claims to the root, and findings to every node.
package degraded
