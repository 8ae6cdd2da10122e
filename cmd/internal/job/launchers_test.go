package job

import (
	"errors"
	"os"
	"runtime"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/launch"
	"rollcall/tests/must"
)

// fakeLaunchers creates launchers that run their last argument in a child. The directory module is not in PATH.
func fakeLaunchers(t *testing.T) {
	const launcher = `for code; do :; done; trap 'exit ${CODE_AFTER_TERM-137}' TERM; sh -c "$code" & wait $!`
	fakeCommands(t, map[string]string{"srun": launcher, "ssh": launcher, "scancel": ": >canceled", "strace": "true"})
	check(t, os.Mkdir("module", 0o700))
	check(t, os.WriteFile("module/mpirun", []byte("#!/bin/sh\n"+launcher), 0o700))
}

// runRestart runs a script as a restart, until it has exited or a launcher has failed.
func runRestart(t *testing.T, script string, mustOverlap bool) (result string) {
	fakeLaunchers(t)
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)
	l := newLauncherWatch()
	l.isRestart, l.mustOverlap = true, mustOverlap
	env := append(os.Environ(), overlapPlaceholder, "SLURM_MEM_PER_CPU=100")
	tree, err := proctree.StartTraced([]string{"bash", "-c", script + "\ntouch continued"}, env, 0, l)
	check(t, err)
	defer must.Await(t, time.Minute, "the script has ended", func() bool {
		tree.SignalAll(syscall.SIGKILL)
		tree.Untrace()
		tree.Reap()
		return tree.Empty
	})
	must.Await(t, time.Minute, "the restart has a result", func() bool {
		if exists("warned") {
			l.noteWarning()
			check(t, os.Remove("warned"))
		}
		tree.Reap()
		return tree.Exited || l.firstFailure() != ""
	})
	l.noteExit()
	switch {
	case l.haveAllSucceeded():
		return "succeeded"
	case l.firstFailure() == "":
		return "in doubt"
	}
	if time.Sleep(100 * time.Millisecond); exists("continued") {
		return "failed, and continued"
	}
	return "stopped"
}

// awaitFile is the part of a script that waits until a launcher has created the file "running".
const awaitFile = "until [ -e running ]; do sleep 0.01; done; "

// monitor is the part of a script that starts a launcher which never ends by itself.
const monitor = "srun ': >running; sleep 600' & " + awaitFile

