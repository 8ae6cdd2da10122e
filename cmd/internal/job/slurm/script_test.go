package slurm

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/cmd/internal/job/shell"
)

const wrapperLine = "rollcall run --nodes 'n[1-2]' -- sh -c 'a; b\n c'"

func TestScriptThatCannotSeeTheCodeNeverHandlesIt(t *testing.T) {
	const line = wrapperLine
	for script, want := range map[string]Sequel{
		"#!/bin/sh\nmodule load x\n" + line:                Passes,
		line + " >log 2>&1 # it's the last\n\n# the end\n": Passes,
		line + " &>log": Passes,
		"/opt/bin/rollcall run -- \\\n  sh job\r\n":  Passes,
		"exec srun " + line + "\necho never":         Passes,
		`rollcall run -- "$SHELL" job`:               Passes,
		"rollcall run -- 'sh' job":                   Passes,
		"trap : USR1\n" + line:                       Passes,
		line + " <<-'END'\n\trun 100\n\tEND":         Passes,
		"cat <<E\nit's\nE\n" + line + "\necho 'x'":   Ignores,
		"cat << E\nwait 5\nE\n" + line + "\ndate":    Ignores,
		"echo $((1<<n))\n" + line + "\ndate":         Ignores,
		"# <<E\n" + line + "\ncat <<E\nE":            Ignores,
		line + "\necho done":                         Ignores,
		line + " | tee log":                          Ignores,
		"exec " + line + " |& tee log":               Ignores,
		line + " && ./report\ndate":                  Ignores,
		line + "\n" + line:                           Ignores,
		line + "\ndate\n[ $? = 75 ]":                 Ignores,
		"if true; then\n" + line + "\nfi\necho done": Ignores,
		"job() {\n" + line + "\n}\njob\ndate":        Ignores,
		"for i in 1 2; do " + line + "; done":        Ignores,
	} {
		if got := sequelOf(shell.Parse(script), "sh", 75, true); got != want {
			t.Errorf("%q: got %d, want %d", script, got, want)
		}
	}
}

// TestScriptThatSeesTheCodeMustTakeOver checks that Slurm's rule decides, unless the script is written for the wrapper.
func TestScriptThatSeesTheCodeMustTakeOver(t *testing.T) {
	const line = wrapperLine
	for script, namesCode := range map[string]bool{
		line + "\n[ $? = 75 ] && sbatch job.sh":            true,
		line + " | tee log\n((PIPESTATUS[0]==75)) && x":    true,
		line + "\ncase $? in\n0) ;;\n75) x;; esac":         true,
		line + "\ncode=$?\ntest $code -ne '75' || x":       true,
		line + "\n[ 75 -eq $? ] && x":                      true,
		"LOST=75\n" + line + "\n[ $? = \"${LOST}\" ] && x": true,
		"job() {\n" + line + "\n}\njob\n[ $? = 75 ] && x":  true,
		"N=75\nx -n $N\n" + line + "\necho $?":             false,
		"N=75\nx -n 75\n" + line + "\necho $?":             false,
		"for t in 75 100; do " + line + " || exit; done":   false,
		"x -steps 75 -nex 9\n" + line + " || exit":         false,
		line + "\ncase \"$?\" in 75) x;; esac":             true,
		"cat <<E\nref_t = 75\nE\n" + line + " || exit 1":   false,
		"cat <<E\n75 atoms\nE\n" + line + "\necho $?":      false,
		"echo 'ref_t = 75' >in\n" + line + "\necho $?":     false,
		line + " <<E\nrun 100\nE\n[ $? = 75 ] && x":        true,
		"trap 'test $? = 75 && x' EXIT\n" + line:           true,
		line + " || exit 1":                                false,
		"(" + line + " && x) ||\n cleanup":                 false,
		"until " + line + "; do :; done":                   false,
		"if cat in | " + line + "; then :; fi":             false,
		"for i in 1 2; do " + line + " & done; wait":       false,
		"trap 'report $?' EXIT\n" + line:                   false,
		"./other-script\nrollcall run -- ./report $1":      false,
		"": false,
	} {
		want := map[bool]Sequel{true: Handles, false: Passes}[namesCode]
		parsed := shell.Parse(script)
		if plain, noKill := sequelOf(parsed, "sh", 75, false), sequelOf(parsed, "sh", 75, true); plain != want || noKill != Handles {
			t.Errorf("%q: got %d, and %d with --no-kill", script, plain, noKill)
		}
	}
}

func TestNoKillCountsOnlyWhereSlurmReadsIt(t *testing.T) {
	const header, peers = "#!/bin/sh\n\n  # a job\n#SBATCH -N4 --no-kill\n", " rollcall run --restart 3 -- torchrun train.py"
	for _, c := range []struct{ script, variable, want string }{
		{header + "srun --no-kill" + peers, "", ""},
		{header + "time /usr/bin/srun -l \\\n -k" + peers, "", ""},
		{header + "srun" + peers, "SLURM_NO_KILL=set", ""},
		{header + "srun" + peers + " -k 5", "", "srun"},
		{header + "sort -k 2 data\nsrun" + peers, "", "srun"},
		{"#!/bin/sh\nmodule load x\n#SBATCH --no-kill\nsrun -k" + peers, "", "sbatch or salloc"},
		{"#!/bin/sh\nsrun" + peers, "SLURM_NO_KILL=set", "sbatch or salloc"},
		{"#!/bin/sh\nsrun -k" + peers, "SBATCH_NO_KILL=set", ""},
		{"", "SLURM_NO_KILL=set", ""},
		{"#!/bin/sh\nsrun -k" + peers, "SBATCH_NO_KILL=off", "sbatch or salloc"},
		{header + "srun -k" + peers, "SBATCH_NO_KILL=No", "sbatch or salloc"},
		{header + "srun" + peers, "SLURM_NO_KILL=off", "srun"},
		{header + "srun ./prepare -k 5\nsrun" + peers, "", "srun"},
		{header + "rollcall view\nsrun -k ./task", "", ""},
	} {
		variable, value, _ := strings.Cut(c.variable, "=")
		j := &Job{StepTasks: 4, getenv: func(name string) string { return map[string]string{variable: value}[name] }}
		if got := j.missingNoKill(parseScript(c.script)); got != c.want {
			t.Errorf("%q with the variable %q: got %q, want %q", c.script, c.variable, got, c.want)
		}
	}
}

