package job

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/launch"
	"rollcall/cmd/internal/job/policy"
)

// scriptVariable holds the ID of the Slurm job whose script already runs under a wrapper. A job that the script submits
// inherits the variable, but has another ID.
const scriptVariable = "ROLLCALL_JOB_SCRIPT"

// trapTime is how long a whole script may run after SIGTERM. It is the default of Slurm's KillWait.
const trapTime = 30 * time.Second

// printScriptCode prints the shell code for the line `eval "$(rollcall run --script)"`. The code replaces the shell by
// a wrapper that runs the same shell again. The script then reaches that line a second time, and continues. If the
// function fails, it prints nothing, so the script runs as a plain job.
func (s *setup) printScriptCode() error {
	if id := s.Getenv("SLURM_JOB_ID"); s.outer != nil || id != "" && s.Getenv(scriptVariable) == id {
		return s.printStandInPath()
	}
	if !s.isBatchScript() {
		return errors.New("--script applies only to a Slurm job's script, so this script runs unprotected; " +
			"put rollcall run in front of its launcher instead")
	}
	shell, err := parentCommand()
	if err != nil {
		return fmt.Errorf("find the script's shell, without which the script runs unprotected: %w", err)
	}
	_, err = fmt.Fprintln(s.Stdout, "exec", launch.Quote(slices.Concat(s.ownCommand("run", s.scriptFlags()...), shell)))
	return err
}

// printStandInPath puts the stand-ins first in PATH again, because a login shell may have replaced that variable.
func (s *setup) printStandInPath() (err error) {
	if dir := s.Getenv(standInVariable); dir != "" {
		_, err = fmt.Fprintf(s.Stdout, "PATH=%s:$PATH\n", launch.Quote([]string{dir}))
	}
	return err
}

// scriptFlags returns the arguments of the wrapper that runs the script, up to its command.
func (o *Options) scriptFlags() []string {
	flags := []string{"--script", "--restart=" + strconv.Itoa(o.Restarts), "--avoid-degraded=" + strconv.FormatBool(o.AvoidDegraded)}
	if o.MinNodes > 0 {
		flags = append(flags, "--min-nodes="+strconv.Itoa(o.MinNodes))
	}
	if o.Grace != nil {
		flags = append(flags, "--grace="+o.Grace.String())
	}
	return append(flags, "--")
}

// parentCommand returns the command line of the calling shell. A subshell has the same one.
func parentCommand() ([]string, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", os.Getppid()))
	if err != nil {
		return nil, err
	}
	argv := strings.Split(strings.TrimSuffix(string(text), "\x00"), "\x00")
	isScript := func(path string) bool { info, err := os.Stat(path); return err == nil && info.Mode().IsRegular() }
	if !slices.ContainsFunc(argv[1:], isScript) {
		return nil, fmt.Errorf("the command %.200q names no script in the current directory; put this line first in a file", launch.Quote(argv))
	}
	return argv, nil
}

// killScript sends SIGKILL to the processes of a whole script. A trap may be saving a checkpoint, so only the launchers
// get the signal until the shell has exited or trapTime is over. The guards know nothing of the ranks that the script
// starts after SIGTERM, so the job must be requeued if such a late process has to be killed.
func (w *wrapper) killScript() (pids []int, err error) {
	all, _ := w.tree.SignalAll() // The next search reports a lasting failure.
	harmless := append(slices.DeleteFunc(all, w.isOfScript), w.terminated...)
	if w.tree.Exited || time.Now().After(w.trapEnd) {
		pids, err = w.tree.SignalAll(syscall.SIGKILL)
	} else {
		pids, err = w.tree.Kill(isLauncher)
	}
	if slices.ContainsFunc(pids, func(pid int) bool { return !slices.Contains(harmless, pid) }) {
		w.doubt.Store(new("its script started a command after SIGTERM, and that command had to be killed"))
	}
	return pids, err
}

// endScript ends a whole script after the loop has exited, and gives its traps the same time as after a loss. Slurm
// cannot do that, because it may signal only the wrapper, and kills the script as soon as the wrapper has exited.
func (w *wrapper) endScript() {
	if !w.Script {
		return
	}
	_, _ = w.signalAll(syscall.SIGTERM, syscall.SIGCONT) // Slurm ends what these signals miss.
	for time.Sleep(time.Second); !w.tree.Empty && time.Now().Before(w.trapEnd); time.Sleep(100 * time.Millisecond) {
		_, _ = w.signalAll(syscall.SIGKILL)
	}
}

// isOfScript reports whether a descendant of the wrapper belongs to the script, and is no request to Slurm.
func (s *setup) isOfScript(pid int) bool {
	p := proctree.Process(pid)
	return int(p.Parent()) != os.Getpid() || p.Environment()(scriptVariable) == s.Getenv("SLURM_JOB_ID")
}

// isLauncher reports whether a process is a launcher such as srun or mpiexec.hydra, which can wait for a dead node.
func isLauncher(p proctree.Process) bool {
	name, _, _ := strings.Cut(filepath.Base(p.Title()), ".")
	return slices.Contains(launcherNames, name) || name == "orterun" || name == "prterun"
}

// countStart keeps SLURM_RESTART_COUNT rising when a requeue follows the restarts of a whole script, because scripts
// name their output after it. Slurm counts only requeues, so a file in the working directory gets a byte per restart.
// The function fails if it cannot record a restart, unless Slurm never requeues the job.
func (s *setup) countStart(ctx context.Context, p *policy.Plan) error {
	if !s.Script {
		return nil
	}
	path := ".rollcall-restarts-" + s.Getenv("SLURM_JOB_ID")
	if p.Restarts == 0 {
		if info, err := os.Stat(path); err == nil && s.Getenv("SLURM_RESTART_COUNT") != "" {
			s.earlierRestarts = int(info.Size())
		}
		return nil
	}
	f, err := openOwnFile(path, os.O_WRONLY|os.O_CREATE)
	if err == nil {
		err = errors.Join(f.Truncate(int64(s.earlierRestarts+p.Restarts)), f.Close())
	}
	if err == nil {
		return nil
	}
	if status, unknown := s.slurm.Status(ctx); unknown == nil && !status.MayRequeue {
		return nil
	}
	return fmt.Errorf("%w: record the restart: %w; start the job in a writable directory", errInDoubt, err)
}
