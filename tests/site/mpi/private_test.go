package mpi

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/jobs"
	"rollcall/tests/must"
)

// withoutDaemons returns a runtime for a site that has not installed Rollcall.
func withoutDaemons(r jobs.Runtime) jobs.Runtime {
	r.WithoutDaemons = true
	return r
}

// withoutMPI is such a runtime for jobs that are shell scripts.
var withoutMPI = withoutDaemons(jobs.Runtime{Env: []string{"SLURM_MPI_TYPE=none"}})

// withShortGrace adds a grace period to a script with --private, whose cluster does not read the lab's configuration.
func withShortGrace(script string) string {
	return strings.Replace(script, "--private", fmt.Sprint("--private --grace ", shortGrace), 1)
}

// expectProtection checks that the job has its private cluster, and has lost no node.
func (r *rig) expectProtection() {
	r.Helper()
	if out := r.Printed(); strings.Contains(out, "not watched") || strings.Contains(out, "unprotected") || strings.Contains(out, ": lost n") {
		r.Fatal("the job is not protected, or has lost a node")
	}
}

func TestPrivateClusterRestartsScript(t *testing.T) {
	s := startSlurm(t, withoutDaemons(mpichUnderSrun))
	s.submit(documentedScript(t, "Without an administrator"))
	s.expectProtection()
	fault := s.crash("n03")
	s.expectRestart(fault, "n01", "n02", "n04")
	t.Logf("the job restarted %v after the crash", time.Duration(s.awaitStart(fault).At-fault))
	s.expectCompletion()
	must.Do(t, s.AwaitNoRemains("n01", "n02", "n04"))
}

// TestPrivateClusterRestartsLine also uses names in Slurm that are no host names.
func TestPrivateClusterRestartsLine(t *testing.T) {
	s := startNamedSlurm(t, withoutDaemons(mpichUnderSrun), "cn")
	s.submit(withShortGrace("#!/bin/bash\n#SBATCH --nodes=4 -c 2\nrollcall run --private --restart 1 --min-nodes 1 -- srun -c 2 ./app\n"))
	s.expectProtection()
	s.expectRestart(s.crash("n02"), "n01", "n03", "n04")
	s.expectCompletion()
	must.Do(t, s.AwaitNoRemains("n01", "n03", "n04"))
}

func TestPrivateClusterRestartsMPICH(t *testing.T) {
	r := startRig(t, withoutDaemons(jobs.MPICH), shortGrace)
	script := r.launch(withShortGrace(strings.Replace(documentedScript(t, "MPICH"), "run", "run --private", 1)))
	r.expectProtection()
	r.expectRestart(r.crash("n03"), "n01", "n02", "n04")
	r.expectResult(script)
	must.Do(t, r.AwaitNoRemains("n01", "n02", "n04"))
}

func TestPrivateClusterNamesLossyLink(t *testing.T) {
	r := startRig(t, withoutMPI, shortGrace)
	r.start("n01", "rollcall run --private --hostfile hosts -- sh -c 'echo running; while sleep 1; do rollcall findings --no-header; done'")
	r.expectOutput("running")
	const tenPercent = 100
	must.Do(t, r.site.SetLoss(tenPercent, tenPercent, "n03"))
	r.until("a finding names n03", func() bool { return regexp.MustCompile(`node +loss +n03`).MatchString(r.Printed()) })
	r.expectProtection()
}

