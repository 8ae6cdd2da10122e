package mpi

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/lab/jobs"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
)

const (
	// slurmdTimeout is the time after which the test sets a silent node DOWN, as Slurm would after five minutes.
	slurmdTimeout = 30 * time.Second
	// endTime is how long a script may need to finish once its ranks are free to do so.
	endTime = 10 * time.Second
	// scenarioTimeout limits the wait for all jobs. Slurm needs minutes to notice that a silent node has returned.
	scenarioTimeout = 6 * time.Minute
)

// runScenario returns the jobs after they have ended. It also returns the time for which the node was really cut off,
// or never if it has not returned with its processes.
func runScenario(t *testing.T, sc *scenario) (running map[trial]*slurm, outage time.Duration) {
	runtime := jobs.Runtime{Commands: maps.Clone(jobs.OpenMPI.Commands), Env: slices.Concat(jobs.OpenMPI.Env, []string{"SLURM_MPI_TYPE=none"})}
	maps.Copy(runtime.Commands, jobs.MPICH.Commands)
	runtime.WithoutDaemons = sc.installed == nothing
	c := &course{slurm: startSlurmWithHead(t, runtime), scenario: sc, outage: never}
	c.openWork = c.closeGate("work")
	c.startTrials()
	switch sc.installed {
	case service:
		c.startSync(0)
	case eagerService:
		c.startSync(shortGrace)
	}
	c.rehearse(sc.head)
	for trial, j := range c.running {
		j.expectUndisturbed(trial)
	}
	if sc.node != batchHost { // Otherwise no wrapper is left that could act at the limit.
		c.shortenTimeLimits(c.running)
	}
	c.interruptHead(sc.head, c.inject)
	c.awaitEnds()
	return c.running, c.outage
}

// course is a scenario while it runs.
type course struct {
	*slurm
	scenario *scenario
	running  map[trial]*slurm

	openWork    func() // openWork lets the blocked ranks finish.
	openStorage func() // openStorage lets the ranks on the node that is cut off continue.

	began       time.Time     // began is the time of the fault.
	silentSince time.Time     // silentSince is the time from which slurmctld could notice the fault.
	outage      time.Duration // outage is the time for which the node was cut off, or never until it is back.
	hasReturned bool
	hasTimedOut bool // hasTimedOut is true once the test has set the node DOWN.
}

// closeGate creates a named pipe at which the ranks of all jobs wait, and returns the function that lets them pass.
func (s *slurm) closeGate(name string) (open func()) {
	path := filepath.Join(s.site.Dir, name)
	must.Do(s, errors.Join(syscall.Mkfifo(path, 0o644), os.Chmod(path, 0o644)))
	writer, err := os.OpenFile(path, os.O_RDWR, 0)
	must.Do(s, err)
	s.Cleanup(func() { writer.Close() })
	return sync.OnceFunc(func() { must.Do(s, errors.Join(os.Remove(path), writer.Close())) })
}

