package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
)

// rankScript is a rank that is hard to end. It ignores SIGTERM, and does its work in an orphan with its own session.
// Each step appends the number of restarts, the node, its rank and the job's nodes to the file steps.
const rankScript = `trap '' TERM
(setsid sh -c 'until [ -e finish ]; do
	echo $ROLLCALL_JOB_RESTARTS $(uname -n) $ROLLCALL_JOB_NODE_RANK $ROLLCALL_JOB_NODES >> steps; sleep 0.1; done' &)
until [ -e finish ]; do sleep 0.2; done`

// launcherScript is a launcher that cannot end its ranks. It leaves their environment and the host file in files, and
// the test starts the ranks.
const launcherScript = `cp $ROLLCALL_JOB_HOSTFILE hosts.$ROLLCALL_JOB_RESTARTS
echo $ROLLCALL_JOB > job.$ROLLCALL_JOB_RESTARTS
until [ -e finish ]; do [ -e fail ] && rm fail && exit 9; sleep 0.1; done`

// jobRig is a cluster in which a test runs one job.
type jobRig struct {
	*rig
	dir     string // dir is the working directory of all wrappers.
	program string // program is the path of the wrappers' rollcall command.
	// isReleased is true if that command belongs to the previous release, which lacks --kill-wait.
	isReleased bool
}

func startJobRig(t *testing.T, o cluster.Options) *jobRig {
	t.Parallel()
	o.Interval, o.Quarantine = 50*time.Millisecond, manyRemovals
	dir := t.TempDir() // The directory must outlive the cluster's processes.
	return &jobRig{rig: startCluster(t, o), dir: dir, program: labtest.Command("rollcall")}
}

// wrapper is a running `rollcall run`.
type wrapper struct {
	node string
	log  string // log is the name of the file with its output.
	cmd  *exec.Cmd
	done chan struct{}
}

// run starts a wrapper around a shell script. rankScript ignores SIGTERM, so the wrapper waits only briefly after it.
func (r *jobRig) run(node, flags, script string, env ...string) *wrapper {
	r.Helper()
	log, err := os.CreateTemp(r.dir, "log.")
	r.must(err)
	defer log.Close()
	if !r.isReleased {
		flags = "--kill-wait=1s " + flags
	}
	cmd := exec.Command(r.program, slices.Concat([]string{"run"}, strings.Fields(flags), []string{"--", "sh", "-c", script})...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = r.dir, slices.Concat(os.Environ(), []string{"HOME=" + r.dir}, env), log, log
	r.must(r.StartOn(node, cmd))
	w := &wrapper{node: node, log: filepath.Base(log.Name()), cmd: cmd, done: make(chan struct{})}
	go func() {
		_ = cmd.Wait()
		close(w.done)
	}()
	r.Cleanup(func() {
		if r.Failed() {
			r.Logf("output of %q on %s:\n%s", flags, node, r.read(w.log))
		}
	})
	return w
}

func (r *jobRig) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(r.dir, name))
	return string(text)
}

func (r *jobRig) write(name, text string) {
	r.must(os.WriteFile(filepath.Join(r.dir, name), []byte(text), 0o644))
}

// awaitSteps waits until each of the nodes has made n more steps with exactly these nodes as the job's list.
func (r *jobRig) awaitSteps(n, restarts int, nodes ...string) {
	r.Helper()
	before := len(r.read("steps"))
	for rank, node := range nodes {
		step := fmt.Sprintln(restarts, node, rank, strings.Join(nodes, ","))
		r.await("the job logs "+step, func() bool { return strings.Count(r.read("steps")[before:], step) >= n })
	}
}

// follow starts the ranks of one start of launcherScript, and waits until they work.
func (r *jobRig) follow(restarts int, nodes ...string) (ranks []*wrapper) {
	r.Helper()
	name := fmt.Sprint("job.", restarts)
	r.await("the launcher writes "+name, func() bool { return strings.HasSuffix(r.read(name), "\n") })
	for _, node := range nodes {
		ranks = append(ranks, r.run(node, "--restart 5 --nodes n[01-09]", rankScript, "OMPI_ROLLCALL_JOB="+strings.TrimSpace(r.read(name))))
	}
	r.awaitSteps(1, restarts, nodes...)
	return ranks
}

