package slurmcli

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rollcall/cmd/internal/cli/clitest"
	"rollcall/cmd/internal/cli/command"
	"rollcall/tests/must"
	"rollcall/view"
	"rollcall/view/publish"
)

// fakeSlurm is a scontrol script in the PATH. It prints the files that the test writes, and records the updates that it
// receives. In the fake daemon's view, cn004 is gone.
type fakeSlurm struct {
	dir     string
	answers string // answers is a port on which a fake slurmd listens.
	silent  string // silent is a port without a listener.
}

func startSlurm(t *testing.T) *fakeSlurm {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must.Do(t, err)
	t.Cleanup(func() { l.Close() })
	c, err := net.Dial("tcp", l.Addr().String())
	must.Do(t, err)
	t.Cleanup(func() { c.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				_, _ = io.Copy(io.Discard, c)
			}()
		}
	}()
	_, answers, _ := net.SplitHostPort(l.Addr().String())
	_, silent, _ := net.SplitHostPort(c.LocalAddr().String())
	f := &fakeSlurm{dir: t.TempDir(), answers: answers, silent: silent}
	f.write(t, "config", "SlurmdPort              = 6818\nReturnToService         = 0\n")
	f.write(t, "slurm.toml", fmt.Sprintf("state_dir = %q\n", f.dir))
	f.write(t, "scontrol", `#!/bin/sh
cd "${0%/*}"
case $1 in
show) cat "$2" ;;
update) printf '[%s]' "$@" >>calls; echo >>calls; [ ! -e refusal ] || { cat refusal >&2; exit 1; } ;;
esac
`)
	f.write(t, "squeue", "#!/bin/sh\n") // No job runs.
	t.Setenv("PATH", f.dir+":"+os.Getenv("PATH"))
	return f
}

func (f *fakeSlurm) config() string { return "--config=" + filepath.Join(f.dir, "slurm.toml") }

func (f *fakeSlurm) write(t *testing.T, name, text string) {
	t.Helper()
	must.Do(t, os.WriteFile(filepath.Join(f.dir, name), []byte(text), 0o700))
}

// node returns the scontrol output for a node whose slurmd is at the given port.
func node(name, port, state string) string {
	return fmt.Sprintf("NodeName=%s Arch=x86_64\n   NodeAddr=127.0.0.1 NodeHostName=%[1]s Port=%s\n   State=%s\n\n", name, port, state)
}

func (f *fakeSlurm) calls(t *testing.T) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(f.dir, "calls"))
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	return string(b)
}

// syncUntil runs the service until it logs a line that contains want.
func (f *fakeSlurm) syncUntil(t *testing.T, socket, want string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	r, w := io.Pipe()
	code := make(chan int, 1)
	go func() {
		env := command.Environment{Stdout: io.Discard, Stderr: w, Getenv: func(string) string { return socket }}
		code <- command.Run(ctx, env, Commands, []string{"slurm", "sync", f.config()})
		w.Close()
	}()
	lines := bufio.NewScanner(r)
	for lines.Scan() && !strings.Contains(lines.Text(), want) {
		t.Logf("logged: %s", lines.Text())
	}
	if !strings.Contains(lines.Text(), want) {
		t.Errorf("exited without logging %q", want)
	}
	cancel()
	go io.Copy(io.Discard, r)
	if got := <-code; got != command.ExitOK {
		t.Errorf("interrupted: exit %d", got)
	}
}

const downCall = "[update][NodeName=cn004][State=DOWN][Reason=rollcall: 5 rounds unanswered, gone since epoch 7, "

