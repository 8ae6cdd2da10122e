package slurm

import (
	"os"
	"path/filepath"
	"testing"
)

func TestScriptThatCanHandleTheExitCodeDoesNotEndWithWrapper(t *testing.T) {
	const line = "rollcall run --nodes 'n[1-2]' -- sh -c 'a; b\n c'"
	for script, want := range map[string]bool{
		"#!/bin/sh\nmodule load x\n" + line:                true,
		line + " >log 2>&1 # it's the last\n\n# the end\n": true,
		"/opt/bin/rollcall run -- \\\n  sh job\r\n":        true,
		"exec srun " + line + "\necho never":               true,
		"srun sh -c '\nrollcall run -- sh\n' &\n" + line:   true,
		`rollcall run -- "$SHELL" job`:                     true,
		"rollcall run -- 'sh' job":                         true,
		"./other-script\nrollcall run -- ./report $1":      false,
		"trap : USR1\n" + line:                             true,
		line + "\n[ $? = 75 ] && sbatch job.sh":            false,
		line + " || cleanup":                               false,
		line + "\n" + line:                                 false,
		"until " + line + "; do :; done":                   false,
		"trap 'report $?' EXIT\n" + line:                   false,
		"./other-script\nrollcall run -- ./report":         false,
		"": false,
	} {
		if got := endsWithWrapper(splitCommands(script), "sh"); got != want {
			t.Errorf("%q: got %t", script, got)
		}
	}
}

func TestOnlyOldSlurmReservesTheCPUsOfAnOverlappingStep(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	for version, want := range map[string]bool{"slurm 20.11.9": false, "slurm-wlm 22.05.8": true, "unknown": true} {
		if err := os.WriteFile(filepath.Join(dir, "srun"), []byte("#!/bin/sh\necho "+version), 0o700); err != nil {
			t.Fatal(err)
		}
		if got := SharesEverything(t.Context()); got != want {
			t.Errorf("%s: got %t", version, got)
		}
	}
}

func FuzzScript(f *testing.F) {
	f.Add("trap : EXIT; exec rollcall run -- sh -c 'a\n' \\\n \"b\\\"\" 2>&1 # c")
	f.Fuzz(func(_ *testing.T, script string) { endsWithWrapper(splitCommands(script), "sh") })
}
