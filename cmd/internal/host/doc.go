// Package host groups the commands' tools for the local operating system. They know nothing of other daemons.
//
//   - disk reads and writes whole files, and trusted checks which users could replace one.
//   - textfile turns the bytes of a user's file into text.
//   - schedule sets the priority of threads, cpuset chooses their CPUs, and quiet keeps Go's runtime asleep.
//   - hostlimits finds the kernel's limits that are too low for the cluster.
//   - softirqd finds the ways in which a busy CPU can delay packets, and raises ksoftirqd against them.
//   - proctree runs a command and ends its descendants.
//   - interruptible sleeps until a time has passed or a context ends.
//   - names matches and resolves host names.
//   - ports and unixconn keep ordinary users off the commands' sockets.
//   - sdnotify and service connect a process to systemd and to its log.
package host
