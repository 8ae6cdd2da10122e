package job

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/handoff"
	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/launch"
	"rollcall/cmd/internal/job/shell"
	"rollcall/cmd/internal/job/slurm"
)

// This file carries out the line `eval "$(rollcall run --script)"`. The printed code replaces the shell with a wrapper
// that runs the same shell again. The script then reaches that line a second time, and continues. After any error, the
// script runs once without a wrapper.

const (
	// scriptVariable holds the ID of the Slurm job whose script has already passed the line. A job that the script submits
	// inherits the variable, but has another ID.
	scriptVariable = "ROLLCALL_JOB_SCRIPT"
	// noPreemption is the end of GODEBUG for the wrapper of a script, which can then forward SIGURG.
	noPreemption = ",asyncpreemptoff=1"
	// batchScriptName is the name of slurmd's copy of a batch script.
	batchScriptName = "slurm_script"
)

var (
	// silentCommands may run twice above the line without any effect on the script.
	silentCommands = []string{"set", "shopt", "command -v", "type", "test", "[", "[["}
	// environmentCommands may run twice above the line after a warning. The empty name stands for an assignment.
	environmentCommands = []string{"", "export", "setenv", "unset", "ulimit", "limit", "umask", "module", "ml", "source", ".", "conda", "spack"}
)

// printScriptCode prints the code for the line. It prints nothing if it fails.
func printScriptCode(in invocation, log *journal.Logger) error {
	if id := in.Getenv("SLURM_JOB_ID"); in.outer != nil || id != "" && in.Getenv(scriptVariable) == id {
		return nil
	}
	if !in.isBatchScript() {
		return errors.New("--script applies only to a Slurm job's script, so this script runs unprotected; " +
			"put rollcall run in front of its launcher instead")
	}
	var code string
	command, err := parentCommand()
	if err == nil {
		code, err = scriptCode(in.Options, command, log)
	}
	if err != nil {
		warnUnprotected(log, err)
		return nil
	}
	_, err = fmt.Fprintln(in.Stdout, code)
	return err
}

func warnUnprotected(log *journal.Logger, cause error) {
	log.Printf("warning: the script runs unprotected: %v", cause)
}

// scriptCode returns the code that replaces the given command of a shell with a wrapper.
func scriptCode(o Options, command []string, log *journal.Logger) (string, error) {
	script, err := readScript(command)
	if err != nil {
		return "", err
	}
	repeated, err := commandAboveLine(script)
	if err != nil {
		return "", err
	}
	code := exportCode(command, "GODEBUG", launch.Quote([]string{o.Getenv("GODEBUG") + noPreemption})) +
		"; exec " + launch.Quote(slices.Concat(o.ownCommand("run", o.scriptFlags()...), command))
	if isCShell(command) && strings.ContainsAny(code, "!\n") {
		return "", errors.New("the C shell cannot pass on an argument that contains ! or a newline; remove that character")
	}
	if repeated != "" {
		log.Printf("warning: the commands above the line with --script run twice, such as %.80q; move that line to the top", repeated)
	}
	if readsProfile(command) {
		log.Printf("warning: the shell reads its startup files twice, because the line with --script starts it again")
	}
	if script.Has(signalsOwnGroup) {
		log.Printf("warning: the script does not lead its process group below the wrapper, so $$ names no group; use kill 0 instead")
	}
	return code, nil
}

// signalsOwnGroup reports whether a command uses the shell's process ID as that of a process group.
func signalsOwnGroup(c shell.Command) bool {
	words := " " + strings.ReplaceAll(strings.Join(c.Words, " "), "${BASHPID}", "${$}") + " "
	return c.Is("kill") && strings.Contains(words, " -${$} ") ||
		c.Is("pkill", "pgrep") && shell.ContainsAny(words, " -g ${$} ", " --pgroup ${$} ")
}

// readsProfile reports whether a shell's command runs the user's startup files. Zsh and the C shells do that unless
// they have -f. The command must name a script.
func readsProfile(command []string) bool {
	options := command[1 : 1+slices.Index(command[1:], scriptPath(command))]
	hasOption := func(letter string) bool {
		return slices.ContainsFunc(options, func(word string) bool {
			return strings.HasPrefix(word, "-") && !strings.HasPrefix(word, "--") && strings.Contains(word, letter)
		})
	}
	readsByDefault := isCShell(command) || filepath.Base(command[0]) == "zsh"
	return hasOption("l") || slices.Contains(options, "--login") || readsByDefault && !hasOption("f")
}

