package job

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/launch"
	"rollcall/cmd/internal/job/slurm"
)

// Most scripts continue after a launcher has failed, so their exit code does not show whether their work is done. The
// wrapper therefore traces a script, and judges it by the results of its launchers. It does that whenever a loss can be
// the cause of a failure: while one of the job's nodes is missing, and throughout a restart. A launcher that has ended
// at another time has ended as in the plain job, so a job that loses no node is not traced.

// overlapPlaceholder is an entry of a script's environment that becomes SLURM_OVERLAP=1 in its launchers. The script
// itself must not have that variable, because a job that it submits would inherit it.
const overlapPlaceholder = "ROLLCALL_JOB_OVERLAP=1"

// remoteShells lists the programs besides the launchers that run a command on another node.
var remoteShells = []string{"ssh", "rsh", "pdsh", "clush"}

// launcherWatch records what happens to the launchers of one start. It is a proctree.Observer, and is safe for
// concurrent use. A remote shell counts as a launcher.
type launcherWatch struct {
	// isRestart is true if a failure ends the start, so that the script must not continue after it.
	isRestart bool
	// mustOverlap is true if an old step still holds resources, so that new steps must not wait for them.
	mustOverlap bool

	mutex   sync.Mutex
	running map[proctree.Process]*tracedLauncher
	// failure describes the first launcher whose result cannot be known, or that has failed by itself in a restart. It
	// is empty if there is none.
	failure string
	// hasEnded is true once a launcher has succeeded, or was ended from outside the job.
	hasEnded bool
	// unfinished holds the hosts of the launchers that have ended without their result since the job last had all its
	// nodes. The value is true if one of those launchers has failed by itself.
	unfinished map[destination]bool
	// hasUnclear is true once a launcher has failed after a warning of the time limit, which may have been its answer, or
	// once the script has exited before a launcher that it needs.
	hasUnclear bool
}

func newLauncherWatch() *launcherWatch {
	return &launcherWatch{running: map[proctree.Process]*tracedLauncher{}, unfinished: map[destination]bool{}}
}

// Begin recognizes a launcher by the name of its file or by its first argument, so its directory does not matter.
func (l *launcherWatch) Begin(p proctree.Process, isNew bool) proctree.Interest {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	argv := p.Arguments()
	names := []string{p.Name(), filepath.Base(argv[0])}
	isOneOf := func(list ...string) bool { return slices.Contains(list, names[0]) || slices.Contains(list, names[1]) }
	run := &tracedLauncher{line: fmt.Sprintf("%.200q", launch.Quote(argv)), argv: argv, hasStep: slices.ContainsFunc(names, launch.IsLauncher)}
	switch {
	case run.hasStep && l.mustOverlap && isNew:
		return l.overlap(p, run)
	case run.hasStep, isOneOf(remoteShells...):
		l.running[p] = run
		return proctree.Await
	case isOneOf("scancel"):
		for _, other := range l.running {
			other.mayBeCanceled = true
		}
	case isOneOf(launch.Untraceable...) && l.isRestart:
		l.fail(fmt.Sprintf("the script's command %s may hide the failure of a launcher", run.line))
		return proctree.Hold
	case isOneOf(launch.Untraceable...): // A first start ends as the plain job does, unless it visibly runs a launcher there.
		if slices.ContainsFunc(strings.Fields(strings.Join(argv[1:], " ")), launch.IsLauncher) {
			l.fail(fmt.Sprintf("the script's command %s hides the result of a launcher", run.line))
		}
		return proctree.Ignore
	}
	return proctree.Follow
}

// Skip ends a restart before a privileged program that can run a launcher. Programs such as sendmail run none.
func (l *launcherWatch) Skip(path string) (mustHold bool) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	mustHold = l.isRestart && slices.Contains(launch.Untraceable, filepath.Base(path))
	if mustHold {
		l.fail(fmt.Sprintf("the script's command %s may hide the failure of a launcher", filepath.Base(path)))
	}
	return mustHold
}

// Alarm marks the launchers that timeout(1) is about to end. In a task farm, they would otherwise pass for companions.
func (l *launcherWatch) Alarm(p proctree.Process) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if p.Name() != "timeout" {
		return
	}
	for launcher, run := range l.running {
		run.isOverdue = run.isOverdue || launcher.DescendsFrom(p)
	}
}

