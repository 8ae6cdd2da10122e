// Package policy makes the decisions of `rollcall run`: when a node is lost, when processes must pause or end, and when
// and on which nodes the command may start again. docs/reference/run.md defines its guarantees, J1 to J5, and lists
// their limits.
//
// Machine is a pure state machine. It uses no clock, file, process or goroutine, so the wrapper in package job and the
// simulation in this package's tests run the same code. Start with machine.go. Each of the four rules has a file:
// nodes.go decides that a node is lost, permission.go pauses processes, restart.go starts the job again, and avoid.go
// ends it for a degraded node. verdict.go leaves a silent node to the scheduler if the job cannot restart. ledger.go
// keeps a wrapper in step with the job's ledger, registry.go is the ledger of a launcher, mandate.go limits what that
// ledger may confirm, result.go checks a launcher's success, events.go describes losses, and timing.go derives all
// durations.
//
// Nodes are identified by their index in the job's list. A time is a duration since an arbitrary point on the local
// monotonic clock.
//
// # Roles and the ledger
//
// Each job has a ledger, which records the current start (a Plan), any request to end that start, and the nodes whose
// processes have ended. A Launcher keeps the ledger in memory, and serves it to the Guard on each node. Both prove that
// they know a secret from the job's environment, but their connection is not encrypted. A job without a launcher has a
// Peer on each node, and a shared directory as its ledger. Only one plan is stored for each restart (J1).
//
// # Why two starts never run together
//
// A guard or peer lets its processes run for one of three reasons, and otherwise sends SIGSTOP, which depends on
// neither the daemon, the network nor a file system:
//
//   - A lease. The node is in a valid view, or was less than Grace ago. After a rejoin, the lease counts only once the
//     ledger has confirmed that the start is still current.
//   - A permit. The ledger grants it for Term, unless a wrapper has asked to stop. Permits keep a job running without
//     a quorum, in quarantine, and without a daemon (J3).
//   - An announced outage of the node.
//
// After a loss, a wrapper records a request to stop, so the ledger never confirms that start again. The job restarts
// when each node has recorded that its processes have ended, has rebooted, or has had time for all three reasons to
// expire (J2). That time is Fence after the node's removal, and also permitFence after the request if the node may have
// a permit or an announced outage. Paused processes get only SIGKILL, so they never run again. If no restart becomes
// safe in time, the job ends instead. The time between SIGTERM and SIGKILL is part of no fence, because processes get
// SIGKILL as soon as their reasons have expired.
//
// # Requeuing
//
// A job that cannot restart waits for the scheduler's verdict on a silent node. If no restart was ever possible, its
// guards have a fourth reason to let ranks run: the scheduler has listed their node less than Grace ago.
//
// A requeue is a restart too, so a wrapper gives a job up only under the same conditions. A launcher that is cut off
// does not learn that its guards have lost it. It therefore confirms a start only while it has a mandate, and no permit
// outlasts that mandate. A guard requeues the job permitFence after it has lost the launcher, but only if it is certain
// that the mandate depended on its answers. Any other guard waits until the launcher's node has rebooted, or until the
// scheduler has removed that node or ended the job. Package job repeats the request until the scheduler answers,
// and drops it if the job has restarted without the node in the meantime. Without a scheduler, the permits of a job
// with its own cluster need no mandate.
package policy
