// Package tuning groups the packages that find the kernel settings that could disturb membership. The daemon and
// rollcall doctor share them. They may import only config and host.
//
//   - hostlimits finds the kernel's limits that are too low for the cluster.
//   - softirqd finds the ways in which a busy CPU can delay packets, and raises ksoftirqd against them.
package tuning
