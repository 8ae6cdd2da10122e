// Package daemon implements rollcalld. It connects the protocol (package control), which is a state machine without
// I/O, to the data plane, the network, the disk and the API.
//
// Read loop.go first. The event loop is the only goroutine that steps the protocol. It hands the results to effects.go,
// and publishes immutable snapshots that all other goroutines read. wiring.go builds the services, parts.go plugs
// in the parts that the main package has chosen, and daemon.go starts them all. Before that, command.go parses the
// flags, plan.go interprets the configuration, and startup.go waits for anything that is missing.
//
// The subpackages are:
//
//   - api: the API's documents about membership, the metrics, and the HTTP address
//   - apiserver: the API's HTTP server, with its routes, permissions and limits
//   - history: the event log, and the times at which nodes joined and left
//   - hooks: the site's programs that run when the view changes
//   - maintenance: announcements of planned downtime
//   - metric: the declaration of metrics
//   - part: the interface through which VMs and the search for sick nodes plug into the daemon
//   - readers: the sockets of the mapped view
//   - snapshot: the state that the loop publishes
//   - statedir: the files in state_dir
//   - statuspage: the page that draws the cluster in a browser
//   - survey: queries that fan out to other daemons
//   - unixsock: the sockets for local users, and the identity of those users
//   - wakeup: the notification of goroutines that wait for a change
//   - window: the clock by which all daemons do their periodic work simultaneously
//
// Package rpc carries the messages between daemons.
//
// The daemon owns the node's registers and its state_dir. It imports no part, and not the CLI.
package daemon
