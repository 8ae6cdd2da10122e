package control

import "rollcall/control/internal/node"

// Node is one participant in one group. It decides what to do, and its driver does it. A daemon uses Host instead.
type Node struct{ node *node.Node }

// New returns a node that belongs to no group. If its register says otherwise at the first Step, the node continues
// where the previous daemon stopped.
func New(c Config) *Node { return &Node{node.New(c)} }

// Step lets the node react to its input, and returns what the driver must do.
func (n *Node) Step(now Time, in Input) Output { return n.node.Step(now, in) }

// Deadline returns when the driver must call Step next, unless something happens earlier.
func (n *Node) Deadline() Time { return n.node.Deadline() }

// Watch returns the slots whose tally the next Step needs.
func (n *Node) Watch() Bitmap { return n.node.Watch() }

// Status reports the node's state, given the current time and register.
func (n *Node) Status(now Time, r *Register) Status { return n.node.Status(now, r) }
