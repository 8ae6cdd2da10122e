package proctree

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"rollcall/tests/must"
)

// recorder awaits the programs with the name "launcher", and lists their ends and the tracer's errors.
type recorder struct {
	holds  bool
	mutex  sync.Mutex
	events []string
}

func (r *recorder) Begin(p Process, _ bool) Interest {
	if p.Title() == "launcher" {
		return Await
	}
	return Follow
}

func (r *recorder) End(_ Process, status unix.WaitStatus, sender Sender) bool {
	r.add(fmt.Sprint(status.ExitStatus(), sender != NoSender))
	return r.holds
}

func (r *recorder) Skip(string) bool { return false }

func (r *recorder) Alarm(Process) {}

func (r *recorder) Miss(err error) { r.add(err.Error()) }

func (r *recorder) add(event string) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.events = append(r.events, event)
}

func (r *recorder) list() []string {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	return slices.Clone(r.events)
}

// startTraced runs a script for Bash in the current directory.
func startTraced(t *testing.T, script string, r *recorder) *Tree {
	runtime.LockOSThread()
	t.Cleanup(runtime.UnlockOSThread)
	tree, err := StartTraced([]string{"bash", "-c", script}, os.Environ(), 0, r)
	must.Do(t, err)
	t.Cleanup(func() {
		tree.Untrace()
		must.Await(t, time.Minute, "the script has ended", func() bool { tree.SignalAll(syscall.SIGKILL); tree.Reap(); return tree.Empty })
	})
	return tree
}

func awaitExit(t *testing.T, tree *Tree, want int) {
	t.Helper()
	must.Await(t, time.Minute, "the script has exited", func() bool { tree.Reap(); return tree.Exited })
	if tree.Status.ExitStatus() != want {
		t.Errorf("the script has the status %#x, want the code %d", tree.Status, want)
	}
}

func isFile(name string) func() bool {
	return func() bool { _, err := os.Stat(name); return err == nil }
}

func TestTracerMissesNoShortProgram(t *testing.T) {
	r := &recorder{}
	awaitExit(t, startTraced(t, `for i in {1..50}; do (exec -a launcher sh -c 'exit 3') & done; wait; exit 4`, r), 4)
	if diff := cmp.Diff(slices.Repeat([]string{"3 false"}, 50), r.list()); diff != "" {
		t.Error(diff)
	}
}

func TestTracerKeepsChildOfProcessThatBecomesAwaited(t *testing.T) {
	r := &recorder{}
	const script = `for i in {1..20}; do ( (exec -a launcher sh -c 'exit 3') & exec -a launcher sh -c 'exit 3' ) | cat; done`
	awaitExit(t, startTraced(t, script, r), 0)
	must.Await(t, time.Minute, "all launchers have ended", func() bool { return len(r.list()) == 40 })
}

func TestHeldFailureReachesParentAfterUntrace(t *testing.T) {
	r := &recorder{holds: true}
	tree := startTraced(t, `(exec -a launcher sh -c 'exit 3'); exit $(($? + 1))`, r)
	must.Await(t, time.Minute, "the launcher has failed", func() bool { return r.list() != nil })
	time.Sleep(100 * time.Millisecond)
	if tree.Reap(); tree.Exited {
		t.Error("the script has continued")
	}
	tree.Untrace()
	awaitExit(t, tree, 4)
}

// TestTracerSeesSignalThatSigwaitAccepts uses a thread, as srun does. A signal to the own process must not count.
func TestTracerSeesSignalThatSigwaitAccepts(t *testing.T) {
	_, err := LookPath("/usr/bin/python3")
	must.Need(t, "needs python3", err)
	t.Chdir(t.TempDir())
	must.Do(t, os.WriteFile("wait.py", []byte(`import os, signal, sys, threading
signal.pthread_sigmask(signal.SIG_BLOCK, [15])
thread = threading.Thread(target=signal.sigwait, args=[[15]])
thread.start()
os.kill(os.getpid(), 15) if sys.argv[1] == "self" else os.system("kill %d" % os.getpid())
thread.join()
sys.exit(3)`), 0o600))
	r := &recorder{}
	const script = `for sender in self other; do (exec -a launcher /usr/bin/python3 wait.py $sender); done`
	awaitExit(t, startTraced(t, script, r), 3)
	if diff := cmp.Diff([]string{"3 false", "3 true"}, r.list()); diff != "" {
		t.Error(diff)
	}
}

func TestTracedTreeCanBePausedAndSignaled(t *testing.T) {
	t.Chdir(t.TempDir())
	tree := startTraced(t, `trap 'exit 5' USR1; while :; do : >alive; sleep 0.01; done`, &recorder{})
	must.Await(t, time.Minute, "the script runs", isFile("alive"))
	must.Do(t, Pause(tree.SignalAll))
	for _, step := range []func(){tree.Reap, tree.Untrace} {
		step()
		time.Sleep(100 * time.Millisecond)
		os.Remove("alive")
		if time.Sleep(200 * time.Millisecond); isFile("alive")() {
			t.Fatal("the paused script runs")
		}
	}
	tree.Trace(&recorder{})
	_, err := tree.SignalAll(syscall.SIGCONT)
	must.Do(t, err)
	must.Await(t, time.Minute, "the script continues", isFile("alive"))
	tree.Forward(syscall.SIGUSR1)
	awaitExit(t, tree, 5)
}

