package e2e

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"rollcall/control/record"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/jobs"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
)

// sshLauncher starts one rank on each of the job's nodes, and gives it an inner wrapper if its argument is one.
// Each step of a rank appends the number of restarts and the node to the file steps.
const sshLauncher = `echo $ROLLCALL_SOCKET > socket
for node in $(cat $ROLLCALL_JOB_HOSTFILE); do
	ssh $node "cd $PWD; ROLLCALL_JOB=$ROLLCALL_JOB $* sh -c 'env > env.$node; echo \$\$ > pid.$node
		while [ -e hold ]; do echo $ROLLCALL_JOB_RESTARTS $node >> steps; sleep 0.2; done'" &
done
wait`

// These are the commands of a job with and without guards.
const (
	guardedRanks   = "sh launch rollcall run --"
	unguardedRanks = "sh launch"
)

// privateJob is a job of the user nobody on a site without daemons.
type privateJob struct {
	*testing.T
	*jobs.Job
	site    *jobs.Site
	wrapper *jobs.Script
}

func startBareSite(t *testing.T, o cluster.Options) *jobs.Site {
	t.Helper()
	must.Need(t, "needs root and the lab", setupErr)
	o.Interval = 100 * time.Millisecond
	site, err := jobs.Launch(t.Context(), io.Discard, labtest.Prepare(t, o), jobs.Runtime{Unprivileged: true, WithoutDaemons: true})
	must.Do(t, err)
	t.Cleanup(func() { labtest.Remove(t, site) })
	return site
}

// newPrivateJob creates a job without starting it.
func newPrivateJob(t *testing.T, site *jobs.Site) *privateJob {
	t.Helper()
	job, err := site.NewJob()
	must.Do(t, err)
	must.Do(t, job.Write("launch", sshLauncher))
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("output of the job:\n%s", job.Printed())
		}
	})
	return &privateJob{T: t, Job: job, site: site}
}

// start starts the wrapper on n01.
func (j *privateJob) start(flags, command string) *privateJob {
	j.Helper()
	var err error
	j.wrapper, err = j.Start("n01", "exec rollcall run --private --hostfile hosts "+flags+" -- "+command)
	must.Do(j, err)
	return j
}

// startPrivateJob starts a job, and waits until it works under protection on all nodes.
func startPrivateJob(t *testing.T, site *jobs.Site, flags, command string) *privateJob {
	t.Helper()
	j := newPrivateJob(t, site).start(flags, command)
	j.awaitSteps(1, 0, site.Names()...)
	if strings.Contains(j.Printed(), "warning") {
		t.Fatal("the job is not protected")
	}
	return j
}

func (j *privateJob) read(name string) string {
	text, _ := os.ReadFile(j.Path(name))
	return string(text)
}

// awaitSteps waits until each of the nodes has made n more steps after the given number of restarts.
func (j *privateJob) awaitSteps(n, restarts int, nodes ...string) {
	j.Helper()
	before := len(j.read("steps"))
	for _, node := range nodes {
		step := fmt.Sprintln(restarts, node)
		must.Do(j, j.Until("the job logs "+step, func() bool { return strings.Count(j.read("steps")[before:], step) >= n }))
	}
}

// awaitEndOfRanks waits until the last ranks on the nodes no longer exist.
func (j *privateJob) awaitEndOfRanks(nodes ...string) {
	j.Helper()
	for _, node := range nodes {
		pid, err := strconv.Atoi(strings.TrimSpace(j.read("pid." + node)))
		must.Do(j, err)
		must.Do(j, j.Until("the rank on "+node+" has ended", func() bool { return syscall.Kill(pid, 0) != nil }))
	}
}

// inside runs a command as the job's user with the job's socket, and returns its exit code.
func (j *privateJob) inside(node, command string) int {
	j.Helper()
	s, err := j.Start(node, "export ROLLCALL_SOCKET=$(cat socket); "+command)
	must.Do(j, err)
	code, err := s.ExitCode()
	must.Do(j, err)
	return code
}

