// Package datagram sends a small epoch to a daemon in one UDP packet, which costs a fraction of an RPC. It adds nothing
// to the protocol: a node that misses an epoch learns of it from a heartbeat, and asks for it with an RPC. Read
// transport.go first. docs/reference/frames.md describes the format.
//
// # Sessions
//
// Each daemon draws a random session ID when it starts. The ID and a cluster key determine the AES-GCM key of the
// datagrams that the daemon sends. An epoch is addressed to the receiver's session, and is accepted only if its counter
// exceeds all earlier ones of its sender. A recorded epoch is therefore useless with another receiver, a second time,
// or after a restart. During a key rotation, each datagram is sent under both keys.
//
// # Paths
//
// Epochs need no reply, so a daemon sends them as datagrams only on a path that it has confirmed (paths.go). It sends a
// hello to each node to which it sends epochs, or would after a failover. The node answers with a welcome, which
// reveals its session. A hello is as long as the longest datagram, so the exchange tests the release, the keys, the
// firewalls and the MTU together. All other nodes get their epochs by RPC, and keep their persistent connections.
//
// A daemon also answers an epoch for one of its previous sessions with a welcome, and then gets that epoch again.
package datagram
