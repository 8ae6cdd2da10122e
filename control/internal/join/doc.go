// Package join implements the requesting side of a join. It decides whom a node asks for admission and when, and it
// fetches missing rosters. Package leader implements the leader's side.
//
// Read join.go first. In a large cluster, the requests of a group pass through a relay (relay.go). A node that
// finds no relay falls back to the contacts (fallback.go).
//
// The nodes of a group spread their fallbacks over 1 ms for each node of the cluster. If node names do not resolve, no
// node finds a relay, so a single node that reboots can wait 11 s before it asks in a cluster of 10,240 nodes.
//
// A member that has lost its leader uses no relay. If its group has lost its quorum, the root must hear from each
// survivor to re-form the group with that survivor's incarnation.
package join