// signal sends a signal to the only process on a node whose command line contains a text, and returns its ID.
func (j *privateJob) signal(s syscall.Signal, node, text string) int {
	j.Helper()
	var pids []int
	must.Do(j, j.Until(node+" runs one "+text, func() bool { pids = j.site.Processes(node, text); return len(pids) == 1 }))
	must.Do(j, syscall.Kill(pids[0], s))
	return pids[0]
}

// finish lets the job end, and checks that it succeeds and prints the texts.
func (j *privateJob) finish(texts ...string) {
	j.Helper()
	must.Do(j, j.Release())
	code, err := j.wrapper.ExitCode()
	must.Do(j, err)
	if code != 0 || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(j.Printed(), text) }) {
		j.Errorf("the wrapper exited with %d, want 0 and the messages %q", code, texts)
	}
}

func TestPrivateClusterSurvivesCrash(t *testing.T) {
	must.Suite(t, "mechanisms") // It covers a job's private cluster.
	t.Parallel()
	site := startBareSite(t, cluster.Options{Nodes: 4})
	j := startPrivateJob(t, site, "--grace 1s --restart 1 --min-nodes 1", guardedRanks)
	if code := j.inside("n02", "rollcall wait 'n[01-04]' alive -t 1m"); code != 0 {
		t.Errorf("rollcall wait exits with %d inside the job", code)
	}
	if socket := strings.TrimSpace(j.read("socket")); !strings.Contains(j.read("env.n03"), "ROLLCALL_SOCKET="+socket+"\n") {
		t.Errorf("the environment of a rank does not name the socket %s:\n%s", socket, j.read("env.n03"))
	}
	must.Do(t, site.Kill("n04"))
	j.awaitSteps(1, 1, "n01", "n02", "n03")
	j.finish("lost n04", "restart 1 of 1 on n[01-03]")
	must.Do(t, j.AwaitNoRemains("n01", "n02", "n03"))
}

func TestPrivateClusterNeedsNoIPv4(t *testing.T) {
	t.Parallel()
	site := startBareSite(t, cluster.Options{Nodes: 3, IPv6: true})
	for _, node := range site.Names() {
		must.Do(t, site.Network().Inside(node, func() error {
			device, err := netlink.LinkByName("eth0")
			if err != nil {
				return err
			}
			addresses, err := netlink.AddrList(device, netlink.FAMILY_V4)
			if err != nil {
				return err
			}
			return netlink.AddrDel(device, &addresses[0])
		}))
	}
	j := startPrivateJob(t, site, "--grace 1s --restart 1 --min-nodes 1", guardedRanks)
	must.Do(t, site.Kill("n03"))
	j.awaitSteps(1, 1, "n01", "n02")
	j.finish("lost n03")
	must.Do(t, j.AwaitNoRemains("n01", "n02"))
}

// TestPrivateDaemonsCostNoJob runs ranks without guards, so that only the probes show that a node is alive. The wait
// for 35 steps outlasts the time after which a silent node would be lost.
func TestPrivateDaemonsCostNoJob(t *testing.T) {
	t.Parallel()
	site := startBareSite(t, cluster.Options{Nodes: 5})
	j := startPrivateJob(t, site, "--grace 1s --restart 1 --min-nodes 1", unguardedRanks)
	j.signal(syscall.SIGSTOP, "n02", jobs.PrivateDaemon)
	j.fillQueue("n02")
	j.signal(syscall.SIGKILL, "n03", jobs.PrivateKeeper)
	must.Do(t, j.AwaitNoRemains("n03"))
	j.awaitSteps(35, 0, site.Names()...)

	// On a busy host, n01 can return too late to keep its vote. Without n02, n04 could then be a quorum by itself.
	areBack := func() bool { return j.inside("n01", "rollcall wait n01,n02,n04,n05 alive -t 5s") == 0 }
	j.signal(syscall.SIGCONT, "n02", jobs.PrivateDaemon)
	must.Do(t, j.Until("the daemon of n02 is back", areBack))
	killed := j.signal(syscall.SIGKILL, "n01", jobs.PrivateDaemon)
	must.Do(t, j.Until("the daemon of n01 is back", func() bool { return syscall.Kill(killed, 0) != nil && areBack() }))
	if strings.Contains(j.Printed(), "lost n") {
		t.Error("the job has lost a healthy node")
	}
	must.Do(t, site.Kill("n04")) // The job must still be protected.
	j.awaitSteps(1, 1, "n01", "n02", "n03", "n05")
	j.finish("lost n04")
	must.Do(t, j.AwaitNoRemains("n01", "n02", "n03", "n05"))
}

