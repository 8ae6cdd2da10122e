// Package dataplane sends, receives and answers frames, the fixed-size packets that carry heartbeats, votes and probes.
// A data plane stores a node's registers (Paxos acceptor state) and tallies (the leader's vote counts). The rules that
// it applies are specified in package control/rules.
//
// Two data planes implement the Plane interface. They use the same frames and the same rules, so one group can contain
// both kinds. Open chooses the kernel data plane if it is available.
//
//   - Package kernel answers frames with the BPF programs in bpf/, whether or not the daemon gets CPU time.
//   - Package socket answers frames in the daemon. It needs no privileges and works on any kernel.
//   - Package plane holds the shared code: the interface and its options, rails and their addresses, the transports,
//     and the poller.
//   - Package wire encodes and signs frames.
//   - Package fence filters the network traffic of VMs.
//   - Package planetest provides test fixtures.
//
// These packages serve the daemon and are not supported for other programs, so they change between releases.
package dataplane
