// Package scale simulates clusters of up to 63,488 nodes in one goroutine. It measures how long a cold start takes, how
// long it takes until every node knows of a fault, and how much each node sends. Read world.go and host.go first.
// table.go and coldstart.go contain the measurements.
//
//	make cold-start RACKS=248 # cold starts of the largest cluster
//	make scale # the table of faults, for all sizes
//	go test ./tests/scale -v -run TestTable -args -nodes 10240 # the same for one size
//
// # What runs for real
//
// Every node is a control.Host with its own registers, which the rules of package control serve. All nodes have the
// same configuration, which lists every node and three founders. They use the profile "safe", which removes a node
// after 5 missed heartbeat rounds of 100 ms. A node is quarantined after three removals, and an operator readmits it
// when the fault is over. A node counts as having a view when its daemon publishes it.
//
// # What is modeled
//
//   - The network takes 50 us one way, has no bandwidth limit, and loses nothing unless a fault says so. All clocks run
//     at the same speed. Frames cost no CPU time, and frames that leave together arrive together.
//   - A step of a daemon takes 20 us and reads one message.
//   - RPCs (rpc.go, rpc_server.go) need a connection. The model has TLS handshakes, idle timeouts, persistent
//     connections, queues, backoff and the server's limits. Handshakes and messages cost CPU time at both ends, as
//     measured on the real daemon.
//   - Name lookups take no time. The CPU time for publishing a view is not modeled.
//   - If nothing happens in a group of level 0 except heartbeats that all members answer, its heartbeats are computed
//     instead of simulated (group.go). Options.EveryHeartbeat turns that off, and TestIdleModelMatchesSimulation
//     compares both ways.
//   - All nodes share one copy of each group state, roster and view, so a node needs less memory than a real daemon. A
//     group state travels as one message with the size of its encoding.
//
// Byte counts cover frames on the wire (Ethernet, IPv4, UDP) and messages as uncompressed JSON. They exclude what TLS,
// HTTP and TCP add.
package scale
