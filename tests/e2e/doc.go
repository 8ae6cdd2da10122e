// Package e2e tests clusters of real daemons with real BPF programs, in network namespaces on one host. It checks that
// the guarantees of the control plane and the data plane hold together when links and nodes fail. The shared helpers
// are in rig_test.go.
//
// Each test checks one guarantee. Tests without special requirements share one cluster and must leave it healthy. The
// other tests create their own. These run in parallel if their heartbeat interval is long, except for those that use
// the socket data plane, whose daemons would compete for CPU time with daemons that are loading BPF programs.
//
// Tests wait on the nodes' view and event streams, with generous timeouts. They avoid comparing durations, and instead
// compare numbers of rounds, views and frames, and the order of timestamps from the clock that all nodes share.
// Counters, keys and status have no stream, so tests poll them. A test only sleeps to show that something does not
// happen.
//
// The tests require root, network namespaces and BPF. Without those they are skipped, unless the environment has
// ROLLCALL_REQUIRE_BPF=1, in which case they fail.
package e2e
