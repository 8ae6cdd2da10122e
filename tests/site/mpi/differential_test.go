package mpi

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/jobs"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
)

var differential = flag.Bool("differential", false, "run the whole table of TestWrappedJobFaresNoWorse")

// jobScript is a script for three nodes, in which RUN marks the line that gets the prefix. Its ranks are testdata/work.
type jobScript struct {
	name, options, body string
	// restarts lists the forms that must restart without a requeue if a node other than the script's fails in the phase
	// "train". The form whole must then restart in every phase.
	restarts []form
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

var jobScripts = []jobScript{
	{"simple", "", "./work setup\nsrun ./work prepare\nRUN srun ./work train\n./work report", allForms},
	{"checkpoint", "", "export RESUMES=flag\n[ -f checkpoint ] && flag=--resume\nRUN srun ./work train $flag", onlyWhole},
	{"fixed", "", "export NEEDS_SIZE=3\nRUN srun ./work train | cat\necho done", nil},
	{"ssh", "", `cat >launch <<'END'
set -- $(scontrol show hostnames)
for node; do ssh $node "cd $PWD && WORLD_SIZE=$# RANK=$((rank)) ./work train" & ((rank++)); done; wait
END
RUN bash launch`, allForms},
	{"no requeue", "--no-requeue", "export NEEDS_SIZE=3\nRUN srun ./work train", nil},
	{"no restart", "--no-requeue", "export WORLD_SIZE=3\n[ -f checkpoint ] && flag=--resume\nRUN srun ./work train $flag", nil},
	{"count", "--mem=300 --array=0", "export RESUMES=count\nRUN srun --jobid $SLURM_JOB_ID ./work train", allForms},
	{"time limit", "--time=10", "RUN srun sh -c './work train && [ $SLURM_NTASKS = 3 ] || sleep 600'", nil},
	{"world size", "", "export WORLD_SIZE=$SLURM_NTASKS\nRUN srun ./work train", onlyWhole},
	{"unequal", "--ntasks=6", "RUN srun -N $SLURM_NNODES -n $SLURM_NTASKS --mem-per-cpu=$SLURM_MEM_PER_CPU ./work train", allForms},
	{"later step", "", "set -eu\nRUN srun ./work train\nsrun ./work report", onlyWhole},
	{"literal counts", "", "RUN srun -N3 -n3 ./work train\necho done", []form{prefix, noKill}},
	{"two wrappers", "", "RUN srun ./work train\nRUN srun ./work report", allForms},
	{"inner script", "--export=ALL", "echo 'srun --exclusive ./work train; echo done' >inner\nRUN sh inner", allForms},
	{"signals", "", "trap 'kill $pid; exit 1' TERM\ntrap 'echo done' EXIT\nRUN srun ./work train &\npid=$!\nwait $pid", allForms},
	{"slow trap", "", `[ -e saving ] && echo wrong: the trap was killed >>results
trap 'trap "" TERM; : >saving; sleep 2; rm saving' EXIT
RUN srun ./work train`, onlyWhole},
	{"kill 0", "", "trap 'trap - TERM; kill 0' TERM\nRUN srun ./work train &\nwait $!", nil},
	{"MPICH", "--ntasks-per-node=2", "RUN mpiexec ./work train", allForms},
	{"Open MPI", "--ntasks-per-node=2", "RUN mpirun -np $SLURM_NTASKS ./work train", allForms},
	{"task farm", "", `cat >farm <<'END'
seq 0 $((SLURM_NTASKS - 1)) | WORLD_SIZE=$SLURM_NTASKS xargs -P0 -I{} srun --exclusive -N1 -n1 env RANK={} ./work train
END
RUN bash farm`, onlyWhole},
	// Only a restart takes the lock, because a crash of the batch host would leave it behind in any form.
	{"lock", "", `[ -e lock ] && echo wrong: the trap of the failed restart did not run >>results
[ $SLURM_NNODES = 3 ] || { mkdir lock; trap 'rmdir lock' EXIT; }
export NEEDS_SIZE=3
RUN srun ./work train`, nil},
}

// fault describes the failure of one node.
type fault struct {
	name, node string
	isCut      bool // isCut is true if the node keeps running without its network.
	hasSync    bool // hasSync is true if rollcall slurm sync runs. Otherwise Slurm notices the fault late.
}

var faults = []fault{
	{"cut", lastNode, true, true}, {"crash without sync", lastNode, false, false},
	{"batch host with sync", batchHost, false, true}, {"batch host without sync", batchHost, false, false},
}

// trial is one job of the differential test. It blocks in the given phase until the fault.
type trial struct {
	script jobScript
	phase  string
	form   form
}

// quickTrials is the part of the table that `make test-site` runs with the first fault, while the head node stays.
var quickTrials = []string{
	"simple/train/whole", "simple/train/prefix", "simple/prepare/no-kill", "checkpoint/train/whole", "checkpoint/train/no-kill",
	"fixed/train/whole", "fixed/train/prefix", "ssh/train/whole", "slow trap/train/whole",
}

// quickHeadTrials is the part that it runs with each fault of the head node.
var quickHeadTrials = []string{"simple/train/whole", "simple/train/prefix", "simple/train/no-kill", "fixed/train/whole"}

func (c trial) String() string { return c.script.name + "/" + c.phase + "/" + string(c.form) }

var phasePattern = regexp.MustCompile(`\./work (\w+)`)

func (s jobScript) phases() (phases []string) {
	for _, match := range phasePattern.FindAllStringSubmatch(s.body, -1) {
		phases = append(phases, match[1])
	}
	return phases
}

// trialGroups returns, for each script and phase, the plain job followed by the wrapped ones that keep selects.
func trialGroups(keep func(trial) bool) (groups [][]trial) {
	for _, script := range jobScripts {
		for _, phase := range script.phases() {
			group := []trial{{script, phase, plain}}
			for _, f := range allForms {
				if c := (trial{script, phase, f}); keep(c) {
					group = append(group, c)
				}
			}
			if len(group) > 1 {
				groups = append(groups, group)
			}
		}
	}
	return groups
}

// TestWrappedJobFaresNoWorse runs job scripts with and without the wrapper through the same fault, until they end.
// The labs take turns with the faults of the head node. Each happens once alone, and once more around the other fault.
func TestWrappedJobFaresNoWorse(t *testing.T) {
	if !*differential {
		for i, h := range headFaults {
			f, names := faults[i%len(faults)], quickHeadTrials
			if h == headStays {
				names = quickTrials
			}
			groups := trialGroups(func(c trial) bool { return slices.Contains(names, c.String()) })
			t.Run(f.name+"/"+string(h), func(t *testing.T) { compareOutcomes(t, f, h, groups) })
		}
		return
	}
	const groupsPerLab = 4
	for i, f := range faults {
		// With --no-kill, only the service notices a loss while no wrapper runs.
		isCovered := func(c trial) bool { return c.form != noKill || f.hasSync || c.phase == "train" }
		for lab, groups := range slices.Collect(slices.Chunk(trialGroups(isCovered), groupsPerLab)) {
			h := headFaults[(i+lab)%len(headFaults)]
			t.Run(f.name+"/"+string(h)+"/"+groups[0][0].script.name, func(t *testing.T) { compareOutcomes(t, f, h, groups) })
		}
	}
}

// outcome is how a job has ended. A larger value is better.
type outcome int

const (
	wrongResult outcome = iota // The job has done damage, or counts as completed although it is not.
	failed
	reportedLoss // The job has the exit code for a loss, or is canceled.
	nodeFailure  // Workflow tools submit such a job again.
	requeued
	restarted
)

func (o outcome) String() string {
	return []string{"wrong result", "failed", "reported loss", "node failure", "completed after a requeue", "completed after a restart"}[o]
}

func compareOutcomes(t *testing.T, f fault, h headFault, groups [][]trial) {
	runtime := jobs.Runtime{Commands: maps.Clone(jobs.OpenMPI.Commands), Env: slices.Concat(jobs.OpenMPI.Env, []string{"SLURM_MPI_TYPE=none"})}
	maps.Copy(runtime.Commands, jobs.MPICH.Commands)
	s := startSlurmWithHead(t, runtime)
	running := s.startTrials(slices.Concat(groups...))
	if f.hasSync {
		s.startSync(shortGrace)
	}
	s.rehearse(h)
	for name, j := range running {
		j.expectUndisturbed(name)
	}
	if f.node != batchHost { // Otherwise no wrapper is left that could act at the limit.
		s.shortenTimeLimits(slices.Concat(groups...), running)
	}
	s.interruptHead(h, func() { s.inject(f, running) })
	states := s.awaitEnds(f, running)
	for _, group := range groups {
		baseline := running[group[0].String()].judge(group[0], states)
		for _, c := range group[1:] {
			got := running[c.String()].judge(c, states)
			if t.Logf("%s: %s; plain: %s", c, got, baseline); got < c.expected(f, baseline) {
				t.Errorf("%s: the outcome should be at least: %s; results:\n%s", c, c.expected(f, baseline), running[c.String()].read("results"))
			}
		}
	}
}

// expected returns the worst outcome that a wrapped job may have.
func (c trial) expected(f fault, baseline outcome) outcome {
	restarts := slices.Contains(c.script.restarts, c.form) && (c.phase == "train" || c.form == whole)
	switch {
	case restarts && f.node != batchHost:
		return restarted
	case baseline == nodeFailure && (c.form == noKill || f.node != batchHost && c.script.name == "no requeue"):
		return reportedLoss // Slurm gives NODE_FAIL only to a job that still has the node, and that lacks --no-kill.
	case baseline == nodeFailure:
		return baseline
	}
	return max(baseline, requeued) // The plain job must not fail because of the test.
}

// text returns the batch script of a trial.
func (c trial) text(t testing.TB) string {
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
	if c.script.name == "no restart" {
		minNodes := regexp.MustCompile(` --min-nodes \d+`)
		top, run = minNodes.ReplaceAllString(top, ""), minNodes.ReplaceAllString(run, "")
	}
	return fmt.Sprintf("#!/bin/bash\n#SBATCH %s\n%s\n%s\n", options, top, strings.ReplaceAll(c.script.body, "RUN ", run))
}

// startTrials starts the jobs on the first three nodes, and waits until all of them block. The spare node stays
// drained, so no requeued job can start yet.
func (s *slurm) startTrials(trials []trial) map[string]*slurm {
	work, err := os.ReadFile("testdata/work")
	must.Do(s, err)
	s.query("scontrol update state=drain reason=test nodename=" + spareNode)
	running, reports := map[string]*slurm{}, s.captureReports()
	for _, c := range trials {
		j := s.otherJob()
		must.Do(s, j.Write("phase", c.phase))
		must.Do(s, j.Write("work", string(work)))
		must.Do(s, os.Chmod(j.Path("work"), 0o755))
		j.enqueue(c.text(s))
		running[c.String()] = j
	}
	for _, c := range trials {
		j := running[c.String()]
		j.until(c.String()+" blocks", func() bool {
			_, _, allSleep := j.blockedRanks()
			return allSleep
		})
		if c.form != plain && c.phase == "train" {
			j.awaitGuards()
			j.awaitReports(reports, "sessions")
		}
	}
	return running
}

// blockedRanks returns the number and the states of the ranks that have reached their blocking phase. It also reports
// whether they are the ranks of one complete start, and are all asleep. A rank still runs briefly after it has reported.
func (s *slurm) blockedRanks() (count int, states string, allSleep bool) {
	size := 0
	for line := range strings.Lines(s.read("blocked")) {
		pid, total, _ := strings.Cut(strings.TrimSpace(line), " ")
		size, _ = strconv.Atoi(total)
		count, states = count+1, states+s.processState("/proc/"+pid)
	}
	return count, states, size > 0 && count == size && states == strings.Repeat("S", size)
}

// expectUndisturbed checks that the ranks of the job's first start still block, and that none of them is paused.
func (s *slurm) expectUndisturbed(name string) {
	s.Helper()
	if count, states, allSleep := s.blockedRanks(); !allSleep {
		s.Errorf("%s: the head node's fault has disturbed the job; %d ranks have started, and their states are %q", name, count, states)
	}
}

// shortenTimeLimits leaves 40 to 99 s to each job that has a time limit, which Slurm counts in minutes. A short limit
// from the beginning could expire before the fault.
func (s *slurm) shortenTimeLimits(trials []trial, running map[string]*slurm) {
	const script = `began=$(SLURM_TIME_FORMAT=%s squeue --noheader --jobs=$job --format=%S) &&
		scontrol update job=$job timelimit=$(( ($(date +%s) - began + 99) / 60 ))`
	for _, c := range trials {
		if strings.Contains(c.script.options, "--time=") {
			s.expectExit(s.admin.start(headNode, "job="+running[c.String()].id+"; "+script), 0)
		}
	}
}

func (s *slurm) inject(f fault, running map[string]*slurm) {
	for _, j := range running {
		must.Do(s, j.Write("fault", ""))
	}
	if f.isCut {
		must.Do(s, s.site.Cut(netlab.Closed, f.node))
	} else {
		s.crash(f.node)
	}
}

// awaitEnds returns the final state, the number of requeues and the exit code of each job.
// It shortens Slurm's two long waits.
func (s *slurm) awaitEnds(f fault, running map[string]*slurm) (states map[string][]string) {
	const slurmdTimeout = 30 * time.Second
	began, pendingSince, isDown, hasSpare := time.Now(), map[string]time.Time{}, f.hasSync, false
	s.until("all jobs end", func() bool {
		if time.Sleep(time.Second); !isDown && time.Since(began) > slurmdTimeout {
			s.query("scontrol update state=down reason=test nodename=" + f.node)
			isDown = true
		}
		states = map[string][]string{}
		for line := range strings.Lines(s.query("squeue --noheader --states=all --Format=JobID,State,RestartCnt,exit_code")) {
			id, state := strings.Fields(line)[0], strings.Fields(line)[1:]
			switch {
			case state[0] == "RUNNING", state[0] == "COMPLETING":
			case state[0] != "PENDING":
				states[id] = state
			case pendingSince[id].IsZero():
				pendingSince[id] = time.Now()
			case hasSpare && time.Since(pendingSince[id]) > 2*time.Second:
				s.query("scontrol update starttime=now job=" + id)
				delete(pendingSince, id)
			}
		}
		if !hasSpare && len(states)+len(pendingSince) == len(running) {
			s.addSpare(f, running)
			hasSpare = true
		}
		return len(states) == len(running)
	})
	return states
}

// addSpare lets the requeued jobs start, once no job runs. A node that is cut off ends their ranks when it returns,
// so the function first ends the ranks on that node. It must do so for all jobs, because Slurm 22.05 omits its two
// minutes for a job that was COMPLETING when the node went DOWN.
func (s *slurm) addSpare(f fault, running map[string]*slurm) {
	for _, j := range running {
		if f.isCut {
			j.expectExit(j.start(f.node, `while read pid _; do
				while [ /proc/$pid/cwd -ef . ] && [ /proc/$pid/ns/net -ef /proc/self/ns/net ]; do kill -KILL $pid; sleep 0.01; done
			done <blocked`), 0)
		}
	}
	time.Sleep(2 * time.Second) // slurmd refuses a launch right after it has ended the job.
	s.query("scontrol update state=resume nodename=" + spareNode)
}

// judge returns the outcome of the trial that the job has run.
func (s *slurm) judge(c trial, states map[string][]string) outcome {
	results := s.read("results")
	isComplete := func(phase string) bool {
		for size := 1; size <= 6; size++ {
			isDone := true
			for rank := range size {
				isDone = isDone && strings.Contains(results, fmt.Sprintln(phase, size, rank))
			}
			if isDone {
				return true
			}
		}
		return false
	}
	switch state, requeues := states[s.id][0], states[s.id][1]; {
	case strings.Contains(results, "wrong"):
		return wrongResult
	case state == "NODE_FAIL":
		return nodeFailure
	case state == "CANCELLED", state == "FAILED" && exitCode(states[s.id][2]) == strconv.Itoa(exitLost):
		return reportedLoss
	case state != "COMPLETED":
		return failed
	case slices.ContainsFunc(c.script.phases(), func(phase string) bool { return !isComplete(phase) }):
		return wrongResult
	case requeues != "0":
		return requeued
	}
	return restarted
}
