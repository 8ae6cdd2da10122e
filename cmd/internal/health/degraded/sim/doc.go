// Package sim tests package degraded in a simulated cluster. Every node runs the daemon's state machine, and a run
// depends only on its seed. The network and the membership protocol are models, which world_test.go describes.
//
// The tests take a few seconds. With the flag -long, which `make sim-degraded` sets, they measure the figures in
// docs/benchmarks.md.
package sim
