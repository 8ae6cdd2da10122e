// Package job implements `rollcall run`, a wrapper that ends or restarts a parallel job when one of its nodes is lost.
// Package policy makes all decisions, and its comment describes the design. This package connects it to the outside.
//
// # The path of a job
//
// Run first makes a plan, and then carries it out. Each of the first three steps returns a value that never changes.
//
//  1. invocation.go reads the Options and the environment.
//  2. request.go recognizes the launcher's line, and finds the job's nodes.
//  3. daemons.go connects to the site's daemon, or starts a private cluster. plan.go then makes the jobPlan, which
//     holds the nodes, the limits and the wrapper's role. inner.go does that for a wrapper below another one.
//  4. describe.go prints the plan for --dry-run. Otherwise runner.go chooses the runner for the role: a launcherRunner,
//     a peerRunner or a rankRunner. Each has a file runner_ROLE.go, and wrapper.go holds what they share.
//
// # Adding an option
//
//  1. Add a field to Options in job.go, and its flag to jobCommand in jobcli/run.go.
//  2. Add the flag to Options.scriptFlags, so that it reaches the wrapper of a whole script. If all peers must have the
//     same value, also add it to jobPlan.description.
//  3. If the option changes a decision, add a field to policy.Config, and set it in applyLimits. Runners read any other
//     option from their plan. Guards and inner wrappers get only what jobPlan.newHandoff passes on.
//
// # Files of the runners
//
// All runners use these files. environment.go passes the job to the command, input.go repeats its input, and signals.go
// forwards signals. allocation.go asks Slurm about the job, and record.go opens the journal. finish.go chooses the exit
// code. Under Slurm, a job that has lost a node either succeeds after a complete restart, or is requeued (requeue.go).
// trial.go requeues a restart that fails, and doubt.go one that would be unsafe.
//
// Only a launcher uses these files. cover.go starts the guards, and sessions.go helps them to find ranks that ssh has
// started. ending.go gives the ranks their time after SIGTERM. shrink.go takes lost nodes out of the allocation, and
// release.go finds the nodes that the job has given back itself.
//
// scriptline.go puts a whole batch script under a wrapper, and script.go watches and ends it. launchers.go judges a
// script by its launchers, outcome.go judges one of them, and reach.go finds the nodes that it may have used.
//
// # Packages
//
//	jobcli    the commands with their flags and help
//	policy    the decisions, as a pure state machine
//	loop      the event loop around that machine
//	cluster   the connection to the local daemon
//	ledger    what the wrappers and guards of a job agree on
//	guard     the process that pauses and ends a launcher's ranks on one node
//	loss      the rule for a lost node, for other programs
//	handoff   what a wrapper passes to guards, inner wrappers and the command
//	journal   the messages, and the record of losses
//	launch    the command lines of launchers such as mpirun
//	hostfile  lists of nodes with their slots
//	private   a job's own daemons, which keeper.go runs on each node
//	slurm     the Slurm job
//	shell     the parser for batch scripts
//
// A waiting wrapper or guard sends nothing over the network, and a new view wakes it through the mapped view. It also
// wakes once a second to notice a restarted daemon, and when its last lease would have ended, because a hung daemon
// could not report that.
//
// This part owns a job's processes and its directory. It runs with the rights of the job's user, and reaches the daemon
// only through view/publish. It may import the core and the Slurm part.
package job
