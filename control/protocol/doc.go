// Package protocol defines the data that all parts of the protocol share: the messages between daemons, the
// configuration, the input and output of a step, events and status. Package control exports most of these types.
//
// Read kinds.go first. It contains the one table that says how each kind of message is validated, routed and handled.
package protocol
