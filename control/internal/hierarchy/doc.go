// Package hierarchy combines groups into one cluster. A Host runs one node for each group in which it takes part. It
// routes messages to those nodes, represents its group at the next level, passes group states up and epochs down, and
// re-forms groups that have lost their leader.
//
// The package uses its nodes only through node.Handle. Start at Host.Step in host.go. Messages enter in route.go.
package hierarchy