// TestPrivateClusterEndsWithItsJob ends jobs in the ways that leave the wrapper no time to clean up. None of them may
// stay in the state COMPLETING until Slurm's KillWait of 30 s is over.
func TestPrivateClusterEndsWithItsJob(t *testing.T) {
	const header = "#!/bin/bash\n#SBATCH --nodes=4\n#SBATCH --ntasks-per-node=1\n" + `eval "$(rollcall run --script --private)"` + "\n"
	first := startSlurm(t, withoutMPI)
	for _, end := range []string{
		"scancel ID", "scancel --batch --signal=KILL ID", "scancel --full --signal=TERM ID", "scontrol requeuehold ID", "kill -KILL WRAPPER",
	} {
		s := first.otherJob()
		s.enqueue(header + "srun rollcall wait 'n[01-04]' alive && echo $PPID > wrapper && srun sh -c 'echo >>started; exec sleep 600'")
		s.awaitTasks(4) // If a job ends while a step starts, srun itself waits for KillWait.
		s.expectQuickEnd(strings.NewReplacer("ID", s.id, "WRAPPER", strings.TrimSpace(s.read("wrapper"))).Replace(end))
	}
}

// TestKeepersEndWithoutTheirCarrier stops srun before Slurm kills it, so that it cannot pass on the end of its input.
func TestKeepersEndWithoutTheirCarrier(t *testing.T) {
	s := startSlurm(t, withoutMPI)
	s.enqueue("#!/bin/bash\n#SBATCH --nodes=4 --ntasks-per-node=1\n" + `eval "$(rollcall run --script --private)"
kill -STOP -- -$(pgrep --parent $PPID --full 'srun .* keeper') && echo stopped; sleep 600`)
	s.expectOutput("stopped")
	s.expectQuickEnd("scancel --batch --signal=KILL " + s.id)
}

// TestPrivateDaemonsOutlastSIGTERMButNotTheirWrapper has a script that ignores SIGTERM, as if it were saving a checkpoint.
// That script stops srun, so that the keepers do not learn of the wrapper's exit through their input.
func TestPrivateDaemonsOutlastSIGTERMButNotTheirWrapper(t *testing.T) {
	const script = "#!/bin/bash\n#SBATCH --nodes=4 --ntasks-per-node=1\n" + `eval "$(rollcall run --script --private)"
trap '' TERM; kill -STOP -- -$(pgrep --parent $PPID --full 'srun .* keeper') && echo $PPID > wrapper; sleep 600`
	const checkpointTime = 3 * time.Second // The keepers check several times meanwhile whether the wrapper runs.
	first := startSlurm(t, withoutMPI)
	for _, command := range []string{"scancel --signal=TERM ID.0", "scancel ID"} {
		s := first.otherJob()
		s.enqueue(script)
		s.until("the job runs", func() bool { return strings.HasSuffix(s.read("wrapper"), "\n") })
		s.query(strings.Replace(command, "ID", s.id, 1))
		s.until("the keepers have removed their files", func() bool {
			return !slices.ContainsFunc(s.site.Remains(s.site.Names()...), isPrivateDirectory)
		})
		time.Sleep(checkpointTime)
		for _, node := range s.site.Names() {
			if daemons := s.site.Processes(node, jobs.PrivateDaemon); len(daemons) != 1 {
				t.Errorf("after %q, %s has the daemons %v, want one while the wrapper runs", command, node, daemons)
			}
		}
		s.expectQuickEnd("kill -KILL " + strings.TrimSpace(s.read("wrapper")))
	}
}

// isPrivateDirectory reports whether an entry of Remains is a directory, and not a process or a host file.
func isPrivateDirectory(remnant string) bool {
	info, err := os.Stat(remnant)
	return err == nil && info.IsDir()
}

// expectQuickEnd runs a command that ends the job, which must free its nodes before KillWait and leave nothing behind.
func (s *slurm) expectQuickEnd(command string) {
	s.Helper()
	began := time.Now()
	s.query(command)
	s.until("Slurm has ended the job", func() bool {
		state := s.query("squeue --noheader --states=all --format=%T --jobs=" + s.id)
		return state != "RUNNING" && state != "COMPLETING" && state != ""
	})
	took := time.Since(began)
	if s.Logf("%q took %v", command, took); took > 25*time.Second {
		s.Errorf("after %q, the nodes were busy for %v", command, took)
	}
	if remains := s.site.Remains(s.site.Names()...); remains != nil {
		s.Fatalf("after %q, %q remain", command, remains)
	}
}

