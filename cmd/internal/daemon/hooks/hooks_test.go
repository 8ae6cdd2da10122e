package hooks

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/host/schedule"
	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

func TestMain(m *testing.M) {
	BecomeRunner()
	os.Exit(m.Run())
}

// logLine is the log entry for one run of a hook.
type logLine struct {
	Program, Event, Output, Failure, Error string
	Epoch                                  uint64
}

// fixture is a directory of hooks and the log of their runs.
type fixture struct {
	*Hooks
	t    *testing.T
	log  bytes.Buffer
	ends chan bool
}

func newFixture(t *testing.T, scripts ...string) *fixture {
	s := &fixture{t: t, ends: make(chan bool, 1000)}
	dir := t.TempDir()
	must.Do(t, os.Chmod(dir, 0o755))
	s.Hooks = New(Options{
		Path: dir, Timeout: time.Minute, Node: "cn001", Socket: "/run/api.sock", Log: zerolog.New(&s.log),
		Ran: func(failed bool) { s.ends <- failed },
	})
	for i, script := range scripts {
		s.write(fmt.Sprintf("%02d", i), script, 0o755)
	}
	return s
}

func (f *fixture) write(name, script string, mode os.FileMode) {
	f.t.Helper()
	path := filepath.Join(f.Path, name)
	must.Do(f.t, os.WriteFile(path, []byte("#!/bin/sh\n"+script+"\n"), mode))
	if err := os.Chmod(path, mode); err != nil { // WriteFile applies the umask.
		f.t.Fatal(err)
	}
}

// runUntil runs the hooks until the given number of programs have finished, and returns the log entries.
func (f *fixture) runUntil(ends int) (lines []logLine) {
	f.t.Helper()
	ctx, cancel := context.WithCancel(f.t.Context())
	done := make(chan struct{})
	go func() { f.Run(ctx); close(done) }()
	for range ends {
		<-f.ends
	}
	cancel()
	<-done
	for line := range strings.Lines(f.log.String()) {
		var r logLine
		must.Do(f.t, json.Unmarshal([]byte(line), &r))
		lines = append(lines, r)
	}
	return lines
}

func epoch(n uint64, names ...string) *view.ClusterView {
	v := &view.View{Cluster: "tofu", Instance: 1, Epoch: n, Leader: "cn001"}
	for _, name := range names {
		slot, _ := strconv.Atoi(strings.TrimLeft(name, "cn"))
		v.Members = append(v.Members, view.Identity{Name: name, Slot: uint16(slot), Incarnation: 1})
	}
	return &view.ClusterView{Cluster: "tofu", Instance: 1, Leader: "cn001", Top: view.Leaf(v)}
}

