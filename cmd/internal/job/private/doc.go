// Package private gives one job a cluster of its own, for `rollcall run --private`. It starts the ordinary daemon on
// each of the job's nodes, on the socket data plane and with the rights of the job's user. It detects no failure itself.
//
// The wrapper starts a keeper on each node through a carrier, which is srun or ssh (cluster.go). It talks to the keepers
// only through the carriers' standard streams (protocol.go), so the key passes through no command line, environment or
// file, and no port must be known in advance:
//
//  1. The wrapper sends an invitation with possible ports and directories. Each keeper offers those that it can use,
//     and a public key.
//  2. The wrapper sends the plan (plan.go) with the sealed key (seal.go). Each keeper creates its directory
//     (directory.go), starts its daemon (daemon.go), and reports when it has seen all members.
//  3. The wrapper closes the streams, or exits. Each keeper kills its daemon, and removes its directory (keeper.go).
//     After SIGTERM, a keeper also watches for that exit over the network (presence.go).
//
// Such a daemon can be starved, suspended or killed, and its node is then removed from the view. That must not end the
// job, so each keeper also reserves a witness port on which nothing listens. The kernel refuses connections to that port
// without the help of any process, which shows that the node still runs.
package private
