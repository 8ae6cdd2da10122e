// Package health groups the packages that find sick nodes: members whose host or network path has a fault. They never
// change a view. diagnosis runs the first three in the daemon.
//
//   - degraded is the pure state machine that turns evidence into findings. Start here.
//   - prober sends its pings.
//   - hostcheck checks the disk, the start of programs and the site's own checks.
//   - ping measures one path for rollcall ping.
//   - healthcli implements rollcall findings and rollcall ping, and runs the host checks for rollcall doctor.
package health
