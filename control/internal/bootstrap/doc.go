// Package bootstrap decides when founders may start a cluster, and when they may restart one that has lost too many
// registers to elect a leader. Its rules ensure that two lifetimes of a cluster never run at the same time.
//
// The package sees its node only through the interface Node. It does not know about elections, admission or the
// hierarchy. Start at bootstrap.go, which describes the procedure. Its steps are in these files:
//
//   - answers.go: the queries, and what their answers show.
//   - wait.go: how long a founder waits for signs of a running instance.
//   - propose.go and votes.go: proposing a lifetime, voting, and which votes suffice.
//   - next_generation.go: what differs if registers of the last instance survive.
//   - founders.go: which founders count, and the cluster's identity.
//   - blank.go: what differs if a founder has lost its record.
//   - heads.go: the seats of absent head nodes, and records that have gone backward.
package bootstrap
