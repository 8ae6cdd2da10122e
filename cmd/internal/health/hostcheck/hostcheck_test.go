package hostcheck

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/host/cpuset"
	"rollcall/cmd/internal/host/schedule"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

func TestMain(m *testing.M) {
	BecomeWorker()
	os.Exit(m.Run())
}

// failure is a result that is a fault of the host.
type failure struct {
	name    string
	hung    bool
	message string
}

// site is a running Checker with a directory of programs.
type site struct {
	*testing.T
	Options
	dir     string
	checker *Checker
	stop    func()

	mu      sync.Mutex
	reports [][]failure // reports lists each change of the failures.
}

func newSite(t *testing.T) *site {
	s := &site{T: t, dir: t.TempDir()}
	s.Options = Options{Programs: s.path("checks.d"), Interval: 20 * time.Millisecond, Timeout: 2 * time.Second, LockFile: s.path("lock")}
	must.Do(t, os.Mkdir(s.Programs, 0o755))
	var last []failure
	s.checker = New(func(results []publish.CheckResult) {
		s.mu.Lock()
		defer s.mu.Unlock()
		var failures []failure
		for _, r := range results {
			if r.Fails() {
				failures = append(failures, failure{r.Name, r.Result == publish.CheckHung, r.Message})
			}
		}
		if !slices.Equal(failures, last) {
			s.reports, last = append(s.reports, failures), failures
		}
	})
	return s
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

// program adds a shell script that runs in the site's directory. Another process writes the file, because a parallel
// test could fork while this process has it open, and the script would then be busy.
func (s *site) program(name, script string) string {
	path := filepath.Join(s.Programs, name)
	install := exec.Command("install", "/dev/stdin", path)
	install.Stdin = strings.NewReader("#!/bin/sh\ncd " + s.dir + "\n" + script + "\n")
	must.Do(s, install.Run())
	return path
}

func (s *site) start() {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	options := s.Options
	running.Go(func() { s.checker.Run(ctx, options) })
	s.stop = func() { cancel(); running.Wait() }
	s.Cleanup(s.stop)
}

func (s *site) history() [][]failure {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.reports)
}

func (s *site) until(what string, ok func() bool) {
	s.Helper()
	for end := time.Now().Add(30 * time.Second); !ok(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			s.Fatalf("timed out waiting for %s; reports: %+v", what, s.history())
		}
	}
}

func (s *site) expect(want ...failure) {
	s.Helper()
	s.until(fmt.Sprintf("%+v", want), func() bool {
		h := s.history()
		return len(h) > 0 && slices.Equal(h[len(h)-1], want)
	})
}

// lines waits until a file that the programs write has at least count lines, and returns them.
func (s *site) lines(name string, count int) (lines []string) {
	s.Helper()
	s.until("lines in "+name, func() bool {
		text, _ := os.ReadFile(s.path(name))
		lines = strings.Split(string(text), "\n")
		lines = lines[:len(lines)-1]
		return len(lines) >= count
	})
	return lines
}

func exists(pid string) bool {
	_, err := os.Stat("/proc/" + pid)
	return err == nil
}

func TestHealthyHostReportsNothing(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	must.Do(t, os.WriteFile(s.path("empty"), nil, 0o600))
	s.Paths = []string{s.dir, s.path("empty"), "/proc/uptime", os.Args[0]}
	s.program("once", "[ -e flag ] || { touch flag; exit 1; }; echo >>runs") // A single error is not a failure.
	s.start()
	s.lines("runs", 20)
	if h := s.history(); len(h) > 0 {
		t.Errorf("reports: %+v", h)
	}
}

func TestFailuresAppearAndClear(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.Paths = []string{s.path("mounted")}
	gpu := s.program("gpu", `[ -e fixed ] || { head -c 99999 /dev/zero; printf '\nGPU 3\tis \033lost\n\n' >&2; exit 4; }`)
	s.start()
	missing := failure{s.Paths[0], false, "open " + s.Paths[0] + ": no such file or directory"}
	s.expect(missing, failure{gpu, false, "exit status 4: GPU 3 is lost"})
	must.Do(t, os.WriteFile(s.path("fixed"), nil, 0o600))
	s.expect(missing)

	before := len(s.history())
	s.stop()
	s.program("witness", "echo >>runs")
	s.start()
	if s.lines("runs", 20); len(s.history()) != before {
		t.Errorf("a reload changed the failures: %+v", s.history()[before:])
	}
	s.stop()
	s.Paths = nil
	s.start()
	s.expect()
}

