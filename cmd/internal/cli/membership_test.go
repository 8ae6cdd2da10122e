package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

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
	command := regexp.MustCompile(`(?m)^ExecStop=.* rollcall (.*)'$`).FindSubmatch(unit)
	if command == nil {
		t.Fatal("the unit runs no rollcall command when it stops")
	}
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	must.Do(t, os.WriteFile(filepath.Join(dir, "systemctl"), []byte("#!/bin/sh\nexec /bin/sleep 10\n"), 0o700))

	f := start(t)
	var out bytes.Buffer
	env := environment{stdout: &out, stderr: &out, getenv: func(string) string { return f.socket }}
	code := run(t.Context(), env, strings.Fields(string(command[1])))
	f.mu.Lock()
	defer f.mu.Unlock()
	if code != exitOK || len(f.requests) != 1 || f.requests[0].Verb != publish.Leave || !f.requests[0].UntilStart {
		t.Errorf("rollcall %s: exit %d with requests %+v, want one request to leave until the next start\n%s", command[1], code, f.requests, &out)
	}
}

func TestLeaveSaysThatItCostsTheQuorum(t *testing.T) {
	f := start(t)
	f.leaveWarning = "no view is valid without cn001"
	if r := invoke(t.Context(), f.socket, "leave", "--until-start"); r.code != exitOK || !strings.Contains(r.errors, f.leaveWarning) {
		t.Error(r)
	}
}

// TestRecoverRequiresClusterName checks that recover sends its request only after the user types the cluster's name.
func TestRecoverRequiresClusterName(t *testing.T) {
	for typed, sent := range map[string]bool{"tofu\n": true, " tofu ": true, "yes\n": false, "": false, strings.Repeat("tofu", 100): false} {
		f := start(t)
		var out, errs bytes.Buffer
		env := environment{stdin: strings.NewReader(typed), stdout: &out, stderr: &errs, getenv: func(string) string { return f.socket }}
		code := run(t.Context(), env, []string{"recover"})
		f.mu.Lock()
		if (code == exitOK) != sent || (len(f.requests) == 1 && f.requests[0].Verb == publish.Recover) != sent {
			t.Errorf("typed %.20q: exit %d, requests %v\n%s", typed, code, f.requests, &errs)
		}
		f.mu.Unlock()
		if !strings.Contains(errs.String(), "Type the cluster's name") {
			t.Errorf("no prompt was shown: %s", &errs)
		}
	}
}
