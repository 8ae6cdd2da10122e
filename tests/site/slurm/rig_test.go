package slurm

import (
	"bytes"
	"context"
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
	"rollcall/tests/lab/labtest"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
	"rollcall/tests/site/internal/slurmrig"
	"rollcall/view/hostlist"
)

// waitTimeout limits each wait. The longest wait is for Slurm to detect a silent node by itself.
const waitTimeout = 3 * time.Minute

// slurmdTimeout is SlurmdTimeout in slurm.conf, in seconds. A silent node prolongs a round of Slurm's pings to more
// than 10 s, and a round must take less than two thirds of the timeout. Otherwise Slurm can set a healthy node DOWN.
const slurmdTimeout = 30

func TestMain(m *testing.M) { labtest.Main(m.Run) }

// rig is a lab in which every node runs slurmd and the first node also runs slurmctld. All of them use temporary
// directories and are stopped when the test ends.
type rig struct {
	*testing.T
	*cluster.Cluster
	slurm     *slurmrig.Slurm
	dir       string
	slurmds   map[string]*service // slurmds is keyed by the node's name in the lab.
	slurmctld *service
}

// slurmName returns Slurm's name for a lab node. The names differ on purpose, to test the mapping between them.
func slurmName(node string) string { return "c" + strings.TrimLeft(node, "n0") }

// options holds the settings that differ between tests.
type options struct {
	nodes      int
	heads      int               // heads is cluster.Options.Heads.
	foundWait  time.Duration     // foundWait is cluster.Options.FoundWait.
	quarantine int               // quarantine is cluster.Options.Quarantine.
	rollcall   func(*rig) string // rollcall returns extra lines for the top of rollcall.toml.
	slurm      func(*rig) string // slurm returns extra lines for the end of slurm.conf.
}

func startRig(t *testing.T, o options) *rig {
	t.Helper()
	must.Suite(t, "site", "slurm")
	r := &rig{T: t, dir: t.TempDir(), slurmds: map[string]*service{}}
	r.Cluster = labtest.Build(t, cluster.Options{
		Nodes: o.nodes, Heads: o.heads, FoundWait: o.foundWait, Quarantine: o.quarantine,
		Interval: 20 * time.Millisecond, Extra: o.rollcall(r),
	})
	ctx, cancel := cluster.WithStartupTimeout(t.Context(), o.nodes)
	defer cancel()
	_, err := r.StartAndAgree(ctx)
	r.must(err)
	t.Cleanup(func() {
		for _, node := range r.Names() {
			r.killProcesses(node)
		}
	})
	r.slurm = &slurmrig.Slurm{Dir: r.dir, Controller: "n01", Settings: r.settings() + o.slurm(r), Name: slurmName, Launch: r.launch}
	r.slurm.Start(t, r.Names())
	r.until("all nodes are idle", func() bool { return r.inState("idle") == hostlist.Fold(r.slurmNames()) })
	return r
}

// slurmNames returns Slurm's names for all nodes of the lab.
func (r *rig) slurmNames() (names []string) {
	for _, node := range r.Names() {
		names = append(names, slurmName(node))
	}
	return names
}

func (r *rig) path(name string) string { return filepath.Join(r.dir, name) }

// settings returns the lines of slurm.conf that all tests of this package share.
func (r *rig) settings() string {
	var b strings.Builder
	fmt.Fprintf(&b, "SlurmctldHost=n01(%s)\nSelectType=select/linear\nSlurmdTimeout=%d\n", r.Nodes()[0].IPv4, slurmdTimeout)
	for _, n := range r.Nodes() {
		fmt.Fprintf(&b, "NodeName=%s NodeHostname=%s NodeAddr=%s CPUs=1 State=UNKNOWN\n", slurmName(n.Name), n.Name, n.IPv4)
	}
	fmt.Fprintf(&b, "PartitionName=all Nodes=%s Default=YES\n", hostlist.Fold(r.slurmNames()))
	return b.String()
}

// launch starts one of Slurm's daemons, and records those that tests stop.
func (r *rig) launch(node, program string, args ...string) {
	r.Helper()
	switch s := r.start(node, program, args...); program {
	case "slurmctld":
		r.slurmctld = s
	case "slurmd":
		r.slurmds[node] = s
	}
}

