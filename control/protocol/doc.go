// Package protocol defines the data that all parts of the protocol share: the messages between daemons, the
// configuration, the input and output of a step, events and status.
//
// Read kinds.go first. It contains the one table that says how each kind of message is validated, routed and handled.
//
// This package is not supported for other programs, so it can change in any release.
package protocol
