package mpi

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/jobs"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
)

// shellJobs is the runtime of jobs that are shell scripts, at a site that runs Rollcall.
var shellJobs = jobs.Runtime{Env: []string{"SLURM_MPI_TYPE=none"}}

// withShortKillWait adapts a script to ranks that ignore SIGTERM.
func withShortKillWait(script string) string {
	return strings.Replace(script, "rollcall run", "rollcall run --kill-wait 1s", 1)
}

// setDown gives the verdict on a node that Slurm would give after SlurmdTimeout.
func (s *slurm) setDown(node string) {
	s.Helper()
	s.query("scontrol update state=down reason=test nodename=" + node)
}

// journal returns the content of the file that records the job's losses.
func (s *slurm) journal() string { return s.read("rollcall-" + s.id + ".log") }

func (s *slurm) awaitJournal(text string) {
	s.Helper()
	s.until(fmt.Sprintf("the journal has %q", text), func() bool { return strings.Contains(s.journal(), text) })
}

func (s *slurm) awaitComment(prefix string) {
	s.Helper()
	s.until(fmt.Sprintf("the comment begins with %q", prefix), func() bool {
		return strings.HasPrefix(s.query("squeue --noheader --states=all --format=%k --jobs="+s.id), prefix)
	})
}

// savingRank needs 2 s after SIGTERM on n01, and 6 s elsewhere, and then fails. It finishes immediately after a restart.
const savingRank = `cat >rank <<'END'
[ $(wc -l <started) -ge 3 ] && exit
save() { trap '' TERM; [ $SLURMD_NODENAME = n01 ] || /bin/sleep 4; /bin/sleep 2; echo saved >>results; exit 1; }
trap save TERM
echo >>started
while :; do /bin/sleep 600 & wait; done
END
touch started
`

// TestRanksFinishTheirCheckpointsBeforeRestart runs at a site with KillOnBadExit, so srun would kill the slower rank.
func TestRanksFinishTheirCheckpointsBeforeRestart(t *testing.T) {
	s := startSlurm(t, shellJobs)
	const header = "#!/bin/bash\n" + threeNodes + " --ntasks-per-node=1\n"
	const saved, launch = "COMPLETED 0: saved\nsaved\n", "srun --export=ALL /bin/sh rank"
	line := documentedLine(t, wholeHeading)
	cases := map[string]struct{ script, line, want string }{
		"whole script":    {header + "LINE\n" + savingRank + launch, line, saved},
		"trap that kills": {header + "LINE\n" + savingRank + "trap 'kill $!; wait; exit 1' TERM\n" + launch + " &\nwait", line, saved},
		"one line":        {header + savingRank + "LINE " + launch, "rollcall run --restart 1 --min-nodes 2 --", saved},
		"shorter wait":    {header + "LINE\n" + savingRank + launch, withShortKillWait(line), "COMPLETED 0: "},
	}
	running := map[string]*slurm{}
	for name, c := range cases {
		running[name] = s.startJob(c.script, c.line)
	}
	for _, j := range running {
		j.awaitTasks(3)
		j.awaitGuards()
	}
	s.crash("n03")
	summary := regexp.MustCompile(`(?m)^\S+ \d\d:\d\d:\d\d rollcall run: summary: lost nodes: n03; restarts: 1; interrupted for [1-9]`)
	for name, j := range running {
		j.awaitJournal("summary")
		if got := j.summary(); got != cases[name].want || !summary.MatchString(j.Printed()) {
			t.Errorf("%s: got %q, want %q and a summary of the loss", name, got, cases[name].want)
		}
		j.awaitComment("rollcall: node failure of n03 at ")
		if !regexp.MustCompile(`(?s)^\d{4}\S+ n01: lost n03: .* n01: restart 1 of `).MatchString(j.journal()) {
			t.Errorf("%s: the journal contains %q", name, j.journal())
		}
	}
}