// TestCrashWithoutPrivateQuorumPausesNoRank stops the daemons and then crashes a node, so no view reports the loss. The
// other ranks must continue as in a plain job. 50 steps outlast a lease, the grace period and a permit.
func TestCrashWithoutPrivateQuorumPausesNoRank(t *testing.T) {
	t.Parallel()
	site := startBareSite(t, cluster.Options{Nodes: 3})
	j := startPrivateJob(t, site, "--grace 1s --restart 1 --min-nodes 1", guardedRanks)
	for _, node := range site.Names() {
		j.signal(syscall.SIGSTOP, node, jobs.PrivateDaemon)
	}
	must.Do(t, site.Kill("n03"))
	j.awaitSteps(50, 0, "n01", "n02")
	if !strings.Contains(j.Printed(), "warning: the private cluster has had no valid view") {
		t.Error("the wrapper has not warned")
	}
	must.Do(t, j.wrapper.Process.Signal(syscall.SIGTERM))
	must.Do(t, j.AwaitNoRemains("n01", "n02"))
}

// TestJobWhoseRanksWereEndedFails cuts the wrapper's host off until the guards have ended their ranks. The command
// hides that failure, and exits with 0 before the wrapper can have lost a node.
func TestJobWhoseRanksWereEndedFails(t *testing.T) {
	t.Parallel()
	site := startBareSite(t, cluster.Options{Nodes: 5}) // The others keep a quorum even if one or two daemons are starved.
	j := startPrivateJob(t, site, "--grace 1s", "sh -c '"+guardedRanks+" & echo $$ > pid.command; until [ -e finish ]; do sleep 0.1; done'")
	must.Do(t, site.Cut(netlab.Closed, "n01"))
	if j.inside("n02", "rollcall wait n01 gone -t 60s") != 0 {
		t.Fatal("the other nodes have no quorum without n01")
	}
	j.awaitEndOfRanks(site.Names()[1:]...)
	must.Do(t, j.Write("finish", ""))
	j.awaitEndOfRanks("command")
	must.Do(t, site.Heal("n01"))
	const codeLost = 75
	if code, err := j.wrapper.ExitCode(); code != codeLost {
		t.Errorf("the wrapper exited with %d and %v, want %d", code, err, codeLost)
	}
}

// TestJobStartsOnlyWithStoredVoters reads the record of the only founder in the job's first moment. Unless that record
// shows that the other nodes vote, they would have no quorum after a crash of the founder.
func TestJobStartsOnlyWithStoredVoters(t *testing.T) {
	t.Parallel()
	j := newPrivateJob(t, startBareSite(t, cluster.Options{Nodes: 5}))
	j.start("", `sh -c 'read -r record < ${ROLLCALL_SOCKET%/*}/state/record.json; echo "$record" > record'`).finish()
	var record record.InstanceRecord
	must.Do(t, json.Unmarshal([]byte(j.read("record")), &record))
	needed := record.Anchor
	if record.Settled {
		needed = record.Voters
	}
	if len(needed) < 3 { // A starved node may be missing.
		t.Errorf("the job started while each decision needed a quorum of %v", needed)
	}
}

// TestPrivateClusterStartsOnSlowDisk lets each fsync of the daemons take two seconds, as on a local disk to which other
// jobs write.
func TestPrivateClusterStartsOnSlowDisk(t *testing.T) {
	t.Parallel()
	_, err := exec.LookPath("strace")
	must.Need(t, "needs strace", err)
	j := newPrivateJob(t, startBareSite(t, cluster.Options{Nodes: 3}))
	const slowly = "strace -D -f --seccomp-bpf -o /dev/null -e trace=fsync,fdatasync -e inject=fsync,fdatasync:delay_enter=2s"
	must.Do(t, j.Write("rollcalld", fmt.Sprintf("#!/bin/sh\nexec %s %s \"$@\"\n", slowly, j.site.Options().Daemon)))
	must.Do(t, os.Chmod(j.Path("rollcalld"), 0o755))
	j.wrapper, err = j.Start("n01", `cp "$(command -v rollcall)" . &&
		exec ./rollcall run --private --hostfile hosts -- sh -c 'rollcall wait n01 alive -t 1m && echo protected'`)
	must.Do(t, err)
	j.finish("protected")
}

