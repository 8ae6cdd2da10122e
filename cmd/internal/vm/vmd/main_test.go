package vmd

import (
	"os"
	"os/exec"
	"testing"

	"rollcall/tests/must"
)

// The service reports an error to a log that has no reader, and must then exit by itself instead of by SIGPIPE.
func TestServiceSurvivesClosedLog(t *testing.T) {
	const variable = "ROLLCALL_TEST_MAIN"
	if os.Getenv(variable) != "" {
		os.Args = []string{"rollcall-vmd", "--config", "/nonexistent"}
		Main()
	}
	reader, log, err := os.Pipe()
	must.Do(t, err)
	defer log.Close()
	reader.Close()
	c := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	c.Env, c.Stderr = []string{variable + "=1"}, log
	if err := c.Run(); c.ProcessState.ExitCode() != 1 {
		t.Errorf("rollcall-vmd ended with %v, want exit code 1", err)
	}
}
