package cluster

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
)

// fakeDaemonEnv is the environment variable that makes the test binary act as a fake rollcalld.
const fakeDaemonEnv = "ROLLCALL_TEST_PRETEND_DAEMON"

func TestMain(m *testing.M) {
	if os.Getenv(fakeDaemonEnv) != "" {
		end := make(chan os.Signal, 1)
		signal.Notify(end, syscall.SIGTERM)
		fmt.Println("started with", os.Args[1:])
		<-end
		fmt.Println("ended")
		return
	}
	os.Exit(m.Run())
}

// up creates a cluster of fake daemons, which only wait for SIGTERM.
func up(t *testing.T, nodes int) *Cluster { return upTied(t, nodes, false) }

func upTied(t *testing.T, nodes int, tied bool) *Cluster {
	t.Helper()
	if os.Geteuid() != 0 {
		skipOrFail(t, "root is required to create network namespaces")
	}
	t.Setenv(fakeDaemonEnv, "1")
	self, err := os.Executable()
	must.Do(t, err)
	c, err := Up(Options{Lab: fmt.Sprintf("u%d", os.Getpid()), Nodes: nodes, Daemon: self, DieWithParent: tied})
	if err != nil {
		skipOrFail(t, err.Error())
	}
	t.Cleanup(func() {
		if err := c.Down(); err != nil {
			t.Error(err)
		}
		if _, err := os.Stat(labDir(c.options.Lab)); !os.IsNotExist(err) {
			t.Errorf("the state directory was not removed: %v", err)
		}
		labs, err := netlab.List()
		if err != nil || strings.Contains(strings.Join(labs, " "), c.options.Lab) {
			t.Errorf("the pins were not removed: %v, %v", labs, err)
		}
	})
	return c
}

func skipOrFail(t *testing.T, why string) {
	t.Helper()
	must.Need(t, "needs the lab", errors.New(why))
}

// namespaceOf returns the network namespace of a process.
func namespaceOf(t *testing.T, pid any) string {
	t.Helper()
	s, err := os.Readlink(fmt.Sprintf("/proc/%v/ns/net", pid))
	must.Do(t, err)
	return s
}

func TestDaemonsRunInNamespacesOfTheirOwn(t *testing.T) {
	c := up(t, 4)
	// /proc/self would refer to the main thread, which may be the one that enters namespaces to start daemons.
	seen := map[string]string{namespaceOf(t, "thread-self"): "this test"}
	for _, n := range c.Nodes() {
		if n.Daemon() != "running" {
			t.Errorf("%s is %s", n.Name, n.Daemon())
		}
		ns := namespaceOf(t, n.PID())
		if other := seen[ns]; other != "" {
			t.Errorf("%s shares its namespace with %s", n.Name, other)
		}
		seen[ns] = n.Name
	}
}

// TestCrashLetsNoProcessReact starts many pairs of processes, of which each writes a file as soon as the other ends.
func TestCrashLetsNoProcessReact(t *testing.T) {
	const pairs = 50
	c, dir := up(t, 1), t.TempDir()
	script := exec.Command("bash", "-c", fmt.Sprintf(`for _ in {1..%d}; do
		(exec 3> >(echo >>started; read; echo >>reacted); wait $!; echo >>reacted) &
	done; wait`, pairs))
	script.Dir = dir
	must.Do(t, c.StartOn("n01", script))
	must.Await(t, time.Minute, "all pairs run", func() bool { text, _ := os.ReadFile(dir + "/started"); return len(text) == pairs })
	_, err := c.Crash("n01")
	must.Do(t, err)
	_ = script.Wait()
	if text, _ := os.ReadFile(dir + "/reacted"); len(text) > 0 {
		t.Errorf("%d processes reacted to the crash of their own node", len(text))
	}
}

// TestTiedDaemonsOutliveThreads checks that daemons survive when the Go runtime ends threads. The kernel sends the
// parent-death signal when the thread that started the child exits, not when the process does.
func TestTiedDaemonsOutliveThreads(t *testing.T) {
	c := upTied(t, 8, true)
	for range 4 {
		var wg sync.WaitGroup
		for range 32 {
			wg.Go(func() {
				runtime.LockOSThread() // The thread exits with the goroutine.
				time.Sleep(time.Millisecond)
			})
		}
		wg.Wait()
	}
	for _, n := range c.Nodes() {
		if n.Daemon() != "running" {
			t.Errorf("%s is %s", n.Name, n.Daemon())
		}
	}
}

