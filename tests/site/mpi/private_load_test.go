package mpi

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/jobs"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/must"
)

// startDelay returns the time from the start of a script to that of its command. Both must have run date.
func (r *rig) startDelay() time.Duration {
	began, _ := strconv.ParseInt(strings.TrimSpace(r.read("began")), 10, 64)
	started, _ := strconv.ParseInt(strings.TrimSpace(r.read("started")), 10, 64)
	return time.Duration(started - began)
}

// productProcesses returns the processes of all nodes that run one of Rollcall's commands.
func productProcesses() (pids []int) {
	links, _ := filepath.Glob("/proc/[0-9]*/exe")
	for _, link := range links {
		if program, _ := os.Readlink(link); filepath.Dir(program) == labtest.Dir() {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(link)))
			pids = append(pids, pid)
		}
	}
	return pids
}

// cpuTime returns the CPU time that the processes have used.
func cpuTime(pids []int) (total time.Duration) {
	for _, pid := range pids {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
		for _, path := range threads {
			var used time.Duration
			text, _ := os.ReadFile(path)
			_, _ = fmt.Sscan(string(text), &used) // A thread may have ended.
			total += used
		}
	}
	return total
}

// TestPrivateClusterSizes also reports the delay of the start and the CPU time at rest. Of two nodes, the wrapper's
// must break the tie. 64 nodes form several groups, and the last crash hits the founder in one of them.
func TestPrivateClusterSizes(t *testing.T) {
	must.Suite(t, "private")
	for _, size := range []struct {
		nodes   int
		victims []string
	}{{1, nil}, {2, []string{"n02"}}, {4, []string{"n03"}}, {64, []string{"n30", "n43"}}} {
		t.Run(strconv.Itoa(size.nodes), func(t *testing.T) {
			r := newJob(t, launchSite(t, withoutMPI, cluster.Options{Nodes: size.nodes}, shortGrace))
			script := r.start("n01", `date +%s%N > began; rollcall run --private --restart 2 --min-nodes 1 --hostfile hosts -- `+
				`sh -c 'date +%s%N > started; echo start $ROLLCALL_JOB_RESTARTS; while [ -e hold ]; do sleep 1; done'`)
			r.expectOutput("start 0")
			t.Logf("the command started after %v, and all nodes together used %v of CPU time", r.startDelay(), cpuTime(productProcesses()))
			r.expectProtection()
			const settleTime, restTime = 15 * time.Second, 20 * time.Second
			time.Sleep(settleTime)
			nodes := r.site.Names()
			for _, node := range slices.Compact([]string{nodes[0], nodes[len(nodes)-1]}) {
				pids := slices.Concat(r.site.Processes(node, jobs.PrivateDaemon), r.site.Processes(node, jobs.PrivateKeeper))
				before := cpuTime(pids)
				time.Sleep(restTime)
				t.Logf("%s uses %v of CPU time per second", node, (cpuTime(pids)-before)/(restTime/time.Second))
			}
			for i, victim := range size.victims {
				began := time.Now()
				r.crash(victim)
				r.expectOutput(fmt.Sprint("start ", i+1))
				r.expectOutput("lost " + victim)
				t.Logf("the job restarted %v after the crash of %s", time.Since(began), victim)
			}
			must.Do(t, r.Release())
			r.expectExit(script, 0)
			must.Do(t, r.AwaitNoRemains(cluster.Without(nodes, size.victims...)...))
		})
	}
}

// newCgroup creates a cgroup v1 that any user can join. The settings alternate between names and values. The test
// fails on a host without cgroup v1, because no other test shows how private clusters behave under load.
func newCgroup(t *testing.T, controller string, settings ...string) string {
	t.Helper()
	dir, err := os.MkdirTemp(filepath.Join("/sys/fs/cgroup", controller), "rollcall-test-")
	must.Do(t, err)
	t.Cleanup(func() {
		must.Await(t, time.Minute, "the cgroup is empty", func() bool { return os.Remove(dir) == nil })
	})
	must.Do(t, os.Chmod(dir, 0o755))
	must.Do(t, os.Chmod(dir+"/cgroup.procs", 0o666))
	for pair := range slices.Chunk(settings, 2) {
		must.Do(t, os.WriteFile(filepath.Join(dir, pair[0]), []byte(pair[1]), 0))
	}
	return dir
}

