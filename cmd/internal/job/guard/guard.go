// Package guard pauses and ends the ranks of a launcher's job on one node. Run is the process `rollcall guard`, and an
// inner wrapper calls Join to put its rank under that guard.
//
// A guard is not the parent of its ranks, so their signals and exit codes are those of a plain job. It finds them in
// /proc, by a variable under Slurm, and otherwise by a tag (see proctree.SetTag). It searches during the grace period
// and near the end of a permit, so that a pause takes little time.
package guard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/cluster"
	"rollcall/cmd/internal/job/handoff"
	"rollcall/cmd/internal/job/hostfile"
	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/launch"
	"rollcall/cmd/internal/job/ledger"
	"rollcall/cmd/internal/job/loop"
	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/slurm"
)

// Command is the subcommand of rollcall that calls Run.
const Command = "guard"

// These are the modes of Run.
const (
	StepMode   = "step"   // A launcher has started the guard as a Slurm step.
	detachMode = "detach" // A rank has started the process, which only starts the next mode and exits.
	rankMode   = "ranks"  // The guard has inherited its socket from the first rank on the node.
)

const (
	// contactTimeout limits how long a new guard tries to reach its launcher.
	contactTimeout = 10 * time.Second
	// attachInterval is the time between two attempts of a guard to find a daemon that was missing at its start.
	attachInterval = 2 * time.Second
	// trapLead is how much earlier than the ranks on a guard's node a script may get SIGTERM.
	trapLead = time.Second
)

// outerIndex is the index of the launcher's node in a guard's list of nodes. The guard's own node comes first.
const outerIndex = 1

// guard is the workload of the process that pauses and ends a job's ranks on one node. The ranks are not its children.
type guard struct {
	job      *handoff.Handoff
	launcher *ledger.Link
	slurm    *slurm.Job // slurm is nil unless the guard is a Slurm step.
	firstTag uint64     // firstTag is the tag of the ranks before any restart. Each restart adds one.
	// scriptParent is the launcher if that runs on the guard's node, and 0 otherwise.
	scriptParent proctree.Process
	journal      *journal.Journal

	restarts  int // restarts identifies the current plan.
	ranks     *proctree.Marked
	hasPaused atomic.Bool  // hasPaused is true once the guard has paused the ranks.
	isPaused  bool         // isPaused is true from a pause until the ranks have continued.
	hasEnded  bool         // hasEnded is true once the guard has begun to end the ranks of the current plan.
	stopping  bool         // stopping is true from then until no rank is left.
	waiting   []*applicant // waiting lists the ranks that have not been admitted yet.
	admitted  []*applicant // admitted lists the admitted ranks that may still be connected.

	sparesTraps atomic.Bool // sparesTraps is true while the guard sends SIGTERM.
	isSearching atomic.Bool // isSearching is true while the guard prepares for a pause.
	searchedAt  time.Time   // searchedAt is when the guard last began to do so.
}

// Options holds the surroundings of a guard's process.
type Options struct {
	Socket string // Socket is the path of the daemon's API socket.
	Getenv func(string) string
	Stderr io.Writer
}

// Run runs the guard of the job that the environment describes, until the job has ended.
func Run(mode string, o Options) (err error) {
	g := &guard{ranks: &proctree.Marked{}, firstTag: 1<<62 + rand.Uint64N(1<<61)}
	g.job, err = handoff.Read(o.Getenv)
	if err != nil || g.job == nil || len(g.job.Addresses) == 0 {
		return cmp.Or(err, errors.New("only rollcall run can start a guard"))
	}
	if mode == detachMode {
		return detach(o.Socket)
	}
	signals := proctree.Signals() // The signals that Slurm sends to all steps are for the ranks, and must not end the guard.
	if mode == StepMode {
		g.slurm, err = slurm.FromEnvironment(o.Getenv)
		if g.slurm == nil {
			return cmp.Or(err, errors.New("the guard is not in a Slurm job"))
		}
		g.scriptParent = g.job.ScriptParents[o.Getenv("SLURMD_NODENAME")]
	}
	log := journal.NewLogger(o.Stderr)
	defer log.Flush()
	position, _ := strconv.Atoi(o.Getenv("SLURM_NODEID"))
	host, _ := os.Hostname()
	g.journal = &journal.Journal{Log: log, Path: g.job.Journal, Host: cmp.Or(o.Getenv("SLURMD_NODENAME"), host), Slurm: g.slurm}
	g.journal.CommentDelay = policy.RequeueDelay(position)
	defer g.journal.Flush()
	exit, err := g.run(&o, log, mode, signals)
	// With --no-kill, Slurm would keep a job that has lost its script.
	if exit == policy.ExitLost && g.slurm != nil && g.job.InScript {
		g.journal.RecordAction("leaving the job to Slurm, or requeuing or canceling it if it still runs without its script")
		time.Sleep(policy.RequeueDelay(position))
		ctx, cancel := context.WithTimeout(context.Background(), policy.SchedulerTimeout)
		defer cancel()
		_, err = g.slurm.Requeue(ctx, true)
	}
	return err
}