func TestSlurmSync(t *testing.T) {
	f, s := clitest.Start(t), startSlurm(t)
	up := node("cn001", s.answers, "IDLE") + node("cn002", s.answers, "IDLE") + node("cn003.example", s.answers, "IDLE")
	s.write(t, "node", up+node("cn004", s.answers, "ALLOCATED"))
	s.syncUntil(t, f.Socket, "cn004: left alone: its slurmd answers")

	s.write(t, "node", up+node("cn004", s.silent, "IDLE"))
	const table = `NNODES  NODELIST  ROLLCALL  SLURM  WHAT            REASON
1       cn004     gone      idle   to be set DOWN  -
stderr: 4 Slurm nodes are known to Rollcall; rate limit: 0 set DOWN within 5m0s, 0 held, at most 1
exit 0
`
	if r := invoke(t.Context(), f.Socket, "slurm", "status", s.config()); r.String() != table {
		t.Errorf("status: got\n%vwant\n%s", r, table)
	}
	f.Set(func(d *publish.Document) { d.Valid = false })
	s.syncUntil(t, f.Socket, "view is not valid")
	if r := invoke(t.Context(), f.Socket, "slurm", "status", s.config()); r.Code != command.ExitNoView || strings.Contains(r.Stdout, "cn") {
		t.Errorf("status: %v", r)
	}
	f.Set(func(d *publish.Document) { d.Valid = true })
	if calls := s.calls(t); calls != "" {
		t.Errorf("scontrol update was called too early: %s", calls)
	}

	s.write(t, "refusal", "slurm_update error: Access/permission denied\n")
	s.syncUntil(t, f.Socket, "run this as root or as Slurm's SlurmUser")
	must.Do(t, os.Remove(filepath.Join(s.dir, "refusal")))
	s.syncUntil(t, f.Socket, "NodeName=cn004 State=DOWN")
	if calls := strings.Split(s.calls(t), "\n"); len(calls) != 3 || !strings.HasPrefix(calls[1], downCall) {
		t.Errorf("calls: %q", calls)
	}
}

// A job keeps its lost node until it has left, and so does a suspended job, whose node looks idle. A state that the
// service does not know changes none of that.
func TestSlurmLeavesJobsToSlurm(t *testing.T) {
	f, s := clitest.Start(t), startSlurm(t)
	s.write(t, "node", node("cn004", s.silent, "IDLE+NEW_WORD"))
	s.write(t, "squeue", "#!/bin/sh\necho no answer >&2; exit 1\n")
	s.syncUntil(t, f.Socket, "cn004: gets no new jobs, but stays up for the jobs that it has (list the jobs on cn004: squeue failed")

	const reason = "rollcall: gone by epoch 2, 2026-01-02T03:04:05"
	s.write(t, "node", node("cn004", s.silent, "IDLE+FAIL+NEW_WORD")+"   Reason="+reason+" [root@2026-01-02T03:04:05]\n")
	s.write(t, "squeue", "#!/bin/sh\necho '7 SUSPENDED 1 1 0 cn004 cn004'\n")
	s.syncUntil(t, f.Socket, "cn004: gets no new jobs, but stays up for the jobs that it has (7)")
	s.syncUntil(t, f.Socket, "the node state NEW_WORD")
	const busy = `"verdict":"busy","reason":"` + reason + `","jobs":["7"]`
	if r := invoke(t.Context(), f.Socket, "slurm", "status", s.config(), "-o", "json"); !strings.Contains(r.Stdout, busy) {
		t.Errorf("status: %v", r)
	}
	if calls := s.calls(t); !strings.HasPrefix(calls, "[update][NodeName=cn004][State=FAIL][Reason=rollcall: ") ||
		strings.Count(calls, "\n") != 1 {
		t.Errorf("calls: %s", calls)
	}

	s.write(t, "squeue", "#!/bin/sh\n")
	s.syncUntil(t, f.Socket, "NodeName=cn004 State=DOWN")
}

const set = "rollcall: 5 rounds unanswered, gone since epoch 4, 2026-12-21T07:20:12"

func TestSlurmResumesReturnedNodes(t *testing.T) {
	f, s := clitest.Start(t), startSlurm(t)
	s.write(t, "node", node("cn001", s.answers, "DOWN\n   Reason="+set+" [root@2026-12-21T07:20:13]")+
		node("cn002", s.silent, "DOWN\n   Reason="+set+" [root@2026-12-21T07:20:13]")+
		node("cn003", s.answers, "DOWN\n   Reason=bad DIMM [root@2026-12-21T07:20:13]"))
	s.syncUntil(t, f.Socket, "cn002: back, but its slurmd is silent")
	if calls := s.calls(t); calls != "[update][NodeName=cn001][State=RESUME]\n" {
		t.Errorf("calls: %s", calls)
	}
}

