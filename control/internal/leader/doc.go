// Package leader decides which views a group's leader proposes. A Leader owns all state of one term.
//
// Start at Leader.Step in step.go. The main files are:
//
//   - proposer.go and anchor.go: the accept phase of Paxos, in which heartbeats carry the proposal.
//   - detect.go, remove.go and withhold.go: which members have failed, and when they may be removed.
//   - admit.go: join requests. Above level 0, the leader admits voters (seats.go) and the leaders of child groups
//     (admit_above.go). Package join implements the requesting side.
//   - batch.go and rosters.go: the accepted nodes get slots in a new roster, and a view once the daemons hold it.
//   - transfer.go: when another node should lead.
package leader
