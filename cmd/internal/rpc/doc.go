// Package rpc is the transport between daemons. It uses HTTPS with mutual TLS 1.3, and also sends TCP probes. Read
// sender.go and server.go first. docs/design/rpc.md describes priorities, queues and limits.
//
// # Messages and queries
//
// A protocol message is one POST to Path, with a control.Message in JSON as the body. The response only confirms that
// the message was accepted, except that it may carry the answer to a join request. Any other reply is a separate
// message in the opposite direction.
//
// A query is a request with a JSON response. query.go implements both ends, and queries.go declares most queries. A
// query is a GET that changes nothing, except for two POSTs, which spread maintenance announcements and restore or
// delete a VM's retained disk (disks.go). Two other requests exist: a POST with evidence or findings about degraded
// nodes (degraded.go), and a GET that is upgraded to a VM's console.
//
// Every response also carries the time of the newest maintenance announcement that the server knows, so a daemon that
// was offline notices that it has missed one.
//
// # Authentication
//
// There is no external public key infrastructure. Every node derives the same certificate authority from the cluster
// key. It then issues itself a certificate for its node name, with a random key pair and a validity of one day. A peer
// is trusted only if that authority signed its certificate, so the handshake fails for a peer that lacks the cluster
// key.
//
// During a key rotation, a node may hold two keys while its peer holds only one of them. The client therefore lists the
// IDs of its keys in the TLS server name (SNI), and the server presents a certificate for one of them. In turn, the
// server lists the authorities that it trusts, and the client presents a matching certificate.
//
// # Connections
//
// The connections that a failover will need are opened in advance, in both directions (persistent.go). A connection
// attempt that has had no answer restarts when a message from that peer shows that its host is back (redial.go).
//
// If a peer has several rails (networks), the sender first tries the rail that worked last, and then the others
// (rails.go). After a network error it sends the message once more, because the connection may have used a rail that
// has failed since. A message can therefore arrive twice, and the protocol must tolerate that.
//
// # Compatibility
//
// The server rejects a message with an unknown field or kind, because the unknown part might be essential. Every
// response announces the server's protocol version, and the sender converts a rejected message to that version
// (versions.go). If that does not help, the sender logs a warning. Unknown fields in the response to a query are
// ignored.
package rpc
