package slurm

import (
	"context"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// script returns the job's batch script. It is empty if the job has none, as under salloc, or if Slurm does not answer.
func (j *Job) script(ctx context.Context) string {
	script, _ := run(ctx, "scontrol", "write", "batch_script", j.id(), "-")
	return script
}

var (
	jobNoKill  = regexp.MustCompile(`(?m)^#SBATCH[^#\n]*\s(--no-kill|-k)(\s|$)`)
	stepNoKill = regexp.MustCompile(`(?m)^[^#\n]*\s(--no-kill|-k)(\s|$)`)
)

// MissingNoKill returns where the job seems to lack the option --no-kill, or "" if it has it. Slurm can neither show
// nor change that option, so the function looks at the environment and at the batch script.
func (j *Job) MissingNoKill(ctx context.Context) string {
	if j.getenv("SLURM_NO_KILL") != "" {
		return ""
	}
	script := j.script(ctx)
	var missing []string
	if !jobNoKill.MatchString(script) && j.getenv("SBATCH_NO_KILL")+j.getenv("SALLOC_NO_KILL") == "" {
		missing = append(missing, "sbatch or salloc")
	}
	if j.StepTasks > 1 && !stepNoKill.MatchString(script) {
		missing = append(missing, "srun")
	}
	return strings.Join(missing, " and to ")
}

// EndsWithWrapper reports whether the batch script has nothing left to do after the wrapper around the given program
// has exited. It returns false in case of doubt.
func (j *Job) EndsWithWrapper(ctx context.Context, program string) bool {
	return endsWithWrapper(splitCommands(j.script(ctx)), program)
}

func endsWithWrapper(commands [][]string, program string) bool {
	for i, words := range commands {
		if words[0] == "trap" && (slices.Contains(words, "EXIT") || slices.Contains(words, "ERR") || slices.Contains(words, "0")) {
			return false
		}
		k := slices.IndexFunc(words, func(word string) bool { return filepath.Base(word) == "rollcall" })
		if k >= 0 && slices.Contains(words[k:], "run") && mayRunProgram(words[k:], program) {
			return i == len(commands)-1 || words[0] == "exec"
		}
	}
	return false
}

// mayRunProgram reports whether the words of a wrapper's command name the program, or leave its name to the shell.
func mayRunProgram(words []string, program string) bool {
	if i := slices.Index(words, "--"); i >= 0 && i+1 < len(words) && strings.ContainsAny(words[i+1], `$~'"`) {
		return true
	}
	return slices.Contains(words, program)
}

// shellToken matches a continued line, a comment, a separator of commands, or a word with its quotes and redirections.
var shellToken = regexp.MustCompile(`(?s)\\\n|#[^\n]*|[\n;&|()]|(?:[<>]&|\\[^\n]|'[^']*'|"(?:\\.|[^"\\])*"|[^\s;&|()\\])+`)

// splitCommands returns the words of each simple command in a shell script. It does not know the rest of the shell's
// grammar, so a word such as "done" counts as a command.
func splitCommands(script string) (commands [][]string) {
	var words []string
	for _, token := range shellToken.FindAllString(script+"\n\n", -1) {
		switch {
		case token == "\\\n" || token[0] == '#':
		case len(token) > 1 || !strings.Contains("\n;&|()", token):
			words = append(words, token)
		case words != nil:
			commands, words = append(commands, words), nil
		}
	}
	return commands
}
