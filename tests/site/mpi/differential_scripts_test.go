package mpi

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// jobScript is a script for three nodes, in which RUN marks the line that gets the prefix. Its ranks are testdata/work.
type jobScript struct {
	name, options, body string
	settings            string // settings holds variables for testdata/work.
	// restarts lists the forms that must restart without a requeue if the job may shrink, and if a node other than the
	// script's fails in the phase "train". The form whole must then restart in every phase.
	restarts []form
	// hasShards is true if each of three tasks has its own part of the work. Such a job must not get --min-nodes.
	hasShards bool
}

// form is a way to run a script.
type form string

const (
	plain  form = "plain"
	whole  form = "whole"   // The script begins with the line from the manual.
	prefix form = "prefix"  // The wrapper is in front of one launcher.
	noKill form = "no-kill" // The script also has --no-kill, which the manual of release 0.5 requires.
)

var (
	allForms  = []form{whole, prefix, noKill}
	onlyWhole = []form{whole}
)

// lastPhase is a phase that only follows the success of all others. It is the end of the script.
const lastPhase = "publish"

var jobScripts = []jobScript{
	{name: "simple", restarts: allForms, body: "./work setup\nsrun ./work prepare\nRUN srun ./work train\n./work report"},
	{name: "checkpoint", restarts: onlyWhole, settings: "RESUMES=flag", body: "[ -f checkpoint ] && flag=--resume\nRUN srun ./work train $flag"},
	{name: "fixed", settings: "NEEDS_SIZE=3", body: "RUN srun ./work train | cat\necho done"},
	{name: "fixed MPICH", settings: "NEEDS_SIZE=3", body: "RUN mpiexec ./work train\necho done"},
	{name: "fixed Open MPI", settings: "NEEDS_SIZE=3", body: "RUN mpirun ./work train\necho done"},
	{name: "shards", hasShards: true, options: "--ntasks=3", body: "RUN srun ./work train"},
	{name: "shards of MPICH", hasShards: true, body: "RUN mpiexec ./work train && ./work publish"},
	{name: "shards in two steps", hasShards: true, body: "set -e\nRUN srun ./work train\nRUN srun ./work report"},
	{name: "idle nodes", restarts: onlyWhole,
		body: "set -e\nRUN srun ./work train\nsrun -N1 -n1 -w $SLURMD_NODENAME ./work evaluate\n./work publish"},
	{name: "ssh", restarts: allForms, body: `cat >launch <<'END'
set -- $(scontrol show hostnames)
for node; do ssh $node "cd $PWD && WORLD_SIZE=$# RANK=$((rank)) ./work train" & ((rank++)); done; wait
END
RUN bash launch`},
	{name: "no requeue", options: "--no-requeue", settings: "NEEDS_SIZE=3", body: "RUN srun ./work train"},
	{name: "no restart", hasShards: true, options: "--no-requeue", body: "RUN srun ./work train"},
	{name: "count", restarts: allForms, options: "--mem=300 --array=0", settings: "RESUMES=count",
		body: "RUN srun --jobid $SLURM_JOB_ID ./work train"},
	{name: "time limit", options: "--time=10", body: "RUN srun sh -c './work train && [ $SLURM_NTASKS = 3 ] || sleep 600'"},
	{name: "world size", restarts: onlyWhole, options: "--export=ALL", body: "export WORLD_SIZE=$SLURM_NTASKS\nRUN srun ./work train"},
	{name: "unequal", restarts: allForms, options: "--ntasks=6",
		body: "RUN srun -N $SLURM_NNODES -n $SLURM_NTASKS --mem-per-cpu=$SLURM_MEM_PER_CPU ./work train"},
	{name: "later step", restarts: onlyWhole, body: "set -eu\nRUN srun ./work train\nsrun ./work report"},
	{name: "literal counts", restarts: []form{prefix, noKill}, body: "RUN srun -N3 -n3 ./work train\necho done"},
	{name: "two wrappers", restarts: allForms, body: "RUN srun ./work train\nRUN srun ./work report"},
	{name: "inner script", restarts: allForms, options: "--export=ALL", body: "echo 'srun --exclusive ./work train; echo done' >inner\nRUN sh inner"},
	{name: "signals", restarts: allForms, body: "trap 'kill $pid; exit 1' TERM\ntrap 'echo done' EXIT\nRUN srun ./work train &\npid=$!\nwait $pid"},
	{name: "slow trap", restarts: onlyWhole, body: `[ -e saving ] && echo wrong: the trap was killed >>results
trap 'trap "" TERM; : >saving; sleep 2; rm saving' EXIT
RUN srun ./work train`},
	{name: "kill 0", body: "trap 'trap - TERM; kill 0' TERM\nRUN srun ./work train &\nwait $!"},
	{name: "MPICH", restarts: allForms, options: "--ntasks-per-node=2", body: "RUN mpiexec ./work train"},
	{name: "Open MPI", restarts: allForms, options: "--ntasks-per-node=2", body: "RUN mpirun -np $SLURM_NTASKS ./work train"},
	{name: "task farm", restarts: onlyWhole, body: `cat >farm <<'END'
seq 0 $((SLURM_NTASKS - 1)) | xargs -P0 -I{} srun --exclusive -N1 -n1 env WORLD_SIZE=$SLURM_NTASKS RANK={} ./work train
END
RUN bash farm`},
	// Only a restart takes the lock, because a crash of the batch host would leave it behind in any form.
	{name: "lock", settings: "NEEDS_SIZE=3", body: `[ -e lock ] && echo wrong: the trap of the failed restart did not run >>results
[ $SLURM_NNODES = 3 ] || { mkdir lock; trap 'rmdir lock' EXIT; }
RUN srun ./work train`},
}

