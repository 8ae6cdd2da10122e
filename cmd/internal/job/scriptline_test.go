package job

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/shell"
)

const scriptLine = `eval "$(rollcall run --script --restart 3)"`

func TestOnlyHarmlessCommandsMayPrecedeTheLine(t *testing.T) {
	const refused = "refused"
	for script, want := range map[string]string{
		"#!/bin/sh\n#SBATCH -N2\nLINE\nmkdir x":                 "",
		"set -eu\nf() { rm x; }\ncommand -v rollcall && LINE":   "",
		"if [ -n \"$PROTECT\" ]; then LINE; fi":                 "",
		"eval \"`rollcall run --script`\"\nif ($a) then\nendif": "",
		"set -e\nmodule load rollcall\nA=1\nLINE":               "module load rollcall",
		"mkdir run\nLINE":             refused,
		"command cp -r a b\nLINE":     refused,
		"build/test\nLINE":            refused,
		"./export results\nLINE":      refused,
		"cd run; LINE":                refused,
		"export A=$(date)\nLINE":      refused,
		"exec > >(tee log)\nLINE":     refused,
		"main() { LINE; }\nmain":      refused,
		"{ LINE; srun a; } | tee log": refused,
		"source protect.sh":           refused,
	} {
		got, err := commandAboveLine(shell.Parse(strings.Replace(script, "LINE", scriptLine, 1)))
		if err != nil {
			got = refused
		}
		if got != want {
			t.Errorf("%q: got %q (%v), want %q", script, got, err, want)
		}
	}
}

func TestOnlyLoginShellsZshAndCShellsReadTheirProfile(t *testing.T) {
	fakeCommands(t, map[string]string{"job": ""})
	for command, want := range map[string]bool{
		"bash -el job": true, "bash --login job": true, "bash --noprofile job -l": false, "tcsh job": true, "tcsh -xf job": false,
		"/bin/zsh job": true, "zsh -f job": false,
	} {
		if got := readsProfile(strings.Fields(command)); got != want {
			t.Errorf("%s: got %t", command, got)
		}
	}
}

func TestLineWarnsOfSignalsToTheScriptsOwnGroup(t *testing.T) {
	for body, want := range map[string]bool{
		`trap 'kill -- -$$' EXIT`:                 true,
		`trap "trap - TERM && kill -- -$$" EXIT`:  true,
		`cleanup() { /bin/kill -TERM "-${$}"; }`:  true,
		`trap 'pkill -TERM -g $$' EXIT`:           true,
		`kill -- -$BASHPID`:                       true,
		`pkill -P $$`:                             false,
		`trap 'kill 0' EXIT; kill -USR1 $$`:       false,
		`kill -- -$child; echo -$$; mkdir tmp-$$`: false,
	} {
		fakeCommands(t, map[string]string{"job": scriptLine + "\n" + body})
		messages := new(strings.Builder)
		log := journal.NewLogger(messages)
		_, err := scriptCode(Options{Getenv: os.Getenv}, []string{"bash", "job"}, log)
		check(t, err)
		if log.Flush(); strings.Contains(messages.String(), "process group") != want {
			t.Errorf("%s: got the messages %q", body, messages)
		}
	}
}

// batchScript returns a command that runs a script as Slurm does, in a job with two nodes and without a daemon. The
// script finds this test's program under the name rollcall.
func batchScript(t *testing.T, shell, body string) *exec.Cmd {
	if _, err := exec.LookPath(shell); err != nil {
		t.Skip("this test needs", shell)
	}
	self, err := os.Executable()
	check(t, err)
	fakeCommands(t, map[string]string{"rollcall": `exec ` + self + ` "$@"`, batchScriptName: body, "scontrol": `echo "$TEST_SLURM_CONFIG"`})
	cmd := wrap(t)
	cmd.Dir, cmd.Path = "", "/bin/sh"
	cmd.Args = []string{"sh", "-c", `export SLURM_TASK_PID=$$; exec "$@"`, "sh", shell, batchScriptName, "a 'b'"}
	cmd.Env = append(cmd.Env, "SLURM_JOB_ID=4000000007", "SLURM_JOB_NODELIST=n[1-2]", "GODEBUG=panicnil=0")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	return cmd
}

