// Rollcall-vmd runs the virtual machines (VMs) that the cluster has assigned to this host.
//
// Usage:
//
//	rollcall-vmd [--config FILE]        run the service
//	rollcall-vmd end [--config FILE]    shut down all VMs on this host
//
// The service gets its assignments from the local rollcalld. It is a separate process because VMs must not inherit
// rollcalld's real-time priority, locked memory or sandbox. VMs keep running while either service restarts.
//
// See docs/vms/virtual-clusters.md for how to use it, and package cmd/internal/vm/vmd for the implementation.
package main

import "rollcall/cmd/internal/vm/vmd"

func main() { vmd.Main() }
