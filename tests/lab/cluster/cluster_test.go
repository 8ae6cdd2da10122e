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

// pretendDaemon in the environment makes the test binary stand for rollcalld.
const pretendDaemon = "ROLLCALL_TEST_PRETEND_DAEMON"

func TestMain(m *testing.M) {
	if os.Getenv(pretendDaemon) != "" {
		end := make(chan os.Signal, 1)
		signal.Notify(end, syscall.SIGTERM)
		fmt.Println("started with", os.Args[1:])
		<-end
		fmt.Println("ended")
		return
	}
	os.Exit(m.Run())
}

// up makes a cluster of daemons that only wait for their end.
func up(t *testing.T, nodes int) *Cluster { return upTied(t, nodes, false) }

func upTied(t *testing.T, nodes int, tied bool) *Cluster {
	t.Helper()
	if os.Geteuid() != 0 {
		missing(t, "needs root to make network namespaces")
	}
	t.Setenv(pretendDaemon, "1")
	self, err := os.Executable()
	must.Do(t, err)
	c, err := Up(Options{Lab: fmt.Sprintf("u%d", os.Getpid()), Nodes: nodes, Daemon: self, Tied: tied})
	if err != nil {
		missing(t, err.Error())
	}
	t.Cleanup(func() {
		if err := c.Down(); err != nil {
			t.Error(err)
		}
		if _, err := os.Stat(labDir(c.options.Lab)); !os.IsNotExist(err) {
			t.Errorf("state left: %v", err)
		}
		labs, err := netlab.Remains()
		if err != nil || strings.Contains(strings.Join(labs, " "), c.options.Lab) {
			t.Errorf("pins left: %v, %v", labs, err)
		}
	})
	return c
}

func missing(t *testing.T, why string) {
	t.Helper()
	if os.Getenv("ROLLCALL_REQUIRE_BPF") == "1" {
		t.Fatal(why)
	}
	t.Skip(why)
}

// namespaceOf reads which network namespace a process is in.
func namespaceOf(t *testing.T, pid any) string {
	t.Helper()
	s, err := os.Readlink(fmt.Sprintf("/proc/%v/ns/net", pid))
	must.Do(t, err)
	return s
}