func TestRestartIsJudgedByItsLaunchers(t *testing.T) {
	for _, c := range []struct {
		script, want string
		mustOverlap  bool
	}{
		{script: "false", want: "in doubt"},
		{script: "srun true; exit 3", want: "succeeded"},
		{script: "srun 'srun false; true'", want: "succeeded"},
		{script: "srun true; srun false | cat", want: "stopped"},
		{script: "srun false & wait", want: "stopped"},
		{script: "ssh n2 false", want: "stopped"},
		{script: "PATH=$PWD/module:$PATH; mpirun false", want: "stopped"},
		{script: "env -i $PWD/module/mpirun 'exit 1'", want: "stopped"},
		{script: "(exec -a /opt/bin/mpiexec.hydra false)", want: "stopped"},
		{script: "echo false | xargs sh -c 'srun $0; true'", want: "stopped"},
		{script: "strace srun true", want: "stopped"},
		{script: "srun true; strace ./run.sh", want: "stopped"},
		{script: "timeout 600 srun true", want: "succeeded"},
		{script: "timeout 0.5 srun 'sleep 600'", want: "stopped"},
		{script: "timeout 3 srun ': >running; sleep 600' & " + awaitFile + "srun true; wait", want: "stopped"},
		{script: "timeout 600 " + monitor + "srun true; kill $!; wait", want: "succeeded"},
		{script: "srun 'exit 137' & wait", want: "stopped"},
		{script: "srun ': >running; until [ -e canceled ]; do sleep 0.01; done; exit 137' & " + awaitFile +
			"srun true; scancel; wait", want: "succeeded"},
		{script: monitor + "srun true; kill $!; wait", want: "succeeded"},
		{script: monitor + "srun true; kill -KILL $!; wait", want: "succeeded"},
		{script: "srun true; " + monitor + "pid=$!; (sleep 0.1; kill $pid) & wait", want: "stopped"},
		{script: monitor + "ssh n2 true; kill $!; wait", want: "stopped"},
		{script: "CODE_AFTER_TERM=0 timeout 0.5 srun 'sleep 600'", want: "stopped"},
		{script: "CODE_AFTER_TERM=0 " + monitor + "kill $!; wait", want: "stopped"},
		{script: "CODE_AFTER_TERM=0 " + monitor + ": >warned; while [ -e warned ]; do sleep 0.01; done; kill $!; wait", want: "in doubt"},
		{script: `(exec -a srun sh -c 'trap "exit 0" USR1; : >running; while :; do sleep 0.01; done') & ` + awaitFile +
			"kill -USR1 $!; wait", want: "stopped"},
		{script: `(exec -a srun sh -c 'trap "exit 0" USR1; : >running; while :; do sleep 0.01; done') & ` + awaitFile +
			": >warned; while [ -e warned ]; do sleep 0.01; done; kill -USR1 $!; wait", want: "succeeded"},
		{script: "CODE_AFTER_TERM=0 " + monitor + "srun true; kill $!; wait", want: "succeeded"},
		{script: "srun true; " + monitor, want: "in doubt"},
		{script: monitor + "srun true", want: "succeeded"},
		{script: "srun true; echo ': >running; while :; do sleep 0.01; done' >vmstat; (exec -a srun sh vmstat) & " + awaitFile +
			"kill $!; wait", want: "succeeded"},
		{script: monitor + "(exec -a srun true nvidia-smi); kill $!; wait", want: "stopped"},
		{script: "srun true; srun ': >warned; while [ -e warned ]; do sleep 0.01; done; exit 99'", want: "in doubt"},
		{script: `[ "$SLURM_OVERLAP$SLURM_MEM_PER_CPU" = 100 ] && srun true &&
			srun '[ "$SLURM_OVERLAP,$SLURM_MEM_PER_CPU,$SLURM_MEM_PER_NODE" = 1,,0 ]'`, mustOverlap: true, want: "succeeded"},
		{script: "srun 'sleep 600' & srun 'sleep 600'", mustOverlap: true, want: "stopped"},
	} {
		if got := runRestart(t, c.script, c.mustOverlap); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

// TestKilledLauncherOfRestartIsNoSuccess kills the only launcher as Python's subprocess.run does after its timeout.
// The script may continue, because no tracer can hold a process that SIGKILL has ended.
func TestKilledLauncherOfRestartIsNoSuccess(t *testing.T) {
	if got := runRestart(t, monitor+"kill -KILL $!; wait", false); got != "stopped" && got != "failed, and continued" {
		t.Errorf("got %q", got)
	}
}

func TestRestartEndsBeforePrivilegedProgramThatRunsCommands(t *testing.T) {
	must.NeedRoot(t, "creates a program of another user")
	for name, want := range map[string]string{"sg": "stopped", "sendmail": "succeeded"} {
		if got := runRestart(t, "srun true; install -o 65534 -m 4755 /bin/true "+name+"; ./"+name, false); got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

func TestLauncherIsSeenBelowAnyShell(t *testing.T) {
	for shell, script := range map[string]string{
		"dash": "module/mpirun false", "tcsh": "module/mpirun false", "zsh": "module/mpirun false",
		"/usr/bin/python3": "import subprocess, threading; threading.Thread(target=subprocess.run, args=[['module/mpirun', 'false']]).start()",
	} {
		t.Run(shell, func(t *testing.T) {
			_, err := proctree.LookPath(shell)
			must.Need(t, "needs "+shell, err)
			if got := runRestart(t, launch.Quote([]string{shell, "-c", script + "\n"}), false); got != "stopped" {
				t.Errorf("got %q", got)
			}
		})
	}
}

// TestFirstStartIsJudgedByLaunchersDuringOutage begins the trace while the script runs, as a missing node does.
func TestFirstStartIsJudgedByLaunchersDuringOutage(t *testing.T) {
	const outage = ": >ready; until [ -e traced ]; do sleep 0.01; done; "
	for script, want := range map[string]string{
		outage + "(exec -a ssh false n1 rm x); true":                "finished",
		outage + "(exec -a ssh false n1 ./run.sh); true":            "failed",
		outage + "(exec -a srun false -N1 -w n1 ./driver.sh); true": "failed",
		outage + "(exec -a ssh false login sbatch next.sh); true":   "finished",
		outage + monitor + "srun true; kill $!; wait":               "finished",
		monitor + outage + "srun true":                              "finished",
		outage + "(exec -a ssh false n2 rm x); true":                "failed",
		"srun false; " + outage + "srun true":                       "finished",
		"srun '" + outage + "true'":                                 "finished",
		"srun '" + outage + "false'; true":                          "failed",
		outage + "module/mpirun false | cat":                        "failed",
		"(srun ': >running; sleep 600' &); " + outage + awaitFile:   "unknown",
		outage + monitor + "kill $!; wait":                          "unknown",
	} {
		t.Run(script, func(t *testing.T) {
			fakeLaunchers(t)
			w, l := startScript(t, script), newLauncherWatch()
			w.tree.Trace(l)
			defer w.tree.Untrace()
			check(t, os.WriteFile("traced", nil, 0o600))
			must.Await(t, time.Minute, "the script has exited", func() bool { w.tree.Reap(); return w.tree.Exited })
			got := "unknown"
			if isAffected, hidesFailure := l.judge(nodeStates{"n1": true, "n2": false}); !isAffected {
				got = "finished"
			} else if hidesFailure {
				got = "failed"
			}
			if got != want || w.tree.Status != 0 {
				t.Errorf("got %q and the status %d, want %q", got, w.tree.Status, want)
			}
		})
	}
}

// TestFirstStartMayPassOnWarningDuringOutage has a launcher that answers SIGUSR1 by exiting with 0. A script that has
// then submitted its successor must not run again, but one whose own watchdog has sent the signal must.
func TestFirstStartMayPassOnWarningDuringOutage(t *testing.T) {
	const script = `trap 'kill -USR1 $!' USR1
		(exec -a srun sh -c 'trap "exit 0" USR1; : >ready; while :; do sleep 0.01; done') & until wait; do :; done`
	for name, isWarned := range map[string]bool{"warning": true, "watchdog": false} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			w := startScript(t, script)
			w.launchers = newLauncherWatch()
			w.tree.Trace(w.launchers)
			defer w.tree.Untrace()
			if isWarned {
				w.forward(syscall.SIGUSR1)
			} else {
				w.tree.Forward(syscall.SIGUSR1)
			}
			must.Await(t, time.Minute, "the script has exited", func() bool { w.tree.Reap(); return w.tree.Exited })
			if isAffected, _ := w.launchers.judge(nodeStates{"n1": true, "n2": false}); isAffected == isWarned || w.tree.Status != 0 {
				t.Errorf("the script has the status %d, and would run again: %t", w.tree.Status, isAffected)
			}
		})
	}
}

// TestRestartThatItsOwnerEndsHasNotFailed guards a job that scancel --full --signal=TERM stops from being requeued.
func TestRestartThatItsOwnerEndsHasNotFailed(t *testing.T) {
	l := newLauncherWatch()
	l.isRestart, l.running[1] = true, &tracedLauncher{argv: []string{"srun", "app"}, hasStep: true}
	if mustHold := l.End(1, unix.WaitStatus(syscall.SIGTERM), proctree.OutsideSender); mustHold || !l.haveAllSucceeded() {
		t.Errorf("the restart has failed: %s", l.firstFailure())
	}
}

func TestUnknownResultFailsRestart(t *testing.T) {
	l := newLauncherWatch()
	l.Miss(errors.New("trace bash: operation not permitted"))
	isAffected, hidesFailure := l.judge(nodeStates{})
	if restart := (&trial{launchers: l}); !restart.hasFailed() || !isAffected || hidesFailure {
		t.Error("a result that is not known counts as a success, or as proof")
	}
}
