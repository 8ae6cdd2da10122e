// Package cluster runs a cluster of real daemons on one host, with one rollcalld in each namespace of a network from
// package netlab. Start with cluster.go. Fault injection is in fault.go, and watch.go observes the daemons.
//
// A lab named demo keeps its state in /run/rollcall-lab/demo. The file state.json records the options, and each node
// has a directory with its configuration, log, API socket and pid file. BPF objects are pinned in
// /sys/fs/bpf/rollcall-lab-demo. Any process can therefore open the cluster with Find, and Down can clean up after a
// process that crashed.
//
// Nodes can run VMs. StartVMD starts rollcall-vmd on them, and Images is the directory of boot images.
//
// The package only signals processes that the lab started. It records the start time of each daemon, so it never
// confuses the daemon with a later process that reuses the PID. It recognizes VMs by an environment variable that they
// inherit from rollcall-vmd.
package cluster
