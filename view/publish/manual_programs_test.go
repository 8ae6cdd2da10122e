package publish

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rollcall/tests/must"
)

// manualProgram writes the manual's program in the given language to a file, and returns the file's path.
func manualProgram(t *testing.T, language string) string {
	t.Helper()
	manual, err := os.ReadFile("../../docs/programs.md")
	must.Do(t, err)
	_, rest, _ := strings.Cut(string(manual), "```"+language+"\n")
	text, _, found := strings.Cut(rest, "```")
	if !found {
		t.Fatalf("the manual shows no program in %s", language)
	}
	source := filepath.Join(t.TempDir(), "manual."+language)
	must.Do(t, os.WriteFile(source, []byte(text), 0o644))
	return source
}

// runManualProgram starts a program. The returned function checks its next line of output. After the test, the program
// must exit successfully by itself.
func runManualProgram(t *testing.T, socket string, args ...string) (expect func(string)) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = append(os.Environ(), "ROLLCALL_SOCKET="+socket)
	_, err := cmd.StdinPipe()
	must.Do(t, err)
	out, err := cmd.StdoutPipe()
	must.Do(t, err)
	must.Do(t, cmd.Start())
	t.Cleanup(func() {
		defer cancel()
		must.Do(t, cmd.Wait())
	})
	lines := bufio.NewScanner(out)
	return func(want string) {
		t.Helper()
		if lines.Scan(); lines.Text() != want {
			cancel()
			t.Fatalf("the program printed %q, want %q", lines.Text(), want)
		}
	}
}

func TestManualInC(t *testing.T) {
	h := newHost(t)
	h.publish(viewForEpoch(2))
	h.grantLease(1, 2, time.Hour)
	expect := runManualProgram(t, h.socket, compile(t, manualProgram(t, "c"), "-std=c99"), "n2")
	expect("epoch 2 is valid")
	h.grantLease(1, 2, 0)
	h.WakeWatchers()
	expect("epoch 2 is invalid")
	h.publish(viewForEpoch(41)) // This view lacks n2.
	expect("epoch 41 is invalid")
	h.grantLease(1, 41, time.Hour)
	h.WakeWatchers()
	expect("n2 is gone")
}
