// Package consensus implements agreement on the views of one group. The algorithm is a variant of Paxos with a stable
// leader, leases and joint quorums.
//
//   - Follower watches a silent leader and probes the group (follower.go).
//   - Candidate runs the prepare phase (candidate.go).
//   - Proposer runs the accept phase, in which heartbeats carry the proposal (proposer.go).
//
// The acceptor and the vote count are in package rules, because the kernel runs them too. Package node switches
// between the roles. Packages leader and admission decide which view to propose.
package consensus
