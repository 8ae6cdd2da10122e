// Package infiniband runs clusters of real daemons on the kernel's ib_ipoib driver. It works only inside a guest whose
// kernel comes from machine.FetchInfiniBand, where the module softib simulates the adapters and the subnet
// administrator. TestInfiniBand in package vm boots such a guest and runs this package's tests in it.
//
// Each node is a network namespace of the guest. All nodes share the guest's only CPU, so a real-time loop there takes
// the CPU from the whole cluster.
package infiniband
