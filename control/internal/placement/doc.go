// Package placement assigns VMs to hosts. On the root, Scheduler applies requests about virtual clusters and draws up
// the next table of VMs. Package virtual implements the table itself.
//
// Packages admission and leader do not import this package. They see the scheduler through a small interface
// (package leader). Read scheduler.go first.
package placement
