package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// asCommandEnv is the environment variable that makes the test binary act as rollcall-lab.
const asCommandEnv = "ROLLCALL_TEST_PRETEND_LAB"

func TestMain(m *testing.M) {
	if os.Getenv(asCommandEnv) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// execLab is a lab of three nodes without daemons.
type execLab struct {
	*cluster.Cluster
	t *testing.T
}

func newExecLab(t *testing.T) execLab {
	t.Helper()
	must.NeedRoot(t, "root is required to create network namespaces")
	c, err := cluster.Build(cluster.Options{Lab: fmt.Sprint("x", os.Getpid()), Nodes: 3, Daemon: "/bin/true"})
	must.Do(t, err)
	t.Cleanup(func() { must.Do(t, c.Down()) })
	return execLab{c, t}
}

// shell returns a command that runs a script through "rollcall-lab exec".
func (l execLab) shell(node, script string) *exec.Cmd {
	self, err := os.Executable()
	must.Do(l.t, err)
	ctx, cancel := context.WithTimeout(l.t.Context(), time.Minute)
	l.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, self, "exec", "--name", l.Options().Lab, node, "--", "sh", "-c", script)
	cmd.Env = append(os.Environ(), asCommandEnv+"=1")
	return cmd
}

// start starts a script and waits for its first line. The returned function waits until all processes have closed the
// script's standard output.
func (l execLab) start(node, script string) (cmd *exec.Cmd, awaitEnd func()) {
	l.t.Helper()
	r, w, err := os.Pipe()
	must.Do(l.t, err)
	l.t.Cleanup(func() { r.Close() })
	cmd = l.shell(node, script)
	cmd.Stdout, cmd.Stderr = w, os.Stderr
	must.Do(l.t, cmd.Start())
	w.Close()
	must.Do(l.t, r.SetDeadline(time.Now().Add(30*time.Second)))
	_, err = bufio.NewReader(r).ReadString('\n')
	must.Do(l.t, err)
	return cmd, func() {
		l.t.Helper()
		if _, err := io.ReadAll(r); err != nil {
			l.t.Errorf("a process of %q on %s is still running: %v", script, node, err)
		}
	}
}

func TestExecShowsTheNodeAsAHost(t *testing.T) {
	l := newExecLab(t)
	n := l.Nodes()[1]
	must.Do(t, os.WriteFile(n.Socket(), []byte("second\n"), 0o644))
	dir, err := os.Getwd()
	must.Do(t, err)
	for script, want := range map[string]string{
		"uname -n":                               n.Name,
		"grep -c '^node .*n02' $ROLLCALL_CONFIG": "1",
		"pwd -P":                                 dir,
		"cat":                                    "input",
		"getent hosts n02 | cut -d' ' -f1":       n.IPv4.String(),
		"ls /sys/class/net | grep -x " + n.Interface():                                      n.Interface(),
		"grep -c " + n.IPv4.String() + " /proc/net/fib_trie >/dev/null && echo own address": "own address",
		"setpriv --reuid 65534 --regid 65534 --clear-groups cat $ROLLCALL_SOCKET":           "second",
		"env -i cat " + publish.DefaultSocket:                                               "second",
		"ssh -x -o BatchMode=yes n03 uname -n":                                              "n03",
		"ssh n02 ssh n01 ssh n02 cat $ROLLCALL_SOCKET":                                      "second",
		"ssh n03 cat $ROLLCALL_SOCKET 2>/dev/null || echo status $?":                        "status 1",
	} {
		cmd := l.shell(n.Name, script)
		cmd.Stdin = strings.NewReader("input")
		if out, err := cmd.CombinedOutput(); err != nil || strings.TrimSpace(string(out)) != want {
			t.Errorf("%s: got %q and %v, want %q", script, out, err, want)
		}
	}
}

func TestExecPassesSignalsAndTheExitCode(t *testing.T) {
	cmd, _ := newExecLab(t).start("n01", "trap 'exit 42' USR1; echo ready; sleep 100 & wait")
	must.Do(t, cmd.Process.Signal(syscall.SIGUSR1))
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != 42 {
		t.Errorf("got %v, want exit status 42", err)
	}
}

func TestKillAndDownEndAllDescendants(t *testing.T) {
	l := newExecLab(t)
	const escape = "env -i setsid sh -c 'echo ready; exec sleep 100' &"
	first, firstEnded := l.start("n01", escape)
	second, secondEnded := l.start("n02", escape+" trap 'exit 42' TERM; wait")
	must.Do(t, first.Wait())
	must.Do(t, l.Kill("n01"))
	firstEnded()
	if out, err := l.shell("n01", "true").CombinedOutput(); err == nil || !strings.Contains(string(out), "powered off") {
		t.Errorf("exec on a crashed node: %v, %q", err, out)
	}
	must.Do(t, second.Process.Signal(syscall.SIGTERM))
	if err := second.Wait(); second.ProcessState.ExitCode() != 42 {
		t.Errorf("the command on n02 did not survive the crash of n01: %v", err)
	}
	must.Do(t, cluster.Down(l.Options().Lab))
	secondEnded()
}

func TestSSHDoesNotNoticeACrash(t *testing.T) {
	l := newExecLab(t)
	client, _ := l.start("n01", "exec ssh n02 'echo ready; sleep 100'")
	must.Do(t, l.Kill("n02"))
	must.Do(t, l.Kill("n01"))
	if err := client.Wait(); client.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
		t.Errorf("ssh ended before its own node crashed: %v", err)
	}
}
