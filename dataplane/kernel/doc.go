// Package kernel is the plane whose frames the kernel serves by itself. It keeps registers and tallies in BPF maps. A
// program at the interface, the door, recognises frames and tail-calls the frame logic, which answers asks and adds up
// answers; no process is scheduled for it. The daemon's part is small:
//
//   - It loads the programs, but those for a hook where no door hangs, fills the maps and attaches the door last.
//   - It reads register and tally by mmap, without a system call, copying again when a
//     version shows that the kernel wrote meanwhile. It stores each member's name,
//     expected incarnation and state the same way.
//   - rc_group is frozen, so that the register can be given to everybody to map and nobody
//     but programs can write it. A small program stamps the daemon's two fields in it. The
//     page of views is sealed memory: the kernel maps no BPF map for those who may only read.
//   - Everything else it has done by program rc_tick, run through BPF_PROG_TEST_RUN,
//     under the lock that the frame logic takes too: commands, the delivery of its own asks to
//     its own register before they leave, and a leader's next beat, which Wait sends when it is due.
//
// # What stays
//
// Maps and doors are pinned under PinDir/Cluster. When the daemon exits, crashes or is upgraded, the kernel goes on
// answering, and echoes tell how long the daemon has been silent. The next daemon adopts the pins: same incarnation,
// same promises. It puts its own programs behind the door by replacing the entries of two pinned program arrays; the
// device is not touched, unless the configuration has another port or EtherType, which the doors themselves know
// (record.go). Keys are not pinned. Whatever must be pinned together is built beside its place and renamed, so
// that a crash leaves all of it or nothing. A pinned layout that the programs do not know is carried over field by
// field, by the names in its type information. Detach ends all of it.
//
// One daemon at a time holds the lock of a cluster's pins.
//
// # Ways to attach
//
// auto takes native XDP where hanging it in leaves the traffic alone, else TC; Description.Refused tells why a better
// way was refused. On a veth device native replies vanish unless the other end runs a native program as well, so auto
// looks at the other end, and takes TC where it sees none. Generic XDP is taken only when asked for. A device without
// Ethernet headers, such as IPoIB, always takes TC, with an entry program of its own (attachment.go).
//
// A door hangs by a BPF link, of XDP or tcx, or before Linux 6.6 by a filter of a clsact qdisc. None replaces
// what is there, but at TC ours comes first: it lets pass what is not ours, and others may not. The daemon
// looks after it whenever it wakes, when the kernel tells of changes and when nobody is heard, and hangs it in again
// when somebody took it off or came before it.
//
// # Who keeps the beat
//
// A leader's beats are sent by the kernel: a clock of its own ticks once an interval and a program sends what is due,
// at every level that this node leads, whether the daemon gets a processor or not, until its grace is over. The clock
// runs only where this node leads, as often as the level with the shortest rounds needs it. It is two frames on a pair
// of veth devices behind a token bucket; the daemon puts in new ones where they are lost and repairs what somebody took
// away. Where it cannot be had, and until it ticks, the thread in Wait sends what is due; Description.Pacing says which
// it is, on which processor it did so last, and why. What a decision cannot wait for is the thread's always.
//
// Programs send by headers that the daemon keeps ready, in rc_peer, from roster, routes and neighbours.
// It hears of changes of those when it wakes: every few seconds, and as soon as somebody missed rounds. Programs need
// not wait for that: what a slot did not answer they send again by the way that the kernel finds by itself.
package kernel