// TestScriptRunsOnceWhateverTheLineDoes compares the shell's ID with that of the batch task to notice the wrapper.
func TestScriptRunsOnceWhateverTheLineDoes(t *testing.T) {
	const body = "\necho \"$1\" $GODEBUG\ntest $$ = $SLURM_TASK_PID || echo wrapped\nexit 3\n"
	for _, shell := range []string{"sh", "bash", "zsh", "tcsh"} {
		for top, want := range map[string]string{
			"eval \"`rollcall run --script`\"":               "a 'b' panicnil=0\nwrapped\n",
			"eval \"`rollcall run --script --min-nodes=3`\"": "a 'b' panicnil=0\n",
			"echo above\neval \"`rollcall run --script`\"":   "above\na 'b' panicnil=0\n",
		} {
			t.Run(shell, func(t *testing.T) {
				cmd, messages := batchScript(t, shell, top+body), new(strings.Builder)
				cmd.Stderr = messages
				out, _ := cmd.Output()
				isWarned := strings.Contains(messages.String(), "the script runs unprotected")
				if string(out) != want || cmd.ProcessState.ExitCode() != 3 || isWarned == strings.HasSuffix(want, "wrapped\n") {
					t.Errorf("%q: got %q, %v, and the messages %q", top, out, cmd.ProcessState, messages)
				}
			})
		}
	}
}

func TestBatchScriptIsWarnedIfSlurmSignalsAllProcesses(t *testing.T) {
	for _, c := range []struct {
		plugin, cgroupConf string
		want               bool
	}{
		{"linuxproc", "", true}, {"pgid", "", false}, {"cgroup", "ConstrainCores=yes\r\n signalchildrenprocesses = Yes # all", true},
		{"cgroup", "#SignalChildrenProcesses=yes\nSignalChildrenProcesses=no", false},
	} {
		cmd := batchScript(t, "bash", scriptLine)
		check(t, os.WriteFile("cgroup.conf", []byte(c.cgroupConf), 0o600))
		cmd.Env = append(cmd.Env, "SLURM_CONF=./slurm.conf", "TEST_SLURM_CONFIG=ProctrackType           = proctrack/"+c.plugin)
		if out, err := cmd.CombinedOutput(); err != nil || strings.Contains(string(out), "SIGTERM twice") != c.want {
			t.Errorf("%+v: got %q, %v", c, out, err)
		}
	}
}

// TestBatchScriptGetsEachSignalOnce sends signals as scancel --batch and --full do. It stops the wrapper during the
// signal to the group, so that a forwarded copy could not merge with the original.
func TestBatchScriptGetsEachSignalOnce(t *testing.T) {
	cmd := batchScript(t, "bash", scriptLine+`
		for s in CONT URG TSTP USR1; do trap "echo $s" $s; done; trap exit USR2
		until [ "$(cut -d' ' -f5 /proc/$PPID/stat)" != $PPID ]; do sleep 0.01; done
		echo ready; `+idle)
	out, pid := startReading(t, cmd), cmd.Process.Pid
	expect := func(target int, s syscall.Signal, want string) {
		t.Helper()
		check(t, syscall.Kill(target, s))
		if got, _ := out.ReadString('\n'); strings.TrimSpace(got) != want {
			t.Fatalf("after %v: got %q, want %q", s, got, want)
		}
	}
	expect(pid, syscall.SIGURG, "URG")
	expect(pid, syscall.SIGTSTP, "TSTP")
	check(t, syscall.Kill(pid, syscall.SIGSTOP))
	expect(-pid, syscall.SIGUSR1, "USR1")
	expect(pid, syscall.SIGCONT, "CONT")
	expect(pid, syscall.SIGUSR2, "")
	_ = cmd.Wait()
}