func (r *rig) write(name, text string) {
	r.Helper()
	r.must(os.WriteFile(r.path(name), []byte(text), 0o600))
}

func (r *rig) slurmd(node string, more ...string) {
	r.Helper()
	r.slurm.StartSlurmd(r.T, node, more...)
}

// crash disconnects a node and kills all its processes.
func (r *rig) crash(node string) time.Time {
	r.Helper()
	at := time.Now()
	_, err := r.Crash(node)
	r.slurmds[node].stop(syscall.SIGKILL)
	r.must(err)
	r.killProcesses(node)
	return at
}

// killProcesses kills all processes in a node's namespace. Jobs and their slurmstepd outlive the slurmd that started
// them.
func (r *rig) killProcesses(node string) {
	r.Helper()
	r.until("no process is left on "+node, func() bool {
		// The namespace may no longer exist.
		out, _ := exec.Command("ip", "netns", "pids", netlab.Namespace(r.Options().Lab, node)).Output()
		left := false
		for field := range strings.FieldsSeq(string(out)) {
			if pid, err := strconv.Atoi(field); err == nil && pid != os.Getpid() {
				left = syscall.Kill(pid, syscall.SIGKILL) == nil || left
			}
		}
		return !left
	})
}

// service is a background process that is stopped when the test ends.
type service struct {
	*exec.Cmd
	ended  chan struct{}
	output syncBuffer
}

// syncBuffer collects the output of a service. It is safe for concurrent use.
type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *syncBuffer) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(b)
}

func (s *syncBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

// command returns a command with the test's settings for Slurm and for the service.
func (r *rig) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	if name == "rollcall" {
		name = labtest.Command(name)
		if args[0] == "slurm" {
			args = append(args, "--config="+r.path("slurm.toml"))
		}
	}
	c := exec.CommandContext(ctx, name, args...)
	c.Env = append(os.Environ(), slurmrig.Env(r.dir))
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
	c := r.command(context.Background(), name, args...)
	s := &service{Cmd: c, ended: make(chan struct{})}
	c.Stdout, c.Stderr = &s.output, &s.output
	r.must(r.StartOn(node, c))
	go func() {
		defer close(s.ended)
		_ = c.Wait()
	}()
	r.Cleanup(func() {
		s.stop(syscall.SIGTERM)
		if r.Failed() {
			text := s.output.String()
			r.Logf("output of %s on %s:\n%s", name, node, text[max(0, len(text)-3000):])
		}
	})
	return s
}

// stop signals the service and waits for it to exit. It kills the service after 5 s.
func (s *service) stop(by syscall.Signal) {
	_ = s.Process.Signal(by)
	select {
	case <-s.ended:
	case <-time.After(5 * time.Second):
		_ = s.Process.Kill()
		<-s.ended
	}
}

// run runs a command on the node of slurmctld and returns its output. It fails the test if the command fails.
func (r *rig) run(name string, args ...string) string {
	r.Helper()
	out, err := r.try(name, args...)
	if err != nil {
		r.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return out
}

// try is like run, but returns the error.
func (r *rig) try(name string, args ...string) (string, error) {
	r.Helper()
	ctx, cancel := context.WithTimeout(r.Context(), waitTimeout)
	defer cancel()
	c := r.command(ctx, name, args...)
	var out, stderr bytes.Buffer
	c.Stdout, c.Stderr = &out, &stderr
	r.must(r.StartOn("n01", c))
	err := c.Wait()
	if err != nil {
		out.Write(stderr.Bytes())
	}
	return strings.TrimSpace(out.String()), err
}

// inState returns the nodes that sinfo lists in a state, whether or not they are responding.
func (r *rig) inState(state string) string {
	r.Helper()
	return r.run("sinfo", "--noheader", "--partition=all", "--states="+state, "--format=%N")
}

// until polls until ok returns true, and returns the current time.
func (r *rig) until(what string, ok func() bool) time.Time {
	r.Helper()
	must.Await(r, waitTimeout, what, ok)
	return time.Now()
}

func (r *rig) must(err error) {
	r.Helper()
	must.Do(r, err)
}
