// Package leader is where a leader decides which members have failed. It evaluates the heartbeat rounds, proposes
// removals once the members' leases have ended, and sets the contents of the heartbeats.
//
// Leader also owns the leader's consensus.Proposer and admission.Admitter. Read leader.go first, then detect.go.
package leader
