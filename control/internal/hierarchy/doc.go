// Package hierarchy combines groups into one cluster. A Host runs one node for each group in which it takes part, and
// does the work between the levels. It uses its nodes only through node.Handle.
//
// Start at Host.Step in host.go. The other main files are:
//
//   - route.go: passes each incoming message to the right nodes.
//   - representative.go: a group's leader takes the group's slot in the level above, and reports the group's state
//     there. Package handover decides when it asks for that slot and releases it.
//   - group_state.go: group states travel up to the root, and epochs travel down to all hosts.
//   - group_state_publish.go: a host publishes the newest epoch that contains it.
//   - tcp_probes.go: the root distinguishes a failed group leader from a failed group.
//   - leaderless_groups.go: the root appoints a node to form or re-form a group that has no leader.
//   - invitations.go: the root fills free seats.
//
// The root's heartbeats are the only source of the interval. A group's leader adopts that interval, because a lease
// from level 1 would otherwise end before the leader could pass it on.
package hierarchy
