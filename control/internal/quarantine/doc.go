// Package quarantine tracks the former members of a group, and keeps unreliable nodes from rejoining.
//
// A node that was removed recently must pass a probation (probation.go). A node that is removed too often is held in
// quarantine (departures.go). Failures that a node shares with its network do not count (shared_failures.go).
package quarantine
