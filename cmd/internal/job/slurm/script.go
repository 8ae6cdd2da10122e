package slurm

import (
	"context"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// script returns the job's batch script. It is empty if the job has none, as under salloc, or if Slurm does not answer.
func (j *Job) script(ctx context.Context) string {
	if known := j.knownScript.Load(); known != nil {
		return *known
	}
	script, _ := run(ctx, "scontrol", "write", "batch_script", j.id(), "-")
	if script != "" {
		j.knownScript.Store(&script)
	}
	return script
}

// jobNoKill matches the option only in front of the script's first command, because sbatch reads no further.
var jobNoKill = regexp.MustCompile(`\A(?:[ \t]*(?:#.*)?\n)*#SBATCH[^#\n]*[ \t](?:--no-kill|-k)(?:\s|$)`)

// hasNoKill reports whether the job itself is known to have the option --no-kill. sbatch and salloc each read only
// their own variable, and SLURM_NO_KILL reaches the job only if srun has created it.
func (j *Job) hasNoKill(script string) bool {
	if script != "" {
		return j.isOn("SBATCH_NO_KILL") || j.getenv("SBATCH_NO_KILL") == "" && jobNoKill.MatchString(script)
	}
	return j.isOn("SLURM_NO_KILL") || j.isOn("SBATCH_NO_KILL") || j.isOn("SALLOC_NO_KILL")
}

// HasNoKill reports whether the job is known to have the option --no-kill.
func (j *Job) HasNoKill(ctx context.Context) bool { return j.hasNoKill(j.script(ctx)) }

// isOn reports whether a variable for --no-kill turns that option on. The variable overrides a line of the script.
func (j *Job) isOn(variable string) bool {
	return !slices.Contains([]string{"", "off", "no"}, strings.ToLower(j.getenv(variable)))
}

// MissingNoKill returns where the job seems to lack the option --no-kill, or "" if it has it. Slurm can neither show
// nor change that option, so the function looks at the environment and at the batch script.
func (j *Job) MissingNoKill(ctx context.Context) string {
	return j.missingNoKill(j.script(ctx))
}

func (j *Job) missingNoKill(script string) string {
	var missing []string
	if !j.hasNoKill(script) {
		missing = append(missing, "sbatch or salloc")
	}
	if j.StepTasks > 1 && !j.isOn("SLURM_NO_KILL") && !hasStepWithNoKill(splitCommands(script)) {
		missing = append(missing, "srun")
	}
	return strings.Join(missing, " and to ")
}

// Sequel says what a batch script does after a wrapper has exited with the code for a loss.
type Sequel int

const (
	// Passes means that the code may become the job's exit code, but that the script does not replace a requeue.
	Passes Sequel = iota
	// Ignores means that the script continues without seeing the code, so the unfinished job could count as a success.
	Ignores
	// Handles means that the script can see the code, and has taken over the reaction to a loss. It shows that by naming
	// the code, or through --no-kill, with which Slurm would not requeue a plain job either.
	Handles
)

// SequelOf returns what the batch script does if the wrapper around the given program exits with the given code.
func (j *Job) SequelOf(ctx context.Context, program string, code int) Sequel {
	script := j.script(ctx)
	return sequelOf(script, program, code, j.hasNoKill(script))
}

func sequelOf(script, program string, code int, hasNoKill bool) Sequel {
	commands := splitCommands(script)
	isNamed, isFound, isSeen, isIgnored := namesCode(commands, code), false, false, false
	for i, c := range commands {
		if !c.runsWrapper(program) {
			continue
		}
		isFound = true
		if c.words[0] != "exec" || c.separator != "" {
			isLast := i == len(commands)-1
			mayEndFunction := !isLast && commands[i+1].isOneOf("}")  // The function's caller then gets the code.
			isDetached := hasNoKill && runsInBackground(commands, i) // The script is written to continue without it.
			isSeen, isIgnored = isSeen || seesCode(commands, i) || mayEndFunction && isNamed || isDetached, isIgnored || !isLast
		}
	}
	isSeen = isSeen || !isFound // Another script runs the wrapper.
	switch {
	case isSeen && (hasNoKill || isNamed):
		return Handles
	case isIgnored && !isSeen:
		return Ignores
	}
	return Passes
}

// seesCode reports whether a script can react to the exit code of the command at position i.
func seesCode(commands []command, i int) bool {
	if slices.ContainsFunc(commands, func(c command) bool { return c.words[0] == "wait" || c.trapsFailure() }) {
		return true
	}
	first, last := i, i
	for first > 0 && commands[first-1].isChained() {
		first--
	}
	for last+1 < len(commands) && (commands[last].isChained() || commands[last+1].isOneOf("}", "fi", "done", "esac")) {
		last++
	}
	return commands[first].isOneOf("if", "elif", "while", "until") || commands[last].separator == "||" ||
		last+1 < len(commands) && commands[last+1].readsCode()
}

// runsInBackground reports whether the script does not wait for the command at position i.
func runsInBackground(commands []command, i int) bool {
	for i+1 < len(commands) && commands[i].isChained() {
		i++
	}
	return commands[i].separator == "&"
}

// namesCode reports whether a script compares something with the code, or has a case for it. A variable to which the
// script assigns the code counts as the code.
func namesCode(commands []command, code int) bool {
	if !slices.ContainsFunc(commands, command.readsCode) { // The number is then only data.
		return false
	}
	number := strconv.Itoa(code)
	spellings, assignment := number, regexp.MustCompile(`^(\w+)=["']?`+number+`["']?$`)
	for _, c := range commands {
		for _, word := range c.words {
			if match := assignment.FindStringSubmatch(word); match != nil {
				spellings += `|\$\{?` + match[1]
			}
		}
	}
	const operator = `(?:-eq\b|-ne\b|==|!=)`
	value := `["']?(?:` + spellings + `)\b`
	const test = `(?:\[|\btest)(?: .*)?` // A single equals sign compares only in such a command.
	comparison := regexp.MustCompile(`(?:^|(?:` + operator + `|` + test + ` =|\bcase .* in) ?)` + value +
		`|\s` + value + `[}"']* ?` + operator + `|` + test + ` ` + value + `[}"']* =`)
	return slices.ContainsFunc(commands, func(c command) bool { return comparison.MatchString(strings.Join(c.words, " ")) })
}

// command is a simple command of a shell script.
type command struct {
	words     []string
	separator string // separator is the operator that follows, such as "|" or "&&". It is empty for a plain sequence.
}

func (c command) isOneOf(names ...string) bool { return slices.Contains(names, c.words[0]) }

// isChained reports whether the next command belongs to the same pipeline, or runs only after a success.
func (c command) isChained() bool {
	return c.separator == "|" || c.separator == "|&" || c.separator == "&&"
}

// readsCode reports whether the command uses the exit code of an earlier one.
func (c command) readsCode() bool {
	return slices.ContainsFunc(c.words, func(word string) bool { return strings.Contains(word, "$?") || strings.Contains(word, "PIPESTATUS") })
}

func (c command) trapsFailure() bool {
	return c.isOneOf("trap") && slices.ContainsFunc(c.words, func(word string) bool { return word == "EXIT" || word == "ERR" || word == "0" })
}

// hasStepWithNoKill reports whether the srun that starts the wrappers has the option --no-kill. If no srun names
// rollcall, any srun may start the wrappers through a script.
func hasStepWithNoKill(commands []command) bool {
	var direct, others []string
	for _, c := range commands {
		switch srun, wrapper := c.find("srun"), c.find("rollcall"); {
		case srun >= 0 && srun < wrapper:
			direct = append(direct, c.words[srun:wrapper]...)
		case srun >= 0 && wrapper < 0:
			others = append(others, c.words[srun:]...)
		}
	}
	if direct == nil {
		direct = others
	}
	return slices.Contains(direct, "--no-kill") || slices.Contains(direct, "-k")
}

// find returns the position of the first word that names a program, or -1.
func (c command) find(program string) int {
	return slices.IndexFunc(c.words, func(word string) bool { return filepath.Base(word) == program })
}

func (c command) runsWrapper(program string) bool {
	k := c.find("rollcall")
	return k >= 0 && slices.Contains(c.words[k:], "run") && mayRunProgram(c.words[k:], program)
}

// mayRunProgram reports whether the words of a wrapper's command name the program, or leave its name to the shell.
func mayRunProgram(words []string, program string) bool {
	if i := slices.Index(words, "--"); i >= 0 && i+1 < len(words) && strings.ContainsAny(words[i+1], `$~'"`) {
		return true
	}
	return slices.Contains(words, program)
}

// shellToken matches a continued line, a comment, a separator of commands, or a word with its quotes and redirections.
var shellToken = regexp.MustCompile(`(?s)\\\n|#[^\n]*|&>|[\n;&|()]|(?:[<>]&|\\[^\n]|'[^']*'|"(?:\\.|[^"\\])*"|[^\s;&|()\\])+`)

// hereDocument matches a line that begins a here-document, and the word that ends it.
var hereDocument = regexp.MustCompile(`^[^#]*[^<#]<<-?[ \t]*['"\\]?([\w.-]+)`)

// withoutHereDocuments removes the bodies of a script's here-documents, because they are data and not commands.
func withoutHereDocuments(script string) string {
	lines := strings.Split(script, "\n")
	for i := 0; i < len(lines); i++ {
		if match := hereDocument.FindStringSubmatch(lines[i]); match != nil {
			end := slices.IndexFunc(lines[i+1:], func(line string) bool { return strings.TrimLeft(line, "\t") == match[1] })
			lines = slices.Delete(lines, i+1, i+2+end) // Without an end, as after $((1<<n)), this deletes nothing.
		}
	}
	return strings.Join(lines, "\n")
}

// splitCommands returns the simple commands of a shell script. It does not know the rest of the shell's
// grammar, so a word such as "done" counts as a command.
func splitCommands(script string) (commands []command) {
	var words []string
	for _, token := range shellToken.FindAllString(withoutHereDocuments(script)+"\n\n", -1) {
		switch {
		case token == "\\\n" || token[0] == '#':
		case len(token) > 1 || !strings.Contains("\n;&|()", token):
			words = append(words, token)
		default:
			if words != nil {
				commands, words = append(commands, command{words: words}), nil
			}
			if commands != nil && (token == "&" || token == "|") {
				commands[len(commands)-1].separator += token
			}
		}
	}
	return commands
}