func (g *guard) run(o *Options, log *journal.Logger, mode string, signals <-chan os.Signal) (policy.Exit, error) {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	entrance, err := openEntrance(g.job, mode)
	if err != nil {
		return policy.Continue, err
	}
	defer entrance.Close()
	nodes := g.job.NodeList()
	config := policy.Config{
		Timing: g.job.Timing, Role: policy.Guard, Nodes: []policy.Node{{Watched: true}, nodes[g.job.Outer]}, Candidates: 2, MaxNodes: 2,
		Outer: outerIndex, First: g.job.Restarts, Scheduled: g.slurm != nil, LeavesEndToScheduler: g.job.WantsNodeFailure, IsFinal: g.job.IsFinal,
	}
	l := loop.New(log)
	l.Journal = g.journal
	attach := func(c *cluster.Cluster) {
		config := config
		config.Nodes, c.Port = []policy.Node{{Name: c.Self, Watched: true}, config.Nodes[1]}, g.job.Port
		c.Watch(&config)
		l.Follow(ctx, c)
	}
	name := ""
	if i := hostfile.FindLocal(g.job.HostList, o.Getenv); i >= 0 && i < len(nodes) {
		name = nodes[i].Name
	}
	if c, err := cluster.Attach(ctx, o.Socket); err == nil {
		name = c.Self
		attach(c)
	} else {
		go awaitDaemon(ctx, o.Socket, func(c *cluster.Cluster) { l.Post(ctx, func(*policy.Input) { attach(c) }) })
	}
	if g.slurm != nil {
		name = o.Getenv("SLURMD_NODENAME")
		l.ReadAllocation = func(ctx context.Context) policy.Allocation { return g.readAllocation(ctx, name) }
		go promptAfterSIGTERM(ctx, l, signals)
	}
	g.launcher = ledger.NewLink(g.job, name, func(snapshot *policy.Ledger) {
		l.Post(ctx, func(in *policy.Input) { in.Ledger = snapshot })
	})
	l.Work, l.Ledger = g, g.launcher
	go func() {
		if !g.launcher.AwaitContact(ctx, contactTimeout) {
			cancel(fmt.Errorf(
				"the guard on %s cannot reach the launcher at %v; check for packet loss with `rollcall ping`, and check the firewall of that host",
				name, g.job.Addresses))
		}
	}()
	defer g.resumeUnguarded(ctx)
	go acceptRanks(ctx, entrance, func(a *applicant) { l.Post(ctx, func(*policy.Input) { g.waiting = append(g.waiting, a) }) })
	debug.FreeOSMemory()
	return l.Run(ctx, config)
}

// promptAfterSIGTERM notifies the machine of each SIGTERM, so that a guard without a launcher asks Slurm immediately
// whether the job is ending.
func promptAfterSIGTERM(ctx context.Context, l *loop.Loop, signals <-chan os.Signal) {
	for {
		select {
		case s := <-signals:
			l.Post(ctx, func(in *policy.Input) { in.IsPrompted = s == syscall.SIGTERM })
		case <-ctx.Done():
			return
		}
	}
}

// readAllocation asks Slurm whether the job still has the guard's node, and the host of its batch script, on which the
// launcher runs. Slurm knows nothing about the host of any other launcher.
func (g *guard) readAllocation(ctx context.Context, node string) policy.Allocation {
	status, err := g.slurm.Status(ctx)
	if err != nil {
		return policy.Allocation{Unanswered: true, HasNoScript: !g.job.InScript}
	}
	isListed := slices.Contains(status.Nodes, node)
	a := policy.Allocation{HasNoScript: !g.job.InScript || status.BatchHost == "", IsEnding: status.IsCompleting && isListed}
	a.HoldsNode = a.IsEnding || isListed && !status.WasRequeued
	// The list of a job that is completing also lacks the healthy nodes that have finished.
	isScriptLost := !a.HasNoScript && !status.IsCompleting && !slices.Contains(status.Nodes, status.BatchHost)
	if status.WasRequeued || isScriptLost {
		a.Removed, a.WasRequeued = []int{outerIndex}, status.WasRequeued
	}
	// Slurm shows the old run's batch host until that run has ended. A guard without a view can name it only this way.
	if a.WasRequeued && status.IsCompleting && !a.HasNoScript && slurm.IsDown(ctx, status.BatchHost) {
		a.WasRequeued = false
	}
	return a
}

// resumeUnguarded runs when the guard exits. A guard that never reached its launcher must not leave ranks paused.
func (g *guard) resumeUnguarded(ctx context.Context) {
	if ctx.Err() != nil {
		_, _ = g.SignalAll(syscall.SIGCONT) // The guard can do no more.
	}
}

