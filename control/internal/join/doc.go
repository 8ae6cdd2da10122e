// Package join implements the requesting side of a join. It decides whom a node asks for admission and when, and it
// fetches missing rosters. Package leader implements the leader's side.
//
// Read join.go first. In a large cluster, the requests of a group pass through a relay (relay.go).
package join
