// Package host tests the daemon on a host that misbehaves: with real-time jobs, with priorities that an operator has
// changed, and with a driver that holds the kernel's lock for network settings.
//
// These tests could freeze a real host, so they run only in the guest that TestHost in package vm boots. Each node is a
// network namespace of that guest, and all nodes share its only CPU.
package host