// TestJobSucceedsIfGuardIsKilledWithoutQuorum uses the default grace period. The job first runs calmly for longer than
// that period, so that no guard has asked the wrapper recently. All ranks finish their work.
func TestJobSucceedsIfGuardIsKilledWithoutQuorum(t *testing.T) {
	t.Parallel()
	site := startBareSite(t, cluster.Options{Nodes: 3})
	j := startPrivateJob(t, site, "", guardedRanks)
	j.awaitSteps(75, 0, "n01")
	for _, node := range site.Names() {
		j.signal(syscall.SIGSTOP, node, jobs.PrivateDaemon)
	}
	time.Sleep(2500 * time.Millisecond) // The leases end, but the guards ask for permits only after half of the grace period.
	j.signal(syscall.SIGKILL, "n03", "rollcall guard ")
	j.finish()
}

// fillQueue connects to the stopped daemon of a node until its kernel drops further connections, as the probes of a
// large job do in time.
func (j *privateJob) fillQueue(node string) {
	j.Helper()
	const connectionsMax = 70000 // No kernel's queue is longer.
	j.inside(node, `sed -n 's/.*"port":\([0-9]*\).*/\1/p' ${ROLLCALL_SOCKET%/*}/members > port; getent hosts `+node+` > address`)
	address := net.JoinHostPort(strings.Fields(j.read("address"))[0], strings.TrimSpace(j.read("port")))
	must.Do(j, j.site.Network().Inside("n01", func() error {
		for range connectionsMax {
			conn, err := net.DialTimeout("tcp", address, time.Second)
			if os.IsTimeout(err) {
				return nil
			} else if err != nil {
				return err
			}
			conn.Close()
		}
		return fmt.Errorf("%s accepts every connection", address)
	}))
}

// TestPrivateClustersShareNodes runs two jobs of one user and the site's daemons side by side, and ends the jobs in
// different ways.
func TestPrivateClustersShareNodes(t *testing.T) {
	t.Parallel()
	site := startBareSite(t, cluster.Options{Nodes: 3})
	first, second := startPrivateJob(t, site, "", guardedRanks), startPrivateJob(t, site, "", guardedRanks)
	first.expectSecrecy("n02")
	labtest.Start(t, site.Cluster)
	third := startPrivateJob(t, site, "", guardedRanks)
	if got := len(site.Processes("n02", jobs.PrivateDaemon)); got != 2 || strings.Contains(third.read("socket"), "private") {
		t.Errorf("n02 has %d private daemons, and the third job uses %s; want 2 and the site's daemon", got, third.read("socket"))
	}
	third.finish()
	must.Do(t, first.wrapper.Process.Kill())
	second.awaitSteps(3, 0, site.Names()...)
	if code := second.inside("n03", "rollcall wait 'n[01-03]' alive -t 1m"); code != 0 {
		t.Errorf("the second job's cluster has suffered: rollcall wait exits with %d", code)
	}
	must.Do(t, second.wrapper.Process.Signal(syscall.SIGTERM))
	must.Do(t, second.AwaitNoRemains(site.Names()...))
}

// TestPrivateClustersOfTwoUsersSurviveCrash starts the site's daemons after both jobs. All three clusters must notice the
// crash, and the end of one job must not affect the other.
func TestPrivateClustersOfTwoUsersSurviveCrash(t *testing.T) {
	t.Parallel()
	site := startBareSite(t, cluster.Options{Nodes: 3})
	otherUser, err := site.AddUser()
	must.Do(t, err)
	const flags = "--grace 1s --restart 1 --min-nodes 1"
	first, second := startPrivateJob(t, site, flags, guardedRanks), startPrivateJob(t, otherUser, flags, guardedRanks)
	labtest.Start(t, site.Cluster)
	const unreachable = 3
	if code := second.inside("n02", "rollcall view --socket "+first.read("socket")); code != unreachable {
		t.Errorf("rollcall view exits with %d for the other user's cluster, want %d", code, unreachable)
	}
	must.Do(t, site.Kill("n03"))
	first.awaitSteps(1, 1, "n01", "n02")
	second.awaitSteps(1, 1, "n01", "n02")
	first.finish("lost n03")
	if code := second.inside("n02", "rollcall wait n01,n02 alive -t 1m && ROLLCALL_SOCKET= rollcall wait n03 gone -t 1m"); code != 0 {
		t.Errorf("the second job's cluster or the site's has suffered: rollcall wait exits with %d", code)
	}
	second.finish("lost n03")
	must.Do(t, second.AwaitNoRemains("n01", "n02"))
}

