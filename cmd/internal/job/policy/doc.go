// Package policy makes the decisions of `rollcall run`: when a node is lost, when processes must pause or end, and when
// and on which nodes the command may start again. docs/design/jobs.md explains the rules and why they are safe.
//
// Machine is a pure state machine. It uses no clock, file, process or goroutine, so the wrapper in package job and the
// simulation in this package's tests run the same code. Start with machine.go. Each of the four rules has a file:
// nodes.go decides that a node is lost, permission.go pauses processes, restart.go starts the job again, and avoid.go
// ends it for a degraded node. ledger.go keeps a wrapper in step with the job's ledger, registry.go is the ledger of a
// launcher, mandate.go limits what that ledger may confirm, and timing.go derives all durations.
//
// Nodes are identified by their index in the job's list. A time is a duration since an arbitrary point on the local
// monotonic clock.
package policy
