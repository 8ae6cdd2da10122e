package mpi

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/jobs"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/must"
	"rollcall/tests/site/internal/slurmrig"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// controller is the node that runs slurmctld in a lab without a head node. Slurm then runs the batch script on n01.
const controller = "n04"

// slurm is a Slurm cluster on the nodes of a rig.
type slurm struct {
	*rig
	daemons *slurmrig.Slurm
	admin   *rig   // admin has the directory with the files of Slurm and the output of its commands.
	id      string // id is the ID of the job that was submitted last.
	hasSync bool   // hasSync is true once the service has been started.

	syncGrace time.Duration // syncGrace is the argument of the last startSync.
	lastQuery string        // lastQuery is the command that query ran last.
}

// slurmSettings describes a strict site. Its nodes are unequal, and large enough for many jobs side by side.
const slurmSettings = `SlurmctldHost=%[1]s
TmpFS=%[2]s/%%n
SelectType=select/cons_tres
MpiDefault=pmix
SchedulerParameters=batch_sched_delay=0,bf_interval=1
SelectTypeParameters=CR_Core_Memory
DefMemPerCPU=100
SlurmdParameters=config_overrides
KillOnBadExit=1
%[3]sPartitionName=all Nodes=ALL Default=YES
`

// nodeSizes holds the sizes of the four nodes.
var nodeSizes = []string{"CPUs=48 RealMemory=9600", "CPUs=48 RealMemory=9600", "CPUs=96 RealMemory=12000", "CPUs=64 RealMemory=6400"}

// mpichUnderSrun needs no PMIx. On an overloaded computer, Open MPI sometimes crashes in MPI_Init under Slurm's PMIx,
// even without a wrapper, so only TestApplicationsReachTheUndisturbedResult uses that combination.
var mpichUnderSrun = jobs.Runtime{Compiler: jobs.MPICH.Compiler, Env: append([]string{"SLURM_MPI_TYPE=pmi2"}, jobs.MPICH.Env...)}

// startSlurm starts Slurm with nodes that have the names of their hosts, and with further lines for slurm.conf.
func startSlurm(t *testing.T, runtime jobs.Runtime, settings ...string) *slurm {
	t.Helper()
	return startNamedSlurm(t, runtime, "n", settings...)
}

// startNamedSlurm starts Slurm with nodes whose names have the given prefix in place of the n of their hosts.
func startNamedSlurm(t *testing.T, runtime jobs.Runtime, prefix string, settings ...string) *slurm {
	t.Helper()
	r := startRig(t, runtime, shortGrace)
	return r.installSlurm(controller, r.site.Names(), prefix, settings...)
}

// installSlurm starts slurmctld on one node of the lab, and slurmd on four nodes.
func (r *rig) installSlurm(controller string, nodes []string, prefix string, settings ...string) *slurm {
	r.Helper()
	t := r.TB
	s := &slurm{rig: r, admin: newJob(t, r.site)}
	a := s.admin
	a.Env = []string{slurmrig.Env(a.Dir)}
	r.Env, a.AsRoot = a.Env, true
	must.Do(t, os.Chown(a.Dir, 0, 0))
	must.Do(t, os.Chmod(a.Dir, 0o755))
	name := func(node string) string { return prefix + node[1:] }
	var names []string
	var nodeLines string
	for i, node := range nodes {
		names = append(names, name(node))
		nodeLines += fmt.Sprintf("NodeName=%s NodeHostname=%s %s\n", name(node), node, nodeSizes[i])
	}
	r.installLogin(controller)
	isForSlurm := func(variable string) bool { return strings.HasPrefix(variable, "SLURM_") }
	s.daemons = &slurmrig.Slurm{
		Dir: a.Dir, Controller: controller, NodeDir: filepath.Dir(publish.DefaultSocket), UsesCgroups: true,
		Settings: fmt.Sprintf(slurmSettings, controller, a.Dir, nodeLines) + strings.Join(settings, "\n") + "\n",
		Name:     name,
		Home:     r.site.Dir, TaskPath: "/usr/bin:/bin", TaskEnv: slices.DeleteFunc(slices.Clone(r.site.Runtime.Env), isForSlurm),
		Launch: func(node, program string, args ...string) { a.start(node, "exec "+program+" "+strings.Join(args, " ")) },
	}
	if !r.site.Runtime.WithoutDaemons { // The site has installed Rollcall among the system's commands.
		s.daemons.TaskPath += ":" + labtest.Dir()
	}
	s.daemons.Start(t, nodes)
	s.awaitNodes("idle", hostlist.Fold(names))
	return s
}

// installLogin gives the user a profile with the environment of the rig's scripts, and a module with the launchers.
func (r *rig) installLogin(node string) {
	r.Helper()
	r.expectExit(r.start(node, `export -n PWD OLDPWD SHLVL && export -p >~/.profile && mkdir ~/module &&
		for launcher in srun mpirun mpiexec; do path=$(command -v $launcher) && ln -s "$path" ~/module/; done; test -e ~/module/srun`), 0)
}

// scriptLine matches the line that puts a whole script under the wrapper. The C shells have a backquote in it.
var scriptLine = regexp.MustCompile("(?m)^eval \"([$`]).* --script.*$")