// TestJobHasPrivateClusterIfSiteLacksOneNode runs on a site whose daemons cover the wrapper's node, but not n04.
func TestJobHasPrivateClusterIfSiteLacksOneNode(t *testing.T) {
	t.Parallel()
	site := startBareSite(t, cluster.Options{Nodes: 4})
	must.Do(t, site.Start("n01", "n02", "n03"))
	check := newPrivateJob(t, site)
	must.Do(t, check.Write("socket", ""))
	must.Do(t, check.Until("the site has a view", func() bool { return check.inside("n01", "rollcall wait 'n[01-03]' alive -t 5s") == 0 }))
	j := startPrivateJob(t, site, "--grace 1s --restart 1 --min-nodes 1", guardedRanks)
	must.Do(t, site.Kill("n04"))
	j.awaitSteps(1, 1, "n01", "n02", "n03")
	j.finish("lost n04")
}

// expectSecrecy checks that no command line, environment or file has the key of a node's daemon, and that another user
// cannot reach that daemon.
func (j *privateJob) expectSecrecy(node string) {
	j.Helper()
	var key []byte
	for _, pid := range j.site.Processes(node, jobs.PrivateDaemon) {
		if dir, _ := os.Readlink(fmt.Sprintf("/proc/%d/cwd", pid)); filepath.Base(dir) == filepath.Base(filepath.Dir(j.read("socket"))) {
			key, _ = os.ReadFile(fmt.Sprintf("/proc/%d/fd/3", pid))
		}
	}
	digits, found := strings.CutPrefix(strings.TrimSpace(string(key)), "rollcall-key-1:")
	if !found {
		j.Fatal("the daemon has no key")
	}
	secret, err := hex.DecodeString(digits)
	must.Do(j, err)
	n, err := j.site.Node(node)
	must.Do(j, err)
	var paths []string
	for _, pattern := range []string{n.Dir + "/tmp/*/*", n.Dir + "/tmp/*/*/*", j.Dir + "/*"} {
		matches, _ := filepath.Glob(pattern)
		paths = append(paths, matches...)
	}
	for _, name := range j.site.Names() {
		for _, pid := range j.site.Processes(name, "") {
			paths = append(paths, fmt.Sprintf("/proc/%d/cmdline", pid), fmt.Sprintf("/proc/%d/environ", pid))
		}
	}
	for _, path := range paths {
		if text, _ := os.ReadFile(path); strings.Contains(string(text), digits) ||
			strings.Contains(string(text), base64.StdEncoding.EncodeToString(secret)) {
			j.Errorf("%s contains the key", path)
		}
	}
	const otherUser = 65533
	var output strings.Builder
	cmd := exec.Command(labtest.Command("rollcall"), "view", "--socket", strings.TrimSpace(j.read("socket")))
	cmd.Dir, cmd.Stderr = "/", &output
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: otherUser, Gid: otherUser}}
	must.Do(j, j.site.StartOn(node, cmd))
	if cmd.Wait() == nil || !strings.Contains(output.String(), "permission denied") {
		j.Errorf("another user got %q, want a refusal", &output)
	}
}

// TestJobRunsWithoutItsPrivateCluster lists a host that does not exist, and has an inner wrapper.
func TestJobRunsWithoutItsPrivateCluster(t *testing.T) {
	t.Parallel()
	site := startBareSite(t, cluster.Options{Nodes: 2})
	j := newPrivateJob(t, site)
	must.Do(t, j.Write("hosts", "n01\nn02\nstranger\n"))
	j.start("--restart 1", "rollcall run -- echo it runs").finish("start a private cluster: ssh has ended before stranger answered", "it runs")
	if got := strings.Count(j.Printed(), "rollcall run:"); got != 1 {
		t.Errorf("the wrapper has printed %d messages, want one warning", got)
	}
	must.Do(t, j.AwaitNoRemains(site.Names()...))
}

