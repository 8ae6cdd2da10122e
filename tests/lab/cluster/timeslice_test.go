package cluster

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/must"
)

// fakeSetting returns the path of a file with the value 100, and a function that reads it.
func fakeSetting(t *testing.T) (path string, read func() string) {
	path = filepath.Join(t.TempDir(), "setting")
	must.Do(t, os.WriteFile(path, []byte("100"), 0o600))
	return path, func() string {
		text, err := os.ReadFile(path)
		must.Do(t, err)
		return string(text)
	}
}

func TestLastOfOverlappingRunsRestoresSetting(t *testing.T) {
	setting, read := fakeSetting(t)
	first, err := override(setting, "2", setting+".record")
	must.Do(t, err)
	second, err := override(setting, "2", setting+".record")
	must.Do(t, err)
	if must.Do(t, first()); read() != "2" {
		t.Errorf("while the second run lasts, the setting is %s", read())
	}
	if must.Do(t, second()); read() != "100" {
		t.Errorf("after both runs, the setting is %s", read())
	}
}

func TestKilledRunRestoresSetting(t *testing.T) {
	const variable = "ROLLCALL_TEST_SETTING"
	if setting := os.Getenv(variable); setting != "" {
		_, err := override(setting, "2", setting+".record")
		must.Do(t, err)
		must.Do(t, syscall.Kill(os.Getpid(), syscall.SIGKILL))
	}
	setting, read := fakeSetting(t)
	run := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	run.Env = append(os.Environ(), variable+"="+setting)
	if out, err := run.CombinedOutput(); err == nil || run.ProcessState.Exited() {
		t.Fatalf("the run was not killed: %v: %s", err, out)
	}
	for deadline := time.Now().Add(20 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		if record, err := os.ReadFile(setting + ".record"); err == nil && len(record) == 0 && read() == "100" {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("after the run was killed, the setting is %s", read())
		}
	}
}