func TestDaemonStateAfterEachFault(t *testing.T) {
	c := up(t, 3)
	n := c.Nodes()[1]
	first := n.PID()
	steps := []struct {
		name string
		do   func(...string) error
		want string
	}{
		{"stop", func(names ...string) error { return c.Signal(syscall.SIGSTOP, names...) }, "stopped"},
		{"cont", func(names ...string) error { return c.Signal(syscall.SIGCONT, names...) }, "running"},
		{"restart", c.Restart, "running"},
		{"end", func(names ...string) error { return c.Terminate(syscall.SIGKILL, names...) }, "ended"},
		{"restart", c.Restart, "running"},
		{"halt", func(names ...string) error { _, err := c.Halt(names...); return err }, "stopped"},
		{"kill", c.Kill, "off"},
		{"boot", c.Boot, "running"},
	}
	for _, s := range steps {
		if s.name == "restart" { // A restart must preserve pinned objects.
			must.Do(t, os.MkdirAll(filepath.Join(n.PinDir(), "kept"), 0o750))
		}
		if err := s.do(n.Name); err != nil {
			t.Fatalf("%s: %v", s.name, err)
		}
		await(t, n, s.want)
		_, err := os.Stat(filepath.Join(n.PinDir(), "kept"))
		if s.name == "restart" && err != nil {
			t.Errorf("the restart removed a pin: %v", err)
		}
		if link, err := c.Network().Link(n.Name); s.name == "halt" && (err != nil || link.Gate != netlab.Closed) {
			t.Errorf("the link of a halted node is %v (%v), want closed", link, err)
		}
		if s.name == "kill" && !os.IsNotExist(err) {
			t.Errorf("the pins of a killed node were not removed: %v", err)
		}
	}
	if n.PID() == first {
		t.Error("the daemon was never replaced")
	}
	if err := c.Boot(n.Name); err == nil {
		t.Error("Boot succeeded for a running node")
	}
	for _, other := range []*Node{c.Nodes()[0], c.Nodes()[2]} {
		if other.Daemon() != "running" {
			t.Errorf("%s is %s", other.Name, other.Daemon())
		}
	}
	if err := c.Kill("nobody"); err == nil {
		t.Error("Kill succeeded for an unknown node")
	}
}

// await polls until the daemon is in the wanted state. There is no event to wait for when a process is stopped.
func await(t *testing.T, n *Node, want string) {
	t.Helper()
	for end := time.Now().Add(exitTimeout); n.Daemon() != want; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%s is %s, want %s", n.Name, n.Daemon(), want)
		}
	}
}

func TestReusedPIDIsNotTheDaemon(t *testing.T) {
	p, err := identify(os.Getpid())
	must.Do(t, err)
	n := &Node{Dir: t.TempDir()}
	n.Name = "n01"
	if n.PID() != 0 {
		t.Error("PID is not 0 although there is no pid file")
	}
	must.Do(t, writeJSON(n.pidFile(), p))
	if n.PID() != os.Getpid() {
		t.Error("PID did not find the recorded process")
	}
	p.Start--
	must.Do(t, writeJSON(n.pidFile(), p))
	if _, err := n.openDaemon(); n.PID() != 0 || !errors.Is(err, errNotRunning) {
		t.Errorf("a process with a different start time was mistaken for the daemon: %v", err)
	}
}

func TestDownRemovesAbandonedLab(t *testing.T) {
	c := up(t, 3)
	lab := c.options.Lab
	pid := c.Nodes()[0].PID()
	s, err := readState(lab)
	must.Do(t, err)
	labs, err := Labs()
	if err != nil || !strings.Contains(strings.Join(labs, " "), lab) {
		t.Errorf("labs %v, %v; want %s among them", labs, err, lab)
	}

	parent, err := identify(os.Getppid())
	must.Do(t, err)
	s.Options.DieWithParent, s.Creator = true, parent // Pretend that the parent process owns the lab.
	must.Do(t, writeJSON(filepath.Join(labDir(lab), "state.json"), s))
	if err := Down(lab); !errors.Is(err, ErrInUse) {
		t.Errorf("Down of a lab that another process owns returned %v, want ErrInUse", err)
	}
	s.Creator.Start-- // Pretend that the owner has exited.
	must.Do(t, writeJSON(filepath.Join(labDir(lab), "state.json"), s))
	must.Do(t, Down(lab))
	if _, err := identify(pid); !errors.Is(err, errNotRunning) {
		t.Errorf("a daemon is still running: %v", err)
	}
	if _, err := Find(lab); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Find after Down returned %v, want ErrNotExist", err)
	}
	if err := Down(lab); err != nil {
		t.Errorf("the second Down failed: %v", err)
	}
}

func TestFindSeesTheSameCluster(t *testing.T) {
	c := up(t, 2)
	found, err := Find(c.options.Lab)
	must.Do(t, err)
	defer found.Close()
	must.Do(t, found.Cut(netlab.ClosedOut, "n02"))
	if l, err := c.Network().Link("n02"); err != nil || l.Gate != netlab.ClosedOut {
		t.Errorf("got link %v, error %v", l, err)
	}
	if a, b := c.Nodes()[1], found.Nodes()[1]; a.PID() == 0 || a.PID() != b.PID() || a.Socket() != b.Socket() {
		t.Errorf("%+v and %+v differ", a, b)
	}
	if _, err := Build(c.options); err == nil || !strings.Contains(err.Error(), "already exists") {
		t.Errorf("Build of an existing lab returned %v", err)
	}
}

