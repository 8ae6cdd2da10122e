package slurm

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/netlab"
	"rollcall/view/hostlist"
)

// patience bounds a wait for what must happen; the longest is for Slurm to notice by itself that a node is silent.
const patience = 3 * time.Minute

// slurmdTimeout is that of slurm.conf, in seconds.
const slurmdTimeout = 10

// rig is a lab whose nodes run slurmd; the first one runs slurmctld as well. All of it has places of its own, and ends
// with the test.
type rig struct {
	*testing.T
	*cluster.Cluster
	binaries, dir string
	slurmds       map[string]*service // by the lab's name of the node
	slurmctld     *service
}

// inSlurm is how Slurm calls a node of the lab: otherwise, so that one has to be found for the other.
func inSlurm(node string) string { return "c" + strings.TrimLeft(node, "n0") }

// options are what tests need beside the usual.
type options struct {
	nodes    int
	rollcall func(*rig) string // further lines for the top of rollcall.toml
	slurm    func(*rig) string // and for the end of slurm.conf
}

func stand(t *testing.T, o options) *rig {
	t.Helper()
	if os.Getenv("ROLLCALL_SITE") != "1" {
		t.Skip("needs software of a site: make test-site")
	}
	r := &rig{T: t, binaries: t.TempDir(), dir: t.TempDir(), slurmds: map[string]*service{}}
	build := exec.Command("go", "build", "-buildvcs=false", "-o", r.binaries, "rollcall/cmd/rollcalld", "rollcall/cmd/rollcall", "rollcall/cmd/rollcall-vmd")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the commands: %v\n%s", err, out)
	}
	var err error
	r.Cluster, err = cluster.Up(cluster.Options{
		Lab: fmt.Sprintf("s%d", os.Getpid()), Nodes: o.nodes, Interval: 20 * time.Millisecond, Daemon: filepath.Join(r.binaries, "rollcalld"), Tied: true,
		Extra: o.rollcall(r),
	})
	r.must(err)
	t.Cleanup(func() {
		for _, node := range r.Names() {
			r.endJobs(node)
		}
		r.must(r.Down())
	})
	r.configure(o.slurm(r))
	r.start("n01", "munged", "--foreground", "--force", "--key-file="+r.path("munge.key"), "--socket="+r.path("munge.socket"),
		"--pid-file="+r.path("munged.pid"), "--log-file="+r.path("munged.log"), "--seed-file="+r.path("munged.seed"))
	r.until("munged listens", func() bool { _, err := os.Stat(r.path("munge.socket")); return err == nil })
	r.slurmctld = r.start("n01", "slurmctld", "-D")
	for _, node := range r.Names() {
		r.slurmd(node)
	}
	r.until("all nodes are idle", func() bool { return r.inState("idle") == hostlist.Fold(r.inSlurm()) })
	return r
}

// inSlurm is how Slurm calls all nodes of the lab.
func (r *rig) inSlurm() (names []string) {
	for _, node := range r.Names() {
		names = append(names, inSlurm(node))
	}
	return names
}

func (r *rig) path(name string) string { return filepath.Join(r.dir, name) }

func (r *rig) configure(further string) {
	r.Helper()
	host, err := os.Hostname()
	r.must(err)
	var nodes strings.Builder
	for _, n := range r.Nodes() {
		fmt.Fprintf(&nodes, "NodeName=%s NodeHostname=%s NodeAddr=%s CPUs=1 State=UNKNOWN\n", inSlurm(n.Name), n.Name, n.IPv4)
	}
	r.write("slurm.conf", fmt.Sprintf(`ClusterName=lab
SlurmctldHost=%s(%s)
SlurmUser=root
AuthInfo=socket=%s
SlurmctldPidFile=%[4]s/slurmctld.pid
SlurmdPidFile=%[4]s/%%n.pid
StateSaveLocation=%[4]s/state
SlurmdSpoolDir=%[4]s/%%n
ProctrackType=proctrack/linuxproc
TaskPlugin=task/none
SelectType=select/linear
ReturnToService=0
SlurmdTimeout=%[5]d
%[6]sPartitionName=all Nodes=%[8]s Default=YES
%[7]s`, host, r.Nodes()[0].IPv4, r.path("munge.socket"), r.dir, slurmdTimeout, nodes.String(), further, hostlist.Fold(r.inSlurm())))
	r.write("slurm.toml", fmt.Sprintf("state_dir = %q\n", r.dir))
	r.write("cgroup.conf", "CgroupPlugin=cgroup/v1\n") // which wants nothing of the machine's
	key := make([]byte, 128)
	_, _ = rand.Read(key)
	r.write("munge.key", string(key))
	r.must(os.Mkdir(r.path("state"), 0o700))
}

