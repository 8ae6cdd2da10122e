package tidy

import (
	"fmt"
	"go/ast"
	"go/token"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"
)

// WidthMax is the last column, in characters, that a comment may reach.
const WidthMax = 120

// documented lists the packages in which every exported name must have a comment.
var documented = append([]string{
	"view", "view/hostlist", "view/publish", "control", "control/rules", "control/virtual",
	"dataplane", "dataplane/fence", "dataplane/kernel", "dataplane/plane", "dataplane/socket", "dataplane/wire",
}, protocolDirs()...)

// CheckPackageComments requires a package comment in every package.
func CheckPackageComments(t *Tree) []Finding {
	var found []Finding
	packages := t.Packages()
	for _, dir := range slices.Sorted(maps.Keys(packages)) {
		files := packages[dir]
		has, code := false, false
		for _, f := range files {
			code = code || !f.Test()
			has = has || f.Syntax.Doc != nil && len(f.Syntax.Doc.Text()) > 0 && !f.Generated()
		}
		if !has {
			what := "no package comment: write one in doc.go"
			if !code {
				what = "no package comment: a package that contains only tests must also say what they check"
			}
			found = append(found, Finding{dir, what})
		}
	}
	return found
}

// CheckDocstrings requires a comment on every exported name in the documented packages. One comment covers a whole
// group of constants or variables. A type alias needs none, because the original type is documented.
func CheckDocstrings(t *Tree) []Finding {
	var found []Finding
	for _, f := range t.Files {
		if f.Syntax == nil || f.Test() || f.Generated() || !slices.Contains(documented, f.Dir()) {
			continue
		}
		for _, d := range f.Syntax.Decls {
			for _, name := range undocumented(d) {
				found = append(found, Finding{t.at(name.Pos()), "exported " + name.Name + " has no comment"})
			}
		}
	}
	return found
}

func undocumented(d ast.Decl) []*ast.Ident {
	switch d := d.(type) {
	case *ast.FuncDecl:
		if d.Doc == nil && d.Name.IsExported() && exportedReceiver(d) && !isErrorMethod(d) {
			return []*ast.Ident{d.Name}
		}
	case *ast.GenDecl:
		if d.Doc != nil && (d.Tok != token.TYPE || !d.Lparen.IsValid()) {
			return nil
		}
		var names []*ast.Ident
		for _, s := range d.Specs {
			switch s := s.(type) {
			case *ast.TypeSpec:
				if s.Doc == nil && s.Comment == nil && !s.Assign.IsValid() && s.Name.IsExported() {
					names = append(names, s.Name)
				}
			case *ast.ValueSpec:
				for _, n := range s.Names {
					if s.Doc == nil && s.Comment == nil && n.IsExported() {
						names = append(names, n)
					}
				}
			}
		}
		return names
	}
	return nil
}

// isErrorMethod reports whether the function is an Error or Unwrap method, which needs no comment.
func isErrorMethod(d *ast.FuncDecl) bool {
	return d.Recv != nil && slices.Contains([]string{"Error", "Unwrap"}, d.Name.Name)
}

func exportedReceiver(d *ast.FuncDecl) bool {
	if d.Recv == nil {
		return true
	}
	exported := false
	ast.Inspect(d.Recv.List[0].Type, func(n ast.Node) bool {
		if id, ok := n.(*ast.Ident); ok && !exported {
			exported = id.IsExported()
			return false
		}
		return true
	})
	return exported
}

// CheckWidth rejects comments that extend beyond WidthMax. A long trailing comment must move above its code.
func CheckWidth(t *Tree) []Finding {
	var found []Finding
	for _, f := range t.Files {
		for _, at := range commentsOf(t, f) {
			line := strings.LastIndexByte(f.Text[:at[0]], '\n') + 1
			for text := range strings.SplitSeq(f.Text[line:at[1]], "\n") {
				if width := utf8.RuneCountInString(text); width > WidthMax && !strings.HasPrefix(text, "//go:") {
					number := 1 + strings.Count(f.Text[:line], "\n")
					found = append(found, Finding{fmt.Sprintf("%s:%d", f.Path, number),
						fmt.Sprintf("a comment reaches to column %d, but the limit is %d", width, WidthMax)})
				}
				line += len(text) + 1
			}
		}
	}
	return found
}

// commentsOf returns the start and end offsets of the comments in a Go or C file.
func commentsOf(t *Tree, f *File) (at [][]int) {
	if f.Syntax == nil {
		if strings.HasSuffix(f.Path, ".c") || strings.HasSuffix(f.Path, ".h") {
			return cComment.FindAllStringIndex(f.Text, -1)
		}
		return nil
	}
	for _, group := range f.Syntax.Comments {
		for _, c := range group.List {
			at = append(at, []int{t.Fset.Position(c.Pos()).Offset, t.Fset.Position(c.End()).Offset})
		}
	}
	return at
}
