// Package control decides who is in a group, and so in the cluster. It is pure: no goroutine, clock, socket, file,
// logger, random source or map iteration. The daemon and the simulators drive the same code.
//
// # Packages
//
// This package is the public API. The implementation is below internal, and each package there imports only packages
// that come before it in this list.
//
// Shared data:
//
//   - rules (not internal): the acceptor (Register) and the vote count (Tally), which the kernel runs too.
//   - record: what a founder keeps on disk.
//   - protocol: messages, configuration and events, and the table that dispatches messages.
//   - groupstate: what a group has decided, and how that is composed and encoded.
//   - member: the state that a node has in every role.
//
// Consensus in a single group:
//
//   - consensus: elections and proposals.
//   - quarantine: former members, probation and quarantine.
//   - join: how a node asks to join.
//   - placement: which host runs which VM.
//   - admission: how a leader decides on a join.
//   - leader: how a leader detects failures and removes members.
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
//  4. The leader decides on the request and queues the node (admission.Admitter.Admit).
//  5. The leader assigns a slot and distributes the new roster (admission.Admitter.Advance).
//  6. The joining node takes its slot and confirms the roster (node.Node.HandleRoster).
//  7. Once a quorum holds the roster, the leader proposes the next view (consensus.Proposer.Propose).
//  8. Every member installs the view when a heartbeat reports that it is decided (internal/node/install.go).
//
// # Words
//
// README.md explains the words of the protocol. Where code has another one, a program or a stored file rests on it:
//
//   - Agent, in exported names: the daemon. Letter: an Envelope, a message and whom it is for.
//   - Seat, in Roster.Seats: an Entry of a roster. Elsewhere a seat is a slot above level 0 that votes.
//   - Fallen and Kin, in maps: members that failed, and the slots of the leader's own host.
//   - Seq is the number of a group's view. The top's is the epoch of the cluster view.
//
// A Place says which of a host's registers is meant, by level and whether it is a seat's.
//
// # The driver's contract
//
// One thread calls Step when Deadline has come, when the plane reports a Wake, or when a message or an order arrived.
// It gives the register and the tally (of the slots in Watch) as they are at that moment, and then has Carry carry the
// output out, which keeps this order:
//
//   - The record is on disk before anything else happens. It may follow where the driver said so (Config.WriteBehind),
//     since a disk may take longer than a leader may be silent.
//   - Commands are given before frames leave. A beat that one orders at once has left before anything that follows.
//   - A frame that also addresses this host goes through Deliver before others see it.
//   - The daemon shows in its registers that it lives, with each step, if only once others have what they wait for, and
//     before it has slept for Nap. It says so there (DaemonHealth), so that nobody takes it for silent while it sleeps.
//   - It opens connections to the addresses in HostOutput.Knocks, and tells by HostInput.Answered which hosts answered.
//
// Output's slices are the driver's, and a Node keeps no pointer to its input. Beats that are due (Tally.Due) leave by
// the plane, without a Step. The plane also watches the leader, and reports WakeSilent after ceil(k/2) intervals of
// silence.
//
// # Leases
//
// A node trusts its view while its lease runs, and no lease of a node runs any more when a view without it is decided
// (G4). I is the interval between rounds, k the number of rounds that a member may miss, L the length of a lease: 3.5 I
// for k = 5. On each level above the groups k is larger by two (rules.RoundsAt). Every host goes by its own clock, and
// that may be a tenth too fast or too slow.
//
//   - Rule 1: a beat names the members that were heard in the last round (Heard1) and in the one before (Heard2). It
//     extends the lease of each to L after it sent its echo of that round: nobody knows how long the beat was on its
//     way. It extends none where the register does not know the last view that the beat says is decided: the slot may
//     be another's there (Register.Valid).
//   - Rule 2: a leader counts nobody as heard unless a quorum of its view echoed the last round under its ballot, and a
//     quorum of the view before as well, until its own is decided. Echoes count that came within an interval of the
//     beat. The leader's own lease ends L after that beat left.
//   - Rule 3: a leader proposes a view without a member no sooner than 1.25 L after the member's last echo came, and
//     does not count it as heard from then on. A member that was rebooted or said goodbye has no lease to wait for.
//   - Rule 4: for k+1 intervals after a beat a member promises no other leader. Each quorum that elects one has a
//     member that took the last beat which a quorum had confirmed. So all leases of the leader before are over by
//     then, and the next one may remove members at once.
//   - Rule 5: a hand-over waits for no lease, nor for the last beat of who hands over: the kernel of a daemon that
//     stops beats until it promises the next leader. So a leader that was elected by one removes nobody for k+1
//     intervals, but those that the last beat accused. If it finds a removal that an earlier leader proposed, it leads
//     that much later.
//   - Rule 6: where there are several groups, a beat hands down what is left of the leases above, for the epoch that it
//     tells of. A host that was removed may come in again while the epoch still has it as it was, and the epoch without
//     it is on its way. So its next lease from above begins with a later epoch than any that programs there trusted.
//
// # The guarantees
//
// README.md has them in short, and tests/README.md names the tests that show each.
//
//   - G1 Agreement: two nodes never install different content for the same instance and epoch.
//   - G2 Order: what a node installs only moves forward.
//   - G3 Primary: of two sides of a partition at most one goes on, of two lives of the cluster (instances, generations)
//     at most one lives.
//   - G4 Fencing: when a view without a member is decided, every lease that it held has ended. A member that said
//     goodbye has given its lease up, whatever its clock still says.
//   - G5 No accusation without evidence: whose kernel answered one of the last k rounds stays, be it through another
//     member. The operator may order otherwise for silent daemons (on_stale = "remove").
//   - G6 One round: a removal takes one beat and its echoes, two exchanges when the leader is the one.
//   - G7 One cut: what fails within a detection window goes in one view.
//   - G8 Progress: while a quorum of the last view's kernels can exchange frames and one of their daemons runs, there
//     is a leader and a next view.
//   - G9 Restart: a daemon that stops, crashes or is restarted removes nobody and loses no promise.
//   - G10 Closed door: a frame that is not the cluster's changes nothing but a counter.
//   - G11 No harm to others: nobody is removed for what befell another, its group's leader and the root included, while
//     a quorum of its group's kernels answers.
//   - G12 Stalls: a network stall of any length removes only nodes that a quorum could not reach. Once the network is
//     back, no node is removed or kept out because of the stall. This does not hold if a quorum needs votes that
//     removed or joining nodes have discarded. docs/stalls.md lists the rules and all their limits.
//   - G13 Fair quarantine: only a node's own failures count towards its quarantine, not those that it shares with other
//     nodes of its group or that an operator announced. A change of leader does not reset the count.
//   - G15 Bounded load: in a cluster of more than 256 nodes, founders and the root get requests to join and requests
//     for the view from a few nodes of each group. A node that reaches no relay asks them at a limited rate. Only a
//     node that holds a register and has lost its leader asks them directly.
//
// Of virtual clusters (package virtual):
//
//   - V1 One copy: a machine never runs on two hosts whose registers are Valid. Its next host has it only by a view
//     without the one before, whose lease has ended then (G4). That holds for hosts that say goodbye, too, where they
//     have machines. A host runs by its last Output.Virtual, and only as long as its register has the incarnation and
//     generation that the view names: whoever was out and is back has another view to wait for. So a group that was out
//     of the view comes back by another generation (scheduler.comesBack). That holds where there is one host, too:
//     another may be named while it is cut off. A machine that moves has been stopped by its host when a table gives it
//     to the next one (virtual.OrderMoved), and that host goes on with it only by a table in which it does not move.
//   - V2 One placement: equal (instance, epoch) means an equal answer to who runs what, and a machine is elsewhere only
//     when its host is gone, or has handed it over.
//   - V3 An order that was confirmed is not lost: a quorum holds the table that has it, and a majority of the founders
//     has it on disk. A copy of an order that comes late counts no more (package placement).
//   - V4 Frozen, not dead: while its host vouches for it, a machine that is paused stays in the view of its own virtual
//     cluster. It has no vote and no lease there (rules.Tally), and whoever leads next may be elected without it. When
//     it goes on, its clock may have stood still. Until any lease has ended by that clock too, its host lets only its
//     frames pass. A leader whose place was taken meanwhile finds that out by its first beat: a quorum has promised
//     another ballot, and answers with that.
//   - V5 One disk: a host keeps the disk of a machine until the machine is deleted, or until another host has said that
//     it runs it and that is decided (virtual.OrderRun). Until then the machine goes on with that disk where it comes
//     back to the host. Afterwards rollcall-vmd retains the disk for a configured time.
//   - V6 Grace period: if Config.VirtualLocalDisks is set, a VM with a disk that loses its host is assigned to another
//     host only after its own has been out of the view for Config.VirtualGrace, and not while that host is under
//     network maintenance (package placement). An operator can end the wait with virtual.OrderMove.
//
// # How a cluster comes back
//
// A register is memory, and its votes end with its host's power. Founders have disks. So a view is decided, and
// leases are kept, by a quorum of its members and one of its anchor: the newest view that the leader knows to be on
// the disks of most founders (see consensus). No view waits for a disk; while most founders are away the group
// shrinks as far as half of the anchor. Only who leaves by order may leave less: the rest waits until founders, those
// that left among them, have written that down.
//
// When too many registers are lost for a quorum, founders have the top level begin again (package bootstrap):
// most of them vote for the next generation and, for the newest view on record and its anchor, so many members give
// it up that the rest is no quorum. So the last generation can not go on anywhere, whoever was cut off. Members that
// still have a register keep slot and incarnation, and groups below keep their leaders. Where no register is left,
// the next instance begins in the same way.
package control
