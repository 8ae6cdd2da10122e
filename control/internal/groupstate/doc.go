// Package groupstate composes, compares and encodes group states. A group state (view.Group) is what one group has
// decided: its members at level 0, or the states of its child groups at a higher level.
//
// Children holds the states that the seats vote on, and Codec encodes states for messages.
package groupstate