// TestJobSurvivesInPlace lets the command itself learn of a loss.
func TestJobSurvivesInPlace(t *testing.T) {
	t.Parallel()
	site := startBareSite(t, cluster.Options{Nodes: 4})
	j := startPrivateJob(t, site, "--grace 1s --in-place", "sh -c 'sh launch & rollcall wait --any n02,n03 lost > lost; sleep 2; echo survived'")
	must.Do(t, site.Kill("n03"))
	must.Do(t, j.Until("the command has survived", func() bool { return strings.Contains(j.Printed(), "survived") }))
	j.finish()
	must.Do(t, j.AwaitNoRemains("n01", "n02", "n04"))
}

// TestGuardsOfJobInPlaceEndOnlyWithTheirWrapper starts the ranks through ssh. A second wrapper names a node, so it must
// notice the loss that the first one ignores.
func TestGuardsOfJobInPlaceEndOnlyWithTheirWrapper(t *testing.T) {
	t.Parallel()
	site := startBareSite(t, cluster.Options{Nodes: 6}) // A quorum remains even if a daemon is starved.
	j := startPrivateJob(t, site, "--grace 1s --in-place", "sh -c '(rollcall run --nodes n01,n04 -- sleep 600; echo code $?) & "+guardedRanks+"'")
	must.Do(t, site.Kill("n04"))
	must.Do(t, j.Until("the second wrapper has ended", func() bool { return strings.Contains(j.Printed(), "code 75") }))
	j.awaitSteps(5, 0, "n01", "n02", "n03")
	must.Do(t, site.Kill("n01"))
	j.awaitEndOfRanks("n02", "n03")
}

// TestSignalEndsJobWhilePrivateClusterStarts has an ssh that never answers. A shell leaves its loop after Ctrl-C only if
// the command dies by that signal.
func TestSignalEndsJobWhilePrivateClusterStarts(t *testing.T) {
	t.Parallel()
	site := startBareSite(t, cluster.Options{Nodes: 2})
	for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT} {
		j := newPrivateJob(t, site)
		must.Do(t, j.Write("ssh", "#!/bin/sh\necho > asked\nexec cat > /dev/null\n"))
		must.Do(t, os.Chmod(j.Path("ssh"), 0o755))
		wrapper, err := j.Start("n01", "PATH=$PWD:$PATH exec env --default-signal rollcall run --private --hostfile hosts -- echo it runs")
		must.Do(t, err)
		must.Do(t, j.Until("the wrapper waits for ssh", func() bool { return j.read("asked") != "" }))
		must.Do(t, wrapper.Process.Signal(signal))
		_, err = wrapper.ExitCode()
		must.Do(t, err)
		if status := wrapper.ProcessState.Sys().(syscall.WaitStatus); status.Signal() != signal || j.Printed() != "" {
			t.Errorf("after %v, the wrapper has %v and the output %q; want that signal and no output", signal, wrapper.ProcessState, j.Printed())
		}
		must.Do(t, j.AwaitNoRemains(site.Names()...))
	}
}

// TestPrivateClusterLeavesScratchDirectoryToJob copies a job's results out of TMPDIR, and then empties that directory.
// The job has one node, so that it can use the default directory, which the nodes of a lab share.
func TestPrivateClusterLeavesScratchDirectoryToJob(t *testing.T) {
	t.Parallel()
	j := newPrivateJob(t, startBareSite(t, cluster.Options{Nodes: 1}))
	must.Do(t, j.Write("work", `echo 42 > "$TMPDIR/result"
cp "$TMPDIR"/* . && echo copied
rm -rf "$TMPDIR"/*
rollcall wait n01 alive -t 30s && echo reached`))
	var err error
	j.wrapper, err = j.Start("n01", "unset ROLLCALL_TMPDIR; exec rollcall run --private --hostfile hosts -- sh work")
	must.Do(t, err)
	j.finish("copied", "reached")
}
