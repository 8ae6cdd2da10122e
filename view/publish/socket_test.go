package publish

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"rollcall/tests/must"
)

// TestEmptyPathMeansSocketVariable asks the Go package and the C header, both for the view and for a loss. A stand-in
// for rollcall records the socket of the latter.
func TestEmptyPathMeansSocketVariable(t *testing.T) {
	h := newHost(t)
	h.publish(viewForEpoch(2))
	dir := t.TempDir()
	source := filepath.Join(dir, "open.c")
	must.Do(t, os.WriteFile(source, []byte(`#include <stdio.h>
#include <rollcall.h>
int main(void)
{
	struct rollcall r;
	struct rollcall_loss w;
	if (rollcall_open(&r, NULL) || rollcall_open(&r, ""))
		return 1;
	if (!rollcall_watch_loss(&w, NULL, "n2"))
		rollcall_lost(&w, -1);
	return 0;
}
`), 0o644))
	program := compile(t, source, "-std=c11")
	must.Do(t, os.WriteFile(filepath.Join(dir, "rollcall"), []byte("#!/bin/sh\necho \"$@\" >>\"$0.calls\"\n"), 0o755))
	t.Setenv("PATH", dir)
	t.Setenv(socketVariable, h.socket)

	r, err := Open("")
	must.Do(t, err)
	r.Close()
	_, _ = WaitLost(t.Context(), "", "n2") // The stand-in reports no loss.
	must.Do(t, exec.Command(program).Run())
	calls, _ := os.ReadFile(filepath.Join(dir, "rollcall.calls"))
	if want := "report-loss --socket=" + h.socket + " -- n2\nreport-loss --socket " + h.socket + " -- n2\n"; string(calls) != want {
		t.Errorf("got the calls %q, want %q", calls, want)
	}
	if got := NewClient("").socket; got != h.socket {
		t.Errorf("the client uses %s", got)
	}
	if got := socketOrDefault("/given"); got != "/given" {
		t.Errorf("a given path becomes %s", got)
	}
	t.Setenv(socketVariable, "")
	if got := socketOrDefault(""); got != DefaultSocket {
		t.Errorf("an empty variable selects %s", got)
	}
}
