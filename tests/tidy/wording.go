package tidy

import (
	"fmt"
	"go/ast"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// discouraged lists archaic or misleading phrases with their plain alternatives. A pattern is a regular expression
// for whole words, in which a space matches any white space. Add only phrases that have almost no correct use in
// technical text, because the rule has no list of exceptions.
var discouraged = []struct{ pattern, use string }{
	{"amiss", `"wrong"`},
	{"anew", `"again"`},
	{"befall(s|en)?|befell", `"affect" or "happen to"`},
	{"by turns", `"in turn"`},
	{"can not", `"cannot"`},
	{"fare[sd]?", `"status" or "behave"`},
	{"hang in", `"attach", or "block in"`},
	{"in (its|their) stead", `"on its behalf" or "instead"`},
	{"in vain", `"unsuccessfully"`},
	{"lest", `"so that ... not"`},
	{"mend(s|ed|ing)?", `"fix" or "repair"`},
	{"of late", `"recently"`},
	{"whom?ever", `a noun, such as "the node that"`},
}

// anyDiscouraged matches every discouraged phrase. Its named groups are in the order of the table.
var anyDiscouraged = func() *regexp.Regexp {
	var groups []string
	for i, d := range discouraged {
		groups = append(groups, fmt.Sprintf("(?P<p%d>%s)", i, strings.ReplaceAll(d.pattern, " ", `\s+`)))
	}
	return regexp.MustCompile(`(?i)\b(?:` + strings.Join(groups, "|") + `)\b`)
}()

var (
	// markdownCode matches fenced code blocks and code spans.
	markdownCode = regexp.MustCompile("(?s)```.*?```|`[^`]*`")
	// commentLiteral matches code spans and quoted literals, such as a JSON key, in a comment.
	commentLiteral = regexp.MustCompile("`[^`\n]*`|\"[^\"\n]*\"")
	// commentMarker matches the punctuation that starts a line of a comment.
	commentMarker = regexp.MustCompile(`(?m)^\s*(//|/?\*)`)
)

// CheckWording rejects discouraged phrases in Go and C comments and in Markdown. It ignores code spans, quoted
// literals in comments, and the exported names that a Go file uses, so that released names can be documented. pages
// maps the path of each Markdown page to its text.
func CheckWording(t *Tree, pages map[string]string) []Finding {
	var found []Finding
	for _, f := range t.Files {
		if !f.Generated() {
			found = append(found, findDiscouraged(f.Path, commentProse(t, f), exportedNames(f))...)
		}
	}
	for _, path := range slices.Sorted(maps.Keys(pages)) {
		found = append(found, findDiscouraged(path, mask(pages[path], markdownCode, '.'), nil)...)
	}
	return found
}

// findDiscouraged returns a finding for each discouraged phrase in the text that contains no allowed name.
func findDiscouraged(path, text string, allowed map[string]bool) (found []Finding) {
	for _, at := range anyDiscouraged.FindAllStringSubmatchIndex(text, -1) {
		words := strings.Fields(text[at[0]:at[1]])
		if slices.ContainsFunc(words, func(word string) bool { return allowed[word] }) {
			continue
		}
		for i, d := range discouraged {
			if at[2*anyDiscouraged.SubexpIndex(fmt.Sprint("p", i))] >= 0 {
				where := fmt.Sprintf("%s:%d", path, 1+strings.Count(text[:at[0]], "\n"))
				found = append(found, Finding{where, fmt.Sprintf("avoid %q: use %s", strings.Join(words, " "), d.use)})
			}
		}
	}
	return found
}

// commentProse returns the prose of a file's comments on their original lines. Comment markers become spaces, so that
// a phrase can span lines, and each run of code becomes a period, so that no phrase can span code.
func commentProse(t *Tree, f *File) string {
	var b strings.Builder
	end := 0
	for _, at := range commentsOf(t, f) {
		code := f.Text[end:at[0]]
		if strings.TrimSpace(code) != "" {
			b.WriteByte('.')
		}
		b.WriteString(strings.Repeat("\n", strings.Count(code, "\n")))
		b.WriteString(mask(mask(f.Text[at[0]:at[1]], commentMarker, ' '), commentLiteral, '.'))
		end = at[1]
	}
	return b.String()
}

// mask replaces each match of the pattern with the filler, followed by the line breaks that the match contained.
func mask(text string, pattern *regexp.Regexp, filler rune) string {
	return pattern.ReplaceAllStringFunc(text, func(match string) string {
		return string(filler) + strings.Repeat("\n", strings.Count(match, "\n"))
	})
}

// exportedNames returns the exported identifiers in a Go file, or nil for any other file.
func exportedNames(f *File) map[string]bool {
	if f.Syntax == nil {
		return nil
	}
	names := map[string]bool{}
	ast.Inspect(f.Syntax, func(n ast.Node) bool {
		if id, ok := n.(*ast.Ident); ok && id.IsExported() {
			names[id.Name] = true
		}
		return true
	})
	return names
}