// commandAboveLine returns the first command above the line that changes the environment, or "". It fails if running
// the script again from its top could repeat anything else.
func commandAboveLine(script shell.Script) (repeated string, err error) {
	const advice = "put the line with --script directly below the #SBATCH lines"
	line := slices.IndexFunc(script, slurm.IsScriptLine)
	if line < 0 || script[line].InFunction || script[line].InSubshell || script[line].InLoop {
		return "", errors.New("the line is in a function, a loop, a subshell or another file; " + advice)
	}
	for _, c := range script[:line] {
		switch {
		case c.InFunction || beginsWithAny(c, silentCommands):
		case beginsWithAny(c, environmentCommands):
			repeated = cmp.Or(repeated, c.Line)
		default:
			return "", fmt.Errorf("the wrapper would run the command %.80q twice; %s", c.Line, advice)
		}
	}
	return repeated, nil
}

// beginsWithAny reports whether a command's first words equal one of the texts. It keeps the directory in a program's
// name, because a program such as ./test is not the shell's own command.
func beginsWithAny(c shell.Command, texts []string) bool {
	words := strings.Join(c.Words, " ") + " "
	return slices.ContainsFunc(texts, func(text string) bool { return strings.HasPrefix(words, text+" ") })
}

// exportCode returns the code with which the shell of a command exports a variable. The value must be quoted.
func exportCode(command []string, name, value string) string {
	if isCShell(command) {
		return "setenv " + name + " " + value
	}
	return "export " + name + "=" + value
}

func isCShell(command []string) bool { return len(command) > 0 && strings.HasSuffix(command[0], "csh") }

// scriptFlags returns the arguments of the wrapper that runs the script, up to its command.
func (o Options) scriptFlags() []string {
	flags := []string{"--script", "--restart=" + strconv.Itoa(o.Restarts), "--avoid-degraded=" + strconv.FormatBool(o.AvoidDegraded)}
	if o.MinNodes > 0 {
		flags = append(flags, "--min-nodes="+strconv.Itoa(o.MinNodes))
	}
	if o.Private {
		flags = append(flags, "--private")
	}
	if o.InPlace {
		flags = append(flags, "--in-place")
	}
	if o.Grace != nil {
		flags = append(flags, "--grace="+o.Grace.String())
	}
	if o.KillWait > 0 {
		flags = append(flags, "--kill-wait="+o.KillWait.String())
	}
	return append(flags, "--")
}

// parentCommand returns the command line of the calling shell. A subshell has the same one.
func parentCommand() ([]string, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", os.Getppid()))
	if err != nil {
		return nil, fmt.Errorf("find the script's shell: %w", err)
	}
	return strings.Split(strings.TrimSuffix(string(text), "\x00"), "\x00"), nil
}

// scriptPath returns the first argument of a shell that names a regular file, or "".
func scriptPath(command []string) string {
	for _, path := range command[1:] {
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
			return path
		}
	}
	return ""
}

// readScript parses the file that a shell runs.
func readScript(command []string) (shell.Script, error) {
	f, err := os.Open(scriptPath(command))
	if err != nil {
		return nil, fmt.Errorf("the command %.200q names no readable script in the current directory; put the line with --script first in a file",
			launch.Quote(command))
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, shell.SizeMax))
	return shell.Parse(string(text)), err
}

// runsBatchScript reports whether the wrapper has replaced the shell that Slurm started for the batch script. Only then
// does a restart repeat everything that the job has left to do.
func (o Options) runsBatchScript() bool {
	return o.Script && o.Getenv("SLURM_TASK_PID") == strconv.Itoa(os.Getpid()) && filepath.Base(scriptPath(o.Command)) == batchScriptName
}

// receiveScriptSignals gives GODEBUG the value that it had in the shell, and makes the wrapper of a batch script
// forward all signals. Any other script may have a terminal, so its wrapper must stop with it.
func (o Options) receiveScriptSignals() {
	own, hasSuffix := strings.CutSuffix(os.Getenv("GODEBUG"), noPreemption)
	if own == "" {
		_ = os.Unsetenv("GODEBUG")
	} else {
		_ = os.Setenv("GODEBUG", own)
	}
	if o.runsBatchScript() {
		proctree.AddRareSignals(hasSuffix)
	}
}

// runUnprotected replaces a wrapper that could not start its script with that script.
func (o Options) runUnprotected(cause error) error {
	log := journal.NewLogger(o.Stderr)
	warnUnprotected(log, cause)
	log.Flush()
	set := map[string]string{}
	if job, _ := slurm.FromEnvironment(o.Getenv); job != nil && len(job.Nodes()) > 0 {
		set = handoff.JobVariables(job.Nodes(), 0, 0)
	}
	set[scriptVariable] = o.Getenv("SLURM_JOB_ID")
	return proctree.Become(o.Command, handoff.WithVariables(os.Environ(), set))
}
