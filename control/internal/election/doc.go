// Package election replaces the leader of a group.
//
//   - Follower watches a silent leader and probes the group (follower.go).
//   - Candidate runs the prepare phase of Paxos (candidate.go).
//
// The acceptor and the vote count are in package rules, because the kernel runs them too. Package leader runs the
// accept phase, and package node switches between the roles.
package election