func TestUpReportsMissingBinary(t *testing.T) {
	if os.Geteuid() != 0 {
		skipOrFail(t, "root is required to create network namespaces")
	}
	_, err := Up(Options{Lab: fmt.Sprintf("v%d", os.Getpid()), Nodes: 2, Daemon: "/nonexistent/rollcalld"})
	if err == nil || !strings.Contains(err.Error(), "/nonexistent/rollcalld") {
		t.Errorf("Up with a missing binary returned %v", err)
	}
	if labs, err := Labs(); err != nil || strings.Contains(strings.Join(labs, " "), fmt.Sprintf("v%d", os.Getpid())) {
		t.Errorf("labs after a failed start: %v, %v", labs, err)
	}
}

// TestBuildRejectsUnknownVMHost checks that Build fails if Options.VMHosts names a node that does not exist.
func TestBuildRejectsUnknownVMHost(t *testing.T) {
	_, err := Build(Options{Lab: fmt.Sprintf("w%d", os.Getpid()), Nodes: 2, VMHosts: []string{"n03"}, Daemon: "none"})
	if err == nil || !strings.Contains(err.Error(), `no node "n03"`) {
		t.Error(err)
	}
}

// TestDefaultInterval checks that the default is the shortest interval that the CPUs can sustain, or the longest
// candidate if they can sustain none.
func TestDefaultInterval(t *testing.T) {
	keepsUp := func(nodes, cpus int, interval time.Duration) bool {
		return float64(nodes)/interval.Seconds() <= float64(heartbeatsPerCPU*cpus)
	}
	for _, cpus := range []int{1, 2, 64} {
		last := time.Duration(0)
		for nodes := 1; nodes <= 4096; nodes *= 2 {
			got := defaultInterval(nodes, cpus)
			if got < last {
				t.Errorf("%d nodes on %d CPUs get %v, but fewer nodes get %v", nodes, cpus, got, last)
			}
			last = got
			for _, i := range intervals {
				shorter := i < got
				if shorter && keepsUp(nodes, cpus, i) || i == got && !keepsUp(nodes, cpus, i) && got != intervals[len(intervals)-1] {
					t.Errorf("%d nodes on %d CPUs get %v, which is wrong given candidate %v", nodes, cpus, got, i)
				}
			}
		}
		if first := defaultInterval(1, cpus); first != intervals[0] {
			t.Errorf("one node on %d CPUs gets %v, want the shortest interval", cpus, first)
		}
	}
	if got, last := defaultInterval(1<<20, 1), intervals[len(intervals)-1]; got != last {
		t.Errorf("an overloaded CPU gets %v, want the longest interval", got)
	}
}

// exitMainThreadEnv is the environment variable that makes the test binary exit its main thread immediately. The other
// threads exit when standard input is closed.
const exitMainThreadEnv = "ROLLCALL_TEST_FIRST_THREAD_ENDS"

func init() { // init runs on the main thread.
	if os.Getenv(exitMainThreadEnv) == "" {
		return
	}
	runtime.GOMAXPROCS(2) // One P is lost together with the thread.
	go func() {
		io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	unix.RawSyscall(unix.SYS_EXIT, 0, 0, 0)
}

// TestProcessRunsUntilLastThreadExits checks that a process whose main thread has exited still counts as running,
// because its other threads keep its sockets open.
func TestProcessRunsUntilLastThreadExits(t *testing.T) {
	self, err := os.Executable()
	must.Do(t, err)
	d := exec.Command(self)
	d.Env = append(os.Environ(), exitMainThreadEnv+"=1")
	in, err := d.StdinPipe()
	must.Do(t, err)
	must.Do(t, d.Start())
	// Poll, because there is no event for the exit of a thread.
	for end := time.Now().Add(exitTimeout); ; time.Sleep(time.Millisecond) {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", d.Process.Pid))
		if err != nil || time.Now().After(end) {
			t.Fatalf("the main thread did not exit: %s, %v", stat, err)
		}
		if strings.Contains(string(stat), ") Z ") {
			break
		}
	}
	p, err := identify(d.Process.Pid)
	if err != nil {
		t.Fatalf("identify failed although other threads are running: %v", err)
	}
	h, err := p.open()
	must.Do(t, err)
	defer h.close()
	in.Close()
	must.Do(t, h.wait(exitTimeout))
	if _, err := p.open(); !errors.Is(err, errNotRunning) { // The process has not been reaped yet.
		t.Errorf("open returned %v after all threads exited, want errNotRunning", err)
	}
	if err := d.Wait(); err != nil {
		t.Error(err)
	}
}

func TestNodesAreDividedAmongGroups(t *testing.T) {
	o := Options{Nodes: 8, Groups: 2}
	if err := o.resolveSize(); err != nil || o.PerGroup != 4 {
		t.Errorf("got groups of %d nodes, and the error %v", o.PerGroup, err)
	}
}
