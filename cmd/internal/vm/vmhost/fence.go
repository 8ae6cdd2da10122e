package vmhost

import (
	"fmt"

	"rollcall/cmd/internal/config"
)

// CheckFence returns an error with a remedy if this node is one of several VM hosts, and does not use the kernel data
// plane. Only that data plane keeps the lease in a BPF map, where the fences of VMs can read it.
//
// A copy of the lease that a process refreshes is no alternative. Each restart or delay of that process would cut the
// VMs off, and could make other hosts restart them.
func CheckFence(c *config.Config, kernelPlane bool) error {
	if kernelPlane || len(c.Virtual.Hosts) < 2 || !c.VirtualHost() {
		return nil
	}
	return fmt.Errorf("%[1]s starts no VM, because several VM hosts require the kernel data plane to fence their VMs: "+
		"use that data plane, remove %[1]s from hosts in [virtual], or make it the only host", c.Node)
}