// expectExit waits until the wrappers have exited, and checks their exit code and a part of their output.
func (r *jobRig) expectExit(code int, message string, wrappers ...*wrapper) {
	r.Helper()
	for _, w := range wrappers {
		select {
		case <-w.done:
		case <-r.waitContext().Done():
			r.Fatalf("the wrapper on %s is still running", w.node)
		}
		if got := w.cmd.ProcessState.ExitCode(); got != code || !strings.Contains(r.read(w.log), message) {
			r.Errorf("the wrapper on %s exited with %d, want %d and the message %q", w.node, got, code, message)
		}
	}
}

// expectOneCopy checks that no rank made a step after a rank of a later start did.
func (r *jobRig) expectOneCopy() {
	r.Helper()
	steps := r.read("steps")
	if !slices.IsSortedFunc(strings.Split(strings.TrimSpace(steps), "\n"), func(a, b string) int { return int(a[0]) - int(b[0]) }) {
		r.Errorf("two copies of the job ran simultaneously:\n%s", steps)
	}
}

// TestJobRestartsAfterCutOffRanksHaveEnded cuts a node off without a grace period, and then crashes the
// launcher's host.
func TestJobRestartsAfterCutOffRanksHaveEnded(t *testing.T) {
	must.Suite(t, "mechanisms") // It covers jobs.
	r := startJobRig(t, cluster.Options{Nodes: 5})
	r.write("hosts", "\ufeffn01 slots=2\r\nn02:4 # two sockets\r\nn03\r\nN04.example.org\r\nn04\r\n")
	launcher := r.run("n01", "--hostfile hosts --grace 0 --restart 1 --max-nodes 3 --min-nodes 2", launcherScript)
	ranks := r.follow(0, "n01", "n02", "n03")
	r.must(r.Cut(netlab.Closed, "n03"))
	r.await("the launcher restarts", func() bool { return strings.HasSuffix(r.read("job.1"), "\n") })
	steps := r.read("steps")
	r.expectExit(75, "", ranks[:2]...)
	r.must(r.Heal("n03"))
	r.expectExit(75, "", ranks[2])
	// A late rank of the first start must not run.
	r.expectExit(75, "", r.run("n02", "", rankScript, "ROLLCALL_JOB="+strings.TrimSpace(r.read("job.0"))))
	want := "n01 slots=2\nn02:4\nN04.example.org\nn04\n"
	if r.read("hosts.1") != want || !strings.Contains(r.read(launcher.log), "lost n03: it was removed from the view") {
		t.Errorf("the host file of the restart is %q, want %q", r.read("hosts.1"), want)
	}
	if later := strings.TrimPrefix(r.read("steps"), steps); later != "" {
		t.Errorf("old ranks made steps after the restart:\n%s", later)
	}

	// A guard that starts without a daemon must begin to watch when the daemon is back.
	r.must(r.Terminate(syscall.SIGKILL, "n04"))
	rank := r.run("n04", "", rankScript, "ROLLCALL_JOB="+strings.TrimSpace(r.read("job.1")))
	r.await("the new rank works", func() bool { return strings.Contains(r.read("steps"), "1 n04 2 n01,n02,N04.example.org\n") })
	r.must(r.Start("n04"))
	_, err := r.Crash("n01")
	r.must(err)
	r.expectExit(75, "", rank)
}

// TestJobRestartsOnLinux418 runs the wrappers and guards without later system calls, such as those for pidfds. Such a
// kernel needs the socket data plane.
func TestJobRestartsOnLinux418(t *testing.T) {
	r := startJobRig(t, cluster.Options{Nodes: 3, Attach: "socket"})
	r.program = onOldKernel(t, "rollcall")
	launcher := r.run("n01", "--nodes n[01-03] --grace 2s --restart 1 --min-nodes 1", launcherScript)
	old := r.follow(0, r.Names()...)
	r.must(r.Cut(netlab.Closed, "n03"))
	ranks := r.follow(1, "n01", "n02")
	r.must(r.Heal("n03"))
	r.expectExit(75, "guard has ended the rank", old...)
	r.expectOneCopy()
	r.write("finish", "")
	r.expectExit(0, "", append(ranks, launcher)...)
}

