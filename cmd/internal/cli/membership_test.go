package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"rollcall/cmd/internal/cli/clitest"
	"rollcall/cmd/internal/cli/command"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// TestHostIsShuttingDown checks that only systemd's state "stopping" counts as a shutdown.
func TestHostIsShuttingDown(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	if hostIsShuttingDown(t.Context()) {
		t.Error("a host without systemd counts as shutting down")
	}
	for state, want := range map[string]bool{"stopping": true, "running": false, "degraded": false, "offline": false} {
		script := "#!/bin/sh\n[ \"$1\" = is-system-running ] && echo " + state + "\nexit 1\n"
		if err := os.WriteFile(filepath.Join(dir, "systemctl"), []byte(script), 0o700); err != nil {
			t.Fatal(err)
		}
		if got := hostIsShuttingDown(t.Context()); got != want {
			t.Errorf("%s: %v", state, got)
		}
	}
}

// TestRebootOfBusyHostIsNoPermanentLeave runs the command with which the systemd unit leaves, while systemd is too busy
// to confirm the shutdown. The node must still rejoin after its boot.
func TestRebootOfBusyHostIsNoPermanentLeave(t *testing.T) {
	unit, err := os.ReadFile("../packaging/rollcalld.service")
	must.Do(t, err)
	match := regexp.MustCompile(`(?m)^ExecStop=.* rollcall (.*)'$`).FindSubmatch(unit)
	if match == nil {
		t.Fatal("the unit runs no rollcall command when it stops")
	}
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	must.Do(t, os.WriteFile(filepath.Join(dir, "systemctl"), []byte("#!/bin/sh\nexec /bin/sleep 10\n"), 0o700))

	f := clitest.Start(t)
	var out bytes.Buffer
	env := command.Environment{Stdout: &out, Stderr: &out, Getenv: func(string) string { return f.Socket }}
	code := command.Run(t.Context(), env, commands, strings.Fields(string(match[1])))
	f.Mu.Lock()
	defer f.Mu.Unlock()
	if code != command.ExitOK || len(f.Requests) != 1 || f.Requests[0].Verb != publish.Leave || !f.Requests[0].UntilStart {
		t.Errorf("rollcall %s: exit %d with requests %+v, want one request to leave until the next start\n%s", match[1], code, f.Requests, &out)
	}
}

func TestLeaveSaysThatItCostsTheQuorum(t *testing.T) {
	f := clitest.Start(t)
	f.LeaveWarning = "no view is valid without cn001"
	if r := invoke(t.Context(), f.Socket, "leave", "--until-start"); r.Code != command.ExitOK || !strings.Contains(r.Stderr, f.LeaveWarning) {
		t.Error(r)
	}
}

// TestRecoverRequiresClusterName checks that recover sends its request only after the user types the cluster's name.
func TestRecoverRequiresClusterName(t *testing.T) {
	for typed, sent := range map[string]bool{"tofu\n": true, " tofu ": true, "yes\n": false, "": false, strings.Repeat("tofu", 100): false} {
		f := clitest.Start(t)
		var out, errs bytes.Buffer
		env := command.Environment{Stdin: strings.NewReader(typed), Stdout: &out, Stderr: &errs, Getenv: func(string) string { return f.Socket }}
		code := command.Run(t.Context(), env, commands, []string{"recover"})
		f.Mu.Lock()
		if (code == command.ExitOK) != sent || (len(f.Requests) == 1 && f.Requests[0].Verb == publish.Recover) != sent {
			t.Errorf("typed %.20q: exit %d, requests %v\n%s", typed, code, f.Requests, &errs)
		}
		f.Mu.Unlock()
		if !strings.Contains(errs.String(), "Type the cluster's name") {
			t.Errorf("no prompt was shown: %s", &errs)
		}
	}
}

// A script may run a command right after it has started the daemon, so no command may give up at the first attempt.
func TestLeaveWaitsForStartingDaemon(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{{"leave"}, {"leave", "--until-start"}} {
		began := time.Now()
		r := invoke(t.Context(), filepath.Join(t.TempDir(), "socket"), args...)
		if waited := time.Since(began); r.Code != command.ExitUnreachable || waited < time.Second {
			t.Errorf("%v gave up after %v: %v", args, waited, r)
		}
	}
}
