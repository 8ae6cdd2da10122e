// Package control is Rollcall's control plane. It elects leaders and decides which nodes are members of each group and
// of the cluster.
//
// Programs that need the membership should use package [rollcall/view] instead, and read views from the daemon with
// [rollcall/view/publish]. This package serves the daemon and the simulators. It is not supported for other programs,
// so it can change in any release.
//
// The package is a deterministic state machine. It uses no goroutines, clocks, sockets, files, loggers, random sources
// or map iteration. A driver supplies the input and performs the output, so the daemon and the simulators run the same
// code.
//
// docs/internals/protocol.md describes the protocol, including the numbered lease rules and how a cluster restarts.
// docs/guarantees.md defines the guarantees that comments and tests cite as G1 to G18, and docs/reference/vms.md
// defines V1 to V8. docs/concepts.md and docs/reference/glossary.md define the terms.
//
// In comments, k is the number of missed rounds that removes a member, and L is the length of a lease.
//
// # Packages
//
// Each package imports only packages that come before it in this list. From groupstate on, they are below internal.
//
// Shared data:
//
//   - rules: the acceptor (Register) and the vote count (Tally), which the kernel runs too.
//   - awaiting: the reasons for which a node has no valid view.
//   - virtual: the table of VMs.
//   - record: what a founder keeps on disk.
//   - protocol: messages, configuration and events, and the table that dispatches messages.
//   - groupstate: what a group has decided, and how that is composed and encoded.
//   - member: the state that a node has in every role.
//
// Consensus in a single group:
//
//   - election: how a follower watches its leader, and how a candidate replaces it.
//   - quarantine: former members, probation and quarantine.
//   - join: how a node asks to join.
//   - placement: which host runs which VM.
//   - handover: how a group's slot in the level above passes to the group's next leader.
//   - leader: how a leader admits nodes, removes failed ones and proposes views.
//
// Bootstrap and recovery:
//
//   - bootstrap: when founders may start or restart the cluster. It sees its node only through an interface.
//
// The two state machines:
//
//   - node: one participant in one group. It switches between the roles and connects all of the above.
//   - hierarchy: the nodes of one host, and the links between groups. It uses nodes only through node.Handle.
//
// Heartbeats and their replies need no step. A node runs only when a view must change, when a message arrives, and for
// occasional housekeeping.
//
// # The path of a join
//
//  1. A node without a register sends MessageJoin (join.Joiner.Ask).
//  2. The receiving host routes the request to its node for that group, or redirects it (hierarchy.Host.RouteJoin).
//  3. A follower redirects the request to its leader (node.Node.HandleJoin).
//  4. The leader decides on the request and queues the node (leader.Leader.Admit).
//  5. The leader assigns a slot and distributes the new roster (internal/leader/batch.go).
//  6. The joining node takes its slot and confirms the roster (node.Node.HandleRoster).
//  7. Once a quorum holds the roster, the leader proposes the next view (internal/leader/proposer.go).
//  8. Every member installs the view when a heartbeat reports that it is decided (internal/node/install.go).
//
// # The path of a removal
//
//  1. The leader's data plane finds that a member has missed k rounds, and wakes the daemon (rules/sweep.go, and in C
//     bpf/leader/replies/sweep.h).
//  2. The leader checks that a quorum remains, and proposes a view without that member (internal/leader/remove.go).
//  3. The next heartbeat carries the proposal, and the members' data planes vote in their replies (rules/register.go).
//  4. Every member installs the view, as after a join.
//
// # Names
//
// The names follow the manual, except for those that are sent, stored or shown by bpftool. There, and in the C code,
// "agent" means the daemon, "beat" a heartbeat, "echo" its reply, and "command" an operation on a register. A struct
// tag gives the stored name of each Go field.
//
// # The driver's contract
//
// A single thread must call Step when the Deadline has passed, when the data plane reports a Wake, and when a message
// or an operator's command arrives. It must pass the current register, and the current tally of the slots in Watch. It
// then passes the output to [Carry], which performs the effects in the required order. The rules are:
//
//   - The record must be on disk before any other effect. If Config.WriteBehind is set, the write may finish later
//     unless HostOutput.RecordFirst is set, because a disk can take longer than a leader may stay silent.
//   - Operations must be applied before frames are sent. If an operation requests an immediate heartbeat, that
//     heartbeat must leave before any later effect.
//   - A frame that is also addressed to this host must go through [rules.Deliver] before it is sent to other hosts.
//   - The driver must write a timestamp to its registers with each step, and must not sleep for longer than
//     [protocol.MaxSleep]. The write may follow the step's other effects. It includes the maximum sleep (see
//     [rules.DaemonHealth]), so that the leader does not mistake a sleeping daemon for an unresponsive one.
//   - The driver must send TCP probes to the addresses in HostOutput.TCPProbes, and report the hosts that answered in
//     HostInput.Answered.
//
// The driver owns the slices in the output, and a Node keeps no pointer to its input. The data plane sends regular
// heartbeats (Tally.Due) without a Step. It also watches the leader, and reports WakeSilent after ceil(k/2) intervals
// without a heartbeat.
package control
