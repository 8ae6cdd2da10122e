// Package degraded finds and names the faults that leave a node alive: lossy links, paths that drop some packets, hosts
// that fail their checks, and nodes that keep failing. It is outside consensus and never removes a node.
// docs/reference/findings.md defines its guarantees, D1 to D6, and lists their limits.
//
// Every node runs one Machine. The package is pure: it uses no clock, socket, goroutine or global random source, so the
// daemon and the simulator in the directory sim run the same code.
//
// Evidence passes through these files in order:
//
//   - screen.go sends a few pings to peers in rotation, at the times that phase.go chooses.
//   - contacts.go limits how fast the screens meet new peers.
//   - trial.go tests a peer that lost a ping, and compares it with other peers. The result is a claim.
//   - observer.go starts trials, and renews this node's claims until the loss ends.
//   - tcp.go finds the members that accept no TCP connection.
//   - appeal.go names such a member if it leads, and own_port.go lets it step down if it misses changes of the view.
//   - reception.go keeps a leader from treating missing reports as repairs if it receives nothing.
//   - host.go reports failed host checks, and keeps them while reports are missing.
//   - outages.go counts the removals of the group's members.
//   - summary.go merges the claims of a group at its leader.
//   - judge.go turns the claims of all groups into findings at the root.
//   - spread.go carries claims to the root, and findings to every node.
//
// # Steady loss
//
// A trial lasts for the grace period, but at least 10 s, plus two windows of 2 s. It ends without a claim as soon as
// the loss pauses for one window. A stall or burst that is shorter than the grace period always leaves a whole window
// before or after it, so it causes no finding (D3).
//
// # Blame
//
// Every claim about the network has several possible causes, so no single claim names a fault (D2). evidence.go
// requires these claims for each scope:
//
//   - node: the node loses pings to all peers, and a peer accuses it. If the node cannot report, three accusers
//     suffice, one of which must be in its group. A node that loses pings only to other groups needs an accuser there.
//   - path, group_path: two nodes, or two groups, accuse each other.
//   - group: most members lose pings to all peers, and the other groups confirm that or see no wide loss.
//   - uplink: two members lose pings to all other groups, and a healthy group accuses their group.
//   - fabric: most groups see wide loss.
//
// Many lossy paths without a common node have one cause, so scatter.go blames the smallest part that contains them.
//
// A finding is omitted while a wider one explains the same loss, and for a while afterwards, because the claims of a
// repaired fault expire one by one. Under a wide finding, only a few sentinels of each group keep testing (D6).
//
// A node that answers no pings, such as one that lacks the signing key, looks like a node behind a cut. The daemon
// therefore asks each group's leader which members answer pings, and lost pings to other nodes are no evidence.
package degraded