// awaitDaemon calls attached as soon as a daemon has a valid view.
func awaitDaemon(ctx context.Context, socket string, attached func(*cluster.Cluster)) {
	for interruptible.Sleep(ctx, attachInterval) {
		if c, err := cluster.Attach(ctx, socket); err == nil && c.IsValid() {
			attached(c)
			return
		} else if c != nil {
			c.Close()
		}
	}
}

func (g *guard) Start(p *policy.Plan) error {
	g.restarts, g.isPaused, g.hasEnded, g.stopping = p.Restarts, false, false, false
	g.ranks = &proctree.Marked{Tag: g.firstTag + uint64(p.Restarts), IsExempt: g.isLeftToLauncher}
	if mark := g.job.Mark(p.Restarts); g.slurm != nil {
		isTask := g.slurm.TaskSelector(handoff.MarkVariable, mark, g.takesClearedTasks)
		g.ranks.IsRoot = func(p proctree.Process) bool { return isTask(p) || g.isRemoteCommand(p) && !g.mayServeTrap(p) }
	} else {
		g.ranks.IsRoot = func(p proctree.Process) bool { return isSpawnedRank(p, mark) }
	}
	return nil
}

// isRemoteCommand reports whether the job has started a process through ssh from the launcher's host. One host can run
// several nodes, each in its own network namespace.
func (g *guard) isRemoteCommand(p proctree.Process) bool {
	if g.job.Origins == nil || !p.IsYounger() || !p.SharesNetwork() {
		return false
	}
	session := p.Session()
	if !slices.Contains(g.job.Origins, session.From.Addr()) {
		return false
	}
	isOwn, isKnown := g.slurm.Owns(p)
	return isOwn || !isKnown && g.launcher.OwnsSession(session)
}

// mayServeTrap reports whether SIGTERM must spare a remote command, because that is so new that it may be saving a
// checkpoint for a trap. It may also be a rank, so the guard waits for it, and kills it with the other ranks.
func (g *guard) mayServeTrap(p proctree.Process) bool {
	return g.sparesTraps.Load() && p.Age() < trapLead
}

// isSpawnedRank reports whether a process is a rank of the start with the given mark. A rank that MPI_Comm_spawn has
// started has no inner wrapper, and therefore no tag.
func isSpawnedRank(p proctree.Process, mark string) bool {
	getenv := p.Environment()
	return getenv(handoff.SpawnMarkVariable) == mark && launch.MPIRank(getenv) != "" && p.SharesNetwork()
}

// takesClearedTasks reports whether the job's tasks without an environment count as ranks. Beside a step on a subset,
// they may belong to other steps. Slurm ends the step's own tasks unless the node is cut off, which causes a pause.
func (g *guard) takesClearedTasks() bool { return !g.job.UsesSubset || g.hasPaused.Load() }

// isLeftToLauncher reports whether a process belongs to the launcher's command on this node. The launcher ends
// those processes in the right order before it restarts the job. Only the guard can pause them.
func (g *guard) isLeftToLauncher(p proctree.Process) bool {
	return !g.isPaused && g.scriptParent != 0 && p.DescendsFrom(g.scriptParent)
}

func (g *guard) SignalAll(signals ...syscall.Signal) ([]int, error) {
	if slices.Contains(signals, syscall.SIGSTOP) {
		g.hasPaused.Store(true)
		g.isPaused = true
	}
	g.sparesTraps.Store(signals[0] == syscall.SIGTERM)
	defer g.sparesTraps.Store(false)
	pids, err := g.ranks.SignalAll(signals...)
	if err == nil && signals[0] == syscall.SIGCONT {
		g.isPaused = false
	}
	return pids, err
}

func (g *guard) Observe(in *policy.Input) {
	if g.stopping {
		in.Process.Empty = g.ranks.IsEmpty()
		g.stopping = !in.Process.Empty
	}
}

// preparePause uses the grace period or the rest of a permit to find the ranks, so that a pause takes little CPU time.
func (g *guard) preparePause() {
	if ranks := g.ranks; time.Since(g.searchedAt) > g.job.Term() && !g.isSearching.Swap(true) {
		g.searchedAt = time.Now()
		go func() {
			defer g.isSearching.Store(false)
			ranks.Remember()
		}()
	}
}

// React admits the waiting ranks of the current plan, and rejects the ranks of plans that have ended.
func (g *guard) React(out *policy.Output) {
	if out.MayPause {
		g.preparePause()
	}
	g.admitted = slices.DeleteFunc(g.admitted, func(a *applicant) bool { return a.hasLeft.Load() })
	if out.IsStopping {
		g.hasEnded, g.stopping, g.waiting, g.admitted = true, true, append(g.waiting, g.admitted...), nil
	}
	var undecided []*applicant
	for _, a := range g.waiting {
		switch {
		case a.restarts < g.restarts, a.restarts == g.restarts && g.hasEnded:
			a.reject()
		case a.restarts == g.restarts && out.Admit:
			a.admit(g.ranks.Tag)
			g.admitted = append(g.admitted, a)
		default:
			undecided = append(undecided, a)
		}
	}
	g.waiting = undecided
}
