// Package torture runs a cluster of real daemons through many kinds of fault, and checks two safety properties: no
// live, reachable node is removed, and no two nodes have different views of one epoch. Start with scenario.go, which
// lists the faults, and run.go, which runs them.
//
// Each scenario applies one fault for a fixed time. Meanwhile the package periodically crashes a member, which the
// cluster must remove as quickly as it would without the fault. The checks use the events that the nodes record, with
// timestamps from their shared clock, and do not depend on polling. The removal of a live node is excused only if a CPU
// of the test computer was stalled for k-1 intervals in the rounds on which that removal was based.
//
// The process must run at a higher priority than the CPU loads that it starts (see Prepare). Otherwise it would measure
// its own starvation.
package torture