func TestPrivilegedProgramStartsWithoutTracer(t *testing.T) {
	must.NeedRoot(t, "creates a program of another user")
	t.Setenv("PATH", "/usr/bin:/bin")
	t.Chdir(t.TempDir())
	// The tracer looks for the program of a relay in /usr/bin, so the copy has the name of a program there.
	system, _ := filepath.Glob("/usr/bin/*")
	i := slices.IndexFunc(system, grantsPrivileges)
	if i < 0 {
		t.Fatal("no program in /usr/bin sets another user or group")
	}
	t.Setenv("NAME", filepath.Base(system[i]))
	must.Do(t, exec.Command("sh", "-c", `install -o 65534 -m 4755 "$(command -v grep)" $NAME`).Run())
	r := &recorder{}
	const ask = " -c '^TracerPid:.0$' /proc/self/status >>untraced; "
	awaitExit(t, startTraced(t, "grep"+ask+"./$NAME"+ask+"env $PWD/$NAME"+ask, r), 0)
	if got, _ := os.ReadFile("untraced"); strings.Join(strings.Fields(string(got)), "") != "011" || r.list() != nil {
		t.Errorf("got %q and the events %q, want only the first program traced", got, r.list())
	}
}

// TestProgramWithLeakSanitizerSucceeds runs one such program before the trace begins, and one during the trace.
func TestProgramWithLeakSanitizerSucceeds(t *testing.T) {
	t.Chdir(t.TempDir())
	const source = `int main() { creat("running", 0600); while (access("traced", F_OK)) usleep(1000); }`
	compile := exec.Command("cc", "-fsanitize=address", "-include", "fcntl.h", "-include", "unistd.h", "-x", "c", "-o", "program", "-")
	compile.Stdin = strings.NewReader(source)
	must.Need(t, "needs a C compiler", compile.Run())
	tree := startTraced(t, `./program && ./program`, &recorder{})
	must.Await(t, time.Minute, "the program runs", isFile("running"))
	tree.Untrace()
	tree.Trace(&recorder{})
	must.Do(t, os.WriteFile("traced", nil, 0o600))
	awaitExit(t, tree, 0)
}

// TestPreloadedSanitizerHidesNoLauncher preloads a library that does not exist, of which the loader only warns.
func TestPreloadedSanitizerHidesNoLauncher(t *testing.T) {
	const script = `export LD_PRELOAD=/missing/libasan.so; bash -c "(exec -a launcher sh -c 'exit 3'); true" 2>/dev/null; true`
	for options, want := range map[string]string{"": "trace bash: it has LeakSanitizer", "detect_leaks=0": "3 false"} {
		t.Run(options, func(t *testing.T) {
			t.Setenv("ASAN_OPTIONS", options)
			r := &recorder{}
			awaitExit(t, startTraced(t, script, r), 0)
			if got := r.list(); len(got) != 1 || !strings.HasPrefix(got[0], want) {
				t.Errorf("ASAN_OPTIONS=%s: got the events %q, want %q", options, got, want)
			}
		})
	}
}

func TestRunningLauncherWithSanitizerIsReported(t *testing.T) {
	t.Chdir(t.TempDir())
	tree := startTraced(t, `mkfifo idle; export LD_PRELOAD=/missing/libasan.so
		(exec -a launcher sh -c ': >running; read x <>idle' 2>/dev/null); true`, &recorder{})
	must.Await(t, time.Minute, "the launcher runs", isFile("running"))
	tree.Untrace()
	r := &recorder{}
	if tree.Trace(r); r.list() == nil {
		t.Error("the tracer has skipped the launcher without a report")
	}
}

// TestTracerSeesSignalForEarlierSigwait begins the trace while a thread waits for a signal, as in a running srun.
func TestTracerSeesSignalForEarlierSigwait(t *testing.T) {
	_, err := LookPath("/usr/bin/python3")
	must.Need(t, "needs python3", err)
	t.Chdir(t.TempDir())
	must.Do(t, os.WriteFile("wait.py", []byte(`import signal, sys, threading, time
signal.pthread_sigmask(signal.SIG_BLOCK, [15])
thread = threading.Thread(target=signal.sigwait, args=[[15]])
thread.start()
while "sigtimedwait" not in open("/proc/self/task/%d/wchan" % thread.native_id).read(): time.sleep(0.01)
open("running", "w")
thread.join()
sys.exit(3)`), 0o600))
	const await = `until [ -e %s ]; do sleep 0.01; done; `
	script := fmt.Sprintf(await+`(exec -a launcher /usr/bin/python3 wait.py) & `+await+`kill $!; wait $!`, "untraced", "traced")
	tree, r := startTraced(t, script, &recorder{}), &recorder{}
	tree.Untrace()
	must.Do(t, os.WriteFile("untraced", nil, 0o600))
	must.Await(t, time.Minute, "the launcher waits", isFile("running"))
	tree.Trace(r)
	must.Do(t, os.WriteFile("traced", nil, 0o600))
	awaitExit(t, tree, 3)
	if diff := cmp.Diff([]string{"3 true"}, r.list()); diff != "" {
		t.Error(diff)
	}
}

func TestOnlyLivingStrangerIsOutsideSender(t *testing.T) {
	exited := exec.Command("true")
	must.Do(t, exited.Run())
	got := []Sender{classifySender(os.Getpid()), classifySender(exited.Process.Pid), classifySender(os.Getppid())}
	if diff := cmp.Diff([]Sender{InsideSender, InsideSender, OutsideSender}, got); diff != "" {
		t.Error(diff)
	}
}
