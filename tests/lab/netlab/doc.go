// Package netlab builds a test network from namespaces on one host, and injects faults into its links. Start with
// network.go.
//
// Each node has its own network namespace with an interface eth0, which is connected to a bridge. The bridge is in a
// separate namespace, so the host's own network does not change. There are two extensions:
//
//   - Segments. Each segment has its own bridge, and a router namespace forwards IPv4 and IPv6 between them.
//   - Rails. Each node has additional interfaces eth1, eth2 and so on. Each additional rail has one bridge for all
//     nodes.
//
// A network named demo uses the namespaces rc-demo (for the bridges) and rc-demo-NODE. They are mounted in /run/netns,
// so "ip netns exec rc-demo-n01" works. IP and MAC addresses are derived from the node's number and never change.
//
// Each bridge port has a gate, which is a pair of BPF programs that inject faults. An XDP program filters the frames
// that the node sends, and a TC program filters the frames that it receives. A pinned map tells them whether to drop
// all frames, random frames, frames during alternating periods, or frames from the other side of a partition. Closing a
// gate takes a single map update, so several links can fail almost simultaneously, and the node notices nothing but
// silence. The TC program can also drop packets by size, class, flow or sender (selective.go).
//
// The gate must be on the bridge side, because a packet filter in the node's namespace would run after the node's own
// XDP program. The gate's XDP program also serves a second purpose: veth drops the frames that a native XDP program
// sends back unless the peer has an XDP program too.
//
// The network outlives the process that created it. Remove deletes it by name.
package netlab