// TestPrivateClusterSurvivesSuspensionAndSignals checks afterwards that the job is still protected.
func TestPrivateClusterSurvivesSuspensionAndSignals(t *testing.T) {
	s := startSlurm(t, withoutDaemons(mpichUnderSrun))
	s.submit(withShortGrace(documentedScript(t, "Without an administrator")))
	s.query("scontrol suspend " + s.id)
	s.until("the job is suspended", s.isSuspended)
	time.Sleep(4 * shortGrace)
	s.query("scontrol resume " + s.id)
	for _, signal := range []string{"HUP", "INT", "USR1"} {
		s.query("scancel --signal=" + signal + " " + s.id + ".0")
	}
	for _, pid := range s.site.Processes("n02", jobs.PrivateDaemon) {
		must.Do(t, syscall.Kill(pid, syscall.SIGKILL))
	}
	time.Sleep(4 * shortGrace)
	events := s.Events()
	s.expectProgress(events[len(events)-1].At, s.site.Names()...)
	s.expectProtection()
	s.expectRestart(s.crash("n03"), "n01", "n02", "n04")
	s.expectCompletion()
}

// TestJobInPlaceIsRequeuedWithoutItsBatchHost first loses another node, which must not disturb the job.
func TestJobInPlaceIsRequeuedWithoutItsBatchHost(t *testing.T) {
	s := startSlurm(t, withoutMPI)
	const app = `#!/bin/sh
touch up.$SLURMD_NODENAME
rollcall wait --any "$SLURM_JOB_NODELIST" lost
while sleep 0.2; do echo $SLURMD_NODENAME >> steps; done`
	must.Do(t, os.Remove(s.Path("app")))
	must.Do(t, s.Write("app", app))
	must.Do(t, os.Chmod(s.Path("app"), 0o755))
	s.enqueue(withShortGrace(documentedScript(t, "Programs that survive a loss")))
	s.until("the job runs", func() bool { _, err := os.Stat(s.Path("up.n03")); return err == nil })
	s.expectProtection()
	s.crash("n03")
	s.until("the program has noticed the loss", func() bool { return strings.Contains(s.read("steps"), "n02") })
	s.query("scontrol update NodeName=n03 State=DOWN Reason=crashed")
	before := strings.Count(s.read("steps"), "n02")
	s.until("the program continues", func() bool { return strings.Count(s.read("steps"), "n02") > before+40 })
	if s.wasRequeued() || len(s.site.Processes("n02", jobs.PrivateDaemon)) != 1 {
		t.Fatal("the job was requeued, or has lost its private cluster")
	}
	s.crash("n01")
	s.setDown("n01")
	s.until("the job is requeued", s.wasRequeued)
	must.Do(t, s.AwaitNoRemains("n02", "n04"))
}

