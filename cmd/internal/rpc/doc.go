// Package rpc is the transport between daemons. It uses HTTPS with mutual TLS 1.3, and also sends TCP probes. Read
// sender.go and server.go first. Small epochs take a faster way if they can (package datagram).
//
// # Messages and queries
//
// A protocol message is one POST to Path, with a protocol.Message in JSON as the body. The response only confirms that
// the message was accepted, except that it may carry the answer to a join request. Any other reply is a separate
// message in the opposite direction.
//
// A query is a request with a JSON response. query.go implements both ends, and queries.go declares the queries about
// membership. Those are GETs that change nothing, except for the POST that spreads maintenance announcements. The API
// and the other parts of Rollcall declare their own queries, and add them to Server.Routes.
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
// # Priorities and limits
//
// Only requests to join and requests for the cluster's view can come from every node at the same time. They have low
// priority, unless the other daemon is a contact or is in a roster of this host (priority.go). The server accepts every
// connection immediately, and classifies it by its address and its ClientHello before it spends CPU time on the
// handshake. Neither is secret, so priorities protect against load but not against an attacker. Low-priority
// handshakes are rate-limited, and the excess is reset and counted as calls_refused.
//
// Each destination has its own queue with one request in flight, and a new message replaces a queued one that it makes
// obsolete (queue.go). No limit depends on the number of nodes, and none is configurable. The limits are next to their
// code in inbound.go, handshake.go, outbound.go, outbox.go, persistent.go and queue.go. Together they allow messages at
// most 3,328 inbound and 3,968 outbound sockets.
//
// # Connections
//
// Messages and queries to a peer share its connections (client.go). An idle outbound connection has no goroutine and no
// timer, so the sender learns only with the next request that the peer has closed it, and then repeats that request on
// a new connection. Only the client sends TCP keep-alives, except on an upgraded connection.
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
//
// The package owns the TCP connections between daemons, and calls the daemon only through the functions in Server and
// Sender.
package rpc
