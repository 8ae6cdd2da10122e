package mpi

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/dataplane/plane"
	"rollcall/tests/lab/jobs"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
)

// shortGrace is the grace period in tests that wait for it to end.
const shortGrace = 2 * time.Second

// launcher describes an MPI implementation that starts its ranks with ssh.
type launcher struct {
	heading string // heading is the heading above the implementation's script in the manual.
	runtime jobs.Runtime
	hosts   string // hosts is a hostfile with one slot on each node.
}

var (
	openMPI = launcher{"Open MPI", jobs.OpenMPI, "# rack 1\nn01 slots=1\nn02 slots=1 max_slots=2\n\nn03 slots=1\nn04 slots=1 # new\n"}
	mpich   = launcher{"MPICH", jobs.MPICH, "# rack 1\nn01:1\nn02:1\nn03:1\nn04\n"}
)

// forEachLauncher runs a test with Open MPI and with MPICH. It passes the documented script to the test.
func forEachLauncher(t *testing.T, grace time.Duration, test func(r *rig, script string)) {
	t.Parallel()
	for _, l := range []launcher{openMPI, mpich} {
		t.Run(l.heading, func(t *testing.T) {
			r := startRig(t, l.runtime, grace)
			must.Do(t, r.Write("hosts", l.hosts))
			test(r, documentedScript(t, l.heading))
		})
	}
}

func TestCrashEndsJobWithoutRestart(t *testing.T) {
	forEachLauncher(t, shortGrace, func(r *rig, script string) {
		s := r.launch(strings.Replace(script, "--restart 3 --min-nodes 2", "", 1))
		r.crash("n03")
		r.expectExit(s, exitLost)
		r.expectOutput("lost n03")
		r.expectRanksEnd()
	})
}

// TestJobRestartsAfterEachLoss crashes the cluster's leader, and then disconnects a second node. The ranks ignore
// SIGTERM, so the disconnected node must pause its rank before the other nodes start again.
func TestJobRestartsAfterEachLoss(t *testing.T) {
	forEachLauncher(t, shortGrace, func(r *rig, script string) {
		must.Do(r, r.Write("stubborn", ""))
		s := r.launch(withShortKillWait(strings.Replace(script, "./app", "-np 4 ./app", 1)))
		r.expectPrivateSecret()
		r.expectRestart(r.crash("n02"), "n01", "n03", "n04")
		cut := plane.Now()
		must.Do(r, r.site.Cut(netlab.Closed, "n04"))
		r.expectRestart(cut, "n01", "n03")
		must.Do(r, r.site.Heal("n04"))
		r.expectResult(s)
		r.expectRanksEnd()
	})
}

func TestCrashOfLauncherHostEndsAllRanks(t *testing.T) {
	forEachLauncher(t, shortGrace, func(r *rig, script string) {
		r.launch(script)
		crashed := r.crash("n01")
		r.expectRanksEnd()
		if starts := r.Events().Of(jobs.Start).After(crashed); len(starts) > 0 {
			r.Errorf("ranks started without a launcher: %v", starts)
		}
	})
}

func TestSpareNodeReplacesCrashedNode(t *testing.T) {
	r := startRig(t, jobs.MPICH, shortGrace)
	s := r.start("n01", documentedScript(t, "Keep spare nodes"))
	must.Do(t, r.AwaitHeld("n01", "n02", "n03"))
	r.expectRestart(r.crash("n03"), "n01", "n02", "n04")
	r.expectResult(s)
}

// TestPBSNodeFileKeepsItsSlots runs the script for PBS without PBS. A node file repeats each node once for each rank.
func TestPBSNodeFileKeepsItsSlots(t *testing.T) {
	r := startRig(t, jobs.MPICH, shortGrace)
	must.Do(t, r.Write("nodefile", "n01\nn01\nn02\nn02\nn03\nn03\nn04\nn04\n"))
	r.Env = []string{"PBS_NODEFILE=" + r.Path("nodefile"), "PBS_O_WORKDIR=" + r.Dir}
	s := r.launch(documentedScript(t, "PBS"))
	r.expectRestart(r.crash("n03"), "n01", "n01", "n02", "n02", "n04", "n04")
	r.expectResult(s)
}

func TestFailingJobKeepsItsExitCode(t *testing.T) {
	forEachLauncher(t, shortGrace, func(r *rig, script string) {
		must.Do(r, r.Write("fail", "echo start $ROLLCALL_JOB_RESTARTS; exit 3"))
		r.expectExit(r.start("n01", strings.Replace(script, "./app", "sh fail", 1)), 3)
		r.expectOutput("start 0")
		if strings.Contains(r.Printed(), "start 1") {
			r.Error("the job was restarted although no node was lost")
		}
	})
}

// revealsSecret reports whether a text contains ROLLCALL_JOB, or one of its copies, with the job's secret.
func revealsSecret(text []byte) bool {
	return slices.ContainsFunc(regexp.MustCompile(`ROLLCALL_JOB=([\w-]+)`).FindAllSubmatch(text, -1), func(match [][]byte) bool {
		decoded, _ := base64.RawURLEncoding.DecodeString(string(match[1]))
		return bytes.Contains(decoded, []byte(`"secret":`))
	})
}

// expectPrivateSecret checks that the job's secret is neither in a rank's environment, which programs print, nor on a
// command line, which all users can read.
func (r *rig) expectPrivateSecret() {
	r.Helper()
	environment, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", r.Events().Of(jobs.Start)[0].PID))
	must.Do(r, err)
	if !bytes.Contains(environment, []byte("OMPI_ROLLCALL_JOB=")) || revealsSecret(environment) {
		r.Fatal("a rank lacks the job's variable, or has the job's secret")
	}
	paths, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, path := range paths {
		if line, _ := os.ReadFile(path); revealsSecret(line) {
			r.Errorf("the command line %q reveals the job's secret", line)
		}
	}
}

// TestSpawnedRankIsPausedOnCutOffNode runs one rank that starts the others with MPI_Comm_spawn.
func TestSpawnedRankIsPausedOnCutOffNode(t *testing.T) {
	r := startRig(t, openMPI.runtime, shortGrace)
	must.Do(t, r.Write("hosts", openMPI.hosts))
	source, err := os.ReadFile("testdata/spawn.c")
	must.Do(t, err)
	must.Do(t, r.Write("spawn.c", string(source)))
	r.start("n01", "mpicc.openmpi -o spawn spawn.c && rollcall run --restart 1 --min-nodes 1 -- mpirun --hostfile hosts -n 1 ./spawn")
	ranks := func() jobs.Events { return r.Events().Of(jobs.Start) }
	r.until("all ranks run", func() bool { return len(ranks()) == 4 })
	old := ranks()
	if environment, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", old.Last().PID)); len(environment) == 0 || revealsSecret(environment) {
		t.Error("a spawned rank has ended, or has the job's secret")
	}
	must.Do(t, r.site.Cut(netlab.Closed, "n03"))
	if r.awaitStart(plane.Now()); len(old.Unpaused()) > 0 {
		t.Errorf("the job started again while earlier ranks still ran on %v", old.Unpaused().Nodes())
	}
}
