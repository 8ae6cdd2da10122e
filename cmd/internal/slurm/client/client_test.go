package client

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/tests/must"
)

// fakeScontrol puts a shell script named scontrol first in the PATH.
func fakeScontrol(t *testing.T, script string) {
	dir := t.TempDir()
	must.Do(t, os.WriteFile(filepath.Join(dir, "scontrol"), []byte("#!/bin/sh\n"+script), 0o700))
	t.Setenv("PATH", dir)
}

// TestFailuresAreReported checks how Run and Scontrol differ, above all for a command that explains no failure.
func TestFailuresAreReported(t *testing.T) {
	type outcome struct {
		Run, Scontrol string
		IsUnanswered  bool
	}
	for script, want := range map[string]outcome{
		"echo warning >&2":                  {"<nil>", "<nil>", false},
		"exit 1":                            {"scontrol failed: exit status 1", "scontrol show: exit status 1", true},
		"echo Job step 7 not found; exit 1": {"<nil>", "scontrol show: exit status 1", false},
		"echo part; exit 143":               {"scontrol failed: exit status 143", "scontrol show: exit status 143", true},
		"echo part; kill -KILL $$":          {"scontrol failed: signal: killed", "scontrol show: signal: killed", true},
		"echo Invalid job id >&2; exit 1": {
			"scontrol failed: exit status 1: Invalid job id", "scontrol show: exit status 1: Invalid job id", false,
		},
		"echo first >&2; echo denied >&2; exit 1": {
			"scontrol failed: exit status 1: first\ndenied", "scontrol show: exit status 1: denied; run this as root or as Slurm's SlurmUser", true,
		},
	} {
		fakeScontrol(t, script)
		_, runErr := Run(t.Context(), "scontrol", "show")
		scontrolErr := Scontrol(t.Context(), func(io.Reader) error { return nil }, "show")
		if diff := cmp.Diff(want, outcome{fmt.Sprint(runErr), fmt.Sprint(scontrolErr), IsUnanswered(runErr)}); diff != "" {
			t.Errorf("%s: -want +got:\n%s", script, diff)
		}
	}
}

func TestRunHidesVariablesThatFilterResults(t *testing.T) {
	fakeScontrol(t, `echo "$SQUEUE_STATES,$SLURM_JOBID,$SLURM_CONF"`)
	t.Setenv("SQUEUE_STATES", "PENDING")
	t.Setenv("SLURM_JOBID", "7")
	t.Setenv("SLURM_CONF", "/site/slurm.conf")
	if got, err := Run(t.Context(), "scontrol"); got != ",,/site/slurm.conf\n" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}

// TestRunIgnoresProcessThatKeepsPipesOpen covers a site's script that starts a logger in the background.
func TestRunIgnoresProcessThatKeepsPipesOpen(t *testing.T) {
	fakeScontrol(t, "/bin/sleep 3 & echo answer")
	if got, err := Run(t.Context(), "scontrol"); got != "answer\n" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}