// overlap adapts a new launcher to an old step that still holds resources. Such a launcher waits for no other step, so
// the restart fails if another one runs.
func (l *launcherWatch) overlap(p proctree.Process, run *tracedLauncher) proctree.Interest {
	for _, other := range l.running {
		if other.hasStep {
			l.fail(fmt.Sprintf("the script's command %s would share the resources of another step, because Slurm has not released "+
				"those of an old one", run.line))
			return proctree.Hold
		}
	}
	environment := func(env []string) []string { return slurm.OverlappingInPlace(env, overlapPlaceholder) }
	arguments := func(argv []string) []string {
		i := max(slices.IndexFunc(argv, launch.IsLauncher), 0) // An interpreter precedes a launcher that is a script.
		return slices.Concat(argv[:i], launch.Overlap(argv[i:]))
	}
	if err := p.Rewrite(arguments, environment); err != nil {
		l.fail(fmt.Sprintf("the script's command %s cannot overlap an old step: %v", run.line, err))
		return proctree.Hold
	}
	l.running[p] = run
	return proctree.Await
}

// End records the outcome of a launcher, and holds one that has failed in a restart.
func (l *launcherWatch) End(p proctree.Process, status unix.WaitStatus, sender proctree.Sender) (mustHold bool) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	run := l.running[p]
	delete(l.running, p)
	if run == nil {
		return false
	}
	switch run.outcome(status, sender, l.isRestart) {
	case succeeded:
		l.hasEnded = true
		l.noteSuccess(run)
	case succeededOnRequest:
		l.hasEnded = true
	case dismissed:
	case endedByOwner:
		l.hasEnded = true
		l.noteUnfinished(run, status, false)
	case failedAfterWarning:
		l.hasUnclear = true
		l.noteUnfinished(run, status, false)
	case interrupted:
		l.noteUnfinished(run, status, false)
	case failed:
		l.noteUnfinished(run, status, true)
		if l.isRestart {
			l.fail(fmt.Sprintf("the script's command %s did not succeed", run.line))
			return true
		}
	}
	return false
}

// noteUnfinished records the hosts of a launcher that has ended without its result.
func (l *launcherWatch) noteUnfinished(run *tracedLauncher, status unix.WaitStatus, hasFailed bool) {
	for _, d := range destinationsOf(run.argv, status) {
		l.unfinished[d] = l.unfinished[d] || hasFailed
	}
}

// noteSuccess makes the running launchers companions of one that has succeeded. A monitor does that for no launcher,
// and a remote shell for no step, because scripts use both to look after their main step.
func (l *launcherWatch) noteSuccess(run *tracedLauncher) {
	if launch.IsMonitor(run.argv) {
		return
	}
	for _, other := range l.running {
		other.isCompanion = other.isCompanion || run.hasStep || !other.hasStep
	}
}

// noteExit records that the script has exited. A launcher that still runs may be one that the script has just cut
// short. It accepts a nil receiver.
func (l *launcherWatch) noteExit() {
	if l == nil {
		return
	}
	l.mutex.Lock()
	defer l.mutex.Unlock()
	for _, run := range l.running {
		l.hasUnclear = l.hasUnclear || !run.isDispensable()
	}
}

// Miss counts a result that is not known as a failure.
func (l *launcherWatch) Miss(err error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.fail(fmt.Sprintf("the results of the script's launchers are not known: %v", err))
}

// fail must be called with the mutex held.
func (l *launcherWatch) fail(why string) {
	if l.failure == "" {
		l.failure = why
	}
}

// firstFailure returns the field failure. It accepts a nil receiver.
func (l *launcherWatch) firstFailure() string {
	if l == nil {
		return ""
	}
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.failure
}

// haveAllSucceeded reports whether the script has run launchers, and none of them has failed. The script's own failure
// then has another cause than the restart. It accepts a nil receiver.
func (l *launcherWatch) haveAllSucceeded() bool {
	if l == nil {
		return false
	}
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.hasEnded && !l.hasUnclear && l.failure == ""
}

// isUnclear returns the field hasUnclear. It accepts a nil receiver.
func (l *launcherWatch) isUnclear() bool {
	if l == nil {
		return false
	}
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.hasUnclear
}

// judge considers the launchers that may have used a missing node since the job last had all its nodes. The first
// result is true unless each of them has exited with 0, or is dispensable and was ended or left running. The second
// result is true if one of them has failed by itself.
func (l *launcherWatch) judge(nodes nodeStates) (isAffected, hidesFailure bool) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	for _, run := range l.running {
		if !run.isDispensable() && slices.ContainsFunc(destinationsOf(run.argv, 0), nodes.mayReachMissing) {
			isAffected = true
		}
	}
	for d, hasFailed := range l.unfinished {
		if nodes.mayReachMissing(d) {
			isAffected, hidesFailure = true, hidesFailure || hasFailed
		}
	}
	return isAffected || l.failure != "", hidesFailure
}

// noteWarning records a warning of the time limit. It accepts a nil receiver.
func (l *launcherWatch) noteWarning() {
	if l == nil {
		return
	}
	l.mutex.Lock()
	defer l.mutex.Unlock()
	for _, run := range l.running {
		run.isWarned = true
	}
}

// noteCompleteJob records that the job has all its nodes, so that no loss explains an earlier result.
func (l *launcherWatch) noteCompleteJob() {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	clear(l.unfinished)
}
