package mpi

import (
	"crypto/rand"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/jobs"
	"rollcall/tests/must"
)

// controller is the node that runs slurmctld. Slurm runs the batch script on n01.
const controller = "n04"

// slurm is a Slurm cluster on the nodes of a rig.
type slurm struct {
	*rig
	admin *rig // admin has the directory with the files of Slurm and the output of its commands.
}

const slurmConf = `ClusterName=lab
SlurmctldHost=%[1]s
SlurmUser=root
AuthInfo=socket=%[2]s/munge.socket
SlurmctldPidFile=%[2]s/slurmctld.pid
SlurmdPidFile=%[2]s/%%n.pid
StateSaveLocation=%[2]s/state
SlurmdSpoolDir=%[2]s/%%n
TmpFS=%[2]s/%%n
ProctrackType=proctrack/linuxproc
TaskPlugin=task/none
SelectType=select/cons_tres
MpiDefault=pmix
ReturnToService=0
SchedulerParameters=batch_sched_delay=0
NodeName=n[01-04] CPUs=1 State=UNKNOWN
PartitionName=all Nodes=ALL Default=YES
`

func startSlurm(t *testing.T, runtime jobs.Runtime) *slurm {
	t.Helper()
	r := startRig(t, runtime, shortGrace)
	s := &slurm{r, newJob(t, r.site)}
	a := s.admin
	a.Env = []string{"SLURM_CONF=" + a.Path("slurm.conf")}
	r.Env = a.Env
	must.Do(t, a.Write("slurm.conf", fmt.Sprintf(slurmConf, controller, a.Dir)))
	must.Do(t, a.Write("cgroup.conf", "CgroupPlugin=cgroup/v1\n")) // This plugin needs nothing from the host.
	must.Do(t, a.Write("slurm.toml", fmt.Sprintf("state_dir = %q\n", a.Dir)))
	must.Do(t, os.WriteFile(a.Path("munge.key"), []byte(rand.Text()+rand.Text()), 0o600))
	a.start(controller, "munged --foreground --force --key-file=munge.key --socket=$PWD/munge.socket --pid-file=munged.pid --seed-file=munged.seed")
	a.until("munged listens", func() bool { _, err := os.Stat(a.Path("munge.socket")); return err == nil })
	a.start(controller, "mkdir state && exec slurmctld -D")
	for _, node := range r.site.Names() {
		a.start(node, "mkdir $HOSTNAME && exec slurmd -D")
	}
	s.awaitNodes("idle", "n[01-04]")
	return s
}

// query runs a command on the controller and returns its output, which is empty if the command fails.
func (s *slurm) query(command string) string {
	s.Helper()
	_, err := s.admin.start(controller, command+" >answer").ExitCode()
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
	var state string
	s.until("the job ends", func() bool {
		state = s.query("squeue --noheader --states=all --format=%T")
		return state != "RUNNING" && state != "COMPLETING" && state != ""
	})
	if state != "COMPLETED" {
		s.Errorf("the job's state is %s instead of COMPLETED", state)
	}
	must.Do(s, s.CheckResult())
}

// startSync starts "rollcall slurm sync" with the given grace period.
func (s *slurm) startSync(grace time.Duration) {
	s.Helper()
	must.Do(s, s.admin.Write("slurm.toml", fmt.Sprintf("state_dir = %q\ngrace_period = %q\n", s.admin.Dir, grace)))
	s.admin.start(controller, "rollcall slurm sync --config=slurm.toml")
}

// submit submits a batch script, and waits until the job computes on all nodes.
func (s *slurm) submit(script string) {
	s.Helper()
	must.Do(s, s.Write("job.sh", script))
	s.expectExit(s.start(controller, "sbatch --output=output --open-mode=append job.sh"), 0)
	must.Do(s, s.AwaitHeld(s.site.Names()...))
}
