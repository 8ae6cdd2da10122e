// Package health has no code. Its subdirectories find out what is wrong with a host or a network path while the node is
// still a member. They never change a view, and may import only config and host. daemon/diagnosis runs the first three.
//
//   - degraded is the pure state machine that turns evidence into findings. Start here.
//   - prober sends its pings.
//   - hostcheck checks the disk, the start of programs and the site's own checks.
//   - ping measures one path for rollcall ping.
//   - hostlimits finds the kernel's limits that are too low for the cluster.
//   - softirqd finds the ways in which a busy CPU can delay packets, and raises ksoftirqd against them.
package health
