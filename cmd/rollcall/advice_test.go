package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"rollcall/cmd/internal/cli/command"
	"rollcall/tests/must"
)

// advisedCommand matches a command in backticks or after the word "run". Without backticks, it ends before the first
// word that continues the sentence.
var (
	advisedCommand = regexp.MustCompile("(?:`|\\b[Rr]un )rollcall ([a-z][^`|;,.:()\n\"]*)")
	sentenceWord   = regexp.MustCompile(` (and|as|before|for|if|in|on|or|there|to|with)\b.*`)
)

// TestAdviceNamesRealCommands checks the commands and long flags in every message of the product, and in the alerts and
// the status page. TestAdviceShowsTheFault in tests/e2e runs such commands during faults.
func TestAdviceNamesRealCommands(t *testing.T) {
	root, checked := command.Tree(commands), 0
	for _, dir := range []string{"cmd", "control", "dataplane", "view"} {
		must.Do(t, filepath.WalkDir("../../"+dir, func(path string, _ fs.DirEntry, err error) error {
			for _, m := range advisedCommand.FindAllStringSubmatch(messagesIn(t, path), -1) {
				checked++
				words := strings.Fields(sentenceWord.ReplaceAllString(m[1], ""))
				if word := unknownWord(root, words); word != "" {
					t.Errorf("%s advises rollcall %s, but %s does not exist", path, m[1], word)
				}
				c, rest, _ := root.Find(words)
				lacksFlag := len(rest) == 0 && strings.HasPrefix(c.Use, c.Name()+" --")
				if lacksFlag && filepath.Base(path) != "reference.go" { // The reference only mentions commands.
					t.Errorf("%s advises rollcall %s without a required flag: %s", path, m[1], c.Use)
				}
			}
			return err
		}))
	}
	if checked < 100 {
		t.Errorf("found only %d commands", checked)
	}
}

// messagesIn returns the string literals of a Go file of the product, or the text of a file with alerts or scripts. It
// skips the values of the struct fields with the omitted names.
func messagesIn(t *testing.T, path string, omitted ...string) string {
	switch extension := filepath.Ext(path); {
	case extension == ".yml", extension == ".js":
		text, err := os.ReadFile(path)
		must.Do(t, err)
		return string(text)
	case extension != ".go", strings.HasSuffix(path, "_test.go"), strings.Contains(path, "testdata"):
		return ""
	}
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	must.Do(t, err)
	var texts []string
	ast.Inspect(file, func(node ast.Node) bool {
		if literal, ok := node.(*ast.BasicLit); ok && literal.Kind == token.STRING {
			text, err := strconv.Unquote(literal.Value)
			must.Do(t, err)
			texts = append(texts, text)
		}
		field, ok := node.(*ast.KeyValueExpr)
		return !ok || !slices.Contains(omitted, types.ExprString(field.Key))
	})
	return strings.Join(texts, "\n")
}