// TestPrivateClusterRecoversFromStarvation gives 64 daemons less CPU time than they need at rest, until they have had
// no quorum for a while. Their retries and queues must then not keep them from recovering.
func TestPrivateClusterRecoversFromStarvation(t *testing.T) {
	must.Suite(t, "private")
	const starvationTime, recoveryTimeMax = time.Minute, 30 * time.Second
	cgroup := newCgroup(t, "cpu", "cpu.shares", "65536") // Other work on the host must not prolong the starvation.
	setQuota := func(microseconds string) {
		must.Do(t, os.WriteFile(cgroup+"/cpu.cfs_quota_us", []byte(microseconds), 0))
	}
	r := newJob(t, launchSite(t, withoutMPI, cluster.Options{Nodes: 64}, shortGrace))
	script := r.start("n01", `rollcall run --private --hostfile hosts -- sh -c 'echo $ROLLCALL_SOCKET > socket; echo running
		while [ -e hold ]; do sleep 1; done'`)
	r.expectOutput("running")
	r.expectProtection()
	for _, node := range r.site.Names() {
		for _, pid := range r.site.Processes(node, jobs.PrivateDaemon) {
			must.Do(t, os.WriteFile(cgroup+"/cgroup.procs", []byte(strconv.Itoa(pid)), 0))
		}
	}
	setQuota("8000")
	defer setQuota("-1")
	r.expectOutput("has had no valid view")
	time.Sleep(starvationTime)
	setQuota("-1")
	began := time.Now()
	r.expectExit(r.start("n64", fmt.Sprintf("rollcall wait --socket $(cat socket) 'n[01-64]' alive -t %v", recoveryTimeMax)), 0)
	t.Logf("all nodes were in a valid view %v after the limit was lifted", time.Since(began))
	must.Do(t, r.Release())
	r.expectExit(script, 0)
	r.expectProtection()
}

// load is a condition under which jobs run.
type load struct {
	name       string
	controller string
	settings   []string
	nodes      string                               // nodes is a shell pattern for the nodes in the cgroup, or empty.
	rival      string                               // rival is a script that runs on n03.
	disturb    func(site *jobs.Site, cgroup string) // disturb is called repeatedly, unless it is nil.
	// unprotectedMax is the number of jobs that may run without protection.
	unprotectedMax int
}

const spinners = "for i in 1 2 3 4; do while [ -e hold ]; do :; done & done; wait"

var loads = []load{
	{name: "busy CPUs", controller: "cpu", rival: spinners},
	{name: "tight cgroup", controller: "cpu", settings: []string{"cpu.cfs_period_us", "1000000", "cpu.cfs_quota_us", "150000"},
		nodes: "n03", rival: "while [ -e hold ]; do :; done"},
	{name: "memory pressure", controller: "memory", settings: []string{"memory.limit_in_bytes", "300M"},
		nodes: "n03", rival: "while [ -e hold ]; do sleep 5; head -c 400M /dev/zero | tail; done"},
	{name: "suspension", controller: "freezer", nodes: "*", disturb: func(_ *jobs.Site, cgroup string) {
		for _, state := range []string{"FROZEN", "THAWED"} {
			_ = os.WriteFile(cgroup+"/freezer.state", []byte(state), 0) // The jobs fail if the cgroup stays frozen.
			time.Sleep(2*time.Second + rand.N(4*time.Second))
		}
	}},
	// A job runs unprotected if a daemon is killed during its start, which happens to about two of 40 jobs.
	{name: "killed daemons", controller: "cpu", unprotectedMax: 6, disturb: func(site *jobs.Site, _ string) {
		if pids := site.Processes(site.Names()[rand.N(len(site.Names()))], jobs.PrivateDaemon); pids != nil {
			_ = syscall.Kill(pids[rand.N(len(pids))], syscall.SIGKILL) // The daemon may have ended.
		}
		time.Sleep(time.Second)
	}},
}

