package tidy

import (
	"fmt"
	"go/ast"
	"strings"
	"unicode/utf8"
)

const (
	// CodeWidthMax is the last column that Go code may reach.
	CodeWidthMax = 150
	// tabWidth is the number of columns that a tab occupies in code.
	tabWidth = 4
)

// CheckCodeWidth rejects lines of Go code that extend beyond CodeWidthMax. It exempts generated files, directives and
// lines that consist of one literal, because a message must stay in one piece for readers who search for it.
func CheckCodeWidth(t *Tree) []Finding {
	var found []Finding
	for _, f := range t.Files {
		if f.Syntax == nil || f.Generated() {
			continue
		}
		for i, line := range strings.Split(f.Text, "\n") {
			width := utf8.RuneCountInString(line) + (tabWidth-1)*strings.Count(line, "\t")
			if width > CodeWidthMax && !strings.HasPrefix(line, "//go:") && !isLiteralLine(t, f, i+1, line) {
				found = append(found, Finding{fmt.Sprintf("%s:%d", f.Path, i+1),
					fmt.Sprintf("code reaches to column %d, but the limit is %d: break the line, or name a subexpression", width, CodeWidthMax)})
			}
		}
	}
	return found
}

// isLiteralLine reports whether the line with the given number and text belongs to a string that spans lines, or
// contains only one literal and punctuation.
func isLiteralLine(t *Tree, f *File, number int, text string) bool {
	text = strings.Trim(text, "\t ,+(){}")
	for n := range ast.Preorder(f.Syntax) {
		if literal, ok := n.(*ast.BasicLit); ok {
			first, last := t.Fset.Position(literal.Pos()).Line, t.Fset.Position(literal.End()).Line
			if first <= number && number <= last && (first < last || literal.Value == text) {
				return true
			}
		}
	}
	return false
}
