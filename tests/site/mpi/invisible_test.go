package mpi

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"rollcall/tests/lab/jobs"
)

// cShellHeading is the heading above the manual's script for tcsh.
const cShellHeading = "Scripts for tcsh"

// documentedLine returns the line with --script from one of the manual's scripts.
func documentedLine(t testing.TB, heading string) string {
	return regexp.MustCompile(`(?m)^eval .*`).FindString(documentedScript(t, heading))
}

// startJob submits a script as a new job. In the script, LINE stands for the given line.
func (s *slurm) startJob(script, line string) *slurm {
	s.Helper()
	j := s.otherJob()
	j.enqueue(strings.Replace(script, "LINE", line, 1))
	return j
}

// summary waits until the job has ended or was requeued, and describes it. It includes the sorted lines of the file
// "results".
func (s *slurm) summary() string {
	s.Helper()
	var state []string
	s.until("the job ends", func() bool {
		state = strings.Fields(s.query("squeue --noheader --states=all --Format=State,RestartCnt,exit_code --jobs=" + s.id))
		unfinished := []string{"PENDING", "RUNNING", "SIGNALING", "RESIZING", "COMPLETING"}
		return len(state) == 3 && (state[1] != "0" || !slices.Contains(unfinished, state[0]))
	})
	if state[1] != "0" {
		return "requeued"
	}
	return state[0] + " " + exitCode(state[2]) + ": " + strings.Join(slices.Sorted(strings.Lines(s.read("results"))), "")
}

// exitCode reads the column exit_code of squeue, which is CODE:SIGNAL in Slurm 24.11, and a wait status in Slurm 22.05.
func exitCode(column string) string {
	if status, err := strconv.Atoi(column); err == nil {
		column = fmt.Sprintf("%d:%d", status>>8, status&0xff)
	}
	return strings.TrimSuffix(column, ":0")
}

const threeNodes = "#SBATCH --nodes=3 --nodelist=n[01-03]"

// TestWrapperIsInvisibleWithoutCrash runs each script with and without the manual's line.
func TestWrapperIsInvisibleWithoutCrash(t *testing.T) {
	s := startSlurm(t, jobs.Runtime{Env: []string{"SLURM_MPI_TYPE=none"}})
	const header = "#!/bin/bash\n" + threeNodes
	for name, c := range map[string]struct{ script, warning string }{
		"parallel steps": {script: header + ` --ntasks-per-node=4
LINE
for i in 1 2 3; do
	srun -N1 -n1 --exact sh -c 'echo $SLURMD_NODENAME >>results; until [ $(wc -l <results) = 3 ]; do sleep 0.1; done' &
done
wait`},
		"CPUs without a number of tasks": {script: header + "\nLINE\nsrun -c1 hostname >results"},
		"released nodes": {script: header + `
LINE
echo began >>results
scontrol update JobId=$SLURM_JOB_ID NodeList=n01 && echo released >>results`},
		"one node":       {"#!/bin/bash\nLINE\nsrun echo computed >>results; exit 3", "--min-nodes is 2"},
		"commands above": {header + "\necho above >>results\nLINE\necho below >>results", "would run the command"},
		"settings above": {header + "\nexport A=1\nLINE\necho $A >>results", "run twice"},
		"tcsh":           {script: "#!/bin/tcsh\n" + threeNodes + "\nLINE\nforeach i (1 2)\nsrun echo $i >>results\nend\nexit 3"},
		"signals": {script: header + `
LINE
exec 9<> <(:)
await() { until grep -qs $1 results; do read -t 0.2 -u 9; done; read -t 1 -u 9; }
for s in CONT URG USR2; do trap "echo $s >>results" $s; done
scancel --batch --signal=CONT $SLURM_JOB_ID; await CONT
scancel --batch --signal=23 $SLURM_JOB_ID; await URG
(trap 'echo child >>results; exit' USR2; (trap '' USR2; setsid scancel --full --signal=USR2 $SLURM_JOB_ID); await never) &
await child; await USR2; exit 0`},
	} {
		line := documentedLine(t, wholeHeading)
		if name == "tcsh" {
			line = documentedLine(t, cShellHeading)
		}
		plain, wrapped := s.startJob(c.script, ""), s.startJob(c.script, line)
		if want, got := plain.summary(), wrapped.summary(); got != want || plain.read("results") == "" {
			t.Errorf("%s: the plain job ended as %q, and the wrapped one as %q", name, want, got)
		}
		if printed := wrapped.Printed(); !strings.Contains(printed, "rollcall run: ") || !strings.Contains(printed, c.warning) {
			t.Errorf("%s: the wrapper did not print %q", name, c.warning)
		}
	}
}

