package vmd

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rollcall/cmd/internal/vm/vmd/console"
	"rollcall/tests/must"
)

// talkingVM is a running VM with a console.
type talkingVM struct {
	*fakeVM
	output string
}

func (m talkingVM) ConsoleOutput(context.Context) string { return m.output }
func (m talkingVM) Console(context.Context) (string, console.Conn, error) {
	return m.output, endedConn{}, nil
}

// consoleLog returns what a viewer of a VM's console receives.
func consoleLog(t *testing.T, c *consoles, name string) string {
	t.Helper()
	shared := c.lookup(name)
	if shared == nil {
		t.Fatalf("%s has no console", name)
	}
	near, far := net.Pipe()
	go func() { _ = shared.Join(t.Context(), func() (net.Conn, error) { return far, nil }) }()
	must.Do(t, near.SetDeadline(time.Now().Add(time.Minute)))
	text, err := io.ReadAll(near)
	must.Do(t, err)
	return string(text)
}

func TestOnlyTheConsoleShowsItsOutput(t *testing.T) {
	const output = "password: sesame\nKernel panic - not syncing: sesame\n"
	d, desired := &fakeDriver{runs: map[string]*fakeVM{}}, assigned(1, "")
	rec := newTestReconciler(t, t.TempDir(), d)
	step := func(when, want string) {
		t.Helper()
		rec.vms[8].retryAt = time.Now()
		rec.reconcile(t.Context(), desired, false)
		report, err := json.Marshal(rec.vms[8].fullReport())
		if err != nil || strings.Contains(string(report), "sesame") || !strings.Contains(string(report), want) {
			t.Errorf("%s, the report is %s: %v", when, report, err)
		}
	}
	rec.reconcile(t.Context(), desired, false)
	m := rec.vms[8]
	guest := m.guest.(*fakeVM)
	m.guest = talkingVM{guest, output}
	step("while the VM runs", `"runs"`)
	close(guest.ended)
	step("after its exit", "after a kernel panic; see rollcall vc console mpi2 --log")
	if log := consoleLog(t, &rec.consoles, "mpi2"); !strings.Contains(log, output) {
		t.Errorf("after the exit, the console shows %q", log)
	}
	step("after its restart", "after a kernel panic")
	m.guest = talkingVM{m.guest.(*fakeVM), "second run"}
	rec.consoles.add(t.Context(), m)
	if log := consoleLog(t, &rec.consoles, "mpi2"); !strings.Contains(log, output) || !strings.Contains(log, "second run") {
		t.Errorf("after the restart, the console shows %q", log)
	}

	const stored = "it exited; last console output: sesame" // Release 0.8 has stored this.
	must.Do(t, os.WriteFile(filepath.Join(m.dir, restartReasonFile), []byte(stored), 0o600))
	rec = newTestReconciler(t, rec.dir, d)
	step("after an upgrade", "it exited")
}