// loadedJob runs a rank with a guard on each node. The script ssh puts remote commands into the cgroup.
const loadedJob = `date +%s%N > began; . ./join; PATH=$PWD:$PATH
exec rollcall run --private --grace 1s --restart 1 --min-nodes 1 --hostfile hosts -- sh -c 'date +%s%N > started
	for node in $(cat hosts); do ssh $node "ROLLCALL_JOB=$ROLLCALL_JOB rollcall run -- sleep 5 && echo done $node" & done; wait'`

// TestPrivateClustersUnderLoad runs 200 jobs, five at a time on the same nodes. Their grace period is only a second.
func TestPrivateClustersUnderLoad(t *testing.T) {
	must.Suite(t, "private")
	const jobsPerLoad, jobsAtOnce = 40, 5
	for _, l := range loads {
		t.Run(l.name, func(t *testing.T) {
			cgroup := newCgroup(t, l.controller, l.settings...)
			site := launchSite(t, withoutMPI, cluster.Options{}, shortGrace)
			join := fmt.Sprintf("case $(uname -n) in %s) echo $$ > %s/cgroup.procs; esac\n", cmp.Or(l.nodes, "none"), cgroup)
			rival := newJob(t, site)
			rival.start("n03", join+l.rival)
			var disturber sync.WaitGroup
			disturber.Go(func() {
				for _, err := os.Stat(rival.Path("hold")); err == nil && l.disturb != nil; _, err = os.Stat(rival.Path("hold")) {
					l.disturb(site, cgroup)
				}
			})
			var all []*rig
			var running errgroup.Group
			running.SetLimit(jobsAtOnce)
			for range jobsPerLoad {
				r := newJob(t, site)
				all = append(all, r)
				running.Go(func() error { return r.runLoadedJob(join) })
			}
			err := running.Wait()
			must.Do(t, rival.Release())
			disturber.Wait()
			must.Do(t, err)
			must.Do(t, rival.AwaitNoRemains(site.Names()...))
			reportLoadedJobs(t, all, l.unprotectedMax)
		})
	}
}

// runLoadedJob returns an error unless each rank of the job has run exactly once.
func (r *rig) runLoadedJob(join string) error {
	ssh := fmt.Sprintf("#!/bin/bash\nexec %s/programs/ssh \"${@:1:$#-1}\" \". %s; ${!#}\"\n", r.site.Dir, r.Path("join"))
	if err := errors.Join(r.Write("join", join), r.Write("ssh", ssh), os.Chmod(r.Path("ssh"), 0o755)); err != nil {
		return err
	}
	script, err := r.Start("n01", loadedJob)
	if err != nil {
		return err
	}
	code, err := script.ExitCode()
	if out := r.Printed(); err == nil && (code != 0 || strings.Count(out, "done n") != len(r.site.Names()) || strings.Contains(out, "lost n")) {
		err = fmt.Errorf("a healthy job has exited with %d, and printed:\n%s", code, out)
	}
	return err
}

// reportLoadedJobs fails if more than unprotectedMax jobs ran without protection.
func reportLoadedJobs(t *testing.T, all []*rig, unprotectedMax int) {
	t.Helper()
	var delays []time.Duration
	for _, r := range all {
		if _, warning, found := strings.Cut(r.Printed(), "not watched: "); found {
			t.Logf("a job ran unprotected: %s", strings.Split(warning, "\n")[0])
		} else {
			delays = append(delays, r.startDelay())
		}
	}
	if unprotected := len(all) - len(delays); unprotected > unprotectedMax {
		t.Fatalf("%d of %d jobs ran unprotected, want at most %d", unprotected, len(all), unprotectedMax)
	}
	slices.Sort(delays)
	t.Logf("%d of %d jobs were protected; they started after %v in the median, and after %v at most",
		len(delays), len(all), delays[len(delays)/2], delays[len(delays)-1])
}
