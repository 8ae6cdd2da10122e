package mpi

import (
	"os"
	"strings"
	"testing"
	"time"

	"rollcall/dataplane/plane"
	"rollcall/tests/lab/jobs"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
)

// These are the headings above the manual's scripts for Slurm.
const (
	wholeHeading = "Restart the whole script"
	lineHeading  = "Restart one line"
)

// TestSlurmJobRestartsAfterNodeIsDown runs a job with --no-kill. Slurm kills its step while the wrapper still waits for
// its grace period.
func TestSlurmJobRestartsAfterNodeIsDown(t *testing.T) {
	s := startSlurm(t, mpichUnderSrun)
	s.startSync(shortGrace / 2)
	s.submit(releasedScript(t, "0.5/srun"))
	crashed := s.crash("n03")
	s.awaitNodes("down", "n03")
	s.expectRestart(crashed, "n01", "n02", "n04")
	s.expectCompletion()
}

// TestSlurmTreatsWrappedJobAsPlainJob runs both jobs side by side. A node has an outage while they are suspended, the
// guards get the signal that warns of a time limit, and the host of both batch scripts then crashes.
func TestSlurmTreatsWrappedJobAsPlainJob(t *testing.T) {
	wrapped := startSlurm(t, mpichUnderSrun)
	plain := wrapped.otherJob()
	wrapped.submit(releasedScript(t, "0.5/srun"))
	plain.submit("#!/bin/sh\n#SBATCH --nodes=4\nsrun ./app")
	if strings.Contains(wrapped.Printed(), "SIGCONT") {
		t.Error("a guard has paused the job at its start")
	}
	if step := wrapped.query("squeue --noheader --format=%j --steps=" + wrapped.id + ".0"); step != "app" {
		t.Errorf("the job's first step is %q instead of the program's", step)
	}
	wrapped.query("scancel --signal=USR1 " + wrapped.id + ".1")
	both := wrapped.id + "," + plain.id
	wrapped.query("scontrol suspend " + both)
	wrapped.until("both jobs are suspended", func() bool { return wrapped.isSuspended() && plain.isSuspended() })
	must.Do(t, wrapped.site.Cut(netlab.Closed, "n03"))
	wrapped.awaitMembers("n01", "n02", "n04")
	must.Do(t, wrapped.site.Heal("n03"))
	time.Sleep(shortGrace + recoveryTime)
	wrapped.query("scontrol resume " + both)
	for _, s := range []*slurm{plain, wrapped} {
		if s.expectProgress(plane.Now(), s.site.Names()...); len(s.Events().Of(jobs.Start)) != 4 {
			t.Fatal("the job was restarted")
		}
	}
	must.Do(t, wrapped.site.AwaitAllAlive())
	wrapped.startSync(shortGrace)
	wrapped.crash("n01")
	for _, s := range []*slurm{plain, wrapped} {
		s.expectState("PENDING")
		s.expectRanksEnd()
	}
}

// TestSlurmDecidesForGuardThatHasRejoined crashes the host of the batch script while the job's other node is out of the
// view. That node's guard cannot know whether the job has restarted without it, so it must requeue the job only after
// Slurm has set the host DOWN.
func TestSlurmDecidesForGuardThatHasRejoined(t *testing.T) {
	s := startSlurm(t, jobs.Runtime{})
	s.enqueue("#!/bin/sh\n#SBATCH --nodes=2 --nodelist=n[01,03] --no-kill\n" +
		"rollcall run --restart 1 --min-nodes 1 -- srun --mpi=none sh -c 'echo >> started; sleep 600'")
	s.until("the job runs", func() bool { return s.read("started") == "\n\n" })
	s.awaitGuards()
	must.Do(t, s.site.Cut(netlab.Closed, "n03"))
	s.awaitMembers("n01", "n02", "n04")
	s.crash("n01")
	must.Do(t, s.site.Heal("n03"))
	s.awaitMembers("n02", "n03", "n04")
	if time.Sleep(3*shortGrace + 2*recoveryTime); s.wasRequeued() {
		t.Fatal("the guard has requeued the job on its own")
	}
	s.query("scontrol update nodename=n01 state=down reason=test")
	s.until("the job is requeued", s.wasRequeued)
}

