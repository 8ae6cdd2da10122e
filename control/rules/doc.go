// Package rules specifies the behavior of Rollcall's data plane: how it handles each frame, each heartbeat round and
// each operation from the daemon. The BPF program in bpf/ implements the same rules in C, and TestDifferential in
// dataplane/kernel checks that both react identically to the same packets. The socket data plane and the simulators run
// this package directly.
//
// The rules are the fast path of a Paxos protocol: the acceptor, vote counting, leases and failure detection. They
// never decide which view to propose. Package control does that, and it runs only when a view has to change. A healthy
// group needs nothing but these rules.
//
// Read frame.go first, then register.go, tally.go and round.go. The rule that declares a member failed is in sweep.go.
//
// # Terms
//
//   - A heartbeat also carries the leader's current proposal, so it is the Paxos accept request. Its reply carries the
//     member's vote.
//   - An ask is any request frame: a heartbeat, prepare, probe or hand-over (leadership transfer).
//   - A stamp is the liveness timestamp that the daemon writes to its registers.
//   - A seat is a voting slot above level 0, and a place is a host's membership at one level.
//
// A round is one heartbeat and its replies. The letter k stands for the number of consecutive rounds that a member must
// miss to be removed. The anchor is the latest view that a majority of founders has stored on disk. A proposal needs a
// joint quorum: a quorum of its own members and a quorum of the anchor's members.
//
// # State
//
// A host keeps two structures for each group in which it takes part:
//
//   - A Register is the Paxos acceptor state. It holds the promised ballot, the accepted proposal, the last heartbeat
//     and the lease.
//   - A Tally is the progress tracker of a leader or candidate. It holds the votes and the reply history of each
//     member.
//
// # Operations
//
//   - Register.Receive handles a request and rewrites it into the reply.
//   - Tally.Receive handles that reply on the node that sent the request.
//   - Tally.Heartbeat runs one round on the leader. It evaluates the previous rounds, casts the leader's vote and
//     returns the next heartbeat.
//   - Asking.Retries repeats a heartbeat for members that missed a round, both directly and through other members.
//   - Register.PassOn relays such a frame.
//   - Apply executes an Operation from the daemon, and Deliver hands a host its own request.
//
// Each operation depends only on its arguments, which include the time. An Outcome says what to do with the frame,
// which counter to increment (Reason), and whether to wake the daemon (Wake).
//
// # Correspondence with the BPF program
//
// The files register.go, tally.go, sweep.go, round.go, retry.go, relay.go, ping.go and operation.go each have a header
// of the same name below bpf/. If the comment of a struct names a C struct, the two have exactly the same memory
// layout.
//
// docs/internals/protocol.md defines the numbered lease rules, and docs/guarantees.md defines the guarantees (G1,
// G2 and so on).
//
// This package is not supported for other programs, so it can change in any release.
package rules