func TestCheckThatCannotRunKeepsFailing(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	linked, opened, plain, removed := s.program("a", "exit 1"), s.program("b", "exit 1"), s.program("c", "exit 1"), s.program("d", "exit 1")
	must.Do(t, errors.Join(os.Rename(linked, s.path("apps")), os.Symlink(s.path("apps"), linked)))
	s.start()
	const status = "exit status 1"
	s.expect(failure{linked, false, status}, failure{opened, false, status}, failure{plain, false, status}, failure{removed, false, status})
	before := len(s.history())
	must.Do(t, errors.Join(os.Remove(s.path("apps")), os.Chmod(opened, 0o775), os.Chmod(plain, 0o644), os.Remove(removed)))
	want := []failure{
		{linked, false, "cannot run: lstat " + s.path("apps") + ": no such file or directory"},
		{opened, false, printable(fmt.Sprintf("cannot run: %s can be changed by others (mode 0775); run: chmod go-w %[1]s", opened))},
		{plain, false, printable("cannot run: it is not executable; add .disabled to its name, or run: chmod +x " + plain)},
	}
	s.expect(want...)
	if slices.ContainsFunc(s.history()[before:], func(f []failure) bool { return len(f) < len(want) }) {
		t.Errorf("a failure cleared meanwhile: %+v", s.history())
	}
}

