// Package world provides the building blocks that all simulations of a cluster share. Its users are the randomized
// simulator (tests/sim), the large-cluster simulator (tests/scale), the model checker (tests/explore) and the
// transcript tests in control/testdata. Read host.go first.
//
// A simulated host serves frames with rules.Kernel. Each simulation implements Host, and Driver adapts that to
// control.Carry, which executes the output of the daemon. The simulations do not share a network model, because they
// have different needs: sim drops and delays frames one by one, scale merges many frames into one event for speed, and
// explore has no notion of time and must be able to copy hosts. Timeline and Clock serve the simulations that model
// time.
//
// The invariant checkers share Vote, which adds votes up to a decision, and Life, which identifies one lifetime of the
// cluster. The subpackage vms checks which host runs which VM.
package world