// TestJobInPlaceNeedsNoDaemons takes the quorum away from a healthy job, first by stopping the daemons and then by
// killing them. A later crash pauses the ranks, but only until Slurm has set that node DOWN.
func TestJobInPlaceNeedsNoDaemons(t *testing.T) {
	s := startSlurm(t, withoutMPI)
	must.Do(t, os.Remove(s.Path("app")))
	must.Do(t, s.Write("app", "#!/bin/sh\nwhile sleep 0.2; do echo >> steps.$SLURMD_NODENAME; done"))
	must.Do(t, os.Chmod(s.Path("app"), 0o755))
	s.enqueue(withShortGrace(documentedScript(t, "Programs that survive a loss")))
	s.until("the job runs", func() bool { return s.read("steps.n04") != "" && s.read("steps.n02") != "" })
	s.expectProtection()
	const stepsBeyondPermits = 60 // A lease or a permit keeps the ranks running for about 4 s.
	awaitSteps := func() {
		before := len(s.read("steps.n02"))
		s.until("the program continues", func() bool { return len(s.read("steps.n02")) > before+stepsBeyondPermits })
	}
	signalAll := func(signal syscall.Signal, text string) {
		for _, node := range s.site.Names() {
			for _, pid := range s.site.Processes(node, text) {
				must.Do(t, syscall.Kill(pid, signal))
			}
		}
	}
	signalAll(syscall.SIGSTOP, jobs.PrivateDaemon)
	awaitSteps()
	signalAll(syscall.SIGKILL, jobs.PrivateKeeper)
	awaitSteps()

	s.crash("n03")
	s.until("the ranks have paused", func() bool {
		info, err := os.Stat(s.Path("steps.n02"))
		return err == nil && time.Since(info.ModTime()) > 3*time.Second
	})
	s.query("scontrol update NodeName=n03 State=DOWN Reason=crashed")
	awaitSteps()
	if s.wasRequeued() {
		t.Error("the job was requeued")
	}
}

// TestJobWithoutPrivateQuorumIsRequeuedOnceNodeIsDown crashes a node while no daemon runs. Slurm keeps a job with
// --no-kill, so its paused ranks would otherwise wait for the time limit.
func TestJobWithoutPrivateQuorumIsRequeuedOnceNodeIsDown(t *testing.T) {
	s := startSlurm(t, withoutMPI)
	s.enqueue(withShortGrace("#!/bin/bash\n#SBATCH --nodes=4 --ntasks-per-node=1 --no-kill\n" + `eval "$(rollcall run --script --private)"
srun --no-kill --kill-on-bad-exit=0 sh -c 'echo >>started; sleep 600'`))
	s.until("the job runs", func() bool { return len(s.read("started")) == len(s.site.Names()) })
	s.expectProtection()
	for _, node := range s.site.Names() {
		for _, pid := range s.site.Processes(node, jobs.PrivateDaemon) {
			must.Do(t, syscall.Kill(pid, syscall.SIGSTOP))
		}
	}
	s.crash("n03")
	s.expectOutput("the private cluster has had no valid view")
	s.query("scontrol update NodeName=n03 State=DOWN Reason=crashed")
	s.until("the job is requeued", s.wasRequeued)
	for _, node := range []string{"n01", "n02", "n04"} { // Newer Slurm kills the keepers, so directories remain.
		s.until("the daemon of "+node+" has ended", func() bool { return s.site.Processes(node, jobs.PrivateDaemon) == nil })
	}
}

// TestPrivateClusterEndsWithoutItsWrappersHost covers ssh, which does not notice the crash of its client's host.
func TestPrivateClusterEndsWithoutItsWrappersHost(t *testing.T) {
	t.Parallel()
	r := newJob(t, launchSite(t, withoutMPI, cluster.Options{}, shortGrace))
	r.start("n01", "rollcall run --private --grace 1s --hostfile hosts -- sh -c 'echo running; sleep 600'")
	r.expectOutput("running")
	r.expectProtection()
	r.crash("n01")
	must.Do(t, r.AwaitNoRemains("n02", "n03", "n04"))
}

// TestPrivateClusterCoversPartlyInstalledSite runs on a site that has daemons on all nodes but n03.
func TestPrivateClusterCoversPartlyInstalledSite(t *testing.T) {
	s := startSlurm(t, withoutDaemons(mpichUnderSrun))
	must.Do(t, s.site.Cluster.Start("n01", "n02", "n04"))
	s.until("the site has a view", func() bool {
		code, err := s.admin.start("n01", "rollcall wait 'n[01-02,04]' alive -t 5s").ExitCode()
		return err == nil && code == 0
	})
	s.submit(withShortGrace(documentedScript(t, "Without an administrator")))
	s.expectProtection()
	s.expectRestart(s.crash("n03"), "n01", "n02", "n04")
	s.expectCompletion()
}
