package shell

import (
	"strings"
	"unicode"

	"mvdan.cc/sh/v3/syntax"
)

// assign records the values of variables, and returns them as NAME=VALUE.
func (r *reader) assign(assignments []*syntax.Assign, c Context) (list []string) {
	for _, a := range assignments {
		values := []string{r.expand(a.Value, c)}
		if a.Array != nil {
			for _, element := range a.Array.Elems {
				values = append(values, r.expand(element.Value, c))
			}
		}
		if a.Name == nil || a.Naked {
			continue
		}
		value := strings.Join(values, " ")
		if a.Append {
			value = r.lookUp(a.Name.Value) + value
		}
		r.variables[a.Name.Value], list = value, append(list, a.Name.Value+"="+value)
	}
	return list
}

// fields expands words, and splits those that consist of an unquoted variable or of an array.
func (r *reader) fields(words []*syntax.Word, c Context) (fields []string) {
	for _, w := range words {
		_, isVariable := w.Parts[0].(*syntax.ParamExp)
		if text := r.expand(w, c); isVariable && len(w.Parts) == 1 || strings.HasSuffix(r.source(w), `[@]}"`) {
			fields = append(fields, strings.Fields(text)...)
		} else {
			fields = append(fields, text)
		}
	}
	return fields
}

// operands returns the words and the operators of a test or of an arithmetic expression. An operator precedes its
// operands.
func (r *reader) operands(expression syntax.Node, c Context) (words []string) {
	if expression == nil {
		return nil
	}
	syntax.Walk(expression, func(n syntax.Node) bool {
		switch n := n.(type) {
		case *syntax.UnaryTest:
			words = append(words, n.Op.String())
		case *syntax.BinaryTest:
			words = append(words, n.Op.String())
		case *syntax.BinaryArithm:
			words = append(words, n.Op.String())
		case *syntax.Word:
			word := r.expand(n, c)
			if _, isVariable := r.variables[n.Lit()]; isVariable { // Arithmetic needs no dollar sign.
				word = r.lookUp(word)
			}
			words = append(words, word)
			return false
		}
		return true
	})
	return words
}

// expand returns a word in the form of Command.Words, and lists the commands in it. It accepts nil.
func (r *reader) expand(w *syntax.Word, c Context) string {
	if w == nil {
		return ""
	}
	return r.join(w.Parts, c)
}

// unescape removes the backslashes that quote a character both inside and outside double quotes.
var unescape = strings.NewReplacer(`\$`, `$`, `\"`, `"`, `\\`, `\`, "\\`", "`")

func (r *reader) join(parts []syntax.WordPart, c Context) string {
	var text strings.Builder
	for _, part := range parts {
		switch part := part.(type) {
		case *syntax.Lit:
			text.WriteString(unescape.Replace(part.Value))
		case *syntax.SglQuoted:
			text.WriteString(part.Value)
		case *syntax.DblQuoted:
			text.WriteString(r.join(part.Parts, c))
		case *syntax.ParamExp:
			text.WriteString(r.parameter(part, c))
		case *syntax.ArithmExp:
			text.WriteString(opaque(strings.Join(r.operands(part.X, c), " ")))
		case *syntax.CmdSubst:
			text.WriteString(r.substitute(part.Stmts, c))
		case *syntax.ProcSubst:
			text.WriteString(r.substitute(part.Stmts, c))
		}
	}
	return text.String()
}

// parameter expands a variable. It uses a default only for a variable that the script has not assigned.
func (r *reader) parameter(p *syntax.ParamExp, c Context) string {
	if p.Param == nil {
		return opaque("")
	}
	value := r.lookUp(p.Param.Value)
	if p.Exp != nil {
		if operand := r.expand(p.Exp.Word, c); strings.HasPrefix(value, "$") {
			return opaque(value + " " + operand)
		}
	}
	if p.Length {
		return opaque(value)
	}
	return value
}

// lookUp returns the value of a variable, or a reference to the variable if the value is not known.
func (r *reader) lookUp(name string) string {
	if value, isKnown := r.variables[name]; isKnown && r.spend(len(value)) {
		return value
	} else if name == "?" {
		return "$?"
	}
	return "${" + name + "}"
}

// spend reports whether the budget allows a copy of the given number of bytes.
func (r *reader) spend(bytes int) bool {
	r.budget = max(r.budget-bytes, 0)
	return r.budget > 0
}

// substitute lists the commands of a substitution, and returns Output.
func (r *reader) substitute(statements []*syntax.Stmt, c Context) string {
	first := len(r.commands)
	c.IsLast = false
	if r.list(statements, c); first < len(r.commands) {
		r.commands[first].GivesOutput = true
	}
	return Output
}

// opaque returns one word that stands for a value which is computed from a text. It keeps the names and the numbers.
func opaque(text string) string {
	if strings.Contains(text, Output) {
		return Output
	}
	isSeparator := func(r rune) bool { return r > unicode.MaxASCII || !unicode.IsLetter(r) && !unicode.IsDigit(r) }
	return "${_" + strings.Join(strings.FieldsFunc(text, isSeparator), "_") + "}"
}