// TestSlurmJobRestartsFromContainers cuts off a node of a job whose ranks have neither the environment nor the daemon's
// socket. The job has two ranks on each node, and reads standard input.
func TestSlurmJobRestartsFromContainers(t *testing.T) {
	s := startSlurm(t, mpichUnderSrun)
	must.Do(t, s.Write("container", `[ $SLURM_PROCID = 0 ] && cat >> received && echo $SLURM_JOB_NODELIST >> received
		exec env -u SLURM_JOB_ID -u SLURM_ROLLCALL_START -u SLURM_ROLLCALL_JOB -u ROLLCALL_JOB ROLLCALL_SOCKET=/none ./app`))
	s.submit(`#!/bin/bash
#SBATCH --nodes=4 --ntasks-per-node=2 --no-kill
echo input | rollcall run --restart 1 --min-nodes 1 -- srun --input=0 --label sh container`)
	cut := plane.Now()
	must.Do(t, s.site.Cut(netlab.Closed, "n03"))
	s.expectRestart(cut, "n01", "n01", "n02", "n02", "n04", "n04")
	if step := s.query("squeue --noheader --format=%j --steps=" + s.id + ".2"); step != "sh" {
		t.Errorf("the job's third step is %q instead of the restart, so the first guards have not outlasted the first start", step)
	}
	must.Do(t, s.site.Heal("n03"))
	s.until("the old ranks have ended", func() bool { return len(s.Events().Of(jobs.Start).Alive()) == 6 })
	if s.expectCompletion(); s.read("received") != "input\nn[01-04]\ninput\nn[01-02,04]\n" || strings.Contains(s.Printed(), "rollcall run: warning") {
		t.Errorf("the two starts read %q, or the wrapper printed a warning", s.read("received"))
	}
}

// TestGuardsEndOnlySessionsOfTheirJob restarts a job whose ranks ssh starts. The job is alone at its first loss, so
// even its detached ranks must end. At its second loss, the ranks of the user's other job must keep running, also on
// the node that is cut off.
func TestGuardsEndOnlySessionsOfTheirJob(t *testing.T) {
	s := startSlurm(t, jobs.Runtime{})
	other, reports := s.otherJob(), s.captureReports()
	const launch = `for node in ${nodes//,/ }; do
		ssh $node "cd $PWD; sleep 600 >/dev/null 2>&1 & echo \$! >>detached$start" &
		ssh $node "cd $PWD; echo \$SSH_CONNECTION >>sessions$start; echo \$\$ >>attached$start; exec sleep 600" &
	done; wait`
	awaitRanks := func(start string, count int) {
		s.until("the ranks run", func() bool { return len(s.states("attached"+start)+s.states("detached"+start)) == 2*count })
	}
	s.enqueue("#!/bin/bash\n#SBATCH --nodes=4\n" +
		"rollcall run --restart 2 --min-nodes 1 -- bash -c 'nodes=$ROLLCALL_JOB_NODES start=$ROLLCALL_JOB_RESTARTS; " + launch + "'")
	awaitRanks("0", 4)
	s.crash("n02")
	if awaitRanks("1", 3); s.states("attached0")+s.states("detached0") != "" {
		t.Fatal("ranks of the first start still exist")
	}
	other.enqueue("#!/bin/bash\n#SBATCH --nodes=3 --nodelist=n[01,03-04]\nnodes=n01,n03,n04\n" + launch)
	otherStates := func() string { return other.states("attached") + other.states("detached") }
	other.until("the other job's ranks sleep", func() bool { return otherStates() == "SSSSSS" })
	s.awaitReports(reports, "sessions1")
	must.Do(t, s.site.Cut(netlab.Closed, "n03"))
	if awaitRanks("2", 2); s.states("attached1") != "T" {
		t.Errorf("the old ranks have the states %q, but only the paused one on n03 should be left", s.states("attached1"))
	}
	must.Do(t, s.site.Heal("n03"))
	s.until("the paused rank has ended", func() bool { return s.states("attached1") == "" })
	if states := otherStates(); states != "SSSSSS" { // Only a signal can wake them.
		t.Errorf("the six ranks of the other job have the states %q", states)
	}
}