func TestVersionIsReadFromSrun(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	for version, want := range map[string]Version{"slurm 21.08.8": 2108, "slurm-wlm 24.11.5": 2411, "unknown": OverlapVersion} {
		if err := os.WriteFile(filepath.Join(dir, "srun"), []byte("#!/bin/sh\necho "+version), 0o700); err != nil {
			t.Fatal(err)
		}
		if got := ReadVersion(t.Context()); got != want {
			t.Errorf("%s: got %d", version, got)
		}
	}
}

func FuzzScript(f *testing.F) {
	f.Add("trap : EXIT; exec rollcall run -- sh -c 'a\n' \\\n \"b\\\"\" 2>&1 # c")
	f.Fuzz(func(_ *testing.T, script string) {
		sequelOf(shell.Parse(script), "sh", 75, true)
		lineObstacle(shell.Parse(script))
		hasParallelSteps(parseScript(script).Script)
	})
}

func TestLineRestartsOnlyIfTheScriptWouldRepeatIt(t *testing.T) {
	const line = "\nrollcall run --restart 3 -- srun ./app"
	for script, isSafe := range map[string]bool{
		"module load x\ncd \"$SLURM_SUBMIT_DIR\" || exit\nmkdir -p out" + line + "\necho srun is done $(date)": true,
		"export MASTER_ADDR=$(scontrol show hostnames | head -1)\nn=$((1 + 2))" + line:                         true,
		"# [ -f x ]\ncat <<E\n$(ls)\nE\nsrun ./prepare" + line + line + "\n[ -f result ] && cp result ~":       true,
		"rollcall run --restart 1 -- sh -c '\n[ -f x ] && srun \\\n y'":                                        true,
		"[ -f checkpoint ] && resume=--resume" + line:                                                          false,
		"if [[ ! -e state.cpt ]]; then x; fi" + line:                                                           false,
		"if ls ckpt*; then x; fi" + line:                                                                       false,
		"step=${SLURM_RESTART_COUNT:-0}" + line:                                                                false,
		"last=`cat latest`" + line:                                                                             false,
		line + " \\\n --from \"$(ls -t | head -1)\"":                                                           false,
		line + "\ntime /usr/bin/srun ./report":                                                                 false,
		line + "\nmpirun.openmpi ./report":                                                                     false,
	} {
		if obstacle := lineObstacle(shell.Parse(script)); (obstacle == "") != isSafe {
			t.Errorf("%q: got %q", script, obstacle)
		}
	}
}

func TestOnlyStepsSideBySideOnNodesOfSlurmsChoiceAreParallel(t *testing.T) {
	for script, want := range map[string]bool{
		"for i in 1 2 3; do srun --nodes=1 --ntasks=1 --exclusive a & done; wait": true,
		"srun -n4 a &\nsrun -n4 b &\nwait":                                        true,
		"one() { srun -N1 a; }\nfor i in 1 2; do one & done":                      true,
		"seq 9 | xargs -P0 -I{} srun -N1 -n1 a {}":                                true,
		"s='srun -N1 -n1'\nparallel \"$s a {}\" ::: 1 2":                          true,
		"srun ./train &\nwait":                                                    false,
		"srun -N1 -n1 --overlap monitor &\nsrun -N $SLURM_NNODES ./train":         false,
		"for n in $nodes; do srun -N1 -n1 -w $n ray start & done":                 false,
		"monitor &\nfor i in 1 2; do srun -N1 a; done":                            false,
	} {
		if got := hasParallelSteps(shell.Parse(script)); got != want {
			t.Errorf("%q: got %t", script, got)
		}
	}
}

func TestWrapperInBackgroundEndsOnlyItsOwnStep(t *testing.T) {
	script := shell.Parse("for n in a b; do " + wrapperLine + " | tee log & done\n./head")
	if noKill, plain := sequelOf(script, "sh", 75, true), sequelOf(script, "sh", 75, false); noKill != Handles || plain != Ignores {
		t.Errorf("got %d, and %d without --no-kill", noKill, plain)
	}
}

func TestScriptThatMayHideLauncherIsAnObstacle(t *testing.T) {
	for text, want := range map[string]bool{
		"srun app; apptainer exec plot.sif ./run.sh": true,
		"sg project -c 'srun app'":                   true,
		"srun apptainer exec app.sif app":            false,
		"srun sh -c 'strace app'":                    false,
		"echo sudo; srun app":                        false,
	} {
		if got := hiddenLauncherObstacle(shell.Parse(text)); (got != "") != want {
			t.Errorf("%s: got the obstacle %q", text, got)
		}
	}
}
