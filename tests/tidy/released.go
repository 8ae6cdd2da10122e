package tidy

import (
	"fmt"
	"go/types"
	"regexp"
	"slices"
	"strings"
)

// released lists the packages that programs outside this module may import. Every name that they have exported in a
// release must stay, at least as an alias. The directory testdata/released contains the list for each package, which
// `go test ./tests/tidy -run TestReleased -args -release` writes.
var released = []string{"control", "dataplane", "view", "view/hostlist", "view/publish"}

// Exported returns one line for each exported constant, variable, function, type, field and method of a package. It
// omits the package names of this module's types, so that a type may move and leave an alias behind.
func Exported(p *types.Package) []string {
	var l []string
	add := func(format string, a ...any) { l = append(l, fmt.Sprintf(format, a...)) }
	for _, name := range p.Scope().Names() {
		switch o := p.Scope().Lookup(name).(type) {
		case *types.Const:
			add("const %s %s", name, unqualified(o.Type()))
		case *types.Var:
			add("var %s %s", name, unqualified(o.Type()))
		case *types.Func:
			add("func %s%s", name, signature(o))
		case *types.TypeName:
			l = append(l, members(name, o.Type())...)
		}
	}
	l = slices.DeleteFunc(l, func(line string) bool { return !exportedThroughout(line) })
	slices.Sort(l)
	return l
}

// members describes a type, its fields and its methods.
func members(name string, t types.Type) []string {
	var l []string
	kind := "struct"
	switch u := t.Underlying().(type) {
	case *types.Struct:
		for f := range u.Fields() {
			l = append(l, fmt.Sprintf("field %s.%s %s", name, f.Name(), unqualified(f.Type())))
		}
	case *types.Interface:
		kind = "interface"
		for m := range u.Methods() {
			l = append(l, fmt.Sprintf("method %s.%s%s", name, m.Name(), signature(m)))
		}
	default:
		kind = unqualified(u)
	}
	if n, ok := types.Unalias(t).(*types.Named); ok {
		for m := range n.Methods() {
			l = append(l, fmt.Sprintf("method %s.%s%s", name, m.Name(), signature(m)))
		}
	}
	return append(l, fmt.Sprintf("type %s %s", name, kind))
}

// exportedThroughout reports whether the name in a line is exported, and for a field or method whether its type is too.
func exportedThroughout(line string) bool {
	name := strings.Fields(line)[1]
	if end := strings.IndexByte(name, '('); end >= 0 {
		name = name[:end]
	}
	for part := range strings.SplitSeq(name, ".") {
		if part[0] < 'A' || part[0] > 'Z' {
			return false
		}
	}
	return true
}

// signature returns a function's signature without the names of parameters and results, on which callers cannot depend.
func signature(f *types.Func) string {
	s := f.Signature()
	unnamed := func(t *types.Tuple) *types.Tuple {
		var l []*types.Var
		for v := range t.Variables() {
			l = append(l, types.NewParam(0, nil, "", v.Type()))
		}
		return types.NewTuple(l...)
	}
	text := unqualified(types.NewSignatureType(nil, nil, nil, unnamed(s.Params()), unnamed(s.Results()), s.Variadic()))
	return strings.TrimPrefix(text, "func")
}

func unqualified(t types.Type) string {
	return types.TypeString(t, func(p *types.Package) string {
		if p.Path() == Module || strings.HasPrefix(p.Path(), Module+"/") {
			return ""
		}
		return p.Path()
	})
}

// CheckReleased requires a package to still export everything in an earlier result of Exported.
func CheckReleased(p *types.Package, list []string) []Finding {
	var found []Finding
	var now []string
	for _, line := range Exported(p) {
		now = append(now, withoutAliases(p, line))
	}
	for _, line := range list {
		if !slices.Contains(now, withoutAliases(p, line)) {
			found = append(found, Finding{p.Path(), "a released declaration was removed or changed: " + line})
		}
	}
	return found
}

var exportedName = regexp.MustCompile(`\b[A-Z]\w*`)

// withoutAliases resolves the package's type aliases in the part of a line that follows the declared name.
func withoutAliases(p *types.Package, line string) string {
	at := strings.IndexByte(line, ' ') + 1
	at += strings.IndexAny(line[at:], " (")
	return line[:at] + exportedName.ReplaceAllStringFunc(line[at:], func(name string) string {
		if o, ok := p.Scope().Lookup(name).(*types.TypeName); ok && o.IsAlias() {
			return unqualified(types.Unalias(o.Type()))
		}
		return name
	})
}