func (r *rig) write(name, text string) {
	r.Helper()
	r.must(os.WriteFile(r.path(name), []byte(text), 0o600))
}

func (r *rig) slurmd(node string, more ...string) {
	r.Helper()
	r.must(os.MkdirAll(r.path(inSlurm(node)), 0o700))
	r.slurmds[node] = r.start(node, "slurmd", append([]string{"-D", "-N", inSlurm(node)}, more...)...)
}

// crash cuts a node off and ends all that runs on it.
func (r *rig) crash(node string) time.Time {
	r.Helper()
	at := time.Now()
	_, err := r.Crash(node)
	r.slurmds[node].end(syscall.SIGKILL)
	r.must(err)
	r.endJobs(node)
	return at
}

// endJobs ends what is left on a node. Jobs and their slurmstepd outlive the slurmd that started them.
func (r *rig) endJobs(node string) {
	r.Helper()
	r.until("nothing runs on "+node, func() bool {
		out, _ := exec.Command("ip", "netns", "pids", netlab.Namespace(r.Options().Lab, node)).Output() // it may be gone
		left := false
		for field := range strings.FieldsSeq(string(out)) {
			if pid, err := strconv.Atoi(field); err == nil && pid != os.Getpid() {
				left = syscall.Kill(pid, syscall.SIGKILL) == nil || left
			}
		}
		return !left
	})
}

// service is a process that ends with the test at the latest.
type service struct {
	*exec.Cmd
	ended chan struct{}
	said  said
}

// said is what a service writes.
type said struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *said) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(b)
}

func (s *said) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

// command is one for a node of the lab.
func (r *rig) command(ctx context.Context, node, name string, args ...string) *exec.Cmd {
	if name == "rollcall" {
		name = filepath.Join(r.binaries, name)
		if args[0] == "slurm" {
			args = append(args, "--config="+r.path("slurm.toml"))
		}
	}
	c := exec.CommandContext(ctx, name, args...)
	c.Env = append(os.Environ(), "SLURM_CONF="+r.path("slurm.conf"), "ROLLCALL_SOCKET="+r.socket(node))
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return c
}

func (r *rig) socket(node string) string {
	n, err := r.Node(node)
	r.must(err)
	return n.Socket()
}

func (r *rig) start(node, name string, args ...string) *service {
	r.Helper()
	c := r.command(context.Background(), node, name, args...)
	s := &service{Cmd: c, ended: make(chan struct{})}
	c.Stdout, c.Stderr = &s.said, &s.said
	r.must(r.Network().Start(node, c))
	go func() {
		defer close(s.ended)
		_ = c.Wait()
	}()
	r.Cleanup(func() {
		s.end(syscall.SIGTERM)
		if r.Failed() {
			text := s.said.String()
			r.Logf("%s %s said last:\n%s", name, node, text[max(0, len(text)-3000):])
		}
	})
	return s
}

// end returns when the service has ended.
func (s *service) end(by syscall.Signal) {
	_ = s.Process.Signal(by)
	select {
	case <-s.ended:
	case <-time.After(5 * time.Second):
		_ = s.Process.Kill()
		<-s.ended
	}
}

// ask runs a command where slurmctld is, and returns what it prints.
func (r *rig) ask(name string, args ...string) string {
	r.Helper()
	out, err := r.try(name, args...)
	if err != nil {
		r.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return out
}

// try is ask where the command may fail.
func (r *rig) try(name string, args ...string) (string, error) {
	r.Helper()
	ctx, cancel := context.WithTimeout(r.Context(), patience)
	defer cancel()
	c := r.command(ctx, "n01", name, args...)
	var out, said bytes.Buffer
	c.Stdout, c.Stderr = &out, &said
	r.must(r.Network().Start("n01", c))
	err := c.Wait()
	if err != nil {
		out.Write(said.Bytes())
	}
	return strings.TrimSpace(out.String()), err
}

// inState lists the lab's nodes that sinfo has in a state, be they silent or not.
func (r *rig) inState(state string) string {
	r.Helper()
	return r.ask("sinfo", "--noheader", "--partition=all", "--states="+state, "--format=%N")
}

// until waits for what nobody tells of.
func (r *rig) until(what string, ok func() bool) time.Time {
	r.Helper()
	for began := time.Now(); !ok(); time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > patience {
			r.Fatalf("not within %v: %s", patience, what)
		}
	}
	return time.Now()
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}
