package machine

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/tests/must"
	"rollcall/tests/vm/remote"
)

func TestMachine(t *testing.T) {
	must.Suite(t, "vm")
	cache := cmp.Or(os.Getenv("ROLLCALL_VM"), t.TempDir())
	kernel, err := Fetch(t.Context(), cache, "6.1")
	must.Do(t, err)
	dir := t.TempDir()
	note := filepath.Join(dir, "note")
	must.Do(t, os.WriteFile(note, []byte("read me"), 0o400))
	image := filepath.Join(dir, "initramfs")
	must.Do(t, kernel.Initramfs(t.Context(), image, Files{"/root/note": note}))
	space := fmt.Sprintf("rc-machine%d", os.Getpid())
	network, err := NewNetwork(space)
	must.Do(t, err)
	defer network.Close()
	start := func(number int) *Machine {
		m, err := network.Start(Options{Number: number, Kernel: kernel, Initramfs: image, Log: filepath.Join(dir, name(number))})
		must.Do(t, err)
		return m
	}
	one, two := start(1), start(2)
	expectOutput := func(m *Machine, want string, args ...string) {
		t.Helper()
		if out, err := m.Run(t.Context(), args...); strings.TrimSpace(out) != want || err != nil {
			t.Errorf("%v printed %q, %v; want %q", args, out, err, want)
		}
	}
	expectOutput(one, kernel.Release, "uname", "-r")
	expectOutput(one, "n1", "hostname")
	expectOutput(one, "read me", "cat", "/root/note")
	expectOutput(two, "400", "stat", "-c", "%a", "/root/note")
	if out, err := one.Run(t.Context(), "ping", "-c", "1", "-W", "10", two.Name); err != nil {
		t.Errorf("the VMs cannot reach each other: %s, %v", out, err)
	}
	if f := (*remote.Failure)(nil); !errors.As(errorOf(one.Run(t.Context(), "false")), &f) || f.Status != 1 {
		t.Errorf("false returned %v, want exit status 1", f)
	}

	// If a VM crashes, its pending commands must fail.
	if _, err := two.Run(t.Context(), "sh", "-c", "echo c >/proc/sysrq-trigger; sleep 60"); err == nil {
		t.Error("a command succeeded although its VM crashed")
	}
	<-two.Exited()
	start(2) // The number can be used again.
	if err := network.Close(); err != nil {
		t.Error(err)
	}
	if _, err := one.Run(t.Context(), "true"); err == nil {
		t.Error("a VM survived the closing of its network")
	}
	if _, err := os.Stat("/run/netns/" + space); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the namespace still exists: %v", err)
	}
}

func errorOf(_ string, err error) error { return err }
