// Package job implements `rollcall run`, a wrapper that ends or restarts a parallel job when one of its nodes is lost.
// The comment of package policy describes the design.
//
// Package policy makes all decisions, and this package connects it to the outside. setup.go works out the job's nodes and
// the wrapper's role. Package loop controls either a command (wrapper.go, command.go, input.go) or the ranks of one node
// (package guard), which join the guard through inner.go. Package cluster reads the view, and package ledger stores what
// the wrappers agree on. cover.go starts the guards, sessions.go helps them to find ranks that ssh has started, and
// environment.go passes the job to the command.
// Package launch recognizes launchers such as mpirun, and adjusts their command lines to the remaining nodes.
//
// ending.go gives the ranks their time after SIGTERM, and package journal records each loss. verdict.go reads what the
// machine needs to wait as long as Slurm does.
//
// Under Slurm, a job that has lost a node either succeeds after a complete restart, or is requeued (requeue.go).
// scheduler.go reads and shrinks the allocation, and release.go finds the nodes that the job has given back itself.
// scriptline.go puts a whole batch script under a wrapper, and script.go ends and repeats it. launchers.go judges a script by
// its launchers, reach.go finds the nodes that those may have used, and trial.go requeues a restart that fails.
// Package loss offers the rule for a lost node to other programs.
// own_cluster.go gives a job its own daemons, which package private starts. signals.go handles the signals that arrive
// before a command has started.
//
// A waiting wrapper or guard sends nothing over the network, and a new view wakes it through the mapped view. It also
// wakes once a second to notice a restarted daemon, and when its last lease would have ended, because a hung daemon
// could not report that. A guard is not the parent of its ranks, so their signals and exit codes are those of a plain
// job. It finds them in /proc, by a variable under Slurm, and otherwise by a tag (see proctree.SetTag). It
// searches during the grace period and near the end of a permit, so that a pause takes little time.
//
// This part owns a job's processes and its directory. It runs with the rights of the job's user, and reaches the daemon
// only through view/publish. Of the other parts of cmd/internal, it may import only host.
package job