func TestProgramsReceiveFindings(t *testing.T) {
	s := newFixture(t, `echo "[$ROLLCALL_DEGRADED] [$ROLLCALL_JOINED]"; grep -oE '"(appeared|cleared)":\[\{"code":"\w+"' || true`)
	lossy := publish.Finding{Code: publish.CodeLoss, Scope: publish.ScopeNode, Nodes: []string{"cn002"}}
	cut := publish.Finding{Code: publish.CodeUnreachable, Scope: publish.ScopePath, Nodes: []string{"cn001", "cn003"}}
	s.View(epoch(1, "cn001", "cn002", "cn003"))
	s.Findings([]publish.Finding{lossy})
	s.Valid(true)
	s.Findings([]publish.Finding{cut})
	var got []string
	for _, run := range s.runUntil(4) {
		got = append(got, run.Event+" "+strings.Join(strings.Fields(run.Output), " "))
	}
	want := []string{
		`view [] [cn[001-003]]`,
		`findings [cn002] [] "appeared":[{"code":"loss"`,
		`valid [cn002] []`,
		`findings [] [] "appeared":[{"code":"unreachable" "cleared":[{"code":"loss"`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestProgramsReceiveTheChange(t *testing.T) {
	s := newFixture(t, "env | grep ROLLCALL_ | sort", "cat")
	s.View(epoch(1, "cn001", "cn002", "cn003"))
	s.Valid(true)
	s.View(epoch(2, "cn001", "cn003"))
	got := s.runUntil(6)
	if len(got) != 6 {
		t.Fatalf("%d programs ran: %+v", len(got), got)
	}
	for i, want := range []string{"view", "view", "valid", "valid", "view", "view"} {
		if got[i].Event != want || got[i].Failure != "" || filepath.Base(got[i].Program) != fmt.Sprintf("%02d", i%2) {
			t.Errorf("run %d: %+v, want %s", i, got[i], want)
		}
	}
	want := `ROLLCALL_CHANGES=1
ROLLCALL_CLUSTER=tofu
ROLLCALL_DEGRADED=
ROLLCALL_EPOCH=2
ROLLCALL_EVENT=view
ROLLCALL_INSTANCE=1
ROLLCALL_JOINED=
ROLLCALL_LEADER=cn001
ROLLCALL_NNODES=2
ROLLCALL_NODE=cn001
ROLLCALL_NODES=cn[001,003]
ROLLCALL_REMOVED=cn002
ROLLCALL_RESTARTED=
ROLLCALL_SOCKET=/run/api.sock
ROLLCALL_VALID=1`
	if got[4].Output != want {
		t.Errorf("the environment is\n%s", got[4].Output)
	}
	want = `{"event":"view","schema":1,"cluster":"tofu","instance":1,"from":1,"to":2,"joined":[],"removed":["cn002"],"restarted":[],` +
		`"node":"cn001","leader":"cn001","valid":true,"changes":1}`
	if got[5].Output != want {
		t.Errorf("standard input is\n%s\nwant\n%s", got[5].Output, want)
	}
}

// If the queue overflows, the newest changes are merged into one that contains all of their differences.
func TestSlowProgramsMissNothing(t *testing.T) {
	s := newFixture(t, `echo "$ROLLCALL_CHANGES $ROLLCALL_EPOCH +$ROLLCALL_JOINED -$ROLLCALL_REMOVED"`)
	const changes = waitingMax + 10
	for n := range uint64(changes) {
		s.View(epoch(n+1, "cn001", fmt.Sprintf("cn%03d", n+100)))
	}
	got := s.runUntil(waitingMax)
	if want := "1 2 +cn101 -cn100"; got[1].Output != want {
		t.Errorf("the second run got %q, want %q", got[1].Output, want)
	}
	last := fmt.Sprintf("11 %d +cn%d -cn%d", changes, changes+99, waitingMax+98)
	if got[waitingMax-1].Output != last {
		t.Errorf("the last run got %q, want %q", got[waitingMax-1].Output, last)
	}
}

func TestFailuresAreLogged(t *testing.T) {
	// The child lives as long as the test process.
	lasting := fmt.Sprintf("tail --pid %d -f /dev/null & echo still running", os.Getpid())
	s := newFixture(t, "echo no such host >&2; exit 3", "sleep 1000 & sleep 1000", lasting)
	must.Do(t, os.WriteFile(filepath.Join(s.Path, "03"), []byte("echo no interpreter"), 0o755))
	s.Timeout = 500 * time.Millisecond
	s.View(epoch(1, "cn001"))
	got := s.runUntil(4)
	for i, want := range []logLine{
		{Output: "no such host", Failure: "exit status 3"},
		{Failure: "timed out after 500ms"},
		{Output: "still running"},
		{Failure: "#!/bin/sh"},
	} {
		if got[i].Output != want.Output || !strings.Contains(got[i].Failure, want.Failure) || (want.Failure == "") != (got[i].Failure == "") {
			t.Errorf("program %d: %+v, want %+v", i, got[i], want)
		}
	}
}

// Hooks inherit neither the daemon's priority nor its open files.
func TestProgramsDoNotInheritPrivileges(t *testing.T) {
	must.NeedRoot(t, "needs root to raise priorities")
	if err := schedule.RoundRobin(1).ApplyToProcess(); err != nil {
		t.Skip("this host allows no real-time priority: ", err)
	}
	defer schedule.Nice(0).ApplyToProcess()
	s := newFixture(t, `awk '{print $19, $40, $41}' /proc/self/stat; cat /proc/self/oom_score_adj; ls /proc/self/fd | tr "\n" " "; pwd`)
	s.View(epoch(1, "cn001"))
	if got := s.runUntil(1)[0].Output; got != "0 0 0\n0\n0 1 2 3 /" { // ls opens descriptor 3 itself.
		t.Errorf("nice value, priority and policy, oom_score_adj, open files, directory: %q", got)
	}
}

// If the runner was killed, the next hook starts a new one.
func TestRunnerIsReplaced(t *testing.T) {
	var r runner
	defer r.stop()
	o := &job{Programs: []string{"/bin/true"}, Change: &Change{}, Timeout: time.Minute}
	for range 2 {
		var result report
		if err := r.run(t.Context(), o, func(r *report) { result = *r }); err != nil || result.Program != "/bin/true" || result.Failure != "" {
			t.Fatal(result, err)
		}
		must.Do(t, r.process.Process.Kill())
		if _, err := r.process.Process.Wait(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestWhichProgramsRun(t *testing.T) {
	s := newFixture(t, "")
	for name, mode := range map[string]os.FileMode{
		"10-mail.sh": 0o755, "notes.txt": 0o644, ".hidden": 0o755, "00~": 0o755, "00.dpkg-old": 0o755, "open": 0o777,
		"20-state.save": 0o755, "30.rpm": 0o755,
	} {
		s.write(name, "", mode)
	}
	got, err := programsAt(s.Path)
	for i := range got {
		got[i] = filepath.Base(got[i])
	}
	if want := []string{"00", "10-mail.sh", "20-state.save"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	if err == nil || !strings.Contains(err.Error(), "chmod go-w "+s.Path+"/open") {
		t.Errorf("with a world-writable program: %v", err)
	}
	one := filepath.Join(s.Path, "00")
	if got, err := programsAt(one); err != nil || !slices.Equal(got, []string{one}) {
		t.Errorf("with a single program: %q, %v", got, err)
	}
	if got, err := programsAt(filepath.Join(s.Path, "open")); err == nil || len(got) > 0 {
		t.Errorf("with a single world-writable program: %q, %v", got, err)
	}
	shared := filepath.Join(t.TempDir(), "shared")
	must.Do(t, errors.Join(os.Mkdir(shared, 0o755), os.WriteFile(shared+"/run", nil, 0o755),
		os.Chmod(shared, 0o777), os.Symlink(shared+"/run", s.Path+"/20-link")))
	if got, err := programsAt(s.Path); len(got) != 3 || !strings.Contains(err.Error(), "chmod go-w "+shared) {
		t.Errorf("with a link into a world-writable directory: %q, %v", got, err)
	}
	must.Do(t, os.Rename(shared, shared+"-away"))
	if got, err := programsAt(s.Path); len(got) != 3 || !strings.Contains(err.Error(), s.Path+"/20-link: no such file") {
		t.Errorf("with a broken link: %q, %v", got, err)
	}
	if _, err := programsAt(filepath.Join(s.Path, "none")); err == nil {
		t.Error("a configured path that does not exist caused no error")
	}
}

// TestManualHasVariables checks that the hook reference lists every variable, and no other.
func TestManualHasVariables(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/reference/hooks.md")
	must.Do(t, err)
	documented := map[string]bool{}
	for _, name := range regexp.MustCompile(`ROLLCALL_[A-Z]+`).FindAllString(string(page), -1) {
		documented[name] = true
	}
	for _, variable := range (&job{Change: &Change{}}).environment(nil) {
		if name, _, _ := strings.Cut(variable, "="); name != "PATH" && !documented[name] {
			t.Errorf("the manual lacks %s", name)
		} else {
			delete(documented, name)
		}
	}
	if len(documented) > 0 {
		t.Errorf("the manual has %v, which do not exist", documented)
	}
}
