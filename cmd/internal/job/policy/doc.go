// Package policy makes the decisions of `rollcall run`: when a node is lost, when the command must end, and when and on
// which nodes it may start again. docs/design/jobs.md explains the rules and why they are safe.
//
// Machine is a pure state machine. It uses no clock, file, process or goroutine, so the wrapper in package job and the
// simulation in this package's tests run the same code. Start with machine.go. nodes.go judges single nodes, restart.go
// chooses the next list, and timing.go derives all durations.
//
// Nodes are identified by their index in the job's list. A time is a duration since an arbitrary point on the local
// monotonic clock.
package policy
