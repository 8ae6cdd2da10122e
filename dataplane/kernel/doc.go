// Package kernel implements the data plane in which BPF programs answer frames, so that no process has to be scheduled.
// Registers (Paxos acceptor state) and tallies (the leader's vote counts) live in BPF maps. An entry program on each
// interface recognizes frames and makes a tail call to the frame logic, which answers requests and counts replies. The
// programs are in bpf/, where entry programs have "door" in their names.
//
// Start with open.go and plane.go. The daemon's part is small:
//
//   - It loads the programs, fills the maps and attaches the entry programs last. It loads the XDP or TC programs only
//     if it uses that hook.
//   - It reads registers and tallies through mmap under a sequence lock, without a system call. It writes each member's
//     name, expected incarnation and state through mmap too.
//   - It makes all other changes by running a program with BPF_PROG_TEST_RUN, which takes the same lock as the frame
//     logic (operation.go). rc_control executes operations. rc_tick delivers the node's own requests and builds
//     heartbeats, and a new node loads it in the background (tickload.go).
//   - It adapts the programs to a kernel that lacks some of their features (adapt.go).
//
// The map rc_group is frozen, so that any client can map the register and only BPF programs can write it. A small
// program writes the daemon's two fields. Views are published in sealed memory instead of a map, because the kernel
// does not mmap a BPF map through a read-only descriptor.
//
// # Pinned state
//
// Maps and attachments are pinned under PinDir/Cluster (pin.go). When the daemon exits, crashes or is upgraded, the
// kernel keeps answering, and its replies report how long the daemon has been silent. The next daemon adopts the pins,
// and so keeps the node's incarnation and promises. It installs its own programs by replacing the entries of pinned
// program arrays. It does not touch the device unless the port or the EtherType has changed, because those are
// constants in the entry programs (record.go).
//
// Keys are not pinned. Pins that belong together are created under a temporary name and then renamed, so a crash leaves
// all of them or none. If the pinned maps have another layout, the registers are migrated by field name (layout.go).
// A lock ensures that only one daemon uses a cluster's pins. Detach removes everything.
//
// # Attach modes
//
// Mode auto uses native XDP if attaching it does not interrupt traffic, and TC otherwise. Description.Refused explains
// why a better mode was not used. On a veth device, native XDP replies are lost unless the peer also runs a native XDP
// program, so auto checks the peer. Generic XDP is used only on request. A device without Ethernet headers, such as
// IPoIB, always uses TC, with its own entry program (attachmode.go).
//
// An entry program is attached through an XDP link, a tcx link or, before Linux 6.6, a filter on a clsact qdisc. It
// never replaces another tool's program. On TC it must run first, because it passes all other traffic while other
// programs may not. The daemon checks the attachment periodically, after netlink notifications, and when peers fall
// silent. It reattaches the program if it was detached or is no longer first (attach.go).
//
// # Sending heartbeats
//
// The kernel sends a leader's heartbeats at every level that this node leads, whether or not the daemon gets CPU time,
// until the daemon's grace period expires. A clock, which consists of two frames that circulate through a token bucket
// on a veth pair, ticks at the shortest interval of those levels (clock.go). It runs only while this node leads. The
// daemon replaces lost clock frames and repairs the devices. If the clock is unavailable or not ticking yet, the thread
// in Wait sends the heartbeats. Description.Pacing reports which of the two is in use, and why. The clock and the
// silence timers run on Options.CPUs (cpus.go).
//
// The programs use headers that the daemon prepares in rc_peer from the roster, the routes and the neighbor table
// (peers.go). Route changes wake the daemon, while neighbor changes are applied the next time it is awake. The programs
// do not depend on that, because they send retries through the kernel's own routing.
//
// This package is not supported for other programs, so it can change in any release.
package kernel
