// Package vm groups the packages that run VMs on a host. If you maintain the membership service, you can skip them,
// because they build on the view and take no part in deciding it.
//
//   - vmd is rollcall-vmd, which runs the VMs of one host. Its subdirectories drive QEMU and libvirt. Start here.
//   - vc implements rollcall vc, and checks a VM host for rollcall doctor.
//   - hosting is the part that runs in rollcalld. It connects operators, the agreed table of virtual clusters and
//     rollcall-vmd. Its api.go lists the API's routes for VMs.
//   - vmapi holds the handlers that both rollcalld and rollcall-vmd serve.
//   - vmhost defines the files and checks that rollcall-vmd shares with rollcalld and rollcall doctor.
//   - image validates the files that a VM boots from.
//   - hypervisor locates the QEMU executable.
//
// The remaining VM code is in other directories:
//
//   - control/virtual is the table of virtual clusters, and control/internal/placement assigns VMs to hosts.
//   - dataplane/fence blocks the network traffic of a VM that its host may no longer run.
//   - tests/site/vms tests VM hosting with real guests, and tests/world/vms simulates it. In contrast, tests/vm uses
//     VMs only to test Rollcall on other kernels.
//
// This part owns the QEMU processes and their disks. It may import the core, but no other part.
package vm
