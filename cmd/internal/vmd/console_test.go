package vmd

import (
	"context"
	"strings"
	"testing"
)

// TestLastWords: of a kernel that panicked they end with the reason, however much it says after that.
func TestLastWords(t *testing.T) {
	trace := "\r\n[    7.1] Call Trace:\r\n" + strings.Repeat("[    7.1]  panic+0x11f/0x2ee\r\n", 100)
	for said, want := range map[string]string{
		"a\r\n\x1b[1mlogin: ": "a\nlogin:",
		"VFS: no root\r\n[    7.1] Kernel panic - not syncing: VFS: Unable to mount root fs" + trace: "VFS: no root\n[    7.1] Kernel panic - not syncing: VFS: Unable to mount root fs",
		"": "",
	} {
		if got := lastWords(said, wordsMax); got != want {
			t.Errorf("%q: %q, want %q", said, got, want)
		}
	}
	if got := lastWords("0123456789", 4); got != "6789" {
		t.Errorf("of too much they are %q", got)
	}
}

// TestWordsAfterUse: once somebody has typed at a console, not everybody is told what it prints, but why a kernel
// panicked.
func TestWordsAfterUse(t *testing.T) {
	m := &machine{folder: t.TempDir(), now: &fakeMachine{}}
	if got := m.words(t.Context(), wordsMax); got != "Kernel panic - not syncing" {
		t.Errorf("before: %q", got)
	}
	m.now = saying("$ cat secret\nopen sesame\n$ ")
	if got := m.words(t.Context(), wordsMax); !strings.Contains(got, "sesame") {
		t.Errorf("before: %q", got)
	}
	m.used()
	if got := m.words(t.Context(), wordsMax); strings.Contains(got, "sesame") || got == "" {
		t.Errorf("after: %q", got)
	}
	m.now = saying("open sesame\nKernel panic - not syncing: Attempted to kill init!\ntrace")
	if got := m.words(t.Context(), wordsMax); got != "Kernel panic - not syncing: Attempted to kill init!" {
		t.Errorf("after a panic: %q", got)
	}
	if err := m.startedAnew(""); err != nil {
		t.Fatal(err)
	}
	if got := m.words(t.Context(), wordsMax); !strings.Contains(got, "sesame") {
		t.Errorf("when it was started anew: %q", got)
	}
}

// saying is a machine that said something.
type saying string

func (s saying) Said(context.Context) string { return string(s) }
func (saying) Ended() <-chan struct{}        { return nil }
func (saying) Kill() error                   { return nil }