// TestJobRanksAreAsWithoutWrapper checks that a rank has no wrapper as its parent or child, and that it inherits an
// ignored signal through both wrappers.
func TestJobRanksAreAsWithoutWrapper(t *testing.T) {
	r := startJobRig(t, cluster.Options{Nodes: 3})
	r.write("rank", `kill -HUP $$; read children < /proc/$$/task/$$/children; echo "parent $PPID, children '$children', input $(cat)"; exit 7`)
	r.write("mpirun", `shift 2; "$@" | sed "s/parent $$/own parent/"; exit 3`)
	r.must(os.Chmod(filepath.Join(r.dir, "mpirun"), 0o755))
	script := `trap '' HUP; echo text | rollcall run --grace 0 --restart 1 -- ./mpirun -H n01 sh rank`
	cmd := exec.CommandContext(r.waitContext(), "sh", "-c", script)
	var out strings.Builder
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = r.dir, append(os.Environ(), "PATH="+labtest.Dir()+":"+os.Getenv("PATH")), &out, &out
	r.must(r.StartOn("n01", cmd))
	if _ = cmd.Wait(); cmd.ProcessState.ExitCode() != 3 || !strings.Contains(out.String(), "own parent, children '', input text\n") {
		t.Errorf("the job ended with %v and printed:\n%s", cmd.ProcessState, &out)
	}
}

// TestJobFindsNodesByAddress also hides the failure that the crash causes, as a pipe into tee does.
func TestJobFindsNodesByAddress(t *testing.T) {
	r := startJobRig(t, cluster.Options{Nodes: 4})
	n := r.named("n01")
	group, err := n.Client().Group(r.waitContext(), "")
	r.must(err)
	hosts := ""
	for _, m := range group.Members {
		hosts += m.Addresses[0] + " slots=2\n"
	}
	r.write("hosts", hosts)
	launcher := r.run("n01", "--hostfile hosts --launcher --grace 5s", "("+launcherScript+") | cat")
	r.await("the launcher starts", func() bool { return r.read("job.0") != "" })
	r.must(r.Kill("n04"))
	r.agreed(r.without("n04")...)
	r.write("fail", "")
	r.expectExit(75, "lost n04", launcher)
}

// TestJobPeersAgree runs one wrapper on each node. The first node is cut off, and a second one crashes during the
// restart.
func TestJobPeersAgree(t *testing.T) {
	r := startJobRig(t, cluster.Options{Nodes: 7})
	const flags = "--nodes n[02-07] --grace 1s --restart 3 --max-nodes 3"
	r.expectExit(1, "add --job-dir", r.run("n03", flags, rankScript))
	var peers []*wrapper
	for _, node := range r.Names()[1:] {
		peers = append(peers, r.run(node, flags+" --job-dir shared", rankScript))
	}
	r.awaitSteps(1, 0, "n02", "n03", "n04")
	r.must(peers[2].cmd.Process.Signal(syscall.SIGSTOP)) // The restart then waits for n04, however late it crashes.
	r.must(r.Cut(netlab.Closed, "n02"))
	r.await("n03 has lost n02", func() bool { return strings.Contains(r.read(peers[1].log), "lost n02") })
	_, err := r.Crash("n04")
	r.must(err)
	r.awaitSteps(3, 1, "n03", "n05", "n06")
	r.expectExit(75, "without this node", peers[0])
	r.expectOneCopy()
	r.write("finish", "")
	r.expectExit(0, "restart 1 of 3 on n[03,05-06]", peers[1], peers[3], peers[4], peers[5])
}

