package tidy

import (
	"fmt"
	"go/ast"
	"regexp"
	"slices"
	"strings"
)

// testName matches the name of a test in a document.
var testName = regexp.MustCompile(`\b(?:Test|Fuzz|Benchmark)[A-Z]\w*`)

// testsOf matches a directory followed by a list of tests.
var testsOf = regexp.MustCompile(`([a-z][\w/]*)((?:(?:\s|//|,)+(?:Test|Fuzz|Benchmark)[A-Z]\w*)+)`)

// CheckNamedTests requires every test that a document mentions to exist. If a directory precedes the name, the test
// must be in that directory. documents maps the path of each document to its text.
func CheckNamedTests(t *Tree, documents map[string]string) []Finding {
	exist, of := map[string]bool{}, map[string]map[string]bool{}
	for _, f := range t.Files {
		if f.Syntax == nil || !f.Test() {
			continue
		}
		dir := f.Dir()
		if of[dir] == nil {
			of[dir] = map[string]bool{}
		}
		for _, d := range f.Syntax.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && fn.Recv == nil {
				exist[fn.Name.Name], of[dir][fn.Name.Name] = true, true
			}
		}
	}
	var found []Finding
	for document, text := range documents {
		report := func(at int, what string) {
			line := 1 + strings.Count(text[:at], "\n")
			found = append(found, Finding{fmt.Sprintf("%s:%d", document, line), what})
		}
		for _, at := range testName.FindAllStringIndex(text, -1) {
			if name := text[at[0]:at[1]]; !exist[name] {
				report(at[0], "no test is named "+name)
			}
		}
		for _, at := range testsOf.FindAllStringSubmatchIndex(text, -1) {
			dir := text[at[2]:at[3]]
			for _, name := range testName.FindAllString(text[at[4]:at[5]], -1) {
				if of[dir] != nil && exist[name] && !of[dir][name] {
					report(at[0], dir+" has no test named "+name)
				}
			}
		}
	}
	slices.SortFunc(found, func(a, b Finding) int { return strings.Compare(a.Where+a.What, b.Where+b.What) })
	return found
}
