package slurm

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"rollcall/cmd/internal/job/shell"
)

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
	return sequelOf(script.Script, program, code, j.hasNoKill(script))
}

func sequelOf(script shell.Script, program string, code int, hasNoKill bool) Sequel {
	isNamed, isFound, isSeen, isIgnored := namesCode(script, code), false, false, false
	collectsCodes := script.Has(func(c shell.Command) bool { return c.Is("wait") || trapsFailure(c) })
	for _, c := range script {
		if !IsWrapper(c) || !mayRunProgram(c.Words, program) {
			continue
		}
		if isFound = true; !c.Is("exec") || c.InSubshell {
			isDetached := hasNoKill && c.InBackground // The script is written to continue without the wrapper.
			isSeen = isSeen || c.IsChecked || collectsCodes || c.InFunction && isNamed || isDetached
			isIgnored = isIgnored || !c.IsLast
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

// namesCode reports whether a script reads an exit code, and compares something with the given one.
func namesCode(script shell.Script, code int) bool {
	readsCode := func(c shell.Command) bool { return c.Mentions("$?", "PIPESTATUS") }
	compares := func(c shell.Command) bool {
		isEquation := c.Is("[", "test", "[[", "((") && hasWord(c, "-eq", "-ne", "=", "==", "!=")
		return (isEquation || c.Is("case")) && hasWord(c, strconv.Itoa(code))
	}
	return script.Has(readsCode) && script.Has(compares)
}

func trapsFailure(c shell.Command) bool { return c.Is("trap") && hasWord(c, "EXIT", "ERR", "0") }

func hasWord(c shell.Command, words ...string) bool {
	return slices.ContainsFunc(c.Words, func(word string) bool { return slices.Contains(words, word) })
}

// mayRunProgram reports whether the words of a wrapper's command name the program, or leave its name to the shell.
func mayRunProgram(words []string, program string) bool {
	if i := slices.Index(words, "--"); i >= 0 && i+1 < len(words) && strings.ContainsAny(words[i+1], "$~") {
		return true
	}
	return slices.Contains(words, program)
}
