// Package shell lists the commands of a shell script without running it. No such list can be complete, because a script
// can compute its commands or call other scripts. Callers use it for warnings, and to prefer a requeue to a restart.
package shell

import (
	"errors"
	"io"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"rollcall/cmd/internal/host/textfile"
)

const (
	// SizeMax is the number of bytes at the beginning of a script that Parse reads.
	SizeMax = 256 << 10
	// expansionMax limits the total number of bytes that Parse copies out of variables.
	expansionMax = 4 << 20
	// depthMax limits how deeply the statements that Parse lists are nested.
	depthMax = 200
	// nestingMax limits how deeply code in arguments is nested.
	nestingMax = 4
	// framesMax limits the stack of the parser, which is recursive and would itself allow 10,000 levels.
	framesMax = 2000
)

// Output stands for the output of a command in a word.
const Output = "${_OUTPUT_}"

// Script lists the simple commands of a script in the order of their text. A command follows the commands whose output
// it uses, and precedes the commands that it gets as an argument.
type Script []Command

// Command is a simple command. The constructs [[ ]], (( )) and case count as commands with the names "[[", "((" and
// "case", whose words are their operands, operators and patterns.
type Command struct {
	// Words holds the name and the arguments without their quotes. A variable is replaced with the last value that the
	// text above assigns to it. Any other expansion becomes ${NAME}, where NAME contains the names and numbers on which
	// the expansion depends. An argument that contains shell code is empty, because its commands are listed themselves.
	Words []string
	// Assignments holds the variables that the command sets, as NAME=VALUE.
	Assignments []string
	// Line is the first line of the command's text.
	Line string
	Context
}

// Context says where a command stands in its script.
type Context struct {
	InFunction   bool
	InLoop       bool
	InBackground bool // InBackground is also true below xargs and parallel, which run several commands at a time.
	InSubshell   bool // InSubshell is true in parentheses, in a pipeline and in the background.
	// IsArgument is true for code that another command gets as text, as in sh -c, eval, trap and ssh.
	IsArgument bool
	// IsRemote is true for such code if it runs in another session, below ssh, srun or setsid.
	IsRemote bool
	// GivesOutput is true for the first command of a command substitution.
	GivesOutput bool
	IsCondition bool // IsCondition is true in the condition of if, while or until.
	// IsChecked is true if the script can see the command's failure: in a condition, in front of ||, or in front of a
	// command that reads $? or PIPESTATUS.
	IsChecked bool
	IsLast    bool // IsLast is true if the command's failure becomes the script's exit code.
}

// Name returns the name of the command's program without its directory. It is empty for a mere assignment.
func (c Command) Name() string {
	if len(c.Words) == 0 {
		return ""
	}
	return filepath.Base(c.Words[0])
}

// Is reports whether the command has one of the names.
func (c Command) Is(names ...string) bool { return slices.Contains(names, c.Name()) }

// isMessage reports whether the command only prints its words.
func (c Command) isMessage() bool { return c.Is("echo", "printf", ":") }

// Find returns the position of the first word that names one of the programs, or -1. It looks beyond the command's
// name because of prefixes such as time and env. It accepts a suffix as in mpirun.openmpi, and ignores a message.
func (c Command) Find(programs ...string) int {
	if c.isMessage() {
		return -1
	}
	return slices.IndexFunc(c.Words, func(word string) bool {
		name, suffix, _ := strings.Cut(filepath.Base(word), ".")
		return slices.Contains(programs, name) && slices.Contains([]string{"", "openmpi", "mpich", "hydra"}, suffix)
	})
}

// Mentions reports whether a word or an assignment contains one of the texts.
func (c Command) Mentions(texts ...string) bool {
	return slices.ContainsFunc(slices.Concat(c.Words, c.Assignments), func(word string) bool { return ContainsAny(word, texts...) })
}

// Uses is like Mentions, but ignores a message.
func (c Command) Uses(texts ...string) bool { return !c.isMessage() && c.Mentions(texts...) }

// ContainsAny reports whether a word contains one of the texts.
func ContainsAny(word string, texts ...string) bool {
	return slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(word, text) })
}

// Has reports whether a command of the script meets a condition.
func (s Script) Has(condition func(Command) bool) bool { return slices.ContainsFunc(s, condition) }

// Parse reads a script in the language of Bash. From the first syntax error on, as in a script for tcsh, it reads each
// line by itself, and takes a line with an error for a single command. Up to that error, here-documents are data.
func Parse(text string) Script {
	r := &reader{parser: syntax.NewParser(), variables: map[string]string{}, budget: expansionMax}
	text = string(textfile.Decode([]byte(text[:min(len(text), SizeMax)])))
	r.read(fromCShell(strings.ReplaceAll(text, "\r\n", "\n")), Context{IsLast: true})
	return r.commands
}

// reader holds the state of Parse.
type reader struct {
	parser    *syntax.Parser
	text      string // text is the code to which the positions of the current statement refer.
	commands  Script
	variables map[string]string
	budget    int // budget is the number of bytes that expansions may still copy.
	depth     int
	nesting   int
}

func (r *reader) read(text string, c Context) {
	r.nesting++
	defer func() { r.nesting-- }()
	rest := r.readValid(text, c)
	c.IsLast = false
	for line := range strings.Lines(strings.ReplaceAll(rest, "\\\n", " ")) {
		if invalid := strings.TrimSpace(r.readValid(line, c)); invalid != "" {
			r.commands = append(r.commands, Command{Words: strings.Fields(invalid), Line: invalid, Context: c})
		}
	}
}

// readValid lists the commands up to the statement with the first syntax error, and returns the remaining text.
func (r *reader) readValid(text string, c Context) (rest string) {
	var statements []*syntax.Stmt
	isValid, end := true, 0
	for s, err := range r.parser.StmtsSeq(shallowReader{strings.NewReader(text)}) {
		if isValid = isValid && err == nil; isValid {
			statements, end = append(statements, s), min(int(s.End().Offset()), len(text))
		}
	}
	if !isValid {
		rest, c.IsLast = text[end:], false
	}
	outer := r.text
	r.text = text
	r.list(statements, c)
	r.text = outer
	return rest
}

// shallowReader fails if the parser's stack is too deep, because a stack overflow would end the process. The parser
// reads its input in small pieces.
type shallowReader struct{ io.Reader }

func (s shallowReader) Read(p []byte) (int, error) {
	if runtime.Callers(framesMax, make([]uintptr, 1)) > 0 {
		return 0, errors.New("the script is nested too deeply")
	}
	return s.Reader.Read(p)
}