func TestSlurmDryRun(t *testing.T) {
	f, s := clitest.Start(t), startSlurm(t)
	s.write(t, "node", node("cn004", s.silent, "IDLE")+node("cn003", s.silent, "IDLE+DRAIN\n   Reason=x"))
	r := invoke(t.Context(), f.Socket, "slurm", "sync", s.config(), "--dry-run", "-t", "2s")
	if r.Code != command.ExitTimeout || !strings.HasPrefix(r.Stdout, "scontrol update NodeName=cn004 State=DOWN 'Reason=rollcall: 5 rounds") ||
		strings.Count(r.Stdout, "\n") != 1 {
		t.Errorf("got %v", r)
	}
	if calls := s.calls(t); calls != "" {
		t.Errorf("calls: %s", calls)
	}
}

func TestSlurmReportsMissingScontrol(t *testing.T) {
	f := clitest.Start(t)
	t.Setenv("PATH", t.TempDir())
	if r := invoke(t.Context(), f.Socket, "slurm", "status"); r.Code != command.ExitError || !strings.Contains(r.Stderr, "no scontrol in the PATH") {
		t.Errorf("got %v", r)
	}
}

// The service wakes up by itself when the grace period ends, and sets the node DOWN no earlier.
func TestSlurmWaitsForTheGracePeriod(t *testing.T) {
	f, s := clitest.Start(t), startSlurm(t)
	s.write(t, "node", node("cn004", s.silent, "ALLOCATED"))
	removed := time.Now()
	f.Set(func(d *publish.Document) {
		d.GracePeriodMS, d.Members[3].Since = new(int64(time.Hour/time.Millisecond)), removed
	})
	const inGrace = `"verdict":"grace","grace_ends":`
	if r := invoke(t.Context(), f.Socket, "slurm", "status", s.config(), "-o", "json"); !strings.Contains(r.Stdout, inGrace) {
		t.Errorf("with the cluster's grace period of an hour: %v", r)
	}
	s.write(t, "slurm.toml", fmt.Sprintf("state_dir = %q\ngrace_period = \"1500ms\"\n", s.dir))
	s.syncUntil(t, f.Socket, "NodeName=cn004 State=DOWN")
	if waited := time.Since(removed); waited < 1500*time.Millisecond {
		t.Errorf("the node was set DOWN after %v", waited)
	}
}

// The rate limit counts a node that was set DOWN and resumed, also after a restart of the service and in slurm status.
func TestSlurmRateLimitRemembersResumedNodes(t *testing.T) {
	f, s := clitest.Start(t), startSlurm(t)
	s.write(t, "node", node("cn003", s.answers, "IDLE")+node("cn004", s.silent, "IDLE"))
	s.syncUntil(t, f.Socket, "NodeName=cn004 State=DOWN")

	f.Set(func(d *publish.Document) {
		d.Members[3].State = view.Alive
		d.Members[2].State, d.Members[2].Since = view.Gone, clitest.Second(5)
	})
	s.write(t, "node", node("cn003", s.silent, "IDLE")+node("cn004", s.answers, "IDLE"))
	s.syncUntil(t, f.Socket, "cn003: held by the rate limit (1 set DOWN within 5m0s, 1 held, at most 1). If it has failed,")
	if r := invoke(t.Context(), f.Socket, "slurm", "status", s.config()); !strings.Contains(r.Stderr, "1 set DOWN within 5m0s, 1 held") {
		t.Errorf("status: %v", r)
	}
}

// Damaged or unwritable state is reported, and does not keep the service from working.
func TestSlurmSurvivesBadState(t *testing.T) {
	f, s := clitest.Start(t), startSlurm(t)
	s.write(t, "node", node("cn004", s.silent, "IDLE"))
	s.write(t, "tofu.json", "{")
	s.syncUntil(t, f.Socket, "the rate limit may miss nodes")
	s.write(t, "slurm.toml", fmt.Sprintf("state_dir = %q\n", filepath.Join(s.dir, "node", "below-a-file")))
	s.syncUntil(t, f.Socket, "set state_dir in slurm.toml")
	if calls := s.calls(t); strings.Count(calls, downCall) != 2 {
		t.Errorf("calls: %s", calls)
	}
	if r := invoke(t.Context(), f.Socket, "slurm", "status", "--config", filepath.Join(s.dir, "missing")); r.Code != command.ExitError {
		t.Errorf("a missing --config file: %v", r)
	}
}

