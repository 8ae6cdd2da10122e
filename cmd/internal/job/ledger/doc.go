// Package ledger stores what the wrappers and guards of a job must agree on: the current start, any request to end it,
// and the nodes whose processes have ended. Package policy explains the rules.
//
// Peers share a Directory. A launcher keeps the ledger in a Server, which each guard reaches through a Link. All three
// have the method Sync, which is all that the event loop needs.
package ledger