// adaptToSite adds what many sites require of a batch script. The job gets --export=NONE unless the script has its own
// value. Below the line with --script, a module puts the launchers first in PATH.
func adaptToSite(script string) string {
	script = scriptLine.ReplaceAllStringFunc(script, func(line string) string {
		if scriptLine.FindStringSubmatch(line)[1] == "`" {
			return line + "\nsetenv PATH ${HOME}/module:${PATH}"
		}
		return line + "\nexport PATH=$HOME/module:$PATH"
	})
	// Open MPI 5's daemon crashes if srun passes it no environment, even in a plain job.
	if _, err := exec.LookPath("prted"); err == nil && strings.Contains(script, "mpirun") {
		return script
	}
	return strings.Replace(script, "\n", "\n#SBATCH --export=NONE\n", 1)
}

// query runs a command on the controller and returns its output, which is empty if the command fails.
func (s *slurm) query(command string) string {
	s.Helper()
	const pollTime = 200 * time.Millisecond // A test that polls without a pause would take the CPU from its own job.
	if command == s.lastQuery {
		time.Sleep(pollTime)
	}
	s.lastQuery = command
	_, err := s.admin.start(s.daemons.Controller, command+" >answer").ExitCode()
	must.Do(s, err)
	answer, err := os.ReadFile(s.admin.Path("answer"))
	must.Do(s, err)
	return strings.TrimSpace(string(answer))
}

func (s *slurm) awaitNodes(state, nodes string) {
	s.Helper()
	s.until("Slurm lists "+nodes+" as "+state, func() bool { return s.query("sinfo --noheader --format=%N --states="+state) == nodes })
}

// expectCompletion allows the job to finish, and checks its result and its state in Slurm.
func (s *slurm) expectCompletion() {
	s.Helper()
	must.Do(s, s.Release())
	s.expectState("COMPLETED")
	must.Do(s, s.CheckResult())
}

// expectState waits until the job no longer runs, and checks its state.
func (s *slurm) expectState(want string) {
	s.Helper()
	var state string
	s.until("the job ends", func() bool {
		state, _, _ = strings.Cut(s.query("squeue --noheader --states=all --format=%T --jobs="+s.id), "\n")
		return state != "RUNNING" && state != "COMPLETING" && state != ""
	})
	if state != want {
		s.Errorf("the job's state is %s instead of %s", state, want)
	}
}

func (s *slurm) wasRequeued() bool {
	return strings.Contains(s.query("scontrol show job "+s.id), "Restarts=1")
}

// otherJob returns the same Slurm cluster with the directory of a new job.
func (s *slurm) otherJob() *slurm {
	other := &slurm{rig: newJob(s.TB, s.site), daemons: s.daemons, admin: s.admin}
	other.Env = s.Env
	return other
}

// startSync starts "rollcall slurm sync" on the controller, with the given grace period. With 0, the service has its
// defaults.
func (s *slurm) startSync(grace time.Duration) {
	s.Helper()
	s.startSyncOn(s.daemons.Controller, grace)
}

func (s *slurm) startSyncOn(node string, grace time.Duration) {
	s.Helper()
	s.hasSync, s.syncGrace = true, grace
	settings := fmt.Sprintf("state_dir = %q\n", s.admin.Dir)
	if grace > 0 {
		settings += fmt.Sprintf("grace_period = %q\n", grace)
	}
	must.Do(s, s.admin.Write("slurm.toml", settings))
	s.admin.start(node, "rollcall slurm sync --config=slurm.toml")
}

// submit submits a batch script, and waits until the job computes on all nodes and has its guards.
func (s *slurm) submit(script string) {
	s.Helper()
	s.enqueue(script)
	must.Do(s, s.AwaitHeld(s.site.Names()...))
	if strings.Contains(script, "-- srun") {
		s.awaitGuards()
	}
}

// awaitGuards waits for the first message of a wrapper in front of srun, which follows the start of its guards. It
// ignores the warning about placement, which precedes that start.
func (s *slurm) awaitGuards() {
	s.Helper()
	s.until("the job is protected", func() bool {
		return strings.Contains(strings.ReplaceAll(s.Printed(), "rollcall run: warning: guards can make", ""), "rollcall run: ")
	})
}

// enqueue submits a batch script, after adaptToSite.
func (s *slurm) enqueue(script string) {
	s.Helper()
	must.Do(s, s.Write("job.sh", adaptToSite(script)))
	s.expectExit(s.start(s.daemons.Controller, "sbatch --parsable --output=output --open-mode=append job.sh >id"), 0)
	s.id = strings.TrimSpace(s.read("id"))
}

// states returns the kernel's letter for the state of each live process of the job that a file lists.
func (r *rig) states(name string) (letters string) {
	for pid := range strings.FieldsSeq(r.read(name)) {
		letters += r.processState("/proc/" + pid)
	}
	return letters
}

// processState returns the kernel's letter for the process with the given directory in /proc. It returns "" unless the
// process runs in the job's directory, which excludes a process that has exited or has reused the ID.
func (r *rig) processState(process string) string {
	stat, _ := os.ReadFile(process + "/stat")
	_, rest, _ := strings.Cut(string(stat), ") ")
	if dir, _ := os.Readlink(process + "/cwd"); dir != r.Dir || rest == "" {
		return ""
	}
	return rest[:1]
}

// isSuspended reports whether all processes of the job are stopped or frozen. Slurm first sends SIGTSTP, which not
// every process obeys. Two seconds later it freezes the cgroup, after which even a stopped process has the state D.
func (r *rig) isSuspended() bool {
	letters := ""
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, process := range processes {
		letters += r.processState(process)
	}
	return letters != "" && strings.Trim(letters, "TD") == ""
}

func (r *rig) read(name string) string {
	text, _ := os.ReadFile(r.Path(name))
	return string(text)
}
