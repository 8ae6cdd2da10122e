// Package bootstrap decides when founders may start a cluster, and when they may restart one that has lost too many
// registers to elect a leader. Its rules ensure that two lifetimes of a cluster never run at the same time.
//
// The package sees its node only through the interface Node. It does not know about elections, admission or the
// hierarchy. Read bootstrap.go first, then next_generation.go.
package bootstrap
