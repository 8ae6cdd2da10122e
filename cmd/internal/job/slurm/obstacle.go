package slurm

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// A restart must do what a requeue would do. This file finds the batch scripts for which that is in doubt. A false
// alarm costs only the time of a requeue.

const scriptAdvice = "use rollcall run --script, which repeats the whole script"

var (
	wrapperCall = regexp.MustCompile(`\brollcall\b.* run\b`)
	restartCall = regexp.MustCompile(`\brollcall\b.* run\b.* --restart\b`)
	submission  = regexp.MustCompile(`\bsbatch\b`)
	// newSession matches a call of sbatch from a session other than the script's. Outside quotes, ";", "&" and "|"
	// end the command that starts the session.
	newSession = regexp.MustCompile(`\b(ssh|rsh|setsid|srun)\b(?:[^;&|'"]|\\.|'[^']*'|"[^"]*")*(?:[\s/'"]|(?:'[^']*|"[^"]*)[^\w.])sbatch\b`)
	// launcherCall matches a program that takes its nodes from Slurm's variables.
	launcherCall = regexp.MustCompile(`(?:^|[\s/(;&|])(srun|mpirun|mpiexec|ibrun|orterun|prterun)(?:\.\w+)?\s`)
	// stateTest matches a test of a file or of the number of restarts, by which scripts look for a checkpoint.
	stateTest = regexp.MustCompile(`(?:\[|\btest)[^];\n]*\s-[defrsL]\s|SLURM_RESTART_COUNT|\b(?:if|elif)\s+(?:!\s+)?(?:ls|compgen|grep|find)\b`)
	// substitution matches the first word of a command whose output the script uses.
	substitution = regexp.MustCompile("\\$\\(\\s*([^\\s()]+)|`\\s*([^\\s`]+)[^`]*`")
	// sizeOption matches a number of ranks or nodes that a launcher does not reduce, and whose failure can stay unnoticed.
	// The submatch is a number above 1, or a word that the shell expands.
	sizeOption = regexp.MustCompile(`(?:\b(?:mpirun|mpiexec)\S*(?:\s+--?(?:mca|g?env)\s+\S+\s+\S+|\s+-\S+(?:\s+[^-\s]\S*)?)*?\s+--?np?[ =]\s*|` +
		`--(?:nnodes|num[-_]machines)[ =]\s*|\bWORLD_SIZE=)["']?((?:[2-9]|[1-9][0-9]+)["']?(?:\s|$)|\$\(.*\)|\$\S+)`)
	// jobSize matches the sources of the job's current size.
	jobSize = regexp.MustCompile(`\bSLURM_(?:NNODES|JOB_NUM_NODES|NTASKS|NPROCS|(?:JOB_)?NODELIST)\b|\bROLLCALL_JOB_|\bshow\s+hostname`)
	// assignment matches the name of a variable or a file that a line sets.
	assignment = regexp.MustCompile(`(\w+)\+?=|\b(?:mapfile|readarray)\s+(?:-t\s+)?(\w+)|>\s*(\w+)`)
	identifier = regexp.MustCompile(`\w+`)
	// taskNumber matches the variables by which a task selects its share of the work.
	taskNumber = regexp.MustCompile(`\bSLURM_(?:PROCID|NODEID)\b`)
	// message matches a line that only prints something.
	message = regexp.MustCompile(`^\s*(?:echo|printf)\s[^>|;&]*$`)
	// pathChange matches a command that may put another directory first in PATH.
	pathChange = regexp.MustCompile(`(?:^|[\s;&])PATH=|(?:^\s*|[;&]\s*)(?:module|ml|source|\.|spack|\w*conda|\w*mamba)\s`)
	// exitOnError matches the option with which a shell exits after a failure, and exitAfter does so for one line.
	exitOnError = regexp.MustCompile(`(?m)^(?:#!.*|\s*set\b.*)\s(?:-[a-z]*e|-o\s+errexit)`)
	exitAfter   = regexp.MustCompile(`\|\|.*\bexit\b.*|^\s*exec\s`)
	// hidingOperator matches a pipe or a list, whose exit code need not be that of its first command.
	hidingOperator = regexp.MustCompile(`\||&&|;\s*\S|[^&>]&(?:\s|$)`)
)

// steadyCommands lists commands whose output does not depend on how far the job has come.
var steadyCommands = strings.Fields(`basename cd date dirname echo expr getent hostname id mktemp nodeset nproc nvidia-smi printf pwd
	realpath scontrol seq which whoami`)

// codeLines returns the logical lines of a script, without comments and here-documents.
func codeLines(script string) []string {
	return strings.Split(shellToken.ReplaceAllStringFunc(withoutHereDocuments(script), func(token string) string {
		switch {
		case token == "\n":
			return token
		case token == "\\\n" || token[0] == '#':
			return " "
		}
		return strings.ReplaceAll(token, "\n", " ")
	}), "\n")
}

func runsWrapper(script string) bool {
	return slices.ContainsFunc(codeLines(script), wrapperCall.MatchString)
}

func asksForRestarts(script string) bool {
	return slices.ContainsFunc(codeLines(script), restartCall.MatchString)
}