// startTrials starts the jobs on the first three nodes, and waits until all of them block. The spare node stays
// drained, so no requeued job can start yet.
func (c *course) startTrials() {
	work, err := os.ReadFile("testdata/work")
	must.Do(c, err)
	c.query("scontrol update state=drain reason=test nodename=" + spareNode)
	c.running = map[trial]*slurm{}
	reports := c.captureReports()
	for _, group := range c.scenario.groups {
		for _, trial := range group {
			j := c.otherJob()
			must.Do(c, j.Write("settings", "BLOCKS_IN="+trial.phase+" "+trial.script.settings))
			must.Do(c, errors.Join(j.Write("work", string(work)), os.Chmod(j.Path("work"), 0o755)))
			j.enqueue(trial.text(c, c.scenario.installed == nothing))
			c.running[trial] = j
		}
		for _, trial := range group {
			j := c.running[trial]
			j.until(trial.String()+" blocks", func() bool {
				_, _, allSleep := j.blockedRanks()
				return allSleep
			})
			if trial.form != plain && trial.phase == "train" {
				j.awaitGuards()
				j.awaitReports(reports, "sessions")
			}
			j.expectProtection()
		}
	}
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
func (s *slurm) expectUndisturbed(c trial) {
	s.Helper()
	if count, states, allSleep := s.blockedRanks(); !allSleep {
		s.Errorf("%s: the head node's fault has disturbed the job; %d ranks have started, and their states are %q", c, count, states)
	}
}

// shortenTimeLimits leaves 40 to 99 s to each job that has a time limit, which Slurm counts in minutes. A short limit
// from the beginning could expire before the fault.
func (s *slurm) shortenTimeLimits(running map[trial]*slurm) {
	const script = `began=$(SLURM_TIME_FORMAT=%s squeue --noheader --jobs=$job --format=%S) &&
		scontrol update job=$job timelimit=$(( ($(date +%s) - began + 99) / 60 ))`
	for c, j := range running {
		if c.script.hasTimeLimit() {
			s.expectExit(s.admin.start(headNode, "job="+j.id+"; "+script), 0)
		}
	}
}

func (c *course) inject() {
	must.Do(c, os.WriteFile(filepath.Join(c.site.Dir, "fault"), nil, 0o644))
	c.began = time.Now()
	if node := c.scenario.node; c.scenario.isCut {
		c.openStorage = c.closeGate("storage-of-" + node)
		must.Do(c, c.site.Cut(netlab.Closed, node))
	} else {
		c.crash(node)
	}
}

// advance carries out the events whose time has come.
func (c *course) advance() {
	sc, elapsed := c.scenario, time.Since(c.began)
	if elapsed >= sc.workEnds {
		c.openWork()
	}
	// Otherwise chance would decide which of the jobs finish before the timeout.
	areJobsEnding := elapsed >= sc.workEnds && elapsed-sc.workEnds < endTime
	switch {
	case c.hasReturned:
	case elapsed >= sc.returns:
		c.hasReturned = true
		c.bringBack()
	case time.Since(c.silentSince) >= slurmdTimeout && !c.hasTimedOut && !areJobsEnding:
		c.hasTimedOut = true
		c.query("scontrol update state=down reason=test nodename=" + sc.node)
	}
}

// bringBack ends the fault. The processes of a node that is DOWN belong to runs that Slurm has ended, so they get no
// storage in the moment before slurmd kills them.
func (c *course) bringBack() {
	node := c.scenario.node
	if !c.scenario.isCut {
		must.Do(c, c.site.Reboot(node))
		c.daemons.StartMunged(c, node)
		c.daemons.StartSlurmd(c, node, "-b") // The flag reports a reboot, because all nodes share the host's uptime.
		return
	}
	must.Do(c, c.site.Heal(node))
	c.outage = time.Since(c.began)
	if c.query("sinfo --noheader --states=down --format=%N") != node {
		c.openStorage()
	}
}

// awaitEnds runs the scenario until all jobs have ended. It shortens Slurm's wait after a requeue.
func (c *course) awaitEnds() {
	const tick, pollTime = 20 * time.Millisecond, time.Second
	c.silentSince = time.Now()
	pendingSince, hasSpare := map[string]time.Time{}, false
	for {
		for began := time.Now(); time.Since(began) < pollTime; time.Sleep(tick) {
			c.advance()
		}
		ended, list := 0, c.query("squeue --noheader --states=all --Format=JobID,State")
		for line := range strings.Lines(list) {
			switch id, state := strings.Fields(line)[0], strings.Fields(line)[1]; {
			case slices.Contains([]string{"RUNNING", "COMPLETING", "SIGNALING", "RESIZING"}, state):
			case state != "PENDING":
				ended++
				delete(pendingSince, id)
			case pendingSince[id].IsZero():
				pendingSince[id] = time.Now()
			case hasSpare && time.Since(pendingSince[id]) > 2*time.Second:
				c.query("scontrol update starttime=now job=" + id)
				delete(pendingSince, id)
			}
		}
		switch {
		case ended == len(c.running):
			return
		case time.Since(c.began) > scenarioTimeout:
			for trial, j := range c.running {
				c.Logf("%s is the job %s", trial, j.id)
			}
			c.Fatalf("the jobs have not ended within %v:\n%s\n%s", scenarioTimeout, list, c.query("sinfo --list-reasons"))
		case !hasSpare && ended+len(pendingSince) == len(c.running):
			c.addSpare(c.scenario, c.running)
			hasSpare = true
		}
	}
}

// addSpare lets the requeued jobs start, once no job runs. A node that is cut off ends their ranks when it returns,
// so the function first ends the ranks on that node. It must do so for all jobs, because Slurm 22.05 omits its two
// minutes for a job that was COMPLETING when the node went DOWN.
func (s *slurm) addSpare(sc *scenario, running map[trial]*slurm) {
	for _, j := range running {
		if sc.isCut {
			j.expectExit(j.start(sc.node, `while read pid _; do
				while [ /proc/$pid/cwd -ef . ] && [ /proc/$pid/ns/net -ef /proc/self/ns/net ]; do kill -KILL $pid; sleep 0.01; done
			done <blocked`), 0)
		}
	}
	time.Sleep(2 * time.Second) // slurmd refuses a launch right after it has ended the job.
	s.query("scontrol update state=resume nodename=" + spareNode)
}

// ending describes the job of a trial after it has ended.
func (s *slurm) ending(c trial) ending {
	status := strings.Fields(s.query("squeue --noheader --states=all --Format=State,RestartCnt,exit_code --jobs=" + s.id))
	if len(status) != 3 {
		s.Fatalf("%s: squeue has printed %q", c, status)
	}
	state, requeues, code := status[0], status[1], exitCode(status[2])
	results, starts := s.read("results"), slices.Sorted(strings.Lines(s.read("starts")))
	e := ending{
		hasDamage: strings.Contains(results, "wrong"), publications: strings.Count(results, lastPhase+" "),
		hasRepeated: len(slices.Compact(slices.Clone(starts))) < len(starts),
	}
	if state == "COMPLETED" {
		e.missing = c.script.missingPhases(results)
	}
	switch {
	case e.hasDamage, len(e.missing) > 0:
		e.outcome = wrongResult
	case state == "NODE_FAIL":
		e.outcome = nodeFailure
	case state == "CANCELLED", state == "FAILED" && code == strconv.Itoa(exitLost):
		e.outcome = reportedLoss
	case state != "COMPLETED":
		e.outcome = failed
	case requeues != "0":
		e.outcome = requeued
	default:
		e.outcome = completed
	}
	return e
}
