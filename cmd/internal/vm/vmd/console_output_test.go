package vmd

import (
	"context"
	"strings"
	"testing"
)

// TestLastOutputEndsWithPanicMessage checks that the stack trace after a kernel panic does not displace the panic
// message.
func TestLastOutputEndsWithPanicMessage(t *testing.T) {
	trace := "\r\n[    7.1] Call Trace:\r\n" + strings.Repeat("[    7.1]  panic+0x11f/0x2ee\r\n", 100)
	for output, want := range map[string]string{
		"a\r\n\x1b[1mlogin: ": "a\nlogin:",
		"VFS: no root\r\n[    7.1] Kernel panic - not syncing: VFS: Unable to mount root fs" + trace: "VFS: no root\n" +
			"[    7.1] Kernel panic - not syncing: VFS: Unable to mount root fs",
		"": "",
	} {
		if got := lastOutput(output, exitOutputMax); got != want {
			t.Errorf("%q: %q, want %q", output, got, want)
		}
	}
	if got := lastOutput("0123456789", 4); got != "6789" {
		t.Errorf("truncated output is %q, want 6789", got)
	}
}

// TestOutputIsHiddenAfterConsoleUse checks that only kernel panic messages are published after a user has typed at the
// console.
func TestOutputIsHiddenAfterConsoleUse(t *testing.T) {
	m := &vm{dir: t.TempDir(), guest: &fakeVM{}}
	if got := m.publicOutput(t.Context(), exitOutputMax); got != "Kernel panic - not syncing" {
		t.Errorf("before: %q", got)
	}
	m.guest = fixedOutput("$ cat secret\nopen sesame\n$ ")
	if got := m.publicOutput(t.Context(), exitOutputMax); !strings.Contains(got, "sesame") {
		t.Errorf("before: %q", got)
	}
	m.markConsoleUsed()
	if got := m.publicOutput(t.Context(), exitOutputMax); strings.Contains(got, "sesame") || got == "" {
		t.Errorf("after: %q", got)
	}
	m.guest = fixedOutput("open sesame\nKernel panic - not syncing: Attempted to kill init!\ntrace")
	if got := m.publicOutput(t.Context(), exitOutputMax); got != "Kernel panic - not syncing: Attempted to kill init!" {
		t.Errorf("after a panic: %q", got)
	}
	if err := m.recordStart(""); err != nil {
		t.Fatal(err)
	}
	if got := m.publicOutput(t.Context(), exitOutputMax); !strings.Contains(got, "sesame") {
		t.Errorf("after a restart: %q", got)
	}
}

// fixedOutput is a running VM whose console output is the given string.
type fixedOutput string

func (s fixedOutput) ConsoleOutput(context.Context) string { return string(s) }
func (fixedOutput) Ended() <-chan struct{}                 { return nil }
func (fixedOutput) Kill() error                            { return nil }

func TestPanicLineOfUsedConsoleIsPlainText(t *testing.T) {
	m := &vm{dir: t.TempDir(), guest: &fakeVM{}}
	m.markConsoleUsed()
	if got := m.publicOutput(t.Context(), exitOutputMax); got != "Kernel panic - not syncing" {
		t.Errorf("the output is %q", got)
	}
}