func TestDaemonsRunInNamespacesOfTheirOwn(t *testing.T) {
	c := up(t, 4)
	// Not "self": that is the process's first thread, which may be the one that starts daemons.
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

// A parent-death signal comes with the end of the thread that started the child; the Go
// runtime ends threads of its own accord.
func TestTiedDaemonsOutliveThreads(t *testing.T) {
	c := upTied(t, 8, true)
	for range 4 {
		var wg sync.WaitGroup
		for range 32 {
			wg.Go(func() {
				runtime.LockOSThread() // the thread ends with the goroutine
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

func TestFaultsOfDaemons(t *testing.T) {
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
		{"end", func(names ...string) error { return c.End(syscall.SIGKILL, names...) }, "ended"},
		{"restart", c.Restart, "running"},
		{"halt", func(names ...string) error { _, err := c.Halt(names...); return err }, "stopped"},
		{"kill", c.Kill, "off"},
		{"boot", c.Boot, "running"},
	}
	for _, s := range steps {
		if s.name == "restart" { // whatever is pinned must survive it
			must.Do(t, os.MkdirAll(filepath.Join(n.PinDir(), "kept"), 0o750))
		}
		if err := s.do(n.Name); err != nil {
			t.Fatalf("%s: %v", s.name, err)
		}
		await(t, n, s.want)
		_, err := os.Stat(filepath.Join(n.PinDir(), "kept"))
		if s.name == "restart" && err != nil {
			t.Errorf("restart lost what was pinned: %v", err)
		}
		if link, err := c.Network().Link(n.Name); s.name == "halt" && (err != nil || link.Gate != netlab.Closed) {
			t.Errorf("link of a halted node: %v, %v", link, err)
		}
		if s.name == "kill" && !os.IsNotExist(err) {
			t.Errorf("pins of a killed node: %v", err)
		}
	}
	if n.PID() == first {
		t.Error("the daemon was never replaced")
	}
	if err := c.Boot(n.Name); err == nil {
		t.Error("booted a node that is up")
	}
	for _, other := range []*Node{c.Nodes()[0], c.Nodes()[2]} {
		if other.Daemon() != "running" {
			t.Errorf("%s is %s", other.Name, other.Daemon())
		}
	}
	if err := c.Kill("nobody"); err == nil {
		t.Error("killed a node that does not exist")
	}
}

// await polls what no event tells: a stopped process says nothing.
func await(t *testing.T, n *Node, want string) {
	t.Helper()
	for end := time.Now().Add(patience); n.Daemon() != want; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%s is %s, want %s", n.Name, n.Daemon(), want)
		}
	}
}

func TestAnotherProcessWithTheNumberIsNotTheDaemon(t *testing.T) {
	p, err := identify(os.Getpid())
	must.Do(t, err)
	n := &Node{Dir: t.TempDir()}
	n.Name = "n01"
	if n.PID() != 0 {
		t.Error("a daemon without a record")
	}
	must.Do(t, writeJSON(n.pidFile(), p))
	if n.PID() != os.Getpid() {
		t.Error("the recorded process is not found")
	}
	p.Start--
	must.Do(t, writeJSON(n.pidFile(), p))
	if _, err := n.hold(); n.PID() != 0 || !errors.Is(err, errEnded) {
		t.Errorf("a process that started at another time is taken for the daemon: %v", err)
	}
}

func TestDownFindsWhatACrashLeft(t *testing.T) {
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
	s.Options.Tied, s.Maker = true, parent // as if that process took care of it
	must.Do(t, writeJSON(filepath.Join(labDir(lab), "state.json"), s))
	if err := Down(lab); !errors.Is(err, ErrHeld) {
		t.Errorf("down of a lab that another process holds: %v", err)
	}
	s.Maker.Start-- // it has ended
	must.Do(t, writeJSON(filepath.Join(labDir(lab), "state.json"), s))
	must.Do(t, Down(lab))
	if _, err := identify(pid); !errors.Is(err, errEnded) {
		t.Errorf("a daemon still runs: %v", err)
	}
	if _, err := Find(lab); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("find after down: %v", err)
	}
	if err := Down(lab); err != nil {
		t.Errorf("down again: %v", err)
	}
}

func TestFindSeesTheSameCluster(t *testing.T) {
	c := up(t, 2)
	found, err := Find(c.options.Lab)
	must.Do(t, err)
	defer found.Close()
	must.Do(t, found.Cut(netlab.ClosedOut, "n02"))
	if l, err := c.Network().Link("n02"); err != nil || l.Gate != netlab.ClosedOut {
		t.Errorf("link reads %v, %v", l, err)
	}
	if a, b := c.Nodes()[1], found.Nodes()[1]; a.PID() == 0 || a.PID() != b.PID() || a.Socket() != b.Socket() {
		t.Errorf("%+v and %+v differ", a, b)
	}
	if _, err := Build(c.options); err == nil || !strings.Contains(err.Error(), "stands already") {
		t.Errorf("build over a standing lab: %v", err)
	}
}

func TestDaemonThatEndsAtOnceIsNamed(t *testing.T) {
	if os.Geteuid() != 0 {
		missing(t, "needs root to make network namespaces")
	}
	_, err := Up(Options{Lab: fmt.Sprintf("v%d", os.Getpid()), Nodes: 2, Daemon: "/nonexistent/rollcalld"})
	if err == nil || !strings.Contains(err.Error(), "/nonexistent/rollcalld") {
		t.Errorf("start of a missing daemon: %v", err)
	}
	if labs, err := Labs(); err != nil || strings.Contains(strings.Join(labs, " "), fmt.Sprintf("v%d", os.Getpid())) {
		t.Errorf("left after a failed start: %v, %v", labs, err)
	}
}

// TestMachinesOnNodes: who wants virtual machines on a node that there is not learns so before anything is made.
func TestMachinesOnNodes(t *testing.T) {
	_, err := Build(Options{Lab: fmt.Sprintf("w%d", os.Getpid()), Nodes: 2, Machines: []string{"n03"}, Daemon: "none"})
	if err == nil || !strings.Contains(err.Error(), `no node "n03"`) {
		t.Error(err)
	}
}

// TestFittingIntervals: each is the shortest that the processors keep up with, down to the shortest there is.
func TestFittingIntervals(t *testing.T) {
	keepsUp := func(nodes, processors int, interval time.Duration) bool {
		return float64(nodes)/interval.Seconds() <= float64(load*processors)
	}
	for _, processors := range []int{1, 2, 64} {
		last := time.Duration(0)
		for nodes := 1; nodes <= 4096; nodes *= 2 {
			got := fitting(nodes, processors)
			if got < last {
				t.Errorf("%d nodes on %d processors: %v, fewer nodes %v", nodes, processors, got, last)
			}
			last = got
			for _, i := range intervals {
				if shorter := i < got; shorter && keepsUp(nodes, processors, i) || i == got && !keepsUp(nodes, processors, i) && got != intervals[len(intervals)-1] {
					t.Errorf("%d nodes on %d processors: %v, of %v", nodes, processors, got, i)
				}
			}
		}
		if first := fitting(1, processors); first != intervals[0] {
			t.Errorf("one node on %d processors: %v", processors, first)
		}
	}
	if got, last := fitting(1<<20, 1), intervals[len(intervals)-1]; got != last {
		t.Errorf("more nodes than a processor can keep up with: %v", got)
	}
}

// firstThreadEnds makes this program one whose first thread ends at once, and whose others do with its input.
const firstThreadEnds = "ROLLCALL_TEST_FIRST_THREAD_ENDS"

func init() { // runs in the first thread
	if os.Getenv(firstThreadEnds) == "" {
		return
	}
	runtime.GOMAXPROCS(2) // one is lost with the thread
	go func() {
		io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	unix.RawSyscall(unix.SYS_EXIT, 0, 0, 0)
}

// TestEndsWithItsLastThread: a process whose first thread is gone has not ended while another has its sockets.
func TestEndsWithItsLastThread(t *testing.T) {
	self, err := os.Executable()
	must.Do(t, err)
	d := exec.Command(self)
	d.Env = append(os.Environ(), firstThreadEnds+"=1")
	in, err := d.StdinPipe()
	must.Do(t, err)
	must.Do(t, d.Start())
	for end := time.Now().Add(patience); ; time.Sleep(time.Millisecond) { // no event tells of a thread's end
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", d.Process.Pid))
		if err != nil || time.Now().After(end) {
			t.Fatalf("the first thread did not end: %s, %v", stat, err)
		}
		if strings.Contains(string(stat), ") Z ") {
			break
		}
	}
	p, err := identify(d.Process.Pid)
	if err != nil {
		t.Fatalf("others run: %v", err)
	}
	h, err := p.open()
	must.Do(t, err)
	defer h.close()
	in.Close()
	must.Do(t, h.wait(patience))
	if _, err := p.open(); !errors.Is(err, errEnded) { // not reaped yet
		t.Errorf("all ended: %v", err)
	}
	if err := d.Wait(); err != nil {
		t.Error(err)
	}
}
