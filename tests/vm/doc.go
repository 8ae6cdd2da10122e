// Package vm tests Rollcall on Debian's kernels 5.10, 6.1 and 6.12, regardless of the host's kernel, in small VMs (see
// package machine). Each VM has one emulated CPU, so the tests use long heartbeat intervals and wait for events instead
// of fixed times.
//
// With make test-vm KERNEL=IMAGE, only TestKernel and TestDataPlane run, on that kernel.
//
// The tests run under make test-vm, which selects their suite and sets ROLLCALL_VM to the directory in which kernels
// are cached. The tests of Rollcall's own virtual clusters are in tests/site/vms.
package vm