func TestRunOnceListsEveryFile(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	want := map[string]string{"disk": "passed", "start": "passed", s.Programs: "failed"} // The ninth program does not run.
	for i := range ProgramsMax {
		want[s.program(fmt.Sprint("check", i, ".bakery"), "")] = "passed"
	}
	s.program("ninth", "")
	for _, name := range []string{"gpu.bak", "gpu.orig", "gpu.rpmsave", "gpu.disabled", "gpu~", "gpu.bak2", "gpu.bak.20261231", "#gpu#", "README"} {
		want[s.program(name, "exit 1")] = "ignored"
	}
	readme := filepath.Join(s.Programs, "README")
	must.Do(t, errors.Join(os.WriteFile(readme, []byte("Ask first."), 0), os.Chmod(readme, 0o644)))
	s.Timeout = time.Minute
	got := map[string]string{}
	for _, r := range RunOnce(t.Context(), s.Options) {
		if got[r.Name] = r.Result; (r.Message == "") != (r.Result == "passed") || r.At.IsZero() != (r.Result == "ignored") {
			t.Errorf("result %+v", r)
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	s.Programs = s.path("unmounted")
	if r := RunOnce(t.Context(), s.Options)[1]; r.Name != s.Programs || !r.Fails() {
		t.Errorf("the result for a missing directory is %+v", r)
	}
}

func TestHungProgramShowsItsOutput(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	path := s.program("gpu", "echo querying GPU 3; sleep 100")
	s.start()
	s.expect(failure{path, true, "did not finish within 2s; last output: querying GPU 3"})
}

func TestHungProgramIsKilledWithItsDescendants(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.Timeout = 200 * time.Millisecond
	path := s.program("nhc", `[ ! -e fixed ] || exit 0
		for pid in $(cat pids 2>/dev/null); do [ ! -e /proc/$pid ] || touch piled; done
		trap '' TERM; setsid sleep 100 & echo $! >>pids; wait`)
	s.start()
	s.expect(failure{path, true, "did not finish within 200ms"})
	s.lines("pids", 3)
	if _, err := os.Stat(s.path("piled")); err == nil || len(s.history()) != 1 {
		t.Errorf("the runs overlapped, or the failure flapped: %+v", s.history())
	}
	s.stop()
	s.until("the end of the programs", func() bool { return !slices.ContainsFunc(s.lines("pids", 3), exists) })
	must.Do(t, os.WriteFile(s.path("fixed"), nil, 0o600))
	s.start()
	s.expect()
}

func TestHungPathDelaysNeitherOtherChecksNorStop(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.Paths, s.Timeout = []string{s.path("fifo")}, time.Second
	must.Do(t, unix.Mkfifo(s.Paths[0], 0o600))
	s.program("other", "echo >>runs")
	s.start()
	s.expect(failure{s.Paths[0], true, "did not finish within 1s"})
	s.lines("runs", len(s.lines("runs", 1))+3)
	s.stop()
}

// The finding must not outlast a stall of a file server by a whole interval, because Slurm would drain the node.
func TestLatePassIsRepeatedImmediately(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.Paths, s.Timeout, s.Interval = []string{s.path("fifo")}, time.Second, 100*time.Hour
	must.Do(t, unix.Mkfifo(s.Paths[0], 0o600))
	s.start()
	s.expect(failure{s.Paths[0], true, "did not finish within 1s"})
	must.Do(t, os.Link(s.Paths[0], s.path("stalled")))
	must.Do(t, os.Rename(s.program("file", ""), s.Paths[0]))
	writer, err := os.OpenFile(s.path("stalled"), os.O_RDWR, 0) // This releases the blocked open.
	must.Do(t, err)
	must.Do(t, writer.Close())
	s.expect()
}

// A stopped worker stands for one that hangs in the kernel, because neither exits when the daemon disconnects.
func TestNewDaemonWaitsForHungWorker(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.Timeout = 200 * time.Millisecond
	path := s.program("check", "echo $PPID >>workers")
	s.start()
	first := s.lines("workers", 1)[0]
	pid, err := strconv.Atoi(first)
	must.Do(t, err)
	worker, err := os.FindProcess(pid)
	must.Do(t, err)
	must.Do(t, worker.Signal(syscall.SIGSTOP))
	defer worker.Kill()
	s.until("the worker to stop", func() bool { // Until then, another thread could notice the disconnection and exit.
		stat, _ := os.ReadFile("/proc/" + first + "/stat")
		return strings.Contains(string(stat), ") T ")
	})
	s.stop()
	s.start()
	s.expect(failure{path, true, "did not finish within 200ms"})
	if workers := slices.Compact(s.lines("workers", 1)); len(workers) > 1 {
		t.Errorf("a second worker ran the check: %v", workers)
	}
	must.Do(t, worker.Kill())
	s.expect()
}

func TestKilledWorkerIsReplaced(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.program("check", "[ -e killed ] || { touch killed; kill -9 $PPID; exit; }; echo >>runs")
	s.start()
	if s.lines("runs", 3); len(s.history()) > 0 {
		t.Errorf("reports: %+v", s.history())
	}
}

func TestProgramsInheritNoPrivileges(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	path := s.program("check", `echo $(cut -d' ' -f19,41 /proc/$$/stat) $(cat /proc/$$/oom_score_adj) $(ls /proc/self/fd) >>seen`)
	runtime.LockOSThread() // The thread is never unlocked, so it exits with the test.
	must.NeedRoot(t, "needs root to raise priorities")
	if err := schedule.RoundRobin(1).ApplyToThread(); err != nil {
		t.Skip("this host allows no real-time priority: ", err)
	}
	w := &worker{lockFile: s.LockFile}
	defer w.close()
	_, err := w.run(t.Context(), request{check: check{Program, path}, List: path}, time.Minute, func(string) {})
	must.Do(t, err)
	if got := s.lines("seen", 1)[0]; got != "0 0 0 0 1 2 3" { // Descriptor 3 is the directory that ls reads.
		t.Errorf("nice value, policy, OOM adjustment and descriptors: %s", got)
	}
}

func TestMissingServiceIsAFailure(t *testing.T) {
	must.NeedRoot(t, "only root uses the service")
	s := newSite(t)
	t.Setenv(serviceVariable, s.path("socket"))
	if r := RunOnce(t.Context(), s.Options)[0]; !r.Fails() || !strings.Contains(r.Message, "rollcall-check.socket") {
		t.Errorf("result: %+v", r)
	}
}

func TestReadPathWorksWithoutDirectIO(t *testing.T) {
	for _, kind := range []string{"ramfs", "tmpfs"} {
		file := filepath.Join(must.Mount(t, kind, ""), "file")
		must.Do(t, os.WriteFile(file, []byte("short"), 0o600))
		if err := errors.Join(readPath(file), readPath(filepath.Dir(file))); err != nil {
			t.Errorf("%s: %v", kind, err)
		}
	}
}

const spin = "while :; do :; done"

// startOnOneCPU runs a script until the test ends, and returns its process ID. All scripts share one CPU.
func startOnOneCPU(t *testing.T, script string, input *os.File) int {
	var cpu cpuset.Set
	for i := 0; cpu.Empty(); i++ {
		if cpuset.Affinity().Has(i) {
			cpu.Add(i)
		}
	}
	c := exec.Command("taskset", "-c", cpu.String(), "sh", "-c", script)
	c.Stdin, c.SysProcAttr = input, &syscall.SysProcAttr{Setpgid: true}
	must.Do(t, c.Start())
	t.Cleanup(func() { _ = syscall.Kill(-c.Process.Pid, syscall.SIGKILL); _ = c.Wait() })
	return c.Process.Pid
}

// The script stands for a worker whose check sleeps, and which gets almost no CPU time once it is woken.
func TestSleepingCheckIsNotHungWhileCPUsAreTaken(t *testing.T) {
	t.Parallel()
	const timeout = 300 * time.Millisecond
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	must.Do(t, err)
	ours, theirs := os.NewFile(uintptr(pair[0]), "worker"), os.NewFile(uintptr(pair[1]), "daemon")
	defer ours.Close()
	defer theirs.Close()
	w := &worker{pid: startOnOneCPU(t, "echo >&0; read line; "+spin, theirs)}
	_, err = ours.Read(make([]byte, 1))
	must.Do(t, errors.Join(err, unix.SchedSetAttr(w.pid, &unix.SchedAttr{Policy: unix.SCHED_IDLE}, 0)))
	startOnOneCPU(t, spin, os.Stdin)
	w.conn, err = net.FileConn(ours)
	must.Do(t, err)
	defer w.close()
	time.AfterFunc(5*timeout, func() { _, _ = theirs.WriteString("{}\n") })
	if _, err := w.await(newDeadline(timeout)); err != nil {
		t.Errorf("the check counts as hung: %v", err)
	}
}

func TestDeadlineCountsOnlyBlockedTimeAndCPUTime(t *testing.T) {
	t.Parallel()
	const timeout = 300 * time.Millisecond
	start := func(script string) int { return startOnOneCPU(t, script, os.Stdin) }
	expires := func(pid, samples int) bool {
		d := newDeadline(timeout)
		for range samples {
			if time.Sleep(d.step); d.expiresAfterStep(pid) {
				return true
			}
		}
		return false
	}
	d, waited := newDeadline(timeout), time.Duration(0)
	for !d.expiresAfterStep(0) {
		waited += d.step
	}
	if waited < startTimeout-timeout {
		t.Errorf("the deadline expired after %v while systemd started the worker", waited)
	}
	spinning := start("sh -c '" + spin + "'; exit")
	if !expires(spinning, 100*steps) {
		t.Error("the deadline of a spinning check did not expire")
	}
	if expires(start("chrt -i 0 sh -c '"+spin+"'; exit"), 3*steps) {
		t.Error("the deadline expired while the check waited for a CPU")
	}
	if !expires(start("sleep 100; exit"), 100*steps) {
		t.Error("the deadline of a blocked check did not expire")
	}
}

func FuzzReplies(f *testing.F) {
	f.Add([]byte("{\"PID\":7}\n{\"Error\":\"a\\n\\u001b\"}\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		ours, theirs := net.Pipe()
		defer ours.Close()
		go func() { _, _ = theirs.Write(data); theirs.Close() }()
		_, _ = (&worker{conn: ours}).receive(time.Time{})
		text := printable(string(data))
		if len(text) > DetailMax || !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl) {
			t.Errorf("detail %q", text)
		}
	})
}

func TestDamagedCheckKeepsFailing(t *testing.T) {
	if isPlainData(t.TempDir()) { // A directory can be opened, but not read.
		t.Error("a file that cannot be read counts as empty")
	}
	t.Parallel()
	s := newSite(t)
	path := s.program("gpu", "exit 1")
	must.Do(t, os.Chmod(path, 0o644))
	for _, text := range []string{"\ufeff#!/bin/sh\n", "\r\n#!/bin/sh\n"} {
		must.Do(t, os.WriteFile(path, []byte(text), 0))
		if why := whyIgnored(path); why != "" {
			t.Errorf("%q is ignored: %s", text, why)
		}
	}
	for _, text := range []string{"exit 1", "", "\x00\x00"} {
		must.Do(t, os.WriteFile(path, []byte(text), 0))
		if whyIgnored(path) == "" {
			t.Errorf("%q is a check, although it has never run", text)
		}
		failed := publish.CheckResult{Result: publish.CheckFailed}
		checks := siteChecks{Checker: New(func([]publish.CheckResult) {}), kind: Program, stops: map[string]func(){path: func() {}}}
		checks.results[check{Program, path}] = failed
		if checks.set(t.Context(), listPrograms(s.Programs)); !slices.Equal(checks.Results(), []publish.CheckResult{failed}) {
			t.Errorf("after the script has become %q, the results are %+v", text, checks.Results())
		}
	}
}

// This test is not parallel, because a process that another test forks could hold the script open for writing.
func TestScriptWithCRLFGetsAHint(t *testing.T) {
	s := newSite(t)
	must.Do(t, os.WriteFile(s.program("gpu", ""), []byte("#!/bin/sh\r\n"), 0))
	s.Timeout = time.Minute
	if results := RunOnce(t.Context(), s.Options); !strings.Contains(fmt.Sprint(results), "CRLF") {
		t.Errorf("the results are %+v", results)
	}
}

func TestUnknownCheckFails(t *testing.T) {
	if r := new(server).run(t.Context(), request{check: check{Kind: "later"}}, nil); r.Error == "" {
		t.Error("a check that did not run has passed")
	}
}

// resultOf returns the last result of the check with the given name.
func (s *site) resultOf(name string) publish.CheckResult {
	results := s.checker.Results()
	if i := slices.IndexFunc(results, func(r publish.CheckResult) bool { return r.Name == name }); i >= 0 {
		return results[i]
	}
	return publish.CheckResult{}
}

// awaitExcuse waits until a check has failed and is still pending.
func (s *site) awaitExcuse(name string) {
	s.Helper()
	s.until(name+" to be pending", func() bool { r := s.resultOf(name); return r.Result == publish.CheckPending && r.Message != "" })
}

func TestLateMountIsPendingAndNeverFails(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.Paths, s.Grace, s.Interval = []string{s.path("mounted")}, time.Hour, 1000*time.Hour // Only a retry can pass.
	s.start()
	s.awaitExcuse(s.Paths[0])
	if IsComplete(s.checker.Results()) {
		t.Error("the results are complete although a check has never passed")
	}
	must.Do(t, os.WriteFile(s.Paths[0], nil, 0o600))
	s.until("the check to pass", func() bool { return s.resultOf(s.Paths[0]).Result == publish.CheckPassed })
	if h := s.history(); len(h) > 0 {
		t.Errorf("reports: %+v", h)
	}
}

// The programs are otherwise listed once a minute, so they would get none of the grace.
func TestLateDirectoryOfProgramsIsListedAgainSoon(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.Grace = time.Hour
	program := s.program("gpu", "exit 0")
	must.Do(t, os.Rename(s.Programs, s.path("unmounted")))
	s.start()
	s.awaitExcuse(s.Programs)
	must.Do(t, os.Rename(s.path("unmounted"), s.Programs))
	s.until("the program to pass", func() bool { return s.resultOf(program).Result == publish.CheckPassed })
	if h := s.history(); len(h) > 0 {
		t.Errorf("reports: %+v", h)
	}
}

func TestCheckThatHasPassedFailsWithinTheGrace(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.Grace = time.Hour
	once, never := s.program("once", "[ ! -e flag ] && touch flag"), s.program("never", "exit 1")
	s.start()
	s.awaitExcuse(never)
	s.expect(failure{once, false, "exit status 1"})
}

func TestPendingChecksFailWhenTheGraceEnds(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.Paths, s.Grace, s.Interval = []string{s.path("mounted")}, 3*time.Second, 1000*time.Hour
	began := time.Now()
	s.start()
	s.expect(failure{s.Paths[0], false, "open " + s.Paths[0] + ": no such file or directory"})
	if took := time.Since(began); took < s.Grace {
		t.Errorf("the check failed after %v, within its grace of %v", took, s.Grace)
	}
}
