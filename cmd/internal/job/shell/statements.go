package shell

import (
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// list adds the commands of a sequence of statements. Only the last statement gives the sequence its exit code.
func (r *reader) list(statements []*syntax.Stmt, c Context) {
	for i, s := range statements {
		own := c
		if i+1 < len(statements) {
			own.IsLast, own.IsChecked = false, ContainsAny(r.firstLine(statements[i+1]), "$?", "PIPESTATUS")
		}
		r.statement(s, own)
	}
}

// source returns the text of a node.
func (r *reader) source(n syntax.Node) string {
	end := min(int(n.End().Offset()), len(r.text))
	return r.text[min(int(n.Pos().Offset()), end):end]
}

func (r *reader) firstLine(n syntax.Node) string {
	line, _, _ := strings.Cut(r.source(n), "\n")
	return strings.TrimRight(line, " \\;")
}

func (r *reader) statement(s *syntax.Stmt, c Context) {
	if s == nil || r.depth == depthMax {
		return
	}
	r.depth++
	defer func() { r.depth-- }()
	if s.Background {
		c.InBackground, c.InSubshell, c.IsLast, c.IsChecked = true, true, false, false
	}
	for _, redirection := range s.Redirs { // The body of a here-document is data.
		r.expand(redirection.Word, c)
	}
	if command, isSimple := r.simple(s.Cmd, c); isSimple {
		command.Line, command.Context = r.firstLine(s), c
		r.add(command)
	} else {
		r.compound(s.Cmd, c)
	}
	if clause, ok := s.Cmd.(*syntax.CaseClause); ok {
		for _, item := range clause.Items {
			r.list(item.Stmts, c)
		}
	}
}

// simple returns the words and assignments of a construct that counts as one command.
func (r *reader) simple(n syntax.Command, c Context) (command Command, isSimple bool) {
	switch n := n.(type) {
	case *syntax.CallExpr:
		command.Assignments = r.assign(n.Assigns, c)
		command.Words = r.fields(n.Args, c)
	case *syntax.DeclClause:
		command.Words, command.Assignments = []string{n.Variant.Value}, r.assign(slices.Concat(n.Assigns, n.Args), c)
	case *syntax.TestClause:
		command.Words = append([]string{"[["}, r.operands(n.X, c)...)
	case *syntax.ArithmCmd:
		command.Words = append([]string{"(("}, r.operands(n.X, c)...)
	case *syntax.CaseClause:
		command.Words = []string{"case", r.expand(n.Word, c)}
		for _, item := range n.Items {
			command.Words = append(command.Words, r.fields(item.Patterns, c)...)
		}
	default:
		return command, false
	}
	return command, true
}

func (r *reader) compound(n syntax.Command, c Context) {
	condition, body := c, c
	condition.IsCondition, condition.IsChecked, condition.IsLast = true, true, false
	body.InLoop, body.IsLast = true, false
	switch n := n.(type) {
	case *syntax.Block:
		r.list(n.Stmts, c)
	case *syntax.Subshell:
		c.InSubshell = true
		r.list(n.Stmts, c)
	case *syntax.TimeClause:
		r.statement(n.Stmt, c)
	case *syntax.BinaryCmd:
		r.binary(n, c)
	case *syntax.IfClause:
		for ; n != nil; n = n.Else {
			r.list(n.Cond, condition)
			r.list(n.Then, c)
		}
	case *syntax.WhileClause:
		condition.InLoop = true
		r.list(n.Cond, condition)
		r.list(n.Do, body)
	case *syntax.ForClause:
		if loop, ok := n.Loop.(*syntax.WordIter); ok {
			r.variables[loop.Name.Value] = opaque(strings.Join(r.fields(loop.Items, c), " "))
		}
		r.list(n.Do, body)
	case *syntax.FuncDecl:
		r.statement(n.Body, Context{InFunction: true, IsArgument: c.IsArgument, IsRemote: c.IsRemote})
	}
}

func (r *reader) binary(n *syntax.BinaryCmd, c Context) {
	left := c
	switch n.Op {
	case syntax.OrStmt:
		left.IsChecked, left.IsLast = true, false
	case syntax.Pipe, syntax.PipeAll:
		left.InSubshell, left.IsLast, c.InSubshell = true, false, true
	}
	r.statement(n.X, left)
	r.statement(n.Y, c)
}

// add lists a command, and then the code in its arguments.
func (r *reader) add(command Command) {
	if command.Is("read", "mapfile", "readarray") {
		for _, name := range command.Words[1:] {
			r.variables[name] = Output
		}
	}
	if command.Find("xargs", "parallel") >= 0 {
		command.InBackground, command.InLoop = true, true
	}
	inner := command.Context
	inner.IsArgument, inner.IsLast = true, false
	inner.IsRemote = inner.IsRemote || command.Find("ssh", "rsh", "srun", "setsid") >= 0
	positions := command.codePositions()
	r.commands = append(r.commands, command)
	for _, i := range positions {
		code := command.Words[i]
		command.Words[i] = "" // The listed command shares this slice.
		if r.nesting <= nestingMax && r.spend(len(code)) {
			r.read(code, inner)
		}
	}
}

// codePositions returns the positions of the arguments that a shell will run.
func (c Command) codePositions() (positions []int) {
	runner, shell := c.Find("eval", "trap", "ssh", "rsh", "parallel"), c.Find("sh", "bash", "dash", "ksh", "zsh")
	for i, word := range c.Words {
		followsFlag := shell >= 0 && i > shell+1 && isCodeFlag(c.Words[i-1])
		if followsFlag || runner >= 0 && i > runner && strings.ContainsAny(word, " \n;") {
			positions = append(positions, i)
		}
	}
	return positions
}

// isCodeFlag reports whether a word is a shell's option -c, alone or as the last of several letters.
func isCodeFlag(word string) bool {
	return strings.HasPrefix(word, "-") && !strings.HasPrefix(word, "--") && strings.HasSuffix(word, "c")
}