// TestSlurmJobIsRequeuedUnlessItsScriptTakesOver crashes a node of two jobs that do not restart. One script ignores the
// exit code, and the other runs a step on each node, two of which clear their environment. Only the second script
// gets its exit code before Slurm's verdict. Slurm keeps both jobs, so only a wrapper can requeue one.
func TestSlurmJobIsRequeuedUnlessItsScriptTakesOver(t *testing.T) {
	ignoring := startSlurm(t, jobs.Runtime{})
	handling := ignoring.otherJob()
	const header = "#!/bin/bash\n#SBATCH --nodes=3 --nodelist=n[01-03] --no-kill\n"
	const task = " --mpi=none env $clear sh -c 'echo >> started; while [ -e hold ]; do sleep 0.2; done'"
	ignoring.enqueue(header + "rollcall run -- srun" + task + " | tee log\necho > finished")
	handling.enqueue(header + "for clear in '' -i -i; do (rollcall run --restart 1 -- srun -N1 -n1 --exact" +
		task + "; echo $? >> codes) & done; wait")
	ignoring.until("both jobs run", func() bool { return len(ignoring.read("started")+handling.read("started")) == 6 })
	ignoring.until("each step has guards", func() bool { return strings.Count(handling.Printed(), "will not restart") == 3 })
	ignoring.crash("n03")
	handling.until("the step on n03 ends", func() bool { return handling.read("codes") != "" })
	ignoring.expectOutput("no answer from n03")
	ignoring.setDown("n03")
	ignoring.until("the job is requeued", ignoring.wasRequeued)
	must.Do(t, handling.Release())
	handling.until("all steps end", func() bool { return strings.Count(handling.read("codes"), "\n") == 3 })
	if codes := handling.read("codes"); codes != "75\n0\n0\n" || handling.wasRequeued() || ignoring.read("finished") != "" {
		t.Errorf("the steps ended with %q, their job was requeued, or the script of the other job has continued", codes)
	}
}

// TestSlurmJobIsRequeuedAfterUnhandledLoss starts wrappers after Slurm has taken a live node from their job. The first
// has no restarts, so it must run its line as a plain job would. A dry run must fail if too few nodes remain. The last
// wrapper must requeue the job, because an earlier step may have been killed.
func TestSlurmJobIsRequeuedAfterUnhandledLoss(t *testing.T) {
	s := startSlurm(t, jobs.Runtime{})
	const task = " --mpi=none sh -c 'echo $SLURM_NTASKS $ROLLCALL_JOB_NODES >> started'\n"
	s.enqueue("#!/bin/bash -e\n#SBATCH --nodes=4 --no-kill\nsh -c 'echo > waiting; while [ -e hold ]; do sleep 0.2; done'\n" +
		"rollcall run -- srun --overcommit -n 4" + task + "rollcall run --dry-run --restart 1 --min-nodes 4 -- srun true && exit\n" +
		"rollcall run --restart 1 --min-nodes 1 -- srun -n 4" + task)
	s.until("the script runs", func() bool { return s.read("waiting") != "" })
	s.query("scontrol update nodename=n03 state=down reason=test")
	s.awaitNodes("down", "n03")
	must.Do(t, s.Release())
	s.until("the job is requeued", s.wasRequeued)
	if started := s.read("started"); started != strings.Repeat("4 n01,n02,n04\n", 4) || strings.Contains(s.Printed(), "no guard") {
		t.Errorf("the tasks printed %q, or a node had no guard", started)
	}
}

// TestSlurmWrapperJoinsRequeuedJob runs a wrapper below srun --jobid, whose tasks do not learn how often their job has
// been requeued.
func TestSlurmWrapperJoinsRequeuedJob(t *testing.T) {
	s := startSlurm(t, jobs.Runtime{})
	s.enqueue("#!/bin/sh\n#SBATCH --nodes=1\necho >> started; while [ -e hold ]; do sleep 0.2; done")
	s.until("the script runs", func() bool { return s.read("started") != "" })
	s.query("scontrol requeue " + s.id)
	s.expectState("PENDING")
	time.Sleep(2 * time.Second) // slurmd refuses a launch in the second in which it has ended the job.
	s.query("scontrol update starttime=now job=" + s.id)
	s.until("the script runs again", func() bool { return s.read("started") == "\n\n" })
	s.expectExit(s.start(controller, "srun --jobid="+s.id+" --overlap --mpi=none rollcall run -- true"), 0)
}

