// Package member holds the state that a node has in every role: its settings, register, rosters and durable record,
// the time of the current step, and the output of that step.
//
// The packages that implement the roles keep their own state, and take a *State as an argument. Read state.go first.
package member