var phasePattern = regexp.MustCompile(`\./work (\w+)`)

func (s *jobScript) phases() (phases []string) {
	for _, match := range phasePattern.FindAllStringSubmatch(s.body, -1) {
		phases = append(phases, match[1])
	}
	return phases
}

// missingPhases returns the phases for which the results lack a rank of every start.
func (s *jobScript) missingPhases(results string) []string {
	const sizeMax = 6
	return slices.DeleteFunc(s.phases(), func(phase string) bool {
		for size := 1; size <= sizeMax; size++ {
			isDone := size == 3 || !s.hasShards || phase == lastPhase
			for rank := range size {
				isDone = isDone && strings.Contains(results, fmt.Sprintln(phase, size, rank))
			}
			if isDone {
				return true
			}
		}
		return false
	})
}

func (s *jobScript) hasTimeLimit() bool { return strings.Contains(s.options, "--time=") }

// trial is one job of the differential test. It blocks in the given phase until the fault.
type trial struct {
	script    *jobScript
	phase     string
	form      form
	mayShrink bool // mayShrink is true if the wrapper has --min-nodes.
}

func (c trial) String() string {
	name := c.script.name + "/" + c.phase + "/" + string(c.form)
	if c.form != plain && !c.mayShrink {
		return name + " at full size"
	}
	return name
}

// trialGroups returns, for each script and phase, the plain job followed by the wrapped ones that keep selects.
func trialGroups(keep func(trial) bool) (groups [][]trial) {
	for i := range jobScripts {
		script := &jobScripts[i]
		for _, phase := range script.phases() {
			group := []trial{{script, phase, plain, false}}
			for _, f := range allForms {
				for _, c := range []trial{{script, phase, f, true}, {script, phase, f, false}} {
					if isHonest := !c.mayShrink || !script.hasShards; isHonest && keep(c) {
						group = append(group, c)
					}
				}
			}
			if len(group) > 1 {
				groups = append(groups, group)
			}
		}
	}
	return groups
}

var minNodesOption = regexp.MustCompile(` --min-nodes \d+`)

// text returns the batch script of a trial.
func (c trial) text(t testing.TB, isPrivate bool) string {
	options, top, run := "--nodes=3 "+c.script.options, "", ""
	if !strings.Contains(options, "--ntasks") {
		options += " --ntasks-per-node=1"
	}
	switch c.form {
	case whole:
		top = documentedLine(t, wholeHeading)
	case noKill:
		options += " --no-kill"
		fallthrough
	case prefix:
		run = "rollcall run --restart 3 --min-nodes 1 -- "
	}
	text := fmt.Sprintf("#!/bin/bash\n#SBATCH %s\n%s\n%s\n", options, top, strings.ReplaceAll(c.script.body, "RUN ", run))
	if !c.mayShrink {
		text = minNodesOption.ReplaceAllString(text, "")
	}
	if isPrivate {
		text = strings.ReplaceAll(text, "rollcall run", withShortGrace("rollcall run --private"))
	}
	return text
}