// Obstacle returns the reason for which a restart could do less than a requeue, or "". The argument isWhole is true if
// the restart repeats the whole batch script, and false if it repeats one line.
func (j *Job) Obstacle(ctx context.Context, isWhole bool) string {
	switch {
	case !isWhole:
		return lineObstacle(codeLines(j.script(ctx)))
	case len(j.Components) > 1:
		return "Slurm cannot shrink a heterogeneous job"
	case j.getenv("SLURM_GPUS") != "":
		return "it requests a total number of GPUs; use --gpus-per-node or --gpus-per-task"
	}
	return scriptObstacle(j.script(ctx))
}

func scriptObstacle(script string) string {
	lines := slices.DeleteFunc(codeLines(script), func(line string) bool { return strings.TrimSpace(line) == "" })
	return cmp.Or(sizeObstacle(lines), failureObstacle(lines, exitOnError.MatchString(script) && !strings.Contains(script, "set +e")))
}

// sizeObstacle finds a size that does not visibly follow the job's, and tasks that divide the work without that size.
func sizeObstacle(lines []string) string {
	derived := map[string]bool{} // derived holds the variables and files whose contents come from the job's size.
	followsJob := func(text string) bool {
		return jobSize.MatchString(text) || slices.ContainsFunc(identifier.FindAllString(text, -1), func(name string) bool { return derived[name] })
	}
	for _, line := range lines {
		if followsJob(line) {
			for _, match := range assignment.FindAllStringSubmatch(line, -1) {
				derived[match[1]+match[2]+match[3]] = true
			}
		}
		for _, match := range sizeOption.FindAllStringSubmatch(line, -1) {
			if !followsJob(match[1]) {
				return fmt.Sprintf("its script fixes the size with %.80q; use Slurm's variables instead", strings.TrimSpace(match[0]))
			}
		}
	}
	usesSize := func(line string) bool { return jobSize.MatchString(line) && !message.MatchString(line) }
	if name := taskNumber.FindString(strings.Join(lines, "\n")); name != "" && !slices.ContainsFunc(lines, usesSize) {
		return fmt.Sprintf("its script uses %s but not the job's size, so fewer tasks may skip work; divide the work by SLURM_NTASKS", name)
	}
	return ""
}

// failureObstacle finds a launcher whose failure would reach neither a stand-in nor the script's exit code. A script
// bypasses the stand-in if it calls the launcher by its path or by another name, or if it first loads a library with
// its own mpirun.
func failureObstacle(lines []string, exitsOnError bool) string {
	hasOwnPath, hasPipefail := false, false
	for i, line := range lines {
		hasOwnPath, hasPipefail = hasOwnPath || pathChange.MatchString(line), hasPipefail || strings.Contains(line, "pipefail")
		call := launcherCall.FindStringSubmatch(line)
		if call == nil || strings.HasPrefix(strings.TrimSpace(line), "echo ") {
			continue
		}
		if name := strings.Trim(call[0], " \t(;&|"); name == "srun" || !hasOwnPath && (name == "mpirun" || name == "mpiexec") {
			continue
		}
		rest := quoted.ReplaceAllString(line[strings.Index(line, call[0]):], "")
		if hasPipefail {
			rest = strings.ReplaceAll(rest, " | ", " ")
		}
		isHidden := hidingOperator.MatchString(exitAfter.ReplaceAllString(rest, ""))
		if isHidden || !exitsOnError && i < len(lines)-1 && !exitAfter.MatchString(quoted.ReplaceAllString(line, "")) {
			return fmt.Sprintf("a failure of %s in the line %.80q could go unnoticed; run it in the foreground after set -e -o pipefail",
				call[1], strings.TrimSpace(line))
		}
	}
	return ""
}

// quoted matches text in single or double quotes.
var quoted = regexp.MustCompile(`'[^']*'|"[^"]*"`)

// quotedText matches text in single quotes, which only the wrapper's command can evaluate.
var quotedText = regexp.MustCompile(`'[^']*'`)

func lineObstacle(lines []string) string {
	var decision string
	isAfterWrapper := false
	for _, line := range lines {
		line = quotedText.ReplaceAllString(line, "''")
		if decision == "" && readsState(line) {
			decision = strings.TrimSpace(line)
		}
		isWrapper, launcher := wrapperCall.MatchString(line), launcherCall.FindStringSubmatch(line)
		switch {
		case isWrapper && decision != "":
			return fmt.Sprintf("a restart would skip the line %.80q, which may look for a checkpoint; %s", decision, scriptAdvice)
		case isWrapper:
			isAfterWrapper = true
		case isAfterWrapper && launcher != nil && !strings.HasPrefix(strings.TrimSpace(line), "echo "):
			return fmt.Sprintf("a later %s in its script would still ask for the lost nodes; %s", launcher[1], scriptAdvice)
		}
	}
	return ""
}

// readsState reports whether a line may depend on what an earlier start has left behind.
func readsState(line string) bool {
	return stateTest.MatchString(line) || slices.ContainsFunc(substitution.FindAllStringSubmatch(line, -1), func(match []string) bool {
		return !slices.Contains(steadyCommands, match[1]+match[2])
	})
}