// TestJobSurvivesHarmlessEvents has no grace period, so only the wrappers' other rules can keep the job alive. Each
// wait for 30 steps outlasts their deadline of two seconds.
func TestJobSurvivesHarmlessEvents(t *testing.T) {
	r := startJobRig(t, cluster.Options{Nodes: 7})
	nodes := r.members(4)
	launcher := r.run(nodes[0], "--grace 0 --restart 1 --min-nodes 1 --nodes "+strings.Join(nodes, ","), launcherScript)
	ranks := r.follow(0, nodes...)
	_, err := r.Crash(r.first.Leader)
	r.must(err)
	r.agreed(r.without(r.first.Leader)...)
	r.rig.run(0, nodes[0], "expect", "outage", nodes[1], "--for", "10m", "--reason", "new cable")
	r.must(r.Restart(nodes[0]))
	r.must(r.WaitForAPI(r.waitContext(), nodes[0]))
	r.must(r.Terminate(syscall.SIGKILL, nodes[2]))
	r.must(r.Cut(netlab.Closed, nodes[1]))
	r.rig.run(0, nodes[3], "leave")
	r.awaitSteps(30, 0, nodes...)
	r.must(r.Terminate(syscall.SIGKILL, nodes[0])) // Its view stays valid, and lacks two of the job's nodes.
	r.awaitSteps(30, 0, nodes...)

	r.must(r.Heal(nodes[1]))
	r.must(r.Start(nodes[0], nodes[2]))
	r.rig.run(0, nodes[3], "join")
	r.agreed(r.without(r.first.Leader)...)
	r.awaitSteps(5, 0, nodes...)
	r.write("finish", "")
	r.expectExit(0, "", append(ranks, launcher)...)
}

// TestJobSurvivesShortOutages cuts off one node, and then stalls the whole network, within the grace period.
// A reboot then ends the job although the grace period is far from over.
func TestJobSurvivesShortOutages(t *testing.T) {
	r := startJobRig(t, cluster.Options{Nodes: 4})
	launcher := r.run("n01", "--grace 10m --nodes n[01-04]", launcherScript)
	ranks := r.follow(0, r.Names()...)
	for _, cut := range [][]string{{"n04"}, r.Names()} {
		r.must(r.Cut(netlab.Closed, cut...))
		r.until("the leases have ended", cut, func(s cluster.NodeState) bool { return !s.View.Valid })
		r.awaitSteps(25, 0, r.Names()...)
		r.must(r.Heal(cut...))
		r.agreed(r.Names()...)
	}
	r.awaitSteps(3, 0, r.Names()...)
	r.must(r.Kill("n04"))
	r.must(r.Boot("n04"))
	r.expectExit(75, "lost n04: it has rebooted", launcher)
	r.expectExit(75, "", ranks[:3]...)
}

// TestJobLosesNodeThatShutsDown lets the runtime fail first, as it does if a host ends its processes before it leaves.
func TestJobLosesNodeThatShutsDown(t *testing.T) {
	r := startJobRig(t, cluster.Options{Nodes: 4})
	launcher := r.run("n01", "--grace 0 --restart 1 --min-nodes 1 --nodes n[01-04],stranger", launcherScript)
	r.await("the launcher starts", func() bool { return r.read("job.0") != "" })
	r.rig.run(0, "n04", "leave", "--until-start")
	r.until("n04 has left", []string{"n01"}, func(s cluster.NodeState) bool { return state(s.View, "n04") == "left" })
	r.write("fail", "")
	r.await("the launcher fails", func() bool { _, err := os.Stat(filepath.Join(r.dir, "fail")); return err != nil })
	r.must(r.Kill("n04"))
	r.await("the launcher restarts", func() bool { return r.read("hosts.1") == "n01\nn02\nn03\nstranger\n" })
	r.write("fail", "")
	r.expectExit(9, "lost n04: ", launcher)
	r.expectExit(9, "stranger not watched", launcher)
}

// TestJobSurvivesLeaveInAnotherGroup covers a node whose address the launcher's daemon does not know.
func TestJobSurvivesLeaveInAnotherGroup(t *testing.T) {
	r := startJobRig(t, cluster.Options{Groups: 2, PerGroup: 3})
	r.waitForSeats()
	nodes := []string{r.Groups()[0][2], r.Groups()[1][2]}
	launcher := r.run(nodes[0], "--grace 0 --nodes "+strings.Join(nodes, ","), launcherScript)
	ranks := r.follow(0, nodes...)
	r.rig.run(0, nodes[1], "leave")
	r.awaitSteps(30, 0, nodes...)
	r.must(r.Kill(nodes[1]))
	r.expectExit(75, "lost "+nodes[1], launcher)
	r.expectExit(75, "", ranks[0])
}