// TestJobThatCannotRestartOutlastsOutage cuts off the batch host of some jobs, which is the second node of the others.
func TestJobThatCannotRestartOutlastsOutage(t *testing.T) {
	s := startSlurm(t, withoutMPI)
	var running []*slurm
	for _, nodes := range []string{"2 --nodelist=n[01-02]", "2 --nodelist=n[02-03]", "3 --nodelist=n[02-04]"} {
		script := "#!/bin/bash\n#SBATCH --ntasks-per-node=1 --nodes=" + nodes + "\nLINE\nsrun --export=ALL " + heldTask
		j := s.startJob(script, withShortGrace(documentedLine(t, "Without an administrator")))
		j.awaitTasks(int(nodes[0] - '0'))
		j.expectProtection()
		running = append(running, j)
	}
	must.Do(t, s.site.Cut(netlab.Closed, "n02"))
	running[2].awaitJournal("no answer from n02")
	time.Sleep(3*shortGrace + 2*recoveryTime) // This exceeds every fence.
	must.Do(t, s.site.Heal("n02"))
	running[2].awaitJournal("n02 is back")
	for i, j := range running {
		must.Do(t, j.Release())
		if got := j.summary(); !strings.HasPrefix(got, "COMPLETED 0: ") || strings.Count(got, "\n") != strings.Count(j.read("started"), "\n") {
			t.Errorf("job %d: got %q, want one result of each task", i, got)
		}
	}
}

// TestPrivateJobWithoutQuorumIsRequeuedWithoutItsBatchHost loses one of two nodes, so the other has no view.
func TestPrivateJobWithoutQuorumIsRequeuedWithoutItsBatchHost(t *testing.T) {
	s := startSlurm(t, withoutMPI)
	j := s.startJob("#!/bin/bash\n#SBATCH --nodes=2 --nodelist=n[01-02] --ntasks-per-node=1 --no-kill\nLINE\n"+
		"srun --export=ALL --no-kill --kill-on-bad-exit=0 "+heldTask, withShortGrace(documentedLine(t, "Programs that survive a loss")))
	j.awaitTasks(2)
	j.expectProtection()
	s.crash("n01")
	if time.Sleep(3*shortGrace + 2*recoveryTime); j.wasRequeued() {
		t.Fatal("the job was requeued before Slurm's verdict")
	}
	s.setDown("n01")
	j.until("the job is requeued", j.wasRequeued)
	j.awaitJournal("n02: lost n01")
}

// TestPrivateJobWithoutQuorumRecordsItsBatchHost has no --no-kill, so Slurm requeues the job before the guard has any
// other evidence of the loss.
func TestPrivateJobWithoutQuorumRecordsItsBatchHost(t *testing.T) {
	s := startSlurm(t, withoutMPI)
	j := s.startJob("#!/bin/bash\n#SBATCH --nodes=2 --nodelist=n[01-02] --ntasks-per-node=1\nLINE\nsrun --export=ALL "+heldTask,
		withShortGrace(`eval "$(rollcall run --script --restart 3 --min-nodes 1 --private)"`))
	j.awaitTasks(2)
	j.expectProtection()
	s.crash("n01")
	time.Sleep(3*shortGrace + 2*recoveryTime)
	s.setDown("n01")
	j.until("the job is requeued", j.wasRequeued)
	j.awaitJournal("n02: lost n01")
}

// TestLossOfBatchHostLeavesEvidence crashes the batch host of two jobs, which is the second node of a third one.
func TestLossOfBatchHostLeavesEvidence(t *testing.T) {
	dir := t.TempDir()
	s := startSlurm(t, shellJobs, "JobCompType=jobcomp/filetxt", "JobCompLoc="+filepath.Join(dir, "completed"))
	start := func(options, line string) *slurm {
		j := s.startJob("#!/bin/bash\n#SBATCH --nodes=3 --ntasks-per-node=1 "+options+"\nLINE\nsrun --export=ALL "+heldTask, line)
		j.awaitTasks(3)
		return j
	}
	line := documentedLine(t, wholeHeading)
	stranded, commented := start("--nodelist=n[02-04]", line), start("--nodelist=n[02-04] --comment=mine", line)
	fixed := start("--nodelist=n[01-03]", strings.Replace(line, "--min-nodes 2", "", 1))
	s.crash("n02")
	all := []*slurm{stranded, commented, fixed}
	for _, j := range all {
		j.awaitJournal("no answer from n02")
	}
	stranded.awaitComment("rollcall: node failure of n02 at ")
	fixed.awaitComment("rollcall: node failure of n02 at ")
	time.Sleep(3*shortGrace + 2*recoveryTime) // This exceeds every fence.
	commented.awaitComment("mine")
	s.setDown("n02")
	for _, j := range all {
		j.until("the job is requeued", j.wasRequeued)
		record := "grep -c '^JobId=" + j.id + " .*JobState=NODE_FAIL' " + filepath.Join(dir, "completed")
		j.until("Slurm's record shows the node failure", func() bool { return s.query(record) == "1" })
	}
	fixed.expectOutput("summary: lost nodes: n02; restarts: 0")
}