// TestSlurmJobCannotPrintItsSecret also runs inner wrappers, which must join their guards without the secret.
func TestSlurmJobCannotPrintItsSecret(t *testing.T) {
	s := startSlurm(t, jobs.Runtime{Commands: jobs.MPICH.Commands, Env: slices.Concat(jobs.MPICH.Env, []string{"SLURM_MPI_TYPE=none"})})
	for name, body := range map[string]string{
		"whole script":  threeNodes + "\nLINE\nenv >>results; srun env >>results",
		"one node":      "LINE\nenv >>results; rollcall run -- env >>results",
		"inner wrapper": threeNodes + "\nLINE\nsrun rollcall run -- env >>results",
		"srun":          threeNodes + "\nrollcall run -- srun env >>results",
		"mpiexec":       threeNodes + "\nrollcall run -- mpiexec env >>results",
	} {
		j := s.startJob("#!/bin/bash\n"+body, `eval "$(rollcall run --script)"`)
		if got := j.summary(); !strings.HasPrefix(got, "COMPLETED") || !strings.Contains(got, "ROLLCALL_JOB=") || revealsSecret([]byte(got)) {
			t.Errorf("%s: the job has failed, lacks its variable, or has printed its secret: %.40q", name, got)
		}
		if strings.Contains(j.Printed(), "no guard") {
			t.Errorf("%s: an inner wrapper has not found its guard", name)
		}
	}
}

// TestCrashRepeatsOnlyUnfinishedWork crashes one node of several jobs. Slurm never notices the crash, so only a wrapper
// can requeue a job. The rank "work" blocks until the crash.
func TestCrashRepeatsOnlyUnfinishedWork(t *testing.T) {
	s := startSlurm(t, jobs.Runtime{Env: []string{"SLURM_MPI_TYPE=none"}})
	const (
		header   = "#!/bin/bash\n" + threeNodes + " --ntasks-per-node=2\n"
		work     = `srun sh -c '[ $SLURM_NNODES = 2 ] || { echo >>blocked; exec sleep 600; }'` + "\n"
		done     = "echo $SLURM_NNODES >>results\n"
		submit   = "sbatch --hold --dependency=afterany:$SLURM_JOB_ID --wrap true && echo submitted >>results\n"
		longStep = "srun --overlap -N1 -n1 sh -c 'echo $SLURM_STEP_ID >step; exec sleep 600' &\nuntil [ -s step ]; do sleep 0.1; done\n"
		cancel   = "scancel $SLURM_JOB_ID.$(<step); wait\n"
		// awaitRemoval returns when the node has left the view, which is a grace period before it is lost.
		awaitRemoval = "echo >blocked; rollcall wait n03 gone\n"
	)
	cases := map[string]struct{ script, want string }{
		// This script has no old step, beside which Slurm 22.05 would allow only one new step at a time.
		"canceled monitor": {header + "LINE\n[ $SLURM_NNODES = 2 ] || { echo >blocked; sleep 600; }\n" +
			longStep + "srun --overlap true\n" + cancel + done, "COMPLETED 0: 2\n"},
		"canceled work":   {header + "LINE\n" + work + longStep + cancel + done, "requeued"},
		"own failure":     {header + "LINE\n" + work + done + "exit 3", "FAILED 3: 2\n"},
		"refused step":    {header + "LINE\n" + work + "srun -N3 true\n" + done, "requeued"},
		"called script":   {header + "cat >inner <<'END'\nLINE\n" + work + "END\nbash inner\nsrun true\n" + done, "requeued"},
		"evaluation job":  {header + "LINE\n" + work + submit + done, "COMPLETED 0: 2\nsubmitted\n"},
		"chain of a line": {header + submit + "rollcall run --restart 1 --min-nodes 1 -- " + work + done, "COMPLETED 0: 3\nsubmitted\n"},
		"chain of a trap": {header + "LINE\ntrap '" + submit + done + "exit 138' USR1\n" +
			"[ $SLURM_NNODES = 2 ] || " + work + "sleep 600 &\nkill -USR1 $PPID; wait", "FAILED 138: 2\nsubmitted\n"},
		"finished script": {header + "LINE\nsrun true\n" + done + awaitRemoval, "COMPLETED 0: 3\n"},
		"hidden failure": {header + "LINE\n[ $SLURM_NNODES = 2 ] || {\n" + work[:len(work)-1] + " &\n" + awaitRemoval +
			"sleep 0.5; exit 0; }\n" + done, "COMPLETED 0: 2\n"},
		"released node": {header + "LINE\nscontrol update JobId=$SLURM_JOB_ID NodeList=n[01-02]\nsleep 2\n" + done + awaitRemoval +
			"rollcall wait n03 lost; sleep 3", "COMPLETED 0: 3\n"},
		"tcsh": {"#!/bin/tcsh\n" + threeNodes + "\n" + documentedLine(t, cShellHeading) + "\n" + work + done, "COMPLETED 0: 2\n"},
	}
	running := map[string]*slurm{}
	for name, c := range cases {
		running[name] = s.startJob(c.script, documentedLine(t, wholeHeading))
	}
	for name, j := range running {
		j.until(name+" blocks", func() bool { return j.read("blocked") != "" })
	}
	s.crash("n03")
	for _, j := range running {
		j.until("the wrapper has decided", func() bool {
			return strings.ContainsAny(j.read("results"), "23") || strings.Contains(j.Printed(), "requeued") ||
				strings.Contains(j.Printed(), "no answer from n03")
		})
	}
	// A job that has kept the node is COMPLETING until the node is DOWN.
	s.query("scontrol update nodename=n03 state=down reason=test")
	for name, j := range running {
		if got := j.summary(); got != cases[name].want {
			t.Errorf("%s: got %q, want %q", name, got, cases[name].want)
		}
	}
}