// TestSlurmJobOfPeersOutlastsReturnOfLostNode runs the script for PyTorch with a stand-in for torchrun. With
// KillOnBadExit and --wait, srun would end the restarted job if the wrapper on the lost node failed or exited early.
func TestSlurmJobOfPeersOutlastsReturnOfLostNode(t *testing.T) {
	s := startNamedSlurm(t, jobs.Runtime{}, "c")
	must.Do(t, s.Write("torchrun", `echo "$@" >> started; while [ -e hold ]; do sleep 0.2; done`))
	must.Do(t, os.Chmod(s.Path("torchrun"), 0o755))
	s.enqueue(strings.NewReplacer("torchrun", "./torchrun", "srun", "srun --mpi=none --wait=2").Replace(releasedScript(t, "0.5/torchrun-slurm")))
	s.until("the job runs", func() bool { return strings.Count(s.read("started"), "--nnodes=4") == 4 })
	must.Do(t, s.site.Cut(netlab.Closed, "n03"))
	s.until("the job restarts", func() bool { return strings.Count(s.read("started"), "--nnodes=3") == 3 })
	must.Do(t, s.site.Heal("n03"))
	s.expectOutput("without this node")
	time.Sleep(3 * time.Second) // The timer of --wait would expire in this time.
	must.Do(t, s.Release())
	s.expectState("COMPLETED")
}

// TestMpirunRestartsInsideSlurm runs MPICH in a whole script, on nodes whose names in Slurm differ from their host
// names. It runs Open MPI behind the wrapper.
func TestMpirunRestartsInsideSlurm(t *testing.T) {
	t.Parallel()
	for command, runtime := range map[string]jobs.Runtime{"mpiexec": jobs.MPICH, "mpirun": jobs.OpenMPI} {
		t.Run(command, func(t *testing.T) {
			s := startNamedSlurm(t, runtime, map[string]string{"mpiexec": "c", "mpirun": "n"}[command])
			s.startSync(shortGrace)
			script := documentedScript(t, map[string]string{"mpiexec": wholeHeading, "mpirun": lineHeading}[command])
			s.submit(strings.NewReplacer("srun", command, "--ntasks-per-node=1", "--ntasks-per-node=2").Replace(script))
			s.expectRestart(s.crash("n03"), "n01", "n01", "n02", "n02", "n04", "n04")
			s.expectCompletion()
		})
	}
}

// TestHeterogeneousJobIsWatchedAndRequeued submits the job from the task of another job, whose variables it inherits.
// From Slurm 25.11 on, the wrapper must leave the job alone.
func TestHeterogeneousJobIsWatchedAndRequeued(t *testing.T) {
	s := startNamedSlurm(t, jobs.Runtime{}, "c")
	must.Do(t, s.Write("inner.sh", `#!/bin/bash
#SBATCH --nodelist=c[01-02] --nodes=2
#SBATCH hetjob
#SBATCH --nodelist=c03 --nodes=1
task='hostname >> started; sleep 600'
rollcall run --restart 1 -- srun -n2 --mpi=none sh -c "$task" : -n1 --mpi=none sh -c "$task"`))
	s.enqueue(`#!/bin/sh
#SBATCH --nodelist=c[01-02] --nodes=2
srun --mpi=none sh -c '[ $SLURM_PROCID != 0 ] || sbatch --parsable --output=output --open-mode=append inner.sh >inner'`)
	s.until("the job runs", func() bool { return strings.Count(s.read("started"), "\n") >= 3 && s.read("inner") != "" })
	s.id = strings.TrimSpace(s.read("inner"))
	if hasSlurm(t, "25.11") {
		s.expectOutput("ending a step cancels a heterogeneous job")
		s.crash("n03")
		time.Sleep(3 * shortGrace)
		if states := s.query("squeue --noheader --states=all --format=%T --jobs=" + s.id); states != "RUNNING\nRUNNING" {
			t.Errorf("the components have the states %q", states)
		}
		return
	}
	s.awaitGuards()
	s.expectOutput("will not restart")
	s.crash("n03")
	s.expectOutput("no answer from n03")
	s.setDown("c03")
	if s.until("the job is requeued", s.wasRequeued); strings.Contains(s.Printed(), "no guard") {
		t.Error("a node had no guard")
	}
}