// The service wakes up by itself when a delay ends. A held drain stays a drain when it is confirmed.
func TestSlurmDrainsDegradedNodes(t *testing.T) {
	f, s := clitest.Start(t), startSlurm(t)
	s.write(t, "node", node("cn001", s.answers, "IDLE")+node("cn003", s.answers, "ALLOCATED"))
	findings := clitest.FindingsAbout([]string{"cn003"})
	findings[0].Since = time.Now()
	f.Set(func(d *publish.Document) { d.SetFindings(findings) })
	s.syncUntil(t, f.Socket, "cn003: degraded, but not drained")

	s.write(t, "slurm.toml", fmt.Sprintf("state_dir = %q\ndrain_degraded = true\ndrain_delay = \"500ms\"\nresume_delay = \"300ms\"\n", s.dir))
	s.syncUntil(t, f.Socket, "NodeName=cn003 State=DRAIN Reason=rollcall: 5.1% packet loss on hsn0, degraded since ")
	if waited := time.Since(findings[0].Since); waited < 500*time.Millisecond {
		t.Errorf("the node was drained after %v", waited)
	}

	drained := node("cn003", s.answers, "ALLOCATED+DRAIN\n   Reason=rollcall: 5.1% packet loss on hsn0, degraded since 2026-12-21T07:20:12")
	s.write(t, "node", node("cn001", s.answers, "IDLE")+drained)
	findings = clitest.FindingsAbout([]string{"cn001"})
	findings[0].Since = time.Now().Add(-time.Minute)
	f.Set(func(d *publish.Document) { d.SetFindings(findings) })
	s.syncUntil(t, f.Socket, "cn001: its drain is held")
	if r := invoke(t.Context(), f.Socket, "slurm", "confirm", s.config()); !strings.Contains(r.Stderr, "NodeName=cn001 State=DRAIN") {
		t.Errorf("confirm: %v", r)
	}
	s.syncUntil(t, f.Socket, "NodeName=cn003 State=RESUME")
	if calls := s.calls(t); strings.Count(calls, "State=DRAIN") != 2 || strings.Contains(calls, "State=DOWN") {
		t.Errorf("calls: %s", calls)
	}
}

// The findings of a node expire if its daemon stops, and other groups still show that node as alive.
func TestSlurmKeepsDrainWhileDaemonIsSilent(t *testing.T) {
	f, s := clitest.Start(t), startSlurm(t)
	const drained = "IDLE+DRAIN\n   Reason=rollcall: host check disk hangs, degraded since 2026-12-21T07:20:12"
	s.write(t, "node", node("cn003", s.answers, drained)+node("cn004", s.answers, drained))
	s.write(t, "slurm.toml", fmt.Sprintf("state_dir = %q\nresume_delay = \"0s\"\n", s.dir))
	f.Set(func(d *publish.Document) {
		d.Members[3].State, d.Members[3].Incarnation = view.Alive, "1" // The daemon of cn004 does not answer.
		d.SetFindings([]publish.Finding{})
	})
	s.syncUntil(t, f.Socket, "State=RESUME")
	if calls := s.calls(t); !strings.Contains(calls, "[NodeName=cn003]") || strings.Contains(calls, "4") {
		t.Errorf("calls: %s", calls)
	}
}

func TestSlurmStatusAsksTheGroups(t *testing.T) {
	f, slurm := clitest.Start(t), startSlurm(t)
	slurm.write(t, "node", node("cn003", slurm.answers, "IDLE")+node("cn004", slurm.silent, "IDLE"))
	f.IsQuarantining.Store(true)
	if r := invoke(t.Context(), f.Socket, "slurm", "status", slurm.config()); !strings.Contains(r.String(), " quarantined ") {
		t.Errorf("want the state that the group reports, got:\n%v", r)
	}
	f.IsGroupSilent.Store(true)
	if r := invoke(t.Context(), f.Socket, "slurm", "status", slurm.config()); !strings.HasPrefix(r.Stderr, "no daemon answered for cn004,") {
		t.Errorf("want a note about cn004, got:\n%v", r)
	}
}
