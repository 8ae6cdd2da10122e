// Package rpc carries messages between daemons: HTTPS with mutual TLS 1.3, one POST to
// Path a message, its control.Message as JSON. A response only confirms that the message
// was accepted, except that it may carry the answer to a join. docs/rpc.md describes priorities, queues and limits.
//
// Daemons also ask each other questions, which change nothing: GET of the other paths. Which nodes operators
// expect to be down travels by a path of its own. Each answer, to a message too, says when its daemon heard last of
// that, so whoever was away learns that there is more to ask for.
//
// There is no public key infrastructure. Every node derives the same certificate authority
// from the cluster's key and issues itself a certificate for its node name, of a key drawn
// at start and valid for a day. A peer is believed when its certificate comes from that
// authority, and from nothing else: who has not got the key, or the key of another cluster,
// ends in the handshake.
//
// Connections that a leader's crash will need stand before it, both ways: OPTIONS * makes one, and asks for one back.
// An attempt to connect that has no answer yet is made anew when that daemon calls: its host is back.
//
// A daemon on several rails is called by the way that led to it last, then by the others. A
// message that failed on its way is sent once more there: it may have been on a connection of
// a rail that has died since. It may then arrive twice, which messages must bear.
//
// A message with a field or of a kind that its reader does not know is refused, and the answer
// names it: what is passed over may be what the message is about. Whoever sent it warns in its log.
// So a version that adds a field leaves it out where it says nothing new, and is understood by
// earlier ones until then. In answers to questions fields that are not known are passed over.
//
// While the cluster's key is being replaced a node may hold two, and its peer one of them. So a
// caller names the ids of its keys as the server it wants, and gets a certificate that one
// of them can judge; the server names the authorities that it believes, and gets one of those.
package rpc
