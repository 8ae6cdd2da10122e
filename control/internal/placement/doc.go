// Package placement assigns VMs to hosts. On the root, Scheduler applies requests about virtual clusters and draws up
// the next table of VMs. Package virtual implements the table itself.
//
// The scheduler sees the leader only through the interface Proposer, and the leader's admissions see the scheduler only
// through Workload. Read scheduler.go first, which builds the tables, and then requests.go, which accepts and confirms
// the requests. On every host, Client submits requests, and EpochTable holds the table of the current epoch.
package placement
